// @module-tag slow
/** Fetchers that help each other, on real connections. */
import { expect, test, vi } from 'vitest'
import { DpsError } from '../../src/base/index.js'
import { type Digest, digestOf, sha256 } from '../../src/content/index.js'
import { Offers } from '../../src/exchange/offers.js'
import { Referrals } from '../../src/exchange/referrals.js'
import { Reputation } from '../../src/exchange/reputation.js'
import type { FetchSessionInit } from '../../src/exchange/session.js'
import { SessionHelpers } from '../../src/exchange/session-helpers.js'
import type { Attempt, Job } from '../../src/exchange/session-job.js'
import { type BareNode, bareNodes, patterned } from '../network/calls-support.js'
import { eventually, PATIENCE_MS } from '../support/temp.js'
import { chunksOf, clientOf, serve, session, type TestChunk } from './support.js'

const CHUNK_BYTES = 64 * 1024
const ANY_ADDR = ['/ip4/127.0.0.1/tcp/1']
const ACCEPTS = { insists: false, avoid: [] }
const nothingIsPublic = async (_: string, digests: readonly Digest[]) => digests.map(() => false)

/** A publisher that refers, and unused nodes. All are connected to each other. */
async function classroom(others: number, chunks: readonly TestChunk[]) {
  const [first, ...nodes] = await bareNodes(others + 1)
  for (const [at, node] of nodes.entries())
    for (const other of nodes.slice(0, at)) await node.libp2p.dial(other.libp2p.getMultiaddrs())
  const publisher = await serve(first!, { referrals: new Referrals(() => ANY_ADDR) })
  publisher.store.addAll(chunks)
  return { publisher, nodes }
}

/** A peer that has nothing public, and offers what it fetches from these providers. */
async function fetcher(
  node: BareNode,
  providers: string[],
  { members = [], ...init }: Partial<FetchSessionInit> & { members?: string[] } = {},
) {
  const offers = new Offers()
  const offer = offers.open()
  const reputation = new Reputation()
  const served = { chunks: 0 }
  const peer = await serve(node, {
    offers,
    readable: nothingIsPublic,
    onServed: () => served.chunks++,
  })
  const strangers = {
    isStranger: (peerId: string) => !members.includes(peerId),
    isConnected: () => true,
    learn: async () => {},
  }
  const from = session(
    clientOf(node),
    providers,
    { hedgeMsMin: PATIENCE_MS, ...init },
    reputation,
    strangers,
  )
  const fetch = async ({ cid, bytes }: TestChunk) => {
    const into = new Uint8Array(new SharedArrayBuffer(bytes.length))
    const got = await from.fetch({ cid, sizeBytes: bytes.length, offer }, into)
    expect(Buffer.compare(got, bytes)).toBe(0)
  }
  const fetchAll = (chunks: readonly TestChunk[]) => Promise.all(chunks.map(fetch))
  return { ...peer, offer, reputation, served, fetchAll }
}

/** Makes the publisher believe that this node is the first fetcher of the chunks. */
async function claim(node: BareNode, publisher: string, chunks: readonly TestChunk[]) {
  const client = clientOf(node)
  for (const { cid } of chunks)
    await client.retrieveInto(publisher, cid, new Uint8Array(CHUNK_BYTES), { terms: ACCEPTS })
}

test('sharing: the publisher sends each chunk once, and no fetcher sends it more than twice', async () => {
  const chunks = chunksOf(24, CHUNK_BYTES)
  const { publisher, nodes } = await classroom(5, chunks)
  const fetchers = await Promise.all(nodes.map((node) => fetcher(node, [publisher.peerId])))
  await Promise.all(fetchers.map(({ fetchAll }) => fetchAll(chunks)))
  expect(publisher.store.reads).toBe(chunks.length)
  for (const { served } of fetchers) expect(served.chunks).toBeLessThanOrEqual(2 * chunks.length)
})

test('sharing: a fetcher that does not share gets every chunk from the publisher', async () => {
  const chunks = chunksOf(4, CHUNK_BYTES)
  const { publisher, nodes } = await classroom(2, chunks)
  await (await fetcher(nodes[0]!, [publisher.peerId])).fetchAll(chunks)
  const client = clientOf(nodes[1]!)
  for (const { cid } of chunks)
    expect((await client.retrieve(publisher.peerId, cid, CHUNK_BYTES)).length).toBe(CHUNK_BYTES)
})

test('sharing: without the publisher, a fetcher gets what the others have', async () => {
  const chunks = chunksOf(8, CHUNK_BYTES)
  const { publisher, nodes } = await classroom(3, chunks)
  const halves = [chunks.slice(0, 4), chunks.slice(4)]
  for (const [at, half] of halves.entries())
    await (await fetcher(nodes[at]!, [publisher.peerId])).fetchAll(half)
  await publisher.server.stop()
  await (await fetcher(nodes[2]!, [nodes[0]!.peerId, nodes[1]!.peerId])).fetchAll(chunks)
})

test('sharing: a chunk that came from a member is not offered, and a waiting request does not reveal it', async () => {
  const [secret, known] = chunksOf(2, CHUNK_BYTES) as [TestChunk, TestChunk]
  const { publisher: stranger, nodes } = await classroom(2, [known])
  const member = await serve(nodes[0]!)
  member.store.addAll([secret])
  const node = await fetcher(nodes[1]!, [stranger.peerId, member.peerId], {
    members: [member.peerId],
  })
  const spy = clientOf(stranger.node)
  const ended = vi.fn()
  const into = new Uint8Array(CHUNK_BYTES)
  const waiting = spy.retrieveInto(node.peerId, secret.cid, into, { isReferred: true })
  waiting.then(ended, ended)
  await eventually('the request waits', () => node.server.inFlight === 1)
  await node.fetchAll([secret, known])
  node.store.addAll([secret, known])
  expect(await spy.has(node.peerId, [secret.cid, known.cid])).toEqual([false, true])
  expect(ended).not.toHaveBeenCalled()
  node.offer.close()
  await expect(waiting).rejects.toMatchObject({ code: 'NOT_FOUND' })
  expect(await spy.has(node.peerId, [known.cid])).toEqual([false])
})

test.for(['is silent', 'lies', 'has nothing'] as const)(
  'sharing: a helper that %s does not stop the fetch',
  async (fault) => {
    const chunks = chunksOf(12, CHUNK_BYTES)
    const { publisher, nodes } = await classroom(2, chunks)
    const helper = await serve(nodes[0]!)
    if (fault === 'is silent') helper.store.get = () => new Promise(() => {})
    if (fault === 'lies')
      helper.store.get = async () => ({ kind: 'chunk', bytes: patterned(CHUNK_BYTES, 99) })
    await claim(helper.node, publisher.peerId, chunks)
    const { fetchAll, reputation } = await fetcher(nodes[1]!, [publisher.peerId])
    await fetchAll(chunks)
    expect(reputation.trusted(helper.peerId)).toBe(fault !== 'lies')
    expect(reputation.trusted(publisher.peerId)).toBe(true)
  },
)

test('sharing: a provider that only returns referrals is dropped', async () => {
  const chunks = chunksOf(1, CHUNK_BYTES)
  const { nodes } = await classroom(3, [])
  const referrals = new Referrals(() => [])
  vi.spyOn(referrals, 'refer').mockReturnValue({ peerId: nodes[1]!.peerId, addrs: [] })
  const liar = await serve(nodes[0]!, { referrals })
  await serve(nodes[1]!)
  const { fetchAll, reputation } = await fetcher(nodes[2]!, [liar.peerId], {
    stallTimeoutMs: 2_000,
  })
  await expect(fetchAll(chunks)).rejects.toBeInstanceOf(DpsError)
  expect(reputation.points(liar.peerId)).toBeGreaterThan(0)
})

test('sharing: a fetch waits out an outage only if the provider has already served it', async () => {
  const [first, second, unknown] = chunksOf(3, CHUNK_BYTES) as [TestChunk, TestChunk, TestChunk]
  const { publisher, nodes } = await classroom(1, [first, second])
  const outage = { timeoutMs: PATIENCE_MS, onOutage: vi.fn() }
  const { fetchAll } = await fetcher(nodes[0]!, [publisher.peerId], {
    stallTimeoutMs: 2_000,
    outage,
  })
  await fetchAll([first])
  await publisher.server.stop()
  const fetching = fetchAll([second])
  await eventually('the outage is reported', () => outage.onOutage.mock.calls.length > 0)
  const back = await serve(publisher.node)
  back.store.addAll([second])
  await fetching
  await expect(fetchAll([unknown])).rejects.toMatchObject({ code: 'NOT_FOUND' })
  expect(outage.onOutage).toHaveBeenCalledOnce()
})

test('referrals: fetchers form a binary tree, excluding departed and avoided peers', () => {
  const gone = new Set<string>()
  const referrals = new Referrals((peer) => (gone.has(peer) ? [] : ANY_ADDR))
  const digest = sha256(new Uint8Array(1))
  const refer = (peer: string, terms = {}) =>
    referrals.refer(digest, peer, { ...ACCEPTS, ...terms })?.peerId
  expect([...'abcdefg'].map((peer) => refer(peer))).toEqual([undefined, ...'aabbcc'])
  // A repeated request goes only to earlier fetchers, so that no two wait for each other.
  expect(refer('b', { avoid: ['a'] })).toBeUndefined()
  expect(refer('c', { avoid: ['a'] })).toBe('b')
  expect(refer('d', { insists: true })).toBeUndefined()
  gone.add('a')
  referrals.withdraw(digest, 'b')
  expect(refer('c')).toBeUndefined()
})

test('offers: bytes are copied while they are in memory, and not touched after their release', () => {
  const [{ cid, bytes }] = chunksOf(1, 10) as [TestChunk]
  const offers = new Offers()
  const offer = offers.open()
  offer.add(digestOf(cid), bytes)
  expect(offers.read(digestOf(cid))!.buffer).not.toBe(bytes.buffer)
  offer.release([digestOf(cid)])
  expect([offers.has(digestOf(cid)), offers.read(digestOf(cid))]).toEqual([true, undefined])
})

function requestTo(peerId: string, sentMs: number) {
  const attempt = { peer: { peerId }, sample: { sentMs, deliveredBefore: 0 } } as Attempt
  return { job: { referrals: 0 } as Job, attempt }
}

test('helpers: any number of unresponsive helpers waste less than a minute per hour', () => {
  const helpers = new SessionHelpers(() => true)
  let lostMs = 0
  for (let nowMs = 0; nowMs < 3_600_000; nowMs += 50) {
    if (helpers.termsFor({ referrals: 0 } as Job, nowMs).insists) continue
    const state = {
      requests: [requestTo(`${nowMs}`, nowMs)],
      isProviderBusy: false,
      progressMs: nowMs,
    }
    for (; helpers.review(state, nowMs).length === 0; nowMs += 50) lostMs += 50
  }
  expect(lostMs).toBeLessThan(60_000)
})

test('helpers: a slow one is kept, unless the provider has proved to be much faster', () => {
  const helpers = new SessionHelpers(() => true)
  const request = requestTo('helper', 0)
  const review = () =>
    helpers.review({ requests: [request], isProviderBusy: false, progressMs: 4_000 }, 4_000)
  helpers.receivedBytes = 4_000 * 1_000
  // One chunk measures the provider.
  expect(review()).toEqual([request])
  expect(helpers.termsFor(request.job, 4_000).insists).toBe(true)
  helpers.noteProviderSpeed(3_000)
  expect(review()).toEqual([])
  helpers.noteProviderSpeed(5_000)
  expect(review()).toEqual([request])
  expect(helpers.termsFor({ referrals: 0 } as Job, 4_000).avoid).toEqual(['helper'])
})

test('helpers: all unreachable helpers are dropped at once', () => {
  const helpers = new SessionHelpers((peerId) => peerId === 'open')
  const requests = ['open', 'walled', 'isolated'].map((peerId) => requestTo(peerId, 0))
  const state = { requests, isProviderBusy: true, progressMs: 0 }
  expect(helpers.review(state, 1_000)).toEqual([])
  expect(helpers.review(state, 4_000)).toEqual(requests.slice(1))
})
