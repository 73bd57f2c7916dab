/**
 * The regular check of all chunks: its pace, its progress over restarts, and what happens with
 * damage.
 */
import { expect, test, vi } from 'vitest'
import { Scrubber, type VerifyEvent } from '../../src/healing/index.js'
import { silentLog } from '../../src/observability/index.js'
import { memoryTable } from '../gateway/fakes.js'
import { newChunk } from '../support/chunk-store-suite.js'
import { randomBytes } from '../support/data.js'
import { ManualTime } from '../support/manual-time.js'
import { MemoryChunkStore } from '../support/memory-chunk-store.js'
import { eventually } from '../support/temp.js'

const DAY_MS = 24 * 3_600_000
const CHUNKS = 400

async function world() {
  const store = new MemoryChunkStore()
  // Always the same chunks, because they are checked in the order of their digests.
  const chunks = Array.from({ length: CHUNKS }, (_, seed) => newChunk(randomBytes(100, seed)))
  await store.put(chunks)
  const time = new ManualTime()
  const clock = { ...time.clock, aheadMs: 0, now: (): number => time.nowMs + clock.aheadMs }
  const table = memoryTable()
  const repairs: object[] = []
  const verifier = {
    async *verify(): AsyncGenerator<VerifyEvent> {},
    async repairCorrupt(options: object) {
      repairs.push(options)
      return { checked: 0, damaged: 1, repaired: 1 }
    },
  }
  const scrubber = () =>
    new Scrubber(
      { store, verifier, table, clock, timers: time.timers, log: silentLog },
      { periodMs: 30 * DAY_MS },
    )
  /** Lets the scrubber work until the given day, and waits until it rests. */
  const until = async (day: number) => {
    const rests = () => eventually('it rests', () => time.pending > 0, { everyMs: 1 })
    await rests()
    while (time.nowMs < day * DAY_MS) {
      time.goTo(Math.min(day * DAY_MS, time.nowMs + DAY_MS / 4))
      await rests()
    }
  }
  return { store, chunks, scrubber, until, repairs, time, clock }
}

test('scrub: spreads reads evenly over the period, even after a restart, and then starts over', async () => {
  const { scrubber, until, time } = await world()
  const first = scrubber()
  await first.start()
  await until(10)
  const { checked, done } = first.status()
  expect(done).toBeCloseTo(1 / 3, 1)
  expect(checked / CHUNKS).toBeCloseTo(1 / 3, 1)
  await first.stop()

  const second = scrubber()
  await second.start()
  expect(second.status()).toEqual(first.status())
  await until(20)
  expect(second.status().checked / CHUNKS).toBeCloseTo(2 / 3, 1)
  await second.setPaused(true)
  await new Promise(setImmediate)
  time.goTo(29 * DAY_MS)
  expect(second.status()).toMatchObject({ state: 'paused', lastEndedMs: undefined })
  await second.setPaused(false)
  await until(31)
  const { lastEndedMs = 0, checked: next } = second.status()
  expect(lastEndedMs / DAY_MS).toBeCloseTo(30, 0)
  expect(next).toBeLessThan(CHUNKS / 10)
  await second.stop()
})

test('scrub: a node that was off waits a minute after startup before catching up', async () => {
  const { scrubber, store, time, until } = await world()
  const first = scrubber()
  await first.start()
  await first.stop()
  time.goTo(10 * DAY_MS)
  const list = vi.spyOn(store, 'list')
  const second = scrubber()
  await second.start()
  await until(10 + 59_000 / DAY_MS)
  expect(list).not.toHaveBeenCalled()
  await until(10 + 61_000 / DAY_MS)
  expect(second.status().done).toBeCloseTo(1 / 3, 1)
  await second.stop()
})

test('scrub: continues after the clock was ahead', async () => {
  const { scrubber, until, clock } = await world()
  clock.aheadMs = 400 * DAY_MS
  const it = scrubber()
  await it.start()
  await until(6)
  clock.aheadMs = 0
  await until(15)
  expect(it.status().done).toBeCloseTo(0.5, 1)
  await it.stop()
})

test('scrub: corrupt chunks are counted, and repaired immediately', async () => {
  const { store, chunks, scrubber, until, repairs } = await world()
  for (const { digest } of chunks.slice(0, 20)) store.damage(digest)
  const one = scrubber()
  await one.start()
  await until(29.9)
  expect(one.status().damaged).toBe(20)
  expect(repairs).not.toEqual([])
  await one.stop()
})
