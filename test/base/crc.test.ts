import { createRequire } from 'node:module'
import { crc32, crc32c } from '@node-rs/crc32'
import fc from 'fast-check'
import { expect, test } from 'vitest'
import { loadCrcs } from '../../src/base/crc.js'

const native = { crc32, crc32c }
const require = createRequire(import.meta.url)
const fallback = loadCrcs((name) => {
  if (name === '@node-rs/crc32') throw new Error('the compiled module does not load')
  return require(name)
})

test.each([
  ['crc32', 0xcbf43926],
  ['crc32c', 0xe3069283],
] as const)('%s: gives the same results if the native module fails to load', (name, check) => {
  expect(fallback[name](Buffer.from('123456789'))).toBe(check)
  expect(fallback[name](new Uint8Array(new ArrayBuffer(0)), 5)).toBe(5)
  const befores = fc.option(fc.integer({ min: 0, max: 2 ** 32 - 1 }), { nil: undefined })
  fc.assert(
    fc.property(fc.uint8Array({ maxLength: 300, size: 'max' }), befores, (whole, before) => {
      const bytes = whole.subarray(1)
      expect(fallback[name](bytes, before)).toBe(native[name](bytes, before))
    }),
  )
})
