// @module-tag full
/**
 * Suites for file systems that others have written, on a mounted cluster. `.ci/install suites`
 * installs them.
 */
import { spawnSync } from 'node:child_process'
import { chmodSync, existsSync, mkdirSync, writeFileSync } from 'node:fs'

import { dirname, join } from 'node:path'
import { expect, test } from 'vitest'
import { mountNode, noMountReason } from '../support/mounts.js'
import { spawnNode } from '../support/processes.js'
import { CACHE, tempDir } from '../support/temp.js'

function program(name: string): string | undefined {
  const installed = join(CACHE, 'dps-node-suites/bin', name)
  if (noMountReason !== undefined || !existsSync(installed)) return undefined
  return installed
}

const pjdfstest = program('pjdfstest')
const fsx = program('fsx')

const CONFIG = `
[features]
posix_fallocate = {}
rename_ctime = {}
utimensat = {}
utime_now = {}
[settings]
naptime = 0.02
allow_remount = false
[dummy_auth]
entries = [["nobody", "nogroup"], ["daemon", "daemon"]]
`

/**
 * These tests need something that the cluster doesn't have: pipes, sockets and devices; hard links;
 * the number of folders in a folder.
 */
const EXCEPTIONS = [
  /::(fifo|socket|block|char)$/,
  /^(mkfifo|mknod|link)::/,
  /^open::(fifo_nonblock_wronly|socket_error)$/,
  /^unlink::(unchanged_ctime_failed|update_ctime_success)::regular$/,
  /^rename::(preserve_metadata|to_multiply_linked)::regular$/,
  /^rename::updates_link_parent$/,
]

test.skipIf(pjdfstest === undefined)(
  'pjdfstest: system calls conform to POSIX',
  async () => {
    const folder = await mountNode(await spawnNode(), '--allow-other')
    // Some tests run as other users.
    chmodSync(dirname(folder), 0o755)
    const config = join(tempDir(), 'config.toml')
    writeFileSync(config, CONFIG)
    mkdirSync(join(folder, 'suite'))
    const args = ['-c', config, '-p', join(folder, 'suite')]
    const { stdout } = spawnSync(pjdfstest!, args, { encoding: 'utf8', maxBuffer: 2 ** 26 })
    const results = [...stdout.matchAll(/^(\S+::\S+)\s+(ok|FAILED)$/gm)]
    const failed = results.filter(([, , result]) => result === 'FAILED').map(([, name]) => name!)
    expect(failed.filter((name) => !EXCEPTIONS.some((known) => known.test(name)))).toEqual([])
    expect(results.length - failed.length).toBeGreaterThan(150)
    // On a busy machine it has taken three minutes.
  },
  900_000,
)

/** With all kinds of changes. By default, fsx doesn't punch holes or copy ranges. */
const FSX_CONFIG = `
[weights]
close_open = 2
invalidate = 1
mapread = 10
mapwrite = 10
read = 10
write = 10
truncate = 10
fsync = 1
fdatasync = 1
punch_hole = 5
posix_fallocate = 3
copy_file_range = 8
sendfile = 2
`

test.skipIf(fsx === undefined)(
  'fsx: random changes to one file produce the correct bytes',
  async () => {
    const folder = await mountNode(await spawnNode())
    const config = join(tempDir(), 'fsx.toml')
    writeFileSync(config, FSX_CONFIG)
    const args = [
      '-f',
      config,
      '-N',
      '1000',
      '-S',
      '7',
      '-P',
      dirname(config),
      join(folder, 'file'),
    ]
    const { status, stdout, stderr } = spawnSync(fsx!, args, { encoding: 'utf8' })
    expect(status, `${stdout.slice(-2000)}${stderr}`).toBe(0)
  },
)

const hasFio = spawnSync('fio', ['--version']).status === 0

test.skipIf(noMountReason !== undefined || !hasFio)(
  'fio: two programs find in their files what they have written',
  async () => {
    const folder = await mountNode(await spawnNode())
    const args = ['--name=verify', `--directory=${folder}`, '--size=4m', '--numjobs=2']
    const work = ['--rw=randrw', '--bsrange=512-64k', '--ioengine=psync', '--fallocate=none']
    const checks = ['--verify=crc32c', '--verify_fatal=1', '--verify_state_save=0', '--randseed=7']
    const run = spawnSync('fio', [...args, ...work, ...checks], { encoding: 'utf8' })
    expect(run.status, `${run.stdout.slice(-2000)}${run.stderr}`).toBe(0)
  },
)
