/**
 * Pages: sorted rows as bytes. A page is named by the sha2-256 of its bytes, so nobody can change a page
 * without changing its name, and with it the names of all pages above.
 *
 * u8 level │ u16 number of rows │ u16 length of the prefix │ prefix │ rows
 * row: u16 length of the key's suffix │ suffix │ u16 length of the value │ value
 */
import { hash } from 'node:crypto'
import { DpsError } from '../../base/index.js'

/** The sha2-256 of a page in hexadecimal digits. */
export type PageName = string

export type TreeRow = readonly [key: Uint8Array, value: Uint8Array]

const PAGE_NAME_BYTES = 32
/** Together with the rule that ends pages, these limits keep every page below `PAGE_BYTES_MAX`. */
export const ROW_KEY_BYTES_MAX = 2048
/** Largest size of a row: its key and its value together. */
export const ROW_BYTES_MAX = 24 * 1024
const PAGE_BYTES_MAX = 2 ** 16 - 1
/** Each inner page has at least two rows, so 2^32 rows fit below this level. */
const LEVEL_MAX = 32

const HEAD_BYTES = 5
const ROW_HEAD_BYTES = 4

export function pageName(bytes: Uint8Array): PageName {
  return hash('sha256', bytes, 'hex')
}

export function compareBytes(a: Uint8Array, b: Uint8Array): number {
  return Buffer.compare(a, b)
}

/**
 * @param rows sorted by key, without duplicates, within the limits above
 * @returns the only bytes that these rows can have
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
 * Returns the length of the prefix that all keys share. The rows are sorted, so comparing the first and the
 * last key is enough.
 */
function commonPrefix(rows: readonly TreeRow[]): number {
  if (rows.length === 0) return 0
  const first = rows[0]![0]
  const last = rows.at(-1)![0]
  let length = 0
  while (length < first.length && first[length] === last[length]) length++
  return length
}

/** A decoded page. Level 0 has the rows of the tree. A row above names the page that ends with its key. */
export class Page {
  readonly name: PageName
  readonly level: number
  readonly rows: number
  readonly #bytes: Uint8Array
  readonly #prefix: number
  /** Where each row begins, and at the end where the last one ends. */
  readonly #starts: Uint16Array

  /** @throws DATA_LOSS unless these are exactly the bytes that `encodePage` returns for the rows in them */
  constructor(name: PageName, bytes: Uint8Array) {
    if (bytes.length < HEAD_BYTES || bytes.length > PAGE_BYTES_MAX) {
      throw damaged(name, `it has ${bytes.length} bytes`)
    }
    this.name = name
    // The methods of a `Buffer` take several times as long, and reading a tree calls them for each row.
    this.#bytes = new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.length)
    this.level = bytes[0]!
    this.rows = readU16(bytes, 1)
    this.#prefix = readU16(bytes, 3)
    if (this.level > LEVEL_MAX) throw damaged(name, `it is on level ${this.level}`)
    if (this.rows === 0 && (this.level > 0 || bytes.length > HEAD_BYTES)) {
      throw damaged(name, 'it has no rows')
    }
    // Each row takes some bytes, so this also limits the memory for the starts.
    if (this.rows * ROW_HEAD_BYTES > bytes.length - HEAD_BYTES - this.#prefix) {
      throw damaged(name, 'it is cut off')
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
      // Beyond the end, `readU16` returns NaN. Then all later positions are NaN too, and the check below
      // fails.
      const valueBytes = readU16(bytes, at)
      at += 2 + valueBytes
      if (!(at <= bytes.length)) throw damaged(name, 'it is cut off')
      if (level > 0 && valueBytes !== PAGE_NAME_BYTES) throw damaged(name, `row ${row} has no page`)
      if (row > 0 && !this.#isBefore(row - 1, row)) {
        throw damaged(name, `row ${row} is not in order`)
      }
    }
    this.#starts[rows] = at
    if (at !== bytes.length) throw damaged(name, `${bytes.length - at} bytes too many`)
    if (rows === 0) return
    const first = this.#suffix(0)
    const last = this.#suffix(rows - 1)
    const isLongest = rows === 1 ? first.length === 0 : first[0] !== last[0]
    if (!isLongest) throw damaged(name, 'its keys share more than the prefix')
  }

  #suffix(row: number): Uint8Array {
    const at = this.#starts[row]!
    return this.#bytes.subarray(at + 2, at + 2 + readU16(this.#bytes, at))
  }

  /** Without objects for the two keys: this runs for each row of each page that is read. */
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

  key(row: number): Uint8Array {
    const suffix = this.#suffix(row)
    const key = new Uint8Array(this.#prefix + suffix.length)
    key.set(this.#bytes.subarray(HEAD_BYTES, HEAD_BYTES + this.#prefix))
    key.set(suffix, this.#prefix)
    return key
  }

  /** A view of the page's bytes. */
  value(row: number): Uint8Array {
    const at = this.#starts[row]!
    const valueAt = at + 2 + readU16(this.#bytes, at)
    return this.#bytes.subarray(valueAt + 2, this.#starts[row + 1])
  }

  /**
   * Compares the key and the value of a row with those of another page, without objects for them. It may return false
   * for equal rows if the keys of the two pages share different prefixes.
   */
  hasRow(row: number, other: Page, otherRow: number): boolean {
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

  /** The page that a row of an inner page names. */
  child(row: number): PageName {
    const value = this.value(row)
    return Buffer.from(value.buffer, value.byteOffset, value.length).toString('hex')
  }

  /** The first row whose key is not below `key`; `rows` if there is none. */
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

function damaged(name: PageName, why: string): DpsError {
  return new DpsError('DATA_LOSS', `page ${name} is damaged: ${why}`)
}

function writeU16(bytes: Uint8Array, at: number, value: number): void {
  bytes[at] = value >>> 8
  bytes[at + 1] = value
}

/** NaN beyond the end. */
function readU16(bytes: Uint8Array, at: number): number {
  return bytes[at]! * 256 + bytes[at + 1]!
}
