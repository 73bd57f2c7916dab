// @module-tag full
/**
 * Erasure coded files on real nodes can be read after failures, and lost slices are calculated
 * again.
 */
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { describeTree, MIB, writeRandomFile } from '../support/data.js'
import { jsonLines, runCli, type SpawnOptions, type TestNode } from '../support/processes.js'
import { eventually, tempDir } from '../support/temp.js'
import { TestCluster } from '../support/test-cluster.js'

async function put(node: TestNode, policy: string, sizes: readonly number[]) {
  const folder = join(tempDir(), 'folder')
  for (const [i, size] of sizes.entries()) await writeRandomFile(join(folder, `${i}`), size, i + 1)
  await node.ok(['put', '-r', '--policy', policy, folder, '/folder'])
  return describeTree(folder)
}

/** Reads the whole folder on a node, and compares it byte for byte. */
async function expectWhole(node: TestNode, original: Map<string, string>): Promise<void> {
  const out = join(tempDir(), 'out')
  await node.ok(['get', '/folder', '-o', out])
  expect(await describeTree(out)).toEqual(original)
}

/** Bytes of files that all nodes together must hold. */
async function placedBytes(node: TestNode): Promise<number> {
  const { stdout } = await node.ok(['node', 'ls', '--json'])
  const nodes: { placedBytes: number }[] = stdout
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line))
  return nodes.reduce((sum, each) => sum + each.placedBytes, 0)
}

async function failuresTolerated(node: TestNode): Promise<number> {
  return JSON.parse((await node.ok(['status', '--json'])).stdout).health.failuresTolerated
}

test('erasure: with 4+2, everything is readable with any two of six nodes down', async () => {
  const cluster = await TestCluster.start(3)
  await cluster.add(3)
  const [first, second, third, ...others] = cluster.nodes as [TestNode, TestNode, TestNode]

  const original = await put(first, 'default', [0, 1, 6 * MIB, ...Array(20).fill(300_000)])
  await first.ok(['policy', 'apply', '/folder', '4+2'])
  // Its second extent has a single chunk, which gets whole copies.
  const large = tempDir()
  await writeRandomFile(join(large, 'large'), 64 * MIB + 1, 99)
  const { stderr } = await first.ok(['put', '--policy', '4+2', join(large, 'large'), '/folder/'])
  expect(stderr).not.toContain('copies exist')
  original.set('large', (await describeTree(large)).get('large')!)
  const sizeBytes = 70 * MIB + 20 * 300_000
  const isCoded = async () => (await placedBytes(second)) < 1.6 * sizeBytes
  await eventually('the whole copies are gone', isCoded, { timeoutMs: 300_000 })
  const isSafe = async () => (await failuresTolerated(second)) === 2
  await eventually('the loss of any two nodes is tolerated', isSafe)

  // Frees the whole copies, if the node is ready for it. Then only the slices can be read.
  for (const node of cluster.nodes) await node.run(['gc'])

  await first.kill('SIGKILL')
  await third.kill('SIGKILL')
  await cluster.leader()
  for (const node of [second, ...others]) await expectWhole(node, original)

  await Promise.all([second, ...others].map((node) => node.kill()))
  const dirs = [second, ...others].map(({ dataDir }) => dataDir)
  const out = join(tempDir(), 'out')
  const salvage = await runCli(['salvage', ...dirs, '--to', out])
  expect(salvage.code, salvage.stdout).toBe(0)
  expect(await describeTree(join(out, 'folder'))).toEqual(original)
})

/** Times that a test can wait for. */
const SOON = {
  DPS_CLUSTER_SUSPECT_AFTER: '2s',
  DPS_CLUSTER_OFFLINE_AFTER: '4s',
  DPS_CLUSTER_REPLACE_AFTER: '2s',
  DPS_CLUSTER_REPAIR_AFTER: '2s',
}

const SMALL_DISK = { DPS_STORE_CAPACITY: '128MiB' }

test('erasure: a lost slice is reconstructed', async () => {
  const cluster = await TestCluster.start(4, (): SpawnOptions => ({ env: SOON }))
  const [first, second, third, fourth] = cluster.nodes as [TestNode, TestNode, TestNode, TestNode]
  const original = await put(first, '2+1', [6 * MIB])
  const isCoded = async () => (await placedBytes(second)) < 2 * 6 * MIB
  await eventually('the whole copies are gone', isCoded, { timeoutMs: 180_000 })

  const stat = async () => JSON.parse((await second.ok(['stat', '/folder/0', '--json'])).stdout)
  const { holders } = await stat()
  const chunks = jsonLines<{ index: number; sizeBytes: number; holders: string[] }>(
    (await second.ok(['stat', '/folder/0', '--chunks', '--json'])).stdout,
  )
  expect(chunks.map(({ index, sizeBytes }) => [index, sizeBytes])).toEqual(
    Array.from({ length: 24 }, (_, index) => [index, MIB / 4]),
  )
  // Every holder has some of the chunks, and somebody has each.
  expect(chunks.flatMap((chunk) => chunk.holders)).toEqual(expect.arrayContaining(holders))
  expect(chunks.filter((chunk) => chunk.holders.length === 0)).toEqual([])
  const lost = [first, third, fourth].find(({ peerId }) => holders.includes(peerId))!
  await lost.kill('SIGKILL')
  await eventually(
    'the remaining node has the lost slice',
    async () => {
      const now = await stat()
      return now.failuresTolerated === 1 && !now.holders.includes(lost.peerId)
    },
    { timeoutMs: 180_000 },
  )
  const out = tempDir()
  await second.ok(['get', '/folder/0', '-o', join(out, '0')])
  expect((await describeTree(out)).get('0')).toEqual(original.get('0'))

  const { cid } = await stat()
  await second.ok(['policy', 'apply', '/folder/0', '2-copies', '--yes'])
  const isWhole = async () => (await stat()).holders.length === 2
  await eventually('two whole copies replace the slices', isWhole, { timeoutMs: 180_000 })
  expect(await stat()).toMatchObject({ cid, policy: '2-copies', failuresTolerated: 1 })
  await second.ok(['get', '/folder/0', '-o', join(out, 'again')])
  expect((await describeTree(out)).get('again')).toEqual(original.get('0'))
})

test('erasure: a file that is larger than any node is stored, and a new node gets its share', async () => {
  const cluster = await TestCluster.start(3, (): SpawnOptions => ({ env: SMALL_DISK }))
  const [first, second, third] = cluster.nodes as [TestNode, TestNode, TestNode]
  const original = await put(first, '2+1', [140 * MIB])
  expect(await placedBytes(second)).toBeLessThan(1.51 * 140 * MIB)

  await cluster.add(1, () => ({ env: SMALL_DISK }))
  const fourth = cluster.nodes[3]!
  const hasShare = async () => {
    const { holders } = JSON.parse((await second.ok(['stat', '/folder/0', '--json'])).stdout)
    return holders.includes(fourth.peerId)
  }
  await eventually('the new node has a slice', hasShare, { timeoutMs: 180_000 })
  await eventually(
    'the loss of any node is tolerated',
    async () => (await failuresTolerated(second)) === 1,
  )
  await first.kill('SIGKILL')
  await cluster.leader()
  await expectWhole(third, original)
})
