/**
 * The rows that the receiver of a snapshot has already, in ranges with a hash each. They may be of any states. The
 * sender skips a range only if its own rows in it have the same hash.
 *
 * A summary has the layout of the records in a piece: for each range its last key, and its hash as the value. A range
 * begins after the one before.
 */
import { createHash } from 'node:crypto'
import { compareKeys, keyAfter, readU32, STATE_RANGE, writeU32 } from './keys.js'
import { broken, encodeRecords, RECORD_HEAD_BYTES, recordsOf } from './snapshot-pieces.js'
import type { Row } from './view.js'

const DIGEST_BYTES = 32
const NUMBER_BYTES = 4
/** A range is at least this many times as large as its part of the summary. */
const RANGE_FACTOR_MIN = 256
/** Ranges grow with the rows before them. The summary grows by 0.7 of this size each time the state doubles. */
const SUMMARY_STEP_BYTES = 256 * 1024

export interface HeldRange {
  readonly number: number
  readonly gte: Uint8Array
  readonly lt: Uint8Array
  readonly lastKey: Uint8Array
  /** See {@link RowsDigest}. */
  readonly digest: Uint8Array
}

/** The sha2-256 of rows, in the layout of the records in a piece. */
export class RowsDigest {
  readonly #hash = createHash('sha256')
  readonly #head = new Uint8Array(RECORD_HEAD_BYTES)

  add([key, value]: Row): void {
    writeU32(this.#head, 0, key.byteLength)
    writeU32(this.#head, 4, value.byteLength)
    this.#hash.update(this.#head).update(key).update(value)
  }

  finish(): Uint8Array {
    return this.#hash.digest()
  }
}

/** Cuts sorted rows into ranges. */
export class Summarizer {
  readonly #ranges: Row[] = []
  #digest = new RowsDigest()
  #lastKey: Uint8Array | undefined
  #allBytes = 0
  /** Of the range that has not ended yet. */
  #rangeBytes = 0

  /** The first key that may be added. */
  get next(): Uint8Array {
    return this.#lastKey === undefined ? STATE_RANGE.gte : keyAfter(this.#lastKey)
  }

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

  /** @returns the summary. Empty without rows */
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

/** @throws DATA_LOSS if the summary is malformed */
export function rangesIn(summary: Uint8Array): HeldRange[] {
  const ranges: HeldRange[] = []
  for (const [lastKey, digest] of recordsOf(summary)) {
    const gte = ranges.at(-1)?.lt ?? STATE_RANGE.gte
    if (compareKeys(lastKey, gte) < 0 || compareKeys(lastKey, STATE_RANGE.lt) >= 0) {
      throw broken('the keys in the summary of its receiver are not in order')
    }
    ranges.push({ number: ranges.length, gte, lt: keyAfter(lastKey), lastKey, digest })
  }
  return ranges
}

/** The record that a piece has in place of the rows of a range. Its key is empty. */
export function keptRecord({ number, digest }: HeldRange): Row {
  const value = new Uint8Array(NUMBER_BYTES + digest.byteLength)
  writeU32(value, 0, number)
  value.set(digest, NUMBER_BYTES)
  return [new Uint8Array(0), value]
}

/** The range that the value of a {@link keptRecord} names. @throws DATA_LOSS if none has its number and hash */
export function keptRange(ranges: readonly HeldRange[], value: Uint8Array): HeldRange {
  const range = value.byteLength < NUMBER_BYTES ? undefined : ranges[readU32(value, 0)]
  if (range !== undefined && compareKeys(range.digest, value.subarray(NUMBER_BYTES)) === 0) {
    return range
  }
  throw broken('it leaves out rows that this replica does not have')
}
