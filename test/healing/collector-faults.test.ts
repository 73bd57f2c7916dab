// @module-tag slow
/** Collections on real LevelDB stores, while a database or a disk fails. */
import { readdirSync, renameSync } from 'node:fs'
import { join } from 'node:path'
import { Level } from 'level'
import { expect, test, vi } from 'vitest'
import { DiskFullError, DpsError } from '../../src/base/index.js'
import { buildSegment, cidOf } from '../../src/content/index.js'
import { Collector } from '../../src/healing/index.js'
import type { LevelDb } from '../../src/leveldb/index.js'
import { type ChunkStore, type NewChunk, openMeta, References } from '../../src/store/index.js'
import { JoinedChunkStore } from '../../src/store/multi-disk/joined-chunk-store.js'
import { Roots } from '../../src/store/references/roots.js'
import { openStore } from '../store/level-support.js'
import { all, randomChunk } from '../support/chunk-store-suite.js'
import { cleanUp, tempDir } from '../support/temp.js'

const chunks = (count: number) => Array.from({ length: count }, () => randomChunk(20))
const cidsOf = (some: NewChunk[]) => some.map(({ digest }) => cidOf('chunk', digest))
const digestsOf = (some: NewChunk[]) => some.map(({ digest }) => digest)

async function disk(sequence = { next: 1 }) {
  const store = await openStore(tempDir(), { reserveBytes: 0, sequence })
  cleanUp(() => store.stop())
  return store
}

async function twoDisks() {
  const sequence = { next: 1 }
  const [first, second] = [await disk(sequence), await disk(sequence)]
  const store = new JoinedChunkStore(sequence, { next: () => 0 })
  for (const each of [first, second]) store.add({ store: each, takesNew: true })
  return { store, first, second }
}

async function world(store: ChunkStore, { path = tempDir(), isFull = false } = {}) {
  const meta = await openMeta(path)
  cleanUp(() => meta.close())
  const references = new References({ meta, store })
  await references.start()
  const collector = new Collector({ store, references, isNearlyFull: () => isFull })
  const gc = async (options?: { dryRun?: boolean; erases?: boolean }) =>
    (await all(collector.collect(options))).at(-1)
  return { meta, references, gc }
}

test('a failed recount is retried before anything is freed', async () => {
  const store = await disk()
  const { references, gc } = await world(store)
  const [kept, parts] = [chunks(5), chunks(2)]
  const file = await buildSegment(parts.map(({ digest }) => ({ digest, sizeBytes: 20 })))
  await store.put([...kept, ...parts, ...file.blocks])
  await references.place([...cidsOf(kept), file.cid])
  await gc()
  // Without the manifest, only a recount can release its chunks.
  await store.collect(
    (async function* () {
      yield* digestsOf(file.blocks)
    })(),
    { isGarbage: () => true },
  )
  await references.unplace([file.cid])
  const roots = vi.spyOn(Roots.prototype, 'allKeptRoots')
  cleanUp(() => roots.mockRestore())
  roots.mockImplementationOnce(async function* () {
    yield await Promise.reject(new Error('too many open files'))
  })
  await expect(gc()).rejects.toThrow('too many open files')
  await references.unreferenced.check(digestsOf(kept))
  expect(await gc()).toMatchObject({ chunks: parts.length })
  expect(await store.has(digestsOf(kept))).not.toContain(false)
})

/**
 * Returns a `meta/` with 600 rows in a sublevel. Ten of the first are in a table that is missing
 * until `mend` is called.
 */
async function metaWithHole(
  store: ChunkStore,
  sublevel: string,
  fill: (references: References, some: NewChunk[]) => Promise<unknown>,
) {
  const path = tempDir()
  const filled = await world(store, { path })
  const some = chunks(600)
  await store.put(some)
  await fill(filled.references, some)
  const rows = await filled.meta.iterator<Buffer, Buffer>({ keyEncoding: 'buffer' }).all()
  const at = rows.findIndex(([key]) => key.toString('latin1').startsWith(`!${sublevel}!`)) + 10
  const other = tempDir()
  const db = new Level<Buffer, Buffer>(other, { keyEncoding: 'buffer', valueEncoding: 'buffer' })
  for (const part of [rows.slice(0, at), rows.slice(at, at + 10), rows.slice(at + 10)]) {
    await db.batch(part.map(([key, value]) => ({ type: 'put', key, value })))
    await (db as unknown as LevelDb).compactRange(Buffer.from('~'), Buffer.from('~'))
  }
  await db.close()
  const it = await world(store, { path: other })
  const tables = readdirSync(other).filter((name) => name.endsWith('.ldb'))
  const [table, aside] = [join(other, tables.sort()[1]!), join(tempDir(), 'aside')]
  renameSync(table, aside)
  return { ...it, some, mend: () => renameSync(aside, table) }
}

test('roots whose count requests are in a table that cannot be opened are not freed', async () => {
  const store = await disk()
  const it = await metaWithHole(store, 'refs-work', (references, some) =>
    references.place(cidsOf(some)),
  )
  await expect(it.gc()).rejects.toThrow()
  it.mend()
  expect(await it.gc()).toMatchObject({ chunks: 0 })
  expect(await store.has(digestsOf(it.some))).not.toContain(false)
})

test('a page of incomplete objects has no gaps', async () => {
  const it = await metaWithHole(await disk(), 'incomplete', (references, some) =>
    references.incomplete.add(cidsOf(some)),
  )
  await expect(it.references.incomplete.list({ limit: 100 })).rejects.toThrow()
  it.mend()
  expect(await it.references.incomplete.list({ limit: 100 })).toHaveLength(100)
})

test('a purge on a full disk frees all parts of the garbage', async () => {
  const store = await disk()
  const { references, gc } = await world(store, { isFull: true })
  await store.put(chunks(1200))
  // Each page of 512 chunks counts as a whole part.
  const totals = references.unreferenced.totals.bind(references.unreferenced)
  references.unreferenced.totals = async () =>
    new Map([...(await totals())].map(([name, sum]) => [name, { ...sum, chunks: sum.chunks * 64 }]))
  expect(await gc({ erases: true })).toMatchObject({ chunks: 1200 })
})

test('garbage, and nothing else, is freed while meta/ rejects writes', async () => {
  const store = await disk()
  const { meta, references, gc } = await world(store)
  const [kept, released, leased] = [chunks(2), chunks(3), chunks(1)]
  await store.put([...kept, ...released, ...chunks(10)])
  await references.place(cidsOf([...kept, ...released]))
  const ended = await references.openLease({ ttlMs: 60_000, purpose: 'put' })
  await store.put(chunks(4), { lease: ended })
  await gc({ dryRun: true })
  await ended.release()
  await references.unplace(cidsOf(released))
  await references.settle()
  await store.put(chunks(1))
  const lease = await references.openLease({ ttlMs: 60_000, purpose: 'put' })
  await store.put(leased, { lease })
  const writes = (['_batch', '_put'] as const).map((name) =>
    vi
      .spyOn(meta as unknown as Record<typeof name, () => Promise<void>>, name)
      .mockRejectedValue(new DiskFullError('meta/ is full')),
  )
  expect(await gc()).toMatchObject({ chunks: 3 + 10 + 4 + 1 })
  expect(await store.has(digestsOf([...kept, ...leased]))).not.toContain(false)
  for (const write of writes) write.mockRestore()
  expect(await gc()).toMatchObject({ chunks: 0, leased: [{ chunks: 1 }] })
  expect((await references.unreferenced.totals()).size).toBe(1)
})

test('garbage collection fails if a full meta/ prevents it from counting a release', async () => {
  const store = await disk()
  const { meta, references, gc } = await world(store)
  const released = chunks(1)
  await store.put(released)
  await references.place(cidsOf(released))
  await gc()
  await references.unplace(cidsOf(released))
  vi.spyOn(meta as unknown as { _batch(): Promise<void> }, '_batch').mockRejectedValue(
    new DiskFullError('meta/ is full'),
  )
  await expect(gc()).rejects.toThrow('meta/ is full')
})

test('garbage on an unresponsive disk is freed later, without rereading the other disk in the meantime', async () => {
  const { store, first, second } = await twoDisks()
  const { references, gc } = await world(store)
  const [kept, released] = [chunks(50), chunks(3)]
  await second.put(released)
  await references.place(cidsOf(released))
  await gc()
  await references.unplace(cidsOf(released))
  await second.put(chunks(20))
  await first.put(kept)
  await references.place(cidsOf(kept))
  const end = store.nextSequence
  const full = new DiskFullError('the disk is full')
  const failing = [
    vi.spyOn(second, 'info').mockRejectedValue(full),
    vi.spyOn(second, 'listStored').mockImplementation(async function* () {
      yield await Promise.reject(full)
    }),
  ]
  expect(await gc()).toMatchObject({ chunks: 0 })
  const listed = vi.spyOn(first, 'listStored')
  await gc()
  const again = listed.mock.calls.filter(([{ from }]) => from < end)
  expect(again.map(([{ from, to }]) => to - from)).toEqual([1])
  for (const each of failing) each.mockRestore()
  expect(await gc()).toMatchObject({ chunks: 23 })
})

test('a purge fails while one disk is too full to free its chunks, but still erases the data on the others', async () => {
  const { store, first, second } = await twoDisks()
  const { gc } = await world(store)
  await first.put(chunks(1))
  await second.put(chunks(1))
  const full = vi.spyOn(first, 'collect').mockRejectedValue(new DiskFullError('full'))
  await expect(gc({ erases: true })).rejects.toThrow('some garbage could not be freed')
  expect([(await second.stats()).chunks, second.unerased()]).toEqual([0, undefined])
  full.mockRestore()
  expect(await gc({ erases: true })).toMatchObject({ chunks: 1 })
})

test('a purge fails if reclaiming one disk finds corruption, but still erases the data on the others', async () => {
  const { store, first, second } = await twoDisks()
  const { gc } = await world(store)
  for (const disk of [first, second]) await disk.put(chunks(1))
  vi.spyOn(first, 'reclaim').mockRejectedValue(new DpsError('DATA_LOSS', 'a volume is damaged'))
  await expect(gc({ erases: true })).rejects.toThrow('a volume is damaged')
  expect([first.unerased(), second.unerased()]).toEqual([expect.anything(), undefined])
})

test('a purge whose reclaim failed erases the same records at the next collection', async () => {
  const store = await disk()
  const { gc } = await world(store)
  await store.put(chunks(2))
  vi.spyOn(store, 'reclaim').mockRejectedValueOnce(new DiskFullError('full'))
  await expect(gc({ erases: true })).rejects.toThrow('full')
  expect(store.unerased()).toBeDefined()
  await gc()
  expect(store.unerased()).toBeUndefined()
})
