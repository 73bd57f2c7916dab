/**
 * The rule that determines page boundaries. It depends only on the rows of the current page, so the
 * same rows produce the same pages regardless of the order in which they were written.
 */
import { assert } from '../../base/index.js'

const CUT_KEY_BYTES = 8
/** Target size of a page, in bytes. */
const PAGE_BYTES = 2048
const UNIT_BYTES = 256

/**
 * Decides whether a page ends after the given row.
 *
 * @param rows the number of rows in the page, including this one
 * @param size the total size, in bytes, of their keys and values
 */
export type CutRule = (
  level: number,
  rows: number,
  size: number,
  key: Uint8Array,
  rowBytes: number,
) => boolean

/**
 * Returns a rule for content-defined page boundaries. A keyed hash (HalfSipHash-2-4) of a row's key
 * decides whether the page ends after that row. The probability grows with the cube of the page
 * size, so that most pages are similar in size, and reaches 1 at 16 KiB. The rule uses only
 * integers, because the last bits of powers and logarithms differ between versions of Node.js. See
 * docs/internals/formats.md#where-pages-end.
 *
 * @param secret 8 bytes that are the same on all members of a cluster. An attacker who knows them
 *   could choose names that make every change rewrite most of the tree
 * @param pageBytes the target page size. Tests use smaller pages to get deeper trees
 */
export function cutRule(secret: Uint8Array, pageBytes = PAGE_BYTES): CutRule {
  assert(secret.length === CUT_KEY_BYTES, `the secret has ${secret.length} bytes`)
  assert(pageBytes <= PAGE_BYTES, 'larger pages could outgrow their format')
  const k0 = readU32(secret, 0)
  const k1 = readU32(secret, 4)
  // The probability of a cut per byte of a row is 4 x^3 / p^4, where x is the current page size and
  // p the target size. This gives a Weibull distribution. `factor` scales the probability to 2^32,
  // with x measured in `UNIT_BYTES`.
  const factor = (4 * 2 ** 32 * UNIT_BYTES ** 3) / (pageBytes * pageBytes * pageBytes * pageBytes)
  return (level, rows, size, key, rowBytes) => {
    // Inner pages with a single row would let the tree grow infinitely deep.
    if (level > 0 && rows < 2) return false
    const units = Math.floor(size / UNIT_BYTES)
    const chance = factor * units * units * units * rowBytes
    if (chance === 0) return false
    if (chance >= 2 ** 32) return true
    return halfSipHash(k0 ^ Math.imul(level, 0x9e3779b9), k1, key) < chance
  }
}

/** Computes HalfSipHash-2-4 with a 32-bit result. See https://github.com/veorq/SipHash */
export function halfSipHash(k0: number, k1: number, bytes: Uint8Array): number {
  let v0 = k0 | 0
  let v1 = k1 | 0
  let v2 = 0x6c796765 ^ k0
  let v3 = 0x74656462 ^ k1
  const round = () => {
    v0 = (v0 + v1) | 0
    v1 = rotate(v1, 5) ^ v0
    v0 = rotate(v0, 16)
    v2 = (v2 + v3) | 0
    v3 = rotate(v3, 8) ^ v2
    v0 = (v0 + v3) | 0
    v3 = rotate(v3, 7) ^ v0
    v2 = (v2 + v1) | 0
    v1 = rotate(v1, 13) ^ v2
    v2 = rotate(v2, 16)
  }
  const word = (value: number) => {
    v3 ^= value
    round()
    round()
    v0 ^= value
  }
  const whole = bytes.length - (bytes.length % 4)
  for (let at = 0; at < whole; at += 4) word(readU32(bytes, at))
  let last = bytes.length << 24
  for (let at = whole; at < bytes.length; at++) last |= bytes[at]! << (8 * (at - whole))
  word(last)
  v2 ^= 0xff
  for (let left = 4; left > 0; left--) round()
  return (v1 ^ v3) >>> 0
}

function rotate(value: number, bits: number): number {
  return (value << bits) | (value >>> (32 - bits))
}

/** Reads a 32-bit word in little-endian order, as SipHash requires. */
function readU32(bytes: Uint8Array, at: number): number {
  return bytes[at]! | (bytes[at + 1]! << 8) | (bytes[at + 2]! << 16) | (bytes[at + 3]! << 24)
}
