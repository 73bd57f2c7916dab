import { expect, test } from 'vitest'
import { isRetained, releasedBlocks } from '../../src/metadata/seals/retention.js'
import type { RetainedBlock } from '../../src/wire/state/types.js'

const MINUTE_MS = 60_000
const HOUR_MS = 60 * MINUTE_MS
const DAY_MS = 24 * HOUR_MS
const START_MS = 20_000 * DAY_MS

test('retention: hourly states are kept for two days and daily ones for a month, however often old blocks are released', () => {
  let kept: RetainedBlock[] = []
  let height = 0
  // A block every ten minutes for 40 days.
  for (let timeMs = START_MS; timeMs < START_MS + 40 * DAY_MS; timeMs += 10 * MINUTE_MS) {
    height++
    kept.push({ height, index: 10 * height, timeMs, ranMs: 0 })
    const released = new Set(releasedBlocks(kept, timeMs))
    kept = kept.filter((block) => !released.has(block.height))
    expect(kept.length).toBeLessThan(90)
  }
  const nowMs = START_MS + 40 * DAY_MS
  const agesMs = kept.map(({ timeMs }) => nowMs - timeMs)
  const within = (fromMs: number, toMs: number) =>
    agesMs.filter((ageMs) => ageMs > fromMs && ageMs <= toMs).length
  expect(within(0, HOUR_MS)).toBe(6)
  expect(within(HOUR_MS, 2 * DAY_MS)).toBe(47)
  expect(within(2 * DAY_MS, 30 * DAY_MS)).toBe(28)
  expect(within(30 * DAY_MS + HOUR_MS, 50 * DAY_MS)).toBe(0)
  // The last block of a day, not the first.
  expect(
    (nowMs - 10 * DAY_MS - kept.find(({ timeMs }) => timeMs > nowMs - 11 * DAY_MS)!.timeMs) /
      MINUTE_MS,
  ).toBe(10)
})

test('retention: the newest block is kept, however old it is', () => {
  const blocks = [1, 2].map((height) => ({ height, index: height, timeMs: START_MS, ranMs: 0 }))
  expect(releasedBlocks(blocks, START_MS + 400 * DAY_MS)).toEqual([1])
})

test('retention: an object is needed if a retained block was created while it existed', () => {
  const blocks = [{ height: 1, index: 10, timeMs: START_MS, ranMs: 0 }]
  const cases = [
    [1, 10],
    [1, 11],
    [10, 11],
    [11, 12],
  ].map(([from, until]) => isRetained(blocks, { from: from!, until: until! }))
  expect(cases).toEqual([false, true, true, false])
})

test('retention: with another rule, monthly and weekly states are kept too', () => {
  const rule = {
    allMs: 0,
    hourlyMs: 0,
    dailyMs: 3 * DAY_MS,
    weeklyMs: 28 * DAY_MS,
    monthlyMs: 400 * DAY_MS,
  }
  let kept: RetainedBlock[] = []
  const start = Date.parse('2026-01-01T12:00:00Z')
  const days = 200
  for (let day = 0; day < days; day++) {
    kept.push({ height: day + 1, index: day + 1, timeMs: start + day * DAY_MS, ranMs: 0 })
    const released = new Set(releasedBlocks(kept, start + day * DAY_MS, rule))
    kept = kept.filter((block) => !released.has(block.height))
  }
  expect(kept.map(({ timeMs }) => new Date(timeMs).toISOString().slice(0, 10))).toEqual([
    '2026-01-31',
    '2026-02-28',
    '2026-03-31',
    '2026-04-30',
    '2026-05-31',
    // Sundays.
    '2026-06-28',
    '2026-06-30',
    '2026-07-05',
    '2026-07-12',
    // The last three days.
    '2026-07-17',
    '2026-07-18',
    '2026-07-19',
  ])
})

test('retention: with too many states, the oldest are dropped, except the last of each hour or day', () => {
  const rule = { allMs: 90 * DAY_MS, hourlyMs: 0, dailyMs: 30 * DAY_MS, weeklyMs: 0, monthlyMs: 0 }
  const blocks = Array.from({ length: 12_000 }, (_, height) => {
    return { height, index: height, timeMs: START_MS + height * MINUTE_MS, ranMs: 0 }
  })
  const nowMs = START_MS + 12_000 * MINUTE_MS
  const released = releasedBlocks(blocks, nowMs, rule)
  expect(released).toHaveLength(2000)
  // The last minute of the first day.
  expect([1438, 1439, 1440].map((height) => released.includes(height))).toEqual([true, false, true])
})
