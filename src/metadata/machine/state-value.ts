/** Values of the replicated state: records that are encoded only when their bytes are needed. */
import type { RecordCodec } from './state-codec.js'

/**
 * A record, its bytes, or both after both were needed. Many records are replaced or removed before the disk
 * needs their bytes, and records that commands read again and again are decoded only once.
 */
export class StateValue {
  #bytes: Uint8Array | undefined
  #codec: RecordCodec<unknown> | undefined
  #record: unknown
  /** An upper limit for the number of bytes. */
  readonly bytesMax: number

  private constructor(bytesMax: number) {
    this.bytesMax = bytesMax
  }

  static ofBytes(bytes: Uint8Array): StateValue {
    const value = new StateValue(bytes.byteLength)
    value.#bytes = bytes
    return value
  }

  static ofRecord<T>(record: T, codec: RecordCodec<T>): StateValue {
    const value = new StateValue(codec.bytesMax(record))
    value.#record = record
    value.#codec = codec as RecordCodec<unknown>
    return value
  }

  get isRecord(): boolean {
    return this.#codec !== undefined
  }

  get bytes(): Uint8Array {
    this.#bytes ??= this.#codec!.encode(this.#record)
    return this.#bytes
  }

  record<T>(codec: RecordCodec<T>): T {
    if (this.#codec !== (codec as RecordCodec<unknown>)) {
      this.#record = codec.decode(this.bytes)
      this.#codec = codec as RecordCodec<unknown>
    }
    return this.#record as T
  }
}
