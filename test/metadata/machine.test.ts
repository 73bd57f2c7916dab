import fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { DAY_MS, DpsError, type Timers } from '../../src/base/index.js'
import {
  type Command,
  LevelStateStore,
  type MetadataMachine,
  pastVersions,
  type Row,
  type StateGeneration,
  type StateStore,
  type StoreWrite,
} from '../../src/metadata/index.js'
import { decodeEntry, decodeOutcome, encodeMark } from '../../src/metadata/state-machine/codec.js'
import { encodeEntry } from '../../src/metadata/state-machine/index.js'
import {
  bytesOfKey,
  rangeOf,
  STATE_RANGE,
  textOfKey,
} from '../../src/metadata/state-machine/keys.js'
import { bootMark, MARK_KEY } from '../../src/metadata/state-machine/mark.js'
import { SESSION_TTL_MS, sessionKey } from '../../src/metadata/state-machine/session-rules.js'
import { withChecksum } from '../../src/metadata/state-machine/values.js'
import type { Entry } from '../../src/raft/index.js'
import type { PastVersion } from '../../src/wire/state/types.js'
import { MemoryStateStore } from '../support/memory-state-store.js'
import { eventually, tempDir } from '../support/temp.js'
import { BOOT, entryOf, machineOn, open, TIME_MS } from './machine-support.js'
import { ATTRIBUTES, place } from './namespace-support.js'

/** Timers that never fire, so that a flush must have another cause. */
const NEVER: Timers = { after: () => () => {}, turn: () => {}, settle: () => Promise.resolve() }

/** A store whose writes wait until the test completes them or lets them fail. */
class HeldStore implements StateStore {
  readonly inner = new MemoryStateStore()
  readonly held: { writes: readonly StoreWrite[]; let(): void; fail(error: DpsError): void }[] = []
  hold = true

  generations = () => this.inner.generations()
  remove = (generation: number) => this.inner.remove(generation)
  setAside = (generation: number) => this.inner.setAside(generation)

  async open(generation: number): Promise<StateGeneration> {
    const inner = await this.inner.open(generation)
    return {
      generation,
      get: (key) => inner.get(key),
      cursor: (range) => inner.cursor(range),
      snapshot: () => inner.snapshot(),
      close: () => inner.close(),
      write: (writes) => {
        if (!this.hold) return inner.write(writes)
        return new Promise((resolve, reject) => {
          this.held.push({ writes, let: () => resolve(inner.write(writes)), fail: reject })
        })
      },
    }
  }
}

const sessionsOf = async (machine: MetadataMachine): Promise<number[]> => {
  const rows: Row[] = []
  for await (const page of machine.range(rangeOf('s/'))) rows.push(...page)
  return rows.map(([key]) => Number(Buffer.from(key).readBigUInt64BE(2)))
}

const opening = (from: number, count: number): Entry[] =>
  Array.from({ length: count }, (_, at) => entryOf(from + at, open))

/** All rows in the store of a closed machine, with their checksums. */
async function rowsOf(store: StateStore, generation = 0): Promise<[string, string][]> {
  const state = await store.open(generation)
  const rows = await state.cursor(STATE_RANGE).next(10_000)
  await state.close()
  return rows.map(([key, value]) => [textOfKey(key), Buffer.from(value).toString('hex')])
}

async function flip(store: StateStore, key: Uint8Array, generation = 0): Promise<void> {
  const state = await store.open(generation)
  const value = Uint8Array.from(state.get(key)!)
  value[value.length - 1]! ^= 1
  await state.write([{ key, value }])
  await state.close()
}

describe('machine: durability', () => {
  test('machine: results are visible before they are durable, and reads merge both', async () => {
    const store = new HeldStore()
    const machine = machineOn(store, { flushDelayMs: 1 })
    await machine.open(0)
    const [result] = await machine.apply([entryOf(1, open)])
    expect(decodeOutcome(result!)).toMatchObject({ status: 'done' })
    expect([machine.appliedIndex, machine.durableIndex]).toEqual([1, 0])
    expect(machine.get(sessionKey(1))).toBeDefined()
    await eventually('a flush', () => store.held.length === 1)
    await machine.apply(opening(2, 2))
    expect(await sessionsOf(machine)).toEqual([1, 2, 3])
    // Only one batch is written at a time, so newer entries wait.
    expect(store.held.length).toBe(1)
    store.hold = false
    store.held[0]!.let()
    await eventually('durable', () => machine.durableIndex === 3)
    expect(await sessionsOf(machine)).toEqual([1, 2, 3])
    expect(machine.overlayBytes).toBe(0)
    await machine.close()
  })

  test('machine: one batch contains the changes and their mark', async () => {
    const store = new HeldStore()
    const machine = machineOn(store, { flushDelayMs: 1 })
    await machine.open(0)
    const change = { kind: 'addLearner', id: 'm3:1', context: new Uint8Array(0) } as const
    await machine.apply([
      entryOf(1, open),
      { kind: 'noop', index: 2, term: 2 },
      { kind: 'config', index: 3, term: 2, change },
    ])
    await eventually('a flush', () => store.held.length === 1)
    const { writes } = store.held[0]!
    expect(writes.map(({ key }) => textOfKey(key).slice(0, 2))).toEqual(['m/', 's/', 'm/'])
    store.hold = false
    store.held[0]!.let()
    await machine.close()
    const again = machineOn(store)
    await again.open(0)
    expect(again.mark).toMatchObject({
      index: 3,
      term: 2,
      timeMs: TIME_MS,
      level: 1,
      configuration: { voters: ['m1:1', 'm2:1'], learners: ['m3:1'] },
    })
    await again.close()
  })

  test('machine: after a power loss, it resumes from its mark and reaches the same state', async () => {
    const entries = [
      ...opening(1, 3),
      ...[1, 2, 3, 4].map((seq) => entryOf(3 + seq, open, { session: 2, seq, lowest: 1 })),
      entryOf(8, open, { session: 2, seq: 5, lowest: 4 }),
    ]
    const whole = new MemoryStateStore()
    const machine = machineOn(whole)
    await machine.open(0)
    await machine.apply(entries)
    await machine.close()
    const golden = await rowsOf(whole)
    for (let crashAt = 0; crashAt < entries.length; crashAt++) {
      const store = new HeldStore()
      store.hold = false
      const before = machineOn(store, {}, NEVER)
      await before.open(0)
      await before.apply(entries.slice(0, crashAt))
      await (await before.snapshot()).close()
      await before.apply(entries.slice(crashAt, crashAt + 2))
      // Power loss: everything that was not flushed is gone.
      const survived = store.inner.afterCrash()
      const after = machineOn(survived)
      await after.open(0)
      expect(after.appliedIndex).toBe(crashAt)
      await after.apply(entries.slice(crashAt))
      await after.close()
      expect(await rowsOf(survived)).toEqual(golden)
    }
  })

  test('machine: applying pauses while too many changes are not durable', async () => {
    const store = new HeldStore()
    const machine = machineOn(store, { overlayBytesMax: 4_000, flushBytes: 1_000 })
    await machine.open(0)
    let done = false
    const applying = machine.apply(opening(1, 100)).then(() => {
      done = true
    })
    await eventually('a flush', () => store.held.length === 1)
    expect(done).toBe(false)
    expect(machine.appliedIndex).toBeLessThan(100)
    expect(machine.overlayBytes).toBeLessThan(5_000)
    store.hold = false
    store.held[0]!.let()
    await applying
    expect(machine.appliedIndex).toBe(100)
    await machine.close()
  })

  test('machine: stops after a failed write', async () => {
    const store = new HeldStore()
    const machine = machineOn(store, { flushDelayMs: 1 })
    let told = 0
    machine.onDurable(() => told++)
    await machine.open(0)
    await machine.apply([entryOf(1, open)])
    await eventually('a flush', () => store.held.length === 1)
    store.held[0]!.fail(new DpsError('RESOURCE_EXHAUSTED', 'the disk is full'))
    await eventually('the failure', () => told === 1)
    expect(machine.failure).toMatchObject({ code: 'RESOURCE_EXHAUSTED' })
    await expect(machine.apply(opening(2, 1))).rejects.toThrow('the disk is full')
    await expect(machine.snapshot()).rejects.toThrow('the disk is full')
    expect(machine.durableIndex).toBe(0)
    expect(machine.get(sessionKey(1))).toBeDefined()
    await machine.close()
    expect(store.held.length).toBe(1)
  })

  test('machine: a disk error ends the wait for space', async () => {
    const store = new HeldStore()
    const machine = machineOn(store, { overlayBytesMax: 4_000, flushBytes: 1_000 })
    await machine.open(0)
    const applying = machine.apply(opening(1, 100))
    await eventually('a flush', () => store.held.length === 1)
    store.held[0]!.fail(new DpsError('RESOURCE_EXHAUSTED', 'the disk is full'))
    await expect(applying).rejects.toThrow('the disk is full')
    await machine.close()
  })

  test('machine: a record that is written and removed between two flushes never reaches the disk', async () => {
    const store = new HeldStore()
    const machine = machineOn(store, {}, NEVER)
    await machine.open(0)
    await machine.apply([
      entryOf(1, open),
      ...[1, 2, 3, 4].map((seq) => entryOf(1 + seq, open, { session: 1, seq, lowest: seq })),
    ])
    const closing = machine.close()
    await eventually('a flush', () => store.held.length === 1)
    const outcomes = store.held[0]!.writes.filter(({ key }) => textOfKey(key).startsWith('r/'))
    expect(outcomes.length).toBe(1)
    store.hold = false
    store.held[0]!.let()
    await closing
  })
})

describe('machine: reading', () => {
  test('machine: ranges merge store and overlay, paginated and in both directions', async () => {
    const ops = fc.array(
      fc.record({
        kind: fc.constantFrom('open', 'use', 'expire', 'flush'),
        session: fc.integer({ min: 1, max: 20 }),
      }),
      { minLength: 1, maxLength: 40 },
    )
    await fc.assert(
      fc.asyncProperty(
        ops,
        fc.boolean(),
        fc.integer({ min: 1, max: 7 }),
        async (steps, reverse, limit) => {
          const machine = machineOn(new MemoryStateStore(), {}, NEVER)
          await machine.open(0)
          await machine.apply(opening(1, 15))
          await (await machine.snapshot()).close()
          const model = new Set(Array.from({ length: 15 }, (_, at) => at + 1))
          let index = 15
          let timeMs = TIME_MS
          for (const { kind, session } of steps) {
            if (kind === 'flush') {
              await (await machine.snapshot()).close()
              continue
            }
            // So much later that every session not used in this step may expire.
            timeMs += SESSION_TTL_MS
            index++
            const expire = { type: 'expireSessions', sessions: [session] } as const
            if (kind === 'expire') {
              await machine.apply([entryOf(index, expire, undefined, { timeMs })])
              model.delete(session)
              continue
            }
            const seq = index
            const used = kind === 'use' ? { session, seq, lowest: seq } : undefined
            await machine.apply([entryOf(index, open, used, { timeMs })])
            if (kind === 'open' || model.has(session)) model.add(index)
          }
          const expected = [...model].sort((a, b) => a - b).map((id) => sessionKey(id))
          for (let id = 0; id <= index; id++) {
            expect(machine.get(sessionKey(id)) !== undefined, `session ${id}`).toBe(model.has(id))
          }
          if (reverse) expected.reverse()
          for (const wanted of [limit, undefined]) {
            const seen: string[] = []
            const range = { ...rangeOf('s/'), reverse, ...(wanted && { limit: wanted }) }
            for await (const rows of machine.range(range)) {
              seen.push(...rows.map(([key]) => textOfKey(key)))
            }
            expect(seen).toEqual(expected.slice(0, wanted))
          }
          await machine.close()
        },
      ),
      { numRuns: 100 },
    )
  })

  test('machine: a long listing continues while entries are applied and flushed', async () => {
    const machine = machineOn(new LevelStateStore(tempDir()), { flushDelayMs: 0 })
    await machine.open(0)
    await machine.apply(opening(1, 5_000))
    const seen: number[] = []
    let index = 5_000
    for await (const rows of machine.range(rangeOf('s/'))) {
      seen.push(...rows.map(([key]) => Number(Buffer.from(key).readBigUInt64BE(2))))
      if (index < 6_000) await machine.apply(opening(index + 1, 100))
      index = machine.appliedIndex
    }
    expect(seen).toEqual([...new Set(seen)].sort((a, b) => a - b))
    expect(seen.slice(0, 5_000)).toEqual(Array.from({ length: 5_000 }, (_, at) => at + 1))
    await machine.close()
  })

  test('machine: reports the written keys to listeners', async () => {
    const machine = machineOn(new MemoryStateStore())
    await machine.open(0)
    const heard: string[] = []
    const off = machine.onApplied((keys) => {
      heard.push(keys === 'all' ? keys : keys.join())
    })
    await machine.apply([entryOf(1, open), { kind: 'noop', index: 2, term: 1 }])
    off()
    await machine.apply([entryOf(3, open)])
    expect(heard).toEqual([`m/epoch,${sessionKey(1)}`])
    await machine.close()
  })
})

describe('machine: fatal errors', () => {
  test('machine: an unknown command', async () => {
    const machine = machineOn(new MemoryStateStore())
    await machine.open(0)
    const known = entryOf(1, open) as Entry & { kind: 'command' }
    const data = encodeEntry(1, { ...decodeEntry(known.data).proposal, tag: 60_000 })
    await expect(machine.apply([{ ...known, data }])).rejects.toMatchObject({
      code: 'UNIMPLEMENTED',
      message: 'unknown command 60000 (version 1)',
    })
    expect(machine.appliedIndex).toBe(0)
    await expect(machine.apply([known])).rejects.toMatchObject({ code: 'UNIMPLEMENTED' })
    await machine.close()
  })

  test.each([0, 1_000])('machine: a state with unknown level %i', async (level) => {
    const store = new MemoryStateStore()
    const state = await store.open(0)
    const mark = encodeMark({ ...bootMark(BOOT), level, index: 5, term: 1 })
    await state.write([{ key: MARK_KEY, value: withChecksum(MARK_KEY, mark) }])
    await state.close()
    const machine = machineOn(store)
    await expect(machine.open(0)).rejects.toMatchObject({ code: 'UNIMPLEMENTED' })
    expect(machine.isCorrupt).toBe(false)
  })

  const stores: [string, () => StateStore][] = [
    ['memory', () => new MemoryStateStore()],
    ['LevelDB', () => new LevelStateStore(tempDir())],
  ]
  test.each(stores)(
    'machine: stops at a corrupt value and reports it (%s)',
    async (_name, make) => {
      const store = make()
      const machine = machineOn(store)
      await machine.open(0)
      await machine.apply(opening(1, 2))
      await machine.close()
      await flip(store, bytesOfKey(sessionKey(2)))
      const again = machineOn(store)
      await again.open(0)
      expect(again.get(sessionKey(1))).toBeDefined()
      const damage = { code: 'DATA_LOSS', message: expect.stringContaining('s/\\x00') }
      await expect(again.apply([entryOf(3, open, { session: 2, seq: 1 })])).rejects.toMatchObject(
        damage,
      )
      expect(again.isCorrupt).toBe(true)
      await expect(again.apply([entryOf(3, open)])).rejects.toMatchObject(damage)
      await again.close()
    },
  )

  test('machine: corruption found by a read also stops it', async () => {
    const store = new MemoryStateStore()
    const machine = machineOn(store)
    await machine.open(0)
    await machine.apply(opening(1, 2))
    await machine.close()
    await flip(store, bytesOfKey(sessionKey(1)))
    const again = machineOn(store)
    await again.open(0)
    await expect(sessionsOf(again)).rejects.toMatchObject({ code: 'DATA_LOSS' })
    await expect(again.apply([entryOf(3, open)])).rejects.toMatchObject({ code: 'DATA_LOSS' })
    await again.close()
  })

  test('machine: a lost or corrupt mark', async () => {
    const store = new MemoryStateStore()
    const machine = machineOn(store)
    await machine.open(0)
    await machine.apply(opening(1, 2))
    await machine.close()
    await flip(store, MARK_KEY)
    const flipped = machineOn(store)
    await expect(flipped.open(0)).rejects.toMatchObject({ code: 'DATA_LOSS' })
    expect(flipped.isCorrupt).toBe(true)
    const state = await store.open(0)
    await state.write([{ key: MARK_KEY, value: undefined }])
    await state.close()
    await expect(machineOn(store).open(0)).rejects.toThrow('its mark is missing')
  })
})

test("machine: the state's time never goes backwards", async () => {
  const machine = machineOn(new MemoryStateStore())
  await machine.open(0)
  await machine.apply([entryOf(1, open, undefined, { timeMs: TIME_MS })])
  await machine.apply([entryOf(2, open, undefined, { timeMs: TIME_MS - 5_000 })])
  expect(machine.mark.timeMs).toBe(TIME_MS)
  await machine.close()
})

test("machine: a date is only an estimate while the state's time awaits correction", async () => {
  const machine = machineOn(new MemoryStateStore())
  await machine.open(0)
  let index = 0
  const run = (command: Command, timeMs: number) =>
    machine.apply([entryOf(++index, command, undefined, { timeMs })])
  await run({ type: 'setUndoWindow', windowMs: DAY_MS }, TIME_MS)
  for (const timeMs of [TIME_MS - 5_000, TIME_MS - DAY_MS]) {
    await run({ type: 'mkdir', place: place('/a'), attributes: ATTRIBUTES, parents: false }, timeMs)
    await run({ type: 'remove', place: place('/a'), recursive: true, by: 'a' }, timeMs)
  }
  const { value: versions } = await pastVersions(machine).next()
  expect(versions.map((each: PastVersion) => each.isDateEstimated)).toEqual([undefined, true])
  await machine.close()
})

test('machine: a malformed entry is rejected, and later ones are applied', async () => {
  const machine = machineOn(new MemoryStateStore())
  await machine.open(0)
  const malformed = { kind: 'command' as const, index: 1, term: 1, data: Uint8Array.of(1, 2, 3) }
  const results = await machine.apply([malformed, entryOf(2, open)])
  expect(results.map((result) => decodeOutcome(result!).status)).toEqual(['refused', 'done'])
  await machine.close()
})

test('an entry retains no more memory than its size, because the log holds it for a long time', () => {
  const { data } = entryOf(1, open) as Entry & { kind: 'command' }
  expect(data.buffer.byteLength).toBe(data.byteLength)
})
