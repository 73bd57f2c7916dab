// @module-tag slow
/** A chunk index with a damaged table. LevelDB checks no checksum, so it reports nothing. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test, vi } from 'vitest'
import type { Digest } from '../../src/content/index.js'
import type { LevelDb } from '../../src/leveldb/index.js'
import { liveTables } from '../../src/leveldb/manifest.js'
import { scanLevel } from '../../src/leveldb/scan.js'
import { ChunkIndex } from '../../src/store/chunks/chunk-index.js'
import { ChunkLog } from '../../src/store/chunks/chunk-log.js'
import { NEWEST_KEY, sumKey } from '../../src/store/chunks/keys.js'
import type { LevelChunkStore, NewChunk } from '../../src/store/index.js'
import { all, each, newChunk, randomChunk } from '../support/chunk-store-suite.js'
import { cleanUp, tempDir } from '../support/temp.js'
import { openStore, withLevel } from './level-support.js'

const CHUNKS = Array.from({ length: 12 }, (_, i) => newChunk(Buffer.alloc(100 + i, i)))
const [HIT, ...OTHERS] = CHUNKS as [NewChunk, ...NewChunk[]]
const NO_PAUSE = { pace: async () => {} }

/**
 * `end` is where the digest of {@link HIT} ends. LevelDB's tag of 8 bytes follows, and then the
 * location.
 */
const flip = (distance: number) => (table: Buffer, end: number) => {
  table[end + distance]! ^= 1
}
const DAMAGE = {
  key: flip(-1),
  'type of the row': flip(0),
  sequence: flip(8 + 7),
  region: flip(8 + 2),
  size: flip(8 + 12),
  checksum: flip(8 + 16),
  /** Also hides the counts. The block's number of restart points is then 0, so it looks empty. */
  block(table: Buffer) {
    const footer = table.subarray(-48)
    table.fill(0, 0, (footer[0]! & 127) + 128 * footer[1]! - 5)
  },
}

async function open(path: string) {
  const store = await openStore(path)
  cleanUp(() => store.stop())
  return store
}

async function damagedDisk(damage: keyof typeof DAMAGE) {
  const path = tempDir()
  const store = await open(path)
  await store.put(CHUNKS)
  await store.stop()
  const file = join(path, 'index', (await liveTables(join(path, 'index')))[0]!.name)
  const table = readFileSync(file)
  const tail = HIT.digest.subarray(-16)
  expect(table.includes(Buffer.from(tail))).toBe(true)
  DAMAGE[damage](table, table.indexOf(tail) + tail.length)
  writeFileSync(file, table)
  return path
}

const free = (store: LevelChunkStore, digests: Digest[], erases = false) =>
  store.collect(each(digests), { isGarbage: () => true, erases })

/** Makes a reclaim clear the region of this chunk. */
async function erase(store: LevelChunkStore, { digest }: NewChunk) {
  expect(await free(store, [digest], true)).toMatchObject({ chunks: 1 })
  await store.reclaim()
  expect(store.unerased()).toBeUndefined()
}

async function clearOpenRegion(store: LevelChunkStore) {
  const chunk = randomChunk(100)
  await store.put([chunk])
  await erase(store, chunk)
}

async function expectAll(store: LevelChunkStore) {
  for (const { digest, bytes } of CHUNKS) {
    expect(Buffer.from((await store.get(digest))?.bytes ?? [])).toEqual(Buffer.from(bytes))
  }
}

const KINDS = Object.keys(DAMAGE) as (keyof typeof DAMAGE)[]

const MERGED_KINDS = KINDS.filter((kind) => kind !== 'block')

/**
 * LevelDB rewrites the table with valid checksums, so that only the index's own checks can find the
 * damage.
 */
async function mergedDisk(damage: keyof typeof DAMAGE) {
  const path = await damagedDisk(damage)
  await withLevel(join(path, 'index'), async (db) => {
    await db.del(Uint8Array.of(0xff))
    await (db as LevelDb).compactRange(Uint8Array.of(0), Buffer.alloc(9, 0xff))
  })
  expect((await scanLevel(join(path, 'index'), { readsTables: true })).faults).toEqual([])
  return path
}

test.each(KINDS)('damaged index: is rebuilt at startup: %s', async (damage) => {
  await expectAll(await open(await damagedDisk(damage)))
})

test.each(MERGED_KINDS)(
  'damaged index: a reclaim keeps and finds the record: %s',
  async (damage) => {
    const store = await open(await mergedDisk(damage))
    // A collection frees an entry with a wrong key, because nothing refers to it.
    const listed = (await all(store.list())).map(({ digest }) => digest)
    const isKnown = (digest: Digest) => CHUNKS.some((it) => Buffer.compare(it.digest, digest) === 0)
    await free(
      store,
      listed.filter((digest) => !isKnown(digest)),
    )
    await clearOpenRegion(store)
    await expectAll(store)
  },
)

test('damaged index: the dead byte count reveals a hidden entry in a region without a checksum', async () => {
  const path = await mergedDisk('type of the row')
  await withLevel(join(path, 'index'), (db) => db.del(sumKey(0)))
  const store = await open(path)
  await clearOpenRegion(store)
  await expectAll(store)
})

test('damaged index: a wrong latest sequence number does not move the end of the log', async () => {
  const path = tempDir()
  await (await open(path)).stop()
  await withLevel(join(path, 'index'), (db) => db.put(NEWEST_KEY, Buffer.alloc(8, 1)))
  expect((await open(path)).nextSequence).toBe(1)
})

test('a repaired region lists no record that the next start will clear', async () => {
  const store = await open(tempDir())
  await store.put([HIT])
  const spy = vi.spyOn(ChunkLog.prototype, 'clear').mockRejectedValueOnce(new Error('aborted'))
  cleanUp(() => spy.mockRestore())
  await expect(erase(store, HIT)).rejects.toThrow('aborted')
  const recount = vi.spyOn(ChunkIndex.prototype, 'recount')
  cleanUp(() => recount.mockRestore())
  recount.mockResolvedValueOnce({ wereTotalsWrong: false, doubted: [0] })
  await store.recount(NO_PAUSE)
  expect(await store.has([HIT.digest])).toEqual([false])
})

test.each(MERGED_KINDS)(
  'damaged index: scrubbing finds the record, even after LevelDB has rewritten the table: %s',
  async (damage) => {
    const store = await open(await mergedDisk(damage))
    expect(await store.recount(NO_PAUSE)).toBe(true)
    await expectAll(store)
  },
)

test.each([true, false])(
  'an intact index does not resurrect freed records; with checksums: %s',
  async (has) => {
    const path = tempDir()
    const first = await open(path)
    await first.put(CHUNKS)
    await first.stop()
    if (!has) await withLevel(join(path, 'index'), (db) => db.del(sumKey(0)))
    const reset = vi.spyOn(ChunkIndex.prototype, 'reset')
    cleanUp(() => reset.mockRestore())
    const store = await open(path)
    for (const { digest } of OTHERS.slice(0, 3)) await store.quarantine(digest, 'a test')
    await store.put([OTHERS[0]!])
    await free(store, [HIT.digest])
    expect(await store.recount(NO_PAUSE)).toBe(false)
    await clearOpenRegion(store)
    // Now the region has only quarantined records.
    await erase(store, OTHERS[1]!)
    expect(await store.recount(NO_PAUSE)).toBe(false)
    expect(await store.has([HIT.digest])).toEqual([false])
    expect(reset).not.toHaveBeenCalled()
  },
)
