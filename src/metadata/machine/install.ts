import { isDeepStrictEqual } from 'node:util'
import { DpsError, plural } from '../../base/index.js'
import type { SnapshotMeta, StateInstall } from '../../raft/index.js'
import { decodeSnapshotHead, decodeSnapshotTail, encodeMark, type StateMark } from './codec.js'
import { compareKeys } from './keys.js'
import { checkLevel, MARK_KEY } from './mark.js'
import { broken, chainDigest, decodePiece, recordsOf, START_DIGEST } from './snapshot-pieces.js'
import type { StateGeneration, StoreWrite } from './state-store.js'
import { withChecksum } from './values.js'

/** Receives a state from another replica. Each piece is durable once `write` resolves. */
export class GenerationInstall implements StateInstall {
  readonly meta: SnapshotMeta
  readonly store: StateGeneration
  readonly #onAbort: () => Promise<void>
  readonly #check: (received: StateGeneration) => Promise<void>
  #received = 0
  #mark: StateMark | undefined
  #digest = START_DIGEST
  #records = 0
  #lastKey: Uint8Array | undefined
  #whole = false
  #finished = false
  #finishing: Promise<void> | undefined
  #writing = false

  /**
   * @param onAbort closes and deletes the generation
   * @param check throws if the complete state must not be used
   */
  constructor(
    meta: SnapshotMeta,
    store: StateGeneration,
    onAbort: () => Promise<void>,
    check: (received: StateGeneration) => Promise<void> = async () => {},
  ) {
    this.meta = meta
    this.store = store
    this.#onAbort = onAbort
    this.#check = check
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
      else if (kind === 'records') await this.#takeRecords(payload)
      else this.#takeTail(payload)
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
    await this.#check(this.store)
    // The mark is written last: only a complete state has one.
    const value = withChecksum(MARK_KEY, encodeMark(this.#mark!))
    await this.store.write([{ key: MARK_KEY, value }])
    this.#finished = true
  }

  /** Does nothing if the install was adopted. */
  abort(): Promise<void> {
    return this.#onAbort()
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
    let last = this.#lastKey
    for (const [key, value] of recordsOf(payload)) {
      if (last !== undefined && compareKeys(last, key) >= 0)
        throw broken('its keys are not in order')
      if (compareKeys(key, MARK_KEY) === 0) throw broken('it contains a second mark')
      writes.push({ key, value: withChecksum(key, value) })
      last = key
    }
    await this.store.write(writes)
    this.#lastKey = last?.slice()
    this.#records += writes.length
  }

  #takeTail(payload: Uint8Array): void {
    const { records, digest } = decodeSnapshotTail(payload)
    if (records !== this.#records || compareKeys(digest, this.#digest) !== 0) {
      throw new DpsError('DATA_LOSS', 'snapshot: its pieces do not match the hash in its tail')
    }
    this.#whole = true
  }
}
