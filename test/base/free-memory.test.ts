/** Buffers that are freed without the garbage collector. */
import { expect, test } from 'vitest'
import { freeMemory } from '../../src/base/index.js'

const MIB = 1024 * 1024

test('freeMemory: a large buffer is empty afterwards, and may be freed again', () => {
  const bytes = Buffer.allocUnsafe(MIB)
  freeMemory(bytes.subarray(10))
  expect(bytes).toHaveLength(0)
  freeMemory(bytes)
})

test('freeMemory: small buffers and shared memory stay', () => {
  const all = [Buffer.from('in a pool'), new Uint8Array(new SharedArrayBuffer(MIB))]
  for (const bytes of all) freeMemory(bytes)
  expect(all.map(({ length }) => length)).toEqual([9, MIB])
})
