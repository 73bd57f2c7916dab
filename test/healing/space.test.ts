// @module-tag slow
/** What takes the space of a node, what is freed by itself, and what may be dropped early. */
import { describe, expect, test, vi } from 'vitest'
import { DiskFullError, type Table } from '../../src/base/index.js'
import { cidOf, parseCid } from '../../src/content/index.js'
import { CachedContents, Collector, SpaceMeter } from '../../src/healing/index.js'
import { pastVersions } from '../../src/metadata/index.js'
import { openMeta } from '../../src/store/index.js'
import { randomChunk } from '../support/chunk-store-suite.js'
import { randomBytes } from '../support/data.js'
import { collect, pieces } from '../support/files.js'
import { ManualTime } from '../support/manual-time.js'
import { NamespaceWorld, SELF } from '../support/namespace.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'

const CHUNK = 64 * 1024

async function newTable(): Promise<Table> {
  const meta = await openMeta(tempDir())
  cleanUp(() => meta.close())
  return meta
}

async function setUp(last: readonly { digest: Uint8Array }[] = []) {
  const world = await NamespaceWorld.create()
  const process = await world.start()
  const { store } = world
  const metadata = world.metadata as never
  const { state } = world.metadata
  const { references, namespace, collector, placementSync } = process
  const time = new ManualTime()
  const clock = { ...time.clock, now: () => state.timeMs }
  const cache = new CachedContents({ metadata, store, references, clock, table: await newTable() })
  await cache.start()
  const shared = { metadata, store, references, collector, cache, clock }
  const folders = async () => ({
    chunks: (await store.stats()).bytes,
    history: 0,
    ballast: 0,
    other: 0,
  })
  const isLast = (chunk: { digest: Uint8Array }) =>
    last.some(({ digest }) => Buffer.compare(digest, chunk.digest) === 0)
  const lastCopies = { find: async () => ({ id: '1', chunks: async () => isLast }) }
  const ofMeter = {
    ...shared,
    folders,
    lastCopies,
    table: await newTable(),
    hasEnded: () => false,
    changes: () => 0,
  }
  const meter = new SpaceMeter(ofMeter, { peerId: SELF })
  const put = async (path: string, bytes: Uint8Array) => {
    const events = namespace.putStream(pieces(bytes, CHUNK), path, { chunkSizeBytes: CHUNK })
    return (await collect(events)).flatMap((event) =>
      event.type === 'added' ? parseCid(event.cid) : [],
    )[0]!
  }
  /** In whole chunks, so that the manifests don't count. */
  const chunksUsed = async () => {
    await placementSync.settled()
    const use = Object.entries(await meter.measure())
    expect(use.reduce((sum, [, bytes]) => sum + bytes, 0)).toBe((await store.stats()).bytes)
    const chunks = use.map(([name, bytes]) => [name, Math.floor(bytes / CHUNK)] as const)
    return Object.fromEntries(chunks.filter(([, count]) => count > 0))
  }
  const pastPaths = async () => (await collect(pastVersions(state))).flat().map(({ path }) => path)
  return {
    world,
    ...process,
    state,
    store,
    time,
    shared,
    ofMeter,
    cache,
    put,
    chunksUsed,
    pastPaths,
  }
}

const chunks = (count: number, seed: number) => randomBytes(count * CHUNK, seed)

test("space: after a slow measurement, callers don't wait for the next one, and only a change triggers it", async () => {
  const { ofMeter, time } = await setUp()
  let changes = 0
  const meter = new SpaceMeter({ ...ofMeter, changes: () => changes }, { peerId: SELF })
  const use = await meter.measure()
  const measure = vi.spyOn(meter, 'measure').mockImplementation(async () => {
    time.nowMs += 3_000
    return { ...use, filesBytes: changes }
  })
  await meter.current()
  time.nowMs += 20_000
  await meter.current()
  expect(measure).toHaveBeenCalledTimes(1)
  changes++
  expect(await meter.current()).toMatchObject({ filesBytes: 0 })
  await eventually('it has measured again', () => meter.latest()?.filesBytes === 1)
})

test('space: sleeping during a measurement delays the next one by at most an hour', async () => {
  const { ofMeter, time } = await setUp()
  let changes = 0
  const meter = new SpaceMeter({ ...ofMeter, changes: () => changes }, { peerId: SELF })
  const use = await meter.measure()
  const measure = vi.spyOn(meter, 'measure').mockImplementation(async () => {
    time.nowMs += 24 * 3_600_000
    return use
  })
  await meter.current()
  for (const [at, ask] of [() => meter.latest(), () => meter.current()].entries()) {
    changes++
    time.nowMs += 3_600_000
    await ask()
    await eventually('it has measured again', () => meter.ageMs === 0)
    expect(measure).toHaveBeenCalledTimes(at + 2)
    await new Promise(setImmediate)
  }
})

test('space: for dashboards, many new files are counted with pauses that let another caller through', async () => {
  const { ofMeter, references, store, time } = await setUp()
  const chunks = Array.from({ length: 600 }, () => randomChunk(10))
  await store.put(chunks)
  await references.place(chunks.map(({ digest }) => cidOf('chunk', digest)))
  const counted = async () =>
    (await references.areReferenced(chunks.map(({ digest }) => digest))).filter(Boolean).length
  const meter = new SpaceMeter(ofMeter, { peerId: SELF })
  cleanUp(() => meter.stop())
  const settleSome = references.settleSome.bind(references)
  const steps = vi.spyOn(references, 'settleSome').mockImplementation((after) => {
    // The rest after such a slow step outlasts the test.
    time.nowMs += 10_000
    return settleSome(after)
  })
  time.nowMs += 15_000
  expect(meter.latest()).toBeUndefined()
  await eventually('the first step has ended', () => steps.mock.settledResults[0]?.value)
  expect(await counted()).toBe(256)
  expect(await meter.measure()).toMatchObject({ filesBytes: 6_000 })
  expect(await counted()).toBe(600)
  expect(steps).toHaveBeenCalledTimes(1)
})

test('space: each chunk is counted once, under the reason it is kept', async () => {
  const { namespace, references, store, put, chunksUsed } = await setUp()
  // The old version shares three of its four chunks with the current one.
  await put('/a', Buffer.concat([chunks(3, 1), chunks(1, 2)]))
  await put('/a', Buffer.concat([chunks(3, 1), chunks(2, 3)]))
  await namespace.mkdir('/folder', {})
  await put('/folder/b', chunks(6, 4))
  await put('/folder/same as b', chunks(6, 4))
  await namespace.remove('/folder', { recursive: true })
  await namespace.mkdir('/.s3-uploads', {})
  await put('/.s3-uploads/part', chunks(2, 5))
  await store.put([randomChunk(4 * CHUNK)])
  const lease = await references.openLease({ ttlMs: 3_600_000, purpose: 'upload' })
  await store.put([randomChunk(CHUNK)], { lease })
  expect(await chunksUsed()).toEqual({
    filesBytes: 5,
    versionsBytes: 7,
    uploadsBytes: 3,
    garbageBytes: 4,
  })
})

test('space: the last copies of a file, which are never collected, count as files', async () => {
  const last = randomChunk(2 * CHUNK)
  const { store, chunksUsed } = await setUp([last])
  await store.put([last, randomChunk(CHUNK)])
  expect(await chunksUsed()).toEqual({ filesBytes: 2, garbageBytes: 1 })
})

test('space: new files are not garbage when a full disk prevents them from being counted', async () => {
  const { references, store, put, chunksUsed } = await setUp()
  vi.spyOn(references, 'settle').mockRejectedValue(new DiskFullError('the disk is full'))
  await store.put([randomChunk(CHUNK)])
  await put('/a', chunks(2, 1))
  await put('/a', Buffer.concat([chunks(3, 2), chunks(1, 3)]))
  await put('/a', Buffer.concat([chunks(3, 2), chunks(2, 4)]))
  expect(await chunksUsed()).toEqual({ filesBytes: 5, versionsBytes: 3, garbageBytes: 1 })
})

test('space: a large history is reread only after a large change, even after a restart', async () => {
  const { namespace, references, placementSync, ofMeter, put } = await setUp()
  const remove = async (folder: string, files: number) => {
    await namespace.mkdir(folder, {})
    for (let i = 0; i < files; i++)
      await put(`${folder}/${i}`, Buffer.from(`${folder}/${i}`.padEnd(1000)))
    await namespace.remove(folder, { recursive: true })
    await placementSync.settled()
    return (await new SpaceMeter(ofMeter, { peerId: SELF }).measure()).versionsBytes
  }
  const reads = vi.spyOn(references, 'simulateUnplace')
  const bytesOfFile = (await remove('/a', 260)) / 260
  expect(bytesOfFile).toBeGreaterThanOrEqual(1000)
  expect(await remove('/b', 2)).toBeGreaterThanOrEqual(260 * bytesOfFile + 2000)
  expect(reads).toHaveBeenCalledTimes(1)
  expect(await remove('/c', 50)).toBe(312 * bytesOfFile)
  expect(reads).toHaveBeenCalledTimes(2)
})

describe('background collections', () => {
  async function running(isNearlyFull = () => false) {
    const all = await setUp()
    const { references, store, cache, time } = all
    const changes = () => references.changes
    const collector = new Collector(
      { store, references, cache, time, changes, isNearlyFull },
      { intervalMs: 3_600_000 },
    )
    cleanUp(() => collector.stop())
    await collector.start()
    const pass = async (ms: number) => {
      time.goTo(time.nowMs + ms)
      await eventually('the collector rests', () => time.pending === 1)
    }
    return { ...all, pass }
  }

  test('free deleted files within minutes, including those read on this node, and keep the cache', async () => {
    const { namespace, store, cache, put, chunksUsed, pass } = await running()
    await cache.note(await put('/read', chunks(2, 1)))
    await put('/unread', chunks(3, 2))
    const foreign = randomChunk(CHUNK)
    await cache.note(cidOf('chunk', foreign.digest))
    await store.put([foreign])
    for (const path of ['/read', '/unread']) await namespace.remove(path)
    await namespace.past.empty()
    expect(await chunksUsed()).toEqual({ cacheBytes: 1, garbageBytes: 5 })
    await pass(5 * 60_000)
    expect(await chunksUsed()).toEqual({ cacheBytes: 1 })
  })

  test('free a cached file that the cluster deletes later', async () => {
    const { namespace, references, shared, put, chunksUsed, pass } = await running()
    const cid = await put('/read', chunks(2, 1))
    await chunksUsed()
    // As on a node that has only read it.
    await references.unplace([cid])
    await shared.cache.note(cid)
    await pass(5 * 60_000)
    expect(await chunksUsed()).toEqual({ cacheBytes: 2 })
    await namespace.remove('/read')
    await namespace.past.empty()
    expect(await chunksUsed()).toEqual({ garbageBytes: 2 })
  })

  test('free the cache within seconds of the disk filling up', async () => {
    let isFull = false
    const { store, cache, chunksUsed, pass } = await running(() => isFull)
    const foreign = randomChunk(CHUNK)
    await cache.note(cidOf('chunk', foreign.digest))
    await store.put([foreign])
    await pass(5 * 60_000)
    expect(await chunksUsed()).toEqual({ cacheBytes: 1 })
    isFull = true
    await pass(5_000)
    expect(await chunksUsed()).toEqual({})
  })

  test('keep chunks that are older than the records, as after the loss of meta/', async () => {
    const { shared, store } = await setUp()
    const [before, after] = [randomChunk(10), randomChunk(10)]
    await store.put([before])
    const cache = new CachedContents({ ...shared, table: await newTable() })
    await cache.start()
    await store.put([after])
    const infos = await store.info([before.digest, after.digest])
    const isCached = await cache.find()
    expect(infos.map((info) => isCached(info!))).toEqual([true, false])
  })
})

test('a node with a full disk can read, list and get files from other nodes, but refuses to pin them', async () => {
  const other = await setUp()
  const bytes = chunks(200, 1)
  const cid = await other.put('/f', bytes)
  const { world, files, store } = await setUp()
  world.connect(other.store)
  store.put = () => Promise.reject(new DiskFullError('the disk is full'))
  const handle = await files.open(cid)
  expect(Buffer.concat(await collect(handle.stream())).equals(bytes)).toBe(true)
  handle.close()
  expect(await collect(files.list(cid))).toHaveLength(1)
  expect(await files.stat(cid)).toMatchObject({ sizeBytes: bytes.length, localBytes: 0 })
  const events = (await collect(files.fetch(cid))).filter(({ type }) => type !== 'progress')
  expect(events).toMatchObject([{ code: 'RESOURCE_EXHAUSTED' }, { type: 'summary' }])
  await expect(collect(files.pinAdd(cid))).rejects.toThrow('the disk is full')
})
