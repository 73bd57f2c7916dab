// @module-tag slow
/** First copies, damaged copies, renewal, and what a restored publisher learns from its holders. */
import type { CID } from 'multiformats/cid'
import { describe, expect, test, vi } from 'vitest'
import { DAY_MS, DiskFullError, DpsError, delay } from '../../src/base/index.js'
import { cidOf, digestOf, fileChunks, formatCid, sha256 } from '../../src/content/index.js'
import { newChallenge } from '../../src/healing/index.js'
import { CallClient } from '../../src/network/index.js'
import { silentLog as log } from '../../src/observability/index.js'
import {
  decodeListReply,
  encodeCheck,
  encodeListRequest,
  LIST_ORDERS,
  signOrder,
} from '../../src/publishing/copies/codec.js'
import { ORDER_MS } from '../../src/publishing/copies/holder.js'
import { keyOf } from '../../src/publishing/copies/order-book.js'
import { secondHandCopies } from '../../src/publishing/copies/second-hand.js'
import { COPIES_PROTOCOL, METHOD, type SurveyedPeer } from '../../src/publishing/copies/survey.js'
import { storedBlocks } from '../../src/publishing/stored-blocks.js'
import { deferred } from '../gateway/fakes.js'
import { startHost } from '../network/host-support.js'
import { collect } from '../support/files.js'
import { cleanUp, eventually, NEVER_MS } from '../support/temp.js'
import { type KeeperPeer, KeeperSwarm } from './keeper-support.js'

/** A grace period with which the rounds follow each other closely. */
const BRISK_MS = 200

/** Starts a publisher that is connected to friends who allow it. */
async function friends(count: number, graceMs?: number) {
  const swarm = new KeeperSwarm(graceMs)
  const publisher = await swarm.add()
  const join = async (to = publisher) => {
    const friend = await swarm.add(publisher)
    await friend.connect(to)
    await eventually('the connection', () => to.host.isConnected(friend.peerId))
    return friend
  }
  const holders = await Promise.all(Array.from({ length: count }, () => join()))
  return { swarm, publisher, join, holder: holders[0]!, other: holders[1]! }
}

const untilPinned = (peer: KeeperPeer, cid: CID) => eventually('the pin', () => peer.pins(cid))
const untilHealthy = (peer: KeeperPeer) =>
  eventually('no shortage', () => peer.keeper.facts().length === 0)
const again = (peer: KeeperPeer, cid: CID, copies: number, sizeBytes = 1_000) =>
  peer.keeper.issue({ cid, copies, sizeBytes, ttlMs: 0 })

/** Shows a peer the order that another one has stored. */
async function show(from: KeeperPeer, to: KeeperPeer, cid: CID) {
  const init = { protocol: COPIES_PROTOCOL, maxBodyBytes: 0 }
  const calls = new CallClient({ streams: from.host, log }, init)
  cleanUp(() => calls.stop())
  const payload = encodeCheck(from.orderOf(cid)!, newChallenge([]))
  await calls.call(to.peerId, METHOD.checkCopy, { payload }).catch(() => {})
}

describe('first copies', () => {
  test('the shortage is reported at once and after a restart, until a willing peer connects', async () => {
    const { publisher, join } = await friends(0)
    const cids = [await publisher.publish(1), await publisher.publish(1)]
    const fact = { code: 'published-copies-missing', count: 2, wanted: 1, confirmed: 0 }
    expect(publisher.keeper.facts()).toMatchObject([fact])
    await publisher.restart()
    expect(publisher.keeper.facts()).toMatchObject([fact])
    const friend = await join()
    for (const cid of cids) await untilPinned(friend, cid)
    await untilHealthy(publisher)
  })

  test('a raised number is made at once, but a lost copy keeps its grace period', async () => {
    const { publisher, holder, join } = await friends(1)
    const [lost, raised] = [await publisher.publish(1), await publisher.publish(1)]
    await again(publisher, raised, 2)
    await holder.leave()
    const friend = await join()
    await untilPinned(friend, raised)
    // Its copy of `raised` is the second one. The first may come back.
    const pending = { code: 'published-copies-pending', wanted: 2, confirmed: 1 }
    await vi.waitFor(() => expect(publisher.keeper.facts()).toMatchObject([pending]), 60_000)
    expect(await friend.pins(lost)).toBe(false)
  })

  test('a holder makes them while the publisher is offline', async () => {
    const { swarm, publisher, holder } = await friends(1)
    const late = await swarm.add(publisher)
    const cid = await publisher.publish(2)
    await publisher.leave()
    await eventually('it has left', () => !holder.host.isConnected(publisher.peerId))
    await late.connect(holder)
    await untilPinned(late, cid)
  })

  test('an unwilling peer is asked once, however many publications are short', async () => {
    const { swarm, publisher, join } = await friends(0)
    for (let i = 0; i < 5; i++) await publisher.publish(1)
    const unwilling = await swarm.add()
    publisher.friends.add(unwilling.peerId)
    const asked = vi.spyOn(unwilling.allow, 'has')
    await unwilling.connect(publisher)
    await eventually('the question', () => asked.mock.calls.length > 0)
    await join()
    await untilHealthy(publisher)
    // A slow machine may get to the next sweep.
    expect(asked.mock.calls.length).toBeLessThan(5)
  })
})

describe('second-hand copies', () => {
  const GRACE_MS = 1_000

  /** The publisher wants two copies, and reaches Anna. Only Anna reaches Ben. */
  async function throughAnna({ isFriend }: { isFriend: boolean }) {
    const { swarm, publisher, holder: anna, join } = await friends(1, GRACE_MS)
    if (isFriend) publisher.allow.add(anna.peerId)
    const ben = await swarm.add(publisher)
    const cid = await publisher.publish(2)
    for (const [from, to] of [
      [publisher, ben],
      [ben, publisher],
    ] as const) {
      const open = from.host.openStream.bind(from.host)
      vi.spyOn(from.host, 'openStream').mockImplementation(async (peerId, ...rest) => {
        if (peerId === to.peerId) throw new DpsError('UNAVAILABLE', 'no route')
        return await open(peerId, ...rest)
      })
    }
    await ben.connect(anna)
    await untilPinned(ben, cid)
    const untilFact = (fact: object) =>
      vi.waitFor(() => expect(publisher.keeper.facts()).toMatchObject([fact]), 60_000)
    return { swarm, publisher, anna, ben, cid, join, untilFact }
  }

  test("a friend's report counts until the friend no longer confirms the copy", async () => {
    const { publisher, anna, ben, cid, untilFact } = await throughAnna({ isFriend: true })
    await untilFact({ code: 'published-copies-second-hand', secondHand: 1, witness: anna.peerId })
    const reported = { peerId: ben.peerId, witness: anna.peerId, error: '' }
    expect(publisher.keeper.describe(cid).holders).toContainEqual(expect.objectContaining(reported))
    expect(await again(publisher, cid, 2)).toMatchObject([{ peerId: anna.peerId }, reported])
    await ben.leave()
    await untilFact({ code: 'published-copies-missing', confirmed: 1 })
  })

  test('a report survives a restart, and expires', async () => {
    const { swarm, publisher, cid, untilFact } = await throughAnna({ isFriend: true })
    await untilFact({ code: 'published-copies-second-hand' })
    await publisher.restart()
    const pin = (await publisher.references.pinOf(cid))!
    expect(publisher.keeper.statusOf(pin)).toMatchObject({ copies: 2, secondHandCopies: 1 })
    swarm.aheadMs = 2 * GRACE_MS + 1
    expect(publisher.keeper.statusOf(pin).copies).toBe(1)
  })

  test("a stranger's report stops neither the warning nor the repair", async () => {
    const { publisher, anna, cid, join, untilFact } = await throughAnna({ isFriend: false })
    await untilFact({ code: 'published-copies-unverified', confirmed: 1, witness: anna.peerId })
    await untilPinned(await join(), cid)
    await untilHealthy(publisher)
  })

  test('a report does not overrule what the publisher has found out itself', () => {
    const witnessed = ['self', 'anna', 'cheat', 'emptied', 'lost', 'far', 'far', 'unknown'].map(
      (peerId) => ({ peerId, ageMs: 5_000 }),
    )
    const failed = (peerId: string, code: 'DATA_LOSS' | 'UNAVAILABLE') => ({
      peerId,
      state: 'unusable',
      error: new DpsError(code, ''),
    })
    const peers = [
      { peerId: 'anna', state: 'holds', witnessed, checkedMs: performance.now() },
      { peerId: 'emptied', state: 'accepts' },
      failed('cheat', 'DATA_LOSS'),
      failed('lost', 'UNAVAILABLE'),
      failed('far', 'UNAVAILABLE'),
    ] as SurveyedPeer[]
    const nowMs = Date.now()
    const facts = {
      self: 'self',
      nowMs,
      lostAtMs: new Map([['lost', nowMs - 1_000]]),
      isAllowed: () => true,
    }
    expect(
      secondHandCopies(peers, facts)
        .map(({ peerId }) => peerId)
        .sort(),
    ).toEqual(['far', 'unknown'])
  })
})

test('an offline holder is dialled once for all publications', async () => {
  const { publisher, holder } = await friends(1)
  const cids: CID[] = []
  while (cids.length < 8) cids.push(await publisher.publish(1))
  await holder.leave()
  await eventually('it has left', () => !publisher.host.isConnected(holder.peerId))
  const opened = vi.spyOn(publisher.host, 'openStream')
  for (const cid of cids)
    expect(await again(publisher, cid, 1)).toMatchObject([{ code: 'UNAVAILABLE' }])
  expect(opened.mock.calls.length).toBeLessThan(4)
})

test('a lookup in the DHT that times out is not repeated for each publication', async () => {
  const { publisher } = await friends(1)
  const lookup = vi.spyOn(publisher.discovery, 'findProviders')
  lookup.mockImplementation(async function* (_, options) {
    yield* await delay(NEVER_MS, options).then(() => [])
  })
  for (let i = 0; i < 3; i++) await publisher.publish(1)
  expect(lookup).toHaveBeenCalledTimes(1)
})

test('a holder does not confirm a copy with a quarantined chunk, and heals it', async () => {
  const { swarm, publisher, holder } = await friends(1)
  const sizeBytes = 12_000_000
  const cid = await publisher.publish(1, { sizeBytes })
  const { digest } = (await collect(fileChunks(cid, storedBlocks(holder.store))))[100]!
  swarm.isFetchingBroken = true
  await holder.store.quarantine(digest, 'a test')
  holder.disks.quarantinedCount++
  const results = await again(publisher, cid, 1, sizeBytes)
  expect(results).toMatchObject([{ code: 'DATA_LOSS', error: expect.stringContaining('damaged') }])
  expect(publisher.keeper.facts()).toMatchObject([{ confirmed: 0 }])
  expect(holder.integrity.facts()).toEqual([
    { code: 'pins-incomplete', count: 1, cid: formatCid(cid) },
  ])

  swarm.isFetchingBroken = false
  await holder.restart()
  await again(publisher, cid, 1, sizeBytes)
  await eventually('it is healed', async () => (await holder.store.has([digest]))[0])
  await untilHealthy(publisher)
  expect(holder.integrity.isIncomplete(cid)).toBe(false)
})

test('a holder responds to a check while its stores are being created for another copy', async () => {
  const { publisher, holder } = await friends(1)
  const created = deferred<void>()
  cleanUp(() => created.resolve())
  const stats = holder.store.stats.bind(holder.store)
  const waits = vi
    .spyOn(holder.store, 'stats')
    .mockImplementation(() => created.promise.then(() => stats()))
  const transfers = vi.spyOn(holder.keeper, 'store')
  const first = publisher.publish(1)
  await eventually('the first transfer waits', () => waits.mock.calls.length > 1)
  const second = publisher.publish(1)
  await eventually('the second one begins', () => transfers.mock.calls.length > 1)
  created.resolve()
  for (const cid of await Promise.all([first, second])) await untilPinned(holder, cid)
})

describe('the removal of a pin without copies', () => {
  test('is forgotten once no order from before it can be in force', async () => {
    const { swarm, publisher } = await friends(0, BRISK_MS)
    const cid = await publisher.publish(0)
    await publisher.restart(new Map())
    await publisher.withdraw(cid)
    expect(publisher.rows.size).toBe(1)
    swarm.aheadMs = ORDER_MS + DAY_MS
    await eventually('it is forgotten', () => publisher.rows.size === 0)
  })

  test('does not depend on space for its record', async () => {
    const { publisher } = await friends(0)
    const cid = await publisher.publish(0)
    vi.spyOn(publisher.rows, 'set').mockImplementation(() => {
      throw new DiskFullError('the disk is full')
    })
    await publisher.withdraw(cid)
    expect(await publisher.pins(cid)).toBe(false)
  })
})

describe('renewal', () => {
  const untilRenewed = (peer: KeeperPeer, cid: CID, sequence: number) =>
    eventually('the renewal', () => peer.orderOf(cid)!.sequence > sequence && peer.orderOf(cid))

  test.each([
    ['after a day', 2 * DAY_MS],
    ['after it has expired', 2 * ORDER_MS],
    ['after the clock was set back', -2 * DAY_MS],
  ])('an order is renewed %s, and reaches its holder', async (_, aheadMs) => {
    const { swarm, publisher, holder } = await friends(1, BRISK_MS)
    const cid = await publisher.publish(1)
    const { sequence, expiresAtMs } = holder.orderOf(cid)!
    swarm.aheadMs = aheadMs
    const renewed = await untilRenewed(holder, cid, sequence)
    expect(renewed).toMatchObject({ sequence: sequence + 1, copies: 1 })
    expect(renewed.expiresAtMs).toBeGreaterThanOrEqual(expiresAtMs + aheadMs)
    expect(renewed.expiresAtMs).toBeLessThanOrEqual(Date.now() + aheadMs + ORDER_MS)
  })

  test('an order is not renewed if it has a TTL, is withdrawn, or its content is not pinned', async () => {
    const { swarm, publisher, holder } = await friends(1, BRISK_MS)
    const brief = await publisher.publish(1, { ttlMs: 20 * DAY_MS })
    const [withdrawn, unpinned] = [await publisher.publish(1), await publisher.publish(1)]
    const last = await publisher.publish(1)
    await publisher.withdraw(withdrawn)
    await publisher.references.unpin(unpinned)
    const sequences = () =>
      [brief, withdrawn, unpinned].map((it) => publisher.orderOf(it)!.sequence)
    const before = sequences()
    // By the second renewal of another order, a whole round has seen the new time.
    for (const aheadMs of [2 * DAY_MS, 4 * DAY_MS]) {
      const { sequence } = holder.orderOf(last)!
      swarm.aheadMs = aheadMs
      await untilRenewed(holder, last, sequence)
    }
    expect(sequences()).toEqual(before)
  })
})

describe('a restored publisher', () => {
  test('learns newer orders, withdrawals and forgotten orders back', async () => {
    const { publisher, holder } = await friends(1)
    const [raised, withdrawn] = [await publisher.publish(1), await publisher.publish(1)]
    const [backup, pin] = [new Map(publisher.rows), await publisher.references.pinOf(withdrawn)]
    await again(publisher, raised, 3)
    await publisher.withdraw(withdrawn)
    await eventually('the end', async () => !(await holder.pins(withdrawn)))
    const forgotten = await publisher.publish(1)

    await publisher.references.unpin(forgotten)
    await publisher.references.pin(withdrawn)
    const pinOf = publisher.references.pinOf.bind(publisher.references)
    vi.spyOn(publisher.references, 'pinOf').mockImplementation(async (cid) => {
      const found = await pinOf(cid)
      return found && cid.equals(withdrawn) ? pin : found
    })
    await publisher.restart(backup)
    await untilPinned(publisher, forgotten)
    await eventually('the withdrawal', async () => !(await publisher.pins(withdrawn)))
    await eventually('the raised order', () => publisher.orderOf(raised)!.copies === 3)
    expect(await collect(publisher.references.endedPins())).toMatchObject([{ cid: withdrawn }])
    expect(publisher.keeper.describe(raised).copiesWanted).toBe(3)
    await publisher.withdraw(forgotten)
    await eventually('the end', async () => !(await holder.pins(forgotten)))
  })

  test('lists, renews and withdraws a publication that it cannot fetch back', async () => {
    const { swarm, publisher, holder } = await friends(1, BRISK_MS)
    const cid = await publisher.publish(1)
    const { sequence } = holder.orderOf(cid)!
    await publisher.keeper.stop()
    await publisher.references.unpin(cid)
    await publisher.store.quarantine(digestOf(cid), 'a test')
    Object.assign(swarm, { isFetchingBroken: true, aheadMs: 2 * DAY_MS })
    await publisher.restart(new Map())
    await eventually('a renewal', () => holder.orderOf(cid)!.sequence > sequence)
    expect(await collect(publisher.keeper.restoring())).toMatchObject([{ state: 'restoring' }])
    await publisher.withdraw(cid)
    await eventually('the end', async () => !(await holder.pins(cid)))
    expect(await collect(publisher.keeper.restoring())).toEqual([])
  })

  test('cannot overrule its withdrawal by renewing what a stale holder shows', async () => {
    const { swarm, publisher, holder, other: stale } = await friends(2, BRISK_MS)
    const cid = await publisher.publish(2)
    const { sequence } = publisher.orderOf(cid)!
    await stale.keeper.stop()
    const staleRows = new Map(stale.rows)
    await publisher.withdraw(cid)
    await eventually('the end', async () => !(await holder.pins(cid)))
    await Promise.all([holder.keeper.stop(), publisher.keeper.stop()])

    swarm.aheadMs = 2 * DAY_MS
    await stale.restart(staleRows)
    await publisher.restart(new Map())
    await eventually('a renewal', () => stale.orderOf(cid)!.sequence > sequence)
    await untilPinned(publisher, cid)
    await holder.restart()
    await publisher.restart()
    await eventually('the withdrawal', () => stale.orderOf(cid)!.isEnded)
    expect(await holder.pins(cid)).toBe(false)
    await eventually(
      'what it has fetched back is unpinned',
      async () => !(await publisher.pins(cid)),
    )
  })

  test.each([
    ['before a restart', 0],
    ['although the clock was ahead', DAY_MS],
  ])('keeps what was published again %s, and what a name needs', async (_, aheadMs) => {
    const { swarm, publisher, holder } = await friends(1)
    const [republished, named] = [await publisher.publish(1), await publisher.publish(1)]
    const backup = new Map(publisher.rows)
    swarm.aheadMs = aheadMs
    for (const cid of [republished, named]) {
      // The pins stay as they are in the backup.
      await publisher.keeper.withdraw(cid)
      await eventually('the end', async () => !(await holder.pins(cid)))
    }
    await holder.keeper.stop()
    swarm.aheadMs = 1_000
    await publisher.restart(backup)
    const startedAt = Date.now()
    await eventually('a later time', () => Date.now() > startedAt + 1)
    const claim = { by: `${publisher.peerId} blog` }
    await publisher.references.pin(named, { claim })
    await publisher.references.pin(republished)
    await publisher.restart()
    for (const cid of [republished, named]) await show(holder, publisher, cid)
    await eventually('both withdrawals are applied', () => {
      const isEnded = [republished, named].every((cid) => publisher.orderOf(cid)!.isEnded)
      return (
        isEnded && ![...publisher.rows.values()].some((row) => `${row}`.includes('isRestoring'))
      )
    })
    expect(await publisher.pins(republished)).toBe(true)
    expect((await publisher.references.pinOf(named))?.claims).toEqual([claim])
  })

  test('keeps a decision made after the restore, even against an order from a clock that was ahead', async () => {
    const { swarm, publisher, holder } = await friends(1)
    const cid = await publisher.publish(1)
    const backup = new Map(publisher.rows)
    swarm.aheadMs = DAY_MS / 2
    await again(publisher, cid, 1)
    swarm.aheadMs = 0
    await holder.keeper.stop()
    await publisher.restart(backup)
    await publisher.withdraw(cid)
    await holder.restart()
    await publisher.restart()
    await eventually('the end', async () => !(await holder.pins(cid)))
    expect(await publisher.pins(cid)).toBe(false)
  })

  test.each([0, DAY_MS / 2])(
    'keeps a `pin rm` against a forgotten order from a clock that was %i ms ahead',
    async (aheadMs) => {
      const { swarm, publisher, holder } = await friends(1)
      swarm.aheadMs = aheadMs
      const cid = await publisher.publish(1)
      swarm.aheadMs = 1_000
      await holder.keeper.stop()
      // The backup has only the pin.
      await publisher.references.unpin(cid)
      await publisher.references.pin(cid)
      await publisher.restart(new Map())
      await publisher.withdraw(cid)
      await holder.restart()
      await publisher.restart()
      await eventually('the end', async () => !(await holder.pins(cid)))
      expect(await publisher.pins(cid)).toBe(false)
    },
  )

  test('does not overrule a new order with one from the backup that has run out', async () => {
    const { swarm, publisher, holder } = await friends(1)
    const cid = await publisher.publish(1, { ttlMs: DAY_MS })
    const backup = new Map(publisher.rows)
    swarm.aheadMs = 2 * DAY_MS
    await publisher.restart(new Map())
    await publisher.references.pin(cid)
    await again(publisher, cid, 1)
    await publisher.restart(backup)
    await show(holder, publisher, cid)
    expect(publisher.orderOf(cid)!.isTtl).toBe(false)
  })

  test('learns more orders than fit on a page, but no expired one, and nobody else can list them', async () => {
    const { publisher, holder } = await friends(1)
    for (let i = 0; i <= 230; i++) {
      const terms = { publisher: publisher.peerId, sequence: 1, copies: 0, sizeBytes: 1 }
      const expiry = { isTtl: false, expiresAtMs: i === 0 ? 1 : Date.now() + DAY_MS }
      const cid = cidOf('chunk', sha256(Buffer.from(`${i}`)))
      const order = await signOrder({ ...terms, ...expiry, cid }, publisher.sign)
      const row = { order: Buffer.from(order.bytes).toString('base64'), holders: [] }
      holder.rows.set(keyOf(order), Buffer.from(JSON.stringify(row)))
    }
    await holder.restart()
    await publisher.restart()
    await eventually('all orders', () => publisher.rows.size >= 230)
    expect(publisher.orderOf(cidOf('chunk', sha256(Buffer.from('0'))))).toBeUndefined()

    const { host } = await startHost()
    await host.connect(holder.addr)
    const calls = new CallClient(
      { streams: host, log },
      { protocol: COPIES_PROTOCOL, maxBodyBytes: 0 },
    )
    cleanUp(() => calls.stop())
    const reply = await calls.call(holder.peerId, LIST_ORDERS, { payload: encodeListRequest('') })
    expect(decodeListReply(reply.payload)).toEqual({ orders: [], next: '' })
  })
})
