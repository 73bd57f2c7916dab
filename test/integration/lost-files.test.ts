// @module-tag full
/**
 * Files that can't be read: every check fails, one command lists them, and another gives them up.
 */
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { cli } from '../cli/support.js'
import type { TestNode } from '../support/processes.js'
import { eventually } from '../support/temp.js'
import { TestCluster } from '../support/test-cluster.js'

const probe = async (node: TestNode, path: string) => (await fetch(`${node.api}${path}`)).status

async function listed(node: TestNode): Promise<string[]> {
  const lines = (await node.run(['repair', 'ls', '--json'])).stdout.split('\n').filter(Boolean)
  return lines.map((line) => JSON.parse(line)).map(({ state, path }) => `${state} ${path}`)
}

test('lost files: all checks fail until the loss is accepted', async () => {
  const env = { DPS_CLUSTER_SUSPECT_AFTER: '1s' }
  const cluster = await TestCluster.start(3, (at) => ({ env, flags: ['--name', `n${at}`] }))
  const [a, , c] = cluster.nodes as [TestNode, TestNode, TestNode]
  await a.ok(['put', '-', '/safe'], { input: 'three copies' })
  await c.ok(['put', '-', '/one', '--policy', '1-copies'], { input: 'one copy' })
  const { holders } = await cluster.client(a).namespace.statPath({ path: '/one' })
  const holder = cluster.nodes.find(({ peerId }) => peerId === holders[0])!
  const [other] = cluster.others(holder) as [TestNode]
  await eventually('nothing is at risk', async () => (await listed(other)).length === 0)

  await holder.kill()
  await eventually('the health fails', async () => (await probe(other, '/health')) === 503)
  await eventually('it is listed', async () => (await listed(other)).join() === 'unavailable /one')
  const commands = ['status', 'diag healthy', 'verify', 'repair ls']
  const results = await Promise.all(commands.map((each) => other.run(each.split(' '))))
  expect(results.map(({ code }) => code)).toEqual([3, 1, 3, 3])
  expect([await probe(other, '/live'), await probe(other, '/ready')]).toEqual([200, 200])

  const name = `n${cluster.nodes.indexOf(holder)}`
  expect((await other.run(['cat', '/one'])).stderr).toContain(
    `is on ${name}, which is not responding`,
  )

  // The holder returns while the question is open.
  async function* answer() {
    await holder.start()
    await eventually('it can be read', async () => (await listed(other)).length === 0)
    yield Buffer.from('y\n')
  }
  const asked = { stdin: answer(), stdinTty: true }
  const { stderr } = await cli(
    ['repair', 'give-up', '--unavailable', '--data-dir', other.dataDir],
    asked,
  )
  expect(stderr).toContain('/one was kept because it is readable again')
  await holder.kill()

  // The holder returns with an empty disk. The state still names it, because it was the last one.
  rmSync(join(holder.dataDir, 'disk'), { recursive: true })
  await holder.start()
  const isLost = async () => (await listed(other)).join() === 'lost /one'
  await eventually('another node knows of the loss', isLost, { everyMs: 500 })
  expect((await other.run(['status'])).stdout).toMatch(/^Some files are lost/)

  expect((await other.run(['cat', '/one'])).stderr).toContain('the file is lost')
  expect((await other.run(['repair', 'give-up'])).stderr).toMatch(/give-up .*--force/)
  expect((await other.ok(['ls', '/'])).stdout).toContain('one')
  await other.ok(['repair', 'give-up', '--force'])
  const isWell = async () => (await probe(other, '/health')) === 200
  await eventually('the health is ok again', isWell)
  expect((await other.ok(['trash', 'ls'])).stdout).toContain('/one')
  expect((await other.ok(['cat', '/safe'])).stdout).toBe('three copies')
})
