// @module-tag full
/**
 * Counts what a small put and a small get cost in a cluster of three.
 * docs/internals/store.md summarises them.
 */

import { randomBytes, subtle } from 'node:crypto'
import { ClassicLevel } from 'classic-level'
import { afterEach, expect, test, vi } from 'vitest'
import { kindOf } from '../../src/content/index.js'
import { ChunkClient } from '../../src/exchange/index.js'
import { PlacementSync } from '../../src/healing/index.js'
import { MetadataMachine } from '../../src/metadata/index.js'
import { CallClient } from '../../src/network/index.js'
import { RaftRunner } from '../../src/raft/index.js'
import { SyncReadLimiter } from '../../src/store/chunks/sync-read-limiter.js'
import { LevelChunkStore } from '../../src/store/index.js'
import { type LocalPeer, startPeers } from '../support/nodes.js'
import { S3Client } from '../support/s3-client.js'

afterEach(() => vi.restoreAllMocks())

/** Of all nodes together, from the request to its answer. */
const NONE = { reads: 0, entries: 0, calls: 0, syncs: 0, otherWrites: 0, readsInThreads: 0 }
type Steps = typeof NONE
type Request = () => Promise<unknown>

const REQUESTS = 15
/** Timers from this length on start work in the background. */
const BACKGROUND_MS = 50
/** A request that has to wait for such a timer, as after an election, still ends. */
const POSTPONED_MS_MAX = 3000

/**
 * On a slow machine, a request lasts longer than the timers of the work that should follow its
 * answer.
 *
 * @returns a function that makes a request, and postpones these timers meanwhile
 */
function postponingTimers(): (request: Request) => Promise<void> {
  let untilMs = 0
  const realTimeout = setTimeout
  vi.spyOn(globalThis, 'setTimeout').mockImplementation((run, delayMs = 0, ...args) => {
    const timer: NodeJS.Timeout = realTimeout(() => {
      if (delayMs >= BACKGROUND_MS && performance.now() < untilMs) timer.refresh()
      else run(...args)
    }, delayMs)
    return timer
  })
  return async (request) => {
    untilMs = performance.now() + POSTPONED_MS_MAX
    await request()
    untilMs = 0
  }
}

/**
 * @param settled resolves when the work that earlier requests have left for later is done
 * @returns a function that repeats a request and compares the median of each count, because work in
 *   the background adds steps to a few requests
 */
function countSteps(
  settled: () => Promise<unknown>,
): (request: Request, wanted: Partial<Steps>) => Promise<void> {
  let steps = { ...NONE }
  const undisturbed = postponingTimers()
  const watch = (object: object, method: string, step: (...args: never[]) => keyof Steps) => {
    const methods = object as Record<string, (...args: never[]) => unknown>
    const original = methods[method]!
    vi.spyOn(methods, method).mockImplementation(function (this: unknown, ...args) {
      steps[step(...args)]++
      return original.apply(this, args)
    })
  }
  const write = (...args: { sync?: boolean }[]) => (args.at(-1)?.sync ? 'syncs' : 'otherWrites')
  watch(RaftRunner.prototype, 'readBarrier', () => 'reads')
  watch(RaftRunner.prototype, 'propose', () => 'entries')
  watch(CallClient.prototype, 'call', () => 'calls')
  for (const method of ['_put', '_del', '_batch']) watch(ClassicLevel.prototype, method, write)
  for (const method of ['_get', '_getMany', '_has', '_hasMany', '_iterator'])
    watch(ClassicLevel.prototype, method, () => 'readsInThreads')
  const level = ClassicLevel.prototype as never as Record<string, () => object>
  const { _chainedBatch: chained } = level
  vi.spyOn(level, '_chainedBatch').mockImplementation(function (this: unknown) {
    const batch = chained!.call(this)
    watch(batch, '_write', write)
    return batch
  } as never)
  return async (request, wanted) => {
    const counts: Steps[] = []
    while (counts.length < REQUESTS) {
      await settled()
      steps = { ...NONE }
      await undisturbed(request)
      counts.push({ ...steps })
    }
    const median = (name: string) =>
      counts.map((each) => each[name as keyof Steps]).sort((a, b) => a - b)[REQUESTS >> 1]
    const medians = Object.fromEntries(Object.keys(NONE).map((name) => [name, median(name)]))
    expect(medians).toMatchObject(wanted)
  }
}

test('a small put takes one round trip to the holders and one entry, and a small get needs no thread', async () => {
  const placementSyncs = vi.spyOn(PlacementSync.prototype, 'start').mock.contexts as PlacementSync[]
  const stores = vi.spyOn(LevelChunkStore.prototype, 'start').mock.contexts as LevelChunkStore[]
  const applying = vi.spyOn(MetadataMachine.prototype, 'apply').mock.contexts as MetadataMachine[]
  // On a busy machine, an interrupted read looks like a slow disk, and the next ones would go to
  // threads.
  vi.spyOn(SyncReadLimiter.prototype, 'run').mockImplementation((read) => read())
  const peers = await startPeers(3)
  const key = await peers[0]!.client.s3.createKey({})
  const s3At = ({ node }: LocalPeer) => new S3Client({ ...key, endpoint: node.api.url })
  await s3At(peers[0]!).send('PUT', '/bucket')
  applying.length = 0
  const expectSteps = countSteps(async () => {
    // After a read through the quorum, each node has applied all commands.
    await Promise.all(peers.map(({ client }) => client.namespace.statPath({ path: '/' })))
    await Promise.all(placementSyncs.map((each) => each.settled()))
    // A listing first adds the new chunks to the index.
    await Promise.all(stores.map((each) => each.corruptChunks().next()))
    // A snapshot writes the state to the disk, which a timer would do during a later request.
    for (const machine of new Set(applying.splice(0))) await (await machine.snapshot()).close()
  })
  let objects = 0

  for (const [at, peer] of peers.slice(0, 2).entries()) {
    const put = (bytes: number) => async () => {
      const body = randomBytes(bytes)
      expect((await s3At(peer).send('PUT', `/bucket/${++objects}`, { body })).status).toBe(200)
    }
    const get = async () => {
      expect((await s3At(peer).send('GET', `/bucket/${objects}`)).status).toBe(200)
    }
    // A follower sends the command to the leader.
    const calls = at === 0 ? 2 : 3
    // The chunks and the entry on three nodes. One of them may sync the entry after the answer.
    const syncs = expect.toBeOneOf([5, 6])
    await expectSteps(put(4096), { ...NONE, entries: 1, calls, syncs, otherWrites: 2 })
    await expectSteps(get, { ...NONE, reads: 1 })
    await expectSteps(put(512 * 1024), { reads: 1, entries: 1 })
  }
})

test('a cold read of an erasure-coded photo waits for three round trips before its data', async () => {
  const peers = await startPeers(4)
  const { client } = peers[0]!
  const photo = randomBytes(3_000_000)
  await client.put(photo, '/photo.jpg', { policy: '2+1' })
  const { holders } = await client.namespace.statPath({ path: '/photo.jpg' })
  // Like the host of protected disks, the reader has no slice.
  const reader = peers.find(({ node }) => !holders.join().includes(node.peerId))!
  const traceId = 'c01d'.repeat(8)
  const calls: string[] = []
  const { call } = CallClient.prototype
  const { retrieve } = ChunkClient.prototype
  vi.spyOn(CallClient.prototype, 'call').mockImplementation(function (this: CallClient, ...args) {
    if (args[3]?.traceId === traceId && /^(has|retrieve)/.test(args[1])) calls.push(args[1])
    return call.apply(this, args)
  })
  let beforeData: string[] | undefined
  vi.spyOn(ChunkClient.prototype, 'retrieve').mockImplementation(function (
    this: ChunkClient,
    ...args
  ) {
    if (kindOf(args[1]) === 'chunk' && args[2] > 64 * 1024) beforeData ??= [...calls]
    return retrieve.apply(this, args)
  })
  const digest = vi.spyOn(subtle, 'digest')

  const { url, token } = reader.node.api
  const headers = {
    authorization: `Bearer ${token}`,
    traceparent: `00-${traceId}-${'1'.repeat(16)}-00`,
  }
  const response = await fetch(`${url}/v1/files/photo.jpg`, { headers })
  expect(photo.equals(Buffer.from(await response.arrayBuffer()))).toBe(true)
  // The three members are asked for slices at once. A manifest and the header chunks follow.
  expect(beforeData).toEqual(['has', 'has', 'has', 'retrieve', 'retrieve-many'])
  const hashedInThreads = digest.mock.calls.reduce((sum, [, bytes]) => sum + bytes.byteLength, 0)
  expect(hashedInThreads).toBeGreaterThan(photo.length - 128 * 1024)
})
