// @module-tag slow
import { readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Level } from 'level'
import { beforeAll, describe, expect, test, vi } from 'vitest'
import { readLevelLog } from '../../src/leveldb/log-format.js'
import { scanLevel } from '../../src/leveldb/scan.js'
import { isIntactTable } from '../../src/leveldb/table.js'
import { tempDir } from '../support/temp.js'

const BLOCK = 32 * 1024

/** Files written by LevelDB: a log of several blocks, and a table. */
let log: Buffer
let table: Buffer

const firstDamage = (file: Buffer) => readLevelLog(file).corruptAt
const faultsOf = async (path: string) => (await scanLevel(path, { readsTables: true })).faults

beforeAll(async () => {
  const path = tempDir()
  const open = async () => {
    const db = new Level<string, Uint8Array>(path, { valueEncoding: 'view', compression: false })
    await db.open()
    return db
  }
  const db = await open()
  for (let i = 0; i < 40; i++) {
    const value = new Uint8Array(1 + ((i * 977) % 5000)).map((_, at) => 1 + ((i + at) % 250))
    await db.put(`key ${i}`, value, { sync: i % 7 === 0 })
  }
  const find = (ending: RegExp) => readdirSync(path).filter((name) => ending.test(name))
  log = readFileSync(join(path, find(/\.log$/)[0]!))
  await db.close()
  await (await open()).close()
  table = readFileSync(join(path, find(/\.ldb$/)[0]!))
})

describe('level scan: log files', () => {
  test('level scan: neither a complete log nor one truncated by a crash is corrupt', () => {
    expect(log.length).toBeGreaterThan(2 * BLOCK)
    expect(firstDamage(log)).toBeUndefined()
    expect(firstDamage(Buffer.alloc(0))).toBeUndefined()
    expect(firstDamage(Buffer.concat([log, Buffer.alloc(5000)]))).toBeUndefined()
    for (let cut = 0; cut < log.length; cut += 97) {
      expect(firstDamage(log.subarray(0, cut)), `cut at ${cut}`).toBeUndefined()
      // The file has its final length, but not all bytes were written.
      const zeros = Buffer.alloc(Math.min(log.length - cut, 300))
      // A crash loses whole sectors, not single bytes.
      if (zeros.length < 4) continue
      const torn = Buffer.concat([log.subarray(0, cut), zeros])
      expect(firstDamage(torn), `zeros from ${cut}`).toBeUndefined()
    }
  })

  test('level scan: any flipped bit is corruption, even in the last record', () => {
    const last = log.length - 2000
    for (let at = 0; at < log.length; at += at < 100 || at > last ? 1 : 61) {
      const flipped = Buffer.from(log)
      flipped[at]! ^= 1 << (at % 8)
      const found = firstDamage(flipped)
      expect(found, `at ${at}`).toBeDefined()
      expect(found).toBeLessThanOrEqual(at)
    }
  })

  test('level scan: a lost sector followed by other sectors is corruption', () => {
    for (const at of [512, BLOCK - 512, BLOCK, BLOCK + 1024]) {
      const holed = Buffer.from(log).fill(0, at, at + 512)
      expect(firstDamage(holed), `at ${at}`).toBeDefined()
    }
  })
})

describe('level scan: tables', () => {
  test('level scan: a flipped bit in a table is corruption', () => {
    expect(isIntactTable(table)).toBe(true)
    for (let at = 0; at < table.length; at += at > table.length - 600 ? 1 : 53) {
      const flipped = Buffer.from(table)
      flipped[at]! ^= 1 << (at % 8)
      // The footer has unused bytes between the two handles and the magic number.
      const padding = at >= table.length - 44 && at < table.length - 8
      if (!padding) expect(isIntactTable(flipped), `at ${at}`).toBe(false)
    }
  })

  test('level scan: random bytes and partial tables are reported as corruption, without crashing', () => {
    for (let cut = 0; cut < table.length; cut += 101) {
      expect(isIntactTable(table.subarray(0, cut))).toBe(false)
      const noise = Buffer.concat([Buffer.alloc(cut, 0xff), table.subarray(-48)])
      expect(isIntactTable(noise)).toBe(false)
    }
  })
})

test('level scan: files left half-written or replayed by a crash are not corrupt', async () => {
  const path = tempDir()
  const open = async () => {
    const db = new Level<string, Uint8Array>(path, { valueEncoding: 'view', compression: false })
    await db.open()
    return db
  }
  for (let i = 0; i < 12; i++) {
    const db = await open()
    // Large enough that closing interrupts a compaction.
    for (let n = 0; n < 5; n++) await db.put(`key ${n}`, new Uint8Array(500_000).fill(i))
    await db.close()
    expect(await faultsOf(path), `after ${i}`).toEqual([])
  }
  const live = readdirSync(path)
  writeFileSync(join(path, '999999.ldb'), table.subarray(0, 1000))
  const broken = Buffer.from(log)
  broken[50]! ^= 1
  writeFileSync(join(path, '000001.log'), broken)
  expect(await faultsOf(path)).toEqual([])
  writeFileSync(join(path, '999999.log'), broken)
  expect(await faultsOf(path)).toEqual([expect.stringContaining('999999')])
  rmSync(join(path, '999999.log'))
  const used = live.filter((name) => name.endsWith('.ldb'))
  for (const name of used) writeFileSync(join(path, name), 'no table')
  expect(await faultsOf(path)).toContainEqual(expect.stringContaining('.ldb'))
  for (const name of live.filter((each) => each.endsWith('.log'))) rmSync(join(path, name))
  expect(await faultsOf(path)).toContainEqual(expect.stringContaining('.log is missing'))
})

test('level scan: changes by a process that has the database open are not corruption', async () => {
  const path = tempDir()
  const db = new Level(path, { writeBufferSize: 64 * 1024 })
  await db.open()
  let isDone = false
  const writing = (async () => {
    for (let n = 0; n < 3000; n++) await db.put(`key ${n % 50}`, `${n}`.repeat(2000))
    isDone = true
  })()
  while (!isDone) expect(await faultsOf(path)).toEqual([])
  await writing
  await db.close()
})

test('level scan: files of the same size reuse one buffer', async () => {
  const path = tempDir()
  const db = new Level(path)
  await db.open()
  await db.close()
  for (let n = 100; n < 120; n++) writeFileSync(join(path, `000${n}.log`), log)
  const allocate = vi.spyOn(Buffer, 'allocUnsafe')
  const allocateSlow = vi.spyOn(Buffer, 'allocUnsafeSlow')
  expect(await faultsOf(path)).toEqual([])
  const sizes = [...allocate.mock.calls, ...allocateSlow.mock.calls].map(([size]) => size)
  vi.restoreAllMocks()
  expect(sizes.filter((size) => size >= log.length)).toHaveLength(1)
})

test('level scan: a directory without a database is not corrupt', async () => {
  const path = tempDir()
  expect(await faultsOf(join(path, 'absent'))).toEqual([])
  expect(await faultsOf(path)).toEqual([])
})
