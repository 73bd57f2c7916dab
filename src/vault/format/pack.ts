/**
 * The plain bytes of a pack: frames, padding, and the table of its blobs. A blob is a chunk, a manifest, a page or a
 * list of blocks, and is named by its sha2-256. A frame is one or more blobs that are compressed together.
 * From feature level 2 on, the first frame is a head: it has no blobs, but a second copy of the table.
 */
import { promisify } from 'node:util'
import { brotliCompress, brotliCompressSync, brotliDecompressSync, constants } from 'node:zlib'
import type { HistoryKey } from '../../chain/index.js'
import { DIGEST_BYTES, type Digest } from '../../content/index.js'
import { damagedObject, HEADER_BYTES, paddedBytes, TAG_BYTES, tableTag } from './envelope.js'

/** `data` packs have chunks. `tree` packs have all other blobs. */
export type PackKind = (typeof PACK_KINDS)[number]
export const PACK_KINDS = ['data', 'tree'] as const

/** One lost tree pack could hide all files, so each is stored twice. They are small. */
export const PACK_COPIES: Record<PackKind, number> = { data: 1, tree: 2 }

interface PackFrame {
  isCompressed: boolean
  storedBytes: number
  blobs: { digest: Digest; sizeBytes: number }[]
}

export interface BlobTable {
  kind: PackKind
  frames: PackFrame[]
}

export interface EncodedFrame extends PackFrame {
  bytes: Uint8Array
}

export interface NewBlob {
  digest: Digest
  bytes: Uint8Array
}

const FRAME_HEAD_BYTES = 9
export const BLOB_ROW_BYTES = DIGEST_BYTES + 4
export const TABLE_LENGTH_BYTES = 4
/** The tag of a table's length, and that of the table. */
export const TABLE_TAGS_BYTES = 2 * TAG_BYTES
/** The feature level from which packs are written with a head. */
export const PACK_HEAD_LEVEL = 2
/** Limits the memory for the table or a frame of a forged pack. Only a snapshot that lacks millions of files comes near it. */
export const DECODED_BYTES_MAX = 256 * 2 ** 20

/** Brotli is part of every version of Node.js, and zstd is not. */
const QUALITY = { [constants.BROTLI_PARAM_QUALITY]: 2 }
const COMPRESSED_SHARE_MAX = 0.9
/** One piece of this size in every 32 tells whether a large frame is worth compressing. */
const SAMPLE_BYTES = 1024
const SAMPLE_STEP_BYTES = 32 * SAMPLE_BYTES

export async function encodeFrame(added: readonly NewBlob[]): Promise<EncodedFrame> {
  const plain =
    added.length === 1 ? added[0]!.bytes : Buffer.concat(added.map(({ bytes }) => bytes))
  const options = { params: QUALITY, chunkSize: Math.max(SAMPLE_BYTES, plain.length >> 1) }
  const compressed = looksRandom(plain) ? plain : await promisify(brotliCompress)(plain, options)
  const isCompressed = compressed.length < COMPRESSED_SHARE_MAX * plain.length
  const bytes = isCompressed ? compressed : plain
  const blobs = added.map(({ digest, bytes }) => ({ digest, sizeBytes: bytes.length }))
  return { isCompressed, storedBytes: bytes.length, blobs, bytes }
}

function looksRandom(bytes: Uint8Array): boolean {
  if (bytes.length < 2 * SAMPLE_STEP_BYTES) return false
  const pieces: Uint8Array[] = []
  for (let at = 0; at < bytes.length; at += SAMPLE_STEP_BYTES)
    pieces.push(bytes.subarray(at, at + SAMPLE_BYTES))
  const sample = Buffer.concat(pieces)
  return brotliCompressSync(sample, { params: QUALITY }).length > 0.98 * sample.length
}

/** Takes about a millisecond for a full frame. Undefined if it is damaged. */
export function decompressFrame(stored: Uint8Array, plainBytes: number): Buffer | undefined {
  const maxOutputLength = Math.min(DECODED_BYTES_MAX, plainBytes + SAMPLE_BYTES)
  try {
    return brotliDecompressSync(stored, { maxOutputLength, chunkSize: maxOutputLength })
  } catch {
    return undefined
  }
}

/**
 * Lays out the plain bytes of a pack.
 *
 * @param options.headKey if given, the pack begins with a head whose table this key authenticates, and which reserves the space for the header of the envelope
 * @returns pieces that add up to whole parts, and the table that they contain
 */
export function encodePack(
  kind: PackKind,
  frames: readonly EncodedFrame[],
  { headKey }: { headKey?: HistoryKey | undefined } = {},
): { plain: Uint8Array[]; table: BlobTable } {
  // Without the bytes, so that the caller can keep the table and free them.
  const table: BlobTable = { kind, frames: frames.map(({ bytes: _, ...frame }) => frame) }
  if (headKey) {
    const tableBytes = tableBytesOf(table) + FRAME_HEAD_BYTES
    const storedBytes = HEADER_BYTES + TABLE_LENGTH_BYTES + TABLE_TAGS_BYTES + tableBytes
    table.frames.unshift({ isCompressed: false, storedBytes, blobs: [] })
  }
  const rows = encodeTable(table)
  const length = Buffer.alloc(TABLE_LENGTH_BYTES)
  length.writeUInt32BE(rows.length)
  const checked = headKey ? [tableTag(headKey, length), tableTag(headKey, rows), rows] : [rows]
  const head = headKey ? [Buffer.alloc(HEADER_BYTES), length, ...checked] : []
  const before = [...head, ...frames.map(({ bytes }) => bytes)]
  const after = [...checked, length]
  const usedBytes = [...before, ...after].reduce((sum, piece) => sum + piece.length, 0)
  return { plain: [...before, Buffer.alloc(paddedBytes(usedBytes) - usedBytes), ...after], table }
}

function tableBytesOf({ frames }: BlobTable): number {
  return frames.reduce(
    (sum, { blobs }) => sum + FRAME_HEAD_BYTES + blobs.length * BLOB_ROW_BYTES,
    1,
  )
}

function encodeTable(table: BlobTable): Buffer {
  const bytes = Buffer.alloc(tableBytesOf(table))
  let at = bytes.writeUInt8(PACK_KINDS.indexOf(table.kind))
  for (const { isCompressed, storedBytes, blobs } of table.frames) {
    at = bytes.writeUInt8(Number(isCompressed), at)
    at = bytes.writeUInt32BE(storedBytes, at)
    at = bytes.writeUInt32BE(blobs.length, at)
    for (const { digest, sizeBytes } of blobs) {
      bytes.set(digest, at)
      at = bytes.writeUInt32BE(sizeBytes, at + DIGEST_BYTES)
    }
  }
  return bytes
}

/**
 * @param roomBytes the bytes of the pack before its table
 * @throws DATA_LOSS
 */
export function decodeTable(name: string, table: Buffer, roomBytes: number): BlobTable {
  const kind = PACK_KINDS[table[0]!]
  if (kind === undefined) throw damagedObject(name)
  const frames: PackFrame[] = []
  let leftBytes = Math.min(roomBytes, DECODED_BYTES_MAX)
  for (let at = 1; at < table.length; ) {
    const first = at + FRAME_HEAD_BYTES
    if (first > table.length || table[at]! > 1) throw damagedObject(name)
    const frame: PackFrame = {
      isCompressed: table[at] === 1,
      storedBytes: table.readUInt32BE(at + 1),
      blobs: [],
    }
    const end = first + table.readUInt32BE(at + 5) * BLOB_ROW_BYTES
    leftBytes -= frame.storedBytes
    if (end > table.length || leftBytes < 0) throw damagedObject(name)
    for (at = first; at < end; at += BLOB_ROW_BYTES) {
      const digest = table.subarray(at, at + DIGEST_BYTES)
      frame.blobs.push({ digest, sizeBytes: table.readUInt32BE(at + DIGEST_BYTES) })
    }
    if (plainBytesOf(frame) > DECODED_BYTES_MAX) throw damagedObject(name)
    frames.push(frame)
  }
  return { kind, frames }
}

function plainBytesOf({ blobs }: PackFrame): number {
  return blobs.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0)
}

/** Where a blob is in its pack. */
export interface BlobPosition {
  /** Its number in the table, from 0. */
  row: number
  frameOffset: number
  frameStoredBytes: number
  /** 0 if the frame is not compressed. */
  framePlainBytes: number
  /** In the plain bytes of the frame. */
  offset: number
  sizeBytes: number
}

export function* positionsIn({ frames }: BlobTable): Generator<[Digest, BlobPosition]> {
  let row = 0
  let frameOffset = 0
  for (const frame of frames) {
    const framePlainBytes = frame.isCompressed ? plainBytesOf(frame) : 0
    const frameStoredBytes = frame.storedBytes
    let offset = 0
    for (const { digest, sizeBytes } of frame.blobs) {
      yield [
        digest,
        { row: row++, frameOffset, frameStoredBytes, framePlainBytes, offset, sizeBytes },
      ]
      offset += sizeBytes
    }
    frameOffset += frameStoredBytes
  }
}

/** About how many bytes of its pack a blob takes. */
export function storedShare({
  sizeBytes,
  frameStoredBytes,
  framePlainBytes,
}: BlobPosition): number {
  return (
    BLOB_ROW_BYTES +
    (framePlainBytes === 0 ? sizeBytes : (sizeBytes * frameStoredBytes) / framePlainBytes)
  )
}
