import { isDeepStrictEqual } from 'node:util'
import { DpsError, plural, SerialQueue } from '../../base/index.js'
import type { SnapshotMeta, StateInstall } from '../../raft/index.js'
import { decodeSnapshotHead, decodeSnapshotTail, encodeMark, type StateMark } from './codec.js'
import { type HeldRange, keptRange, rangesIn, Summarizer } from './held-ranges.js'
import { compareKeys, STATE_RANGE } from './keys.js'
import { checkLevel, MARK_KEY } from './mark.js'
import {
  chainDigest,
  corruptSnapshotError,
  decodePiece,
  recordsOf,
  START_DIGEST,
} from './snapshot-pieces.js'
import type { CursorRange, StateGeneration, StoreWrite } from './state-store.js'
import { checkedValue, plainBytes, withChecksum } from './values.js'
import type { Row } from './view.js'

const PAGE_ROWS = 4096
/**
 * Maximum number of deletions to buffer before flushing, while the rows of outdated ranges are
 * being removed.
 */
const BATCH_WRITES_MAX = 50_000

/** The current state of a replica that is receiving a snapshot. */
export interface OwnState {
  store: StateGeneration
  /** Verifies the checksum of a stored value and returns the value without it. */
  open(key: Uint8Array, stored: Uint8Array): Uint8Array
}

/**
 * Prepares a state generation to receive a snapshot. Rows that earlier transfers left in the
 * generation are kept, and the replica's own rows that sort after them are copied in. The origin of
 * the rows doesn't matter, so this can be interrupted at any point.
 *
 * @param own the replica's current state, or undefined to copy nothing
 * @param check called periodically; it throws to cancel the preparation
 * @returns the summary of the generation's rows
 * @throws DATA_LOSS if a row is corrupt
 */
export async function prepareInstall(
  store: StateGeneration,
  own: OwnState | undefined,
  check: () => void,
): Promise<Uint8Array> {
  // A mark means that an earlier install was finished but never adopted.
  if (store.get(MARK_KEY) !== undefined) await store.write([{ key: MARK_KEY, value: undefined }])
  const summarizer = new Summarizer()
  for await (const rows of pagesOf(store, STATE_RANGE)) {
    check()
    for (const [key, stored] of rows) summarizer.add([key, checkedValue(key, stored)])
  }
  if (own === undefined) return summarizer.finish()
  for await (const rows of pagesOf(own.store, { gte: summarizer.next, lt: STATE_RANGE.lt })) {
    check()
    for (const [key, stored] of rows) summarizer.add([key, own.open(key, stored)])
    await store.write(rows.map(([key, value]) => ({ key, value })))
  }
  return summarizer.finish()
}

/** Yields the stored rows of a range in pages, excluding the mark. */
async function* pagesOf(store: StateGeneration, { gte, lt }: CursorRange): AsyncGenerator<Row[]> {
  const cursor = store.cursor({ gte, lt })
  try {
    for (;;) {
      const page = await cursor.next(PAGE_ROWS)
      if (page.length === 0) return
      const rows = page.filter(([key]) => compareKeys(key, MARK_KEY) !== 0)
      if (rows.length > 0) yield rows.map(([key, value]) => [plainBytes(key), plainBytes(value)])
    }
  } finally {
    await cursor.close()
  }
}

export interface GenerationInstallInit {
  meta: SnapshotMeta
  /** The summary returned by {@link prepareInstall}. */
  summary: Uint8Array
  /** Closes the install and deletes its generation. */
  onAbort(cause?: unknown): Promise<void>
  /** Validates the complete state, and throws if it must not be used. */
  check: ((received: StateGeneration) => Promise<void>) | undefined
}

/**
 * Receives a snapshot from another replica into a state generation. Each piece is durable once
 * `write` resolves. A row that was already in the generation is kept only if the sender confirms
 * the hash of its range.
 */
export class GenerationInstall implements StateInstall {
  readonly meta: SnapshotMeta
  readonly summary: Uint8Array
  readonly store: StateGeneration
  readonly #init: GenerationInstallInit
  readonly #held: readonly HeldRange[]
  readonly #changes = new SerialQueue()
  /**
   * Index of the next of the receiver's existing ranges to process. All earlier ranges have been
   * kept or deleted.
   */
  #nextHeld = 0
  #received = 0
  #mark: StateMark | undefined
  #digest = START_DIGEST
  #records = 0
  #lastKey: Uint8Array | undefined
  #whole = false
  #finished = false
  #finishing: Promise<void> | undefined
  #writing = false

  constructor(store: StateGeneration, init: GenerationInstallInit) {
    this.meta = init.meta
    this.summary = init.summary
    this.store = store
    this.#init = init
    this.#held = rangesIn(init.summary)
  }

  /** Number of the state generation that the snapshot is written to. */
  get generation(): number {
    return this.store.generation
  }

  /** Number of pieces stored so far, which is also the number of the next expected piece. */
  get received(): number {
    return this.#received
  }

  /**
   * The state mark (log position, time and configuration) of the received snapshot, or undefined
   * until the install has finished.
   */
  get mark(): StateMark | undefined {
    return this.#finished ? this.#mark : undefined
  }

  /**
   * Verifies and stores the next piece of the snapshot. Two transfers of the same state may write
   * to one install, each continuing after the other's pieces.
   *
   * @throws DATA_LOSS if the piece is corrupt or belongs to a different state
   * @throws ABORTED if it is not the next piece. Nothing was written, and the sender may continue
   *   with the right piece
   * @throws UNIMPLEMENTED if the state was written by a newer program
   */
  async write(chunk: Uint8Array): Promise<void> {
    const { kind, number, payload } = decodePiece(chunk)
    if (this.#writing || number !== this.#received || this.#whole) {
      throw new DpsError('ABORTED', `snapshot: piece ${number} is out of order`, {
        hint: `continue with piece ${this.#received}`,
      })
    }
    if ((kind === 'head') !== (number === 0))
      throw corruptSnapshotError('the head must be the first piece')
    this.#writing = true
    try {
      if (kind === 'head') this.#takeHead(payload)
      else if (kind === 'records') await this.#change(() => this.#takeRecords(payload))
      else await this.#change(() => this.#takeTail(payload))
    } finally {
      this.#writing = false
    }
    this.#digest = chainDigest(this.#digest, chunk)
    this.#received++
  }

  /**
   * Validates the received state and writes its mark, which makes it complete. Concurrent calls
   * share one attempt, and a failed call can be retried.
   *
   * @throws DATA_LOSS if pieces are missing
   */
  finish(): Promise<void> {
    this.#finishing ??= this.#finish().catch((error) => {
      this.#finishing = undefined
      throw error
    })
    return this.#finishing
  }

  async #finish(): Promise<void> {
    if (!this.#whole)
      throw corruptSnapshotError(`truncated after ${plural(this.#received, 'piece')}`)
    await this.#init.check?.(this.store)
    // Write the mark last, so that only a complete state has one.
    const value = withChecksum(MARK_KEY, encodeMark(this.#mark!))
    await this.#change(() => this.store.write([{ key: MARK_KEY, value }]))
    this.#finished = true
  }

  /**
   * Discards the partially received snapshot and deletes its generation. Does nothing if it has
   * already been adopted as the current state.
   */
  abort(): Promise<void> {
    return this.#init.onAbort()
  }

  /**
   * Closes the generation, but keeps its rows so that the next snapshot transfer can reuse them.
   */
  async close(): Promise<void> {
    await this.#changes.close()
    await this.store.close()
  }

  /**
   * Runs a write to the generation. If the write fails, the install is discarded, because either
   * the rows can no longer be trusted or the disk is full and needs their space.
   */
  async #change(work: () => Promise<void>): Promise<void> {
    try {
      await this.#changes.run(work)
    } catch (error) {
      await this.#init.onAbort(error)
      throw error
    }
  }

  #takeHead(payload: Uint8Array): void {
    const mark = decodeSnapshotHead(payload)
    checkLevel(mark)
    const { index, term } = this.meta
    if (mark.index !== index || mark.term !== term) {
      throw corruptSnapshotError(
        `expected index ${index} and term ${term}, but got index ${mark.index} and term ${mark.term}`,
      )
    }
    // Raft validates later membership changes against the configuration in `meta`, so the two must
    // match.
    if (!isDeepStrictEqual(mark.configuration, this.meta.configuration)) {
      throw corruptSnapshotError('the members differ from those that were announced')
    }
    this.#mark = mark
  }

  async #takeRecords(payload: Uint8Array): Promise<void> {
    const writes: StoreWrite[] = []
    const held = this.#held
    let last = this.#lastKey
    for (const [key, value] of recordsOf(payload)) {
      this.#records++
      if (key.byteLength === 0) {
        const { number, lastKey } = keptRange(held, value)
        if (number < this.#nextHeld) throw corruptSnapshotError('the keys are out of order')
        while (this.#nextHeld < number) await this.#removeHeld(writes)
        this.#nextHeld++
        last = lastKey
        continue
      }
      if (last === undefined ? compareKeys(key, STATE_RANGE.gte) < 0 : compareKeys(last, key) >= 0)
        throw corruptSnapshotError('the keys are out of order')
      if (compareKeys(key, MARK_KEY) === 0) throw corruptSnapshotError('found a second state mark')
      while (this.#nextHeld < held.length && compareKeys(held[this.#nextHeld]!.gte, key) <= 0) {
        await this.#removeHeld(writes)
      }
      writes.push({ key, value: withChecksum(key, value) })
      last = key
    }
    if (last !== undefined && compareKeys(last, STATE_RANGE.lt) >= 0) {
      throw corruptSnapshotError('found a key outside the valid range')
    }
    if (writes.length > 0) await this.store.write(writes)
    this.#lastKey = last && Uint8Array.from(last)
  }

  async #takeTail(payload: Uint8Array): Promise<void> {
    const { records, digest } = decodeSnapshotTail(payload)
    if (records !== this.#records || compareKeys(digest, this.#digest) !== 0) {
      throw new DpsError('DATA_LOSS', 'snapshot: the pieces do not match the final hash')
    }
    const writes: StoreWrite[] = []
    while (this.#nextHeld < this.#held.length) await this.#removeHeld(writes)
    if (writes.length > 0) await this.store.write(writes)
    this.#whole = true
  }

  /**
   * Appends deletions for all rows in the next existing range to `writes`. This must happen before
   * any row of the snapshot is written to that range.
   */
  async #removeHeld(writes: StoreWrite[]): Promise<void> {
    for await (const rows of pagesOf(this.store, this.#held[this.#nextHeld++]!)) {
      for (const [key] of rows) writes.push({ key, value: undefined })
      if (writes.length >= BATCH_WRITES_MAX) await this.store.write(writes.splice(0))
    }
  }
}
