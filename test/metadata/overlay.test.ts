import { describe, expect, test } from 'vitest'
import type { MetadataMachine, StateGeneration } from '../../src/metadata/index.js'
import { SESSIONS } from '../../src/metadata/state-machine/codec.js'
import { textOfKey } from '../../src/metadata/state-machine/keys.js'
import { Overlay } from '../../src/metadata/state-machine/overlay.js'
import { SESSION_TTL_MS, sessionKey } from '../../src/metadata/state-machine/session-rules.js'
import { StateValue } from '../../src/metadata/state-machine/state-value.js'
import { MemoryStateStore } from '../support/memory-state-store.js'
import { eventually } from '../support/temp.js'
import { BOOT, entryOf, machineOn, open, TIME_MS } from './machine-support.js'

/** Records which keys are read from the store. */
class CountingStore extends MemoryStateStore {
  readonly asked: string[] = []

  override async open(generation: number) {
    const opened = await super.open(generation)
    const counted: StateGeneration = {
      generation,
      get: (key) => {
        this.asked.push(textOfKey(key))
        return opened.get(key)
      },
      cursor: (range) => opened.cursor(range),
      snapshot: () => opened.snapshot(),
      close: () => opened.close(),
      write: (writes) => opened.write(writes),
    }
    return counted as typeof opened
  }
}

const record = (lowest: number) =>
  StateValue.ofRecord({ lowest, highest: lowest, activeMs: TIME_MS }, SESSIONS)
const flushed = (machine: MetadataMachine) =>
  eventually('a flush', () => machine.durableIndex === machine.appliedIndex)

describe('overlay: cached store records', () => {
  const write = (key: string, value: StateValue | undefined) =>
    new Map([[key, { key, value, fresh: false }]])

  test('keeps written records, but not removed ones or raw bytes', () => {
    const overlay = new Overlay()
    const [one, two] = [record(1), record(2)]
    overlay.add(new Map([...write('a', one), ...write('b', StateValue.ofBytes(new Uint8Array(1)))]))
    overlay.take()
    overlay.add(write('a', two))
    overlay.written()
    expect(overlay.get('a')?.value).toBe(two)
    expect([overlay.known('a'), overlay.known('b')]).toEqual([one, undefined])
    overlay.take()
    overlay.written()
    expect(overlay.known('a')).toBe(two)
    overlay.add(write('a', undefined))
    overlay.take()
    overlay.written()
    expect(overlay.known('a')).toBeUndefined()
  })

  test('keeps a new record only until the next flush, and forgets that it was missing', () => {
    const overlay = new Overlay()
    const value = record(1)
    overlay.learn('a', 'nothing')
    overlay.add(new Map([['a', { key: 'a', value, fresh: true }]]))
    overlay.take()
    overlay.written()
    expect(overlay.known('a')).toBe(value)
    overlay.take()
    overlay.written()
    expect(overlay.known('a')).toBeUndefined()
  })

  test('evicts records that have not been used for a long time', () => {
    const overlay = new Overlay()
    const value = StateValue.ofBytes(new Uint8Array(2 ** 16))
    overlay.learn('used', value)
    overlay.learn('unused', value)
    for (let at = 0; at < 1_000; at++) {
      overlay.learn(`other ${at}`, value)
      expect(overlay.known('used')).toBe(value)
    }
    expect(overlay.known('unused')).toBeUndefined()
    const known = Array.from({ length: 1_000 }, (_, at) => overlay.known(`other ${at}`))
    expect(known.filter((each) => each !== undefined).length).toBeLessThan(150)
  })

  test('a removed record stays removed', () => {
    const overlay = new Overlay()
    const large = StateValue.ofBytes(new Uint8Array(2 ** 20))
    overlay.learn('a', record(1))
    for (let at = 0; at < 5; at++) overlay.learn(`large ${at}`, large)
    overlay.add(write('a', undefined))
    overlay.take()
    overlay.written()
    expect(overlay.known('a')).toBeUndefined()
  })
})

test('machine: reads a record from the store only once, even if many commands need it', async () => {
  const store = new CountingStore()
  const machine = machineOn(store, { flushDelayMs: 0 })
  await machine.open(0)
  await machine.apply([entryOf(1, open)])
  await flushed(machine)
  store.asked.length = 0
  for (let seq = 1; seq < 4; seq++) {
    await machine.apply([entryOf(1 + seq, open, { session: 1, seq, lowest: 1 })])
    await flushed(machine)
  }
  expect(store.asked.filter((key) => key === sessionKey(1))).toEqual([])
  await machine.close()
  const again = machineOn(store)
  await again.open(0)
  store.asked.length = 0
  for (let at = 0; at < 3; at++) expect(again.get(sessionKey(1))).toBeDefined()
  expect(store.asked).toEqual([sessionKey(1)])
  await again.close()
})

test('machine: queries the store only once for a missing key', async () => {
  const store = new CountingStore()
  const machine = machineOn(store, { flushDelayMs: 0 })
  await machine.open(0)
  store.asked.length = 0
  for (let at = 0; at < 3; at++) expect(machine.get(sessionKey(1))).toBeUndefined()
  expect(store.asked).toEqual([sessionKey(1)])
  for (const index of [1, 2, 3]) {
    await machine.apply([entryOf(index, open)])
    await flushed(machine)
    expect(machine.get(sessionKey(1))).toBeDefined()
  }
  expect(machine.get(sessionKey(9))).toBeUndefined()
  await machine.close()
  expect(() => machine.get(sessionKey(9))).toThrow('not open')
})

test('machine: removing a record also removes it from memory', async () => {
  const machine = machineOn(new MemoryStateStore(), { flushDelayMs: 0 })
  await machine.open(0)
  await machine.apply([entryOf(1, open), entryOf(2, open)])
  await flushed(machine)
  const timeMs = TIME_MS + SESSION_TTL_MS
  const expire = { type: 'expireSessions', sessions: [1] } as const
  await machine.apply([entryOf(3, expire, undefined, { timeMs })])
  expect(machine.get(sessionKey(1))).toBeUndefined()
  await flushed(machine)
  expect(machine.get(sessionKey(1))).toBeUndefined()
  expect(machine.get(sessionKey(2))).toBeDefined()
  await machine.close()
})

test('machine: a replaced state leaves no records in memory', async () => {
  const source = machineOn(new MemoryStateStore())
  await source.open(0)
  await source.apply([entryOf(1, open)])
  const snapshot = await source.snapshot()
  const machine = machineOn(new MemoryStateStore(), { flushDelayMs: 0 })
  await machine.open(0)
  const used = { session: 1, seq: 1 }
  await machine.apply([entryOf(1, open), entryOf(2, open, used), entryOf(3, open)])
  await flushed(machine)
  expect(machine.get(sessionKey(1))?.record(SESSIONS).highest).toBe(1)
  const install = await machine.install({ index: 1, term: 1, configuration: BOOT })
  for await (const piece of snapshot.chunks()) await install.write(piece)
  await install.finish()
  await machine.adopt(install)
  expect(machine.get(sessionKey(3))).toBeUndefined()
  expect(machine.get(sessionKey(1))?.record(SESSIONS).highest).toBe(0)
  await snapshot.close()
  await source.close()
  await machine.close()
})
