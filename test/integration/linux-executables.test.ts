// @module-tag full
/**
 * The two executables that an x64 machine builds for Linux: what they need from the system, and
 * that the one for arm64 works under emulation. Building them downloads Node.js and the native
 * addons from npm, once.
 */
import { execFileSync } from 'node:child_process'
import fs from 'node:fs'
import { basename, join } from 'node:path'
import { beforeAll, describe, expect, test } from 'vitest'
import { emulated, noEmulationReason } from '../support/arm64.js'
import { MIB, randomBytes } from '../support/data.js'
import { buildExecutable, withExecutable } from '../support/executable.js'
import { invite } from '../support/household.js'
import { readPage } from '../support/pages.js'
import { ROOT, spawnNode } from '../support/processes.js'
import { hasProgram } from '../support/programs.js'
import { tempDir } from '../support/temp.js'

/** The largest page size of Linux on arm64. The Raspberry Pi 5 uses 16 KiB, and QEMU only 4 KiB. */
const ARM64_PAGE_BYTES = 64 * 1024

const readElf = (path: string, option: string) =>
  execFileSync('readelf', ['--wide', option, path], {
    encoding: 'utf8',
    stdio: ['ignore', 'pipe', 'ignore'],
  })

/** Returns the newest version of glibc that one of the files needs, like `2.28`. */
function glibcNeededBy(paths: string[]): string | undefined {
  const needs = paths.map((path) => readElf(path, '--version-info')).join('')
  const versions = needs.match(/(?<=Name: GLIBC_)[\d.]+/g) ?? []
  return versions.sort((a, b) => a.localeCompare(b, 'en', { numeric: true })).at(-1)
}

/** Lets the executable unpack its files, and returns the paths of the native addons among them. */
function addonsOf(program: string): string[] {
  const home = tempDir()
  execFileSync(program, ['--version'], { env: { HOME: home } })
  return fs
    .readdirSync(home, { recursive: true, encoding: 'utf8' })
    .filter((name) => name.endsWith('.node'))
    .map((name) => join(home, name))
}

const isLinuxX64 = process.platform === 'linux' && process.arch === 'x64'

describe.skipIf(!isLinuxX64).for([
  { arch: 'x64', machine: 'X86-64', pageBytes: 4096 },
  { arch: 'arm64', machine: 'AArch64', pageBytes: ARM64_PAGE_BYTES },
] as const)('the executable for Linux $arch', ({ arch, machine, pageBytes }) => {
  const cannotRun = arch === 'arm64' ? noEmulationReason() : undefined
  let executable: string
  let program: string

  beforeAll(async () => {
    if (cannotRun !== undefined) return
    executable = await buildExecutable(arch)
    program = arch === 'arm64' ? emulated(executable) : executable
  }, 600_000)

  test('has its own addons, and requires the documented glibc version', ({ skip }) => {
    if (cannotRun !== undefined) skip(cannotRun)
    if (!hasProgram('readelf')) skip('binutils is missing')
    const addons = addonsOf(program)
    const names = addons.map((path) => basename(path).split('.')[0])
    expect(names.sort()).toEqual(['classic-level', 'crc32', 'koffi', 'libp2p-quic', 'xattr'])

    for (const path of [executable, ...addons]) {
      expect(readElf(path, '--file-header'), path).toContain(machine)
      const segments = [...readElf(path, '--segments').matchAll(/^ +LOAD +(\S+) (\S+)/gm)]
      const shifts = segments.map(([, offset, address]) => Number(address) - Number(offset))
      expect(new Set(shifts.map((shift) => shift % pageBytes)), path).toEqual(new Set([0]))
    }

    const quic = addons.filter((path) => basename(path).startsWith('libp2p-quic'))
    const essential = [executable, ...addons.filter((path) => !quic.includes(path))]
    const page = readPage('docs/how-to/install.md')
    expect(page).toContain(`needs glibc ${glibcNeededBy(essential)} `)
    expect(page).toContain(`QUIC needs glibc ${glibcNeededBy(quic)};`)

    // Without LD_BIND_NOW, a symbol that the injection has lost would fail only when it is first
    // called.
    const load = 'for (const path of process.argv.slice(1)) process.dlopen({ exports: {} }, path)'
    execFileSync(program, ['--as-node', '-e', load, ...addons], { env: { LD_BIND_NOW: '1' } })
  })

  if (arch !== 'arm64') return

  test('stores files, generates a thumbnail, and joins an x64 node', async ({ skip }) => {
    if (cannotRun !== undefined) skip(cannotRun)
    const flags = ['--listen', '/ip4/127.0.0.1/udp/0/quic-v1']
    const [arm, x64] = await Promise.all([
      spawnNode({ ...withExecutable(program), flags }),
      spawnNode(),
    ])
    expect(arm.addrs).toContainEqual(expect.stringContaining('/quic-v1'))
    const photo = fs.readFileSync(join(ROOT, 'test/fixtures/photos/one-tile.heic'))
    await x64.ok(['put', '-', '/photo.heic'], { input: photo })
    await arm.ok(['cluster', 'join', '--full-time', await invite(x64)])

    const input = randomBytes(3 * MIB, 1)
    await arm.ok(['put', '-', '/from-arm64'], { input })
    for (const node of [arm, x64]) {
      const output = join(tempDir(), 'output')
      await node.ok(['get', '/from-arm64', '-o', output])
      expect(fs.readFileSync(output).equals(input)).toBe(true)
    }

    const headers = { authorization: `Bearer ${arm.token}` }
    const thumbnail = await fetch(`${arm.api}/v1/thumbnails/photo.heic`, { headers })
    expect(thumbnail.status).toBe(200)
    expect(thumbnail.headers.get('content-type')).toMatch(/^image\/(jpeg|webp)$/)
    await arm.stop()
  })
})

test('a build fails if a native addon is missing for its platform', () => {
  const code = `import { installAddons } from './scripts/executable/addons.mjs'
    installAddons(['@chainsafe/libp2p-quic'], { platform: 'linux', arch: 'arm' })`
  const install = () =>
    execFileSync(process.execPath, ['--input-type=module', '-e', code], {
      cwd: ROOT,
      stdio: 'pipe',
    })
  expect(install).toThrow('no addon of @chainsafe/libp2p-quic for linux-arm')
})
