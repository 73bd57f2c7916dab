/**
 * Encodes and decodes the messages of `protos/dps/state/v1/`, which are all records and commands of the replicated state.
 *
 * The reader and writer of protons accept values that they can't give back unchanged. Replicas hold a record either as
 * an object or as bytes, so such a value would make them diverge. The subclasses here refuse or correct these values.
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

/** Fields of bytes are views of the input. */
class ViewingReader extends ProtonsReader {
  override string(): string {
    return UTF8.decode(super.bytes())
  }

  /** proto3 has no groups. protons skips them by recursion, so the outcome would depend on the stack of each replica. */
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

/** Fields of bytes are copies, so that a small record doesn't keep a large input in memory. */
class CopyingReader extends ViewingReader {
  override bytes(): Uint8Array<ArrayBuffer> {
    return new Uint8Array(super.bytes())
  }
}

class StateWriter extends ProtonsWriter {
  /** protons would write half of a surrogate pair as invalid UTF-8. */
  override string(value: string): this {
    return super.string((value as string & { toWellFormed(): string }).toWellFormed())
  }

  override uint64Number(value: number): this {
    return super.uint64Number(exact(value, 0))
  }

  override sint64Number(value: number): this {
    return super.sint64Number(exact(value, Number.MIN_SAFE_INTEGER))
  }

  /** protons-runtime 7.1.2 changes some negative values: see `findings/protons-negative-64-bit.sh`. */
  override sfixed64(value: bigint): this {
    return super.fixed64(BigInt.asUintN(64, value))
  }
}

/** @throws INVALID_ARGUMENT for a value that the message can't hold, such as a negative size */
export function encodeState<T>(message: Message<T>, value: NoInfer<T>): Uint8Array {
  try {
    const into = new StateWriter()
    message.write(value, into)
    const bytes = into.finish()
    // A small result is a part of Node's pool. In the log or a cache, it would keep all 8 KiB of that in memory.
    return bytes.byteLength < bytes.buffer.byteLength ? new Uint8Array(bytes) : bytes
  } catch (cause) {
    throw new DpsError('INVALID_ARGUMENT', `${message.name}: it cannot be encoded`, { cause })
  }
}

function read<T>(message: Message<T>, from: Reader): T {
  const value = message.read(from, from.len)
  if (from.pos !== from.len) throw new DpsError('INVALID_ARGUMENT', 'it is cut off')
  return value
}

/** Skips fields that it doesn't know. @throws INVALID_ARGUMENT if the bytes are malformed or break a limit of the message */
export function decodeState<T>(message: Message<T>, bytes: Uint8Array): T {
  return decodeMessage(message.name, () => read(message, new CopyingReader(bytes)))
}

/** Like {@link decodeState}, for a message that wraps other ones. Its fields of bytes are views of `bytes`. */
export function decodeEnvelope<T>(message: Message<T>, bytes: Uint8Array): T {
  return decodeMessage(message.name, () => read(message, new ViewingReader(bytes)))
}

/** Encodes and decodes one kind of record. Records are never changed, only replaced. */
export interface RecordCodec<T> {
  /** Invariant: decoding the bytes gives an equal record. Replicas may hold either form. */
  encode(record: T): Uint8Array
  /** @throws DATA_LOSS */
  decode(bytes: Uint8Array): T
  /** An upper limit for the size of the encoded record, cheaper to compute than the exact size. */
  bytesMax(record: T): number
}

/** @param what names the record in errors, for example `a directory` */
export function recordCodec<T>(what: string, message: Message<T>): RecordCodec<T> {
  return {
    encode: (record) => encodeState(message, record),
    decode: (bytes) => decodeStored(what, () => read(message, new CopyingReader(bytes))),
    bytesMax: message.bytesMax,
  }
}
