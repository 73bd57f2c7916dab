/** The body of an upload by sync or `put`: the parts of a file, each with a head. docs/internals/formats.md describes it. */
import { DpsError } from '../base/index.js'

/** A part of the body of `putParts` and `uploadChange`. */
export type UploadPart =
  /** New bytes. */
  | Uint8Array
  /** A range of the version that is replaced, in bytes. */
  | { offset: number; length: number }
  /** A chunk of the draft, by its index in the answer of `ListDraft`. */
  | { kept: number }
  /** Says that the sender has cut a chunk of this size from the next bytes, so that the node need not cut them again. */
  | { chunkBytes: number }

/** While an upload with a draft runs, each side sends something at least this often, if only an empty part or line. */
export const UPLOAD_HEARTBEAT_MS = 15_000
/** Each side gives up such an upload if nothing arrives for this long. */
export const UPLOAD_SILENCE_MS = 60_000

const HEAD_BYTES = 17
const BYTES = 1
const RANGE = 2
const KEPT = 3
const CUT = 4

/** The encoding of an empty part. */
export const HEARTBEAT_PART = headOf(BYTES, 0, 0)

/**
 * Encodes each part as u8 kind, u64 length and u64 offset (big-endian). New bytes follow their head. So the next
 * piece is at hand after a head with bytes, and {@link HEARTBEAT_PART} can be sent whenever one is late.
 *
 * @throws INVALID_ARGUMENT for a range whose numbers are negative or not whole
 */
export async function* encodeParts(parts: AsyncIterable<UploadPart>): AsyncGenerator<Uint8Array> {
  for await (const part of parts) {
    if (part instanceof Uint8Array) {
      yield headOf(BYTES, part.length, 0)
      if (part.length > 0) yield part
    } else if ('kept' in part) yield headOf(KEPT, 0, part.kept)
    else if ('chunkBytes' in part) yield headOf(CUT, part.chunkBytes, 0)
    else yield headOf(RANGE, part.length, part.offset)
  }
}

function headOf(kind: number, length: number, offset: number): Uint8Array {
  if (!isCount(offset) || !isCount(length)) throw malformed()
  const head = Buffer.alloc(HEAD_BYTES, kind)
  head.writeBigUInt64BE(BigInt(length), 1)
  head.writeBigUInt64BE(BigInt(offset), 9)
  return head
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
      if (!isCount(offset + length)) throw malformed()
      if (head[0] === BYTES && offset === 0) leftBytes = length
      else if (head[0] === KEPT && length === 0) yield { kept: offset }
      else if (head[0] === CUT && offset === 0) yield { chunkBytes: length }
      else if (head[0] !== RANGE) throw malformed()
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
