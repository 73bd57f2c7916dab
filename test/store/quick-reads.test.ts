import { expect, test } from 'vitest'
import { QuickReads } from '../../src/store/chunks/quick-reads.js'

test('quick reads: a turn of the event loop has a limited number', async () => {
  const quick = new QuickReads(true, () => 0)
  let reads = 0
  while (reads < 1000 && quick.allows(1)) quick.run(() => reads++)
  expect(reads).toBe(128)
  await new Promise(setImmediate)
  expect([quick.allows(128), quick.allows(129)]).toEqual([true, false])
})

test('quick reads: after one has waited for the disk, there are none for twenty times as long', () => {
  let nowMs = 0
  const quick = new QuickReads(true, () => nowMs)
  quick.run(() => (nowMs += 10))
  nowMs = 199
  expect(quick.allows(1)).toBe(false)
  nowMs = 200
  expect(quick.allows(1)).toBe(true)
})

test('quick reads: a further disk has none', () => {
  expect(new QuickReads(false).allows(1)).toBe(false)
})
