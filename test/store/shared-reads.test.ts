import { expect, test } from 'vitest'
import { sharedReads } from '../../src/store/chunks/shared-reads.js'

const MIB = 1024 * 1024

/** Returns each key as its value, and fails for a call with the key 9. */
function reads() {
  const calls: number[][] = []
  const shared = sharedReads(async (keys) => {
    calls.push(keys.map(([first]) => first!))
    if (keys.some(([first]) => first === 9)) throw new Error('damaged')
    return keys.map((key) => (key[0] === 0 ? undefined : key))
  })
  const read = (key: number, sizeBytes = 1) => shared.add({ key: Uint8Array.of(key), sizeBytes })
  return { calls, read }
}

test('reads in one tick are batched into calls of limited size', async () => {
  const { calls, read } = reads()
  const values = await Promise.all([read(1), read(0), read(2, MIB), read(3), read(4, 4 * MIB)])
  expect(values.map((value) => value?.[0])).toEqual([1, undefined, 2, 3, 4])
  expect(calls).toEqual([[1, 0], [2], [3], [4]])
  expect(await read(5)).toEqual(Uint8Array.of(5))
})

test('a corrupt record does not fail the other reads', async () => {
  const { read } = reads()
  const results = await Promise.allSettled([read(1), read(9), read(2)])
  expect(results.map(({ status }) => status)).toEqual(['fulfilled', 'rejected', 'fulfilled'])
})
