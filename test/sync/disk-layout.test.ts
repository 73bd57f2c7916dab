/** Which changes of a file system make a pair suspect that a disk has dropped out. */
import { expect, test } from 'vitest'
import { LayoutWatch } from '../../src/sync/engine/disk-layout.js'
import type { DiskLayout } from '../../src/sync/engine/index.js'
import { PairState } from '../../src/sync/engine/state.js'

const TRAITS = { foldsCase: false, foldsUnicode: false, hasModes: true, refusesSymbols: false }

/**
 * A pair without a saved layout, as version 0.2.0 leaves it, which then reads these layouts in
 * turn.
 */
function afterReading(...layouts: Partial<DiskLayout>[]) {
  const state = new PairState({ marker: '', revision: 1, traits: TRAITS, recentLosses: [] })
  const clock = { nowMs: 0, monotonicMs: () => clock.nowMs }
  let layout: DiskLayout
  const watch = new LayoutWatch(state, { layout: () => layout }, clock)
  for (const each of layouts) {
    layout = { type: 1, blocks: 1000, branches: [], ...each }
    watch.needsFullScan()
  }
  return { watch, clock, isSuspect: () => state.facts.layout!.isSuspect }
}

const sizes = (...all: number[]) => all.map((blocks) => ({ blocks }))

test.each<[string, Partial<DiskLayout>[]]>([
  ['it shrinks', sizes(1000, 980)],
  ['it grows, and loses the new disk', sizes(1000, 1100, 1000)],
  ['it shrinks, and an empty disk restores its size', sizes(1000, 800, 1000)],
  ['its size fluctuates, and then falls by a third', sizes(1000, 999, 660)],
  ['its type changes', [{}, { type: 2 }]],
  ['it loses a branch, and grows', [{ branches: ['a', 'b'] }, { branches: ['a'], blocks: 5000 }]],
])('a disk may be missing if %s', (_, layouts) => {
  expect(afterReading(...layouts).isSuspect()).toBe(true)
})

test.each<[string, Partial<DiskLayout>[]]>([
  ['nothing changes', [{}, {}]],
  ['it grows by a branch', [{ branches: ['a'] }, { branches: ['a', 'b'], blocks: 2000 }]],
  ['its size fluctuates', sizes(1000, 998, 900, 950, 800, 700)],
  ['its size is unknown', sizes(1000, 0)],
])('no disk is missing if %s', (_, layouts) => {
  expect(afterReading(...layouts).isSuspect()).toBe(false)
})

test('only a second full scan clears the suspicion, because the first may have read cached data', () => {
  const { watch, clock, isSuspect } = afterReading(...sizes(1000, 500))
  watch.noteCompleteScan()
  expect([isSuspect(), watch.needsFullScan()]).toEqual([true, false])
  clock.nowMs += watch.rescanInMs()!
  expect(watch.needsFullScan()).toBe(true)
  watch.noteCompleteScan()
  expect(isSuspect()).toBe(false)
})
