/**
 * Summarizes the rows that the receiver of a snapshot already has, as key ranges with one hash
 * each, so that the sender can skip them. The rows may come from any mix of states, because the
 * sender skips a range only if its own rows in that range have the same hash.
 *
 * A summary uses the same layout as the records in a snapshot piece: one record per range, with the
 * range's last key as the key and its hash as the value. Each range starts right after the previous
 * one.
 */
import { createHash } from 'node:crypto'
import { compareKeys, keyAfter, readU32, STATE_RANGE, writeU32 } from './keys.js'
import {
  corruptSnapshotError,
  encodeRecords,
  RECORD_HEAD_BYTES,
  recordsOf,
} from './snapshot-pieces.js'
import type { Row } from './view.js'

const DIGEST_BYTES = 32
const NUMBER_BYTES = 4
/** Minimum ratio between the size of a range's rows and the size of its entry in the summary. */
const RANGE_FACTOR_MIN = 256
/**
 * Controls the size of the summary. Ranges grow in proportion to the rows before them, so the
 * summary grows by about 0.7 times this value whenever the state doubles.
 */
const SUMMARY_STEP_BYTES = 256 * 1024

export interface HeldRange {
  readonly number: number
  readonly gte: Uint8Array
  readonly lt: Uint8Array
  readonly lastKey: Uint8Array
  /** Hash of the rows in the range. See {@link RowsDigest}. */
  readonly digest: Uint8Array
}

/** Computes the SHA-256 hash of a sequence of rows, laid out as in a snapshot piece. */
export class RowsDigest {
  readonly #hash = createHash('sha256')
  readonly #head = new Uint8Array(RECORD_HEAD_BYTES)

  /** Adds a row to the hash, prefixed with the lengths of its key and value. */
  add([key, value]: Row): void {
    writeU32(this.#head, 0, key.byteLength)
    writeU32(this.#head, 4, value.byteLength)
    this.#hash.update(this.#head).update(key).update(value)
  }

  /** Returns the 32-byte hash. No more rows can be added afterwards. */
  finish(): Uint8Array {
    return this.#hash.digest()
  }
}

/** Splits a sorted stream of rows into hashed ranges, and builds the summary from them. */
export class Summarizer {
  readonly #ranges: Row[] = []
  #digest = new RowsDigest()
  #lastKey: Uint8Array | undefined
  #allBytes = 0
  /** Size, in bytes, of the rows in the current, unfinished range. */
  #rangeBytes = 0

  /** The smallest key that may be added next. */
  get next(): Uint8Array {
    return this.#lastKey === undefined ? STATE_RANGE.gte : keyAfter(this.#lastKey)
  }

  /** Adds the next row in key order, and closes the current range once it is large enough. */
  add(row: Row): void {
    const [key, value] = row
    const bytes = RECORD_HEAD_BYTES + key.byteLength + value.byteLength
    this.#digest.add(row)
    this.#lastKey = key
    this.#allBytes += bytes
    this.#rangeBytes += bytes
    const factor = Math.max(RANGE_FACTOR_MIN, this.#allBytes / SUMMARY_STEP_BYTES)
    const summaryBytes = RECORD_HEAD_BYTES + key.byteLength + DIGEST_BYTES
    if (this.#rangeBytes >= factor * summaryBytes) this.#endRange()
  }

  /**
   * Closes the last range and returns the encoded summary, which is empty if no rows were added.
   */
  finish(): Uint8Array {
    if (this.#rangeBytes > 0) this.#endRange()
    return encodeRecords(this.#ranges)
  }

  #endRange(): void {
    this.#ranges.push([this.#lastKey!, this.#digest.finish()])
    this.#digest = new RowsDigest()
    this.#rangeBytes = 0
  }
}

/**
 * Decodes a summary into its ranges.
 *
 * @throws DATA_LOSS if the summary is malformed
 */
export function rangesIn(summary: Uint8Array): HeldRange[] {
  const ranges: HeldRange[] = []
  for (const [lastKey, digest] of recordsOf(summary)) {
    const gte = ranges.at(-1)?.lt ?? STATE_RANGE.gte
    if (compareKeys(lastKey, gte) < 0 || compareKeys(lastKey, STATE_RANGE.lt) >= 0) {
      throw corruptSnapshotError("the keys in the receiver's summary are out of order")
    }
    ranges.push({ number: ranges.length, gte, lt: keyAfter(lastKey), lastKey, digest })
  }
  return ranges
}

/**
 * Returns the placeholder record that a piece contains instead of the rows of a range that the
 * receiver already has. Its key is empty.
 */
export function keptRecord({ number, digest }: HeldRange): Row {
  const value = new Uint8Array(NUMBER_BYTES + digest.byteLength)
  writeU32(value, 0, number)
  value.set(digest, NUMBER_BYTES)
  return [new Uint8Array(0), value]
}

/**
 * Returns the range that the value of a {@link keptRecord} refers to.
 *
 * @throws DATA_LOSS if no range has that number and hash
 */
export function keptRange(ranges: readonly HeldRange[], value: Uint8Array): HeldRange {
  const range = value.byteLength < NUMBER_BYTES ? undefined : ranges[readU32(value, 0)]
  if (range !== undefined && compareKeys(range.digest, value.subarray(NUMBER_BYTES)) === 0) {
    return range
  }
  throw corruptSnapshotError('the sender skipped rows that this replica does not have')
}
