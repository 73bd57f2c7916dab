/** Runs an executable for Linux arm64 on an x64 machine, under the user-mode emulation of QEMU. */
import { existsSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { posixWord } from '../../src/base/index.js'
import { hasProgram } from './programs.js'
import { tempDir } from './temp.js'

/** Where Debian's packages for cross-compiling put the libraries for arm64. */
const SYSROOT = '/usr/aarch64-linux-gnu'

/** Says why {@link emulated} doesn't work on this machine. Undefined if it does. */
export function noEmulationReason(): string | undefined {
  if (!hasProgram('qemu-aarch64')) return 'qemu-user is missing'
  if (!existsSync(join(SYSROOT, 'lib/libstdc++.so.6'))) return 'libstdc++6-arm64-cross is missing'
  return undefined
}

/**
 * Returns the path of a script that runs the executable under emulation.
 *
 * The program starts copies of itself through `process.execPath`, and the kernel can run those only
 * with binfmt_misc, which needs root or Linux 6.7. So a preloaded module points `process.execPath`
 * at the script instead.
 */
export function emulated(executable: string): string {
  const folder = tempDir()
  const script = join(folder, 'dps-node')
  const preload = join(folder, 'exec-path.cjs')
  writeFileSync(preload, `process.execPath = ${JSON.stringify(script)}\n`)
  // Some child processes get neither the PATH nor the NODE_OPTIONS of their parent.
  const lines = [
    '#!/bin/sh',
    `export NODE_OPTIONS="$NODE_OPTIONS "${posixWord(`--require ${JSON.stringify(preload)}`)}`,
    `qemu=$(PATH=${posixWord(process.env.PATH ?? '')} command -v qemu-aarch64)`,
    // A CPU without pointer authentication, which is slow to emulate. It is the one of the
    // Raspberry Pi 4.
    `exec "$qemu" -cpu cortex-a72 -L ${SYSROOT} ${posixWord(executable)} "$@"`,
  ]
  writeFileSync(script, `${lines.join('\n')}\n`, { mode: 0o755 })
  return script
}
