// @module-tag slow
import {
  mkdirSync,
  readdirSync,
  readFileSync,
  readSync,
  rmSync,
  truncateSync,
  writeFileSync,
} from 'node:fs'
import { type FileHandle, open } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, type MockInstance, onTestFinished, test, vi } from 'vitest'
import { DAY_MS, type DpsError, HOUR_MS } from '../../src/base/index.js'
import { levelDb, TableScrubber } from '../../src/leveldb/index.js'
import { liveTables } from '../../src/leveldb/manifest.js'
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
  const clock = { now: () => nowMs, monotonicMs: () => nowMs }
  const start = async (options = {}) => {
    look = undefined
    const errors: unknown[] = []
    const scrubber = new TableScrubber(
      { clock, timers, log: {} },
      { name: 't', stepBytes: STEP_BYTES, onError: (error) => errors.push(error) },
    )
    const damage: DpsError[] = []
    const db = await scrubber.open(path, INIT, (error) => damage.push(error), options)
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

/**
 * Makes so many reads fail that are as long as a sector or a table, and so not those of MANIFEST.
 */
function failTables(read: MockInstance<FileHandle['read']>, times: number, error: Error): void {
  read.mockImplementation(function (this: FileHandle, ...args: unknown[]) {
    const [buffer, offset, length, position] = args as [Buffer, number, number, number]
    if (length >= 4096 && times-- > 0) return Promise.reject(error)
    const bytesRead = readSync(this.fd, buffer, offset, length, position)
    return Promise.resolve({ bytesRead, buffer })
  })
}

test('table scrubber: startup runs one step, even after a crash, and the rest is spread over a week', async () => {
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

test('table scrubber: a pass resumes after restarts, and reports a corrupt table until it is replaced', async () => {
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

test('table scrubber: a corrupt log is detected at every startup', async () => {
  const { path, start, flip } = await database()
  const node = await start()
  for (const key of [100, 101]) await node.db.put(Uint8Array.of(key), new Uint8Array(500).fill(1))
  await node.stop()
  flip(readdirSync(path).find((name) => name.endsWith('.log'))!)
  await expect(start()).rejects.toMatchObject(LOST)
})

test('table scrubber: after two crashes, startup verifies all tables once', async () => {
  const { start, tablesRead } = await database()
  for (let crash = 0; crash < 2; crash++) await (await start()).crash()
  tablesRead()
  const node = await start()
  expect(tablesRead()).toBe(TABLES)
  await node.crash()
  await (await start()).stop()
  expect(tablesRead()).toBe(1)
})

test('table scrubber: if the process exits right after each start, the third start finds the corrupt table', async () => {
  const { start, flip, oldest } = await database()
  flip(oldest)
  for (let crash = 0; crash < 2; crash++) await (await start()).crash()
  await expect(start()).rejects.toMatchObject({ ...LOST, message: expect.stringContaining(oldest) })
})

test('table scrubber: a log that has lost a recorded write is not mistaken for a crash', async () => {
  const { path, start } = await database()
  const node = await start()
  await node.db.put(Uint8Array.of(100), new Uint8Array(500).fill(1), { sync: true })
  await node.db.noteLogEnd()
  await node.crash()
  truncateSync(join(path, readdirSync(path).find((name) => name.endsWith('.log'))!), 100)
  await expect(start()).rejects.toThrow('is truncated')
})

test('table scrubber: checking specific keys reads each of their tables once, and corruption is remembered', async () => {
  const { start, flip, oldest, tablesRead } = await database()
  flip(oldest)
  const { db, damage, stop } = await start()
  const check = (from: number, to: number) =>
    db.verify([{ gte: Uint8Array.of(from), lt: Uint8Array.of(to) }])
  tablesRead()
  await Promise.all([check(1, 4), check(3, 5)])
  expect(tablesRead()).toBe(4)
  await expect(check(0, 1)).rejects.toMatchObject(LOST)
  flip(oldest)
  await expect(check(0, 1)).rejects.toMatchObject(LOST)
  // On a disk that has become read-only, the other tables are all that is left.
  await check(1, 9)
  expect(damage).toHaveLength(1)
  await stop()
})

const EIO = Object.assign(new Error('EIO: i/o error'), { code: 'EIO' })

test('table scrubber: a pass continues past an unreadable table, and reports it', async () => {
  const { start, read, tablesRead } = await database()
  const node = await start()
  tablesRead()
  failTables(read, 1, Object.assign(new Error('ENOMEM'), { code: 'ENOMEM' }))
  await node.run(DAY_MS + 1000)
  expect(tablesRead()).toBe(TABLES / 7)
  expect(node.errors).toMatchObject([
    { message: expect.stringMatching(/\.ldb can't be read: ENOMEM/) },
  ])
  await node.stop()
})

test('table scrubber: a sector that stays unreadable is corruption, unless the whole disk fails', async () => {
  const { path, start, read } = await database()
  const node = await start()
  failTables(read, Number.POSITIVE_INFINITY, EIO)
  mkdirSync(join(path, 'PROBE'))
  await expect(node.db.verify([Uint8Array.of(0)])).rejects.toMatchObject({ code: 'UNAVAILABLE' })
  expect(node.damage).toEqual([])
  rmSync(join(path, 'PROBE'), { recursive: true })
  await expect(node.db.verify([Uint8Array.of(0)])).rejects.toMatchObject(LOST)
  expect(node.damage).toHaveLength(1)
  await node.stop()
})

test('table scrubber: a disk that fails only on its wake-up access is not reported as having a bad sector', async () => {
  const { start, read } = await database()
  const node = await start()
  failTables(read, 1, EIO)
  await node.db.verify()
  expect(node.damage).toEqual([])
  await node.stop()
})

test('table scrubber: startup checks some of the merged tables, and the first step checks the rest', async () => {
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

test('table scrubber: a read verifies its table again after an hour', async () => {
  const { start, flip, oldest } = await database()
  const node = await start()
  node.db.verifySync(Uint8Array.of(0))
  flip(oldest)
  await node.run(HOUR_MS - 1)
  node.db.verifySync(Uint8Array.of(0))
  await node.run(1)
  expect(() => node.db.verifySync(Uint8Array.of(0))).toThrow(oldest)
  await node.stop()
})

test('table scrubber: a check before a deletion rereads a table whose verification has expired', async () => {
  const { start, flip, oldest } = await database()
  const node = await start()
  const check = () =>
    node.db.scrub({ spans: [{ gte: Uint8Array.of(0), lt: Uint8Array.of(1) }], validMs: 1000 })
  await check()
  flip(oldest)
  await check()
  await node.run(1000)
  await expect(check()).rejects.toMatchObject(LOST)
  await node.stop()
})

test('table scrubber: a table that becomes corrupt after its check is found after its merge', async () => {
  const { path, start, oldest } = await database()
  const node = await start({ checksMerges: true })
  await node.db.verify()
  writeFileSync(join(path, oldest), readFileSync(join(path, oldest)).fill(2, 100, 101), {
    flag: 'r+',
  })
  await node.db.batch([0, TABLES].map((key) => ({ type: 'del', key: Uint8Array.of(key) })))
  await node.db.compactRange(Uint8Array.of(0), Uint8Array.of(255))
  await node.run(0)
  expect(node.damage).toMatchObject([{ message: expect.stringContaining(oldest) }])
  const links = readdirSync(path).filter((name) => name.endsWith('.unchecked'))
  expect(links, 'the intact ones free their space').toEqual([`${oldest}.unchecked`])
  await node.stop()
})

test('table scrubber: corruption is detected after LevelDB has merged the table, even after a restart', async () => {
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
