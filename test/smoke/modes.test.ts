// @module-tag slow
/**
 * Nodes with the mode `cluster_only` find each other's files, and strangers get nothing from them.
 */
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { publish, untilProvided } from '../support/commands.js'
import { KIB, writeRandomFile } from '../support/data.js'
import { spawnNode, type TestNode } from '../support/processes.js'
import { tempDir } from '../support/temp.js'
import { TestCluster } from '../support/test-cluster.js'

test('cluster_only: only members can find published files', async () => {
  const cluster = await TestCluster.start(2, () => ({ flags: ['--mode', 'cluster_only'] }))
  const [first, second] = cluster.nodes as [TestNode, TestNode]
  const stranger = await spawnNode({ bootstrap: first.addrs })
  await stranger.connectedTo(first)
  const file = join(tempDir(), 'file')
  await writeRandomFile(file, 10 * KIB, 1)
  const { cid } = await publish(first, ['--store', file])
  await untilProvided(second, cid, first)
  await second.ok(['cat', cid])
  expect((await stranger.run(['cat', cid, '--timeout', '3s'])).code).not.toBe(0)
  // The same in the other direction: members ask no stranger.
  const other = join(tempDir(), 'other')
  await writeRandomFile(other, 10 * KIB, 2)
  const { cid: foreign } = await publish(stranger, [other])
  expect((await first.run(['cat', foreign, '--timeout', '3s'])).code).not.toBe(0)
})

test('a member reports its own mode, not that of the founder', async () => {
  const modes = ['cluster_only', 'hybrid']
  const { nodes } = await TestCluster.start(2, (at) => ({ flags: ['--mode', modes[at]!] }))
  for (const command of [['status'], ['cluster', 'status']]) {
    const answers = await Promise.all(nodes.map((node) => node.run([...command, '--json'])))
    expect(answers.map(({ stdout }) => JSON.parse(stdout).mode)).toEqual(modes)
  }
})
