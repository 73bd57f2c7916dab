/**
 * The snapshot format, which represents a state as a stream of pieces. Each piece is at most 1 MiB
 * and has its own checksum:
 *
 *   u32 CRC-32C of the rest | u8 kind | u32 number | payload
 *
 * Piece 0 is the head (a `SnapshotHead`). It is followed by the records in key order (u32 key
 * length, u32 value length, key, value), with as many per piece as fit. The last piece is the tail
 * (a `SnapshotTail`), which contains the chained hash of all earlier pieces. Equal states produce
 * identical pieces on every replica. A record with an empty key is a placeholder for a range of
 * rows that the receiver already has; see `held-ranges.ts`.
 */
import { createHash } from 'node:crypto'
import { crc32c, DpsError } from '../../base/index.js'
import { readU32, writeU32 } from './keys.js'
import { RECORD_BYTES_MAX } from './state-transaction.js'
import type { Row } from './view.js'

export const PIECE_BYTES_MAX = 2 ** 20
const HEAD_BYTES = 9
export const RECORD_HEAD_BYTES = 8
/**
 * Maximum number of skipped ranges in one snapshot piece. The sender has to read each range to hash
 * it, so this limits the work that is lost if the transfer is interrupted.
 */
const KEPT_RANGES_MAX = 256

export const PIECE_KINDS = ['head', 'records', 'tail'] as const
export type PieceKind = (typeof PIECE_KINDS)[number]

export interface Piece {
  kind: PieceKind
  number: number
  payload: Uint8Array
}

export const START_DIGEST: Uint8Array = new Uint8Array(32)

/** Extends the chained hash of a snapshot stream by one piece. */
export function chainDigest(before: Uint8Array, piece: Uint8Array): Uint8Array {
  return createHash('sha256').update(before).update(piece).digest()
}

/** Encodes a snapshot piece, prefixing its payload with the checksum, kind and number. */
export function encodePiece({ kind, number, payload }: Piece): Uint8Array {
  const piece = new Uint8Array(HEAD_BYTES + payload.byteLength)
  piece.set(payload, HEAD_BYTES)
  return sealPiece(piece, kind, number)
}

function sealPiece(piece: Uint8Array, kind: PieceKind, number: number): Uint8Array {
  piece[4] = PIECE_KINDS.indexOf(kind)
  writeU32(piece, 5, number)
  writeU32(piece, 0, crc32c(piece.subarray(4)))
  return piece
}

/**
 * Verifies and decodes a snapshot piece. The payload is a view of `piece`.
 *
 * @throws DATA_LOSS if the piece is corrupt
 */
export function decodePiece(piece: Uint8Array): Piece {
  if (piece.byteLength < HEAD_BYTES || piece.byteLength > PIECE_BYTES_MAX) {
    throw corruptSnapshotError(`invalid piece size of ${piece.byteLength} bytes`)
  }
  if (readU32(piece, 0) !== crc32c(piece.subarray(4)))
    throw corruptSnapshotError('a piece is damaged')
  const kind = PIECE_KINDS[piece[4]!]
  if (kind === undefined) throw corruptSnapshotError(`unknown piece kind ${piece[4]}`)
  return { kind, number: readU32(piece, 5), payload: piece.subarray(HEAD_BYTES) }
}

/** Packs records into a snapshot piece until the next one no longer fits. */
export class PiecePacker {
  #bytes = new Uint8Array(PIECE_BYTES_MAX)
  #at = HEAD_BYTES
  #keptRanges = 0
  records = 0

  /** True if the current piece has no records yet. */
  get isEmpty(): boolean {
    return this.records === 0
  }

  /**
   * Adds a record to the current piece.
   *
   * @returns false if the record doesn't fit, in which case call `seal` and add it again
   */
  add(row: Row): boolean {
    if (this.#at + sizeOf(row) > PIECE_BYTES_MAX) return false
    if (row[0].byteLength === 0 && ++this.#keptRanges > KEPT_RANGES_MAX) return false
    this.#at = writeRecord(this.#bytes, this.#at, row)
    this.records++
    return true
  }

  /** Finishes and returns the current piece, and resets the packer. */
  seal(number: number): Uint8Array {
    const piece = sealPiece(this.#bytes.subarray(0, this.#at), 'records', number)
    this.#bytes = new Uint8Array(PIECE_BYTES_MAX)
    this.#at = HEAD_BYTES
    this.#keptRanges = 0
    this.records = 0
    return piece
  }
}

function sizeOf([key, value]: Row): number {
  return RECORD_HEAD_BYTES + key.byteLength + value.byteLength
}

/** Writes a record at offset `at`, and returns the offset after it. */
function writeRecord(into: Uint8Array, at: number, [key, value]: Row): number {
  writeU32(into, at, key.byteLength)
  writeU32(into, at + 4, value.byteLength)
  into.set(key, at + RECORD_HEAD_BYTES)
  into.set(value, at + RECORD_HEAD_BYTES + key.byteLength)
  return at + RECORD_HEAD_BYTES + key.byteLength + value.byteLength
}

/** Encodes rows in the record layout of a piece. The inverse of {@link recordsOf}. */
export function encodeRecords(rows: readonly Row[]): Uint8Array {
  const bytes = new Uint8Array(rows.reduce((sum, row) => sum + sizeOf(row), 0))
  let at = 0
  for (const row of rows) at = writeRecord(bytes, at, row)
  return bytes
}

/**
 * Yields the rows in the payload of a piece. They are views of the payload, not copies.
 *
 * @throws DATA_LOSS if a record is truncated or too large
 */
export function* recordsOf(payload: Uint8Array): Generator<Row> {
  let at = 0
  while (at < payload.byteLength) {
    if (at + RECORD_HEAD_BYTES > payload.byteLength)
      throw corruptSnapshotError('a record is truncated')
    const keyBytes = readU32(payload, at)
    const valueBytes = readU32(payload, at + 4)
    at += RECORD_HEAD_BYTES
    const end = at + keyBytes + valueBytes
    if (end > payload.byteLength || keyBytes + valueBytes > RECORD_BYTES_MAX) {
      throw corruptSnapshotError('a record is truncated')
    }
    yield [payload.subarray(at, at + keyBytes), payload.subarray(at + keyBytes, end)]
    at = end
  }
}

/** Returns the DATA_LOSS error for a corrupt or inconsistent snapshot. */
export function corruptSnapshotError(what: string): DpsError {
  return new DpsError('DATA_LOSS', `snapshot: ${what}`)
}
