/** Collections read what has changed and not the store, and no garbage escapes them. */
import { describe, expect, test, vi } from 'vitest'
import { DAY_MS, DiskFullError, type Table } from '../../src/base/index.js'
import { buildSegment, cidOf, digestHex } from '../../src/content/index.js'
import { CachedContents, Collector, Scrubber, SpaceMeter } from '../../src/healing/index.js'
import { silentLog } from '../../src/observability/index.js'
import { type MetaDb, type NewChunk, openMeta, References } from '../../src/store/index.js'
import { MetaOnDisk, MetaRows } from '../sim/files/meta.js'
import { all, newChunk } from '../support/chunk-store-suite.js'
import { ManualTime } from '../support/manual-time.js'
import { MemoryChunkStore } from '../support/memory-chunk-store.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'

const CHUNK_BYTES = 20
const EMPTY_STATE = { get: () => undefined, range: async function* () {} }

let made = 0
const chunks = (count: number) =>
  Array.from({ length: count }, () => newChunk(Buffer.from(`${made++}`.padEnd(CHUNK_BYTES))))
const cidOfChunk = ({ digest }: NewChunk) => cidOf('chunk', digest)

/** A file of three chunks and a manifest. */
async function file() {
  const parts = chunks(3)
  const refs = parts.map(({ digest }) => ({ digest, sizeBytes: CHUNK_BYTES }))
  const { cid, blocks } = await buildSegment(refs)
  return { cid, blocks: [...parts, ...blocks] }
}

/** Counts the rows that are read, and fails writes on request. */
class Rows extends MetaRows {
  reads = 0
  writesLeft = Number.POSITIVE_INFINITY
  failure = new Error('the process has ended')

  constructor() {
    super()
    const get = this.rows.get.bind(this.rows)
    // An iterator of this database gets all rows of its range at once, unlike one of LevelDB.
    let isListing = false
    this.rows.get = (key) => {
      if (!isListing) this.reads++
      return get(key)
    }
    this.listing = (work) => {
      isListing = true
      const result = work()
      isListing = false
      return result
    }
  }

  readonly listing: <T>(work: () => T) => T
}

class Meta extends MetaOnDisk {
  readonly #rows: Rows

  constructor(rows: Rows) {
    const pass = async () => {}
    super(rows, { check: pass, disk: pass } as never)
    this.#rows = rows
  }

  override _iterator(...range: Parameters<MetaOnDisk['_iterator']>) {
    const iterator = this.#rows.listing(() => super._iterator(...range))
    const next = iterator._next.bind(iterator)
    iterator._next = () => {
      this.#rows.reads++
      return next()
    }
    return iterator
  }

  override async _batch(...batch: Parameters<MetaOnDisk['_batch']>) {
    if (this.#rows.writesLeft-- <= 0) throw this.#rows.failure
    return super._batch(...batch)
  }
}

/**
 * A store that counts the chunks that are looked at, and that has a second disk which can be away.
 */
class Store extends MemoryChunkStore {
  reads = 0
  away = new Set<string>()

  #isHere = ({ digest }: { digest: Uint8Array }) => !this.away.has(digestHex(digest))

  override async info(digests: readonly Uint8Array[]) {
    this.reads += digests.length
    return (await super.info(digests)).map((info) =>
      info && this.#isHere(info) ? info : undefined,
    )
  }

  override get(digest: Uint8Array) {
    this.reads++
    return super.get(digest)
  }

  override async *list(options = {}) {
    for await (const info of super.list(options)) {
      this.reads++
      yield info
    }
  }

  override async *listStored(range: { from: number; to: number }) {
    for await (const info of super.listStored(range)) {
      this.reads++
      if (this.#isHere(info)) yield info
    }
  }
}

async function world({ cacheBytesMax = 0 } = {}) {
  const rows = new Rows()
  const time = new ManualTime()
  const clock = { ...time.clock, now: () => Date.UTC(2030, 0) + time.nowMs }
  const disk = { store: new Store() }
  const start = async () => {
    const { store } = disk
    const meta = new Meta(rows) as unknown as MetaDb
    await meta.open()
    const hasAllDisks = () => store.away.size === 0
    const references = new References({ meta, store, clock, hasAllDisks })
    await references.start()
    const table = meta.sublevel('t', { valueEncoding: 'view' }) as unknown as Table
    const metadata = { read: async () => EMPTY_STATE, onApplied: () => () => {} } as never
    const cache = new CachedContents({ metadata, store, references, table, clock })
    await cache.start()
    const shared = { store, references, cache }
    const collector = new Collector({ ...shared, time }, { intervalMs: 1000, cacheBytesMax })
    cleanUp(() => collector.stop())
    const folders = async () => ({ chunks: 0, history: 0, ballast: 0, other: 0 })
    const ofMeter = { metadata, collector, table, clock, folders, hasEnded: () => false }
    const meter = new SpaceMeter({ ...shared, ...ofMeter, changes: () => 0 }, { peerId: 'a' })
    return { ...shared, meta, table, collector, meter }
  }
  const it = {
    ...(await start()),
    rows,
    disk,
    time,
    clock,
    /** A new process, without an end of the old one. */
    restart: async () => void Object.assign(it, await start()),
    gc: async () => (await all(it.collector.collect())).at(-1),
    /** One run in the background. */
    async trim() {
      if (time.pending === 0) await it.collector.start()
      time.goTo(time.nowMs + 5 * 60_000)
      await eventually('the collector rests', () => time.pending === 1, { everyMs: 1 })
    },
    async readsOf(work: () => Promise<unknown>) {
      const before = rows.reads + disk.store.reads
      await work()
      return rows.reads + disk.store.reads - before
    },
    stored: async () => (await disk.store.stats()).chunks,
  }
  return it
}

type World = Awaited<ReturnType<typeof world>>

/** Adds so many placements, pins, pins that expire, leased chunks and cached contents. */
async function fill(it: World, count: number) {
  const put = async () => {
    const some = chunks(count)
    await it.store.put(some)
    return some.map(cidOfChunk)
  }
  await it.references.place(await put())
  for (const cid of await put()) await it.references.pin(cid)
  for (const cid of await put()) await it.references.pin(cid, { ttlMs: DAY_MS })
  for (const cid of await put()) await it.cache.note(cid)
  await it.references.share(await put())
  const lease = await it.references.openLease({ ttlMs: DAY_MS, purpose: 'publish' })
  await put()
  await lease.suspend()
}

test('freeing a file, eviction, startup and status read no more in a large store than in a small one', async () => {
  const readsWith = async (count: number) => {
    const it = await world({ cacheBytesMax: 2 * count * CHUNK_BYTES })
    const { cid, blocks } = await file()
    await it.store.put(blocks)
    await it.references.place([cid])
    await fill(it, count)
    await it.trim()
    const free = await it.readsOf(async () => {
      await it.references.unplace([cid])
      await it.trim()
    })
    expect(await it.stored()).toBe(6 * count)
    const evict = await it.readsOf(async () => {
      const read = chunks(2)
      for (const chunk of read) await it.cache.note(cidOfChunk(chunk))
      await it.store.put(read)
      await it.trim()
    })
    expect(await it.stored()).toBe(6 * count)
    const status = await it.readsOf(async () => {
      await it.restart()
      expect(await it.references.countKeptRoots()).toBe(3 * count)
      const bytes = count * CHUNK_BYTES
      const space = { filesBytes: 3 * bytes, cacheBytes: 2 * bytes, uploadsBytes: bytes }
      expect(await it.meter.measure()).toMatchObject({ ...space, garbageBytes: 0 })
    })
    return { free, evict, status }
  }
  expect(await readsWith(150)).toEqual(await readsWith(5))
})

test('a long-lived lease does not make collections reread what it covers', async () => {
  const readsWith = async (count: number) => {
    const it = await world()
    const lease = await it.references.openLease({ ttlMs: DAY_MS, purpose: 'put', isVolatile: true })
    await it.store.put(chunks(count), { lease })
    await it.gc()
    const reads = await it.readsOf(it.gc)
    expect(await it.gc()).toMatchObject({ chunks: 0, leased: [{ chunks: count }] })
    await it.restart()
    expect(await it.gc()).toMatchObject({ chunks: count, leased: [] })
    return reads
  }
  expect(await readsWith(600)).toBe(await readsWith(1))
})

test('a cached chunk that gains a reference leaves the cache, and becomes garbage when it is released', async () => {
  const it = await world()
  const { cid, blocks } = await file()
  await it.cache.note(cid)
  await it.store.put(blocks)
  await it.trim()
  const { bytes } = await it.store.stats()
  expect(await it.stored()).toBe(blocks.length)
  expect(await it.meter.measure()).toMatchObject({ cacheBytes: bytes })
  await it.references.pin(cid)
  expect(await it.meter.measure()).toMatchObject({ filesBytes: bytes, cacheBytes: 0 })
  await it.references.unpin(cid)
  await it.trim()
  expect(await it.stored()).toBe(0)
})

test('an object shared under a long lease counts as cache once the lease is released', async () => {
  const it = await world()
  const { cid, blocks } = await file()
  const lease = await it.references.openLease({ ttlMs: DAY_MS, purpose: 'publish' })
  await it.store.put(blocks, { lease })
  await it.trim()
  await it.references.share([cid])
  await it.trim()
  await lease.release()
  await it.trim()
  expect(await it.stored()).toBe(blocks.length)
})

test('eviction frees the oldest chunks, and stops sharing them', async () => {
  const it = await world({ cacheBytesMax: 2 * CHUNK_BYTES })
  const read = chunks(3)
  await it.store.put(read)
  await it.references.share(read.map(cidOfChunk))
  await it.trim()
  expect(await it.store.has(read.map(({ digest }) => digest))).toEqual([false, true, true])
  const isShared = await Promise.all(
    read.map((each) => it.references.isPublicRoot(cidOfChunk(each))),
  )
  expect(isShared).toEqual([false, true, true])
})

test('eviction removes a whole object with its first block, so that no chunk outlives its record', async () => {
  const [old, recent] = [await file(), await file()]
  const bytes = [...old.blocks, ...recent.blocks].reduce((sum, each) => sum + each.bytes.length, 0)
  const it = await world({ cacheBytesMax: bytes - 1 })
  for (const { cid, blocks } of [old, recent]) {
    await it.cache.note(cid)
    // A read fetches the manifest first.
    await it.store.put(blocks.toReversed())
  }
  await it.trim()
  expect(await it.store.has(old.blocks.map(({ digest }) => digest))).not.toContain(true)
  expect(await it.stored()).toBe(recent.blocks.length)
})

describe('no garbage is left, and no file is lost,', () => {
  test.each(['crash', 'power cut', 'full disk'])('after a %s at any write', async (fault) => {
    for (let writes = 0, isDone = false; !isDone; writes++) {
      const it = await world()
      const [kept, removed, failed] = [await file(), await file(), await file()]
      await it.store.put([...kept.blocks, ...removed.blocks])
      await it.references.place([kept.cid, removed.cid])
      await it.gc()
      await it.references.unplace([removed.cid])
      const lease = await it.references.openLease({ ttlMs: 1, purpose: 'put', isVolatile: true })
      await it.store.put(failed.blocks, { lease })
      it.rows.writesLeft = writes
      if (fault === 'full disk') it.rows.failure = new DiskFullError('meta/ is full')
      const work = async () => {
        await it.gc()
        await lease.release()
        await it.gc()
      }
      await work().catch((error) => {
        if (it.rows.writesLeft >= 0) throw error
      })
      isDone = it.rows.writesLeft >= 0
      it.rows.writesLeft = Number.POSITIVE_INFINITY
      if (fault === 'power cut') it.rows.cutPower()
      await it.restart()
      await it.gc()
      expect(await it.stored(), `${writes} writes`).toBe(kept.blocks.length)
      expect(await it.references.unreferenced.totals()).toEqual(new Map())
    }
  })

  test('when a disk was offline, without scanning the whole store', async () => {
    const it = await world()
    const [old, removed, failed] = [chunks(300), chunks(1), chunks(1)]
    await it.store.put([...old, ...removed])
    await it.references.place([...old, ...removed].map(cidOfChunk))
    await it.gc()
    await it.store.put(failed)
    await it.references.unplace(removed.map(cidOfChunk))
    it.store.away = new Set([...removed, ...failed].map(({ digest }) => digestHex(digest)))
    vi.spyOn(it.store, 'stats').mockResolvedValue({ ...(await it.store.stats()), chunks: 300 })
    expect(await it.gc()).toMatchObject({ chunks: 0 })
    await it.restart()
    it.store.away.clear()
    vi.mocked(it.store.stats).mockRestore()
    expect(await it.readsOf(it.gc)).toBeLessThan(100)
    expect(await it.stored()).toBe(300)
  })

  test('when the disk was restored from a backup', async () => {
    const it = await world()
    const [freed, later] = [chunks(1), chunks(5)]
    await it.store.put([...freed, ...later])
    await it.references.place(later.map(cidOfChunk))
    await it.gc()
    it.disk.store = new Store()
    await it.disk.store.put(freed)
    await it.restart()
    expect(await it.gc()).toMatchObject({ chunks: 1 })
  })

  test('when a rebuilt index lists freed records again', async () => {
    const it = await world()
    const [freed, kept] = [chunks(1), chunks(5)]
    await it.store.put([...freed, ...kept])
    await it.references.place(kept.map(cidOfChunk))
    await it.gc()
    it.disk.store = new Store()
    await it.disk.store.put([...freed, ...kept])
    await it.restart()
    expect(await it.gc()).toMatchObject({ chunks: 1 })
  })

  test('when the queue lists a chunk that is still needed', async () => {
    const it = await world()
    const { cid, blocks } = await file()
    await it.store.put(blocks)
    await it.meter.measure()
    await it.references.pin(cid)
    await it.references.settle()
    await it.meta.sublevel('unreferenced-queue').clear()
    expect(await it.gc()).toMatchObject({ chunks: 0 })
  })
})

test('a full disk frees a lot of garbage in batches, so that the groups stay small', {
  tags: 'slow',
}, async () => {
  const store = new MemoryChunkStore()
  const meta = await openMeta(tempDir())
  cleanUp(() => meta.close())
  const references = new References({ meta, store })
  await references.start()
  await store.put(chunks(33_000))
  const reclaim = vi.spyOn(store, 'reclaim')
  const sort = vi.spyOn(references.unreferenced, 'sort')
  const collector = new Collector({ store, references, isNearlyFull: () => true })
  expect((await all(collector.collect())).at(-1)).toMatchObject({ chunks: 33_000 })
  // A reclaim between the parts would copy the garbage of the later ones out of the sweep's reach.
  expect(reclaim).toHaveBeenCalledTimes(1)
  expect(sort).toHaveBeenCalledTimes(2)
})

test('scrubbing finds garbage that the queue has missed, and corrects the counters', async () => {
  const it = await world()
  const { references, store, meta, time } = it
  const [kept, missed] = [chunks(3), chunks(2)]
  await store.put([...kept, ...missed])
  await references.place([...kept, ...missed].map(cidOfChunk))
  await references.pin(cidOfChunk(kept[0]!))
  await it.gc()
  await references.unplace(missed.map(cidOfChunk))
  await references.settle()
  await meta.sublevel('unreferenced-queue').clear()
  await meta.sublevel('refs-flags').put('files', '77')
  await meta.sublevel('unreferenced-totals').put('cache', '{"chunks":1,"bytes":7}')
  expect(await it.gc()).toMatchObject({ chunks: 0 })
  const scrubber = new Scrubber(
    {
      ...it,
      verifier: undefined as never,
      timers: time.timers,
      log: silentLog,
      findGarbage: (digests) => references.unreferenced.check(digests),
      recount: async () => {
        await references.recountKeptRoots()
        await references.unreferenced.recount()
      },
    },
    { periodMs: DAY_MS },
  )
  cleanUp(() => scrubber.stop())
  await scrubber.start()
  await eventually('a pass has ended', () => {
    time.goTo(time.nowMs + DAY_MS / 4)
    return scrubber.status().lastEndedMs !== undefined
  })
  await scrubber.stop()
  expect(await references.countKeptRoots()).toBe(3)
  expect(await it.meter.measure()).toMatchObject({ cacheBytes: 0, garbageBytes: 2 * CHUNK_BYTES })
  expect(await it.gc()).toMatchObject({ chunks: 2 })
})
