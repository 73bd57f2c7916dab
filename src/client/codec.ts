/**
 * A minimal protobuf codec for the client. It uses the compact `schema.ts`, because loading the
 * full descriptors in `api-protocol/codec.ts` takes longer than an entire command.
 */

import {
  type ApiField,
  type ApiMessage,
  checkedInteger,
  emptyOf,
  fieldsOf,
  putField,
  unwrapped,
  wrapped,
} from '../api-protocol/index.js'
import { DpsError, errorReasonOf, isErrorCode } from '../base/index.js'

// Protobuf wire types.
const VARINT = 0
const FIXED64 = 1
const BYTES = 2
const FIXED32 = 5

/**
 * Encodes a message in the protobuf wire format, omitting fields that are undefined or have their
 * default value.
 *
 * @throws INVALID_ARGUMENT if a number or enum value is out of range for its field
 */
export function encode(type: string, message: ApiMessage): Buffer {
  return written(type, wrapped(type, message)).finish()
}

function written(type: string, message: ApiMessage): Writer {
  const writer = new Writer()
  for (const field of fieldsOf(type)) {
    const value = message[field.name]
    if (value === undefined || Object.is(value, field.fallback)) continue
    for (const item of field.isList ? (value as unknown[]) : [value]) writer.field(field, item)
  }
  return writer
}

/**
 * Maximum size, in bytes, of a value that is copied into the write buffer immediately. Larger
 * values are copied only once, when encoding finishes, no matter how deeply they are nested.
 */
const COPIED_BYTES_MAX = 16 * 1024

class Writer {
  /** The completed pieces of output that precede `#bytes`. */
  readonly #before: Uint8Array[] = []
  #bytes = Buffer.allocUnsafe(128)
  #at = 0

  get #pieces(): Uint8Array[] {
    return [...this.#before, this.#bytes.subarray(0, this.#at)]
  }

  finish(): Buffer {
    if (this.#before.length > 0) return Buffer.concat(this.#pieces)
    return this.#bytes.subarray(0, this.#at)
  }

  field(field: ApiField, value: unknown): void {
    const { number, type } = field
    if (type === 'double') {
      this.#varint((number << 3) | FIXED64)
      this.#reserve(8)
      this.#at = this.#bytes.writeDoubleLE(value as number, this.#at)
    } else if (type === 'bool' || field.range || field.values) {
      const whole = type === 'bool' ? Number(value) : checkedInteger(field, value)
      this.#varint((number << 3) | VARINT)
      this.#varint(isZigZag(field) ? 2 * Math.abs(whole) - Number(whole < 0) : whole)
    } else if (type === 'int64') {
      this.#varint((number << 3) | VARINT)
      let rest = BigInt.asUintN(64, value as bigint)
      for (; rest > 0x7fn; rest >>= 7n) this.#byte(Number(rest & 0x7fn) | 0x80)
      this.#byte(Number(rest))
    } else {
      this.#varint((number << 3) | BYTES)
      if (typeof value === 'string') this.#withLength([Buffer.from(value)])
      else if (type === 'bytes') this.#withLength([value as Uint8Array])
      else this.#withLength(written(type, value as ApiMessage).#pieces)
    }
  }

  #withLength(pieces: readonly Uint8Array[]): void {
    this.#varint(pieces.reduce((sum, { byteLength }) => sum + byteLength, 0))
    for (const piece of pieces) {
      if (piece.byteLength > COPIED_BYTES_MAX) {
        this.#before.push(this.#bytes.subarray(0, this.#at), piece)
        this.#bytes = this.#bytes.subarray(this.#at)
        this.#at = 0
        continue
      }
      this.#reserve(piece.byteLength)
      this.#bytes.set(piece, this.#at)
      this.#at += piece.byteLength
    }
  }

  #varint(value: number): void {
    let rest = value
    for (; rest > 0x7f; rest = Math.floor(rest / 128)) this.#byte((rest % 128) | 0x80)
    this.#byte(rest)
  }

  #byte(value: number): void {
    this.#reserve(1)
    this.#bytes[this.#at++] = value
  }

  #reserve(count: number): void {
    const needed = this.#at + count
    if (needed <= this.#bytes.byteLength) return
    const larger = Buffer.allocUnsafe(Math.max(needed, 2 * this.#bytes.byteLength))
    this.#bytes.copy(larger, 0, 0, this.#at)
    this.#bytes = larger
  }
}

/**
 * Decodes a protobuf message, filling in defaults for absent fields. Fields from a newer version
 * are ignored, and unknown enum values become empty strings. The result doesn't reference `bytes`.
 *
 * @throws INTERNAL if the message is malformed
 */
export function decode(type: string, bytes: Uint8Array): ApiMessage {
  const buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength)
  return unwrapped(type, new Reader(buffer).message(type, bytes.byteLength))
}

class Reader {
  readonly #bytes: Buffer
  #at = 0

  constructor(bytes: Buffer) {
    this.#bytes = bytes
  }

  message(type: string, end: number): ApiMessage {
    const fields = fieldsOf(type)
    const message = emptyOf(fields)
    while (this.#at < end) {
      const tag = this.#varint()
      const field = fields.find(({ number }) => number === tag >>> 3)
      if (field === undefined) this.#skip(tag & 7)
      else if (field.type === 'uint32' && (tag & 7) === BYTES) {
        // This is a packed repeated field.
        const listEnd = this.#varint() + this.#at
        while (this.#at < listEnd) putField(message, field, this.#varint())
      } else putField(message, field, this.#value(field))
    }
    if (this.#at !== end) throw malformed()
    return message
  }

  #value(field: ApiField): unknown {
    const { type, range, values } = field
    if (type === 'double') return this.#bytes.readDoubleLE(this.#take(8))
    if (values) return values[this.#varint()] ?? ''
    if (range) {
      const sent = this.#varint()
      return !isZigZag(field) ? sent : sent % 2 === 0 ? sent / 2 : -(sent + 1) / 2
    }
    if (type === 'bool') return this.#varint() !== 0
    if (type === 'int64') return this.#int64()
    const length = this.#varint()
    if (field.isMessage) return this.message(type, this.#at + length)
    const start = this.#take(length)
    if (type === 'string') return this.#bytes.toString('utf8', start, this.#at)
    return new Uint8Array(this.#bytes.subarray(start, this.#at))
  }

  #skip(wireType: number): void {
    if (wireType === VARINT) this.#int64()
    else if (wireType === FIXED64) this.#take(8)
    else if (wireType === FIXED32) this.#take(4)
    else if (wireType === BYTES) this.#take(this.#varint())
    else throw malformed()
  }

  /** Consumes the next `count` bytes, and returns their starting offset. */
  #take(count: number): number {
    const start = this.#at
    if (count > this.#bytes.byteLength - start) throw malformed()
    this.#at += count
    return start
  }

  /** Reads a varint as a number, which is exact up to 53 bits. */
  #varint(): number {
    let value = 0
    for (let factor = 1; ; factor *= 128) {
      const byte = this.#bytes[this.#take(1)]!
      value += (byte & 0x7f) * factor
      if (byte < 0x80) return value
    }
  }

  #int64(): bigint {
    // Accumulate in two numbers, because every bigint operation allocates. `low` holds the lower 28
    // bits.
    let low = 0
    let high = 0
    for (let count = 0; count < 10; count++) {
      const byte = this.#bytes[this.#take(1)]!
      if (count < 4) low |= (byte & 0x7f) << (7 * count)
      else high += (byte & 0x7f) * 128 ** (count - 4)
      if (byte < 0x80) return BigInt.asIntN(64, (BigInt(high) << 28n) | BigInt(low))
    }
    throw malformed()
  }
}

/** Checks whether a field uses ZigZag encoding, which orders signed integers as 0, -1, 1, -2, … */
function isZigZag({ range }: ApiField): boolean {
  return range !== undefined && range[0] < 0
}

function malformed(): DpsError {
  return new DpsError('INTERNAL', 'the node sent a malformed message')
}

/** Converts an error in the Connect protocol's JSON format to a `DpsError`. */
export function errorFromConnect(json: unknown): DpsError {
  const { code, message, details } = Object(json) as Record<string, unknown>
  const name = code === 'canceled' ? 'CANCELLED' : String(code).toUpperCase()
  const detail = Array.isArray(details)
    ? details.find(({ type }) => type === 'dps.api.v1.ErrorInfo')
    : undefined
  const info = decode('ErrorInfo', Buffer.from(String(detail?.value ?? ''), 'base64'))
  const { reason, hint, exitCode } = info as { reason: string; hint: string; exitCode: number }
  return new DpsError(
    name === 'OUT_OF_RANGE' ? 'INVALID_ARGUMENT' : isErrorCode(name) ? name : 'INTERNAL',
    String(message ?? 'the node returned an error without a message'),
    {
      reason: errorReasonOf(reason),
      ...(hint !== '' && { hint }),
      ...(exitCode !== 0 && { exitCode }),
    },
  )
}
