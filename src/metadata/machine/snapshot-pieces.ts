/**
 * A state as a stream of pieces. Each piece has at most 1 MiB and a checksum of its own:
 *
 *   u32 CRC-32C of the rest | u8 kind | u32 number | payload
 *
 * Piece 0 is the head (a `SnapshotHead`). Then come the records in the order of their keys (u32 key length,
 * u32 value length, key, value), with as many in each piece as fit. The last piece is the tail (a
 * `SnapshotTail`) with the chained hash of all pieces before it. Equal states give equal pieces on every
 * replica. A record with an empty key stands for a range of rows that the receiver has, see `held-ranges.ts`.
 */
import { createHash } from 'node:crypto'
import { crc32c, DpsError } from '../../base/index.js'
import { RECORD_BYTES_MAX } from './draft.js'
import { readU32, writeU32 } from './keys.js'
import type { Row } from './view.js'

export const PIECE_BYTES_MAX = 2 ** 20
const HEAD_BYTES = 9
export const RECORD_HEAD_BYTES = 8
/** Ranges that one piece may keep. The sender has to read them, and an interruption must not undo much of that. */
const KEPT_RANGES_MAX = 256

export const PIECE_KINDS = ['head', 'records', 'tail'] as const
export type PieceKind = (typeof PIECE_KINDS)[number]

export interface Piece {
  kind: PieceKind
  number: number
  payload: Uint8Array
}

export const START_DIGEST: Uint8Array = new Uint8Array(32)

/** The hash of the stream after one more piece. */
export function chainDigest(before: Uint8Array, piece: Uint8Array): Uint8Array {
  return createHash('sha256').update(before).update(piece).digest()
}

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

/** @throws DATA_LOSS if the piece is damaged */
export function decodePiece(piece: Uint8Array): Piece {
  if (piece.byteLength < HEAD_BYTES || piece.byteLength > PIECE_BYTES_MAX) {
    throw broken(`a piece of ${piece.byteLength} bytes`)
  }
  if (readU32(piece, 0) !== crc32c(piece.subarray(4))) throw broken('a piece is damaged')
  const kind = PIECE_KINDS[piece[4]!]
  if (kind === undefined) throw broken(`a piece of unknown kind ${piece[4]}`)
  return { kind, number: readU32(piece, 5), payload: piece.subarray(HEAD_BYTES) }
}

/** Collects records until the next one doesn't fit into the piece. */
export class PiecePacker {
  #bytes = new Uint8Array(PIECE_BYTES_MAX)
  #at = HEAD_BYTES
  #keptRanges = 0
  records = 0

  get isEmpty(): boolean {
    return this.records === 0
  }

  /** @returns false if the record doesn't fit: call `seal` first */
  add(row: Row): boolean {
    if (this.#at + sizeOf(row) > PIECE_BYTES_MAX) return false
    if (row[0].byteLength === 0 && ++this.#keptRanges > KEPT_RANGES_MAX) return false
    this.#at = writeRecord(this.#bytes, this.#at, row)
    this.records++
    return true
  }

  /** Returns the piece and empties the packer. */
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

/** @returns the position after the record */
function writeRecord(into: Uint8Array, at: number, [key, value]: Row): number {
  writeU32(into, at, key.byteLength)
  writeU32(into, at + 4, value.byteLength)
  into.set(key, at + RECORD_HEAD_BYTES)
  into.set(value, at + RECORD_HEAD_BYTES + key.byteLength)
  return at + RECORD_HEAD_BYTES + key.byteLength + value.byteLength
}

/** The opposite of {@link recordsOf}. */
export function encodeRecords(rows: readonly Row[]): Uint8Array {
  const bytes = new Uint8Array(rows.reduce((sum, row) => sum + sizeOf(row), 0))
  let at = 0
  for (const row of rows) at = writeRecord(bytes, at, row)
  return bytes
}

/** The rows are views of the payload. @throws DATA_LOSS */
export function* recordsOf(payload: Uint8Array): Generator<Row> {
  let at = 0
  while (at < payload.byteLength) {
    if (at + RECORD_HEAD_BYTES > payload.byteLength) throw broken('a record is cut off')
    const keyBytes = readU32(payload, at)
    const valueBytes = readU32(payload, at + 4)
    at += RECORD_HEAD_BYTES
    const end = at + keyBytes + valueBytes
    if (end > payload.byteLength || keyBytes + valueBytes > RECORD_BYTES_MAX) {
      throw broken('a record is cut off')
    }
    yield [payload.subarray(at, at + keyBytes), payload.subarray(at + keyBytes, end)]
    at = end
  }
}

export function broken(what: string): DpsError {
  return new DpsError('DATA_LOSS', `snapshot: ${what}`)
}
