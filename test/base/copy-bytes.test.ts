import { randomBytes } from 'node:crypto'
import { expect, test } from 'vitest'
import { copyBytes, copyOf } from '../../src/base/index.js'

test('copy bytes: writes to any offset in shared memory, and nowhere else', () => {
  const from = randomBytes(100)
  const into = new Uint8Array(new SharedArrayBuffer(200)).fill(7)
  copyBytes(into, from.subarray(3, 53), 11)
  copyBytes(into, new Uint8Array(), 190)
  const expected = Buffer.alloc(200, 7)
  from.copy(expected, 11, 3, 53)
  expect(Buffer.from(into).equals(expected)).toBe(true)
  expect(() => copyBytes(into, from, 101)).toThrow('do not fit')
  const copy = copyOf(into)
  into.fill(0)
  expect(Buffer.from(copy).equals(expected)).toBe(true)
  expect(copyOf(new Uint8Array())).toEqual(new Uint8Array())
})
