import { isDeepStrictEqual } from 'node:util'
import { DpsError, plural, SerialQueue } from '../../base/index.js'
import type { SnapshotMeta, StateInstall } from '../../raft/index.js'
import { decodeSnapshotHead, decodeSnapshotTail, encodeMark, type StateMark } from './codec.js'
import { type HeldRange, keptRange, rangesIn, Summarizer } from './held-ranges.js'
import { compareKeys, STATE_RANGE } from './keys.js'
import { checkLevel, MARK_KEY } from './mark.js'
import { broken, chainDigest, decodePiece, recordsOf, START_DIGEST } from './snapshot-pieces.js'
import type { CursorRange, StateGeneration, StoreWrite } from './state-store.js'
import { checkedValue, plainBytes, withChecksum } from './values.js'
import type { Row } from './view.js'

const PAGE_ROWS = 4096
/** Removing the rows of ranges that differ writes a batch when it has so many. */
const BATCH_WRITES_MAX = 50_000

/** The state that a replica has while it receives another one. */
export interface OwnState {
  store: StateGeneration
  /** Checks a stored value and returns its content. */
  open(key: Uint8Array, stored: Uint8Array): Uint8Array
}

/**
 * Prepares a generation for an install. It keeps the rows that earlier transfers have left in it, and gets a copy of the
 * replica's own rows after those. Nothing relies on where the rows came from, so this may be interrupted at any point.
 *
 * @param own undefined: nothing is copied
 * @param check is called now and then, and throws to stop
 * @returns the summary of its rows
 * @throws DATA_LOSS if a row is damaged
 */
export async function prepareInstall(
  store: StateGeneration,
  own: OwnState | undefined,
  check: () => void,
): Promise<Uint8Array> {
  // An earlier install was finished, but not adopted.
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

/** The stored rows of a range, without the mark. */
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
  /** The result of {@link prepareInstall}. */
  summary: Uint8Array
  /** Closes the install and deletes its generation. */
  onAbort(cause?: unknown): Promise<void>
  /** Throws if the complete state must not be used. */
  check: ((received: StateGeneration) => Promise<void>) | undefined
}

/**
 * Receives a state from another replica. Each piece is durable once `write` resolves. A row that the generation had
 * before stays only if the sender names the hash of its range.
 */
export class GenerationInstall implements StateInstall {
  readonly meta: SnapshotMeta
  readonly summary: Uint8Array
  readonly store: StateGeneration
  readonly #init: GenerationInstallInit
  readonly #held: readonly HeldRange[]
  readonly #changes = new SerialQueue()
  /** Each held range before this one was kept or removed. */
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

  get generation(): number {
    return this.store.generation
  }

  get received(): number {
    return this.#received
  }

  /** Undefined until the install is finished. */
  get mark(): StateMark | undefined {
    return this.#finished ? this.#mark : undefined
  }

  /**
   * Two transfers of the same state may write to one install. Each continues after the pieces of the other.
   *
   * @throws DATA_LOSS if the piece is damaged or belongs to another state. ABORTED if it is not the next
   * piece: it was not written, and the sender may continue with the right one. UNIMPLEMENTED for the state of
   * a newer program
   */
  async write(chunk: Uint8Array): Promise<void> {
    const { kind, number, payload } = decodePiece(chunk)
    if (this.#writing || number !== this.#received || this.#whole) {
      throw new DpsError('ABORTED', `snapshot: piece ${number} is not the next one`, {
        hint: `continue with piece ${this.#received}`,
      })
    }
    if ((kind === 'head') !== (number === 0)) throw broken('the head must be the first piece')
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

  finish(): Promise<void> {
    this.#finishing ??= this.#finish().catch((error) => {
      this.#finishing = undefined
      throw error
    })
    return this.#finishing
  }

  async #finish(): Promise<void> {
    if (!this.#whole) throw broken(`it ends after ${plural(this.#received, 'piece')}`)
    await this.#init.check?.(this.store)
    // The mark is written last: only a complete state has one.
    const value = withChecksum(MARK_KEY, encodeMark(this.#mark!))
    await this.#change(() => this.store.write([{ key: MARK_KEY, value }]))
    this.#finished = true
  }

  /** Does nothing if the install was adopted. */
  abort(): Promise<void> {
    return this.#init.onAbort()
  }

  /** Ends the install, and leaves its rows for the next one. */
  async close(): Promise<void> {
    await this.#changes.close()
    await this.store.close()
  }

  /** A failure discards the install: its rows are in doubt, or a full disk needs their space. */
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
      throw broken(`of index ${mark.index}, term ${mark.term} instead of ${index}, ${term}`)
    }
    // Raft checks later changes of members against the configuration in `meta`.
    if (!isDeepStrictEqual(mark.configuration, this.meta.configuration)) {
      throw broken('its members are not those that were announced')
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
        if (number < this.#nextHeld) throw broken('its keys are not in order')
        while (this.#nextHeld < number) await this.#removeHeld(writes)
        this.#nextHeld++
        last = lastKey
        continue
      }
      if (last === undefined ? compareKeys(key, STATE_RANGE.gte) < 0 : compareKeys(last, key) >= 0)
        throw broken('its keys are not in order')
      if (compareKeys(key, MARK_KEY) === 0) throw broken('it contains a second mark')
      while (this.#nextHeld < held.length && compareKeys(held[this.#nextHeld]!.gte, key) <= 0) {
        await this.#removeHeld(writes)
      }
      writes.push({ key, value: withChecksum(key, value) })
      last = key
    }
    if (last !== undefined && compareKeys(last, STATE_RANGE.lt) >= 0) {
      throw broken('it contains a key that no state has')
    }
    if (writes.length > 0) await this.store.write(writes)
    this.#lastKey = last && Uint8Array.from(last)
  }

  async #takeTail(payload: Uint8Array): Promise<void> {
    const { records, digest } = decodeSnapshotTail(payload)
    if (records !== this.#records || compareKeys(digest, this.#digest) !== 0) {
      throw new DpsError('DATA_LOSS', 'snapshot: its pieces do not match the hash in its tail')
    }
    const writes: StoreWrite[] = []
    while (this.#nextHeld < this.#held.length) await this.#removeHeld(writes)
    if (writes.length > 0) await this.store.write(writes)
    this.#whole = true
  }

  /** Adds the removal of the next held range to a batch, before any row of the snapshot goes into this range. */
  async #removeHeld(writes: StoreWrite[]): Promise<void> {
    for await (const rows of pagesOf(this.store, this.#held[this.#nextHeld++]!)) {
      for (const [key] of rows) writes.push({ key, value: undefined })
      if (writes.length >= BATCH_WRITES_MAX) await this.store.write(writes.splice(0))
    }
  }
}
