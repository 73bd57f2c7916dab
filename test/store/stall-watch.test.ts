import { expect, test } from 'vitest'
import { StallWatch } from '../../src/store/data-dir/stall-watch.js'

test('stall watch: a process paused for an hour blames its disk only if the operation remains stalled', () => {
  let nowMs = 0
  const stalls = new StallWatch({ path: '/d', clock: { monotonicMs: () => nowMs } })
  void stalls.track(new Promise(() => {}))
  const hangsAfter = (ms: number) => {
    nowMs += ms
    return stalls.problem() !== undefined
  }
  expect([3_600_000, 5_000, 5_000, 5_000, 5_000].map(hangsAfter)).toEqual([
    false,
    false,
    false,
    false,
    true,
  ])
})
