// @module-tag full
/** A disk whose chunks are in many volumes. */
import { appendFile, cp, readdir, rename, rm, stat, truncate } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { Level } from 'level'
import { expect, test, vi } from 'vitest'
import { DpsError } from '../../src/base/index.js'
import type { LevelDb } from '../../src/leveldb/index.js'
import { ChunkIndex } from '../../src/store/chunks/chunk-index.js'
import { ChunkLog } from '../../src/store/chunks/chunk-log.js'
import { encodeCounts, regionKey, TOTALS_KEY } from '../../src/store/chunks/keys.js'
import { DiskSpace } from '../../src/store/data-dir/disk-space.js'
import type { LevelChunkStore, LevelChunkStoreInit, NewChunk } from '../../src/store/index.js'
import { all, each, newChunk, randomChunk } from '../support/chunk-store-suite.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'
import { OWNER, openDisks } from './disks-support.js'
import {
  breakVolume,
  hasBytes,
  lastVolume,
  openStore,
  volumesOf,
  withLevel,
} from './level-support.js'

const MIB = 2 ** 20
const LAYOUT = { volumeBytes: MIB, tableBytes: 2 ** 17 }
const NO_PAUSE = { pace: async () => {} }

async function open(path: string, init: Partial<LevelChunkStoreInit> = {}) {
  const store = await openStore(path, { layout: LAYOUT, ...init })
  cleanUp(() => store.stop())
  return store
}

/** A stopped disk with five volumes, and chunks of many sizes. Some compress well. */
async function filledDisk(path = tempDir()) {
  const sizes = [0, 9, 700, 4090, 4096, 20_000, 140_000]
  const chunks = Array.from({ length: 200 }, (_, i) => {
    if (i % 10 === 9) return newChunk(Buffer.alloc(5000, `text ${i}`))
    return randomChunk(sizes[i % sizes.length]! + i)
  })
  const store = await open(path)
  await Promise.all(chunks.map((chunk) => store.put([chunk])))
  await store.stop()
  expect(volumesOf(path)).toHaveLength(5)
  return { path, chunks }
}

/** The chunks that can't be read, or have other bytes. */
async function unreadable(store: LevelChunkStore, chunks: readonly NewChunk[]) {
  const got = await Promise.all(
    chunks.map(({ digest }) => store.get(digest).catch(() => undefined)),
  )
  return chunks.filter(({ bytes }, i) => !got[i] || Buffer.compare(got[i].bytes, bytes) !== 0)
}

/** Names, sizes and times of all files in these folders. */
async function filesOf(folders: readonly string[]): Promise<string[]> {
  const files: string[] = []
  for (const folder of folders) {
    for (const name of await readdir(folder)) {
      const { size, mtimeMs } = await stat(join(folder, name))
      files.push(`${size} ${folder} ${name} ${mtimeMs}`)
    }
  }
  return files
}

const free = (store: LevelChunkStore, chunks: readonly NewChunk[], erases = false) =>
  store.collect(each(chunks.map(({ digest }) => digest)), { isGarbage: () => true, erases })

test('volumes: startup, reads and new chunks write nothing to older volumes', async () => {
  const { path, chunks } = await filledDisk()
  const earlier = volumesOf(path).slice(0, -1)
  const before = await filesOf(earlier)
  const store = await open(path)
  expect(await unreadable(store, chunks)).toEqual([])
  await store.put([randomChunk()])
  await store.stats()
  await store.reclaim()
  await store.stop()
  expect(await filesOf(earlier)).toEqual(before)
})

test('volumes: their size can change across restarts', async () => {
  const { path, chunks } = await filledDisk()
  for (const volumeBytes of [8 * MIB, 100_000, 3 * MIB]) {
    const store = await open(path, { layout: { ...LAYOUT, volumeBytes } })
    for (let i = 0; i < 10; i++) await store.put([chunks[chunks.push(randomChunk(90_000)) - 1]!])
    expect(await unreadable(store, chunks)).toEqual([])
    await store.stop()
  }
  await rm(join(path, 'index'), { recursive: true })
  expect(await unreadable(await open(path), chunks)).toEqual([])
})

test('volumes: an interrupted index rebuild resumes after the last completed volume', async () => {
  const { path, chunks } = await filledDisk()
  await rm(join(path, 'index'), { recursive: true })
  const { keysFrom } = ChunkLog.prototype
  const spy = vi.spyOn(ChunkLog.prototype, 'keysFrom')
  cleanUp(() => spy.mockRestore())
  spy.mockImplementationOnce(keysFrom).mockImplementationOnce(() => {
    throw new Error('interrupted')
  })
  await expect(open(path)).rejects.toThrow('interrupted')
  spy.mockClear()
  expect(await unreadable(await open(path), chunks)).toEqual([])
  expect(spy.mock.calls[0]![0]).toBe(Number(basename(volumesOf(path)[1]!)))
})

test('volumes: used bytes match the file sizes', async () => {
  const { path } = await filledDisk()
  const store = await open(path)
  const sizes = (await filesOf(volumesOf(path))).map((line) => Number.parseInt(line, 10))
  expect(await store.volumeBytes()).toBe(sizes.reduce((sum, each) => sum + each))
})

test('volumes: those without live records are deleted while reads continue', async () => {
  const { path, chunks } = await filledDisk()
  const store = await open(path)
  const kept = chunks.filter((_, i) => i % 50 < 7)
  await free(
    store,
    chunks.filter((chunk) => !kept.includes(chunk)),
  )
  const old = volumesOf(path)
  let isDone = false
  const reclaimed = store.reclaim().finally(() => {
    isDone = true
  })
  while (!isDone) expect(await unreadable(store, kept)).toEqual([])
  expect((await reclaimed).reclaimedBytes).toBeGreaterThan(3 * MIB)
  expect(volumesOf(path).filter((volume) => old.includes(volume))).toEqual([])
  expect(await unreadable(store, kept)).toEqual([])
  expect(await all(store.corruptChunks())).toEqual([])
  expect(await store.recount(NO_PAUSE), 'the counts are right').toBe(false)
})

test('volumes: a volume with a quarantined record is kept', async () => {
  const { path, chunks } = await filledDisk()
  const store = await open(path)
  const [first, ...others] = chunks.slice(1)
  await store.quarantine(first!.digest, 'a test')
  await free(store, others, true)
  await store.reclaim()
  expect(await store.volumeBytes()).toBeLessThan(100_000)
  expect(await unreadable(store, [first!, chunks[0]!])).toEqual([])
})

for (const [which, at] of [
  ['an earlier', 1],
  ['the last', -1],
] as const) {
  test(`volumes: ${which} one that can't be repaired yet affects only its own chunks`, async () => {
    const { path, chunks } = await filledDisk()
    const volume = volumesOf(path).at(at)!
    const allowRepair = breakVolume(volume)
    const tables = async () => (await filesOf([volume])).filter((line) => /\.(ldb|log) /.test(line))
    const before = await tables()
    let store = await open(path)
    const lost = await unreadable(store, chunks)
    expect(lost.length).toBeGreaterThan(5)
    expect(lost.length).toBeLessThan(60)
    await expect(store.get(lost[0]!.digest)).rejects.toMatchObject({
      code: 'DATA_LOSS',
      hint: expect.stringContaining('verify --repair'),
    })
    await store.stop()

    // The damage is remembered, and also a new index doesn't make the volume look empty.
    store = await open(path)
    expect(store.corruptVolumes()).toMatchObject([{ message: expect.stringContaining(volume) }])
    expect(await store.has([lost[0]!.digest])).toEqual([false])
    expect(await store.put([lost[0]!])).toEqual([{ stored: true }])
    await store.stop()
    await rm(join(path, 'index'), { recursive: true })
    store = await open(path)
    const isLost = (chunk: NewChunk) => lost.includes(chunk)
    const erased = chunks.splice(
      chunks.findIndex((chunk) => !isLost(chunk)),
      1,
    )
    await free(store, erased, true)
    await store.reclaim()
    expect(store.unerased(), 'the damaged volume never had it').toBeUndefined()
    expect(await unreadable(store, chunks)).toEqual(lost.slice(1))
    await store.stop()
    expect(await tables()).toEqual(before)

    allowRepair()
    store = await open(path)
    expect(store.corruptVolumes()).toEqual([])
    expect(await unreadable(store, chunks)).toEqual([])
  })
}

/**
 * Changes the last byte of one table, so that LevelDB refuses it. @param at its place among those
 * of the volume
 */
async function spoilTable(volume: string, at: number): Promise<void> {
  const name = (await readdir(volume))
    .filter((each) => each.endsWith('.ldb'))
    .sort()
    .at(at)!
  const table = join(volume, name)
  await truncate(table, (await stat(table)).size - 1)
  await appendFile(table, 'x')
}

test('volumes: a table that LevelDB skips in a long listing is not mistaken for garbage', async () => {
  const path = tempDir()
  let store = await open(path)
  const chunks = Array.from({ length: 6000 }, () => randomChunk(200))
  for (let at = 0; at < chunks.length; at += 100) await store.put(chunks.slice(at, at + 100))
  await store.stop()
  await spoilTable(volumesOf(path)[0]!, 1)
  store = await open(path)
  const [crashed, { clear }] = [tempDir(), ChunkLog.prototype]
  const spy = vi.spyOn(ChunkLog.prototype, 'clear')
  cleanUp(() => spy.mockRestore())
  spy.mockImplementationOnce(async function (this: ChunkLog, ...args) {
    await cp(join(path, 'index'), crashed, { recursive: true })
    return clear.apply(this, args)
  })
  await free(store, chunks.splice(0, 1), true)
  await store.reclaim()
  expect(store.unerased()).toBeUndefined()
  expect(await unreadable(store, chunks)).toEqual([])
  await store.stop()
  // As after a crash while the range was cleared.
  await rm(join(path, 'index'), { recursive: true })
  await rename(crashed, join(path, 'index'))
  await (await open(path)).stop()
  expect(await unreadable(await open(path), chunks)).toEqual([])
})

test('volumes: records that were being cleared are not reindexed', async () => {
  const { path, chunks } = await filledDisk()
  let store = await open(path)
  await free(store, chunks)
  const spy = vi.spyOn(ChunkLog.prototype, 'clear')
  cleanUp(() => spy.mockRestore())
  spy.mockImplementationOnce(async function (this: ChunkLog) {
    throw this.volumes.of(0)!.noteFailure(new DpsError('DATA_LOSS', 'it passes'))
  })
  await expect(store.reclaim()).rejects.toThrow('it passes')
  await store.stop()
  store = await open(path)
  expect(await all(store.list())).toEqual([])
})

test('volumes: the chunks of an abandoned volume are absent', async () => {
  const { path, chunks } = await filledDisk()
  await rm(volumesOf(path)[1]!, { recursive: true })
  const store = await open(path, { repair: true })
  const has = await store.has(chunks.map(({ digest }) => digest))
  expect([store.corruptVolumes(), has.includes(false)]).toEqual([[], true])
  expect(await unreadable(store, chunks)).toEqual(chunks.filter((_, i) => !has[i]))
})

test('a reclaim does not delete records hidden by a corrupt index filter', async () => {
  const { path, chunks } = await filledDisk()
  let store = await open(path)
  await free(store, chunks.splice(0, 1), true)
  const spy = vi.spyOn(ChunkIndex.prototype, 'find').mockResolvedValueOnce([])
  cleanUp(() => spy.mockRestore())
  await store.reclaim()
  await store.stop()
  store = await open(path)
  expect(await unreadable(store, chunks)).toEqual([])
})

test('volumes: a missing volume is detected, and an offline disk is not reported as corrupt', async () => {
  const { path, chunks } = await filledDisk()
  const [volume, aside] = [volumesOf(path)[1]!, join(tempDir(), 'aside')]
  await rename(volume, aside)
  let store = await open(path)
  expect(store.corruptVolumes()).toMatchObject([{ message: `${volume} is missing` }])
  expect(await store.has(chunks.map(({ digest }) => digest))).toContain(false)
  await store.stop()
  await rename(aside, volume)
  store = await open(path)
  await rename(path, aside)
  await expect(store.get(chunks[1]!.digest)).rejects.toMatchObject({ code: 'UNAVAILABLE' })
  await rename(aside, path)
  expect([await unreadable(store, chunks), store.corruptVolumes()]).toEqual([[], []])
})

test('volumes: a disk with a corrupt volume is not erased, even if its index is missing those chunks', async () => {
  const root = tempDir()
  const { path } = await filledDisk(join(root, 'disk'))
  breakVolume(volumesOf(path)[1]!)
  await rm(join(path, 'index'), { recursive: true })
  const disks = await openDisks(root)
  await disks.add(tempDir(), OWNER)
  await expect(all(disks.retire(path))).rejects.toThrow('was not erased')
})

test('volumes: retire does not count a copy in a corrupt volume, even if it is readable', async () => {
  const [root, other, chunk] = [tempDir(), tempDir(), randomChunk(20_000)]
  let disks = await openDisks(root)
  await disks.chunks.put([chunk])
  await disks.add(other, OWNER)
  await disks.stop()
  // Each start writes the chunks of the run before into a table.
  for (const chunks of [[chunk], [randomChunk(20_000)], []]) {
    const store = await open(other)
    await store.put(chunks)
    await store.stop()
  }
  const tables = (await readdir(lastVolume(other))).filter((name) => name.endsWith('.ldb'))
  await rm(join(lastVolume(other), tables.sort().at(-1)!))
  disks = await openDisks(root)
  await all(disks.retire(join(root, 'disk')))
  expect(await disks.chunks.has([chunk.digest])).toEqual([true])
})

test('volumes: a corrupt volume is reported as a loss, so that its chunks are fetched', async () => {
  const root = tempDir()
  const { path } = await filledDisk(join(root, 'disk'))
  breakVolume(lastVolume(path))
  const disks = await openDisks(root, undefined, { checkMs: 10 })
  expect(disks.facts()).toMatchObject([{ code: 'volume-corrupt' }])
  expect(disks.areLossesReported).toBe(false)
  const onLost = vi.fn(async () => {})
  disks.watch(onLost)
  await eventually('the loss is reported', () => disks.areLossesReported)
  expect(onLost).toHaveBeenCalledTimes(1)
})

test('volumes: a copy taken while a volume was being written is read with its log file', async () => {
  const path = tempDir()
  const [volume, early] = [join(path, 'chunks', '0'.repeat(16)), tempDir()]
  const chunks = [randomChunk(100), randomChunk(MIB), randomChunk(100)]
  const layout = { ...LAYOUT, tableBytes: 4 * MIB }
  const store = await open(path, { layout })
  await store.put(chunks.slice(0, 2))
  await cp(volume, early, { recursive: true })
  await store.put(chunks.slice(2))
  await store.stop()
  await rm(volume, { recursive: true })
  await cp(early, volume, { recursive: true })
  expect(await unreadable(await open(path), chunks)).toEqual([])
})

/** Replaces a folder of a stopped disk with the copy that it had before `later` were stored. */
async function stepBack(path: string, folder: string, later: readonly NewChunk[]): Promise<void> {
  const [backup, layout] = [tempDir(), { ...LAYOUT, volumeBytes: 64 * MIB }]
  await cp(folder, backup, { recursive: true })
  const store = await open(path, { layout })
  await store.put(later)
  await store.stop()
  await rm(folder, { recursive: true })
  await rename(backup, folder)
}

test('restored: an older index is not missing any chunks, so a reclaim deletes none', async () => {
  const { path, chunks } = await filledDisk()
  const later = [randomChunk(100)]
  await stepBack(path, join(path, 'index'), later)
  const store = await open(path)
  await free(store, chunks)
  await store.reclaim()
  expect(await unreadable(store, later)).toEqual([])
})

test('restored: chunks missing from an older last volume do not count as stored', async () => {
  const { path, chunks } = await filledDisk()
  const later = [randomChunk(100), randomChunk(100)]
  await stepBack(path, lastVolume(path), later)
  await (await open(path)).stop()
  const list = vi.spyOn(ChunkIndex.prototype, 'list')
  cleanUp(() => list.mockRestore())
  const store = await open(path)
  expect(list, 'only the first start reads the index').not.toHaveBeenCalled()
  expect(await store.has(later.map(({ digest }) => digest))).toEqual([false, false])
  expect(await all(store.corruptChunks())).toHaveLength(2)
  await store.put(later)
  expect(await all(store.corruptChunks())).toEqual([])
  expect(await unreadable(store, [...chunks, ...later])).toEqual([])
})

test('restored: a chunk that follows the missing ones can be erased', async () => {
  const [path, restored, secret] = [tempDir(), tempDir(), randomChunk(100)]
  const first = await open(path)
  await cp(path, restored, { recursive: true })
  await first.put([randomChunk(5000)])
  await all(first.list())
  await cp(join(path, 'index'), join(restored, 'index'), { recursive: true })
  const store = await open(restored)
  expect(await all(store.corruptChunks())).toHaveLength(1)
  await store.put([secret])
  await free(store, [secret], true)
  await store.reclaim()
  await store.stop()
  expect(hasBytes(restored, secret)).toBe(false)
})

test('restored: an abandoned volume is reindexed when it is put back', async () => {
  const { path, chunks } = await filledDisk()
  const [volume, aside] = [volumesOf(path)[1]!, join(tempDir(), 'aside')]
  await rename(volume, aside)
  await (await open(path, { repair: true })).stop()
  await rename(aside, volume)
  expect(await unreadable(await open(path), chunks)).toEqual([])
})

test('erasing: survives a crash before the reclaim, and a full disk', async () => {
  const { path, chunks } = await filledDisk()
  const [secret] = chunks.splice(5, 1)
  const [first, crashed] = [await open(path), tempDir()]
  await free(first, [secret!], true)
  await cp(path, crashed, { recursive: true })
  const store = await open(crashed)
  const spy = vi.spyOn(DiskSpace.prototype, 'freeBytes').mockResolvedValue(MIB)
  cleanUp(() => spy.mockRestore())
  await store.reclaim()
  expect(store.unerased()?.message).toMatch(/its disk has less than \d+ MB free/)
  expect(hasBytes(crashed, secret!)).toBe(true)
  spy.mockRestore()
  await store.reclaim()
  expect(store.unerased()).toBeUndefined()
  expect(await unreadable(store, chunks)).toEqual([])
  await store.stop()
  expect(hasBytes(crashed, secret!)).toBe(false)
  expect((await open(crashed)).unerased()).toBeUndefined()
})

test('erasing: completes in one reclaim despite concurrent puts', async () => {
  const store = await open(tempDir())
  const secret = randomChunk(100)
  await store.put([secret])
  await free(store, [secret], true)
  const { reclaimCandidates } = ChunkIndex.prototype
  const spy = vi.spyOn(ChunkIndex.prototype, 'reclaimCandidates')
  cleanUp(() => spy.mockRestore())
  spy.mockImplementationOnce(async function (this: ChunkIndex, grade) {
    await store.put([randomChunk(100)])
    return reclaimCandidates.call(this, grade)
  })
  await store.reclaim()
  expect(store.unerased()).toBeUndefined()
})

test('erasing: does not wait for a corrupt volume that precedes the deleted one', async () => {
  const { path, chunks } = await filledDisk()
  breakVolume(volumesOf(path)[0]!)
  const store = await open(path)
  const lost = await unreadable(store, chunks)
  await free(store, [chunks.find((chunk) => !lost.includes(chunk))!], true)
  await store.reclaim()
  expect([store.corruptVolumes().length, store.unerased()]).toEqual([1, undefined])
})

test.for([0, -1])('erasing: is incomplete if the compaction of volume %i fails', async (at) => {
  const { path, chunks } = await filledDisk()
  const store = await open(path)
  const volume = volumesOf(path).at(at)!
  // It keeps its volume from being deleted whole.
  const [kept, secret] = at === 0 ? chunks : chunks.toReversed()
  if (at === 0) await store.quarantine(kept!.digest, 'a test')
  await free(store, at === 0 ? [secret!] : chunks, true)
  const level = Level.prototype as unknown as LevelDb
  const { compactRange } = level
  const spy = vi.spyOn(level, 'compactRange')
  cleanUp(() => spy.mockRestore())
  spy.mockImplementation(async function (this: LevelDb, from, to) {
    if (this.location !== volume || from === to) return compactRange.call(this, from, to)
    // As LevelDB does on a full disk: the compaction reports nothing, and later writes fail.
    for (const write of ['put', 'del'] as const) {
      this[write] = () => Promise.reject(new Error('No space left on device'))
    }
  })
  await expect(store.reclaim()).rejects.toMatchObject({ code: 'RESOURCE_EXHAUSTED' })
  expect(store.unerased()).toMatchObject({ code: 'RESOURCE_EXHAUSTED' })
})

test('counts: crash recovery, statistics and a reclaim read no other entries', async () => {
  const [path, crashed] = [tempDir(), tempDir()]
  const first = await open(path)
  const chunks = Array.from({ length: 5000 }, (_, i) => newChunk(Buffer.from(`chunk ${i}`)))
  await first.put(chunks)
  await free(first, chunks.slice(0, 1))
  await cp(path, crashed, { recursive: true })
  const rows: unknown[] = []
  const { iterator } = Level.prototype
  const spy = vi.spyOn(Level.prototype, 'iterator')
  cleanUp(() => spy.mockRestore())
  spy.mockImplementation(function (this: Level, options) {
    rows.push(iterator.call(this, options).all())
    return iterator.call(this, options)
  })
  const find = vi.spyOn(ChunkIndex.prototype, 'find')
  cleanUp(() => find.mockRestore())
  const store = await open(crashed)
  expect(await store.stats()).toMatchObject({ chunks: 4999 })
  await all(store.corruptChunks())
  await store.reclaim()
  expect((await Promise.all(rows)).flat()).toEqual([])
  expect(find).not.toHaveBeenCalled()
})

test('counts: wrong counts delete nothing, and a recount corrects them', async () => {
  const { path, chunks } = await filledDisk()
  const bytes = chunks.reduce((sum, chunk) => sum + chunk.bytes.length, 0)
  await withLevel(join(path, 'index'), async (db) => {
    await db.put(TOTALS_KEY, encodeCounts(1, 1))
    for (const grade of [undefined, 0]) await db.put(regionKey(0, grade), encodeCounts(0, 9 * MIB))
  })
  const store = await open(path)
  const old = volumesOf(path)
  await store.reclaim()
  expect(volumesOf(path)).not.toContain(old[0])
  expect(await unreadable(store, chunks)).toEqual([])
  const added = randomChunk(77)
  const pace = vi.fn(async () => {})
  pace.mockImplementationOnce(() =>
    store
      .put([added])
      .then(() => all(store.list()))
      .then(() => {}),
  )
  expect(await store.recount({ pace })).toBe(true)
  expect(await store.stats()).toMatchObject({ chunks: 201, bytes: bytes + 77 })
  expect(await store.recount(NO_PAUSE)).toBe(false)
})

test('index: freeing a few of many chunks writes no table, but many changes do', async () => {
  const path = tempDir()
  const index = new ChunkIndex(path)
  await index.open()
  cleanUp(() => index.close())
  const entries = Array.from({ length: 5000 }, (_, sequence) => {
    const { digest, kind } = randomChunk(16)
    return { digest, at: { kind, sequence, sizeBytes: 16, dataCrc: 0 } }
  })
  const volumes = { sizes: [], damaged: [] }
  const tablesAfter = async (change: Promise<unknown>) => {
    await change
    await index.checkpoint({ checkpoint: 0, nextSequence: 0, volumes })
    return (await readdir(path)).filter((name) => name.endsWith('.ldb'))
  }
  const tables = await tablesAfter(index.add(entries))
  expect(tables).toHaveLength(1)
  for (const entry of entries.slice(0, 10))
    expect(await tablesAfter(index.remove([entry]))).toEqual(tables)
  expect(await tablesAfter(index.remove(entries.slice(10, 1000)))).not.toEqual(tables)
})
