import { DpsError } from '../../base/index.js'
import type { Change } from './feed.js'
import { type KeyText, showKey } from './keys.js'
import type { RecordCodec } from './state-codec.js'
import { StateValue } from './state-value.js'
import type { Getter } from './view.js'

/**
 * Maximum size, in bytes, of a key and its value combined. A record must fit into one snapshot
 * piece and into one log entry.
 */
export const RECORD_BYTES_MAX = 2 ** 19

/** A write to, or deletion of, a single key. */
export interface RowWrite {
  readonly key: KeyText
  /** The new value, or undefined to delete the key. */
  readonly value: StateValue | undefined
  /**
   * True if the key did not exist before. If it is deleted again before the next flush, nothing is
   * written to disk.
   */
  readonly fresh: boolean
}

/**
 * Buffers uncommitted writes on top of a state. The writes are visible only through this object,
 * and their values are not copied.
 */
export class StateTransaction implements Getter {
  /** The state without the buffered writes. */
  readonly base: Getter
  /** The buffered writes, in the order in which their keys were first written. */
  readonly writes = new Map<KeyText, RowWrite>()
  /** The namespace changes to publish on the change feed. They are not part of the state. */
  readonly changes: Change[] = []

  constructor(base: Getter) {
    this.base = base
  }

  /** Returns the value of a key, taking the buffered writes into account. */
  get(key: KeyText): StateValue | undefined {
    const write = this.writes.get(key)
    return write === undefined ? this.base.get(key) : write.value
  }

  /**
   * Sets a key to an already encoded value.
   *
   * @throws INVALID_ARGUMENT if the record is too large. The other write methods do the same
   */
  put(key: KeyText, bytes: Uint8Array): void {
    this.#write(key, StateValue.ofBytes(bytes), false)
  }

  /**
   * Sets a key that is known not to exist yet. Compared with `put`, this saves a disk write if the
   * key is deleted again soon.
   */
  putNew(key: KeyText, bytes: Uint8Array): void {
    this.#write(key, StateValue.ofBytes(bytes), true)
  }

  /**
   * Sets a key to a record, which is encoded only when its bytes are needed.
   *
   * @param isNew pass true only if the key is known not to exist
   */
  putRecord<T>(key: KeyText, record: T, codec: RecordCodec<T>, isNew = false): void {
    this.#write(key, StateValue.ofRecord(record, codec), isNew)
  }

  /** Buffers the deletion of a key, whether or not the key exists. */
  delete(key: KeyText): void {
    this.#write(key, undefined, false)
  }

  #write(key: KeyText, value: StateValue | undefined, isNew: boolean): void {
    const bytesMax = RECORD_BYTES_MAX - key.length
    if (value !== undefined && value.bytesMax > bytesMax && value.bytes.length > bytesMax) {
      // The result of an item may store this text, so it must never change.
      throw new DpsError('INVALID_ARGUMENT', `too large a record: ${showKey(key).slice(0, 64)}`)
    }
    const fresh = this.writes.get(key)?.fresh ?? isNew
    this.writes.set(key, { key, value, fresh })
  }
}
