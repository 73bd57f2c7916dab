import { DpsError } from '../../base/index.js'
import type { Change } from './feed.js'
import { type KeyText, showKey } from './keys.js'
import type { RecordCodec } from './state-codec.js'
import { StateValue } from './state-value.js'
import type { Getter } from './view.js'

/**
 * The limit for key and value together: a record must fit into one piece of a snapshot and into one log
 * entry.
 */
export const RECORD_BYTES_MAX = 2 ** 19

/** A change of one key. */
export interface RowWrite {
  readonly key: KeyText
  /** Undefined: the key is removed. */
  readonly value: StateValue | undefined
  /**
   * True if the key did not exist before. If it is removed again before the next flush, nothing is written to
   * disk.
   */
  readonly fresh: boolean
}

/**
 * A state with uncommitted writes on top, visible only through this object. It keeps values without copying
 * them.
 */
export class Draft implements Getter {
  readonly #base: Getter
  /** In the order in which the keys were first written. */
  readonly writes = new Map<KeyText, RowWrite>()
  /** Reported to the readers of the feed. They don't belong to the state. */
  readonly changes: Change[] = []

  constructor(base: Getter) {
    this.#base = base
  }

  get(key: KeyText): StateValue | undefined {
    const write = this.writes.get(key)
    return write === undefined ? this.#base.get(key) : write.value
  }

  /** Every method that writes throws INVALID_ARGUMENT if the record is too large. */
  put(key: KeyText, bytes: Uint8Array): void {
    this.#write(key, StateValue.ofBytes(bytes), false)
  }

  /**
   * Like `put`, for a key that certainly doesn't exist. This saves a disk write if the key is removed again
   * soon.
   */
  putNew(key: KeyText, bytes: Uint8Array): void {
    this.#write(key, StateValue.ofBytes(bytes), true)
  }

  /** @param isNew true only if the key certainly doesn't exist */
  putRecord<T>(key: KeyText, record: T, codec: RecordCodec<T>, isNew = false): void {
    this.#write(key, StateValue.ofRecord(record, codec), isNew)
  }

  delete(key: KeyText): void {
    this.#write(key, undefined, false)
  }

  #write(key: KeyText, value: StateValue | undefined, isNew: boolean): void {
    const bytesMax = RECORD_BYTES_MAX - key.length
    if (value !== undefined && value.bytesMax > bytesMax && value.bytes.length > bytesMax) {
      throw new DpsError('INVALID_ARGUMENT', `too large a record: ${showKey(key).slice(0, 64)}`)
    }
    const fresh = this.writes.get(key)?.fresh ?? isNew
    this.writes.set(key, { key, value, fresh })
  }
}
