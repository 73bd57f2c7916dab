// @module-tag full
/**
 * Two nodes and a witness survive the loss of either node, and a part-time node may sleep at any
 * time.
 */
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { MIB, sha256, writeRandomFile } from '../support/data.js'
import type { TestNode } from '../support/processes.js'
import { jsonLines } from '../support/processes.js'
import { eventually, tempDir } from '../support/temp.js'
import { TestCluster } from '../support/test-cluster.js'

interface NodeLine {
  peerId: string
  role: string
  placedBytes: number
  witness: boolean
  partTime: boolean
}

test('witness: the cluster continues if either of two nodes fails', async () => {
  const cluster = await TestCluster.start(4, undefined, ['', 'witness', 'part-time'])
  const [first, second, witness, laptop] = cluster.nodes as [TestNode, TestNode, TestNode, TestNode]
  const folder = tempDir()
  const hashes = new Map<string, string>()
  const put = async (node: TestNode, name: string, sizeBytes = MIB) => {
    const file = join(folder, name)
    await writeRandomFile(file, sizeBytes, hashes.size + 1)
    await node.ok(['put', file, `/${name}`])
    hashes.set(name, sha256((await node.ok(['cat', `/${name}`])).bytes))
  }
  const readAll = async (node: TestNode) => {
    for (const [name, hash] of hashes) {
      expect(sha256((await node.ok(['cat', `/${name}`])).bytes), name).toBe(hash)
    }
  }
  const nodeOf = async (node: TestNode) => {
    const lines = jsonLines<NodeLine>((await second.ok(['node', 'ls', '--json'])).stdout)
    return lines.find(({ peerId }) => peerId === node.peerId)!
  }
  const tolerates = (node: TestNode, summary: string) =>
    eventually(
      summary,
      async () =>
        JSON.parse((await node.ok(['status', '--json'])).stdout).health.summary === summary,
      { timeoutMs: 90_000 },
    )

  for (const [i, node] of cluster.nodes.entries()) await put(node, `from-${i}`, (i + 1) * MIB)
  await tolerates(second, 'The drive can tolerate the loss of 1 machine')
  await eventually('the extra copies are made, and the witness is empty', async () => {
    const [extra, none] = [await nodeOf(laptop), await nodeOf(witness)]
    return extra.placedBytes === 10 * MIB && none.placedBytes === 0
  })
  expect(await nodeOf(witness)).toMatchObject({ witness: true, role: 'voter' })
  expect(await nodeOf(laptop)).toMatchObject({ partTime: true, role: 'learner' })
  await eventually('a node that stores files leads', async () => {
    return [first, second].includes(await cluster.leader())
  })

  // The part-time node sleeps, which changes nothing.
  await laptop.kill('SIGKILL')
  await put(first, 'while-it-sleeps')
  await tolerates(second, 'The drive can tolerate the loss of 1 machine')

  for (const [lost, left] of [
    [first, second],
    [second, first],
  ] as const) {
    await lost.kill('SIGKILL')
    await eventually('the other node leads, not the witness', async () => {
      return (await cluster.status(left)).leader === left.peerId
    })
    await readAll(left)
    await put(left, `without-${lost === first ? 'first' : 'second'}`)
    await lost.restart()
    await tolerates(left, 'The drive can tolerate the loss of 1 machine')
  }

  await laptop.restart()
  await eventually('the part-time node has all files again', async () => {
    return (await nodeOf(laptop)).placedBytes === 13 * MIB
  })
  await readAll(laptop)
})
