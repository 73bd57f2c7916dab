// @module-tag slow
/** Orders reach only the peers that the publisher has chosen, and names can't be guessed. */
import type { CID } from 'multiformats/cid'
import { describe, expect, test, vi } from 'vitest'
import { DAY_MS, DpsError, delay, joinLabel } from '../../src/base/index.js'
import { type Call, CallClient, CallServer } from '../../src/network/index.js'
import { silentLog as log } from '../../src/observability/index.js'
import { hasPeerList, listsPeer, peerListOf } from '../../src/publishing/copies/chosen-peers.js'
import {
  type CopyOrder,
  decodeNameReply,
  decodeOrder,
  encodeAnswer,
  encodeListReply,
  encodeNameQuery,
  encodeNameReply,
  encodeNameRequest,
  LIST_ORDERS,
  type PublicationName,
  RESOLVE_NAME,
  signOrder,
} from '../../src/publishing/copies/codec.js'
import { ORDER_MS } from '../../src/publishing/copies/holder.js'
import { idOfName, keyOf } from '../../src/publishing/copies/order-book.js'
import { COPIES_PROTOCOL, METHOD } from '../../src/publishing/copies/survey.js'
import { startHost } from '../network/host-support.js'
import { collect } from '../support/files.js'
import { cleanUp, eventually } from '../support/temp.js'
import { type KeeperPeer, KeeperSwarm } from './keeper-support.js'

const BRISK_MS = 200
const label = 'data'

async function connect(peer: KeeperPeer, ...others: KeeperPeer[]) {
  for (const other of others) {
    await peer.connect(other)
    await eventually('the connection', () => other.host.isConnected(peer.peerId))
  }
}

/** Starts a peer that volunteers for every copy, claims every CID, and records what it receives. */
async function startVolunteer(...peers: KeeperPeer[]) {
  const { host } = await startHost()
  const received: Buffer[] = []
  const record = (payload: Uint8Array) => async (call: Call) => {
    received.push(Buffer.from(call.payload))
    return { payload }
  }
  const handlers = {
    [METHOD.checkCopy]: record(encodeAnswer({ state: 'accepts', freeBytes: 1e12 })),
    [RESOLVE_NAME]: record(encodeNameReply(undefined)),
    [LIST_ORDERS]: record(encodeListReply({ orders: [], next: '' })),
  }
  const init = { protocol: COPIES_PROTOCOL, maxBodyBytes: 0 }
  const server = new CallServer({ streams: host, log }, { ...init, handlers })
  const calls = new CallClient({ streams: host, log }, init)
  await server.start()
  for (const part of [server, calls]) cleanUp(() => part.stop())
  for (const peer of peers) {
    vi.spyOn(peer.discovery, 'findProviders').mockImplementation(async function* () {
      yield { peerId: host.peerId, addrs: [] }
    })
    await host.connect(peer.addr)
    await eventually('the connection', () => peer.host.isConnected(host.peerId))
  }
  return {
    hasSeen: (value: Uint8Array | string) => received.some((it) => it.includes(Buffer.from(value))),
    /** Returns the orders with which a peer responds to both forms of `resolve-name`. */
    async resolve(peer: KeeperPeer, name: PublicationName) {
      const ask = async (payload: Uint8Array) =>
        decodeNameReply(name, (await calls.call(peer.peerId, RESOLVE_NAME, { payload })).payload)
      const requests = [encodeNameQuery(name, host.peerId), encodeNameRequest(name)]
      return (await Promise.all(requests.map(ask))).filter((order) => order !== undefined)
    },
  }
}

/** Starts a peer that would keep copies for a publisher whose settings don't list it. */
async function startWilling(swarm: KeeperSwarm, publisher: KeeperPeer) {
  const peer = await swarm.add()
  peer.allow.add(publisher.peerId)
  return peer
}

async function moveName(peer: KeeperPeer, cid: CID, copies = 0, ttlMs = 0) {
  const wish = { label, cid, sizeBytes: 1_000, copies, ttlMs }
  const pin = (claim: { by: string }) => peer.references.pin(cid, { claim })
  const named = await peer.keeper.names.publish(wish, pin)
  if (copies > 0) await peer.keeper.issue({ ...wish, label: joinLabel(named) })
  return named
}

const rowOf = (order: CopyOrder, holders: [string, number][] = []) =>
  Buffer.from(JSON.stringify({ order: Buffer.from(order.bytes).toString('base64'), holders }))
const untilPinned = (peer: KeeperPeer, cid: CID) => eventually('the pin', () => peer.pins(cid))

describe('copies', () => {
  test('no offer, survey, repair or withdrawal shows a CID or a name to a peer that was not chosen', async () => {
    const swarm = new KeeperSwarm(BRISK_MS)
    const publisher = await swarm.add()
    const [holder, late] = [await swarm.add(publisher), await swarm.add(publisher)]
    await connect(holder, publisher)
    const volunteer = await startVolunteer(publisher, holder, late)
    const cids = [
      await publisher.publish(3),
      await publisher.publish(3),
      await publisher.publish(0),
    ]
    const [kept, withdrawn, version] = cids as [CID, CID, CID]
    const { secret } = await moveName(publisher, version, 3)
    const tellHolders = publisher.keeper.watchWithdrawal(withdrawn)
    await publisher.withdraw(withdrawn)
    // `late` is chosen too, and has a copy already if the DHT has connected it.
    const { stoppedHolders } = await tellHolders({})
    expect(stoppedHolders.filter((peerId) => peerId !== late.peerId)).toEqual([holder.peerId])

    await publisher.leave()
    await connect(late, holder)
    for (const cid of [kept, version]) await untilPinned(late, cid)
    await delay(3 * BRISK_MS)
    const secrets = [...cids.map(({ multihash }) => multihash.digest), secret, label]
    expect(secrets.filter(volunteer.hasSeen)).toEqual([])
  })

  test('a named peer stays chosen, and holders repair only on chosen peers', async () => {
    const swarm = new KeeperSwarm(BRISK_MS)
    const publisher = await swarm.add()
    const willing = () => startWilling(swarm, publisher)
    const [first, second, unchosen] = [await willing(), await willing(), await willing()]
    await connect(publisher, first, unchosen)
    const cid = await publisher.publish(1, { friends: [first.peerId, second.peerId] })
    await publisher.keeper.issue({ cid, sizeBytes: 1_000, copies: 3, ttlMs: 0 })
    await publisher.leave()
    await connect(first, second, unchosen)
    await untilPinned(second, cid)
    expect(await unchosen.pins(cid)).toBe(false)

    // A holder of 0.5.0 ignores the list.
    const request = { cid, by: first.peerId, order: first.orderOf(cid)!.bytes }
    const store = unchosen.keeper.store({ ...request, signal: AbortSignal.timeout(60_000) }, () =>
      Promise.reject(new DpsError('INTERNAL', 'it has begun to fetch')),
    )
    await expect(store).rejects.toThrow('has not chosen this node')
  })

  test('a change of the settings reaches the holders, even if the order has a TTL', async () => {
    const swarm = new KeeperSwarm(BRISK_MS)
    const publisher = await swarm.add()
    const [holder, dropped] = [await swarm.add(publisher), await swarm.add(publisher)]
    await connect(holder, publisher)
    const cid = await publisher.publish(2, { ttlMs: DAY_MS })
    const { expiresAtMs } = holder.orderOf(cid)!
    publisher.friends.clear()
    const added = await swarm.add(publisher)
    await eventually('the new list', () => listsPeer(holder.orderOf(cid)!, added.peerId))
    const order = holder.orderOf(cid)!
    expect([holder, dropped].map(({ peerId }) => listsPeer(order, peerId))).toEqual([true, false])
    expect(order.expiresAtMs).toBe(expiresAtMs)
  })

  test('the holder of an order of 0.5.0 counts as chosen, even if the publisher has forgotten it', async () => {
    const swarm = new KeeperSwarm(BRISK_MS)
    const publisher = await swarm.add()
    const holder = await swarm.add(publisher)
    await connect(holder, publisher)
    const cid = await publisher.publish(1)
    const terms = { ...publisher.orderOf(cid)!, otherPeers: undefined }
    const old = await signOrder(terms, publisher.sign)
    expect(hasPeerList(decodeOrder(old.bytes))).toBe(false)
    await publisher.keeper.stop()
    publisher.friends.clear()
    await holder.restart(new Map([[keyOf(old), rowOf(old)]]))
    await publisher.restart(new Map([[keyOf(old), rowOf(old)]]))
    await eventually('the list', () => listsPeer(holder.orderOf(cid)!, holder.peerId))
    await publisher.withdraw(cid)
    await eventually('the end', async () => !(await holder.pins(cid)))
  })

  test.each(['has lost its copy', 'has been offline for a month'])(
    'the holder of an order of 0.5.0 gets a copy again if it %s',
    async (what) => {
      const swarm = new KeeperSwarm(BRISK_MS)
      const publisher = await swarm.add()
      const holder = await startWilling(swarm, publisher)
      const cid = await publisher.publish(1)
      const old = publisher.orderOf(cid)!
      expect(hasPeerList(old)).toBe(false)
      const provenAtMs = Date.now() - (what === 'has lost its copy' ? 0 : ORDER_MS + DAY_MS)
      await publisher.restart(new Map([[keyOf(old), rowOf(old, [[holder.peerId, provenAtMs]])]]))
      if (what !== 'has lost its copy')
        await eventually(
          'it is forgotten',
          () => publisher.keeper.describe(cid).holders.length === 0,
        )
      await connect(holder, publisher)
      await untilPinned(holder, cid)
    },
  )

  test('a follower that would keep a copy is not offered one', async () => {
    const swarm = new KeeperSwarm(BRISK_MS)
    const publisher = await swarm.add()
    const follower = await startWilling(swarm, publisher)
    const cid = await publisher.publish(0)
    await moveName(publisher, cid, 1)
    const order = publisher.keeper.names.orderOf(await publisher.nameOf(label))!
    // Any peer that has resolved the name can list its order.
    await publisher.restart(
      new Map([...publisher.rows, [keyOf(order), rowOf(order, [[follower.peerId, 0]])]]),
    )
    await connect(follower, publisher)
    await moveName(publisher, cid, 1)
    expect(await follower.pins(cid)).toBe(false)
  })

  test('the largest order fits into the limit of 0.5.0, however many peers are chosen', async () => {
    const publisher = await new KeeperSwarm().add()
    for (let i = 0; i < 100; i++) publisher.friends.add(`friend ${i}`)
    const order = publisher.orderOf(await publisher.publish(100))!
    expect(['friend 19', 'friend 20'].map((id) => listsPeer(order, id))).toEqual([true, false])
    const max = Number.MAX_SAFE_INTEGER
    const lateMs = Date.UTC(2100, 0)
    const terms = {
      ...order,
      ...(await publisher.nameOf('x'.repeat(32))),
      ...{ sequence: lateMs, publishedAtMs: lateMs, decisionsMs: Array(16).fill(lateMs) },
      ...{ sizeBytes: max, expiresAtMs: max, version: 2 ** 32 - 1, isTtl: true, isEnded: true },
      namedPeers: peerListOf(order, ['a']),
      otherPeers: order.otherPeers!.subarray(6),
    }
    expect((await signOrder(terms, publisher.sign)).bytes.length).toBeLessThanOrEqual(512)
  })
})

describe('names', () => {
  test('a new name is not found by its label, and a restored publisher gives it the same secret', async () => {
    const swarm = new KeeperSwarm()
    const [publisher, other] = [await swarm.add(), await swarm.add()]
    const volunteer = await startVolunteer(publisher)
    const cid = await publisher.publish(0)
    const named = await moveName(publisher, cid)
    expect(named).toMatchObject({
      label,
      isGuessable: false,
      secret: expect.stringMatching(/^.{22}$/),
    })
    const name = { publisher: publisher.peerId, label: joinLabel(named) }
    expect(await volunteer.resolve(publisher, { ...name, label })).toEqual([])
    expect(await volunteer.resolve(publisher, name)).toHaveLength(2)
    expect(JSON.stringify(await collect(publisher.files.pins()))).not.toContain(named.secret)

    expect((await moveName(other, await other.publish(0))).secret).not.toBe(named.secret)
    await publisher.restart(new Map())
    expect((await moveName(publisher, cid)).secret).toBe(named.secret)
  })

  test('the ticket of a name stays dead after `pin rm` or its TTL, even if the publisher is restored', async () => {
    const swarm = new KeeperSwarm()
    const publisher = await swarm.add()
    const cid = await publisher.publish(0)
    const volunteer = await startVolunteer(publisher)
    const first = await moveName(publisher, cid)
    await publisher.keeper.names.unpinAt(cid)
    const second = await moveName(publisher, cid, 0, DAY_MS)
    expect((await moveName(publisher, cid, 0, DAY_MS)).secret).toBe(second.secret)
    swarm.aheadMs = 2 * DAY_MS
    const next = await publisher.publish(0)
    const third = await moveName(publisher, next)
    expect(new Set([first, second, third].map(({ secret }) => secret)).size).toBe(3)
    const known = new Map<string, CopyOrder | undefined>()
    for (const named of [first, second]) {
      const name = { publisher: publisher.peerId, label: joinLabel(named) }
      const [order] = await volunteer.resolve(publisher, name)
      expect(order!.cid).toEqual(cid)
      known.set(name.label, order)
    }

    vi.spyOn(publisher.resolver, 'resolve').mockImplementation(async (name, options) => {
      return { order: options?.known ?? known.get(name.label), publisher: 'current', peerIds: [] }
    })
    await publisher.restart(new Map())
    expect((await moveName(publisher, next)).secret).toBe(third.secret)
  })

  test("a follower asks the ticket's peers for a version, and those that have shown its order", async () => {
    const swarm = new KeeperSwarm()
    const [publisher, follower] = [await swarm.add(), await swarm.add()]
    await moveName(publisher, await publisher.publish(0))
    const name = await publisher.nameOf(label)
    const order = publisher.keeper.names.orderOf(name)
    const found = { order, publisher: 'unreachable' as const, peerIds: ['witness'] }
    vi.spyOn(follower.resolver, 'resolve').mockResolvedValue(found)
    const limits = { sizeBytesMax: 0, maxEntries: 0, timeoutMs: 0 }
    const peers = [{ peerId: 'holder', addrs: [] }]
    await collect(follower.keeper.names.follow({ ...name, ...limits, peers, name: '' }))
    expect(follower.sources).toEqual(new Set(['witness', 'holder', publisher.peerId]))
  })

  test('a name of 0.5.0 moves until it is ended, and its label then gets a secret', async () => {
    const swarm = new KeeperSwarm(BRISK_MS)
    const publisher = await swarm.add()
    const [friend, follower] = [await swarm.add(publisher), await swarm.add()]
    const old = { publisher: publisher.peerId, label }
    const first = await publisher.publish(0)
    const terms = { ...old, cid: first, sequence: 1, version: 1, copies: 0, sizeBytes: 1_000 }
    const expiry = { isTtl: false, expiresAtMs: Date.now() + ORDER_MS }
    const order = await signOrder({ ...terms, ...expiry }, publisher.sign)
    await publisher.references.pin(first, { claim: { by: idOfName(old) } })
    await publisher.restart(new Map([[keyOf(order), rowOf(order)]]))
    await connect(publisher, friend, follower)
    const limits = { sizeBytesMax: 0, maxEntries: 0, timeoutMs: 0 }
    await collect(follower.keeper.names.follow({ ...old, ...limits, peers: [], name: '' }))
    const cid = await publisher.publish(0)
    expect(await moveName(publisher, cid, 1)).toMatchObject({ version: 2, isGuessable: true })
    for (const peer of [friend, follower]) await untilPinned(peer, cid)

    // Both are offline while the name is replaced.
    for (const peer of [friend, follower]) await peer.keeper.stop()
    const { names } = publisher.keeper
    await names.unpin(await names.find({ publisher: '', label }))
    expect(await moveName(publisher, cid)).toMatchObject({ version: 1, isGuessable: false })
    await expect(names.find(old)).rejects.toMatchObject({ code: 'NOT_FOUND' })
    for (const peer of [friend, follower]) {
      await peer.restart()
      await eventually('the end', async () => !(await peer.pins(cid)))
    }
    expect(await publisher.pins(cid)).toBe(true)
    const peers = [publisher, friend, follower]
    const volunteer = await startVolunteer(...peers)
    for (const peer of peers) {
      await eventually('the end reveals no CID', async () => {
        const [end] = await volunteer.resolve(peer, old)
        return end?.isEnded && !end.cid.equals(cid)
      })
    }
  })

  test('a name of 0.5.0 that has expired reveals no CID either', async () => {
    const publisher = await new KeeperSwarm(BRISK_MS).add()
    const old = { publisher: publisher.peerId, label }
    const cid = await publisher.publish(0)
    const terms = { ...old, cid, sequence: 1, version: 1, copies: 0, sizeBytes: 1_000 }
    const expiry = { isTtl: true, expiresAtMs: Date.now() - DAY_MS }
    const order = await signOrder({ ...terms, ...expiry }, publisher.sign)
    await publisher.restart(new Map([[keyOf(order), rowOf(order)]]))
    expect(await moveName(publisher, cid)).toMatchObject({ isGuessable: false })
    const volunteer = await startVolunteer(publisher)
    const shown = async () => (await volunteer.resolve(publisher, old))[0]
    await expect.poll(async () => (await shown())!.cid.equals(cid)).toBe(false)
    expect(await shown()).toMatchObject({ ...expiry, isEnded: false })
  })
})
