import { LRUCache } from 'lru-cache'
import { memoryFor } from '../../base/index.js'
import type { RowWrite } from './draft.js'
import { bytesOfKey, type KeyText, textOfKey } from './keys.js'
import type { StateValue } from './state-value.js'
import type { KeyRange, Row } from './view.js'

/** Estimated memory of a write besides its bytes. */
const WRITE_OVERHEAD_BYTES = 160

/** What the store has at a key. */
type Stored = StateValue | 'nothing'

/**
 * Changes that are applied but not durable, in two layers. The lower layer is being written to disk. The
 * upper layer collects the changes that follow. Below both is a cache of records that are on disk, because
 * commands read the same records again and again. It also knows keys that the store lacks: most settings have
 * no record.
 */
export class Overlay {
  #upper = new Map<KeyText, RowWrite>()
  #lower = new Map<KeyText, RowWrite>()
  #upperBytes = 0
  #lowerBytes = 0
  /** The writes of the last flush. Workers read its new records a moment later, and most are never read again. */
  #flushed = new Map<KeyText, RowWrite>()
  /** Invariant: a cached value equals the value in the store, or a layer above hides it. */
  readonly #known = new LRUCache<KeyText, Stored>({
    maxSize: memoryFor('stateRecords'),
    sizeCalculation: (value, key) =>
      bytesOf({ key, value: value === 'nothing' ? undefined : value }),
  })

  /** Estimated memory of both layers. */
  get bytes(): number {
    return this.#upperBytes + this.#lowerBytes
  }

  /** Estimated memory of the upper layer, which no flush has taken yet. */
  get waitingBytes(): number {
    return this.#upperBytes
  }

  /** @returns undefined if neither layer has the key. The store may have it */
  get(key: KeyText): RowWrite | undefined {
    return this.#upper.get(key) ?? this.#lower.get(key)
  }

  /** The cached value of a key that is in neither layer. @returns undefined if the store must be read */
  known(key: KeyText): Stored | undefined {
    const write = this.#flushed.get(key)
    return write?.fresh ? write.value : this.#known.get(key)
  }

  /** Caches the store's value of a key that is in neither layer. */
  learn(key: KeyText, value: Stored): void {
    this.#known.set(key, value)
  }

  add(writes: ReadonlyMap<KeyText, RowWrite>): void {
    for (const [key, write] of writes) {
      const known = this.#upper.get(key)
      if (known !== undefined) this.#upperBytes -= bytesOf(known)
      // If the key was created and removed between two flushes, the store needs no write.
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

  /** Makes the upper layer the lower one. @returns the writes of that layer, for the store */
  take(): Iterable<RowWrite> {
    this.#lower = this.#upper
    this.#lowerBytes = this.#upperBytes
    this.#upper = new Map()
    this.#upperBytes = 0
    return this.#lower.values()
  }

  /** Called when the store has written the lower layer. */
  written(): void {
    for (const { key, value, fresh } of this.#lower.values()) {
      // A record that has changed will probably change again. Plain bytes are seldom read.
      if (value?.isRecord && !fresh) this.learn(key, value)
      else this.#known.delete(key)
    }
    this.#flushed = this.#lower
    this.#lower = new Map()
    this.#lowerBytes = 0
  }

  /** Called when another store replaces the one below. */
  clear(): void {
    this.#upper = new Map()
    this.#upperBytes = 0
    this.#lower = new Map()
    this.#lowerBytes = 0
    this.#flushed = new Map()
    this.#known.clear()
  }

  /** The writes in a range, in the order of their keys, or reversed. */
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
 * Merges rows of a store with the writes of an overlay. Both must be of the same moment and in the order of
 * the range. Removes from the front of `writes` those that the returned rows cover.
 *
 * @param rows the next rows of the store; empty at its end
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
