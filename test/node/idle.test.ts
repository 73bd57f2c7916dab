/**
 * An idle node lets its disks sleep and wakes rarely. `npm run bench -- idle` measures the same
 * with real nodes.
 */

import { setImmediate as turn } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { EARLIEST_MS, HOUR_MS, MINUTE_MS, systemTimers } from '../../src/base/index.js'
import { copiesWorker, LastCopies, Monitor, Scrubber } from '../../src/healing/index.js'
import { ClusterClock, QuorumContact, TimeKeeper } from '../../src/metadata/index.js'
import { silentLog } from '../../src/observability/index.js'
import { rewriter } from '../../src/write/index.js'
import { newChunk } from '../support/chunk-store-suite.js'
import { randomBytes } from '../support/data.js'
import { ManualTime } from '../support/manual-time.js'
import { MemoryChunkStore } from '../support/memory-chunk-store.js'
import { cleanUp } from '../support/temp.js'

/** The parts of a leader that poll or save regularly, on one table and a manual clock. */
async function startParts() {
  const time = new ManualTime()
  const now = () => EARLIEST_MS + HOUR_MS + time.nowMs
  const clock = { ...time.clock, now, uptimeMs: time.clock.monotonicMs }
  const state = { clusterId: 'c', index: 1, timeMs: now() }
  const writes: { key: string; atMs: number }[] = []
  const wakes = new Set<number>()
  const after = (delayMs: number, run: () => void) =>
    time.timers.after(delayMs, () => {
      wakes.add(time.nowMs)
      run()
    })
  const listeners = new Set<(keys: string[]) => void>()
  const metadata = {
    status: () => ({ leading: true }),
    read: async () => ({ appliedIndex: state.index, get: () => undefined }),
    onChange: () => () => {},
    onApplied: (listener: (keys: string[]) => void) => {
      listeners.add(listener)
      return () => listeners.delete(listener)
    },
  } as never
  const table = {
    get: async () => undefined,
    put: async (key: string) => void writes.push({ key, atMs: time.nowMs }),
  }
  const shared = { metadata, table, clock, timers: { ...systemTimers, after }, log: silentLog }
  const store = new MemoryChunkStore()
  await store.put(Array.from({ length: 1000 }, (_, seed) => newChunk(randomBytes(10, seed))))
  const facts = () => ({ clusterId: 'c', self: 'a:1', voters: ['a:1'], stateMs: state.timeMs })
  const healing = { ...shared, overview: { index: undefined }, members: () => new Map() }
  const parts = [
    new TimeKeeper({ ...shared, clock: new ClusterClock(clock, facts) }),
    new QuorumContact({ ...shared, replica: () => state }),
    new Monitor({
      ...shared,
      watch: () => ({ nodes: () => [] }),
      history: { verify: async function* () {} },
      changes: () => state.index,
    }),
    new Scrubber({ ...shared, store, verifier: undefined as never }, { periodMs: 720 * HOUR_MS }),
    copiesWorker(healing),
    new LastCopies(healing as never, { peerId: 'a' }),
    rewriter(healing as never, { peerId: 'a' }),
  ]
  for (const part of parts) await part.start()
  const stop = async () => {
    for (const part of parts) await part.stop()
  }
  cleanUp(stop)
  /** Runs until this time, and returns what has happened since the last call. */
  const runUntil = async (endMs: number) => {
    while (time.nowMs < endMs) {
      await turn()
      time.goTo(Math.min(endMs, time.nextMs))
    }
    await turn()
    const happened = { writes: writes.splice(0), wakes: wakes.size }
    wakes.clear()
    return happened
  }
  const apply = () => {
    state.index++
    state.timeMs = now()
    for (const listener of listeners) listener([])
  }
  return { runUntil, apply, stop, writes }
}

const keysOf = (writes: { key: string }[]) => [...new Set(writes.map(({ key }) => key))].sort()

test('idle: nothing is written for six hours, and then everything at once', async () => {
  const { runUntil } = await startParts()
  await runUntil(2 * MINUTE_MS)
  const resting = await runUntil(6 * HOUR_MS - MINUTE_MS)
  expect(resting.writes).toEqual([])
  // Six samples, four confirmations and four polls in a minute.
  expect(resting.wakes).toBeLessThanOrEqual(14 * 358)
  const { writes } = await runUntil(6 * HOUR_MS + MINUTE_MS)
  expect(keysOf(writes)).toEqual(['clock', 'confirmation', 'samples', 'scrub'])
  expect((await runUntil(7 * HOUR_MS)).writes).toEqual([])
})

test('idle: a change restores the full pace, and the records are saved with it', async () => {
  const { runUntil, apply } = await startParts()
  await runUntil(HOUR_MS)
  apply()
  const { writes, wakes } = await runUntil(HOUR_MS + MINUTE_MS / 2)
  expect(keysOf(writes)).toEqual(['clock', 'confirmation', 'samples'])
  expect(wakes).toBeGreaterThanOrEqual(30)
  expect((await runUntil(2 * HOUR_MS)).writes).toEqual([])
})

test('idle: the records are saved at shutdown', async () => {
  const { runUntil, stop, writes } = await startParts()
  await runUntil(10 * MINUTE_MS)
  await stop()
  expect(keysOf(writes)).toEqual(['clock', 'confirmation', 'samples'])
})
