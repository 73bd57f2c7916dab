// @module-tag full
/** Changes of a machine's disks announce their capacity, and either finish or are refused. */
import { readdirSync } from 'node:fs'
import { describe, expect, test } from 'vitest'
import { cli } from '../cli/support.js'
import { MIB } from '../support/data.js'
import { Files, startMachine, untilStatus } from '../support/household.js'
import { hasLoopDisks, LoopDisk } from '../support/loop-disk.js'
import { jsonLines, type TestNode } from '../support/processes.js'
import { eventually } from '../support/temp.js'

const PROTECTED = /^The drive can tolerate the loss of 1 disk/

async function setUp(count: number, diskBytes: number) {
  const folders = Array.from({ length: count }, () => new LoopDisk(diskBytes).folder)
  const server = await startMachine('server', { dataDir: new LoopDisk(160 * MIB).folder })
  return { folders, server, files: new Files() }
}

async function placedBytes(server: TestNode): Promise<number> {
  const { stdout } = await server.ok(['node', 'ls', '--json'])
  return jsonLines<{ placedBytes: number }>(stdout)[0]!.placedBytes
}

describe.skipIf(!hasLoopDisks())('the space of protected disks', { timeout: 900_000 }, () => {
  test('half-full disks convert to 2+1 while uploads continue, and refuse what would not fit', async () => {
    const { folders, server, files } = await setUp(3, 800 * MIB)
    for (const folder of folders) await server.ok(['disk', 'add', folder])
    for (let at = 0; at < 24; at++) await files.put(server, 40 * MIB)
    await server.ok(['disk', 'protect'])
    const isConverted = async () => {
      await files.put(server, 20_000)
      await new Promise((resolve) => setTimeout(resolve, 2_000))
      return folders.every((folder) => !readdirSync(folder).includes('chunks'))
    }
    const deadlineMs = performance.now() + 600_000
    while (!(await isConverted())) expect(performance.now()).toBeLessThan(deadlineMs)
    await untilStatus(server, PROTECTED)
    await eventually('the files are coded', async () => (await placedBytes(server)) < 1500 * MIB)
    await files.check(server)

    for (const change of [
      ['policy', 'set', 'default', '--replicas', '3'],
      ['disk', 'retire', folders[0]!],
    ])
      expect((await server.run(change)).stderr).toMatch(/would need \d+ MiB more/)
    expect((await server.ok(['policy', 'show', 'default'])).stdout).toContain('2 data + 1 parity')
  })

  test('no file data passes through a system disk that stores only metadata', async () => {
    const { folders, server, files } = await setUp(3, 800 * MIB)
    expect((await server.ok(['disk', 'protect', ...folders])).stdout).toContain('only metadata')
    await untilStatus(server, PROTECTED)
    for (const sizeBytes of [500_000, 3e6, 70 * MIB]) await files.put(server, sizeBytes)
    await files.check(server)
    const { stdout } = await server.ok(['disk', 'ls', '--json'])
    const own = jsonLines<{ path: string; usedBytes: number }>(stdout).find(({ path }) =>
      path.startsWith(server.dataDir),
    )
    expect(own!.usedBytes).toBeLessThan(100_000)
  })

  test('the capacity is shown first, and only a terminal is asked', async () => {
    const { folders, server } = await setUp(3, 800 * MIB)
    const [a, b, c] = folders as [string, string, string]
    await server.ok(['disk', 'add', a])
    const capacity = /Capacity for files: 7\d\d MiB before, about [\d.]+ MiB after/
    expect((await server.ok(['disk', 'protect', '--dry-run'])).stdout).toMatch(capacity)
    const env = { DPS_PATH: server.dataDir }
    const declined = await cli(['disk', 'protect'], {
      env,
      stdinTty: true,
      stdin: [Buffer.from('n\n')],
    })
    expect(declined.stderr).toMatch(capacity)
    expect(declined.code).not.toBe(0)
    expect(readdirSync(a)).not.toContain('member')

    const { change } = JSON.parse((await server.ok(['disk', 'protect', '--json'])).stdout)
    expect(change.afterBytes).toBeLessThan(change.beforeBytes / 5)
    await untilStatus(server, PROTECTED)
    // During the conversion, the host had a ballast file on the disk too. The space that it has
    // released counts only from the disk's next report.
    await eventually('the disk reports the released space', async () => {
      const { stdout } = await server.ok(['disk', 'ls', '--json'])
      const disks = jsonLines<{ path: string; freeBytes: number }>(stdout)
      return disks.some(({ path, freeBytes }) => path === a && freeBytes > 650 * MIB)
    })
    await server.ok(['disk', 'add', b])
    expect((await server.ok(['disk', 'add', c])).stdout).toMatch(
      /2\+1 erasure coding.*\nCapacity for files: \d+ MiB before, about 1\.3 GiB after/,
    )
    await untilStatus(server, PROTECTED)
    expect((await server.ok(['disk', 'retire', c])).stderr).toMatch(
      /2 copies.*\nCapacity for files: 1\.3 GiB before/,
    )
  })
})
