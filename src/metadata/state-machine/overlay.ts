import { LRUCache } from 'lru-cache'
import { memoryFor } from '../../base/index.js'
import { bytesOfKey, type KeyText, textOfKey } from './keys.js'
import type { RowWrite } from './state-transaction.js'
import type { StateValue } from './state-value.js'
import type { KeyRange, Row } from './view.js'

/** Estimated memory overhead of a write, in bytes, in addition to its key and value. */
const WRITE_OVERHEAD_BYTES = 160

/** The store's value for a key, or `nothing` if the key doesn't exist. */
type Stored = StateValue | 'nothing'

/**
 * Holds the changes that are applied but not yet durable, in two layers. The lower layer is being
 * flushed to disk, while the upper layer collects newer changes.
 *
 * Below both is a cache of records that are on disk, because commands read the same records
 * repeatedly. It also caches missing keys, because most settings have no record.
 */
export class Overlay {
  #upper = new Map<KeyText, RowWrite>()
  #lower = new Map<KeyText, RowWrite>()
  #upperBytes = 0
  #lowerBytes = 0
  /**
   * The writes of the last flush. They are cached only until the next flush, because workers read
   * new records soon after they are written, and most are never read again.
   */
  #flushed = new Map<KeyText, RowWrite>()
  /**
   * Cache of values in the store. Invariant: a cached value either equals the stored value or is
   * hidden by one of the layers.
   */
  readonly #known = new LRUCache<KeyText, Stored>({
    maxSize: memoryFor('stateRecords'),
    sizeCalculation: (value, key) =>
      bytesOf({ key, value: value === 'nothing' ? undefined : value }),
  })

  /** Estimated memory used by both layers, in bytes. */
  get bytes(): number {
    return this.#upperBytes + this.#lowerBytes
  }

  /**
   * Estimated memory, in bytes, used by writes that are not yet being flushed (the upper layer).
   */
  get waitingBytes(): number {
    return this.#upperBytes
  }

  /**
   * Returns the pending write for a key, or undefined if neither layer has one. The key may still
   * exist in the store.
   */
  get(key: KeyText): RowWrite | undefined {
    return this.#upper.get(key) ?? this.#lower.get(key)
  }

  /**
   * Returns the cached value of a key that is in neither layer, or undefined if the store has to be
   * read.
   */
  known(key: KeyText): Stored | undefined {
    const write = this.#flushed.get(key)
    return write?.fresh ? write.value : this.#known.get(key)
  }

  /** Caches the stored value of a key that is in neither layer. */
  learn(key: KeyText, value: Stored): void {
    this.#known.set(key, value)
  }

  /**
   * Adds the writes of a log entry to the upper layer, replacing earlier writes to the same keys.
   */
  add(writes: ReadonlyMap<KeyText, RowWrite>): void {
    for (const [key, write] of writes) {
      const known = this.#upper.get(key)
      if (known !== undefined) this.#upperBytes -= bytesOf(known)
      // A key that is created and deleted between two flushes never needs to reach the store.
      if (write.value === undefined && known?.fresh) {
        this.#upper.delete(key)
        continue
      }
      const fresh = known === undefined ? write.fresh : known.fresh
      const kept = fresh === write.fresh ? write : { ...write, fresh }
      this.#upper.set(key, kept)
      this.#upperBytes += bytesOf(kept)
    }
  }

  /**
   * Starts a flush by turning the upper layer into the lower one.
   *
   * @returns the writes to pass to the store
   */
  take(): Iterable<RowWrite> {
    this.#lower = this.#upper
    this.#lowerBytes = this.#upperBytes
    this.#upper = new Map()
    this.#upperBytes = 0
    return this.#lower.values()
  }

  /** Completes a flush by dropping the lower layer. Call this once the store has written it. */
  written(): void {
    for (const { key, value, fresh } of this.#lower.values()) {
      // Cache updated records, because they will probably change again. Plain byte values are
      // rarely read.
      if (value?.isRecord && !fresh) this.learn(key, value)
      else this.#known.delete(key)
    }
    this.#flushed = this.#lower
    this.#lower = new Map()
    this.#lowerBytes = 0
  }

  /** Discards both layers and the cache. Call this when the underlying store is replaced. */
  clear(): void {
    this.#upper = new Map()
    this.#upperBytes = 0
    this.#lower = new Map()
    this.#lowerBytes = 0
    this.#flushed = new Map()
    this.#known.clear()
  }

  /**
   * Returns the pending writes in a range, in ascending key order, or descending with `reverse`.
   */
  within({ gte, lt, reverse = false }: Omit<KeyRange, 'limit'>): [string, RowWrite][] {
    const from = textOfKey(gte)
    const to = textOfKey(lt)
    const found = new Map<string, RowWrite>()
    for (const layer of [this.#lower, this.#upper]) {
      for (const [text, write] of layer) if (text >= from && text < to) found.set(text, write)
    }
    const order = reverse ? -1 : 1
    return [...found].sort(([a], [b]) => (a < b ? -order : order))
  }
}

function bytesOf({ key, value }: Pick<RowWrite, 'key' | 'value'>): number {
  return 2 * key.length + (value?.bytesMax ?? 0) + WRITE_OVERHEAD_BYTES
}

/**
 * Merges rows from the store with pending writes from the overlay. Both must reflect the same
 * moment and be sorted in the direction of the range. The writes that were merged are removed from
 * the front of `writes`.
 *
 * @param rows the next rows from the store, or an empty array at the end of the range
 */
export function mergeRows(
  rows: readonly Row[],
  writes: [string, RowWrite][],
  reverse: boolean,
): Row[] {
  if (writes.length === 0) return [...rows]
  const merged: Row[] = []
  let at = 0
  const addWrite = () => {
    const { key, value } = writes[at++]![1]
    if (value !== undefined) merged.push([bytesOfKey(key), value.bytes])
  }
  for (const row of rows) {
    const text = textOfKey(row[0])
    while (at < writes.length && isBefore(writes[at]![0], text, reverse)) addWrite()
    if (writes[at]?.[0] === text) addWrite()
    else merged.push(row)
  }
  if (rows.length === 0) while (at < writes.length) addWrite()
  writes.splice(0, at)
  return merged
}

function isBefore(a: string, b: string, reverse: boolean): boolean {
  return reverse ? a > b : a < b
}
