/**
 * Encodes the keys and values of a disk's volumes and index. All integers are big-endian.
 *
 * `chunks/` has one record per chunk. Its key is a u64 sequence number followed by the 48-byte
 * record header (see the record format in the `content` module), and its value is the chunk's data.
 * The header is part of the key so that a chunk can be written without first copying it behind a
 * header, and so that the index can be rebuilt from the keys alone. An 8-byte key, which has only a
 * sequence number, is a barrier marker.
 *
 * In `index/`, the key of a chunk is its sha2-256 digest. The value is a u64 sequence number, a u8
 * kind, a u32 length, the u32 CRC-32 of the data, and the checksums of its parts. All other rows
 * sort after the chunk rows, so they can be listed without reading any chunk row. See {@link ROW}.
 */
import { DpsError } from '../../base/index.js'
import {
  type ChunkKind,
  DIGEST_BYTES,
  type Digest,
  decodeRecordHeader,
  encodeRecordHeader,
  RECORD_HEADER_BYTES,
  type RecordHeader,
} from '../../content/index.js'

/**
 * The location of a chunk in the log. The digest is also part of the record's key, so a location
 * can never resolve to another chunk's record.
 */
export interface Location {
  kind: ChunkKind
  sizeBytes: number
  /**
   * Byte offset of the record in the logical log, which counts everything ever stored. The
   * difference between two sequence numbers is the amount of data between them.
   */
  sequence: number
  dataCrc: number
  /**
   * Cumulative CRCs of the chunk's parts; see {@link checksums}. Undefined for chunks that can only
   * be read whole.
   */
  partCrcs?: Uint8Array
}

/** A half-open range of sequence numbers, from `from` (inclusive) to `to` (exclusive). */
export interface SequenceRange {
  from: number
  to: number
}

const SEQUENCE_BYTES = 8
export const CHUNK_KEY_BYTES = SEQUENCE_BYTES + RECORD_HEADER_BYTES
const LOCATION_BYTES = 17
/**
 * Type letters of the index rows that are not chunk entries. The key of such a row starts with
 * eight 0xff bytes, followed by its letter.
 */
const ROW = {
  sum: 'c',
  erase: 'e',
  grade: 'g',
  newest: 'n',
  quarantine: 'q',
  state: 's',
  totals: 't',
  region: 'u',
} as const
const ROW_PREFIX_BYTES = 9
export const QUARANTINE_KEY_BYTES = ROW_PREFIX_BYTES + DIGEST_BYTES
export const STATE_KEY = rowKey('state')
export const NEWEST_KEY = rowKey('newest')
export const TOTALS_KEY = rowKey('totals')
/** A key that sorts after every key in `chunks/`, because sequence numbers stay below 2^53. */
export const AFTER_ALL_CHUNKS = new Uint8Array(SEQUENCE_BYTES).fill(0xff)

const KIND_BYTE: Record<ChunkKind, number> = { chunk: 1, manifest: 2 }

/**
 * Returns the size of a chunk's record in the log, in bytes. This is also the amount by which the
 * record advances the sequence number.
 */
export function recordBytes(sizeBytes: number): number {
  return CHUNK_KEY_BYTES + sizeBytes
}

/** Encodes a sequence number as a big-endian u64, for use as a marker key or range bound. */
export function sequenceKey(sequence: number): Uint8Array {
  const key = new Uint8Array(SEQUENCE_BYTES)
  writeU64(key, 0, sequence)
  return key
}

/** Reads the sequence number from the first 8 bytes of a key. */
export function sequenceOfKey(key: Uint8Array): number {
  return readU64(key, 0)
}

/**
 * Builds the key of a chunk's record in the log: its sequence number followed by its record header.
 */
export function chunkKey(digest: Digest, at: Location): Uint8Array {
  const { kind, sizeBytes, dataCrc } = at
  // Allocate from Node's buffer pool, because a dedicated allocation would cost more than the rest
  // of this function.
  const key = Buffer.allocUnsafe(CHUNK_KEY_BYTES)
  writeU64(key, 0, at.sequence)
  encodeRecordHeader({ kind, digest, sizeBytes, dataCrc }, headerOfKey(key))
  return key
}

/** Returns a view of the record header within a chunk's log key. */
export function headerOfKey(key: Uint8Array): Uint8Array {
  return key.subarray(SEQUENCE_BYTES)
}

/**
 * Builds a chunk's location from its record header and sequence number. The result has no part
 * checksums.
 */
export function locationOf(header: RecordHeader, sequence: number): Location {
  const { kind, sizeBytes, dataCrc } = header
  return { kind, sizeBytes, sequence, dataCrc }
}

/** Encodes a location as the value of an index entry. */
export function encodeLocation(location: Location): Uint8Array {
  const { kind, sizeBytes, sequence, dataCrc, partCrcs = new Uint8Array(0) } = location
  const out = new Uint8Array(LOCATION_BYTES + partCrcs.length)
  const view = new DataView(out.buffer)
  writeU64(out, 0, sequence)
  out[8] = KIND_BYTE[kind]
  view.setUint32(9, sizeBytes)
  view.setUint32(13, dataCrc)
  out.set(partCrcs, LOCATION_BYTES)
  return out
}

/**
 * Decodes the value of an index entry. Returns `undefined` if the value is not a valid location,
 * which means that the entry is corrupt.
 */
export function decodeLocation(value: Uint8Array): Location | undefined {
  if (value.length < LOCATION_BYTES) return undefined
  const kind = value[8] === KIND_BYTE.chunk ? 'chunk' : 'manifest'
  if (value[8] !== KIND_BYTE[kind]) return undefined
  const view = new DataView(value.buffer, value.byteOffset, LOCATION_BYTES)
  return {
    kind,
    sequence: readU64(value, 0),
    sizeBytes: view.getUint32(9),
    dataCrc: view.getUint32(13),
    ...(value.length > LOCATION_BYTES && { partCrcs: value.subarray(LOCATION_BYTES) }),
  }
}

function rowKey(row: keyof typeof ROW, ...parts: Uint8Array[]): Uint8Array {
  return Buffer.concat([Buffer.alloc(ROW_PREFIX_BYTES - 1, 0xff), Buffer.from(ROW[row]), ...parts])
}

/** Returns the index key of a chunk's quarantine row. */
export function quarantineKey(digest: Digest): Uint8Array {
  return rowKey('quarantine', digest)
}

/**
 * Returns the index key of a region's byte counters. If `grade` is given, returns the key of the
 * duplicate row that lists the region under that density grade.
 */
export function regionKey(region: number, grade?: number): Uint8Array {
  const number = sequenceKey(region)
  return grade === undefined
    ? rowKey('region', number)
    : rowKey('grade', Uint8Array.of(grade), number)
}

/** Returns the index key of a region's checksum. */
export function sumKey(region: number): Uint8Array {
  return rowKey('sum', sequenceKey(region))
}

/**
 * Returns the index key that flags a place (the part of a region within one volume) as containing
 * dead records that must be erased.
 */
export function eraseKey(place: number): Uint8Array {
  return rowKey('erase', sequenceKey(place))
}

/** Extracts the region number from a region key, or the place from an {@link eraseKey}. */
export function regionOfKey(key: Uint8Array): number {
  return readU64(key, key.length - SEQUENCE_BYTES)
}

/**
 * Encodes two counters as the value of the totals row or a region row. Negative counts are stored
 * as 0.
 */
export function encodeCounts(first: number, second: number): Uint8Array {
  return Buffer.concat([first, second].map((count) => sequenceKey(Math.max(0, count))))
}

/**
 * Decodes the two counters of the totals row or a region row. A missing or corrupt value decodes as
 * zeros until scrubbing corrects it.
 */
export function decodeCounts(value: Uint8Array | undefined): [number, number] {
  return value?.length === 2 * SEQUENCE_BYTES ? [readU64(value, 0), readU64(value, 8)] : [0, 0]
}

/** Encodes a region's checksum, modulo 2^32, as an 8-byte value. */
export function encodeSum(sum: number): Uint8Array {
  return sequenceKey(sum >>> 0)
}

/**
 * Decodes a region's checksum. Returns undefined if the value is missing or has the wrong length.
 */
export function decodeSum(value: Uint8Array | undefined): number | undefined {
  return value?.length === SEQUENCE_BYTES ? readU64(value, 0) : undefined
}

/**
 * Encodes the value of a quarantine row: the location without its part checksums, followed by the
 * reason in UTF-8.
 */
export function encodeQuarantine(at: Location, reason: string): Uint8Array {
  const { partCrcs: _, ...place } = at
  return Buffer.concat([encodeLocation(place), Buffer.from(reason)])
}

/** Decodes a quarantine row. Returns undefined if its location is corrupt. */
export function decodeQuarantine(
  key: Uint8Array,
  value: Uint8Array,
): { digest: Digest; at: Location; reason: string } | undefined {
  const at = decodeLocation(value.subarray(0, LOCATION_BYTES))
  if (at === undefined) return undefined
  const reason = new TextDecoder().decode(value.subarray(LOCATION_BYTES))
  return { digest: Uint8Array.from(key.subarray(ROW_PREFIX_BYTES)), at, reason }
}

/**
 * Extracts a record's digest and location from its log key. Returns undefined if the header is
 * corrupt, in which case the record can't be in the index either.
 */
export function recordOfKey(key: Uint8Array): { digest: Digest; at: Location } | undefined {
  try {
    const header = decodeRecordHeader(headerOfKey(key))
    return { digest: header.digest, at: locationOf(header, sequenceOfKey(key)) }
  } catch {
    return undefined
  }
}

function writeU64(out: Uint8Array, offset: number, value: number): void {
  const view = new DataView(out.buffer, out.byteOffset + offset, 8)
  view.setUint32(0, Math.floor(value / 2 ** 32))
  view.setUint32(4, value >>> 0)
}

function readU64(bytes: Uint8Array, offset: number): number {
  if (offset < 0 || offset + 8 > bytes.length) throw new DpsError('DATA_LOSS', 'a row is too short')
  let value = 0
  for (let at = offset; at < offset + 8; at++) value = value * 256 + bytes[at]!
  return value
}
