/**
 * Body format of uploads by sync and `put`: a sequence of file parts, each with a header. See
 * docs/internals/formats.md.
 */
import { DpsError } from '../base/index.js'

/** One part of the request body of `putParts` and `uploadChange`. */
export type UploadPart =
  /** New file data. */
  | Uint8Array
  /** A byte range to reuse from the version that is being replaced. */
  | { offset: number; length: number }
  /** A chunk to reuse from the draft, identified by its index in the `ListDraft` response. */
  | { kept: number }
  /**
   * Announces that the next `chunkBytes` bytes form one chunk, so that the node does not have to
   * chunk them again.
   */
  | { chunkBytes: number }

/**
 * Heartbeat interval of a resumable (draft) upload. Each side sends data, or an empty part or line,
 * at least this often.
 */
export const UPLOAD_HEARTBEAT_MS = 15_000
/**
 * Idle timeout of a resumable (draft) upload. Either side aborts the upload if it receives nothing
 * for this long.
 */
export const UPLOAD_IDLE_TIMEOUT_MS = 60_000

const HEAD_BYTES = 17
const BYTES = 1
const RANGE = 2
const KEPT = 3
const CUT = 4

/** An encoded empty part, which is sent as a heartbeat. */
export const HEARTBEAT_PART = headOf(BYTES, 0, 0)

/**
 * Encodes each part as a header of u8 kind, u64 length and u64 offset (big-endian), followed by the
 * data if the part has new bytes. The data is always available immediately after its header, so a
 * caller can safely insert {@link HEARTBEAT_PART} whenever the next buffer is delayed.
 *
 * @throws INVALID_ARGUMENT if the offset or length of a range is negative or not an integer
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
 * Decodes the output of {@link encodeParts}. Yields new file data as it arrives, without copying
 * it, and skips empty parts.
 *
 * @throws INVALID_ARGUMENT if a part is malformed or truncated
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
