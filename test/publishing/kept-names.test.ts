// @module-tag slow
/** What names do to the pins if the clock is wrong, a transfer fails, or a peer lies. */
import { randomBytes } from 'node:crypto'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { CID } from 'multiformats/cid'
import { describe, expect, test, vi } from 'vitest'
import { DAY_MS, DpsError, joinLabel } from '../../src/base/index.js'
import { digestHex, digestOf, parseCid } from '../../src/content/index.js'
import { PROBLEM_KINDS } from '../../src/health/kinds.js'
import { CallClient, CallServer } from '../../src/network/index.js'
import { silentLog } from '../../src/observability/index.js'
import {
  decodeNameReply,
  encodeAnswer,
  encodeNameQuery,
  encodeNameReply,
  RESOLVE_NAME,
  signOrder,
} from '../../src/publishing/copies/codec.js'
import { ORDER_MS } from '../../src/publishing/copies/holder.js'
import { NameVersions } from '../../src/publishing/copies/name-versions.js'
import type { FollowRequest } from '../../src/publishing/copies/names.js'
import { OrderBook } from '../../src/publishing/copies/order-book.js'
import { COPIES_PROTOCOL, CopySurvey } from '../../src/publishing/copies/survey.js'
import { pinExpiry } from '../../src/publishing/index.js'
import { deferred } from '../gateway/fakes.js'
import { startHost } from '../network/host-support.js'
import { at, collect, summaryOf } from '../support/files.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'
import { type KeeperPeer, KeeperSwarm } from './keeper-support.js'

const label = 'blog'
/** It also shortens the time for which a replaced version waits for its readers. */
const BRISK_MS = 200

/** Moves the name to a new folder. */
async function publish(
  peer: KeeperPeer,
  { entries = 1, copies = 0, ttlMs = 0 } = {},
): Promise<CID> {
  const path = join(tempDir(), 'site')
  mkdirSync(path)
  for (let i = 0; i < entries; i++) writeFileSync(join(path, `${i}`), randomBytes(1_000))
  const events = peer.files.publishPaths(at(path), { recursive: true, noPin: true })
  const { root, sizeBytes } = summaryOf(await collect(events))
  const cid = parseCid(root)
  const wish = { label, cid, sizeBytes, copies, ttlMs }
  const named = await peer.keeper.names.publish(wish, (claim) =>
    peer.references.pin(cid, { claim }),
  )
  if (copies > 0) await peer.keeper.issue({ ...wish, label: joinLabel(named) })
  return cid
}

async function follow(peer: KeeperPeer, publisher: KeeperPeer, more: Partial<FollowRequest> = {}) {
  const defaults = { peers: [], name: '', sizeBytesMax: 0, maxEntries: 0, timeoutMs: 0 }
  const name = await publisher.nameOf(label)
  return await collect(peer.keeper.names.follow({ ...defaults, ...name, ...more }))
}

async function pair({ isFriend = false, graceMs = BRISK_MS } = {}) {
  const swarm = new KeeperSwarm(graceMs)
  const publisher = await swarm.add()
  const other = await swarm.add(...(isFriend ? [publisher] : []))
  await other.connect(publisher)
  await eventually('the connection', () => publisher.host.isConnected(other.peerId))
  return { swarm, publisher, other, name: await publisher.nameOf(label) }
}

test('a clock that jumps past the --ttl of a name releases nothing until it is confirmed', async () => {
  const { swarm, publisher, other } = await pair({ isFriend: true })
  const cid = await publish(publisher, { copies: 1, ttlMs: DAY_MS })
  swarm.unconfirmedMs = 2 * ORDER_MS
  for (const peer of [publisher, other]) {
    await peer.keeper.stop()
    const announced = vi.spyOn(peer.discovery, 'provideLater')
    await peer.restart()
    // Each update begins with an announcement, and stopping waits for its end.
    await eventually('an update', () => announced.mock.calls.length > 0)
    await peer.keeper.stop()
    expect(await peer.pins(cid)).toBe(true)
  }
  swarm.aheadMs = 2 * DAY_MS
  expect([await publisher.pins(cid), await other.pins(cid)]).toEqual([false, false])
})

test('a search that outlasts a failed `pin add` does not bring the name back', async () => {
  const { publisher, other, name } = await pair()
  await publish(publisher)
  const { resolve } = other.resolver
  const [searching, failed] = [deferred<void>(), deferred<void>()]
  vi.spyOn(other.resolver, 'resolve')
    .mockImplementationOnce(resolve)
    .mockImplementation(async (...args) => {
      searching.resolve()
      await failed.promise
      return await resolve(...args)
    })
  vi.spyOn(other.references, 'openLease').mockImplementation(async () => {
    await searching.promise
    throw new DpsError('RESOURCE_EXHAUSTED', 'the disk is full')
  })
  await expect(follow(other, publisher).finally(failed.resolve)).rejects.toThrow('disk is full')
  await other.keeper.stop()
  expect(other.keeper.names.orderOf(name)).toBeUndefined()
})

test.each(['follower', 'friend'])(
  'a %s that loses power just after pinning a version still ends it with the name',
  async (role) => {
    const copies = role === 'friend' ? 1 : 0
    const { publisher, other } = await pair({ isFriend: copies > 0 })
    await publish(publisher, { copies })
    if (copies === 0) await follow(other, publisher)
    const pin = other.references.pin.bind(other.references)
    const { promise: rows, resolve } = deferred<KeeperPeer['rows']>()
    vi.spyOn(other.references, 'pin').mockImplementationOnce(async (...args) => {
      await pin(...args)
      resolve(new Map(other.rows))
      throw new DpsError('INTERNAL', 'the power fails')
    })
    const interrupted = await publish(publisher, { copies })
    await rows
    await other.keeper.stop()
    await publisher.keeper.names.unpinAt(interrupted)
    await other.restart(await rows)
    await eventually('its end', async () => !(await other.pins(interrupted)))
  },
)

test.each(['follower', 'friend'])(
  'a %s keeps no lease on the blocks of a transfer that was broken off',
  async (role) => {
    const { swarm, publisher, other } = await pair({ isFriend: role === 'friend' })
    const put = other.store.put.bind(other.store)
    const stored = vi.spyOn(other.store, 'put').mockImplementation((...args) => {
      swarm.isFetchingBroken = true
      return put(...args)
    })
    await publish(publisher, { copies: role === 'friend' ? 1 : 0 })
    if (role === 'follower') await expect(follow(other, publisher)).rejects.toThrow('nobody has it')
    expect(stored).toHaveBeenCalled()
    expect(other.references.suspendedLeases()).toEqual([])
  },
)

test('a peer that connects while a name moves gets no copy in place of its friend', async () => {
  const { swarm, publisher, other } = await pair({ isFriend: true, graceMs: DAY_MS })
  await publish(publisher, { copies: 1 })
  await other.leave()
  // The name has moved, but the friend has not been asked for its copy yet.
  vi.spyOn(publisher.keeper, 'issue').mockResolvedValueOnce([])
  const moved = await publish(publisher, { copies: 1 })
  // The visit of a new peer takes the orders in turn, so this one shows that it has passed the name.
  const later = await publisher.publish(1)
  const spare = await swarm.add(publisher)
  await spare.connect(publisher)
  await eventually('its first copy', () => spare.pins(later))
  expect(await spare.pins(moved)).toBe(false)
})

test('the files inside a folder are no longer announced when its name ends', async () => {
  const publisher = await new KeeperSwarm().add()
  const { references, files } = publisher
  const cid = await publish(publisher)
  const [file] = await collect(files.list(cid))
  expect(await files.isPublic(cid)).toBe(true)
  const forgotten: string[] = []
  const forgetFreed = async (cids: Iterable<CID>) =>
    void forgotten.push(...[...cids].map((each) => digestHex(digestOf(each))))
  const worker = pinExpiry({ references, discovery: { forgetFreed }, log: silentLog })
  await worker.start()
  cleanUp(() => worker.stop())
  await publisher.keeper.names.unpinAt(cid)
  const key = digestHex(digestOf((file as { cid: CID }).cid))
  await eventually('the end of its announcement', () => forgotten.includes(key))
})

test('the limit on entries applies to every version of a followed name', async () => {
  const { publisher, other } = await pair()
  const first = await publish(publisher, { entries: 3 })
  await expect(follow(other, publisher, { maxEntries: 2 })).rejects.toThrow('more than 2 entries')
  await follow(other, publisher, { maxEntries: 3 })
  await publish(publisher, { entries: 4 })
  await other.restart()
  const { reason } = await eventually('a refusal', () => other.keeper.facts()[0] as never)
  expect([reason, await other.pins(first)]).toEqual(['the folder has more than 3 entries', true])
})

test('the timeout of `pin add` also applies to the search for the content', async () => {
  const { publisher, other } = await pair()
  const cid = await publish(publisher)
  const pinAdd = vi.spyOn(other.files, 'pinAdd')
  await follow(other, publisher, { timeoutMs: 54_321 })
  expect(pinAdd.mock.calls[0]).toMatchObject([cid, { timeoutMs: 54_321 }, {}])
})

test('an update that changes nothing does not count the versions again', async () => {
  const { publisher, other } = await pair()
  const book = new OrderBook({ put: async () => {}, del: async () => {} } as never)
  // Only the reads of the versions themselves go through this store.
  const store = {
    get: vi.fn(other.store.get.bind(other.store)),
    info: other.store.info.bind(other.store),
  }
  const versions = new NameVersions({
    ...other,
    ...{ book, store, quotaBytes: 0, clock: Date, log: silentLog, holder: {} as never },
    readers: { neededUntil: () => 0 },
    pinAdd: ({ cid }, pin) => other.files.pinAdd(cid, pin),
  })
  const follow = { sizeBytesMax: 1_500, peers: [], name: '' }
  for (let version = 1; version <= 2; version++) {
    const record = await book.putName(publisher.orderOf(await publish(publisher))!, { follow })
    await versions.take(record, { signal: new AbortController().signal })
    await versions.retireOld(record)
  }
  expect(store.get).toHaveBeenCalled()
  store.get.mockClear()
  await versions.retireOld(book.names()[0]!)
  expect(store.get).not.toHaveBeenCalled()
})

test('a publisher whose own version is lost is not told to raise a limit', async () => {
  const publisher = await new KeeperSwarm(BRISK_MS).add()
  const cid = await publish(publisher)
  await publisher.keeper.stop()
  await publisher.references.unpin(cid)
  vi.spyOn(publisher.files, 'pinAdd').mockImplementation(() => {
    throw new DpsError('NOT_FOUND', 'nobody has it')
  })
  await publisher.restart()
  const fact = await eventually('a failure', () => publisher.keeper.facts()[0] as never)
  expect(fact).toMatchObject({ code: 'name-not-updated', isOwn: true, isTooLarge: false })
  const { title, summary } = PROBLEM_KINDS.get('name-not-updated')!
  expect([title, summary]).toEqual([
    expect.not.stringMatching(/follow/),
    expect.stringMatching(/published/),
  ])
})

describe('a restored publisher', () => {
  const isKept = async (peer: KeeperPeer, cid: CID) =>
    (await collect(peer.references.endedPins())).some((pin) => pin.cid.equals(cid))

  /** Takes a backup of a followed name. After `restore`, the follower is offline until it restarts. */
  async function backedUp() {
    const { swarm, publisher, other, name } = await pair()
    const first = await publish(publisher)
    await follow(other, publisher)
    const backup = new Map(publisher.rows)
    const untilFollowed = (cid: CID) =>
      eventually('the version', async () =>
        (await other.keeper.names.servedOf(name))?.cid.equals(cid),
      )
    const restore = async () => {
      const { bytes } = publisher.keeper.names.orderOf(name)!
      await eventually('the order', () =>
        Buffer.from(bytes).equals(other.keeper.names.orderOf(name)!.bytes),
      )
      await Promise.all([other.keeper.stop(), publisher.keeper.stop()])
      for (const { cid } of await collect(publisher.references.pins()))
        await publisher.references.unpin(cid)
      await publisher.references.pin(first, { claim: { by: `${publisher.peerId} ${name.label}` } })
      await publisher.restart(backup)
    }
    return { swarm, publisher, other, name, first, restore, untilFollowed }
  }

  test.each([
    ['is still ahead', 0, 1],
    ['has been caught up with', 2 * DAY_MS, 1],
    ['was ahead for many versions', 0, 12],
  ])(
    'keeps its new version after a restart, against a clock that %s',
    async (_, laterMs, count) => {
      const { swarm, publisher, other, name, restore, untilFollowed } = await backedUp()
      swarm.aheadMs = DAY_MS
      for (let i = 0; i < count; i++) await publish(publisher)
      await restore()
      swarm.aheadMs = 0
      const cid = await publish(publisher)
      swarm.aheadMs = laterMs
      await publisher.restart()
      await other.restart()
      await untilFollowed(cid)
      expect((await publisher.keeper.names.servedOf(name))?.cid).toEqual(cid)
    },
  )

  test('keeps the end of its name after a restart, against a clock that was ahead', async () => {
    const { swarm, publisher, other, name, first, restore } = await backedUp()
    swarm.aheadMs = DAY_MS
    await publish(publisher)
    await restore()
    swarm.aheadMs = 0
    await publisher.keeper.names.unpinAt(first)
    await publisher.restart()
    await other.restart()
    await eventually('the end', () => other.keeper.names.orderOf(name)!.isEnded)
  })

  test('takes a later version although the clock was ahead, and keeps its own until it publishes', async () => {
    const { swarm, publisher, other, name, first, restore } = await backedUp()
    swarm.aheadMs = DAY_MS
    const later = await publish(publisher)
    await restore()
    swarm.aheadMs = 0
    const retired = vi.spyOn(NameVersions.prototype, 'retireOld')
    cleanUp(() => retired.mockRestore())
    await other.restart()
    await eventually('the later version', () => publisher.pins(later))
    await other.keeper.stop()
    retired.mockClear()
    await publisher.restart()
    await eventually('nothing is left to retire', () =>
      retired.mock.settledResults.some(({ value }) => value === Infinity),
    )
    expect(publisher.keeper.names.orderOf(name)!.cid).toEqual(later)
    expect(await publisher.pins(first)).toBe(true)
    await publish(publisher)
    await eventually('its release', async () => !(await publisher.pins(first)))
  })

  test('stops serving a name that was ended after the backup, but keeps the content', async () => {
    const { publisher, other, first, restore } = await backedUp()
    await publisher.keeper.names.unpinAt(first)
    await restore()
    await other.restart()
    await eventually('the end', async () => !(await publisher.pins(first)))
    await publisher.keeper.stop()
    expect(await isKept(publisher, first)).toBe(true)
  })

  test.each([
    ['ends a forgotten name whose content it has unpinned since', true],
    ['learns a name that was published after the `pin rm` in its backup', false],
  ])('%s', async (_, isRemovedLast) => {
    const { swarm, publisher, other, name } = await pair({ isFriend: true })
    const cid = await publisher.publish(0)
    await publisher.restart(new Map())
    if (!isRemovedLast) await publisher.withdraw(cid)
    const backup = new Map(publisher.rows)
    const wish = { label, cid, sizeBytes: 1_000, copies: 1, ttlMs: 0 }
    await publisher.keeper.names.publish(wish, (claim) => publisher.references.pin(cid, { claim }))
    await publisher.keeper.issue({ ...wish, label: name.label })
    await other.keeper.stop()
    await publisher.restart(backup)
    swarm.aheadMs = 1_000
    await (isRemovedLast ? publisher.withdraw(cid) : publisher.references.unpin(cid))
    await other.restart()
    await publisher.restart()
    const order = await eventually('the name', () => publisher.keeper.names.orderOf(name))
    expect(order.isEnded).toBe(isRemovedLast)
    await eventually('the pins', async () => {
      return ![await publisher.pins(cid), await other.pins(cid)].includes(isRemovedLast)
    })
  })
})

test('a name that ended long ago is no longer searched for, except by its followers', async () => {
  const { swarm, publisher, other } = await pair()
  const cid = await publish(publisher)
  await follow(other, publisher)
  await publisher.keeper.names.unpinAt(cid)
  await eventually('the end', async () => !(await other.pins(cid)))
  swarm.aheadMs = 3 * ORDER_MS
  const searches: number[] = []
  for (const peer of [other, publisher]) {
    await peer.keeper.stop()
    const resolve = vi.spyOn(peer.resolver, 'resolve')
    const announced = vi.spyOn(peer.discovery, 'provideLater')
    await peer.restart()
    // The first search begins along with the first update.
    await eventually('an update', () => announced.mock.calls.length > 0)
    await peer.keeper.stop()
    searches.push(resolve.mock.calls.length)
  }
  expect(searches).toEqual([1, 0])
})

test('a stranger learns neither the name nor the content of what a node follows', async () => {
  const { publisher, other, name } = await pair()
  const cid = await publish(publisher)
  await follow(other, publisher)
  const { host } = await startHost()
  const asked = deferred<Buffer>()
  const answer = async ({ payload }: { payload: Uint8Array }) => {
    asked.resolve(Buffer.from(payload))
    return { payload: encodeNameReply(undefined) }
  }
  const init = { protocol: COPIES_PROTOCOL, maxBodyBytes: 0 }
  const components = { streams: host, log: silentLog }
  const server = new CallServer(components, { ...init, handlers: { [RESOLVE_NAME]: answer } })
  const calls = new CallClient(components, init)
  await server.start()
  for (const part of [server, calls]) cleanUp(() => part.stop())
  await host.connect(other.addr)
  await eventually('the connection', () => other.host.isConnected(host.peerId))
  await other.keeper.names.greet(host.peerId, new AbortController().signal)
  const request = await asked.promise
  for (const secret of [label, name.publisher, cid.bytes])
    expect(request.includes(Buffer.from(secret))).toBe(false)

  const ask = async (payload: Uint8Array) =>
    decodeNameReply(name, (await calls.call(other.peerId, RESOLVE_NAME, { payload })).payload)
  expect(await ask(request)).toBeUndefined()
  expect((await ask(encodeNameQuery(name, host.peerId)))?.cid).toEqual(cid)
})

test('a survey ignores a newer order that has the same CID under another label', async () => {
  const publisher = await new KeeperSwarm().add()
  const order = publisher.orderOf(await publisher.publish(1))!
  const terms = { ...order, label, sequence: order.sequence + 1, copies: 0, isEnded: true }
  const payload = encodeAnswer({ state: 'accepts', order: await signOrder(terms, publisher.sign) })
  const init = { knownHolders: ['a holder'], signal: new AbortController().signal }
  const survey = new CopySurvey(
    { calls: { call: async () => ({ payload }) } } as never,
    order,
    init,
  )
  expect(await survey.showOrder(['a holder'])).toHaveLength(1)
  expect(survey.order).toBe(order)
})
