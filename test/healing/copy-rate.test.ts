import { expect, test } from 'vitest'
import { CopyRate } from '../../src/healing/copies/rate.js'
import { ManualTime } from '../support/manual-time.js'

test('the copy rate is averaged over the last minute, excluding pauses', () => {
  const time = new ManualTime()
  const rate = new CopyRate(time.clock)
  const copy = (seconds: number, bytes: number) => {
    for (let i = 0; i < seconds; i++) {
      time.goTo(time.nowMs + 1000)
      rate.add(bytes)
    }
  }
  copy(1, 1e9)
  expect(rate.bytesPerSecond).toBe(0)
  copy(5, 1e6)
  expect(rate.bytesPerSecond).toBe(1e6)
  time.goTo(time.nowMs + 3_600_000)
  copy(1, 1e9)
  expect(rate.bytesPerSecond).toBe(1e6)
  copy(300, 3e6)
  expect(rate.bytesPerSecond / 1e4).toBeCloseTo(300, 0)
  time.goTo(time.nowMs + 3_600_000)
  copy(30, 3)
  expect(rate.bytesPerSecond / 1e4, 'a few small files are no measurement').toBeCloseTo(300, 0)
})
