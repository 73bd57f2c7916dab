/**
 * Keys and values of a disk's volumes and of its index. Integers are big-endian.
 *
 * `chunks/` has one record for each chunk. Key: u64 sequence ‖ record header (48 bytes, see the
 * record format in content). Value: the bytes. The header is part of the key, so that a chunk can
 * be written without copying it behind a header first, and so that the keys alone are enough to
 * rebuild the index. A key of 8 bytes (only a sequence) is the marker of a barrier.
 *
 * In `index/`, the key of a chunk is its sha2-256. Value: u64 sequence, u8 kind, u32 length, u32
 * CRC-32 of the bytes, checksums of its parts. The other rows are behind those, so that listing
 * them reads no chunk's row: see {@link ROW}.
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
 * Where a chunk is stored. The digest is part of the key, so a location never finds another
 * chunk's record.
 */
export interface Location {
  kind: ChunkKind
  sizeBytes: number
  /**
   * Position of the record, in bytes, in the log of everything ever stored. The difference of two
   * sequences is the amount of data between them.
   */
  sequence: number
  dataCrc: number
  /** See {@link checksums}. `undefined` for chunks that can only be read completely. */
  partCrcs?: Uint8Array
}

/** The sequences from `from` up to, but without, `to`. */
export interface SequenceRange {
  from: number
  to: number
}

const SEQUENCE_BYTES = 8
export const CHUNK_KEY_BYTES = SEQUENCE_BYTES + RECORD_HEADER_BYTES
const LOCATION_BYTES = 17
/** The keys of the index that are no digests begin with eight bytes 0xff and a letter. */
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
/** Larger than every key of `chunks/`, because sequences stay below 2^53. */
export const AFTER_ALL_CHUNKS = new Uint8Array(SEQUENCE_BYTES).fill(0xff)

const KIND_BYTE: Record<ChunkKind, number> = { chunk: 1, manifest: 2 }

/** Size of a record in the log, which is also how far it advances the sequence. */
export function recordBytes(sizeBytes: number): number {
  return CHUNK_KEY_BYTES + sizeBytes
}

export function sequenceKey(sequence: number): Uint8Array {
  const key = new Uint8Array(SEQUENCE_BYTES)
  writeU64(key, 0, sequence)
  return key
}

export function sequenceOfKey(key: Uint8Array): number {
  return readU64(key, 0)
}

export function chunkKey(digest: Digest, at: Location): Uint8Array {
  const { kind, sizeBytes, dataCrc } = at
  // From Node's pool: memory of its own would cost more than all else here.
  const key = Buffer.allocUnsafe(CHUNK_KEY_BYTES)
  writeU64(key, 0, at.sequence)
  encodeRecordHeader({ kind, digest, sizeBytes, dataCrc }, headerOfKey(key))
  return key
}

export function headerOfKey(key: Uint8Array): Uint8Array {
  return key.subarray(SEQUENCE_BYTES)
}

export function locationOf(header: RecordHeader, sequence: number): Location {
  const { kind, sizeBytes, dataCrc } = header
  return { kind, sizeBytes, sequence, dataCrc }
}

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

/** Returns `undefined` when the value is not a location, because the index is damaged there. */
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

export function quarantineKey(digest: Digest): Uint8Array {
  return rowKey('quarantine', digest)
}

/** The key of a region's counts. With `grade`, that of their copy among the regions of this grade. */
export function regionKey(region: number, grade?: number): Uint8Array {
  const number = sequenceKey(region)
  return grade === undefined
    ? rowKey('region', number)
    : rowKey('grade', Uint8Array.of(grade), number)
}

/** The key of a region's checksum. */
export function sumKey(region: number): Uint8Array {
  return rowKey('sum', sequenceKey(region))
}

/** The key of a place whose dead records must be erased. */
export function eraseKey(place: number): Uint8Array {
  return rowKey('erase', sequenceKey(place))
}

/** Also reads the place from an {@link eraseKey}. */
export function regionOfKey(key: Uint8Array): number {
  return readU64(key, key.length - SEQUENCE_BYTES)
}

/** The value of the totals, and of a region. Negative counts are stored as 0. */
export function encodeCounts(first: number, second: number): Uint8Array {
  return Buffer.concat([first, second].map((count) => sequenceKey(Math.max(0, count))))
}

/** A missing or damaged value counts as zeros, until scrubbing corrects it. */
export function decodeCounts(value: Uint8Array | undefined): [number, number] {
  return value?.length === 2 * SEQUENCE_BYTES ? [readU64(value, 0), readU64(value, 8)] : [0, 0]
}

export function encodeSum(sum: number): Uint8Array {
  return sequenceKey(sum >>> 0)
}

export function decodeSum(value: Uint8Array | undefined): number | undefined {
  return value?.length === SEQUENCE_BYTES ? readU64(value, 0) : undefined
}

export function encodeQuarantine(at: Location, reason: string): Uint8Array {
  const { partCrcs: _, ...place } = at
  return Buffer.concat([encodeLocation(place), Buffer.from(reason)])
}

export function decodeQuarantine(
  key: Uint8Array,
  value: Uint8Array,
): { digest: Digest; at: Location; reason: string } | undefined {
  const at = decodeLocation(value.subarray(0, LOCATION_BYTES))
  if (at === undefined) return undefined
  const reason = new TextDecoder().decode(value.subarray(LOCATION_BYTES))
  return { digest: Uint8Array.from(key.subarray(ROW_PREFIX_BYTES)), at, reason }
}

/** The digest and the place of a record. Undefined if its header is damaged: then it can't be in the index either. */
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
