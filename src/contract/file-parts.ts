/** The body of `PUT /v1/sync/<path>`: the parts of a file, each with a head. docs/formats.md describes it. */
import { DpsError } from '../base/index.js'

/** New bytes, or a range of the version that is replaced. `offset` and `length` are bytes. */
export type UploadPart = Uint8Array | { offset: number; length: number }

const HEAD_BYTES = 17
const BYTES = 1
const RANGE = 2

/**
 * Encodes each part as u8 kind, u64 length and u64 offset (big-endian). New bytes follow their head.
 *
 * @throws INVALID_ARGUMENT for a range whose numbers are negative or not whole
 */
export async function* encodeParts(parts: AsyncIterable<UploadPart>): AsyncGenerator<Uint8Array> {
  for await (const part of parts) {
    const isBytes = part instanceof Uint8Array
    const offset = isBytes ? 0 : part.offset
    if (!isCount(offset) || !isCount(part.length)) throw malformed()
    const head = Buffer.alloc(HEAD_BYTES, isBytes ? BYTES : RANGE)
    head.writeBigUInt64BE(BigInt(part.length), 1)
    head.writeBigUInt64BE(BigInt(offset), 9)
    yield head
    if (isBytes && part.length > 0) yield part
  }
}

/**
 * The reverse of {@link encodeParts}. Yields new bytes as they arrive, without copying them. Leaves out empty parts.
 *
 * @throws INVALID_ARGUMENT if a part is malformed or cut off
 */
export async function* decodeParts(body: AsyncIterable<Uint8Array>): AsyncGenerator<UploadPart> {
  const head = Buffer.alloc(HEAD_BYTES)
  let filled = 0
  let leftBytes = 0
  for await (const piece of body) {
    for (let at = 0; at < piece.length; ) {
      const taken = piece.subarray(at, at + (leftBytes || HEAD_BYTES - filled))
      at += taken.length
      if (leftBytes > 0) {
        leftBytes -= taken.length
        yield taken
        continue
      }
      head.set(taken, filled)
      filled = (filled + taken.length) % HEAD_BYTES
      if (filled > 0) continue
      const length = Number(head.readBigUInt64BE(1))
      const offset = Number(head.readBigUInt64BE(9))
      const isKnown = head[0] === RANGE || (head[0] === BYTES && offset === 0)
      if (!isKnown || !isCount(offset + length)) throw malformed()
      if (head[0] === BYTES) leftBytes = length
      else if (length > 0) yield { offset, length }
    }
  }
  if (filled > 0 || leftBytes > 0) throw malformed()
}

function isCount(value: number): boolean {
  return Number.isSafeInteger(value) && value >= 0
}

function malformed(): DpsError {
  return new DpsError('INVALID_ARGUMENT', 'api: a part of the file is malformed or incomplete')
}
