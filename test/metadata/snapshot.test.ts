// @module-tag full
import { createHash } from 'node:crypto'
import fc from 'fast-check'
import { expect, test } from 'vitest'
import {
  LevelStateStore,
  type MetadataMachine,
  type Row,
  type StateGeneration,
  type StateStore,
} from '../../src/metadata/index.js'
import { bytesOfKey, keyOf, STATE_RANGE, textOfKey } from '../../src/metadata/state-machine/keys.js'
import { bootMark } from '../../src/metadata/state-machine/mark.js'
import { outcomeKey, sessionKey } from '../../src/metadata/state-machine/session-rules.js'
import { StoredSnapshot } from '../../src/metadata/state-machine/snapshot.js'
import { decodePiece, PIECE_BYTES_MAX } from '../../src/metadata/state-machine/snapshot-pieces.js'
import { checkedValue, withChecksum } from '../../src/metadata/state-machine/values.js'
import type { StateInstall, StateSnapshot } from '../../src/raft/index.js'
import { MemoryStateStore } from '../support/memory-state-store.js'
import { tempDir } from '../support/temp.js'
import { BOOT, entryOf, machineOn, open } from './machine-support.js'

async function allOf(state: StateGeneration): Promise<Row[]> {
  const rows: Row[] = []
  const cursor = state.cursor(STATE_RANGE)
  for (;;) {
    const page = await cursor.next(10_000)
    if (page.length === 0) break
    rows.push(...page)
  }
  await cursor.close()
  return rows
}

async function piecesOf(
  snapshot: StateSnapshot,
  from?: number,
  summary?: Uint8Array,
): Promise<Uint8Array[]> {
  const pieces: Uint8Array[] = []
  for await (const piece of snapshot.chunks(from, summary)) pieces.push(piece)
  return pieces
}

/** Compares megabytes by their hashes. */
const hashed = (pieces: readonly Uint8Array[]) =>
  pieces.map((piece) => createHash('sha256').update(piece).digest('hex'))

const SESSIONS = 50_000

/** A state of several pieces with sessions and outcomes. Created once and copied for each test. */
const template = (async () => {
  const store = new MemoryStateStore()
  const machine = machineOn(store)
  await machine.open(0)
  await machine.apply(Array.from({ length: SESSIONS }, (_, at) => entryOf(1 + at, open)))
  await machine.apply([entryOf(SESSIONS + 1, open, { session: 5, seq: 1 })])
  await machine.close()
  return store
})()

async function filled(): Promise<MetadataMachine> {
  return opened((await template).afterCrash())
}

async function opened(store: StateStore): Promise<MetadataMachine> {
  const machine = machineOn(store)
  await machine.open(0)
  return machine
}

async function filledOnDisk(): Promise<MetadataMachine> {
  const store = new LevelStateStore(tempDir())
  const from = await (await template).afterCrash().open(0)
  const to = await store.open(0)
  await to.write((await allOf(from)).map(([key, value]) => ({ key, value })))
  await from.close()
  await to.close()
  return opened(store)
}

async function copyInto(install: StateInstall, pieces: readonly Uint8Array[]): Promise<void> {
  for (const piece of pieces.slice(install.received)) await install.write(piece)
  await install.finish()
}

async function rowsOf(store: StateStore, generation: number): Promise<string[]> {
  const state = await store.open(generation)
  const rows = await allOf(state)
  await state.close()
  return rows.map(([key, value]) => `${textOfKey(key)}=${Buffer.from(value).toString('hex')}`)
}

test('snapshot: is durable and complete while writes continue', async () => {
  const machine = await filled()
  const snapshot = await machine.snapshot()
  expect(snapshot.meta).toEqual({ index: 50_001, term: 1, configuration: BOOT })
  expect(machine.durableIndex).toBe(50_001)
  const before = await piecesOf(snapshot)
  await machine.apply([entryOf(50_002, open)])
  expect(hashed(await piecesOf(snapshot))).toEqual(hashed(before))
  await snapshot.close()
  expect(before.length).toBeGreaterThan(3)
  expect(Math.max(...before.map(({ byteLength }) => byteLength))).toBeLessThanOrEqual(
    PIECE_BYTES_MAX,
  )
  await machine.close()
})

test('snapshot: golden pieces', async () => {
  const store = new MemoryStateStore()
  const state = await store.open(0)
  const row = (key: Uint8Array, value: Uint8Array) => ({ key, value: withChecksum(key, value) })
  await state.write([
    row(bytesOfKey(keyOf('s/', 1)), new Uint8Array([7, 8])),
    row(bytesOfKey('a'), new Uint8Array(0)),
  ])
  const mark = { ...bootMark(BOOT), index: 9, term: 2, timeMs: 5 }
  const pieces = await piecesOf(new StoredSnapshot(mark, state.snapshot(), checkedValue))
  expect(pieces.map((piece) => Buffer.from(piece).toString('hex'))).toEqual([
    'dbdbd05500000000000a141009180220052a046d313a312a046d323a314001',
    'e48e527601000000010000000100000000610000000a00000002732f00000000000000010708',
    '6ad4feed020000000208021220b8cdc79a73223455b42f6d866831390a6f1650effa7d158ec9e3615f326a2db0',
  ])
  await state.close()
})

test('snapshot: every member produces the same numbered pieces', async () => {
  const [machine, other] = [await filled(), await filledOnDisk()]
  const snapshots = [await machine.snapshot(), await other.snapshot()]
  const whole = await piecesOf(snapshots[0]!)
  expect(whole.map((piece) => decodePiece(piece).number)).toEqual(whole.map((_, at) => at))
  for (let from = whole.length; from >= 0; from--) {
    expect(hashed(await piecesOf(snapshots[1]!, from))).toEqual(hashed(whole.slice(from)))
  }
  for (const snapshot of snapshots) await snapshot.close()
  await machine.close()
  await other.close()
})

test.each([
  ['memory', () => new MemoryStateStore()],
  ['LevelDB', () => new LevelStateStore(tempDir())],
])(
  'install: the state is the same, byte for byte, and survives a restart (%s)',
  async (_n, make) => {
    const machine = await filled()
    const snapshot = await machine.snapshot()
    const store = make()
    const newcomer = machineOn(store)
    await newcomer.open(0)
    await newcomer.apply([entryOf(1, open)])
    const heard: unknown[] = []
    newcomer.onApplied((keys) => heard.push(keys))
    const install = await newcomer.install(snapshot.meta)
    expect([install.generation, install.received]).toEqual([1, 0])
    await copyInto(install, await piecesOf(snapshot))
    // The state changes only when the install is adopted.
    expect(newcomer.appliedIndex).toBe(1)
    await newcomer.adopt(install)
    expect([newcomer.appliedIndex, newcomer.durableIndex]).toEqual([50_001, 50_001])
    expect(heard).toEqual(['all'])
    const next = entryOf(50_002, open, { session: 5, seq: 2 })
    await newcomer.apply([next])
    await machine.apply([next])
    await newcomer.close()
    expect(await store.generations()).toEqual([1])
    const again = machineOn(store)
    await again.open(1)
    expect(again.appliedIndex).toBe(50_002)
    // The snapshot contains the sessions, so a repeated command gets the same answer as before.
    const repeated = [entryOf(50_003, open, { session: 5, seq: 2 })]
    expect(await again.apply(repeated)).toEqual(await machine.apply(repeated))
    await again.close()
    await snapshot.close()
    await machine.close()
    expect(await rowsOf(store, 1)).toHaveLength(50_002 + 3)
  },
)

test('install: an interrupted transfer resumes; a different snapshot starts from its first piece', async () => {
  const machine = await filled()
  const snapshot = await machine.snapshot()
  const pieces = await piecesOf(snapshot)
  const store = new MemoryStateStore()
  const newcomer = machineOn(store)
  await newcomer.open(0)
  const install = await newcomer.install(snapshot.meta)
  for (const piece of pieces.slice(0, 2)) await install.write(piece)
  const again = await newcomer.install(snapshot.meta)
  expect(again).toBe(install)
  expect(again.received).toBe(2)
  const other = await newcomer.install({ ...snapshot.meta, index: 40_000 })
  expect([other.generation, other.received]).toEqual([1, 0])
  expect(await store.generations()).toEqual([0, 1])
  await other.abort()
  expect(await store.generations()).toEqual([0])
  const last = await newcomer.install(snapshot.meta)
  await copyInto(last, pieces)
  await newcomer.adopt(last)
  expect(newcomer.appliedIndex).toBe(50_001)
  await newcomer.close()
  await snapshot.close()
  await machine.close()
})

test("install: two transfers of the same state don't interfere with each other", async () => {
  const machine = await filled()
  const snapshot = await machine.snapshot()
  const pieces = await piecesOf(snapshot)
  const newcomer = machineOn(new LevelStateStore(tempDir()))
  await newcomer.open(0)
  const install = await newcomer.install(snapshot.meta)
  const other = await newcomer.install(snapshot.meta)
  await install.write(pieces[0]!)
  const both = await Promise.allSettled([install.write(pieces[1]!), other.write(pieces[1]!)])
  expect(both.map(({ status }) => status)).toEqual(['fulfilled', 'rejected'])
  for (const piece of pieces.slice(2)) await other.write(piece)
  await Promise.all([install.finish(), other.finish()])
  await newcomer.adopt(install)
  // The slower transfer finds that its state is no longer needed.
  await other.abort()
  await newcomer.apply([entryOf(SESSIONS + 2, open)])
  expect(newcomer.get(sessionKey(7))).toBeDefined()
  await newcomer.close()
  await snapshot.close()
  await machine.close()
})

test('install: two concurrent transfers use different locations', async () => {
  const { meta } = await (await filled()).snapshot()
  const store = new LevelStateStore(tempDir())
  const newcomer = machineOn(store)
  await newcomer.open(0)
  const [one, same] = await Promise.all([newcomer.install(meta), newcomer.install(meta)])
  expect(same).toBe(one)
  const later = { ...meta, index: meta.index + 1 }
  const latest = { ...meta, index: meta.index + 2 }
  const [, last] = await Promise.all([newcomer.install(later), newcomer.install(latest)])
  expect(last.meta).toEqual(latest)
  expect(await store.generations()).toEqual([0, last.generation])
  // An install that begins while the machine closes leaves no store open.
  const late = newcomer.install(meta)
  await Promise.all([late.catch(() => {}), newcomer.close()])
  await (await opened(store)).close()
})

/**
 * A receiver that has crashed just before the last records of a transfer, and a sender that has
 * moved on.
 */
async function interrupted() {
  const machine = await filled()
  const first = await machine.snapshot()
  const pieces = await piecesOf(first)
  const store = new MemoryStateStore()
  const install = await (await opened(store)).install(first.meta)
  for (const piece of pieces.slice(0, -2)) await install.write(piece)
  await machine.apply([entryOf(SESSIONS + 2, open, { session: 7, seq: 1 })])
  const snapshot = await machine.snapshot()
  await machine.close()
  return { store: store.afterCrash(), snapshot, pieces }
}

const bytesOf = (pieces: readonly Uint8Array[]) => Buffer.concat(pieces).length

test('install: after a restart, a later state is sent without the rows already received', async () => {
  const { store, snapshot, pieces } = await interrupted()
  const newcomer = await opened(store)
  const install = await newcomer.install(snapshot.meta)
  const rest = await piecesOf(snapshot, 0, install.summary)
  expect(bytesOf(rest)).toBeLessThan(bytesOf(pieces.slice(-2)) + 50_000)
  await copyInto(install, rest)
  await newcomer.adopt(install)
  expect(hashed(await piecesOf(await newcomer.snapshot()))).toEqual(
    hashed(await piecesOf(snapshot)),
  )
  await newcomer.close()
})

test('install: a lagging replica gets only the ranges that differ from its own state', async () => {
  const [machine, behind] = [await filled(), await filled()]
  await machine.apply([entryOf(SESSIONS + 2, open, { session: 7, seq: 1 })])
  const snapshot = await machine.snapshot()
  const install = await behind.install(snapshot.meta)
  const pieces = await piecesOf(snapshot, 0, install.summary)
  expect(bytesOf(pieces)).toBeLessThan(50_000)
  await copyInto(install, pieces)
  await behind.adopt(install)
  expect(hashed(await piecesOf(await behind.snapshot()))).toEqual(hashed(await piecesOf(snapshot)))
  for (const each of [machine, behind]) await each.close()
})

test('install: an incomplete transfer is deleted once the replica follows the log, or if it is corrupt', async () => {
  const { store, snapshot } = await interrupted()
  const [following, damaged] = [store.afterCrash(), store.afterCrash()]
  const follower = await opened(following)
  expect(await following.generations()).toEqual([0, 1])
  await follower.apply([entryOf(1, open)])
  await follower.close()
  expect(await following.generations()).toEqual([0])

  const state = await damaged.open(1)
  await state.write([{ key: bytesOfKey(sessionKey(9)), value: new Uint8Array(9) }])
  await state.close()
  const newcomer = await opened(damaged)
  await expect(newcomer.install(snapshot.meta)).rejects.toMatchObject({ code: 'DATA_LOSS' })
  expect(newcomer.isCorrupt).toBe(false)
  expect((await newcomer.install(snapshot.meta)).summary).toHaveLength(0)
  await newcomer.close()
})

/** A snapshot with a row for each id. The byte beside it fills its value. */
async function snapshotWith(rows: Iterable<[number, number]>, index: number, valueBytes: number) {
  const state = await new MemoryStateStore().open(0)
  const writes = [...rows].map(([id, byte]) => {
    const key = bytesOfKey(sessionKey(id))
    return { key, value: withChecksum(key, new Uint8Array(valueBytes).fill(byte)) }
  })
  await state.write(writes)
  return new StoredSnapshot({ ...bootMark(BOOT), index, term: 2 }, state.snapshot(), checkedValue)
}

test('install: whatever earlier transfers left behind, the result is exactly the latest state', async () => {
  const change = fc.tuple(fc.nat(599), fc.nat(40), fc.option(fc.nat(3), { freq: 2 }))
  const round = fc.record({
    changes: fc.array(change, { maxLength: 8 }),
    pieces: fc.nat(6),
    next: fc.constantFrom('go on', 'crash', 'adopt'),
  })
  await fc.assert(
    fc.asyncProperty(fc.array(round, { minLength: 2, maxLength: 4 }), async (rounds) => {
      const rows = new Map(Array.from({ length: 500 }, (_, id) => [id, 0]))
      let store = new MemoryStateStore()
      let newcomer = await opened(store)
      let generation = 0
      for (const [at, { changes, pieces, next }] of rounds.entries()) {
        for (const [from, more, byte] of changes) {
          for (let id = from; id <= from + more; id++) {
            if (byte === null) rows.delete(id)
            else rows.set(id, byte)
          }
        }
        const snapshot = await snapshotWith(rows, at + 1, 5_000)
        const install = await newcomer.install(snapshot.meta)
        const all = await piecesOf(snapshot, 0, install.summary)
        for (const piece of all.slice(0, pieces)) await install.write(piece)
        if (next === 'adopt' || at === rounds.length - 1) {
          const rest = await piecesOf(snapshot, install.received, install.summary)
          for (const piece of rest) await install.write(piece)
          await install.finish()
          await newcomer.adopt(install)
          generation = install.generation
          const received = await piecesOf(await newcomer.snapshot())
          expect(hashed(received)).toEqual(hashed(await piecesOf(snapshot)))
        } else if (next === 'crash') {
          store = store.afterCrash()
          newcomer = machineOn(store)
          await newcomer.open(generation)
        }
      }
    }),
    { numRuns: 20 },
  )
})

test("install: pieces built for another receiver's rows are rejected", async () => {
  const installOver = async (byte: number) => {
    const newcomer = await opened(new MemoryStateStore())
    const earlier = await snapshotWith([[1, byte]], 1, 10)
    await copyInto(await newcomer.install(earlier.meta), await piecesOf(earlier))
    return newcomer.install(snapshot.meta)
  }
  const snapshot = await snapshotWith([[1, 1]], 2, 10)
  const [same, other] = [await installOver(1), await installOver(2)]
  const pieces = await piecesOf(snapshot, 0, same.summary)
  await copyInto(same, pieces)
  await expect(copyInto(other, pieces)).rejects.toThrow('rows that this replica does not have')
})

test('install: missing, corrupt, duplicate and swapped pieces are rejected', async () => {
  const machine = await filled()
  const snapshot = await machine.snapshot()
  const pieces = await piecesOf(snapshot)
  const { meta } = snapshot
  const newcomer = machineOn(new MemoryStateStore())
  await newcomer.open(0)
  const lost = { code: 'DATA_LOSS' }
  const install = await newcomer.install(meta)
  await expect(install.finish()).rejects.toMatchObject(lost)
  const notNext = { code: 'ABORTED' }
  await expect(install.write(pieces[1]!)).rejects.toMatchObject(notNext)
  await install.write(pieces[0]!)
  await expect(install.write(pieces[0]!)).rejects.toMatchObject(notNext)
  await expect(install.write(pieces[2]!)).rejects.toMatchObject(notNext)
  const flipped = Uint8Array.from(pieces[1]!)
  flipped[5_000]! ^= 1
  await expect(install.write(flipped)).rejects.toMatchObject(lost)
  await expect(install.write(pieces[1]!.subarray(0, 5_000))).rejects.toMatchObject(lost)
  expect(install.received).toBe(1)
  // After these errors the right piece is still accepted.
  for (const piece of pieces.slice(1, -1)) await install.write(piece)
  await expect(install.finish()).rejects.toMatchObject(lost)
  await install.write(pieces.at(-1)!)
  await expect(install.write(pieces.at(-1)!)).rejects.toMatchObject(notNext)
  await install.finish()
  const elsewhere = await newcomer.install({ ...meta, term: 9 })
  await expect(elsewhere.write(pieces[0]!)).rejects.toMatchObject(lost)
  await newcomer.close()
  await snapshot.close()
  await machine.close()
})

test('install: valid pieces from different states are rejected at the end', async () => {
  const store = new MemoryStateStore()
  const state = await store.open(0)
  const row = (id: number, byte: number) => {
    const key = bytesOfKey(sessionKey(id))
    return { key, value: withChecksum(key, new Uint8Array(400_000).fill(byte)) }
  }
  await state.write([row(1, 1), row(2, 1), row(3, 1), row(4, 1), row(5, 1)])
  const mark = { ...bootMark(BOOT), index: 9, term: 2 }
  const one = await piecesOf(new StoredSnapshot(mark, state.snapshot(), checkedValue))
  await state.write([row(2, 2)])
  const two = await piecesOf(new StoredSnapshot(mark, state.snapshot(), checkedValue))
  const newcomer = machineOn(new MemoryStateStore())
  await newcomer.open(0)
  const install = await newcomer.install({ index: 9, term: 2, configuration: BOOT })
  await install.write(one[0]!)
  await install.write(two[1]!)
  for (const piece of one.slice(2, -1)) await install.write(piece)
  await expect(install.write(one.at(-1)!)).rejects.toThrow('do not match the final hash')
  await newcomer.close()
})

test('snapshot: rows of any size are transferred', async () => {
  const sizes = fc.array(fc.integer({ min: 0, max: 300_000 }), { maxLength: 12 })
  await fc.assert(
    fc.asyncProperty(sizes, async (list) => {
      const store = new MemoryStateStore()
      const state = await store.open(0)
      const rows = list.map((size, at) => {
        const key = bytesOfKey(outcomeKey(at, size))
        return { key, value: withChecksum(key, new Uint8Array(size).fill(at)) }
      })
      await state.write(rows)
      const mark = { ...bootMark(BOOT), index: 9, term: 2 }
      const snapshot = new StoredSnapshot(mark, state.snapshot(), checkedValue)
      const pieces = await piecesOf(snapshot)
      const target = new MemoryStateStore()
      const newcomer = machineOn(target)
      await newcomer.open(0)
      const install = await newcomer.install(snapshot.meta)
      await copyInto(install, pieces)
      await newcomer.adopt(install)
      await newcomer.close()
      const copied = (await rowsOf(target, 1)).filter((text) => !text.startsWith('m/'))
      const golden = rows.map(
        ({ key, value }) => `${textOfKey(key)}=${Buffer.from(value).toString('hex')}`,
      )
      expect(copied).toEqual(golden.sort())
    }),
    { numRuns: 20 },
  )
})

test('snapshot: a corrupt value aborts it and is not sent', async () => {
  const store = (await template).afterCrash()
  const state = await store.open(0)
  const key = bytesOfKey(sessionKey(20_000))
  const value = Uint8Array.from(state.get(key)!)
  value[6]! ^= 8
  await state.write([{ key, value }])
  await state.close()
  const damaged = machineOn(store)
  await damaged.open(0)
  const snapshot = await damaged.snapshot()
  await expect(piecesOf(snapshot)).rejects.toMatchObject({ code: 'DATA_LOSS' })
  expect(damaged.isCorrupt).toBe(true)
  await snapshot.close()
  await damaged.close()
})
