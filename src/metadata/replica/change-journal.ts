/**
 * An on-disk journal of which sealed keys have changed, so that a seal needs to read only those
 * keys, even after a crash. The journal is written in the same batches as the changes. Its keys
 * sort after those of the replicated state, and are local to this node.
 *
 * | key | value |
 * |---|---|
 * | ff `h` | the {@link Head}, as one u64 per field |
 * | ff `k` u64 number | the u64 log index that the batch reached, then each changed key, prefixed with its u16 length |
 * | ff `s` | the {@link ComparedUpTo}, as a u64 time followed by the key |
 */
import {
  bytesOfKey,
  checkedValue,
  type KeyText,
  keyOf,
  type LocalBatch,
  readU64,
  type StateGeneration,
  StateValue,
  type StoredSnapshot,
  type StoreWrite,
  storeWrite,
  textOfKey,
} from '../state-machine/index.js'
import { ChangedKeys } from './changed-keys.js'
import { isSealed } from './sealed-rows.js'

const HEAD_KEY = '\xffh'
const COMPARED_KEY = '\xffs'
const U64_BYTES = 8
/**
 * Maximum size of the journal in bytes, enough for about two million keys. If it fills up before a
 * seal, the oldest rows are dropped and the next seal compares the whole state.
 */
const BYTES_MAX = 64 * 2 ** 20
/** Overhead, in bytes, that is counted for each row in addition to its value. */
const ROW_OVERHEAD_BYTES = 32
/**
 * Maximum number of journal rows dropped in one batch. Reading this many takes a few milliseconds.
 */
const DROPPED_MAX = 512

interface Head {
  /** The journal covers all changes after this log index, up to and including `through`. */
  from: number
  through: number
  /** Row numbers: `first` is the oldest row, and `next` is one past the newest. */
  first: number
  next: number
  bytes: number
}

/**
 * Progress of the rolling comparison, in which each seal checks a range of unchanged rows against
 * the stored pages.
 */
export interface ComparedUpTo {
  /** Time of the last seal that ran a comparison, in milliseconds since the Unix epoch. */
  timeMs: number
  /** The key at which the next comparison starts. An empty key means the beginning. */
  key: KeyText
}

/**
 * Adds the journal's rows to each batch that is written to the state, and trims the rows that are
 * no longer needed.
 */
export class ChangeJournal {
  readonly #bytesMax: number
  /** Log index of the latest stored sealed state. Changes up to this index are no longer needed. */
  #storedIndex = 0
  /** Comparison progress that will be written with the next batch. */
  #compared: ComparedUpTo | undefined

  constructor(bytesMax = BYTES_MAX) {
    this.#bytesMax = bytesMax
  }

  /**
   * Records that the pages of the state at `index` have been stored, so that older journal rows can
   * be dropped.
   */
  noteStored(index: number, compared?: ComparedUpTo): void {
    this.#storedIndex = index
    this.#compared = compared
  }

  /**
   * Returns the journal writes to include in a batch of state changes.
   *
   * @throws DATA_LOSS if a journal row is corrupt
   */
  writesFor({ store, keys, from, through }: LocalBatch): StoreWrite[] {
    const head = decodeHead(valueIn(store, HEAD_KEY))
    // A gap means that the state changed without going through the journal: it was received,
    // rebuilt or recovered.
    if (head.through !== from) head.from = from
    head.through = through
    const writes: StoreWrite[] = []
    const put = (key: KeyText, text: string | undefined) =>
      writes.push(storeWrite(key, text === undefined ? text : StateValue.ofBytes(bytesOfKey(text))))
    while (head.first < head.next && writes.length < DROPPED_MAX) {
      const row = valueIn(store, rowKey(head.first))
      const index = row === undefined ? from : readU64(row, 0)
      const isNeeded = index > Math.max(head.from, this.#storedIndex)
      if (row !== undefined && isNeeded && head.bytes <= this.#bytesMax) break
      put(rowKey(head.first++), undefined)
      head.from = Math.max(head.from, index)
      head.bytes = head.first === head.next ? 0 : head.bytes - sizeOf(row ?? '')
    }
    const changed = keys.filter(isSealed)
    if (changed.length > 0) {
      const row = keyOf(through) + changed.map(withLength).join('')
      put(rowKey(head.next++), row)
      head.bytes += sizeOf(row)
    }
    if (this.#compared) put(COMPARED_KEY, keyOf(this.#compared.timeMs) + this.#compared.key)
    this.#compared = undefined
    put(HEAD_KEY, keyOf(head.from, head.through, head.first, head.next, head.bytes))
    return writes
  }
}

/**
 * Returns the sealed keys that were written after the log index `since`, and possibly a few more.
 *
 * @returns undefined if the journal doesn't cover all of those changes
 * @throws DATA_LOSS if a journal row is corrupt
 */
export async function changedSince(
  snapshot: StoredSnapshot,
  since: number,
  pace: () => Promise<void> | undefined = () => undefined,
): Promise<ChangedKeys | undefined> {
  const { from, through, first, next } = decodeHead(snapshot.get(HEAD_KEY))
  if (since < from || through !== snapshot.meta.index) return undefined
  const keys = new ChangedKeys()
  let rows = 0
  const range = { gte: bytesOfKey(rowKey(first)), lt: bytesOfKey(rowKey(next)) }
  for await (const [, row] of snapshot.rows(range)) {
    rows++
    if (readU64(row, 0) <= since) continue
    for (let at = U64_BYTES; at < row.length; ) {
      const end = at + 2 + row[at]! * 256 + row[at + 1]!
      keys.add(textOfKey(row.subarray(at + 2, end)))
      at = end
    }
    await pace()
  }
  return rows === next - first ? keys : undefined
}

/**
 * Returns the progress of the rolling comparison, or undefined if no pages have been built from
 * this state yet.
 */
export function comparedUpTo(snapshot: StoredSnapshot): ComparedUpTo | undefined {
  const value = snapshot.get(COMPARED_KEY)
  return value && { timeMs: readU64(value, 0), key: textOfKey(value.subarray(U64_BYTES)) }
}

function valueIn(store: Pick<StateGeneration, 'get'>, key: KeyText): Uint8Array | undefined {
  const bytes = bytesOfKey(key)
  const stored = store.get(bytes)
  return stored && checkedValue(bytes, stored)
}

function decodeHead(value: Uint8Array | undefined): Head {
  const field = (at: number) => (value === undefined ? 0 : readU64(value, at * U64_BYTES))
  return { from: field(0), through: field(1), first: field(2), next: field(3), bytes: field(4) }
}

function rowKey(number: number): KeyText {
  return `\xffk${keyOf(number)}`
}

function withLength(key: KeyText): string {
  return String.fromCharCode(key.length >> 8, key.length & 0xff) + key
}

function sizeOf(row: { length: number }): number {
  return row.length + ROW_OVERHEAD_BYTES
}
