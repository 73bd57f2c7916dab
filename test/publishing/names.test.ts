// @module-tag full
/** Names that follow updates, among whole nodes in this process. */
import { randomBytes } from 'node:crypto'
import { cpSync, existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { joinLabel } from '../../src/base/index.js'
import { formatTicket } from '../../src/cli/api/ticket-codec.js'
import type { UploadOptions } from '../../src/client/index.js'
import { formatCid, MAX_CHUNK_BYTES, parseCid } from '../../src/content/index.js'
import { ChunkClient } from '../../src/exchange/index.js'
import { newChallenge } from '../../src/healing/index.js'
import { loadIdentity } from '../../src/network/host/identity.js'
import { CallClient } from '../../src/network/index.js'
import { silentLog as log } from '../../src/observability/index.js'
import {
  type CopyOrder,
  decodeNameReply,
  decodeOrder,
  encodeCheck,
  encodeNameRequest,
  nameKey,
  type OrderTerms,
  signOrder,
} from '../../src/publishing/copies/codec.js'
import { cli } from '../cli/support.js'
import { startHost } from '../network/host-support.js'
import { collect } from '../support/files.js'
import { type LocalPeer, startPeer } from '../support/nodes.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'
import { secretOf } from './keeper-support.js'

const label = 'blog'
/** It also shortens the time for which a replaced version waits for its readers. */
const FAST = { 'exchange.repair_after': 1_000 }
const YEAR_MS = 365 * 24 * 3600 * 1000

const start = (flags = {}, dataDir?: string) => startPeer('n', { ...FAST, ...flags }, dataDir)
const idOf = ({ node }: LocalPeer) => node.peerId
const addrOf = async ({ client }: LocalPeer) => (await client.node.id({})).addrs[0]!

const nameOf = async (publisher: LocalPeer) => ({
  publisher: idOf(publisher),
  label,
  secret: await secretOf(publisher.dataDir, label),
})

async function connect(peer: LocalPeer, ...others: LocalPeer[]) {
  for (const other of others) await peer.client.node.swarmConnect({ addr: await addrOf(other) })
}

async function startFriend(publisher: LocalPeer, flags = {}) {
  const friend = await start({ 'exchange.allow': [idOf(publisher)], ...flags })
  await connect(friend, publisher)
  return friend
}

function publish({ client }: LocalPeer, bytes = randomBytes(1_000), options: UploadOptions = {}) {
  return client.publish(bytes, { label, ...options })
}

async function follow(peer: LocalPeer, publisher: LocalPeer, sizeBytesMax = 0) {
  const follow = { ...(await nameOf(publisher)), sizeBytesMax }
  await collect(peer.client.content.pinAdd({ follow }))
}

async function startFollower(publisher: LocalPeer, sizeBytesMax = 0, through = publisher) {
  const follower = await start()
  await connect(follower, through)
  await follow(follower, publisher, sizeBytesMax)
  return follower
}

const pinsOf = ({ client }: LocalPeer) => collect(client.content.pinList({ withEnded: true }))

function untilListed(peer: LocalPeer, pins: object[]) {
  return eventually('the pins', async () => {
    expect(await pinsOf(peer)).toMatchObject(pins)
    return true
  })
}

function untilNamed(peer: LocalPeer, pin: object) {
  return eventually('the name', async () => {
    expect((await pinsOf(peer)).find(({ named }) => named)).toMatchObject(pin)
    return true
  })
}

const untilAt = (peer: LocalPeer, cid: string) =>
  untilNamed(peer, { cid, named: { state: 'current' } })

/** Starts a peer that calls nodes directly, and keeps nothing. */
async function startStranger(publisher: LocalPeer) {
  const { host } = await startHost()
  const chunks = new ChunkClient({ peerId: host.peerId, streams: host, log })
  const init = { protocol: '/dps/copies/1.0.0', maxBodyBytes: 0 }
  const calls = new CallClient({ streams: host, log }, init)
  for (const part of [chunks, calls]) {
    await part.start()
    cleanUp(() => part.stop())
  }
  const name = { publisher: idOf(publisher), label: joinLabel(await nameOf(publisher)) }
  const reach = async (peer: LocalPeer) => await host.connect(await addrOf(peer))
  return {
    name,
    /** Returns the order that a peer serves, after showing it another one. */
    async resolve(peer: LocalPeer, shown?: CopyOrder) {
      const request = { payload: encodeNameRequest(name, shown) }
      const options = { timeoutMs: 30_000, replyBodyBytesMax: 0 }
      const reply = await calls.call(await reach(peer), 'resolve-name', request, options)
      return decodeNameReply(name, reply.payload)
    },
    /** Shows the publisher an order of its own, which it learns back. */
    async check(order: CopyOrder) {
      const payload = encodeCheck(order, newChallenge([]))
      await calls.call(await reach(publisher), 'check-copy', { payload }).catch(() => {})
    },
    async isServed(peer: LocalPeer, cid: string) {
      const block = chunks.retrieve(await reach(peer), parseCid(cid), MAX_CHUNK_BYTES)
      return await block.then(Boolean, () => false)
    },
  }
}

/** Signs an order with a node's key, as the node might have done before it was restored. */
async function signedBy(peer: LocalPeer, terms: OrderTerms) {
  const { privateKey } = await loadIdentity(join(peer.dataDir, 'identity.key'))
  return await signOrder(terms, (bytes) => privateKey.sign(bytes))
}

test('names: a publisher keeps one version, unless another was pinned for its own sake', async () => {
  const publisher = await start()
  const stranger = await startStranger(publisher)
  const bytes = randomBytes(1_000)
  const first = await publish(publisher, bytes, { ttlMs: YEAR_MS })
  const again = await publish(publisher, bytes)
  expect(again.named).toEqual({ ...first.named, version: 1, isUnchanged: true })
  await publisher.client.publish(bytes)
  const second = await publish(publisher)
  expect(second.named).toMatchObject({ version: 2, endsAtMs: first.named!.endsAtMs })
  const third = await publish(publisher, undefined, { clearsTtl: true })
  await untilListed(publisher, [
    { cid: third.cid, state: 'published', expiresAt: '', named: { version: 3 } },
    { cid: first.cid, state: 'pinned' },
  ])
  // A peer that keeps asking would count as a reader.
  await eventually('it is private', async () => {
    return !(await (await startStranger(publisher)).isServed(publisher, second.cid))
  })

  const { names } = await publisher.client.content.pinRemove({ label })
  expect(names).toMatchObject([{ isOwn: true }])
  expect(await stranger.resolve(publisher)).toMatchObject({ isEnded: true })
  expect(await stranger.isServed(publisher, third.cid)).toBe(false)
  expect(await pinsOf(publisher)).toMatchObject([{ cid: first.cid }])
  await expect(publisher.client.content.pinRemove({ label })).rejects.toMatchObject({
    code: 'NOT_FOUND',
  })
  for (const options of [{ label: 'a b' }, { noPin: true }]) {
    const refused = publish(publisher, undefined, options)
    await expect(refused).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' })
  }
})

test('names: a ticket of 0.5.0 gets new versions, and pin ls says how to replace its name', async () => {
  const publisher = await start()
  const options = { cwd: tempDir(), env: { HOME: tempDir() } }
  const run = (...args: string[]) => cli(['--data-dir', publisher.dataDir, ...args], options)
  const { cid } = await publisher.client.publish(randomBytes(1_000))
  const terms = { cid: parseCid(cid), publisher: idOf(publisher), label, sequence: 1, version: 1 }
  const rest = { copies: 0, sizeBytes: 1_000, isTtl: false, expiresAtMs: Date.now() + YEAR_MS }
  await (await startStranger(publisher)).check(await signedBy(publisher, { ...terms, ...rest }))
  const oldTicket = formatTicket({
    ...{ cid: '', label, name: 'f' },
    publisher: { peerId: idOf(publisher), addrs: [] },
  })
  writeFileSync(join(options.cwd, 'f'), 'second')
  await run('publish', 'f', '--as', label)
  expect((await run('cat', oldTicket, '--timeout', '1s')).stdout).toBe('second')
  const listed = await run('pin', 'ls')
  expect(listed.stdout).toContain('as blog  (published, version 2, guessable)')
  expect(listed.stderr).toMatch(/publish it again.* pin rm blog/)

  await run('pin', 'rm', label)
  const ticket = /^ticket (\S+)$/m.exec((await run('publish', 'f', '--as', label)).stdout)![1]!
  expect((await run('cat', oldTicket, '--timeout', '1s')).stderr).toMatch(/ended.*a new ticket/s)
  const [read, relisted] = [await run('cat', ticket, '--timeout', '1s'), await run('pin', 'ls')]
  expect(read.stdout).toBe('second')
  expect(relisted).toMatchObject({ stdout: expect.not.stringContaining('guessable'), stderr: '' })
  expect(read.stderr + relisted.stdout).not.toContain((await nameOf(publisher)).secret)
})

test('names: followers pass on updates and the end, and cannot be rolled back', async () => {
  const publisher = await start()
  const stranger = await startStranger(publisher)
  const first = await publish(publisher)
  const old = (await stranger.resolve(publisher))!
  const near = await startFollower(publisher)
  let far = await startFollower(publisher, 0, near)
  const second = await publish(publisher)
  for (const follower of [near, far]) {
    await untilListed(follower, [
      { cid: second.cid, state: 'following' },
      { cid: first.cid, state: 'superseded' },
    ])
  }

  await far.node.stop()
  const third = await publish(publisher)
  await untilAt(near, third.cid)
  await publisher.node.stop()
  far = await start({}, far.dataDir)
  await connect(far, near)
  await untilAt(far, third.cid)
  const key = formatCid(nameKey(stranger.name))
  await eventually('it is announced', async () => {
    for await (const { peerId } of near.client.node.findProviders({ cid: key }))
      if (peerId === idOf(far)) return true
    return false
  })
  expect((await stranger.resolve(far, old))?.version).toBe(3)

  await far.client.content.pinRemove({ cid: third.cid })
  expect(await pinsOf(far)).toEqual([])
  expect(await stranger.resolve(far)).toBeUndefined()
  await follow(far, publisher)

  const back = await start({}, publisher.dataDir)
  await back.client.content.pinRemove({ cid: third.cid })
  await connect(back, near)
  for (const follower of [near, far]) {
    await untilNamed(follower, { named: { state: 'ended', version: 0 } })
    expect(await stranger.isServed(follower, third.cid)).toBe(false)
    expect(await stranger.resolve(follower, old)).toMatchObject({ isEnded: true })
  }
  await publish(back)
  expect(await stranger.resolve(back)).toMatchObject({ isEnded: true })
})

test('names: a follower takes what another publisher has ended, and lists its own pin apart', async () => {
  const [first, second] = [await start(), await start()]
  const bytes = randomBytes(1_000)
  const { cid } = await publish(first, bytes)
  const follower = await startFollower(first)
  await first.client.content.pinRemove({ label })
  await untilListed(follower, [{ cid, named: { state: 'ended', version: 0 } }])
  await publish(second, bytes, { ttlMs: YEAR_MS })
  await connect(follower, second)
  await follow(follower, second)

  await collect(follower.client.content.pinAdd({ cid }))
  await second.client.publish(bytes)
  for (const peer of [follower, second]) {
    expect((await pinsOf(peer)).slice(-2)).toMatchObject([
      { cid, label, expiresAt: expect.stringMatching(/^2/) },
      { cid, label: '', state: 'pinned', expiresAt: '' },
    ])
  }
})

test('names: a follower keeps its version if the next is too large, private or unreachable', async () => {
  const publisher = await start()
  const stranger = await startStranger(publisher)
  const first = await publish(publisher, randomBytes(100_000))
  const follower = await start()
  await connect(follower, publisher)
  await expect(follow(follower, publisher, 1_000)).rejects.toMatchObject({
    code: 'RESOURCE_EXHAUSTED',
  })
  expect(await pinsOf(follower)).toEqual([])
  await follow(follower, publisher, 150_000)
  const untilRefused = (version: number, problem: RegExp) =>
    untilNamed(follower, {
      cid: first.cid,
      named: { state: 'failed', newest: { version }, problem: expect.stringMatching(problem) },
    })

  await publish(publisher, randomBytes(200_000))
  await untilRefused(2, /limit/)
  await eventually('it is reported', async () => {
    const { health } = await follower.client.node.status({})
    return health!.problems.some(({ message }) => message.includes('version 2 of the name'))
  })
  const secret = await follower.client.put(randomBytes(1_000), '/diary')
  const order = (await stranger.resolve(publisher))!
  await publisher.node.stop()
  const next = { cid: parseCid(secret.cid), sizeBytes: 1_000, sequence: order.sequence + 1 }
  await stranger.resolve(follower, await signedBy(publisher, { ...order, ...next, version: 3 }))
  await untilRefused(3, /private/)
  expect(await stranger.isServed(follower, secret.cid)).toBe(false)
  expect(await stranger.isServed(follower, first.cid)).toBe(true)

  const lost = { cid: order.cid, sizeBytes: 1_000, sequence: order.sequence + 2, version: 4 }
  await stranger.resolve(follower, await signedBy(publisher, { ...order, ...lost }))
  await untilNamed(follower, { cid: first.cid, named: { newest: { version: 4 } } })
  const back = await start({}, publisher.dataDir)
  await connect(back, follower)
  const last = await publish(back, randomBytes(140_000))
  expect(last.named!.version).toBe(5)
  await untilAt(follower, last.cid)
})

test('names: a follower takes a version that its publisher can send, even if it has it privately', async () => {
  const publisher = await start()
  await publish(publisher)
  const follower = await startFollower(publisher)
  const bytes = randomBytes(1_000)
  const own = await follower.client.put(bytes, '/diary')
  expect((await publish(publisher, bytes)).cid).toBe(own.cid)
  await untilAt(follower, own.cid)
})

test('names: get saves no empty folder from the manifests of a version that a friend has refused', async () => {
  const publisher = await start()
  const friend = await startFriend(publisher, { 'exchange.quota': 200_000 })
  const options = { cwd: tempDir(), env: { HOME: tempDir() } }
  const run = ({ dataDir }: LocalPeer, ...args: string[]) =>
    cli(['--data-dir', dataDir, ...args], options)
  const site = tempDir()
  for (const sizeBytes of [1_000, 300_000]) {
    writeFileSync(join(site, 'film'), randomBytes(sizeBytes))
    await run(
      publisher,
      'publish',
      '-r',
      site,
      '--as',
      label,
      '--replicate',
      '1',
      '--friend',
      idOf(friend),
    )
  }
  await untilNamed(friend, { named: { state: 'failed' } })
  await publisher.node.stop()
  const gone = { peerId: idOf(publisher), addrs: [] }
  const ticket = formatTicket({ ...(await nameOf(publisher)), cid: '', name: 'd', publisher: gone })
  const { code, stderr } = await run(friend, 'get', ticket, '--timeout', '1s')
  expect(stderr).toMatch(/could not fetch version 2 of blog.*: version 1 of blog/)
  expect([0, 3]).not.toContain(code)
  expect(readdirSync(options.cwd)).toEqual([])
})

test('names: if the newest version was skipped, commands fail and suggest the older one', async () => {
  const publisher = await start()
  const bytes = randomBytes(1_000)
  const first = await publish(publisher, bytes)
  const follower = await startFollower(publisher, 2_000)
  const [gone, holder] = await Promise.all(
    [publisher, follower].map(async (peer) => ({
      peerId: idOf(peer),
      addrs: [await addrOf(peer)],
    })),
  )
  const name = await nameOf(publisher)
  const ticket = formatTicket({ ...name, cid: '', name: 'd', publisher: gone!, holders: [holder!] })
  await publish(publisher, randomBytes(3_000))
  await untilNamed(follower, { cid: first.cid, named: { state: 'failed' } })
  await publisher.node.stop()

  const options = { cwd: tempDir(), env: { HOME: tempDir() } }
  const run = ({ dataDir }: LocalPeer, ...args: string[]) =>
    cli(['--data-dir', dataDir, ...args], options)
  /** Returns the arguments in the hint. The follower needs no response to know both versions. */
  const hintOf = async (...args: string[]) => {
    const { code, stderr } = await run(follower, ...args, '--timeout', '1s')
    expect(stderr).toMatch(/could not fetch version 2 of blog.*: version 1 of blog, .* ago/)
    expect(code).not.toBe(0)
    return /^hint: .*run: dps-node (.*?)( --data-dir .*)?$/m.exec(stderr)![1]!.split(' ')
  }
  const get = await hintOf('get', ticket, '-o', 'out')
  const pinAdd = await hintOf('pin', 'add', ticket, '--max-size', '1MB')
  const [cat, ls, stat] = await Promise.all([
    hintOf('cat', ticket, '--offset', '990'),
    hintOf('ls', '-l', ticket),
    hintOf('stat', ticket),
  ])
  expect(existsSync(join(options.cwd, 'out'))).toBe(false)

  const other = await start()
  expect(await run(other, ...get)).toMatchObject({ code: 0 })
  expect(readFileSync(join(options.cwd, 'out'))).toEqual(bytes)
  expect([cat[0], ...cat.slice(2)]).toEqual(['cat', '--offset', '990'])
  expect(await run(other, ...cat)).toMatchObject({ code: 0 })
  for (const args of [ls, stat]) expect((await run(other, ...args)).stdout).toContain(first.cid)
  expect(await run(other, ...pinAdd)).toMatchObject({ code: 0 })
  expect(await pinsOf(other)).toMatchObject([{ cid: first.cid, state: 'pinned' }])
  const found = await other.client.node.resolveName(name)
  expect(decodeOrder(found.order).version).toBe(2)
  expect(decodeOrder(found.olderOrder).version).toBe(1)
  expect(found.olderPeers).toEqual([
    { peerId: holder!.peerId, addrs: [holder!.addrs[0]!.replace(/\/p2p\/.*/, '')] },
  ])
})

test('names: get explains a version number that has gone down', async () => {
  const publisher = await start()
  const stranger = await startStranger(publisher)
  const ticket = formatTicket({
    ...(await nameOf(publisher)),
    cid: '',
    name: 'd',
    publisher: { peerId: idOf(publisher), addrs: [] },
  })
  const options = { cwd: tempDir(), env: { HOME: tempDir() } }
  // The publisher needs no response, and a node without peers searches until its timeout.
  const args = ['--data-dir', publisher.dataDir, 'get', ticket, '--force', '--timeout', '1s']
  const get = () => cli(args, options)
  await publish(publisher)
  await publish(publisher)
  await get()
  expect(await get()).toMatchObject({ code: 0, stderr: '' })

  // Without its intent from before the restart, the publisher accepts a later order of its own.
  const order = (await stranger.resolve(publisher))!
  await publisher.node.stop()
  const back = await start({}, publisher.dataDir)
  const { cid } = await back.client.publish(randomBytes(1_000))
  const later = { cid: parseCid(cid), sequence: order.sequence + 1, version: 1 }
  await stranger.resolve(back, await signedBy(back, { ...order, ...later }))
  const { code, stderr } = await get()
  expect([code, stderr]).toEqual([0, expect.stringContaining('version 1 replaces the version 2')])
})

test('names: the same friends keep each version within their quota, even without the publisher', async () => {
  // A short grace period would let a slow friend be replaced.
  const patient = { 'exchange.repair_after': 3_600_000 }
  const publisher = await start(patient)
  const quota = { ...patient, 'exchange.quota': 1_000_000 }
  const [one, two] = [await startFriend(publisher, quota), await startFriend(publisher, quota)]
  await publish(publisher, randomBytes(700_000), { replicate: 2, friends: [one, two].map(idOf) })
  const spare = await startFriend(publisher)
  const friends = [one, two, spare].map(idOf)
  // Two of these versions don't fit into the quota together.
  for (let version = 2; version <= 3; version++) {
    const { cid, copies, copiesWanted } = await publish(publisher, randomBytes(700_000), {
      friends,
    })
    expect(copiesWanted).toBe(2)
    expect(copies.map(({ peerId, error }) => peerId + error).sort()).toEqual(
      [idOf(one), idOf(two)].sort(),
    )
    await untilListed(one, [{ cid, state: 'copy' }])
  }
  expect(await pinsOf(spare)).toEqual([])
  await spare.node.stop()

  await two.node.stop()
  const { cid } = await publish(publisher, randomBytes(700_000))
  await publisher.node.stop()
  const back = await start({ ...quota, 'exchange.allow': [idOf(publisher)] }, two.dataDir)
  await connect(back, one)
  await untilAt(back, cid)

  await back.client.content.pinRemove({ label })
  const again = await start(patient, publisher.dataDir)
  await connect(again, one, back)
  const { copies } = await publish(again)
  expect(copies).toContainEqual(
    expect.objectContaining({ peerId: idOf(back), code: 'PERMISSION_DENIED' }),
  )
  const { stoppedHolders } = await again.client.content.pinRemove({ label })
  expect(stoppedHolders).toEqual([idOf(one)])
})

test('names: a restored publisher learns its newest version back, and outranks a clock that was ahead', async () => {
  let publisher = await start()
  const stranger = await startStranger(publisher)
  await publish(publisher)
  await publisher.node.stop()
  const backup = tempDir()
  cpSync(publisher.dataDir, backup, { recursive: true })
  publisher = await start({}, publisher.dataDir)
  const second = await publish(publisher)
  const follower = await startFollower(publisher)
  const order = (await stranger.resolve(publisher))!
  await publisher.node.stop()
  const ahead = (years: number) =>
    signedBy(publisher, { ...order, sequence: order.sequence + years * YEAR_MS })
  await stranger.resolve(follower, await ahead(1))

  const restored = await start({}, backup)
  await connect(restored, follower)
  await untilAt(restored, second.cid)
  const third = await publish(restored)
  expect(third.named!.version).toBe(3)
  await untilAt(follower, third.cid)

  // A peer that was offline until now has an old order with an even higher sequence.
  const late = await ahead(2)
  await stranger.resolve(follower, late)
  await eventually('it is overruled', async () => {
    return (await stranger.resolve(follower))!.sequence > late.sequence
  })
  await untilAt(follower, third.cid)
})

test('names: a --ttl ends the name on a follower, although the publisher is offline', async () => {
  const publisher = await start()
  const stranger = await startStranger(publisher)
  const { cid } = await publish(publisher)
  const follower = await startFollower(publisher)
  const order = (await stranger.resolve(publisher))!
  await publisher.node.stop()
  const expired = { ...order, sequence: order.sequence + 1, expiresAtMs: Date.now() - 1_000 }
  await stranger.resolve(follower, await signedBy(publisher, expired))
  expect((await stranger.resolve(follower))?.sequence).toBe(expired.sequence)
  expect(await stranger.isServed(follower, cid)).toBe(true)

  const ttl = { sequence: order.sequence + 2, isTtl: true, expiresAtMs: Date.now() + 1_000 }
  await stranger.resolve(follower, await signedBy(publisher, { ...order, ...ttl }))
  await eventually('it is private', async () => !(await stranger.isServed(follower, cid)))
  await untilNamed(follower, { named: { state: 'ended' } })
  expect(await stranger.resolve(follower)).toMatchObject({ isTtl: true })
})

test('names: a follower receives only what has changed, and keeps few old versions', async () => {
  const publisher = await start()
  const site = tempDir()
  writeFileSync(join(site, 'film'), randomBytes(3_000_000))
  const update = (text: string) => {
    writeFileSync(join(site, 'news'), text)
    return publisher.client.publish({ path: site }, { label })
  }
  await update('0')
  const follower = await startFollower(publisher)
  for (let i = 1; i <= 6; i++) await untilAt(follower, (await update(`${i}`.repeat(i + 1))).cid)
  const superseded = { state: 'superseded' }
  await untilListed(follower, [{ state: 'following' }, superseded, superseded, superseded])
  const { servedBytes } = await publisher.client.node.swarmContribution({})
  expect(servedBytes).toBeLessThan(3_100_000)
})

test('names: a replaced version is still served to a peer that was reading, but an ended one is not', async () => {
  const publisher = await startPeer('n')
  const reader = await startStranger(publisher)
  const { cid } = await publish(publisher)
  expect(await reader.isServed(publisher, cid)).toBe(true)
  await publish(publisher)
  await publish(publisher)
  expect(await pinsOf(publisher)).toHaveLength(1)
  expect(await reader.isServed(publisher, cid)).toBe(true)
  await publisher.client.content.pinRemove({ label })
  expect(await reader.isServed(publisher, cid)).toBe(false)
})

test('names: a publisher can neither raise the default limit nor break the list of pins', async () => {
  const publisher = await start()
  const stranger = await startStranger(publisher)
  await publish(publisher)
  const first = await startFollower(publisher)
  const order = (await stranger.resolve(publisher))!
  await publisher.node.stop()
  const max = Number.MAX_SAFE_INTEGER
  const terms = { sequence: order.sequence + 1, sizeBytes: 2 ** 50, isTtl: true, expiresAtMs: max }
  await stranger.resolve(first, await signedBy(publisher, { ...order, ...terms }))
  const second = await startFollower(publisher, 0, first)
  expect(await pinsOf(second)).toMatchObject([{ named: { sizeBytesMax: 2 ** 30 } }])
})

test.each([[[]], [['--ipfs']], [['--policy', '1-copies']]])(
  'publish a b %j: the files are withdrawn together with their folder',
  async (flags) => {
    const publisher = await start()
    const stranger = await startStranger(publisher)
    const cwd = tempDir()
    const run = (...args: string[]) => cli(['--data-dir', publisher.dataDir, ...args], { cwd })
    for (const name of ['a', 'b']) writeFileSync(join(cwd, name), randomBytes(1_000))
    const { stdout } = await run('publish', 'a', 'b', '--store', ...flags)
    const cids = [...stdout.matchAll(/^added (\S+)/gm)].map(([, cid]) => cid!)
    const served = () => Promise.all(cids.map((cid) => stranger.isServed(publisher, cid)))
    await run('gc')
    expect(await served()).toEqual([true, true, true])
    expect((await run('pin', 'rm', cids[2]!)).code).toBe(0)
    await expect.poll(served, { timeout: 10_000 }).toEqual([false, false, false])
  },
)

test('publish a - b: if it is interrupted, no part is served', async () => {
  const publisher = await start()
  const stranger = await startStranger(publisher)
  const cwd = tempDir()
  const [a, piped] = [randomBytes(1_000), randomBytes(1_000)]
  for (const name of ['a', 'b']) writeFileSync(join(cwd, name), a)
  async function* input() {
    yield piped
    rmSync(join(cwd, 'b'))
  }
  const args = ['--data-dir', publisher.dataDir, 'publish', 'a', '-', 'b', '--store']
  const { code, stdout } = await cli(args, { cwd, stdin: input() })
  const cids = [...stdout.matchAll(/^added (\S+)/gm)].map(([, cid]) => cid!)
  expect(code).not.toBe(0)
  expect(await Promise.all(cids.map((cid) => stranger.isServed(publisher, cid)))).toEqual([
    false,
    false,
  ])
})

test('names: the entries of an uploaded folder end with its name', async () => {
  const publisher = await start()
  const stranger = await startStranger(publisher)
  const { cid } = await publisher.client.publish(randomBytes(1_000), { noPin: true })
  const entries = [{ name: 'a', kind: 'file' as const, cid, sizeBytes: 1_000 }]
  await collect(publisher.client.content.publishDirectory({ entries, options: { label } }))
  expect(await stranger.isServed(publisher, cid)).toBe(true)
  await publisher.client.content.pinRemove({ label })
  expect(await stranger.isServed(publisher, cid)).toBe(false)
})
