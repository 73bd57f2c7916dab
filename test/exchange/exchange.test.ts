// @module-tag slow
import { expect, test, vi } from 'vitest'
import { DpsError } from '../../src/base/index.js'
import { cidOf, digestOf, sha256 } from '../../src/content/index.js'
import type { Lease } from '../../src/store/index.js'
import { type BareNode, bareNodes, patterned, until } from '../network/calls-support.js'
import { startHost } from '../network/host-support.js'
import { chunksOf, clientOf, serve, swarm, type TestChunk } from './support.js'

const KIB = 1024
const MIB = 1024 * 1024

async function failure(promise: Promise<unknown>): Promise<DpsError> {
  return promise.then(
    () => {
      throw new Error('it did not fail')
    },
    (error) => error,
  )
}

test('exchange: has accepts more digests than fit in one message', async () => {
  const { client, peers } = await swarm(1)
  const [peer] = peers
  const cids = Array.from({ length: 2500 }, (_, i) =>
    i % 3 === 0
      ? peer!.store.add(patterned(8, i + 1))
      : cidOf('chunk', sha256(patterned(9, i + 1))),
  )
  const present = await client.has(peer!.peerId, cids)
  expect(present).toEqual(cids.map((_, i) => i % 3 === 0))
  expect(await client.has(peer!.peerId, [])).toEqual([])
})

test('exchange: a chunk is retrieved, in pieces or into a buffer; a miss is NOT_FOUND', async () => {
  const { client, peers } = await swarm(1)
  const [peer] = peers
  for (const size of [0, 1, 256 * KIB, 4 * MIB]) {
    const bytes = patterned(size, 7)
    const cid = peer!.store.add(bytes)
    const pieces = await client.retrieve(peer!.peerId, cid, 4 * MIB)
    expect(Buffer.compare(pieces.slice(), bytes)).toBe(0)
    const into = new Uint8Array(size + 10)
    expect(await client.retrieveInto(peer!.peerId, cid, into)).toBe(size)
    expect(Buffer.compare(into.subarray(0, size), bytes)).toBe(0)
  }
  const missing = cidOf('chunk', sha256(patterned(5)))
  expect((await failure(client.retrieve(peer!.peerId, missing, MIB))).code).toBe('NOT_FOUND')
  const large = peer!.store.add(patterned(1000))
  const error = await failure(client.retrieve(peer!.peerId, large, 999))
  expect(error.code).toBe('RESOURCE_EXHAUSTED')
})

test('exchange: store from an unauthorised peer is rejected, and nothing is kept', async () => {
  const { client, peers } = await swarm(1)
  const [peer] = peers
  const bytes = patterned(256 * KIB)
  const chunk = { digest: sha256(bytes), kind: 'chunk' as const, bytes }
  const refused = await failure(client.store(peer!.peerId, 'c/1', [chunk]))
  expect(refused.code).toBe('PERMISSION_DENIED')
  expect(refused.hint).toContain('exchange.allow')
  const cid = cidOf('chunk', chunk.digest)
  expect(peer!.store.chunks.size).toBe(0)
  // The peer may still read, on the same stream.
  expect(await client.has(peer!.peerId, [cid])).toEqual([false])
})

test('exchange: a stored chunk is verified, durable before it is acknowledged, and stored once', async () => {
  const [owner, helper] = await bareNodes(2)
  const peer = await serve(helper!, { allowed: (id) => id === owner!.peerId })
  const client = clientOf(owner!)
  for (const size of [0, 100, MIB]) {
    const shared = new Uint8Array(new SharedArrayBuffer(size))
    shared.set(patterned(size, size + 1))
    const digest = sha256(shared)
    const before = peer.store.barriers
    const kind = 'manifest' as const
    const chunk = { digest, kind, bytes: shared }
    expect(await client.store(peer.peerId, 'c/1', [chunk])).toEqual([true])
    expect(peer.store.barriers).toBe(before + 1)
    expect(await client.store(peer.peerId, 'c/1', [chunk])).toEqual([false])
    const kept = await peer.store.get(digest)
    expect(kept!.kind).toBe('manifest')
    expect(Buffer.compare(kept!.bytes, shared)).toBe(0)
  }
  const lie = { digest: sha256(patterned(10)), kind: 'chunk' as const, bytes: patterned(11) }
  expect((await failure(client.store(peer.peerId, 'c/1', [lie]))).code).toBe('DATA_LOSS')
  expect(peer.store.chunks.size).toBe(3)
})

test('exchange: small chunks from many callers are batched; large ones wait for the window', async () => {
  const [owner, helper] = await bareNodes(2)
  const sizes: number[] = []
  let open = 0
  let openMax = 0
  const leaseOf = async (_peer: string, _upload: string, sizeBytes: number) => {
    sizes.push(sizeBytes)
    open += sizeBytes
    openMax = Math.max(openMax, open)
    await new Promise((resolve) => setTimeout(resolve, 20))
    open -= sizeBytes
    return { lease: {} as Lease, transactionBytes: 0 }
  }
  const peer = await serve(helper!, {
    allowed: () => true,
    leases: { leaseOf, release: async () => {} },
  })
  const client = clientOf(owner!)
  const chunkOf = ({ cid, bytes }: TestChunk) => ({
    digest: digestOf(cid),
    kind: 'chunk' as const,
    bytes,
  })
  const small = chunksOf(1500, 100)
  const stored = await Promise.all(
    small.map((chunk, i) => client.store(peer.peerId, `c/${i % 2}`, [chunkOf(chunk)])),
  )
  expect(stored).toEqual(small.map(() => [true]))
  expect(sizes.length).toBeLessThanOrEqual(4)

  openMax = 0
  const large = chunksOf(16, MIB)
  await client.store(peer.peerId, 'c/1', large.map(chunkOf))
  expect(peer.store.chunks.size).toBe(1516)
  expect(openMax).toBeLessThanOrEqual(12 * MIB)
})

test('exchange: an aborted store sends nothing more', async () => {
  const [owner, helper] = await bareNodes(2)
  const peer = await serve(helper!, { allowed: () => true })
  const client = clientOf(owner!)
  const controller = new AbortController()
  const chunks = chunksOf(3, 1000).map(({ cid, bytes }) => {
    return { digest: digestOf(cid), kind: 'chunk' as const, bytes }
  })
  const { signal } = controller
  const aborted = failure(client.store(peer.peerId, 'c/1', chunks.slice(0, 2), { signal }))
  controller.abort(new DpsError('CANCELLED', 'enough'))
  expect((await aborted).message).toBe('enough')
  expect(await client.store(peer.peerId, 'c/1', chunks.slice(2))).toEqual([true])
  expect(peer.store.chunks.size).toBe(1)
})

test('exchange: replicate passes the content, its source and the requesting peer', async () => {
  const asked: unknown[] = []
  const [owner, helper] = await bareNodes(2)
  const peer = await serve(helper!, {
    allowed: () => true,
    fetchFrom: async (from, cid, { by, requestId, signal }) => {
      asked.push({ from, cid: cid.toString(), by, requestId, aborted: signal?.aborted })
      return { chunks: 3, newBytes: 12_345 }
    },
  })
  const client = clientOf(owner!)
  const cid = cidOf('manifest', sha256(patterned(3)))
  const from = { peerId: owner!.peerId, addrs: ['/ip4/127.0.0.1/tcp/4101'] }
  const reply = await client.replicate(peer.peerId, cid, from, {
    order: patterned(9),
    requestId: 'r-1',
  })
  expect(reply).toEqual({ chunks: 3, newBytes: 12_345 })
  expect(asked).toEqual([
    { from, cid: cid.toString(), by: owner!.peerId, requestId: 'r-1', aborted: false },
  ])
})

test('exchange: a cancelled retrieve does not read from the disk', async () => {
  const { client, peers } = await swarm(1, { rateBytesPerSecondMax: 1 })
  const [peer] = peers
  const cid = peer!.store.add(patterned(64 * KIB))
  // The first request uses up all tokens, so the second one has to wait.
  await client.retrieve(peer!.peerId, cid, 64 * KIB)
  const controller = new AbortController()
  const pending = failure(
    client.retrieve(peer!.peerId, cid, 64 * KIB, { signal: controller.signal }),
  )
  await until(() => peer!.server.inFlight === 1, 'the second request')
  controller.abort(new Error('enough'))
  await pending
  await until(() => peer!.server.inFlight === 0, 'the cancel')
  peer!.server.setRate(0)
  await client.retrieve(peer!.peerId, cid, 64 * KIB)
  expect(peer!.store.reads).toBe(2)
})

test('exchange: two peers share an upload limit equally, with any number of requests', async () => {
  const [node, many, few] = await bareNodes(3)
  // So low that the limit determines the speed, and not the load of the machine.
  const peer = await serve(node!, {}, { rateBytesPerSecondMax: 4 * MIB })
  const chunks = chunksOf(8, 256 * KIB)
  peer.store.addAll(chunks)
  const taken = { many: 0, few: 0 }
  const controller = new AbortController()
  const { signal } = controller
  const load =
    (who: 'many' | 'few', client = clientOf(who === 'many' ? many! : few!)) =>
    async (_: unknown, i: number) => {
      while (!signal.aborted) {
        const { cid } = chunks[i % chunks.length]!
        await client.retrieve(peer.peerId, cid, 256 * KIB, { signal }).catch(() => {})
        if (!signal.aborted) taken[who]++
      }
    }
  const running = [
    ...Array.from({ length: 60 }, load('many')).values(),
    ...Array.from({ length: 4 }, load('few')).values(),
  ]
  await until(() => taken.many + taken.few >= 40, 'forty chunks')
  controller.abort(new Error('enough'))
  await Promise.all(running)
  expect(taken.few / (taken.many + taken.few)).toBeGreaterThan(0.35)
})

test('exchange: chunks can wait for a later sync, which fails if the peer has restarted in between', async () => {
  const [own, other] = await bareNodes(2)
  const client = clientOf(own!)
  const peer = await serve(other!, { allowed: () => true })
  const bytes = patterned(KIB)
  const unsynced = { runIds: new Set<string>() }
  await client.store(peer.peerId, 'c/1', [{ digest: sha256(bytes), kind: 'chunk', bytes }], {
    unsynced,
  })
  expect([peer.store.chunks.size, peer.store.barriers]).toEqual([1, 0])
  await client.sync(peer.peerId, unsynced)
  expect(peer.store.barriers).toBe(1)

  await peer.server.stop()
  await serve(other!, { allowed: () => true })
  expect((await failure(clientOf(own!).sync(peer.peerId, unsynced))).code).toBe('DATA_LOSS')
})

test.each([
  ['sender', 1],
  ['holder', 1],
  ['holder', 5],
])(
  'exchange: chunks and syncs are resent if the %s closes its connections (%d)',
  async (side, connections) => {
    const start = async (): Promise<BareNode> => {
      const { host } = await startHost()
      return { libp2p: host.libp2p, peerId: host.peerId, streams: host, cutOff: [], opened: [] }
    }
    const [own, other] = [await start(), await start()]
    for (let count = 0; count < connections; count++)
      await own.libp2p.dial(other.libp2p.getMultiaddrs(), { force: true })
    const client = clientOf(own)
    const { peerId, store } = await serve(other, { allowed: () => true })
    const interrupt = async (): Promise<never> => {
      const { libp2p } = side === 'sender' ? own : other
      for (const connection of libp2p.getConnections()) connection.abort(new Error('interrupted'))
      throw new Error('interrupted')
    }
    const put = vi.spyOn(store, 'put').mockImplementationOnce(interrupt)
    vi.spyOn(store, 'barrier').mockImplementationOnce(interrupt)
    const bytes = patterned(KIB)
    const unsynced = { runIds: new Set<string>() }
    const send = () =>
      client.store(peerId, 'c/1', [{ digest: sha256(bytes), kind: 'chunk', bytes }], { unsynced })
    await send()
    await client.sync(peerId, unsynced)
    expect([store.chunks.size, store.barriers]).toEqual([1, 1])

    put.mockClear().mockImplementation(interrupt)
    expect((await failure(send())).code).toBe('UNAVAILABLE')
    expect(put).toHaveBeenCalledTimes(2)
  },
)

test('exchange: a peer whose users are waiting signals this with each chunk', async () => {
  const [own, other] = await bareNodes(2)
  let notes = 0
  const client = clientOf(own!, { noteSlowPeer: () => void notes++ })
  const userDelays = { isSlowHere: false, observe: () => {} }
  const peer = await serve(other!, { userDelays })
  const cid = peer.store.add(patterned(KIB))
  await client.retrieve(peer.peerId, cid, KIB)
  expect(notes).toBe(0)
  userDelays.isSlowHere = true
  await client.retrieve(peer.peerId, cid, KIB)
  await client.retrieveInto(peer.peerId, cid, new Uint8Array(KIB))
  expect(notes).toBe(2)
})
