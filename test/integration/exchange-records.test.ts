// @module-tag full
/**
 * What the members of a cluster record about their work for each other: trace ids, and their
 * contribution.
 */
import { randomBytes } from 'node:crypto'
import { expect, test } from 'vitest'
import { MIB } from '../support/data.js'
import type { TestNode } from '../support/processes.js'
import { S3Client } from '../support/s3-client.js'
import { eventually } from '../support/temp.js'
import { TestCluster } from '../support/test-cluster.js'

function newTrace() {
  const id = randomBytes(16).toString('hex')
  return { id, headers: { traceparent: `00-${id}-00f067aa0ba902b7-01` } }
}

/** Whether a node has logged that it answered a call with this method for the trace. */
function hasTraced({ log }: TestNode, id: string, method: string): boolean {
  return log.split('\n').some((line) => line.includes(id) && line.includes(`"method":"${method}`))
}

function traced(nodes: readonly TestNode[], id: string, method: string) {
  return eventually(`${method} in the logs`, () =>
    nodes.every((node) => hasTraced(node, id, method)),
  )
}

test('trace: a put and a get record their trace id on each participating node', async () => {
  const env = { DPS_LOG_LEVEL: 'debug', DPS_LOG_FORMAT: 'json' }
  const cluster = await TestCluster.start(3, () => ({ env }))
  const leader = await cluster.leader()
  const [first] = cluster.others(leader) as [TestNode]
  const others = cluster.others(first)
  await first.connectedTo(...others)
  const http = async (method: string, path: string, headers: object, body?: Uint8Array) => {
    const authorization = `Bearer ${first.token}`
    const init = {
      method,
      headers: { authorization, ...headers },
      ...(body && { body: new Uint8Array(body) }),
    }
    const response = await fetch(`${first.api}/v1/files${path}`, init)
    expect(response.status).toBeLessThan(300)
    return Buffer.from(await response.arrayBuffer())
  }

  const copies = newTrace()
  await http('PUT', '/copies', copies.headers, randomBytes(MIB))
  await traced(others, copies.id, 'store')
  await traced([leader], copies.id, 'propose')

  const [coded, read, bytes] = [newTrace(), newTrace(), randomBytes(6 * MIB)]
  await http('PUT', '/coded?policy=2%2B1', coded.headers, bytes)
  await traced(others, coded.id, 'store')
  expect((await http('GET', '/coded', read.headers)).equals(bytes)).toBe(true)
  await eventually('the trace of the get', () =>
    others.some((node) => hasTraced(node, read.id, 'retrieve')),
  )

  // Small objects share their messages.
  const key = JSON.parse((await first.ok(['s3', 'key', 'create', '--json'])).stdout)
  const s3 = new S3Client({ id: key.accessKeyId, secret: key.secretAccessKey, endpoint: first.api })
  await s3.send('PUT', '/bucket')
  const objects = Array.from({ length: 12 }, newTrace)
  await Promise.all(
    objects.map(({ id, headers }) => s3.send('PUT', `/bucket/${id}`, { headers, body: id })),
  )
  for (const { id } of objects) await traced(others, id, 'store')
})

test("contribution: a member's stored, served and proved totals survive a restart", async () => {
  const cluster = await TestCluster.start(2)
  const [first, second] = cluster.nodes as [TestNode, TestNode]
  const contribution = async (node: TestNode) =>
    JSON.parse((await node.ok(['swarm', 'contribution', '--json'])).stdout)
  await first.connectedTo(second)
  await cluster.client(first).put(randomBytes(MIB), '/file')
  await eventually('the copy', async () => (await contribution(second)).storedBytes >= MIB)
  const { cid } = await cluster.client(second).publish(randomBytes(2 * MIB))
  await first.ok(['cat', cid])
  await eventually('a proof', async () => {
    await first.ok(['verify', '--quick'])
    return (await contribution(second)).provenRanges > 0
  })
  const before = await contribution(second)
  expect(before.servedBytes).toBeGreaterThanOrEqual(2 * MIB)
  await second.restart()
  const after = await contribution(second)
  for (const field of Object.keys(before))
    expect(after[field]).toBeGreaterThanOrEqual(before[field])

  // A new member gets its copies by healing.
  await cluster.add(1)
  await eventually(
    'the third copy',
    async () => (await contribution(cluster.nodes[2]!)).storedBytes >= MIB,
  )
})
