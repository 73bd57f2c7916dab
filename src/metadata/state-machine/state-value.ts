/** Values of the replicated state, which are encoded and decoded lazily. */
import type { RecordCodec } from './state-codec.js'

/**
 * A state value that is held as a decoded record, as encoded bytes, or both. Converting lazily pays
 * off because many records are replaced or deleted before they reach the disk, and records that
 * commands read repeatedly are decoded only once.
 */
export class StateValue {
  #bytes: Uint8Array | undefined
  #codec: RecordCodec<unknown> | undefined
  #record: unknown
  /** An upper bound for the encoded size, in bytes. */
  readonly bytesMax: number

  private constructor(bytesMax: number) {
    this.bytesMax = bytesMax
  }

  /** Wraps encoded bytes without copying or decoding them. */
  static ofBytes(bytes: Uint8Array): StateValue {
    const value = new StateValue(bytes.byteLength)
    value.#bytes = bytes
    return value
  }

  /** Wraps a record, which is encoded only when its bytes are first needed. */
  static ofRecord<T>(record: T, codec: RecordCodec<T>): StateValue {
    const value = new StateValue(codec.bytesMax(record))
    value.#record = record
    value.#codec = codec as RecordCodec<unknown>
    return value
  }

  /** True if the value is available as a decoded record. */
  get isRecord(): boolean {
    return this.#codec !== undefined
  }

  /** The encoded value. It is computed on first access and then cached. */
  get bytes(): Uint8Array {
    this.#bytes ??= this.#codec!.encode(this.#record)
    return this.#bytes
  }

  /**
   * Returns the value as a record, decoding and caching it if necessary. The result is shared and
   * must not be modified.
   */
  record<T>(codec: RecordCodec<T>): T {
    if (this.#codec !== (codec as RecordCodec<unknown>)) {
      this.#record = codec.decode(this.bytes)
      this.#codec = codec as RecordCodec<unknown>
    }
    return this.#record as T
  }
}
