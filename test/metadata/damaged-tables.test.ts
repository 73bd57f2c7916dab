// @module-tag slow
/** A state and an index of pages with a damaged table that the start has not checked. */
import { readFileSync, renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { DiskFullError, systemTime } from '../../src/base/index.js'
import { levelDb, type OpenChecked, TableScrubber } from '../../src/leveldb/index.js'
import { liveTables } from '../../src/leveldb/manifest.js'
import { FOOTER_BYTES, readFooter } from '../../src/leveldb/table.js'
import { VarintReader } from '../../src/leveldb/varint.js'
import { LevelStateStore, type MetadataMachine } from '../../src/metadata/index.js'
import { PageFiles } from '../../src/metadata/replica/page-files.js'
import { PageStore } from '../../src/metadata/replica/page-store.js'
import { encodeMark } from '../../src/metadata/state-machine/codec.js'
import { bytesOfKey, keyOf, rangeOf } from '../../src/metadata/state-machine/keys.js'
import { bootMark, MARK_KEY } from '../../src/metadata/state-machine/mark.js'
import { withChecksum } from '../../src/metadata/state-machine/values.js'
import type { KeyRange } from '../../src/metadata/state-machine/view.js'
import { MemoryStateStore } from '../support/memory-state-store.js'
import { tempDir } from '../support/temp.js'
import { BOOT, machineOn } from './machine-support.js'

const INIT = { writeBufferSize: 2 ** 23, maxFileSize: 2 ** 23, cacheSize: 0 }
const END = Uint8Array.of(255)
const LOST = { code: 'DATA_LOSS' }
const TABLE_ROWS = 1000
const ROWS = 4 * TABLE_ROWS
const ALL = rangeOf('c/')
const textOf = (row: number) => `c/${String(row).padStart(6, '0')}`
const key = (row: number) => bytesOfKey(textOf(row))

const DAMAGE = {
  none: () => {},
  footer: (file: Buffer) => void file.writeUInt8(file.at(-1)! ^ 1, file.length - 1),
  sectors: (file: Buffer) => void file.fill(0, 8192, 24_576),
  /**
   * Zeroes the bits of the filters. Their offsets follow them, and the block ends with the position
   * of these.
   */
  filter(file: Buffer) {
    const end = readFooter(file.subarray(-FOOTER_BYTES))!.filters.offset - 5
    const handle = file.indexOf('BuiltinBloomFilter2', end) + 'BuiltinBloomFilter2'.length
    const offset = new VarintReader(file, handle).number()
    const offsets = offset + file.readUInt32LE(end - 5)
    file.fill(0, offset, offsets)
    // The last byte of each filter is its number of probes.
    for (let at = offsets + 4; at <= end - 5; at += 4) file[offset + file.readUInt32LE(at) - 1] = 6
  },
}
type Damage = keyof typeof DAMAGE

/** Damages a table, counted from the oldest. @returns its path */
async function damageTable(path: string, table: number, damage: Damage): Promise<string> {
  const name = join(path, (await liveTables(path)).at(-1 - table)!.name)
  const file = readFileSync(name)
  DAMAGE[damage](file)
  writeFileSync(name, file)
  return name
}

/** Its start checks no table. */
function unchecked(): OpenChecked {
  const scrubber = new TableScrubber({ ...systemTime, log: {} }, { name: 't', stepBytes: 0 })
  return (...args) => scrubber.open(...args)
}

async function opened(store: Parameters<typeof machineOn>[0]): Promise<MetadataMachine> {
  const machine = machineOn(store)
  await machine.open(0)
  onTestFinished(() => machine.close())
  return machine
}

/** The second of its four tables of rows is damaged. */
async function stateWith(damage: Damage, valueBytes = 40) {
  const directory = tempDir()
  const path = join(directory, 'state-0')
  const db = levelDb(path, INIT)
  await db.open()
  for (let from = 0; from < ROWS; from += TABLE_ROWS) {
    const batch = db.batch()
    for (let row = from; row < from + TABLE_ROWS; row++) {
      batch.put(key(row), withChecksum(key(row), new Uint8Array(valueBytes).fill(1)))
    }
    await batch.write()
    await db.compactRange(END, END)
  }
  const mark = encodeMark({ ...bootMark(BOOT), index: 5, term: 1 })
  await db.put(MARK_KEY, withChecksum(MARK_KEY, mark))
  await db.compactRange(END, END)
  await db.close()
  const table = await damageTable(path, 1, damage)
  const store = new LevelStateStore(directory, unchecked())
  return { machine: await opened(store), store, table }
}

async function count(machine: MetadataMachine, range: KeyRange): Promise<number> {
  let rows = 0
  for await (const page of machine.range(range)) rows += page.length
  return rows
}

const READS: Record<string, (machine: MetadataMachine) => Promise<unknown>> = {
  'a range with a limit': (machine) => count(machine, { ...ALL, limit: 2500 }),
  'a reverse range': (machine) => count(machine, { ...ALL, limit: 3000, reverse: true }),
  'a page': (machine) => machine.page({ ...ALL, gte: key(900), limit: 900 }, () => {}),
  'the copy for an install': (machine) =>
    machine.install({ index: 9, term: 1, configuration: BOOT }),
}

for (const [name, read] of Object.entries(READS)) {
  test.each(['footer', 'sectors'] as const)(`damaged tables: ${name} fails, %s`, async (damage) => {
    const { machine } = await stateWith(damage)
    await expect(read(machine)).rejects.toMatchObject(LOST)
    expect(machine.isCorrupt).toBe(true)
  })
}

test('damaged tables: a page truncated by its size limit has no gaps either', async () => {
  const { machine } = await stateWith('footer', 2000)
  const pages = machine.range({ ...ALL, gte: key(900) })
  await expect(pages.next()).rejects.toMatchObject(LOST)
})

test('damaged tables: a failed read of one key counts as corruption', async () => {
  const { machine } = await stateWith('footer')
  expect(() => machine.get(textOf(1500))).toThrow(expect.objectContaining(LOST))
  expect(machine.isCorrupt).toBe(true)
})

test('damaged tables: a full page is read only once', async () => {
  const { machine } = await stateWith('none')
  const db = levelDb(tempDir(), INIT)
  await db.close()
  const iterator = vi.spyOn(Object.getPrototypeOf(db) as typeof db, 'iterator')
  onTestFinished(() => iterator.mockRestore())
  expect(await count(machine, { ...ALL, limit: 2000 })).toBe(2000)
  expect(iterator).toHaveBeenCalledTimes(2)
})

test('damaged tables: a zeroed filter does not make a record look absent', async () => {
  const { machine } = await stateWith('filter')
  for (const row of [999, 2000]) expect(machine.get(textOf(row))).toBeDefined()
  expect(() => machine.get(textOf(1500))).toThrow(/is corrupt/)
  expect(machine.isCorrupt).toBe(true)
})

test.each(['footer', 'sectors', 'filter'] as const)(
  'damaged tables: a snapshot sends no rows from beyond the corruption, %s',
  async (damage) => {
    // Several pieces, so that a transfer could continue behind the damage.
    const { machine } = await stateWith(damage, 2000)
    const receiver = await opened(new MemoryStateStore())
    const snapshot = await machine.snapshot()
    onTestFinished(() => snapshot.close())
    const install = await receiver.install(snapshot.meta)
    const sendOnePiece = async () => {
      for await (const piece of snapshot.chunks(install.received, install.summary)) {
        expect(Buffer.from(piece).includes(textOf(2000))).toBe(false)
        return install.write(piece)
      }
    }
    const send = async () => {
      for (let piece = 0; piece < 100; piece++) await sendOnePiece()
    }
    await expect(send()).rejects.toMatchObject(LOST)
    expect(machine.isCorrupt).toBe(true)
    await expect(install.finish()).rejects.toThrow('truncated after')
  },
)

test('damaged tables: a vanished table leaves no gap', async () => {
  const { machine, table } = await stateWith('none')
  renameSync(table, `${table}.away`)
  await expect(count(machine, { ...ALL, limit: 1500 })).rejects.toMatchObject(LOST)
})

test.each(['the copy', 'the transfer'])(
  "installs: after %s has filled the disk, the node's own rows are omitted",
  async (when) => {
    const { machine, store } = await stateWith('none')
    const sender = await opened(new MemoryStateStore())
    const snapshot = await sender.snapshot()
    const open = store.open.bind(store)
    let writesLeft = when === 'the copy' ? 0 : 1
    store.open = async (...args) => {
      const generation = await open(...args)
      const write = generation.write.bind(generation)
      generation.write = async (writes) => {
        if (writes.length > 1 && writesLeft-- <= 0) throw new DiskFullError('the disk is full')
        return write(writes)
      }
      return generation
    }
    const transfer = async () => {
      const install = await machine.install(snapshot.meta)
      for await (const piece of snapshot.chunks(0, install.summary)) await install.write(piece)
      await install.finish()
      await machine.adopt(install)
    }
    if (when === 'the transfer') {
      await expect(transfer()).rejects.toThrow('the disk is full')
      writesLeft = 1
    }
    await transfer()
    expect(await count(machine, ALL)).toBe(0)
  },
)

/**
 * Two versions with one page each. One bit of the index is flipped, at this distance after the
 * start of these bytes.
 */
async function pagesWithFlip(bytes: string, distance: number) {
  const path = tempDir()
  const [first, second] = ['aa'.repeat(32), 'bb'.repeat(32)]
  const store = await PageStore.open(path)
  const added = (name: string) => ({ root: name, added: new Map([[name, Uint8Array.of(1)]]) })
  await store.add(1, { ...added(first), removed: new Set() })
  await store.add(2, { ...added(second), removed: new Set([first]) })
  await store.close()
  // Turns the logs into tables.
  await (await PageStore.open(path)).close()
  const table = await damageTable(join(path, 'index'), 0, 'none')
  const file = readFileSync(table)
  expect(file.includes(bytes, 0, 'latin1')).toBe(true)
  file[file.lastIndexOf(bytes, undefined, 'latin1') + distance]! ^= 2
  writeFileSync(table, file)
  const open = unchecked()
  return { path, openDb: (path: string, init: typeof INIT) => open(path, init, () => {}) }
}

test('damaged tables: a wrong next-page number deletes no pages', async () => {
  const { path, openDb } = await pagesWithFlip(keyOf('', 3, 2, 0, 0), 7)
  await expect(PageFiles.open(path, openDb)).rejects.toMatchObject(LOST)
  const pages = levelDb(path, INIT)
  expect(await pages.keys().all()).toHaveLength(2)
  await pages.close()
})

test('damaged tables: a wrong page number frees no pages', async () => {
  const { path, openDb } = await pagesWithFlip(keyOf('', 1, 1, 1), 7)
  await expect(PageStore.open(path, undefined, openDb)).rejects.toMatchObject(LOST)
})
