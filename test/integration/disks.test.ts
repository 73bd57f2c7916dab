// @module-tag full
/** Nodes with several disks. */
import { createHash } from 'node:crypto'
import { cp, readdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { MIB, writeRandomFile } from '../support/data.js'
import { jsonLines, runCli, spawnNode, type TestNode } from '../support/processes.js'
import { eventually, tempDir } from '../support/temp.js'
import { TestCluster } from '../support/test-cluster.js'

async function disksOf(node: TestNode) {
  const { stdout } = await node.run(['disk', 'ls', '--json'])
  return jsonLines<{ path: string; state: string; usedBytes: number }>(stdout)
}

async function healthOf(node: TestNode) {
  return JSON.parse((await node.run(['status', '--json'])).stdout).health
}

test("disks: a wiped disk is healed, and a retired disk's files move to other disks and nodes", async () => {
  const cluster = await TestCluster.start(2)
  const [a, b] = cluster.nodes as [TestNode, TestNode]
  const [one, two, three] = [tempDir(), tempDir(), tempDir()]
  await a.ok(['disk', 'add', one, '--capacity', '2G'])
  await a.ok(['disk', 'retire', join(a.dataDir, 'disk')])
  const file = join(tempDir(), 'file')
  await writeRandomFile(file, 20 * MIB, 1)
  await b.ok(['put', file, '/file'])
  await eventually(
    'both nodes have the file',
    async () => (await healthOf(b)).failuresTolerated === 1,
  )

  await a.ok(['disk', 'add', two, '--capacity', '2G'])
  await Promise.all((await readdir(one)).map((name) => rm(join(one, name), { recursive: true })))
  await eventually('the loss is noticed', async () => {
    return (await disksOf(a)).some(({ state }) => state === 'missing')
  })
  expect((await healthOf(a)).ok).toBe(false)
  for (const command of [['status'], ['disk', 'ls']]) expect((await a.run(command)).code).toBe(3)
  await eventually(
    'the other disk has the file',
    async () =>
      (await disksOf(a))[1]!.usedBytes > 20 * MIB && (await healthOf(b)).failuresTolerated === 1,
    { timeoutMs: 120_000 },
  )
  expect(await readdir(one)).toEqual([])

  expect((await a.run(['disk', 'retire', one])).stderr).toContain('is missing')
  await a.ok(['disk', 'retire', one, '--force'])
  expect(await disksOf(a)).toMatchObject([{ path: two, state: 'ok' }])

  // The last disk has room for the file that both nodes have, and for one of the others.
  await a.ok(['disk', 'add', three, '--capacity', '50M'])
  const others = join(tempDir(), 'others')
  const names = ['1', '2', '3']
  const hashes = await Promise.all(
    names.map((name, i) => writeRandomFile(join(others, name), 20 * MIB, 10 + i)),
  )
  await a.ok(['put', '-r', others, '/others', '--policy', '1-copies'])
  await a.ok(['disk', 'retire', two])
  expect(await disksOf(a)).toMatchObject([{ path: three, state: 'ok' }])
  for (const [i, name] of names.entries()) {
    const { bytes } = await b.ok(['cat', `/others/${name}`])
    expect(createHash('sha256').update(bytes).digest('hex')).toBe(hashes[i])
  }
  await a.ok(['rm', '-r', '/others'])

  await b.kill()
  await a.restart()
  expect((await a.ok(['cat', '--stale', '/file'])).bytes).toHaveLength(20 * MIB)

  await a.kill()
  const out = join(tempDir(), 'out')
  const some = await runCli(['salvage', a.dataDir, '--to', out])
  expect(some.code).toBe(3)
  expect(some.stderr).toContain(`also used the disk ${three}`)
  expect((await runCli(['salvage', a.dataDir, three, '--to', out])).code).toBe(0)
})

test('disks: a disk that is replaced by an older clone is noticed, and its files are reported', async () => {
  const node = await spawnNode()
  const [disk, clone, file] = [tempDir(), tempDir(), join(tempDir(), 'file')]
  await node.ok(['disk', 'add', disk, '--capacity', '2G'])
  await node.ok(['disk', 'retire', join(node.dataDir, 'disk')])
  await node.stop()
  await cp(disk, clone, { recursive: true })
  await node.start()
  await writeRandomFile(file, 4 * MIB, 1)
  await node.ok(['put', file, '/file'])
  // This disk knows later sequence numbers than the clone.
  await node.ok(['disk', 'add', tempDir(), '--capacity', '2G'])
  await node.stop()
  await rm(disk, { recursive: true })
  await cp(clone, disk, { recursive: true })
  await node.start()
  await eventually('the file is listed', async () =>
    (await node.run(['repair', 'ls'])).stdout.includes('/file'),
  )
  expect((await healthOf(node)).ok).toBe(false)
})
