// @module-tag full
/** Puts and gets go on when a node with copies is full, hangs or dies. */
import { createHash } from 'node:crypto'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { lastLine } from '../support/commands.js'
import { MIB, writeRandomFile } from '../support/data.js'
import type { TestNode } from '../support/processes.js'
import { eventually, tempDir } from '../support/temp.js'
import { TestCluster } from '../support/test-cluster.js'

/** For a busy machine. */
const SLOWLY = { timeoutMs: 120_000 }

async function startFour(envOf: (at: number) => Record<string, string> = () => ({})) {
  const cluster = await TestCluster.start(4, (at) => ({ env: envOf(at) }))
  const [first, ...others] = cluster.nodes as [TestNode, ...TestNode[]]
  await first.connectedTo(...others)
  return { cluster, first }
}

async function holdersOf(node: TestNode, path: string): Promise<string[]> {
  const { stdout } = await node.ok(['stat', path, '--json'])
  return lastLine<{ holders: string[] }>(stdout).holders
}

test("put: continues while one node hangs, and when another's disk is full", async () => {
  // The smallest possible capacity. The others have no limit.
  const envOf = (at: number): Record<string, string> =>
    at === 3 ? { DPS_STORE_CAPACITY: '64MiB' } : {}
  const { cluster, first } = await startFour(envOf)
  const [, second, third, full] = cluster.nodes as [TestNode, TestNode, TestNode, TestNode]
  const file = join(tempDir(), 'file')
  const put = async (path: string, seed: number) => {
    await writeRandomFile(file, 24 * MIB, seed)
    const { stdout } = await first.ok(['put', '--json', file, path])
    expect(lastLine<{ copies: number }>(stdout).copies).toBeGreaterThanOrEqual(2)
  }
  const hung = (await cluster.leader()) === second ? third : second
  process.kill(hung.pid, 'SIGSTOP')
  for (let i = 0; i < 2; i++) await put(`/hung${i}`, i)
  process.kill(hung.pid, 'SIGCONT')
  // It closes connections that were silent for too long, and connects again.
  await eventually(
    'the node that hung answers',
    async () => (await hung.run(['stat', '/hung1'])).code === 0,
    SLOWLY,
  )
  await first.connectedTo(hung)
  for (let i = 0; i < 6; i++) await put(`/full${i}`, 100 + i)
  const { stdout } = await full.ok(['status', '--json'])
  expect(lastLine<{ content: { bytes: number } }>(stdout).content.bytes).toBeLessThan(65 * MIB)
})

test('get: continues when a node dies while sending the file', async () => {
  const { cluster, first } = await startFour()
  const file = join(tempDir(), 'file')
  // One extent, so that three nodes have all of it.
  const expected = await writeRandomFile(file, 60 * MIB, 1)
  await first.ok(['put', file, '/a'])
  const holders = await eventually(
    'three holders',
    async () => {
      const found = await holdersOf(first, '/a')
      return found.length === 3 && found
    },
    SLOWLY,
  )
  const reader = cluster.nodes.find(({ peerId }) => !holders.includes(peerId))!
  const hash = createHash('sha256')
  let victim: TestNode | undefined
  for await (const piece of (await cluster.client(reader).downloadPath('/a')).body) {
    hash.update(piece)
    if (victim !== undefined) continue
    // Kills any of the holders. The file is far from complete, because the reader waits for this
    // loop.
    victim = cluster.others(reader)[1]!
    await victim.kill('SIGKILL')
  }
  expect(hash.digest('hex')).toBe(expected)
})
