/** Groups log entries into records (packs), and tracks where each record starts. */
import { type Entry, entryBytes } from '../core/types.js'
import type { Pack } from './log-codec.js'

/**
 * Size, in bytes, at which a record is full. A record is always read and written as a whole, so
 * large records would make replacing entries expensive.
 */
const PACK_BYTES_MAX = 256 * 1024
/** Number of removed records that `PackTable` leaves in its arrays before it may compact them. */
const SLACK = 1024

/**
 * An ordered in-memory index of the log's records, with the first entry index and the size of each.
 */
export class PackTable {
  #firsts: number[] = []
  #bytes: number[] = []
  /** Array position of the first live record. Earlier records have been removed. */
  #head = 0
  #liveBytes = 0

  /** Total size of all records, in bytes. */
  get bytes(): number {
    return this.#liveBytes
  }

  /** Index of the first entry in the oldest record, or undefined if the table is empty. */
  get first(): number | undefined {
    return this.#firsts[this.#head]
  }

  /** Appends a record, given the index of its first entry and its size in bytes. */
  push(first: number, bytes: number): void {
    this.#firsts.push(first)
    this.#bytes.push(bytes)
    this.#liveBytes += bytes
  }

  /**
   * Finds the last record that starts at or before the log index `index`, and returns the index of
   * that record's first entry.
   */
  recordOf(index: number): number | undefined {
    let low = this.#head
    let high = this.#firsts.length
    while (low < high) {
      const middle = (low + high) >>> 1
      if (this.#firsts[middle]! <= index) low = middle + 1
      else high = middle
    }
    return low > this.#head ? this.#firsts[low - 1] : undefined
  }

  /**
   * Removes the records that start at or after `from`.
   * @returns their first indexes
   */
  truncate(from: number): number[] {
    const taken: number[] = []
    while (this.#firsts.length > this.#head && this.#firsts.at(-1)! >= from) {
      taken.push(this.#firsts.pop()!)
      this.#liveBytes -= this.#bytes.pop()!
    }
    return taken
  }

  /**
   * Removes the records that start before `first`.
   * @returns their first indexes in ascending order, and their total size in bytes
   */
  removeBefore(first: number): { firsts: number[]; bytes: number } {
    const from = this.#head
    let bytes = 0
    while (this.#head < this.#firsts.length && this.#firsts[this.#head]! < first) {
      bytes += this.#bytes[this.#head]!
      this.#head++
    }
    const firsts = this.#firsts.slice(from, this.#head)
    this.#liveBytes -= bytes
    if (this.#head > SLACK && this.#head * 2 > this.#firsts.length) {
      this.#firsts = this.#firsts.slice(this.#head)
      this.#bytes = this.#bytes.slice(this.#head)
      this.#head = 0
    }
    return { firsts, bytes }
  }
}

/**
 * Splits entries into records of about 256 KiB each. An entry is never split, so a large entry
 * produces a larger record.
 */
export function packsOf(prevTerm: number, commit: number, entries: readonly Entry[]): Pack[] {
  const packs: Pack[] = []
  let pack: Pack = { prevTerm, commit, entries: [] }
  let bytes = 0
  for (const entry of entries) {
    if (bytes >= PACK_BYTES_MAX) {
      packs.push(pack)
      pack = { prevTerm: pack.entries.at(-1)!.term, commit, entries: [] }
      bytes = 0
    }
    pack.entries.push(entry)
    bytes += entryBytes(entry)
  }
  packs.push(pack)
  return packs
}
