/**
 * The plaintext layout of a pack: frames, padding, and a table of the pack's blobs. A blob is a
 * chunk, a manifest, a page or a list of history blocks, and is identified by its SHA-256 hash. A
 * frame consists of one or more blobs that are compressed together. From feature level 2 on, the
 * first frame is the head, which contains a second copy of the table instead of blobs.
 */
import { promisify } from 'node:util'
import { brotliCompress, brotliCompressSync, brotliDecompressSync, constants } from 'node:zlib'
import { DIGEST_BYTES, type Digest } from '../../content/index.js'
import type { HistoryKey } from '../../signed-history/index.js'
import { corruptObject, HEADER_BYTES, paddedBytes, TAG_BYTES, tableTag } from './envelope.js'

/**
 * The kind of a pack. `data` packs contain file chunks, and `tree` packs contain all other blobs.
 */
export type PackKind = (typeof PACK_KINDS)[number]
export const PACK_KINDS = ['data', 'tree'] as const

/**
 * How many copies of each kind of pack are stored. Tree packs are stored twice, because they are
 * small and losing one could make all files unreachable.
 */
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
/** Combined size, in bytes, of the two tags that authenticate a table and its length. */
export const TABLE_TAGS_BYTES = 2 * TAG_BYTES
/**
 * Maximum decoded size of a table or a frame, in bytes. It limits the memory that a forged pack can
 * consume. Only a snapshot that lists millions of missing files comes close to this limit.
 */
export const DECODED_BYTES_MAX = 256 * 2 ** 20

/**
 * The compression settings. Brotli is used because every version of Node.js includes it, unlike
 * zstd.
 */
const QUALITY = { [constants.BROTLI_PARAM_QUALITY]: 2 }
const COMPRESSED_SHARE_MAX = 0.9
/**
 * Size of each sample that is used to estimate whether a large frame is compressible. The samples
 * cover 1/32 of the frame.
 */
const SAMPLE_BYTES = 1024
const SAMPLE_STEP_BYTES = 32 * SAMPLE_BYTES

/**
 * Combines blobs into one frame. The frame is compressed with Brotli if that saves more than 10%.
 */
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

/**
 * Decompresses a frame, or returns undefined if it is corrupt. This is synchronous, and takes about
 * a millisecond for a full frame.
 */
export function decompressFrame(stored: Uint8Array, plainBytes: number): Buffer | undefined {
  const maxOutputLength = Math.min(DECODED_BYTES_MAX, plainBytes + SAMPLE_BYTES)
  try {
    return brotliDecompressSync(stored, { maxOutputLength, chunkSize: maxOutputLength })
  } catch {
    return undefined
  }
}

/**
 * Lays out the plaintext of a pack.
 *
 * @param options.headKey if set, the pack starts with a head, which contains a copy of the table
 *   that this key authenticates, and reserves space for the envelope header
 * @returns the plaintext, in pieces that add up to a whole number of parts, and the pack's table
 */
export function encodePack(
  kind: PackKind,
  frames: readonly EncodedFrame[],
  { headKey }: { headKey?: HistoryKey | undefined } = {},
): { plain: Uint8Array[]; table: BlobTable } {
  // The table omits the frames' bytes, so that the caller can keep the table and still free them.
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
 * Parses and validates the table of a pack.
 *
 * @param roomBytes the number of bytes in the pack before its table
 * @throws DATA_LOSS if the table is corrupt
 */
export function decodeTable(name: string, table: Buffer, roomBytes: number): BlobTable {
  const kind = PACK_KINDS[table[0]!]
  if (kind === undefined) throw corruptObject(name)
  const frames: PackFrame[] = []
  let leftBytes = Math.min(roomBytes, DECODED_BYTES_MAX)
  for (let at = 1; at < table.length; ) {
    const first = at + FRAME_HEAD_BYTES
    if (first > table.length || table[at]! > 1) throw corruptObject(name)
    const frame: PackFrame = {
      isCompressed: table[at] === 1,
      storedBytes: table.readUInt32BE(at + 1),
      blobs: [],
    }
    const end = first + table.readUInt32BE(at + 5) * BLOB_ROW_BYTES
    leftBytes -= frame.storedBytes
    if (end > table.length || leftBytes < 0) throw corruptObject(name)
    for (at = first; at < end; at += BLOB_ROW_BYTES) {
      const digest = table.subarray(at, at + DIGEST_BYTES)
      frame.blobs.push({ digest, sizeBytes: table.readUInt32BE(at + DIGEST_BYTES) })
    }
    if (plainBytesOf(frame) > DECODED_BYTES_MAX) throw corruptObject(name)
    frames.push(frame)
  }
  return { kind, frames }
}

function plainBytesOf({ blobs }: PackFrame): number {
  return blobs.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0)
}

/** The location of a blob within its pack. */
export interface BlobPosition {
  /** The blob's zero-based index in the pack's table. */
  row: number
  frameOffset: number
  frameStoredBytes: number
  /** The decompressed size of the blob's frame, or 0 if the frame is not compressed. */
  framePlainBytes: number
  /** The blob's offset within the decompressed frame. */
  offset: number
  sizeBytes: number
}

/** Yields the digest and position of each blob in a pack's table, in table order. */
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

/**
 * Estimates how many bytes a blob occupies in its pack, after compression and including its table
 * row.
 */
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
