/**
 * The binary format of pages, which hold sorted rows. A page's name is the SHA-256 hash of its
 * bytes, so modifying a page changes its name and the names of all its ancestors.
 *
 *   u8 level │ u16 number of rows │ u16 length of the prefix │ prefix │ rows
 *   row: u16 length of the key's suffix │ suffix │ u16 length of the value │ value
 */
import { hash } from 'node:crypto'
import { DpsError } from '../../base/index.js'

/** Hex-encoded SHA-256 hash of a page. */
export type PageName = string

export type TreeRow = readonly [key: Uint8Array, value: Uint8Array]

const PAGE_NAME_BYTES = 32
/**
 * Maximum size, in bytes, of a row's key. Together with `ROW_BYTES_MAX` and the cut rule, this
 * keeps every page below `PAGE_BYTES_MAX`.
 */
export const ROW_KEY_BYTES_MAX = 2048
/** Maximum combined size, in bytes, of a row's key and value. */
export const ROW_BYTES_MAX = 24 * 1024
const PAGE_BYTES_MAX = 2 ** 16 - 1
/**
 * Maximum level of a page. Each inner page has at least two rows, so this depth is enough for 2^32
 * rows.
 */
const LEVEL_MAX = 32

const HEAD_BYTES = 5
const ROW_HEAD_BYTES = 4

/** Returns the name of an encoded page, which is its hex-encoded SHA-256 hash. */
export function pageName(bytes: Uint8Array): PageName {
  return hash('sha256', bytes, 'hex')
}

/**
 * Compares two byte strings lexicographically, which is the order of keys in a tree. Returns -1, 0
 * or 1.
 */
export function compareBytes(a: Uint8Array, b: Uint8Array): number {
  return Buffer.compare(a, b)
}

/**
 * Encodes rows as a page.
 *
 * @param rows sorted by key, without duplicates, and within the size limits
 * @returns the canonical encoding, which is the only valid one for these rows
 */
export function encodePage(level: number, rows: readonly TreeRow[]): Uint8Array {
  const prefix = commonPrefix(rows)
  let size = HEAD_BYTES + prefix
  for (const [key, value] of rows) size += ROW_HEAD_BYTES + key.length - prefix + value.length
  const bytes = new Uint8Array(size)
  bytes[0] = level
  writeU16(bytes, 1, rows.length)
  writeU16(bytes, 3, prefix)
  if (prefix > 0) bytes.set(rows[0]![0].subarray(0, prefix), HEAD_BYTES)
  let at = HEAD_BYTES + prefix
  for (const [key, value] of rows) {
    writeU16(bytes, at, key.length - prefix)
    bytes.set(key.subarray(prefix), at + 2)
    at += 2 + key.length - prefix
    writeU16(bytes, at, value.length)
    bytes.set(value, at + 2)
    at += 2 + value.length
  }
  return bytes
}

/**
 * Returns the length of the prefix that all keys share. The rows are sorted, so comparing the first
 * and the last key is enough.
 */
function commonPrefix(rows: readonly TreeRow[]): number {
  if (rows.length === 0) return 0
  const first = rows[0]![0]
  const last = rows.at(-1)![0]
  let length = 0
  while (length < first.length && first[length] === last[length]) length++
  return length
}

/**
 * A decoded page. Pages on level 0 hold the tree's data rows. On higher levels, each row holds the
 * last key and the name of a child page.
 */
export class Page {
  readonly name: PageName
  readonly level: number
  readonly rows: number
  readonly #bytes: Uint8Array
  readonly #prefix: number
  /** Byte offset of each row, followed by the offset at which the last row ends. */
  readonly #starts: Uint16Array

  /**
   * Decodes and validates a page.
   *
   * @throws DATA_LOSS if `bytes` is not exactly what `encodePage` would return for its rows
   */
  constructor(name: PageName, bytes: Uint8Array) {
    if (bytes.length < HEAD_BYTES || bytes.length > PAGE_BYTES_MAX) {
      throw corrupt(name, `its size of ${bytes.length} bytes is invalid`)
    }
    this.name = name
    // Use a plain `Uint8Array`, because `Buffer` methods are several times slower and are called
    // for every row.
    this.#bytes = new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.length)
    this.level = bytes[0]!
    this.rows = readU16(bytes, 1)
    this.#prefix = readU16(bytes, 3)
    if (this.level > LEVEL_MAX) throw corrupt(name, `its level ${this.level} is too high`)
    if (this.rows === 0 && (this.level > 0 || bytes.length > HEAD_BYTES)) {
      throw corrupt(name, 'it has no rows')
    }
    // Every row has a minimum size, so this check also bounds the memory allocated for `#starts`.
    if (this.rows * ROW_HEAD_BYTES > bytes.length - HEAD_BYTES - this.#prefix) {
      throw corrupt(name, 'it is truncated')
    }
    this.#starts = new Uint16Array(this.rows + 1)
    this.#readRows()
  }

  #readRows(): void {
    const { level, name, rows } = this
    const bytes = this.#bytes
    let at = HEAD_BYTES + this.#prefix
    for (let row = 0; row < rows; row++) {
      this.#starts[row] = at
      at += 2 + readU16(bytes, at)
      // Past the end of the page, `readU16` returns NaN. That makes all later offsets NaN, so the
      // check below fails.
      const valueBytes = readU16(bytes, at)
      at += 2 + valueBytes
      if (!(at <= bytes.length)) throw corrupt(name, 'it is truncated')
      if (level > 0 && valueBytes !== PAGE_NAME_BYTES)
        throw corrupt(name, `row ${row} does not refer to a page`)
      if (row > 0 && !this.#isBefore(row - 1, row)) {
        throw corrupt(name, `row ${row} is out of order`)
      }
    }
    this.#starts[rows] = at
    if (at !== bytes.length) throw corrupt(name, `it has ${bytes.length - at} trailing bytes`)
    if (rows === 0) return
    const first = this.#suffix(0)
    const last = this.#suffix(rows - 1)
    const isLongest = rows === 1 ? first.length === 0 : first[0] !== last[0]
    if (!isLongest) throw corrupt(name, 'its keys share a longer prefix than the stored one')
  }

  #suffix(row: number): Uint8Array {
    const at = this.#starts[row]!
    return this.#bytes.subarray(at + 2, at + 2 + readU16(this.#bytes, at))
  }

  /**
   * Checks whether the key of row `a` sorts before the key of row `b`. It avoids allocations,
   * because it runs for every row of every page that is read.
   */
  #isBefore(a: number, b: number): boolean {
    const bytes = this.#bytes
    const atA = this.#starts[a]! + 2
    const atB = this.#starts[b]! + 2
    const lengthA = readU16(bytes, atA - 2)
    const lengthB = readU16(bytes, atB - 2)
    const common = Math.min(lengthA, lengthB)
    for (let at = 0; at < common; at++) {
      if (bytes[atA + at] !== bytes[atB + at]) return bytes[atA + at]! < bytes[atB + at]!
    }
    return lengthA < lengthB
  }

  /** Returns a copy of a row's full key, including the page's shared prefix. */
  key(row: number): Uint8Array {
    const suffix = this.#suffix(row)
    const key = new Uint8Array(this.#prefix + suffix.length)
    key.set(this.#bytes.subarray(HEAD_BYTES, HEAD_BYTES + this.#prefix))
    key.set(suffix, this.#prefix)
    return key
  }

  /** Returns a row's value as a view into the page's bytes, without copying. */
  value(row: number): Uint8Array {
    const at = this.#starts[row]!
    const valueAt = at + 2 + readU16(this.#bytes, at)
    return this.#bytes.subarray(valueAt + 2, this.#starts[row + 1])
  }

  /**
   * Checks, without allocating, whether a row has the same key and value as a row of another page.
   * It may return false for equal rows if the two pages have different key prefixes.
   */
  rowEquals(row: number, other: Page, otherRow: number): boolean {
    const at = this.#starts[row]!
    const length = this.#starts[row + 1]! - at
    const otherAt = other.#starts[otherRow]!
    if (other.#starts[otherRow + 1]! - otherAt !== length || other.#prefix !== this.#prefix)
      return false
    return (
      isSameRange(this.#bytes, at, other.#bytes, otherAt, length) &&
      isSameRange(this.#bytes, HEAD_BYTES, other.#bytes, HEAD_BYTES, this.#prefix)
    )
  }

  /** Returns the name of the child page that a row of an inner page refers to. */
  child(row: number): PageName {
    const value = this.value(row)
    return Buffer.from(value.buffer, value.byteOffset, value.length).toString('hex')
  }

  /**
   * Returns the index of the first row whose key is greater than or equal to `key`, or `rows` if
   * there is none.
   */
  seek(key: Uint8Array): number {
    const prefix = this.#bytes.subarray(HEAD_BYTES, HEAD_BYTES + this.#prefix)
    const order = compareBytes(prefix, key.subarray(0, prefix.length))
    if (order !== 0) return order > 0 ? 0 : this.rows
    const suffix = key.subarray(prefix.length)
    let low = 0
    let high = this.rows
    while (low < high) {
      const middle = (low + high) >>> 1
      if (compareBytes(this.#suffix(middle), suffix) < 0) low = middle + 1
      else high = middle
    }
    return low
  }
}

function isSameRange(
  a: Uint8Array,
  atA: number,
  b: Uint8Array,
  atB: number,
  length: number,
): boolean {
  for (let n = 0; n < length; n++) {
    if (a[atA + n] !== b[atB + n]) return false
  }
  return true
}

function corrupt(name: PageName, why: string): DpsError {
  return new DpsError('DATA_LOSS', `page ${name} is damaged: ${why}`)
}

function writeU16(bytes: Uint8Array, at: number, value: number): void {
  bytes[at] = value >>> 8
  bytes[at + 1] = value
}

/** Reads a big-endian 16-bit integer. Returns NaN if the read goes past the end of `bytes`. */
function readU16(bytes: Uint8Array, at: number): number {
  return bytes[at]! * 256 + bytes[at + 1]!
}
