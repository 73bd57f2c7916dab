// @module-tag slow
import type { Stream } from '@libp2p/interface'
import { Uint8ArrayList } from 'uint8arraylist'
import { expect, onTestFinished, test, vi } from 'vitest'
import { DpsError, delay } from '../../src/base/index.js'
import { cidOf, sha256 } from '../../src/content/index.js'
import { EXCHANGE_PROTOCOL } from '../../src/exchange/protocol.js'
import { Reputation } from '../../src/exchange/reputation.js'
import { FetchSession } from '../../src/exchange/session.js'
import { decodeCallHeader, encodeCallHeader } from '../../src/network/calls/codec.js'
import * as yamux from '../../src/network/workarounds/yamux.js'
import { type BareNode, bareNodes, patterned, until } from '../network/calls-support.js'
import { eventually, PATIENCE_MS } from '../support/temp.js'
import { chunksOf, clientOf, serve, session, swarm, type TestChunk } from './support.js'

const KIB = 1024
const MIB = 1024 * 1024
/** On a busy machine any request may be overdue. The session would then ask another peer too. */
const NO_HEDGING = { hedgeMsMin: PATIENCE_MS }

async function failure(promise: Promise<unknown>): Promise<DpsError> {
  return promise.then(
    () => {
      throw new Error('it did not fail')
    },
    (error) => error,
  )
}

/** Fetches all chunks into shared buffers, `atOnce` at a time, and compares each one. */
async function fetchAll(from: FetchSession, chunks: readonly TestChunk[], atOnce = 16) {
  let next = 0
  await Promise.all(
    Array.from({ length: atOnce }, async () => {
      while (next < chunks.length) {
        const { cid, bytes } = chunks[next++]!
        const into = new Uint8Array(new SharedArrayBuffer(bytes.byteLength))
        const got = await from.fetch({ cid, sizeBytes: bytes.byteLength }, into)
        expect(got.buffer).toBe(into.buffer)
        expect(Buffer.compare(got, bytes)).toBe(0)
      }
    }),
  )
}

/** A peer that answers requests for chunks with the bytes that `lie` returns. */
async function evilPeer(
  node: BareNode,
  lie: (asked: { stream: Stream; callId: number; count: number }) => void,
): Promise<void> {
  let count = 0
  await node.libp2p.handle(EXCHANGE_PROTOCOL, (stream) => {
    stream.addEventListener('message', ({ data }) => {
      const list = data instanceof Uint8Array ? new Uint8ArrayList(data) : data.sublist()
      while (list.byteLength >= 8) {
        const length = list.getUint32(0)
        const header = decodeCallHeader(list.subarray(8, 8 + length))
        list.consume(8 + length)
        if (header.kind === 'request') lie({ stream, callId: header.callId, count: count++ })
      }
    })
  })
}

function reply(callId: number, body: Uint8Array, claimed = body.byteLength): Buffer {
  const header = encodeCallHeader({ kind: 'reply', callId, payload: new Uint8Array(0) })
  const prefix = Buffer.alloc(8)
  prefix.writeUInt32BE(header.byteLength, 0)
  prefix.writeUInt32BE(claimed, 4)
  return Buffer.concat([prefix, header, body])
}

test('session: chunks are fetched from several peers in parallel, verified, and written to the given buffers', async () => {
  const { client, peers } = await swarm(3)
  const chunks = chunksOf(60, 256 * KIB)
  for (const peer of peers) peer.store.addAll(chunks)
  const from = session(
    client,
    peers.map(({ peerId }) => peerId),
    NO_HEDGING,
  )
  await fetchAll(from, chunks)
  expect(from.peers().sort()).toEqual(peers.map(({ peerId }) => peerId).sort())
  // No chunk was requested twice.
  expect(peers.reduce((sum, { store }) => sum + store.reads, 0)).toBe(60)
})

test('session: fetches without a buffer and without a known size', async () => {
  const { client, peers } = await swarm(1)
  const from = session(client, [peers[0]!.peerId])
  for (const size of [0, 1, 40 * KIB, 4 * MIB]) {
    const bytes = patterned(size, size + 1)
    const cid = peers[0]!.store.add(bytes)
    expect(Buffer.compare(await from.fetch({ cid }), bytes)).toBe(0)
  }
  const cid = peers[0]!.store.add(patterned(100))
  const small = await failure(from.fetch({ cid, sizeBytes: 100 }, new Uint8Array(99)))
  expect(small.code).toBe('INVALID_ARGUMENT')
})

test('session: after a small block of unknown size, many of them are requested at once', async () => {
  const { client, peers } = await swarm(1)
  const { peerId, store } = peers[0]!
  const [first, ...others] = chunksOf(1000, 100).map(({ bytes }) => store.add(bytes))
  const from = session(client, [peerId])
  await from.fetch({ cid: first! })
  const get = store.get.bind(store)
  let [reading, most] = [0, 0]
  // A slow disk, so that the reads overlap.
  store.get = async (digest) => {
    most = Math.max(most, ++reading)
    await delay(10)
    reading--
    return get(digest)
  }
  await Promise.all(others.map((cid) => from.fetch({ cid })))
  expect(most).toBeGreaterThan(8)
})

test('session: blocks of unknown size that were queued after a large one are not counted as large', async () => {
  const { client, peers } = await swarm(1)
  const { peerId, store } = peers[0]!
  const cids = chunksOf(100, 100).map(({ bytes }) => store.add(bytes))
  const from = session(client, [peerId])
  await from.fetch({ cid: store.add(patterned(512 * KIB)) })
  const retrieve = vi.spyOn(client, 'retrieve')
  await Promise.all(cids.map((cid) => from.fetch({ cid })))
  expect(retrieve.mock.lastCall![3]).toMatchObject({ expectedBytes: 100 })
})

test('session: a root that is expected to be small is requested as such', async () => {
  const { client, peers } = await swarm(1)
  const { peerId, store } = peers[0]!
  const retrieve = vi.spyOn(client, 'retrieve')
  // The estimate is too low, which must not fail the fetch.
  const cid = store.add(patterned(100 * KIB))
  expect(await session(client, [peerId], { rootBytes: 300 }).fetch({ cid })).toHaveLength(100 * KIB)
  expect(retrieve.mock.lastCall![3]).toMatchObject({ expectedBytes: 300 })
})

test('session: the stream on which chunks arrive may widen its window', async () => {
  const { client, peers } = await swarm(1)
  const widen = vi.spyOn(yamux, 'widenReceiveWindow')
  onTestFinished(() => widen.mockRestore())
  await session(client, [peers[0]!.peerId]).fetch({ cid: peers[0]!.store.add(patterned(100)) })
  expect(widen).toHaveBeenCalledOnce()
})

test('session: chunks missing from one provider are fetched from the other', async () => {
  const { client, peers } = await swarm(2)
  const chunks = chunksOf(30, 64 * KIB)
  peers[0]!.store.addAll(chunks.filter((_, i) => i % 2 === 0))
  peers[1]!.store.addAll(chunks.filter((_, i) => i % 2 === 1))
  await fetchAll(
    session(
      client,
      peers.map(({ peerId }) => peerId),
    ),
    chunks,
  )
})

test('session: a chunk is requested from its known holder, and from others only if it is missing there', async () => {
  const { client, peers } = await swarm(2)
  const [provider, holder] = peers as [(typeof peers)[0], (typeof peers)[0]]
  const chunks = chunksOf(9, 64 * KIB)
  provider.store.addAll(chunks)
  holder.store.addAll(chunks.slice(1))
  const from = session(client, [provider.peerId], NO_HEDGING)
  await Promise.all(chunks.map(({ cid }) => from.fetch({ cid, holders: [holder.peerId] })))
  expect(provider.store.reads).toBe(1)
})

test('session: a chunk that can be reconstructed fails as soon as its holders are missing it', async () => {
  const { client, peers } = await swarm(3)
  const [provider, empty, holder] = peers
  const chunks = chunksOf(2, 64 * KIB)
  provider!.store.addAll(chunks)
  holder!.store.addAll(chunks.slice(1))
  const from = session(client, [provider!.peerId], NO_HEDGING)
  const only = { holders: [empty!.peerId, holder!.peerId], onlyHolders: true }
  expect((await failure(from.fetch({ cid: chunks[0]!.cid, ...only }))).code).toBe('NOT_FOUND')
  await from.fetch({ cid: chunks[1]!.cid, ...only })
  expect(provider!.store.reads).toBe(0)
})

test('session: a chunk that can be reconstructed fails as soon as its holder has lied', async () => {
  const [node, liar] = await bareNodes(2)
  await evilPeer(liar!, ({ stream, callId }) => stream.send(reply(callId, patterned(64 * KIB, 77))))
  const from = session(clientOf(node!), [liar!.peerId], { stallTimeoutMs: 3_000 })
  // The second chunk is requested when the holder is already untrusted.
  for (const { cid } of chunksOf(2, 64 * KIB)) {
    const ref = { cid, holders: [liar!.peerId], onlyHolders: true }
    expect((await failure(from.fetch(ref))).code).toBe('DATA_LOSS')
  }
})

test('session: a chunk that can be reconstructed still waits for a holder that is unreachable', async () => {
  const [node, broken, other] = await bareNodes(3)
  await evilPeer(broken!, ({ stream }) => stream.abort(new Error('no')))
  const empty = await serve(other!)
  const [chunk] = chunksOf(1, 64 * KIB)
  const from = session(clientOf(node!), [empty.peerId], { stallTimeoutMs: 3_000 })
  const ref = { cid: chunk!.cid, holders: [broken!.peerId], onlyHolders: true }
  expect((await failure(from.fetch(ref))).code).toBe('UNAVAILABLE')
})

test('session: providers of a single chunk are looked up only if no provider of the root has it', async () => {
  const { client, peers } = await swarm(2)
  const [holder, elsewhere] = peers
  const chunks = chunksOf(4, 64 * KIB)
  holder!.store.addAll(chunks.slice(0, 3))
  elsewhere!.store.addAll(chunks.slice(3))
  const asked: string[] = []
  const root = cidOf('manifest', sha256(patterned(1)))
  const from = session(client, [], {
    root,
    findProviders: async function* (cid) {
      asked.push(cid.toString())
      if (cid.equals(root)) yield { peerId: holder!.peerId, addrs: [] }
      else yield { peerId: elsewhere!.peerId, addrs: [] }
    },
  })
  await fetchAll(from, chunks.slice(0, 3))
  expect(asked).toEqual([root.toString()])
  await fetchAll(from, chunks.slice(3))
  expect(asked).toEqual([root.toString(), chunks[3]!.cid.toString()])
})

test('session: a provider that is found late is used too', async () => {
  const { client, peers } = await swarm(2)
  const chunks = chunksOf(40, 256 * KIB)
  peers[0]!.store.addAll(chunks.slice(0, 20))
  peers[1]!.store.addAll(chunks)
  let found: (() => void) | undefined
  const from = session(client, [], {
    ...NO_HEDGING,
    findProviders: async function* () {
      yield { peerId: peers[0]!.peerId, addrs: [] }
      await new Promise<void>((resolve) => {
        found = resolve
      })
      yield { peerId: peers[1]!.peerId, addrs: [] }
    },
  })
  const all = fetchAll(from, chunks)
  await until(() => found !== undefined, 'the search to go on')
  found!()
  await all
  expect(from.peers().length).toBe(2)
})

test.each<[string, (asked: { stream: Stream; callId: number }) => void]>([
  [
    'sends wrong bytes',
    ({ stream, callId }) => stream.send(reply(callId, patterned(64 * KIB, 77))),
  ],
  ['sends too few bytes', ({ stream, callId }) => stream.send(reply(callId, patterned(5)))],
  ['sends nothing', () => {}],
  [
    'sends half a chunk and stops',
    ({ stream, callId }) => stream.send(reply(callId, patterned(100), 64 * KIB)),
  ],
  [
    'sends more than was asked for',
    ({ stream, callId }) => stream.send(reply(callId, patterned(65 * KIB))),
  ],
  [
    'claims a frame of 4 GiB',
    ({ stream, callId }) => stream.send(reply(callId, patterned(10), 0xffffffff)),
  ],
  ['sends random bytes', ({ stream }) => stream.send(patterned(4096, 3))],
  ['resets its stream', ({ stream }) => stream.abort(new Error('no'))],
])("session: a peer that %s doesn't stop the fetch", async (_what, lie) => {
  const [node, evil, good] = await bareNodes(3)
  await evilPeer(evil!, lie)
  const honest = await serve(good!)
  const chunks = chunksOf(24, 64 * KIB)
  honest.store.addAll(chunks)
  const from = session(clientOf(node!), [evil!.peerId, honest.peerId])
  await fetchAll(from, chunks)
  expect(from.peers()).toEqual([honest.peerId])
})

test('session: a peer that sent corrupt data is not asked again, in this session or the next', async () => {
  const [node, evil, good] = await bareNodes(3)
  let asked = 0
  await evilPeer(evil!, ({ stream, callId }) => {
    asked++
    stream.send(reply(callId, patterned(64 * KIB, 99)))
  })
  const honest = await serve(good!)
  const chunks = chunksOf(20, 64 * KIB)
  honest.store.addAll(chunks)
  const client = clientOf(node!)
  const reputation = new Reputation()
  const both = [evil!.peerId, honest.peerId]
  await fetchAll(session(client, both, NO_HEDGING, reputation), chunks, 1)
  expect(asked).toBe(1)
  expect(reputation.trusted(evil!.peerId)).toBe(false)
  expect(reputation.trusted(honest.peerId)).toBe(true)
  await fetchAll(session(client, both, NO_HEDGING, reputation), chunks, 1)
  expect(asked).toBe(1)
})

test('session: a slow request is retried on another peer, and the first valid response is used', async () => {
  const { client, peers } = await swarm(2)
  const [slow, fast] = peers
  const chunks = chunksOf(8, 64 * KIB)
  for (const peer of peers) peer.store.addAll(chunks)
  // The slow peer answers only after the test.
  const get = slow!.store.get.bind(slow!.store)
  const end = new Promise<void>((resolve) => onTestFinished(() => resolve()))
  slow!.store.get = async (digest) => {
    await end
    return get(digest)
  }
  const from = session(client, [slow!.peerId, fast!.peerId])
  await fetchAll(from, chunks, 8)
  expect(from.peers()).toEqual([fast!.peerId])
})

test('session: fails promptly with NOT_FOUND if there are no providers', async () => {
  const client = clientOf((await bareNodes(1))[0]!)
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const onFailure = vi.fn()
  const { cid } = chunksOf(1, 100)[0]!
  session(client, [], { stallTimeoutMs: 300 }).fetch({ cid }).catch(onFailure)
  await vi.advanceTimersByTimeAsync(1_000)
  expect(onFailure.mock.calls).toMatchObject([[{ code: 'NOT_FOUND', hint: expect.any(String) }]])
})

test('session: fails with NOT_FOUND if no provider has the chunk, and UNAVAILABLE if none is reachable', async () => {
  const [node, other] = await bareNodes(2)
  const client = clientOf(node!)
  const { cid } = chunksOf(1, 100)[0]!
  const peer = await serve(other!)
  const code = async () =>
    (await failure(session(client, [peer.peerId], { stallTimeoutMs: 300 }).fetch({ cid }))).code
  // On a busy machine the timeout may come before the answer.
  await expect.poll(code).toBe('NOT_FOUND')
  await other!.libp2p.stop()
  expect(await code()).toBe('UNAVAILABLE')
})

/**
 * A session with one provider, whose connection brings bytes all the time. Time passes only when
 * the test says so.
 */
function withBusyConnection(retrieve: () => Promise<Uint8ArrayList>): FetchSession {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  let bytes = 0
  const retrieveInto = () => Promise.reject(new Error('the test gives no buffer'))
  return session({ retrieve, retrieveInto, receivedBytes: () => bytes++ }, ['peer'])
}

test('session: responses without the chunk do not extend the timeout', async () => {
  const from = withBusyConnection(async () => {
    await delay(200)
    throw new DpsError('NOT_FOUND', 'this node does not have the chunk')
  })
  const onFailure = vi.fn()
  from.fetch({ cid: chunksOf(1, 100)[0]!.cid }).catch(onFailure)
  await vi.advanceTimersByTimeAsync(31_000)
  expect(onFailure).toHaveBeenCalledWith(expect.objectContaining({ code: 'NOT_FOUND' }))
})

test('session: a chunk may take longer than the timeout as long as data keeps arriving', async () => {
  const { cid, bytes } = chunksOf(1, 100)[0]!
  const from = withBusyConnection(async () => {
    await delay(60_000)
    return new Uint8ArrayList(bytes)
  })
  const [fetched] = await Promise.all([from.fetch({ cid }), vi.advanceTimersByTimeAsync(60_100)])
  expect(Buffer.compare(fetched, bytes)).toBe(0)
})

test('session: a provider that returns before the timeout is used', async () => {
  const { client, peers } = await swarm(1)
  const { cid, bytes } = chunksOf(1, 1000)[0]!
  const from = session(client, [peers[0]!.peerId], { stallTimeoutMs: PATIENCE_MS })
  const pending = from.fetch({ cid, sizeBytes: 1000 })
  await until(() => peers[0]!.store.reads > 0, 'the first question')
  peers[0]!.store.addAll([{ cid, bytes }])
  expect(Buffer.compare(await pending, bytes)).toBe(0)
})

test('session: an abort throws its reason immediately, and other fetches continue', async () => {
  const { client, peers } = await swarm(1, { rateBytesPerSecondMax: 2 * MIB })
  const chunks = chunksOf(6, 256 * KIB)
  peers[0]!.store.addAll(chunks)
  const from = session(client, [peers[0]!.peerId])
  const controller = new AbortController()
  const reason = new Error('changed my mind')
  const { signal } = controller
  const aborted = chunks
    .slice(3)
    .map(({ cid }) => failure(from.fetch({ cid }, undefined, { signal })))
  const others = fetchAll(from, chunks.slice(0, 3))
  controller.abort(reason)
  expect(await Promise.all(aborted)).toEqual([reason, reason, reason])
  await others
  expect(await failure(from.fetch({ cid: chunks[0]!.cid }, undefined, { signal }))).toBe(reason)
})

test('session: closing it aborts running and subsequent fetches', async () => {
  const { client, peers } = await swarm(1)
  const [chunk] = chunksOf(1, 10)
  const from = session(client, [peers[0]!.peerId])
  const pending = failure(from.fetch({ cid: chunk!.cid }))
  from.close()
  expect((await pending).code).toBe('CANCELLED')
  expect((await failure(from.fetch({ cid: chunk!.cid }))).code).toBe('CANCELLED')
})

test('session: an abort during hashing does not penalise the peer', async () => {
  const { client, peers } = await swarm(1)
  const [chunk] = chunksOf(1, 64 * KIB)
  peers[0]!.store.addAll([chunk!])
  const reputation = new Reputation()
  const controller = new AbortController()
  let hashing: (() => void) | undefined
  const from = new FetchSession(
    {
      client,
      reputation,
      hashes: {
        digest: async (bytes) => {
          await new Promise<void>((resolve) => {
            hashing = resolve
          })
          return sha256(bytes)
        },
      },
    },
    {
      root: chunk!.cid,
      findProviders: async function* () {
        yield { peerId: peers[0]!.peerId, addrs: [] }
      },
    },
  )
  const into = new Uint8Array(64 * KIB)
  const pending = failure(from.fetch({ cid: chunk!.cid }, into, { signal: controller.signal }))
  await until(() => hashing !== undefined, 'the hash')
  controller.abort(new Error('enough'))
  await pending
  into.fill(0)
  hashing!()
  await new Promise((resolve) => setImmediate(resolve))
  expect(reputation.points(peers[0]!.peerId)).toBe(0)
  from.close()
})

test('session: two peers with the same upload limit share the work equally', async () => {
  // So low that the limit determines the speed, and not the load of the machine.
  const { client, peers } = await swarm(2, { rateBytesPerSecondMax: MIB })
  const chunks = chunksOf(48, 64 * KIB)
  for (const peer of peers) peer.store.addAll(chunks)
  const ids = peers.map(({ peerId }) => peerId)
  await fetchAll(session(client, ids, NO_HEDGING), chunks, 32)
  for (const { store } of peers) expect(store.reads).toBeGreaterThan(chunks.length / 4)
})

test('session: a fast peer does more of the work than a slow one', async () => {
  // The peers are simulated, because a busy machine would make both of them slow.
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const slow = { bytesPerSecond: 2 * MIB, busyUntilMs: 0, reads: 0 }
  const fast = { ...slow, bytesPerSecond: 30 * MIB }
  const chunks = chunksOf(80, 128 * KIB)
  const from = new FetchSession(
    {
      client: {
        async retrieve(peerId, cid, _, options) {
          const peer = peerId === 'slow' ? slow : fast
          const { bytes } = chunks.find((chunk) => chunk.cid.equals(cid))!
          const startMs = Math.max(performance.now(), peer.busyUntilMs)
          peer.busyUntilMs = startMs + (1000 * bytes.length) / peer.bytesPerSecond
          peer.reads++
          await delay(peer.busyUntilMs - performance.now(), options)
          return new Uint8ArrayList(bytes)
        },
        retrieveInto: () => Promise.reject(new Error('the test gives no buffer')),
        receivedBytes: () => 0,
      },
      reputation: new Reputation(),
      hashes: { digest: async (bytes) => sha256(bytes) },
    },
    {
      root: chunks[0]!.cid,
      findProviders: async function* () {
        for (const peerId of ['slow', 'fast']) yield { peerId, addrs: [] }
      },
    },
  )
  onTestFinished(() => from.close())
  const fetching = chunks.map(({ cid, bytes }) => from.fetch({ cid, sizeBytes: bytes.length }))
  await Promise.all([...fetching, vi.advanceTimersByTimeAsync(10_000)])
  expect(fast.reads).toBeGreaterThan(2 * slow.reads)
})

test('session: a provider may include the first block in its response', async () => {
  const { client, peers } = await swarm(2)
  const [giving, honest] = peers
  const bytes = patterned(40 * KIB)
  const root = honest!.store.add(bytes)
  giving!.store.add(bytes)
  const provider = { peerId: giving!.peerId, addrs: [] }
  const given = session(client, [], {
    root,
    findProviders: async function* () {
      yield { ...provider, root: new Uint8ArrayList(bytes) }
    },
  })
  expect(Buffer.compare(await given.fetch({ cid: root }), bytes)).toBe(0)
  expect(given.peers()).toEqual([giving!.peerId])
  expect(giving!.store.reads).toBe(0)

  const reputation = new Reputation()
  const lied = session(
    client,
    [],
    {
      root,
      findProviders: async function* () {
        yield { ...provider, root: new Uint8ArrayList(patterned(40 * KIB, 9)) }
        yield { peerId: honest!.peerId, addrs: [] }
      },
    },
    reputation,
  )
  expect(Buffer.compare(await lied.fetch({ cid: root }), bytes)).toBe(0)
  expect(lied.peers()).toEqual([honest!.peerId])
  expect(reputation.trusted(giving!.peerId)).toBe(false)
})

test('session: more providers are looked up only while chunks are missing', async () => {
  const { client, peers } = await swarm(2)
  const [chunk] = chunksOf(1, KIB)
  peers[0]!.store.addAll([chunk!])
  let asked = 0
  const from = session(client, [], {
    findProviders: async function* () {
      for (const { peerId } of peers) {
        asked++
        yield { peerId, addrs: [] }
      }
    },
  })
  // The session looks for missing chunks at intervals. Here they pass when the test says so.
  vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval'] })
  onTestFinished(() => void vi.useRealTimers())
  await fetchAll(from, [chunk!])
  expect(asked).toBe(1)
  // The first peer doesn't have this chunk.
  const late = peers[1]!.store.add(patterned(2 * KIB, 3))
  let sizeBytes = 0
  void from.fetch({ cid: late }).then((bytes) => {
    sizeBytes = bytes.byteLength
  })
  await eventually('the second peer sends it', () => {
    vi.advanceTimersByTime(100)
    return sizeBytes === 2 * KIB
  })
  expect(asked).toBe(2)
})

test("session: fails with the cluster's reason if only offline holders have a chunk, but uses a cached copy", async () => {
  const { client, peers } = await swarm(2)
  const [holder, cache] = [peers[0]!, peers[1]!]
  holder.store.get = () => Promise.reject(new DpsError('UNAVAILABLE', 'it is off'))
  const [cached, other] = chunksOf(2, KIB) as [TestChunk, TestChunk]
  cache.store.addAll([cached])
  const error = new DpsError('UNAVAILABLE', 'the file is on nas')
  const reputation = new Reputation()
  const open = () => {
    const whyUnreadable = async () => ({ away: [holder.peerId], error })
    async function* findProviders(cid: TestChunk['cid']) {
      yield { peerId: (cid.equals(cached.cid) ? cache : holder).peerId, addrs: [] }
    }
    return session(client, [], { findProviders, whyUnreadable }, reputation)
  }
  const failures = Array.from({ length: 20 }, () => failure(open().fetch({ cid: other.cid })))
  const bytes = await open().fetch({ cid: cached.cid })
  expect(Buffer.compare(bytes, cached.bytes)).toBe(0)
  for (const each of await Promise.all(failures)) expect(each).toBe(error)
  // Otherwise the holder would not be asked when it returns.
  expect(reputation.points(holder.peerId)).toBe(0)
})
