import type { SnapshotMeta, StateSnapshot } from '../../raft/index.js'
import { encodeSnapshotHead, encodeSnapshotTail, type StateMark } from './codec.js'
import { type HeldRange, keptRecord, RowsDigest, rangesIn } from './held-ranges.js'
import { bytesOfKey, compareKeys, type KeyText, STATE_RANGE } from './keys.js'
import { MARK_KEY } from './mark.js'
import { chainDigest, encodePiece, PiecePacker, START_DIGEST } from './snapshot-pieces.js'
import type { CursorRange, StoreSnapshot } from './state-store.js'
import type { Row } from './view.js'

const PAGE_ROWS = 4096

/**
 * The position at which a snapshot piece starts. An interrupted transfer can resume there instead
 * of at the first piece.
 */
interface Start {
  /** The first key that may be in the piece. */
  key: Uint8Array
  /** The chained hash of all pieces before this one. */
  digest: Uint8Array
  records: number
}

interface Part {
  records: AsyncIterable<Row> | Iterable<Row>
  /**
   * If this part is a placeholder for a range that the receiver already has, the first key of that
   * range.
   */
  keptFrom?: Uint8Array
}

/**
 * A point-in-time snapshot of the state, which is read from disk as it is sent. Several transfers
 * may read it concurrently.
 */
export class StoredSnapshot implements StateSnapshot {
  readonly meta: SnapshotMeta
  readonly #mark: StateMark
  readonly #store: StoreSnapshot
  readonly #open: (key: Uint8Array, stored: Uint8Array) => Uint8Array
  /**
   * Start positions of the pieces for the most recent receiver summary. Piece n is at index n - 1,
   * and the list grows as pieces are generated.
   */
  #cut: { summary: Uint8Array; starts: Start[] } | undefined

  /**
   * Wraps a snapshot of the store whose position is `mark`.
   *
   * @param open verifies the checksum of a stored value and returns the value without it
   */
  constructor(
    mark: StateMark,
    store: StoreSnapshot,
    open: (key: Uint8Array, stored: Uint8Array) => Uint8Array,
  ) {
    this.#open = open
    const { index, term, configuration } = mark
    this.meta = { index, term, configuration }
    this.#mark = mark
    this.#store = store
  }

  /**
   * Yields the encoded pieces of the snapshot, starting at piece `from`. The same summary always
   * gives the same pieces, so an interrupted transfer can resume.
   *
   * @param summary the receiver's summary. Ranges that it already has are replaced by placeholders
   */
  async *chunks(
    from = 0,
    summary: Uint8Array = new Uint8Array(0),
  ): AsyncGenerator<Uint8Array, void, undefined> {
    const head = encodePiece({
      kind: 'head',
      number: 0,
      payload: encodeSnapshotHead(this.#mark),
    })
    if (from === 0) yield head
    if (this.#cut === undefined || compareKeys(this.#cut.summary, summary) !== 0) {
      const first = { key: STATE_RANGE.gte, digest: chainDigest(START_DIGEST, head), records: 0 }
      this.#cut = { summary, starts: [first] }
    }
    const { starts } = this.#cut
    let number = Math.min(Math.max(from, 1), starts.length)
    let { key, digest, records } = starts[number - 1]!
    const packer = new PiecePacker()
    for await (const part of this.#parts(key, rangesIn(summary))) {
      for await (const row of part.records) {
        if (packer.add(row)) continue
        records += packer.records
        const piece = packer.seal(number)
        if (number >= from) yield piece
        digest = chainDigest(digest, piece)
        number++
        starts[number - 1] ??= { key: part.keptFrom ?? row[0], digest, records }
        packer.add(row)
      }
    }
    if (!packer.isEmpty) {
      records += packer.records
      const piece = packer.seal(number)
      if (number >= from) yield piece
      digest = chainDigest(digest, piece)
      number++
    }
    if (number >= from) {
      yield encodePiece({ kind: 'tail', number, payload: encodeSnapshotTail({ records, digest }) })
    }
  }

  /**
   * Yields the records from `key` onwards, in parts. Each part is either a placeholder for a range
   * that the receiver has, or the rows of a range that it needs.
   */
  async *#parts(key: Uint8Array, held: readonly HeldRange[]): AsyncGenerator<Part> {
    let gte = key
    for (const range of held) {
      if (compareKeys(range.lt, gte) <= 0) continue
      // A piece can start in the middle of a range only if that range differs from the receiver's.
      const isKept = compareKeys(range.gte, gte) === 0 && (await this.#hasSame(range))
      if (isKept) yield { records: [keptRecord(range)], keptFrom: gte }
      else yield { records: this.rows({ gte, lt: range.lt }) }
      gte = range.lt
    }
    yield { records: this.rows({ gte, lt: STATE_RANGE.lt }) }
  }

  async #hasSame({ gte, lt, digest }: HeldRange): Promise<boolean> {
    const own = new RowsDigest()
    for await (const row of this.rows({ gte, lt })) own.add(row)
    return compareKeys(own.finish(), digest) === 0
  }

  /** Returns the value that a key has in this snapshot, after verifying its checksum. */
  get(key: KeyText): Uint8Array | undefined {
    const bytes = bytesOfKey(key)
    const stored = this.#store.get(bytes)
    return stored && this.#open(bytes, stored)
  }

  /** Yields the rows of a range in key order, excluding the mark. */
  async *rows(range: CursorRange): AsyncGenerator<Row, void, undefined> {
    const cursor = this.#store.cursor(range)
    try {
      for (;;) {
        const rows = await cursor.next(PAGE_ROWS)
        if (rows.length === 0) return
        for (const [key, stored] of rows) {
          // The head already contains the mark.
          if (compareKeys(key, MARK_KEY) !== 0) yield [key, this.#open(key, stored)] as const
        }
      }
    } finally {
      await cursor.close()
    }
  }

  /** Releases the underlying store snapshot. Reads may fail afterwards. */
  close(): Promise<void> {
    return this.#store.close()
  }
}
