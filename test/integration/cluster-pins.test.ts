// @module-tag full
/** Published files that have no path get copies too, and survive the node that published them. */
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { MIB, writeRandomFile } from '../support/data.js'
import type { TestNode } from '../support/processes.js'
import { eventually, tempDir } from '../support/temp.js'
import { TestCluster } from '../support/test-cluster.js'

test('publish --policy: a folder can be read after the loss of its publisher', async () => {
  const cluster = await TestCluster.start(3)
  const [first, second, third] = cluster.nodes as [TestNode, TestNode, TestNode]
  const folder = join(tempDir(), 'folder')
  await writeRandomFile(join(folder, 'large'), 3 * MIB, 1)
  await writeRandomFile(join(folder, 'sub', 'small'), 10, 2)
  const published = await first.ok(['publish', '-rQ', folder, '--policy', '3-copies'])
  const cid = published.stdout.trim()
  await eventually('the loss of any 2 nodes is tolerated', async () => {
    const { stdout } = await second.ok(['stat', cid, '--json'])
    return JSON.parse(stdout).failuresTolerated === 2
  })
  expect((await third.ok(['pin', 'ls'])).stdout).toBe(`${cid} folder  (on the cluster: 3-copies)\n`)
  expect((await third.ok(['ls', '/'])).stdout).toBe('')

  await first.kill('SIGKILL')
  await cluster.leader({ not: first })
  const out = join(tempDir(), 'out')
  await third.ok(['get', cid, '-o', out])
  const again = await second.ok(['publish', '-rQ', '--only-hash', out])
  expect(again.stdout.trim()).toBe(cid)
  await third.ok(['pin', 'rm', cid])
  expect((await second.ok(['pin', 'ls'])).stdout).toBe('')
})
