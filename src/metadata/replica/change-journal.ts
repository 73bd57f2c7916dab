/**
 * Notes on disk which sealed keys have changed, so that a seal reads only these, also after a crash. The journal is
 * written in the same batches as the changes. Its keys follow those of the replicated state, and only this node has them.
 *
 * | key | value |
 * |---|---|
 * | ff `h` | the {@link Head}, a u64 for each field |
 * | ff `k` u64 number | u64 index that the batch reached, then each changed key after its u16 length |
 * | ff `s` | u64 time, key: the {@link ComparedUpTo} |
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
} from '../machine/index.js'
import { ChangedKeys } from './changed-keys.js'
import { isSealed } from './sealed-rows.js'

const HEAD_KEY = '\xffh'
const COMPARED_KEY = '\xffs'
const U64_BYTES = 8
/** About two million keys. If no seal follows them, the oldest are dropped, and the next seal compares everything. */
const BYTES_MAX = 64 * 2 ** 20
/** Counted for each row besides its value. */
const ROW_OVERHEAD_BYTES = 32
/** Rows that one batch drops. Reading them takes a few milliseconds. */
const DROPPED_MAX = 512

interface Head {
  /** The journal has all changes after this index, up to `through`. */
  from: number
  through: number
  /** The number of the oldest row, and the one after the newest. */
  first: number
  next: number
  bytes: number
}

/** How far the seals have come in comparing the rows that have not changed with their pages. */
export interface ComparedUpTo {
  /** The time of the last of these seals, in milliseconds since the epoch. */
  timeMs: number
  /** The next comparison begins here. Empty: at the first key. */
  key: KeyText
}

export class ChangeJournal {
  readonly #bytesMax: number
  /** The changes up to this index are no longer needed. */
  #storedIndex = 0
  /** Waits for the next batch. */
  #compared: ComparedUpTo | undefined

  constructor(bytesMax = BYTES_MAX) {
    this.#bytesMax = bytesMax
  }

  /** Call it when the pages of the state at this index are stored. */
  noteStored(index: number, compared?: ComparedUpTo): void {
    this.#storedIndex = index
    this.#compared = compared
  }

  /** The rows that go into a batch of the state. @throws DATA_LOSS */
  writesFor({ store, keys, from, through }: LocalBatch): StoreWrite[] {
    const head = decodeHead(valueIn(store, HEAD_KEY))
    // The state has changed without this journal: it was received, rebuilt or recovered.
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
 * The sealed keys that were written after the index `since`, and perhaps a few more.
 *
 * @returns undefined if the journal doesn't have them all
 * @throws DATA_LOSS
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

/** Undefined until pages were made from this state. */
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
