/** What a holder keeps and serves for publishers: quotas, ends, and ties between repairs. */
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { generateKeyPair } from '@libp2p/crypto/keys'
import { peerIdFromPrivateKey } from '@libp2p/peer-id'
import type { CID } from 'multiformats/cid'
import { expect, onTestFinished, test, vi } from 'vitest'
import { DAY_MS, HOUR_MS } from '../../src/base/index.js'
import { DirectoryTreeBuilder, digestOf, parseCid } from '../../src/content/index.js'
import { Collector, newChallenge } from '../../src/healing/index.js'
import { silentLog as log } from '../../src/observability/index.js'
import { type CopyOrder, type OrderTerms, signOrder } from '../../src/publishing/copies/codec.js'
import { CopyHolder, ORDER_MS } from '../../src/publishing/copies/holder.js'
import { OrderBook } from '../../src/publishing/copies/order-book.js'
import { statusOf } from '../../src/publishing/copies/pin-status.js'
import { type PeerFinding, planCopies } from '../../src/publishing/copies/plan.js'
import type { CopySurvey } from '../../src/publishing/copies/survey.js'
import { copyName } from '../../src/store/index.js'
import { randomBytes } from '../support/data.js'
import { at, collect, summaryOf, tempFolder, world } from '../support/files.js'

const MB = 1_000_000
const SELF = 'm'
const FULL = { code: 'RESOURCE_EXHAUSTED' }

type Content = Pick<OrderTerms, 'cid' | 'sizeBytes'>
type Findings = Record<string, PeerFinding['state']>

const film = (seed: number, sizeBytes = MB) => randomBytes(sizeBytes, seed)

async function setUp(quotaBytes = 0) {
  const time = { nowMs: Date.now() }
  const clock = { now: () => time.nowMs, monotonicMs: () => performance.now() }
  const source = await world()
  const here = await world({ other: source.store, serving: { clock } })
  const { store, references, files } = here
  const book = new OrderBook({ put: async () => {}, del: async () => {} } as never)
  const integrity = { isIntact: async () => true, doubt: async () => {} }
  const parts = { book, store, references, integrity, clock, quotaBytes, log }
  const holder = new CopyHolder({ ...parts, isAllowed: () => true, peerId: SELF })
  let sequence = 0
  const newPublisher = async () => {
    const key = await generateKeyPair('Ed25519')
    const publisher = peerIdFromPrivateKey(key).toString()
    return ({ cid, sizeBytes }: Content, terms: Partial<OrderTerms> = {}) => {
      const usual = { copies: 1, isTtl: false, expiresAtMs: time.nowMs + ORDER_MS }
      const all = { cid, sizeBytes, publisher, sequence: ++sequence, ...usual, ...terms }
      return signOrder(all, (bytes) => key.sign(bytes))
    }
  }
  const order = await newPublisher()
  const show = (order: CopyOrder) => holder.answer(order, newChallenge([]), {})
  const keep = (order: CopyOrder, by = order.publisher, findings = (): Findings => ({})) =>
    holder.store(
      { cid: order.cid, by, order, signal: new AbortController().signal },
      (pin) => files.keepFrom(by, order.cid, pin),
      () => surveyOf(order, findings),
    )
  return {
    ...here,
    source,
    time,
    book,
    holder,
    newPublisher,
    order,
    show,
    keep,
    copy: async (content: Content, sign = order) => keep(await sign(content)),
    withdraw: async (content: Content, sign = order) =>
      show(await sign(content, { copies: 0, isEnded: true })),
    isServed: ({ cid }: { cid: CID }) => references.isPublicNow(cid),
    ended: async () => (await collect(references.endedPins())).map(({ cid }) => `${cid}`),
    stateOf: async ({ cid }: Content) => {
      const pins = [
        ...(await collect(references.pins())),
        ...(await collect(references.endedPins())),
      ]
      const pin = pins.find((each) => each.cid.equals(cid))!
      return statusOf(pin, book, { self: SELF, secondHandOf: () => 0, nowMs: time.nowMs }).state
    },
    async folder(entries: Record<string, Uint8Array | string>): Promise<Content> {
      const path = join(await tempFolder(), 'site')
      mkdirSync(path)
      for (const [name, bytes] of Object.entries(entries)) writeFileSync(join(path, name), bytes)
      const events = await collect(source.files.publishPaths(at(path), { recursive: true }))
      const { root, sizeBytes } = summaryOf(events)
      return { cid: parseCid(root), sizeBytes }
    },
  }
}

function surveyOf(order: CopyOrder, findings: () => Findings): CopySurvey {
  const survey = {
    order,
    peers: [] as Pick<PeerFinding, 'peerId' | 'state'>[],
    showOrder: async () => [],
    search: async () => {},
    checkKnown: async () => {
      survey.peers = Object.entries(findings()).map(([peerId, state]) => ({ peerId, state }))
    },
  }
  return survey as unknown as CopySurvey
}

test('quota: updates are charged for their new chunks, and the publisher sends them', async () => {
  const it = await setUp(1.5 * MB)
  for (let version = 1; version <= 8; version++) {
    const site = await it.folder({ film: film(1), index: `version ${version}` })
    const order = await it.order(site)
    const { freeBytes = 0 } = await it.show(order)
    const peer = { peerId: SELF, state: 'accepts' as const, freeBytes }
    const peers = [{ ...peer, reliability: 1, latencyMs: 1 }]
    const facts = { ...order, self: order.publisher, peers, shortForMs: 1, graceMs: 0 }
    expect(planCopies(facts).targets).toEqual([SELF])
    const { newBytes } = await it.keep(order)
    expect(newBytes).toBeLessThan(version === 1 ? 1.1 * MB : 100)
    expect(await it.isServed(site)).toBe(true)
  }
})

test('quota: counts duplicates once, and each publisher on its own', async () => {
  const it = await setUp(1.5 * MB)
  await it.copy(await it.folder({ a: film(1), b: film(1), c: film(1) }))
  const [second, other] = [await it.folder({ film: film(2) }), await it.newPublisher()]
  await it.copy(second, other)
  await expect(it.copy(second)).rejects.toMatchObject(FULL)
})

test('quota: what does not fit is refused before its chunks are sent, until the owner unpins', async () => {
  const it = await setUp(1.5 * MB)
  const [first, second] = [await it.folder({ a: film(1) }), await it.folder({ a: film(2) })]
  await it.copy(first)
  const { bytes } = await it.store.stats()
  await expect(it.copy(second)).rejects.toThrow(/has only .* left for its publisher/)
  expect((await it.store.stats()).bytes - bytes).toBeLessThan(10_000)
  expect(it.references.suspendedLeases()).toEqual([])
  await it.references.unpin(first.cid)
  await it.copy(second)
  await expect(it.copy(first)).rejects.toMatchObject({ code: 'PERMISSION_DENIED' })
})

test('quota: concurrent copies cannot exceed it together', async () => {
  const it = await setUp(2.5 * MB)
  const sites = await Promise.all([1, 2, 3, 4].map((seed) => it.folder({ a: film(seed) })))
  const results = await Promise.allSettled(sites.map((site) => it.copy(site)))
  expect(results.filter(({ status }) => status === 'fulfilled')).toHaveLength(2)
})

test('quota: bounds the number of copies, however small they are', async () => {
  const it = await setUp(200_000)
  for (const text of ['a', 'b', 'c']) await it.copy(await it.folder({ text }))
  await expect(it.copy(await it.folder({ text: 'd' }))).rejects.toMatchObject(FULL)
})

test('quota: bounds the number of names, even if they all lead to one CID', async () => {
  const it = await setUp(200_000)
  const site = await it.folder({ index: 'text' })
  for (const label of ['a', 'b', 'c']) await it.keep(await it.order(site, { label }))
  await expect(it.keep(await it.order(site, { label: 'd' }))).rejects.toMatchObject(FULL)
  await it.keep(await it.order(await it.folder({ index: 'new' }), { label: 'c' }))
})

test('quota: bounds the transfer of a publisher that hides its size in manifests', async () => {
  const it = await setUp(100_000)
  const builder = new DirectoryTreeBuilder(async (block) => {
    await it.source.store.put([{ ...block, kind: 'manifest' }])
  })
  for (let i = 10_000; i < 13_000; i++)
    await builder.add({ name: `${i}`, kind: 'symlink', target: 'x'.repeat(1_000), sizeBytes: 0 })
  const { cid, sizeBytes } = await builder.finish()
  expect(sizeBytes).toBe(0)
  await expect(it.copy({ cid, sizeBytes })).rejects.toMatchObject(FULL)
  expect((await it.store.stats()).bytes).toBeLessThanOrEqual(100_000)
})

test('quota: an update reads no manifests of the other copies', async () => {
  const it = await setUp(10 * MB)
  const other = await it.folder({ film: film(1) })
  await it.copy(other)
  await it.references.settle()
  const get = vi.spyOn(it.store, 'get')
  await it.copy(await it.folder({ index: 'new' }))
  expect(get.mock.calls.map(([digest]) => [...digest])).not.toContainEqual([...digestOf(other.cid)])
})

test('end: a withdrawn copy is not served, and its chunks are reused', async () => {
  const it = await setUp(1.5 * MB)
  const old = await it.folder({ film: film(1), index: 'old' })
  await it.copy(old)
  expect(await it.stateOf(old)).toBe('copy')
  await expect(it.withdraw(old)).rejects.toMatchObject({ code: 'FAILED_PRECONDITION' })
  expect([await it.isServed(old), await it.stateOf(old)]).toEqual([false, 'withdrawn'])
  expect(await it.references.countKeptRoots()).toBe(0)
  await it.references.expire()

  const next = await it.folder({ film: film(1), index: 'new' })
  expect((await it.copy(next)).newBytes).toBeLessThan(100)
  expect([await it.isServed(old), await it.isServed(next)]).toEqual([false, true])
  expect(await it.ended()).toEqual([`${old.cid}`])
})

test('end: the same CID can be published again, but neither by a replay nor by another publisher', async () => {
  const it = await setUp()
  const site = await it.folder({ film: film(1) })
  const first = await it.order(site)
  await it.keep(first)
  await it.withdraw(site).catch(() => {})
  await expect(it.keep(first)).rejects.toMatchObject({ code: 'FAILED_PRECONDITION' })
  // Nobody sends the chunks in this test, so the other publisher has only shown that it knows the CID.
  await expect(it.copy(site, await it.newPublisher())).rejects.toThrow(/could not fetch all/)
  expect(await it.isServed(site)).toBe(false)

  const again = await it.order(site)
  expect((await it.show(again)).state).toBe('accepts')
  expect((await it.keep(again)).newBytes).toBe(0)
  expect([(await it.show(again)).state, await it.ended()]).toEqual(['holds', []])
})

test('end: a publisher may reuse its ended copy under another name', async () => {
  const it = await setUp()
  const site = await it.folder({ index: 'text' })
  const { publisher } = await it.order(site)
  const pin = (by: string) => collect(it.files.pinAdd(site.cid, { claim: { by } }))
  await pin(`${publisher} one`)
  await it.references.endPin(site.cid, `${publisher} one`)
  await expect(pin('stranger one')).rejects.toThrow(/private files/)
  await pin(`${publisher} two`)
  expect(await it.isServed(site)).toBe(true)
})

test('end: a copy that is released during the privacy check is not taken for private', async () => {
  const it = await setUp()
  const site = await it.folder({ index: 'text' })
  await it.copy(site)
  await it.withdraw(site).catch(() => {})
  const areReferenced = it.references.areReferenced.bind(it.references)
  vi.spyOn(it.references, 'areReferenced').mockImplementationOnce(async (digests) => {
    const found = await areReferenced(digests)
    await it.references.dropEnded()
    return found
  })
  await collect(it.files.pinAdd(site.cid))
  expect(await it.isServed(site)).toBe(true)
})

test('quota: a version is offered the space of those that it replaces', async () => {
  const it = await setUp(1.5 * MB)
  const version = async (seed: number, sizeBytes = MB) =>
    it.order(await it.folder({ film: film(seed, sizeBytes) }), { label: 'blog' })
  // Both are served while the first may have readers.
  for (const seed of [1, 2]) await it.keep(await version(seed))
  expect(await it.show(await version(3))).toMatchObject({ state: 'accepts', freeBytes: 1.5 * MB })
  await expect(it.keep(await version(4, 2 * MB))).rejects.toThrow(/has only 1\.\d MiB left/)
})

test('end: the oldest withdrawn copies go when the quota is needed', async () => {
  const it = await setUp(2.5 * MB)
  const sites: Content[] = []
  for (const seed of [1, 2, 3]) {
    const site = await it.folder({ film: film(seed) })
    sites.push(site)
    it.time.nowMs += 1_000
    await it.copy(site)
    await it.withdraw(site).catch(() => {})
  }
  expect((await it.ended()).sort()).toEqual([`${sites[1]!.cid}`, `${sites[2]!.cid}`].sort())
})

test('end: a withdrawn copy makes way on a full disk', async () => {
  const it = await setUp()
  const [old, next] = [await it.folder({ a: film(1) }), await it.folder({ a: film(2) })]
  await it.copy(old)
  const stats = await it.store.stats()
  vi.spyOn(it.store, 'stats').mockResolvedValue({ ...stats, leftBytes: MB / 2 })
  await expect(it.copy(next)).rejects.toMatchObject(FULL)
  await it.withdraw(old).catch(() => {})
  await it.copy(next)

  const collector = new Collector(
    { store: it.store, references: it.references },
    { intervalMs: HOUR_MS },
  )
  onTestFinished(() => collector.stop())
  expect(await collector.freeSpaceNow()).toBeGreaterThanOrEqual(MB)
  expect([await it.ended(), await it.isServed(next)]).toEqual([[], true])
})

test.each(['before', 'after'])(
  'end: the pin that the owner made %s the copy stays',
  async (when) => {
    const it = await setUp()
    const site = await it.folder({ index: 'text' })
    const pin = () => collect(it.files.pinAdd(site.cid, { ttlMs: HOUR_MS }))
    if (when === 'before') await pin()
    await it.copy(site)
    if (when === 'after') await pin()
    expect((await it.withdraw(site)).state).toBe('holds')
    const expiresAt = it.time.nowMs + HOUR_MS
    expect(await it.references.pinOf(site.cid)).toMatchObject({ name: '', expiresAt })
    expect([await it.isServed(site), await it.stateOf(site)]).toEqual([true, 'pinned'])
  },
)

test('end: a copy for two publishers lasts until both have ended it', async () => {
  const it = await setUp()
  const [site, other] = [await it.folder({ index: 'text' }), await it.newPublisher()]
  await it.copy(site)
  const brief = await other(site, { isTtl: true, expiresAtMs: it.time.nowMs + HOUR_MS })
  await it.keep(brief)
  await it.withdraw(site)
  expect((await it.references.pinOf(site.cid))?.name).toBe(copyName(brief.publisher))
  it.time.nowMs += HOUR_MS
  expect(await it.isServed(site)).toBe(false)
})

test('end: a withdrawal of 0.4.0 and an expired order leave the copy alone, until this version ends it', async () => {
  const it = await setUp()
  const [withdrawn, expired] = [await it.folder({ a: 'a' }), await it.folder({ b: 'b' })]
  for (const site of [withdrawn, expired]) await it.copy(site)
  await it.show(await it.order(withdrawn, { copies: 0 }))
  it.time.nowMs += ORDER_MS + DAY_MS
  for (const site of [withdrawn, expired])
    expect([await it.isServed(site), await it.stateOf(site)]).toEqual([true, 'abandoned'])
  await it.withdraw(expired).catch(() => {})
  expect(await it.isServed(expired)).toBe(false)
})

test('end: a --ttl is not extended by a slow transfer, and applies to a holder that missed it', async () => {
  const it = await setUp()
  const [slow, missed] = [await it.folder({ a: 'a' }), await it.folder({ b: 'b' })]
  const ttl = { isTtl: true, expiresAtMs: it.time.nowMs + HOUR_MS }
  await it.copy(missed)
  await it.keep(await it.order(slow, ttl), 'a', () => {
    it.time.nowMs += HOUR_MS / 2
    return {}
  })
  it.time.nowMs = ttl.expiresAtMs
  await it.show(await it.order(missed, ttl)).catch(() => {})
  expect([await it.isServed(slow), await it.isServed(missed)]).toEqual([false, false])
})

test('end: a withdrawal that arrives during the transfer applies', async () => {
  const it = await setUp()
  const site = await it.folder({ index: 'text' })
  const order = await it.order(site)
  const get = it.source.store.get.bind(it.source.store)
  vi.spyOn(it.source.store, 'get').mockImplementationOnce(async (digest) => {
    await it.withdraw(site)
    return get(digest)
  })
  await expect(it.keep(order)).rejects.toMatchObject({ code: 'FAILED_PRECONDITION' })
  expect(await it.isServed(site)).toBe(false)
})

test('end: after an update from 0.4.0, a withdrawal that it ignored ends its copy but not its own pin', async () => {
  const it = await setUp()
  const [copy, own] = [await it.folder({ a: 'a' }), await it.folder({ b: 'b' })]
  for (const site of [copy, own]) {
    const ended = await it.order(site, { copies: 0, isEnded: true })
    const name = site === copy ? copyName(ended.publisher) : 'mine'
    await collect(it.files.pinAdd(site.cid, { name }))
    await it.book.put(ended)
  }
  await it.holder.start()
  expect([await it.isServed(copy), await it.isServed(own)]).toEqual([false, true])
})

/** Asks for a repair, and reports these findings in its successive surveys. Returns their number. */
async function repair(rounds: Findings[], copies = 1) {
  const it = await setUp()
  const order = await it.order(await it.folder({ index: 'text' }), { copies })
  let surveys = 0
  onTestFinished(() => void vi.useRealTimers())
  const outcome = await it
    .keep(order, 'a', () => {
      // Only the pause that follows this survey runs on fake timers.
      vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] })
      setImmediate(() => {
        vi.runOnlyPendingTimers()
        vi.useRealTimers()
      })
      return { [order.publisher]: 'holds', ...rounds[Math.min(surveys++, rounds.length - 1)] }
    })
    .then(
      () => 'kept',
      ({ code }) => code,
    )
  expect(await it.isServed(order)).toBe(outcome === 'kept')
  return [outcome, surveys]
}

test.each<[string, Findings[], number, [string, number]]>([
  ["does not count the publisher's copy", [{}], 1, ['kept', 1]],
  ['is dropped if enough others prove a copy', [{ z: 'holds' }], 1, ['ALREADY_EXISTS', 1]],
  ['does not wait for a peer with a higher id', [{ z: 'fetching' }], 1, ['kept', 1]],
  [
    'yields to a lower id that finishes',
    [{ a: 'fetching' }, { a: 'holds' }],
    1,
    ['ALREADY_EXISTS', 2],
  ],
  ['is kept if the lower id fails', [{ a: 'fetching' }, { a: 'unusable' }], 1, ['kept', 2]],
  ['does not wait if both copies are needed', [{ a: 'fetching' }], 2, ['kept', 1]],
  [
    'does not wait for ever for a peer that only claims to fetch',
    [{ a: 'fetching' }],
    1,
    ['kept', 6],
  ],
])('tie: a repair %s', async (_, rounds, copies, expected) => {
  expect(await repair(rounds, copies)).toEqual(expected)
})
