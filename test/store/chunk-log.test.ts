// @module-tag slow
import { randomBytes } from 'node:crypto'
import { promises as fs } from 'node:fs'
import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { Level } from 'level'
import { expect, test, vi } from 'vitest'
import { MEMORY_BYTES_MIN, setMemoryBudget } from '../../src/base/index.js'
import { sha256 } from '../../src/content/index.js'
import { ChunkLog, type NewRecord } from '../../src/store/chunks/chunk-log.js'
import { sequenceOfKey } from '../../src/store/chunks/keys.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'
import { withLevel } from './level-support.js'

const MIB = 1024 * 1024
/**
 * The overhead that the log counts for each record, and the size up to which it assumes one log
 * file.
 */
const OVERHEAD = 512
const ONE_LOG = 24 * MIB

async function openLog(path = join(tempDir(), 'chunks')) {
  const log = new ChunkLog(path)
  await log.open()
  cleanUp(() => log.close().catch(() => {}))
  return { log, path: log.volumes.last.path }
}

function record(log: ChunkLog, bytes: Uint8Array): NewRecord {
  const at = { kind: 'chunk', sizeBytes: bytes.length, dataCrc: 0, sequence: 0 } as const
  return { digest: sha256(bytes), at: { ...at, sequence: log.reserve(bytes.length) }, bytes }
}

const tables = async (path: string) =>
  (await readdir(path)).filter((name) => name.endsWith('.ldb')).length

// A synced marker protects earlier records only while they are in the same log file. So our count
// must reach the limit before LevelDB's own measure of its memtable does.
for (const sizeBytes of [0, 300, 700, 1000, 1100, 4096, 60_000, 300_000]) {
  test(`chunk log: correctly estimates what fits into one log (records of ${sizeBytes} bytes)`, async () => {
    const { log, path } = await openLog()
    // Leaves space for the marker, which is counted too.
    const count = Math.floor((ONE_LOG - OVERHEAD) / (sizeBytes + OVERHEAD))
    const bytes = new Uint8Array(sizeBytes)
    for (let i = 0; i < count; i += 500) {
      const some = Math.min(500, count - i)
      await log.append(Array.from({ length: some }, () => record(log, bytes)))
    }
    expect(await tables(path)).toBe(0)
    await log.sync()
    // So many small records are flushed anyway.
    if (sizeBytes < 64 * 1024) return expect(await tables(path)).toBe(1)
    expect(await tables(path)).toBe(0)
    // Above the limit, the memtable is flushed before the marker.
    await log.append([
      record(log, new Uint8Array(OVERHEAD + sizeBytes)),
      record(log, randomBytes(4096)),
    ])
    await log.sync()
    expect(await tables(path)).toBeGreaterThan(0)
  })
}

test('chunk log: a barrier flushes small records once they reach 8 MiB', async () => {
  const { log, path } = await openLog()
  const found: number[] = []
  for (const mib of [7, 2, 7]) {
    const bytes = new Uint8Array(MIB / 32 - OVERHEAD)
    await log.append(Array.from({ length: 32 * mib }, () => record(log, bytes)))
    await log.sync()
    found.push(await tables(path))
  }
  expect(found).toEqual([0, 1, 1])
})

test.for([
  { mib: 9, freeMib: 100, isFlushed: true },
  { mib: 7, freeMib: 100, isFlushed: false },
  { mib: 9, freeMib: 10, isFlushed: false },
])('chunk log: when writes pause, a large memtable is flushed if it fits: %j', async (given) => {
  const { log, path } = await openLog()
  const space = { type: 0, bsize: MIB, blocks: 1000, bavail: given.freeMib }
  const statfs = vi.spyOn(fs, 'statfs').mockResolvedValue(space as never)
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] })
  cleanUp(() => void vi.useRealTimers())
  cleanUp(() => statfs.mockRestore())
  await log.append(Array.from({ length: given.mib }, () => record(log, new Uint8Array(MIB))))
  await log.sync()
  expect(await tables(path)).toBe(0)
  await vi.advanceTimersByTimeAsync(4000)
  // Waits for the flush.
  await log.sync()
  expect(await tables(path)).toBe(given.isFlushed ? 1 : 0)
})

test('chunk log: with the smallest budget, writes that a flush may overtake count towards the next log', async () => {
  setMemoryBudget(MEMORY_BYTES_MIN)
  cleanUp(() => setMemoryBudget(0))
  const { log, path } = await openLog()
  await Promise.all([log.append([record(log, new Uint8Array(3 * MIB))]), log.flush()])
  const before = await tables(path)
  await log.append([record(log, randomBytes(100))])
  await log.sync()
  expect(await tables(path)).toBeGreaterThan(before)
})

test('chunk log: keys, including markers, are written in sequence order', async () => {
  const { log, path } = await openLog()
  const writes: Promise<void>[] = []
  for (let i = 0; i < 200; i++) {
    writes.push(log.append([record(log, randomBytes(i % 3 === 0 ? 100_000 : 500))]))
    if (i % 10 === 0) writes.push(log.sync())
  }
  await Promise.all(writes)
  await log.sync()
  await log.close()
  const sequences = new Set<number>()
  let markers = 0
  await withLevel(path, async (db) => {
    for await (const key of db.keys()) {
      if (key.length === 8) markers++
      sequences.add(sequenceOfKey(key))
    }
  })
  expect(markers).toBeGreaterThan(1)
  expect(sequences.size).toBe(200 + markers)
})

test("chunk log: a stream of chunks creates tables that don't overlap", async () => {
  const { log, path } = await openLog()
  const bytes = randomBytes(256 * 1024)
  for (let i = 0; i < 800; i++) {
    await log.append([record(log, bytes)])
    if (i % 100 === 99) await log.sync()
  }
  await log.sync()
  await log.close()
  // 200 MiB written once: compactions would have produced more tables.
  const count = await tables(path)
  expect(count).toBeGreaterThanOrEqual(7)
  expect(count).toBeLessThanOrEqual(18)
})

test('chunk log: a record overtaken by a marker is synced by the next barrier', async () => {
  const { log } = await openLog()
  const { put } = Level.prototype
  const order: string[] = []
  const spy = vi.spyOn(Level.prototype, 'put').mockImplementation(async function (
    this: Level<unknown, unknown>,
    key,
    value,
    options,
  ) {
    const isMarker = (value as Uint8Array).length === 0
    if (!isMarker) await eventually('the marker is written', () => order.length > 0)
    await put.call(this, key, value, options)
    order.push(isMarker ? 'marker' : 'record')
  })
  cleanUp(() => spy.mockRestore())
  await Promise.all([log.append([record(log, randomBytes(MIB))]), log.sync()])
  await log.sync()
  expect(order).toEqual(['marker', 'record', 'marker'])
})

test('chunk log: writes and acknowledges nothing after a failure', async () => {
  const { log } = await openLog()
  await log.append([record(log, randomBytes(1000))])
  await log.close()
  await expect(log.append([record(log, randomBytes(1000))])).rejects.toMatchObject({
    code: 'UNAVAILABLE',
  })
  await expect(log.sync()).rejects.toMatchObject({ code: 'UNAVAILABLE' })
})

test.runIf(process.platform === 'linux')(
  'chunk log: few tables stay mapped if memory is tight',
  async () => {
    setMemoryBudget(MEMORY_BYTES_MIN)
    cleanUp(() => setMemoryBudget(0))
    const { log, path } = await openLog()
    for (let i = 0; i < 100; i++) {
      await log.append([record(log, randomBytes(100))])
      await log.flush()
    }
    expect(await tables(path)).toBeGreaterThan(90)
    const maps = (await fs.readFile('/proc/self/maps', 'utf8')).split('\n')
    expect(maps.filter((line) => line.includes(path)).length).toBeLessThanOrEqual(64)
  },
)
