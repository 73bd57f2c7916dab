// @module-tag full
/**
 * Files get more than one copy by themselves, and can be read after the loss of the node that took
 * them.
 */
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { describeTree, MIB, writeRandomFile } from '../support/data.js'
import type { TestNode } from '../support/processes.js'
import { eventually, tempDir } from '../support/temp.js'
import { TestCluster } from '../support/test-cluster.js'

async function failuresTolerated(node: TestNode): Promise<number> {
  return JSON.parse((await node.ok(['status', '--json'])).stdout).health.failuresTolerated
}

/** Reads the whole folder on a node, and compares it byte for byte. */
async function expectWhole(node: TestNode, original: Map<string, string>): Promise<void> {
  const out = join(tempDir(), 'out')
  await node.ok(['get', '/folder', '-o', out])
  expect(await describeTree(out)).toEqual(original)
}

async function putFolder(node: TestNode, sizes: readonly number[]): Promise<Map<string, string>> {
  const folder = join(tempDir(), 'folder')
  for (const [i, size] of sizes.entries()) await writeRandomFile(join(folder, `${i}`), size, i + 1)
  await node.ok(['put', '-r', folder, '/folder'])
  return describeTree(folder)
}

const SIZES = [0, 1, 5_000, 70 * MIB, ...Array(40).fill(20_000)]

test('copies: any 1 of 3 nodes can be lost, even the one that received all files', async () => {
  const cluster = await TestCluster.start(3)
  const [first, second, third] = cluster.nodes as [TestNode, TestNode, TestNode]
  const original = await putFolder(first, SIZES)
  await eventually(
    '2 failures are tolerated',
    async () => (await failuresTolerated(second)) === 2,
    {
      timeoutMs: 120_000,
    },
  )
  expect((await third.ok(['status'])).stdout).toMatch(
    /^The drive can tolerate the loss of 1 machine\. /,
  )
  expect(
    JSON.parse((await third.ok(['stat', '/folder/3', '--json'])).stdout).failuresTolerated,
  ).toBe(2)
  expect(await (await fetch(`${third.api}/metrics`)).text()).toMatch(
    /^dps_files_failures_tolerated 2$/m,
  )
  expect(await (await fetch(`${third.api}/health`)).json()).toMatchObject({ failuresTolerated: 2 })

  await first.kill('SIGKILL')
  await cluster.leader({ not: first })
  for (const node of [second, third]) await expectWhole(node, original)
})

test('put: a nearly full node gets no files while others have free space, whichever node handles the put', async () => {
  const small = { env: { DPS_STORE_CAPACITY: '64MiB' } }
  const cluster = await TestCluster.start(4, (index) => (index === 3 ? small : {}))
  const nearlyFull = cluster.nodes[3]!
  const others = cluster.others(nearlyFull)
  const folder = tempDir()
  const fileOf = (name: string) => join(folder, name)
  await writeRandomFile(fileOf('first'), MIB, 1)
  await nearlyFull.ok(['publish', fileOf('first')])
  for (const [i, node] of others.entries()) {
    await eventually('the node knows the space of all others', async () => {
      const lines = (await node.ok(['node', 'ls', '--json'])).stdout.trim().split('\n')
      const nodes = lines.map((line) => JSON.parse(line))
      return nodes.every(({ peerId, freeBytes }) => {
        return freeBytes !== null && (peerId !== nearlyFull.peerId || freeBytes < 64 * MIB)
      })
    })
    await writeRandomFile(fileOf(`${i}`), MIB, i + 2)
    await node.ok(['put', fileOf(`${i}`), `/${i}`])
    const { holders } = JSON.parse((await node.ok(['stat', `/${i}`, '--json'])).stdout)
    expect([...holders].sort()).toEqual(others.map(({ peerId }) => peerId).sort())
  }
})

test('node remove: a node leaves once it is drained, and no file loses a copy', async () => {
  const cluster = await TestCluster.start(4)
  const [first, second, ...others] = cluster.nodes as [TestNode, TestNode, TestNode, TestNode]
  const original = await putFolder(first, SIZES)
  const removed = await second.ok(['node', 'remove', first.peerId])
  expect(removed.stdout).toBe(
    `no file of the drive is left on ${first.peerId}\nremoved ${first.peerId}\n`,
  )
  const nodes = (await second.ok(['node', 'ls', '--json'])).stdout.trim().split('\n')
  expect(nodes.map((line) => JSON.parse(line).peerId)).not.toContain(first.peerId)
  expect(await failuresTolerated(second)).toBeGreaterThanOrEqual(0)
  await first.kill('SIGKILL')
  for (const node of [second, ...others]) await expectWhole(node, original)
})

/** Times that a test can wait for. */
const SOON = {
  DPS_CLUSTER_SUSPECT_AFTER: '2s',
  DPS_CLUSTER_OFFLINE_AFTER: '4s',
  DPS_CLUSTER_REPLACE_AFTER: '2s',
  DPS_CLUSTER_REPAIR_AFTER: '2s',
}

test('copies: are rebuilt after losing a node, so that losing another is tolerated', async () => {
  const cluster = await TestCluster.start(4, () => ({ env: SOON }))
  const [first, second, third, fourth] = cluster.nodes as [TestNode, TestNode, TestNode, TestNode]
  const original = await putFolder(first, SIZES)
  const isHealed = async () => {
    const { failuresTolerated, underReplicated } = JSON.parse(
      (await second.ok(['repair', 'status', '--json'])).stdout,
    )
    return failuresTolerated === 2 && underReplicated === 0
  }
  await eventually('all files have 3 copies', isHealed, { timeoutMs: 120_000 })

  await first.kill('SIGKILL')
  await eventually('a copy is missing', async () => !(await isHealed()))
  await eventually('all files have 3 copies again', isHealed, { timeoutMs: 180_000 })

  // The lost node was a voter. With another one less there would be no majority.
  await eventually('the other three vote', async () => {
    const { members } = await cluster.status(second)
    const voters = members.filter(({ role }) => role === 'voter')
    return voters.length === 3 && voters.every(({ peerId }) => peerId !== first.peerId)
  })

  await third.kill('SIGKILL')
  await eventually('one of the others leads', async () => {
    const { leader } = await cluster.status(second)
    return leader === second.peerId || leader === fourth.peerId
  })
  for (const node of [second, fourth]) await expectWhole(node, original)
})
