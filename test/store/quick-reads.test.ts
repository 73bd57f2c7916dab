import { expect, test } from 'vitest'
import { SyncReadLimiter } from '../../src/store/chunks/sync-read-limiter.js'

test('quick reads: are limited per event loop tick', async () => {
  const quick = new SyncReadLimiter(true, () => 0)
  let reads = 0
  while (reads < 1000 && quick.allows(1)) quick.run(() => reads++)
  expect(reads).toBe(128)
  await new Promise(setImmediate)
  expect([quick.allows(128), quick.allows(129)]).toEqual([true, false])
})

test('quick reads: after one blocks on the disk, they are disabled for twenty times as long', () => {
  let nowMs = 0
  const quick = new SyncReadLimiter(true, () => nowMs)
  quick.run(() => (nowMs += 10))
  nowMs = 199
  expect(quick.allows(1)).toBe(false)
  nowMs = 200
  expect(quick.allows(1)).toBe(true)
})

test('quick reads: are disabled on additional disks', () => {
  expect(new SyncReadLimiter(false).allows(1)).toBe(false)
})
