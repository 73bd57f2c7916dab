// @module-tag full
/** Independent peers keep the number of copies that a publisher has ordered. */
import { randomBytes } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { cidOf, MAX_CHUNK_BYTES, parseCid } from '../../src/content/index.js'
import { encodeReplicateReply } from '../../src/exchange/codec.js'
import { ChunkClient } from '../../src/exchange/index.js'
import { encodeProofs, prove } from '../../src/healing/index.js'
import { type Call, CallServer } from '../../src/network/index.js'
import { silentLog as log } from '../../src/observability/index.js'
import { decodeCheck, encodeAnswer } from '../../src/publishing/copies/codec.js'
import { startHost } from '../network/host-support.js'
import { chooseFriend, copiesOn, publish } from '../support/commands.js'
import { untilStatus } from '../support/household.js'
import { jsonLines, spawnNode, type TestNode } from '../support/processes.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'
import { runTemporary } from '../support/temporary-peers.js'
import { freePort } from '../support/test-cluster.js'

const GRACE_MS = 2_000
const FAST = { DPS_EXCHANGE_REPAIR_AFTER: `${GRACE_MS}ms` }
/** Longer than the turn of the last of three holders, plus a survey. */
const QUIET_MS = 6 * GRACE_MS

function fileOf(sizeBytes = 3_000_000) {
  const [path, bytes] = [join(tempDir(), 'film'), randomBytes(sizeBytes)]
  writeFileSync(path, bytes)
  return { path, bytes }
}

async function startPublisher(): Promise<TestNode> {
  return spawnNode({ env: FAST, listen: `/ip4/127.0.0.1/tcp/${await freePort()}` })
}

/** Starts peers that keep copies for the publisher. Each knows it and the peers before it. */
async function startFriends(publisher: TestNode, count: number, env = {}): Promise<TestNode[]> {
  const friends: TestNode[] = []
  while (friends.length < count) {
    const bootstrap = [publisher, ...friends].map(({ addrs }) => addrs[0]!)
    const allow = { DPS_EXCHANGE_ALLOW: publisher.peerId }
    friends.push(await spawnNode({ bootstrap, env: { ...FAST, ...allow, ...env } }))
  }
  await publisher.connectedTo(...friends)
  return friends
}

/** Returns the running nodes that pin the CID. */
async function holdersOf(cid: string, nodes: readonly TestNode[]): Promise<TestNode[]> {
  const running = nodes.filter((node) => node.running)
  const pins = running.map((node) => node.run(['pin', 'ls', cid], { ownProcess: false }))
  const results = await Promise.all(pins)
  return running.filter((_, i) => results[i]!.code === 0)
}

function untilHeldBy(count: number, cid: string, nodes: readonly TestNode[]) {
  return eventually(`${count} copies`, async () => {
    const holders = await holdersOf(cid, nodes)
    expect.soft(holders.length).toBeLessThanOrEqual(5)
    return holders.length >= count && holders
  })
}

test('swarm repair: a file outlives its publisher and all original holders', async () => {
  const publisher = await startPublisher()
  const friends = await startFriends(publisher, 7)
  const file = fileOf()
  const { cid } = await publish(publisher, [...copiesOn(3, ...friends), file.path])
  const first = await holdersOf(cid, friends)
  expect(first).toHaveLength(3)
  const { copies, copiesWanted } = JSON.parse((await publisher.ok(['stat', '--json', cid])).stdout)
  expect(copiesWanted).toBe(3)
  expect(copies.filter(({ confirmedAt }: { confirmedAt: unknown }) => confirmedAt)).toHaveLength(4)

  await publisher.kill()
  for (const holder of first) {
    await untilHeldBy(3, cid, friends)
    await holder.kill()
  }
  await untilHeldBy(3, cid, friends)
  await sleep(QUIET_MS)
  expect(await holdersOf(cid, friends)).toHaveLength(3)
  const { addrs } = friends.find(({ running }) => running)!
  const { bytes } = await runTemporary(['cat', cid, '--bootstrap', addrs[0]!])
  expect(bytes.equals(file.bytes)).toBe(true)
})

test('swarm repair: all publications of a lost holder are replaced in a row', async () => {
  const publisher = await startPublisher()
  const [lost, other] = (await startFriends(publisher, 2)) as [TestNode, TestNode]
  const paths = Array.from({ length: 20 }, () => fileOf(1_000).path)
  await publish(publisher, [...copiesOn(1, lost), ...paths])
  await lost.kill()
  // With one repair for each round of checks, these would take 100 seconds.
  await publisher.stop()
  const slow = { DPS_EXCHANGE_REPAIR_AFTER: '10s', DPS_EXCHANGE_FRIENDS: other.peerId }
  const again = await spawnNode({ dataDir: publisher.dataDir, env: slow })
  await again.ok(['swarm', 'connect', other.addrs[0]!])
  await eventually('all are copied', async () => {
    return jsonLines((await other.ok(['pin', 'ls', '--json'])).stdout).length === paths.length
  })
})

/** Starts a peer that stores nothing. It passes checks by fetching the chunks, until `isCaught`. */
async function startImpostor(publisher: TestNode) {
  const { host } = await startHost()
  const client = new ChunkClient({ peerId: host.peerId, streams: host, log })
  const impostor = { host, client, isCaught: false, hasAccepted: false, order: new Uint8Array() }
  const get = async (digest: Uint8Array) => {
    const block = await client.retrieve(publisher.peerId, cidOf('chunk', digest), MAX_CHUNK_BYTES)
    return { bytes: block.subarray() }
  }
  const check = async ({ payload }: Call) => {
    const { order, challenge } = decodeCheck(payload)
    impostor.order = new Uint8Array(order.bytes)
    if (!impostor.hasAccepted)
      return { payload: encodeAnswer({ state: 'accepts', freeBytes: 1e12 }) }
    const proofs = impostor.isCaught
      ? challenge.ranges.map(() => randomBytes(32))
      : await prove({ get } as never, challenge, {})
    return { payload: encodeAnswer({ state: 'holds', proofs: encodeProofs(proofs) }) }
  }
  const replicate = async () => {
    impostor.hasAccepted = true
    return { payload: encodeReplicateReply({ chunks: 1, newBytes: 1 }) }
  }
  const serve = (protocol: string, handlers: Record<string, typeof check>) =>
    new CallServer({ streams: host, log }, { protocol, handlers, maxBodyBytes: 0 })
  const parts = [
    client,
    serve('/dps/copies/1.0.0', { 'check-copy': check }),
    serve('/dps/chunk/1.0.0', { replicate }),
  ]
  for (const part of parts) {
    await part.start()
    cleanUp(() => part.stop())
  }
  await host.connect(publisher.addrs[0]!)
  return impostor
}

test('swarm repair: a holder that only claims to have the file is replaced, and cannot spread it', async () => {
  const publisher = await startPublisher()
  const impostor = await startImpostor(publisher)
  const { path } = fileOf()
  const { cid } = await publish(publisher, [...copiesOn(1, impostor.host), path])
  const friends = await startFriends(publisher, 2)
  await publish(publisher, [...copiesOn(1, impostor.host, ...friends), path])
  await sleep(2 * GRACE_MS)
  expect(await holdersOf(cid, friends)).toEqual([])
  impostor.isCaught = true
  const [holder] = await untilHeldBy(1, cid, friends)

  const other = friends.find((friend) => friend !== holder)!
  const { host, client, order } = impostor
  await host.connect(other.addrs[0]!)
  const replay = client.replicate(other.peerId, parseCid(cid), publisher, { order })
  await expect(replay).rejects.toMatchObject({ code: 'ALREADY_EXISTS' })
  expect(await holdersOf(cid, friends)).toEqual([holder])
})

test('swarm repair: missing copies are reported, and a holder keeps only what it allows', async () => {
  const publisher = await startPublisher()
  const [small] = (await startFriends(publisher, 1, { DPS_EXCHANGE_QUOTA: '4MB' })) as [TestNode]
  const stranger = await spawnNode({ bootstrap: publisher.addrs, env: FAST })
  await publisher.connectedTo(stranger)
  const copies = copiesOn(1, small, stranger)
  const { cid: first } = await publish(publisher, [...copies, fileOf().path])
  const refused = await publisher.run(['publish', ...copies, fileOf().path])
  expect(refused.code).toBe(3)
  expect(refused.stderr).toMatch(/has only .* left for its publisher/)
  expect(refused.stderr).toContain('exchange.allow')
  await untilStatus(publisher, /has 0 of 1 wanted copies/)

  // The first copy is not brought back to a holder whose owner has removed it.
  await small.ok(['pin', 'rm', first])
  await untilStatus(publisher, new RegExp(`${first} has 0 of 1 wanted copies on other peers;`))
  expect(await holdersOf(first, [small, stranger])).toEqual([])
  const [late] = (await startFriends(publisher, 1)) as [TestNode]
  await chooseFriend(publisher, late)
  await untilHeldBy(1, first, [late])
  await eventually('the problem clears', async () => {
    return !(await publisher.run(['status'])).stdout.includes('wanted copies')
  })
})

test('swarm repair: a withdrawn or expired order ends the copies and their repairs', async () => {
  const publisher = await startPublisher()
  const friends = await startFriends(publisher, 3)
  const { cid } = await publish(publisher, [...copiesOn(2, ...friends), fileOf().path])
  const { cid: brief } = await publish(publisher, [
    ...copiesOn(2, ...friends),
    '--ttl',
    '8s',
    fileOf().path,
  ])
  expect(await holdersOf(brief, friends)).toHaveLength(2)
  const [told, lost] = (await holdersOf(cid, friends)) as [TestNode, TestNode]
  // A stopped node passes the withdrawal on after its next start.
  await publisher.stop()
  await publisher.ok(['pin', 'rm', cid])
  await publisher.start()
  await eventually('the holder knows', async () => {
    return (await told.ok(['pin', 'ls'])).stdout.includes('(withdrawn')
  })
  await Promise.all([publisher.kill(), lost.kill()])
  await sleep(QUIET_MS)
  expect(await holdersOf(cid, friends)).toEqual([])
  expect(await holdersOf(brief, friends)).toEqual([])
})
