// @module-tag full
import { expect, onTestFinished, test } from 'vitest'
import { ApiClient } from '../../src/client/index.js'
import { loadSettings } from '../../src/config/config.js'
import { createNode, type DpsNode } from '../../src/node/index.js'
import { eventually, tempDir } from '../support/temp.js'

async function collect<T>(items: AsyncIterable<T>): Promise<T[]> {
  const all: T[] = []
  for await (const item of items) all.push(item)
  return all
}

async function started(
  name: string,
  others: Record<string, unknown> = {},
): Promise<{ node: DpsNode; client: ApiClient }> {
  const flags = {
    'node.name': name,
    'network.listen': ['/ip4/127.0.0.1/tcp/0'],
    'network.mdns': false,
    'api.listen': '127.0.0.1:0',
    'log.level': 'error',
    ...others,
  }
  const node = await createNode(await loadSettings({ dataDir: tempDir(), flags, env: {} }))
  onTestFinished(() => node.stop())
  await node.start()
  const client = new ApiClient(node.api)
  onTestFinished(() => client.close())
  return { node, client }
}

test('node API: two nodes connect, see each other, find content and disconnect', async () => {
  const [a, b] = [await started('a'), await started('b')]
  const { peerId } = b.node
  expect(await a.client.node.id({})).toMatchObject({ peerId: a.node.peerId, name: 'a' })
  const [addr] = b.node.addrs()
  expect(await a.client.node.swarmConnect({ addr: addr! })).toMatchObject({ peerId })
  expect((await a.client.node.swarmPeers({})).peers).toMatchObject([{ peerId }])
  expect((await a.client.node.swarmAddrs({})).known).toMatchObject([{ peerId }])
  const status = await a.client.node.status({})
  expect(status).toMatchObject({ peerId: a.node.peerId, online: true, peers: 1 })
  expect(status.health).toMatchObject({ ok: true })

  const pings = await collect(a.client.node.ping({ peer: peerId, count: 2 }))
  expect(pings.map(({ seq, error }) => [seq, error])).toEqual([
    [1, ''],
    [2, ''],
  ])
  const itself = collect(a.client.node.ping({ peer: a.node.peerId, count: 1 }))
  await expect(itself).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' })

  const { cid } = await b.client.publish({ text: 'hello' }, { name: 'hello' })
  await expect(a.client.node.provide({ cid })).rejects.toMatchObject({ code: 'NOT_FOUND' })
  await b.client.node.provide({ cid })
  const found = await collect(a.client.node.findProviders({ cid, limit: 1 }))
  expect(found).toMatchObject([{ peerId }])
  expect(await collect(b.client.node.findProviders({ cid, limit: 1 }))).toMatchObject([{ peerId }])

  const { json } = await a.client.node.diagnose({})
  expect(JSON.parse(json)).toBeTypeOf('object')
  expect(json).not.toContain(a.node.api.token)
  expect(await a.client.node.swarmDisconnect({ peer: peerId })).toMatchObject({ peerId })
  expect((await a.client.node.swarmPeers({})).peers).toEqual([])

  await b.node.stop()
  const [lost] = await collect(a.client.node.ping({ peer: peerId, count: 1 }))
  expect(lost).toMatchObject({ peerId, rttMs: 0 })
  expect(lost?.error).not.toBe('')
})

test('node API: two nodes in one process each list their own workers, including in their metrics', async () => {
  const [a, b] = [await started('a'), await started('b', { 'node.mode': 'local_only' })]
  const namesOf = async ({ client }: typeof a) =>
    (await client.node.listWorkers({})).workers.map(({ name }) => name)
  const names = await namesOf(a)
  expect(names).toEqual([...new Set(names)].sort())
  expect(names).toEqual(
    expect.arrayContaining([
      'dht-announcements',
      'disk-check',
      'garbage-collection',
      'public-chunk-counts',
      'scrub',
    ]),
  )
  expect(await namesOf(b)).toContain('garbage-collection')
  expect(await namesOf(b)).not.toContain('dht-announcements')

  const scrape = async () => (await fetch(`${a.node.api.url}/metrics`)).text()
  await eventually('a step of a worker', async () =>
    /^dps_worker_steps_total\{worker="public-chunk-counts"\} [1-9]/m.test(await scrape()),
  )
  const text = await scrape()
  expect(text).toContain('dps_worker_failing{worker="disk-check"} 0')
  const { workers } = await a.client.node.listWorkers({})
  // A scrape must not add the totals again.
  expect(
    Number(/^dps_worker_steps_total\{worker="public-chunk-counts"\} (\d+)/m.exec(text)![1]),
  ).toBeLessThanOrEqual(workers.find(({ name }) => name === 'public-chunk-counts')!.steps)
})

test('node API: a node with networking disabled says so', async () => {
  const { client } = await started('alone', { 'node.mode': 'local_only' })
  const { online, mode, peers } = await client.node.status({})
  expect({ online, mode, peers }).toEqual({ online: false, mode: 'local_only', peers: 0 })
  await expect(client.node.swarmPeers({})).rejects.toMatchObject({
    code: 'FAILED_PRECONDITION',
    message: expect.stringContaining('local_only'),
    hint: expect.stringContaining('dps-node config set node.mode'),
  })
})

test("node API: a member reads another member's private files, including from its disk", async () => {
  const [a, b] = [await started('a'), await started('b')]
  const put = async (text: string, path: string) => {
    await a.client.put({ text }, path)
  }
  await put('before', '/before')
  const { token } = await a.client.cluster.invite({})
  await b.client.cluster.join({ token })
  await put('after', '/after')
  for (const text of ['before', 'after']) {
    const { body } = await b.client.downloadPath(`/${text}`)
    expect(Buffer.concat(await collect(body)).toString()).toBe(text)
  }
  const { members } = await a.client.cluster.clusterStatus({})
  expect(members.map(({ name }) => name).sort()).toEqual(['a', 'b'])
})

test.for(['abcd', 'abc'])(
  'node API: a 2+1 file is moved off a drained node of %s',
  async (names) => {
    const nodes = []
    for (const name of names) nodes.push(await started(name))
    const [a, ...others] = nodes as [(typeof nodes)[0], ...typeof nodes]
    const { token } = await a.client.cluster.invite({ uses: others.length })
    for (const { client } of others) await client.cluster.join({ token })
    const bytes = Buffer.alloc(1_000_000, 'slices ')
    await a.client.put(bytes, '/file', { policy: '2+1' })
    const holders = async () => (await a.client.namespace.statPath({ path: '/file' })).holders
    await expect.poll(async () => (await holders()).length).toBe(3)
    const status = async () => await a.client.durability.repairStatus({})
    await expect.poll(status).toMatchObject({ failuresTolerated: 1, underReplicated: 0 })

    const drained = nodes.find(({ node }) => node !== a.node)!
    const { peerId } = drained.node
    const steps = await collect(a.client.durability.drainNode({ node: peerId }))
    expect(steps.at(-1)).toMatchObject({ peerId, leftBytes: 0, isEmpty: true })
    expect((await holders()).join()).not.toContain(peerId)
    for (const { client } of nodes) {
      const { body } = await client.downloadPath('/file')
      expect(Buffer.concat(await collect(body)).equals(bytes)).toBe(true)
    }
  },
)
