/**
 * Encodes and decodes the messages in `protos/dps/state/v1/`, which define all records and commands
 * of the replicated state.
 *
 * The reader and writer of the protons library accept values that don't survive a round trip. A
 * replica may hold a record either as an object or as bytes, so such a value would make replicas
 * diverge. The subclasses here reject or normalize these values.
 */
import { type Reader, reader, type Writer, writer } from 'protons-runtime'
import { DpsError, decodeMessage, decodeStored } from '../../base/index.js'
import type { Message } from '../../wire/state/messages.js'

const ProtonsReader = reader(new Uint8Array(0)).constructor as new (bytes: Uint8Array) => Reader
const ProtonsWriter = writer().constructor as new () => Writer

const START_GROUP = 3
const UTF8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true })

function exact(value: number, min: number): number {
  if (Number.isSafeInteger(value) && value >= min) return value
  throw new DpsError('INVALID_ARGUMENT', `${value} is out of range`)
}

/** A strict protobuf reader that returns `bytes` fields as views of the input. */
class ViewingReader extends ProtonsReader {
  override string(): string {
    return UTF8.decode(super.bytes())
  }

  /**
   * Skips an unknown field, but rejects groups, which proto3 doesn't have. protons skips them
   * recursively, so the outcome would depend on each replica's stack size.
   */
  override skipType(wireType: number): void {
    if (wireType === START_GROUP) throw new DpsError('INVALID_ARGUMENT', 'it contains a group')
    super.skipType(wireType)
  }

  override uint64Number(): number {
    return exact(super.uint64Number(), 0)
  }

  override sint64Number(): number {
    return exact(super.sint64Number(), Number.MIN_SAFE_INTEGER)
  }
}

/**
 * A strict protobuf reader that copies `bytes` fields, so that a small record doesn't keep a large
 * input in memory.
 */
class CopyingReader extends ViewingReader {
  override bytes(): Uint8Array<ArrayBuffer> {
    return new Uint8Array(super.bytes())
  }
}

class StateWriter extends ProtonsWriter {
  /**
   * Writes a string with lone surrogates replaced, because protons would write them as invalid
   * UTF-8.
   */
  override string(value: string): this {
    return super.string((value as string & { toWellFormed(): string }).toWellFormed())
  }

  override uint64Number(value: number): this {
    return super.uint64Number(exact(value, 0))
  }

  override sint64Number(value: number): this {
    return super.sint64Number(exact(value, Number.MIN_SAFE_INTEGER))
  }

  /**
   * Writes a signed 64-bit value as unsigned, because protons-runtime 7.1.2 corrupts some negative
   * values. See `findings/protons-negative-64-bit.sh`.
   */
  override sfixed64(value: bigint): this {
    return super.fixed64(BigInt.asUintN(64, value))
  }
}

/**
 * Encodes a record or command of the replicated state as protobuf.
 *
 * @throws INVALID_ARGUMENT for a value that the message can't represent, such as a negative size
 */
export function encodeState<T>(message: Message<T>, value: NoInfer<T>): Uint8Array {
  try {
    const into = new StateWriter()
    message.write(value, into)
    const bytes = into.finish()
    // Copy a small result, because it is a slice of Node's buffer pool. In the log or a cache, it
    // would keep the whole 8 KiB pool in memory.
    return bytes.byteLength < bytes.buffer.byteLength ? new Uint8Array(bytes) : bytes
  } catch (cause) {
    throw new DpsError('INVALID_ARGUMENT', `${message.name}: it cannot be encoded`, {
      cause,
    })
  }
}

function read<T>(message: Message<T>, from: Reader): T {
  const value = message.read(from, from.len)
  if (from.pos !== from.len) throw new DpsError('INVALID_ARGUMENT', 'it is cut off')
  return value
}

/**
 * Decodes a record or command of the replicated state, skipping unknown fields.
 *
 * @throws INVALID_ARGUMENT if the bytes are malformed or exceed a limit of the message
 */
export function decodeState<T>(message: Message<T>, bytes: Uint8Array): T {
  return decodeMessage(message.name, () => read(message, new CopyingReader(bytes)))
}

/**
 * Decodes a message that wraps other messages. Unlike {@link decodeState}, it returns `bytes`
 * fields as views of the input instead of copies.
 */
export function decodeEnvelope<T>(message: Message<T>, bytes: Uint8Array): T {
  return decodeMessage(message.name, () => read(message, new ViewingReader(bytes)))
}

/**
 * Encodes and decodes one kind of record. Records are immutable: they are replaced, never modified.
 */
export interface RecordCodec<T> {
  /**
   * Encodes a record. Decoding the result must give an equal record, because replicas may hold
   * either form.
   */
  encode(record: T): Uint8Array
  /**
   * Decodes a stored record.
   *
   * @throws DATA_LOSS if the bytes are malformed
   */
  decode(bytes: Uint8Array): T
  /**
   * Returns an upper bound for the encoded size of a record. It is cheaper to compute than the
   * exact size.
   */
  bytesMax(record: T): number
}

/**
 * Creates the codec for records that are stored as the given protobuf message.
 *
 * @param what how error messages refer to the record, for example `a directory`
 */
export function recordCodec<T>(what: string, message: Message<T>): RecordCodec<T> {
  return {
    encode: (record) => encodeState(message, record),
    decode: (bytes) => decodeStored(what, () => read(message, new CopyingReader(bytes))),
    bytesMax: message.bytesMax,
  }
}
