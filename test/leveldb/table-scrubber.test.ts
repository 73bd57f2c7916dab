import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { type FileHandle, open } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { DAY_MS, type DpsError, HOUR_MS } from '../../src/base/index.js'
import { levelDb, TableScrubber } from '../../src/leveldb/index.js'
import { liveTables } from '../../src/leveldb/scan.js'
import { eventually, tempDir } from '../support/temp.js'

const INIT = { writeBufferSize: 2 ** 20, maxFileSize: 2 ** 20, cacheSize: 0 }
const TABLES = 28
/** A little less than one table. */
const STEP_BYTES = 9_000
const LOST = { code: 'DATA_LOSS' }

/** A database with tables of equal size, and a clock that only the test moves. */
async function database() {
  const path = tempDir()
  const db = levelDb(path, INIT)
  const end = Uint8Array.of(255)
  for (let table = 0; table < TABLES; table++) {
    await db.put(Uint8Array.of(table), new Uint8Array(10_000).fill(1))
    await db.compactRange(end, end)
  }
  await db.close()
  const tables = await liveTables(path)
  expect(tables).toHaveLength(TABLES)
  let nowMs = 1_800_000_000_000
  /** The timer of the worker while it waits for its next look. */
  let look: (() => void) | undefined
  const timers = {
    after(ms: number, run: () => void) {
      if (ms > 0) look = run
      else setImmediate(run)
      return () => {}
    },
  }
  const clock = { now: () => nowMs, monotonicMs: () => 0 }
  const start = async (isReplaceable = () => false) => {
    look = undefined
    const errors: unknown[] = []
    const scrubber = new TableScrubber(
      { clock, timers, log: {} },
      { name: 't', stepBytes: STEP_BYTES, isReplaceable, onError: (error) => errors.push(error) },
    )
    const damage: DpsError[] = []
    const db = await scrubber.open(path, INIT, (error) => damage.push(error))
    const stop = async () => {
      await scrubber.stop()
      await db.close()
    }
    return {
      db,
      damage,
      errors,
      scrubber,
      stop,
      /** Lets the worker do what is due after this time. */
      async run(ms: number) {
        scrubber.start()
        const wake = await eventually('the worker waits', () => look)
        look = undefined
        nowMs += ms
        wake()
        await eventually('the worker waits again', () => look)
      },
      async crash() {
        await scrubber.stop()
        const progress = readFileSync(join(path, 'SCRUB'))
        await db.close()
        writeFileSync(join(path, 'SCRUB'), progress)
      },
    }
  }
  const flip = (name: string) => {
    const bytes = readFileSync(join(path, name))
    bytes[100]! ^= 1
    writeFileSync(join(path, name), bytes)
  }
  const file = await open(join(path, 'CURRENT'))
  await file.close()
  const read = vi.spyOn(Object.getPrototypeOf(file) as FileHandle, 'read')
  onTestFinished(() => read.mockRestore())
  /** Since the last call. */
  const tablesRead = () => {
    const lengths = read.mock.calls.map((args: unknown[]) => args[2])
    read.mockClear()
    return lengths.filter((length) => length === tables[0]!.bytes).length
  }
  return { path, start, flip, read, tablesRead, oldest: tables.at(-1)!.name }
}

test('table scrubber: a start reads one step, also after a crash, and the background its share of the week', async () => {
  const { start, tablesRead } = await database()
  await (await start()).crash()
  expect(tablesRead()).toBe(1)
  const node = await start()
  await node.run(0)
  expect(tablesRead()).toBe(1)
  await node.run(DAY_MS + 1000)
  expect(tablesRead()).toBe(TABLES / 7)
  await node.run(-30 * DAY_MS)
  await node.run(DAY_MS + 1000)
  expect(tablesRead()).toBe(TABLES / 7)
  await node.run(1000 * DAY_MS)
  expect(tablesRead()).toBeLessThanOrEqual(TABLES)
  await node.stop()
})

test('table scrubber: a pass continues after restarts, and reports a damaged table until it is replaced', async () => {
  const { start, flip, oldest, tablesRead } = await database()
  flip(oldest)
  let damage: DpsError[] = []
  for (let day = 0; day < 7 && damage.length === 0; day++) {
    const node = await start()
    await node.run(DAY_MS + 1000)
    await node.stop()
    damage = node.damage
  }
  expect(damage).toMatchObject([{ ...LOST, message: expect.stringContaining(oldest) }])
  expect(tablesRead()).toBe(TABLES)
  await expect(start()).rejects.toMatchObject(LOST)
})

test('table scrubber: each start finds a damaged log', async () => {
  const { path, start, flip } = await database()
  const node = await start()
  for (const key of [100, 101]) await node.db.put(Uint8Array.of(key), new Uint8Array(500).fill(1))
  await node.stop()
  flip(readdirSync(path).find((name) => name.endsWith('.log'))!)
  await expect(start()).rejects.toMatchObject(LOST)
})

test('table scrubber: after two crashes a whole pass runs in the background, once', async () => {
  const { start, tablesRead } = await database()
  for (let crash = 0; crash < 2; crash++) await (await start()).crash()
  tablesRead()
  const node = await start()
  expect(tablesRead()).toBe(1)
  await node.run(0)
  expect(tablesRead()).toBe(TABLES - 1)
  await node.crash()
  const again = await start()
  await again.run(0)
  await again.stop()
  expect(tablesRead()).toBe(1)
})

test('table scrubber: if the process ends right after each start, a start soon finds the damaged table', async () => {
  const { start, flip, oldest } = await database()
  flip(oldest)
  for (let crash = 0; crash < 5; crash++) await (await start()).crash()
  await expect(start()).rejects.toMatchObject({ ...LOST, message: expect.stringContaining(oldest) })
})

test('table scrubber: a check of some keys reads their tables, each once, and damage is not forgotten', async () => {
  const { start, flip, oldest, tablesRead } = await database()
  flip(oldest)
  const { db, damage, stop } = await start()
  const check = (from: number, to: number) =>
    db.checkTables([{ gte: Uint8Array.of(from), lt: Uint8Array.of(to) }])
  tablesRead()
  await Promise.all([check(1, 4), check(3, 5)])
  expect(tablesRead()).toBe(4)
  await expect(check(0, 1)).rejects.toMatchObject(LOST)
  await expect(check(1, 2)).rejects.toMatchObject(LOST)
  expect(damage).toHaveLength(1)
  await stop()
})

test('table scrubber: a pass goes on after a table that it cannot read, and reports it', async () => {
  const { start, read, tablesRead } = await database()
  const node = await start()
  tablesRead()
  read.mockRejectedValueOnce(Object.assign(new Error('EIO: i/o error'), { code: 'EIO' }))
  await node.run(DAY_MS + 1000)
  expect(tablesRead()).toBe(TABLES / 7)
  expect(node.errors).toMatchObject([
    { message: expect.stringMatching(/\.ldb can't be read: EIO/) },
  ])
  await node.db.checkTables()
  // The start and the pass have checked four.
  expect(tablesRead()).toBe(TABLES - 4)
  await node.stop()
})

test('table scrubber: a bad sector is damage if it stays, the disk works, and the database can be replaced', async () => {
  const { path, start, read } = await database()
  let isReplaceable = true
  const node = await start(() => isReplaceable)
  const fail = () => read.mockRejectedValue(Object.assign(new Error('EIO'), { code: 'EIO' }))
  const check = (key: number) =>
    node.db.checkTables([{ gte: Uint8Array.of(key), lt: Uint8Array.of(key + 1) }])
  fail()
  await expect(check(0)).rejects.toMatchObject({ code: 'UNAVAILABLE' })
  await node.run(HOUR_MS - 1)
  read.mockReset()
  await node.run(1)
  expect(node.damage, 'it has passed').toEqual([])
  fail()
  await expect(check(1)).rejects.toMatchObject({ code: 'UNAVAILABLE' })
  isReplaceable = false
  await node.run(HOUR_MS)
  expect(node.damage, 'it is the only copy').toEqual([])
  isReplaceable = true
  rmSync(join(path, 'SCRUB'))
  mkdirSync(join(path, 'SCRUB'))
  await node.run(0)
  expect(node.damage, 'the disk fails').toEqual([])
  rmSync(join(path, 'SCRUB'), { recursive: true })
  await node.run(0)
  expect(node.damage).toMatchObject([{ ...LOST, message: expect.stringContaining('bad sector') }])
  await node.stop()
})

test('table scrubber: a disk that fails only the access that wakes it has no bad sector', async () => {
  const { path, start, read } = await database()
  const node = await start(() => true)
  const isAwake = () => existsSync(join(path, 'SCRUB'))
  rmSync(join(path, 'SCRUB'))
  read.mockImplementation(function (this: FileHandle, ...args) {
    if (!isAwake()) return Promise.reject(Object.assign(new Error('EIO'), { code: 'EIO' }))
    read.mockReset()
    return this.read(...args)
  })
  await expect(node.db.checkTables()).rejects.toMatchObject({ code: 'UNAVAILABLE' })
  await node.run(HOUR_MS)
  expect(node.damage).toEqual([])
  await node.stop()
})

test('table scrubber: a start checks only some of the merged tables, and the first step the others', async () => {
  const { path, start } = await database()
  const links = () => readdirSync(path).filter((name) => name.endsWith('.unchecked')).length
  const before = await start()
  await before.db.batch([0, TABLES].map((key) => ({ type: 'del', key: Uint8Array.of(key) })))
  await before.db.compactRange(Uint8Array.of(0), Uint8Array.of(255))
  await before.stop()
  const node = await start()
  expect(links()).toBe(TABLES - 1 - 16)
  await node.run(0)
  expect(links()).toBe(0)
  await node.stop()
})

test('table scrubber: a full check also reads the tables that were checked before', async () => {
  const { start, flip, oldest } = await database()
  const node = await start()
  await node.scrubber.checkAll()
  flip(oldest)
  await expect(node.scrubber.checkAll()).rejects.toMatchObject(LOST)
  expect(node.damage).toHaveLength(1)
  await node.stop()
})

test('table scrubber: damage is found after LevelDB has merged the table, also after a restart', async () => {
  const { path, start, oldest } = await database()
  const bytes = readFileSync(join(path, oldest))
  writeFileSync(join(path, oldest), bytes.fill(2, 100, 101))
  const node = await start()
  await node.db.batch([0, TABLES].map((key) => ({ type: 'del', key: Uint8Array.of(key) })))
  await node.db.compactRange(Uint8Array.of(0), Uint8Array.of(255))
  expect(readdirSync(path)).not.toContain(oldest)
  await node.run(0)
  expect(node.damage).toMatchObject([{ message: expect.stringContaining(oldest) }])
  await node.stop()
  await expect(start()).rejects.toThrow(oldest)
  const links = readdirSync(path).filter((name) => name.endsWith('.unchecked'))
  expect(links).toEqual([`${oldest}.unchecked`])
})
