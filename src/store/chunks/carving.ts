/**
 * Carves chunk records out of the raw bytes of a table or log, without relying on LevelDB's
 * framing. A record can be recognised because the header in its key has a checksum and describes
 * the value that follows. A corrupt block therefore loses only the records whose own bytes are
 * corrupt, and not their neighbours.
 */
import { crc32 } from '../../base/index.js'
import {
  type Digest,
  decodeRecordHeader,
  RECORD_HEADER_BYTES,
  type RecordHeader,
  sha256,
} from '../../content/index.js'
import type { RepairOptions } from '../../leveldb/index.js'
import { CHUNK_KEY_BYTES, headerOfKey, sequenceKey, sequenceOfKey } from './keys.js'

const SEQUENCE_BYTES = CHUNK_KEY_BYTES - RECORD_HEADER_BYTES
/** Size, in bytes, of the tag that LevelDB stores between a key and its value in a table. */
const TAG_BYTES = 8
/** Format version, which is the first byte of every record header. */
const VERSION = 1

/**
 * Looks up the sequence number of a chunk in the index. Resolves to undefined if the chunk is
 * unknown.
 */
export type Locate = (digest: Digest) => Promise<number | undefined>

/**
 * Searches uncompressed table bytes for a key and returns its value. Returns undefined if the
 * record isn't there or fails its checksum.
 */
export function findRecord(bytes: Buffer, key: Uint8Array): Buffer | undefined {
  const header = headerOfKey(key)
  const { sizeBytes, dataCrc } = decodeRecordHeader(header)
  for (let at = bytes.indexOf(header); at >= 0; at = bytes.indexOf(header, at + 1)) {
    const start = at + RECORD_HEADER_BYTES + TAG_BYTES
    const value = bytes.subarray(start, start + sizeBytes)
    if (value.length === sizeBytes && crc32(value) === dataCrc) return value
  }
  return undefined
}

/**
 * Creates the callbacks that a repair uses to recover intact records from corrupt blocks.
 *
 * @param first the first sequence number of the volume
 */
export function carvers(
  first: number,
  locate: Locate,
): Pick<RepairOptions, 'carveBlock' | 'carveBatch'> {
  return {
    // Keys in a table are prefix-compressed, so the sequence number has to come from the index. A
    // record that isn't indexed gets an unused sequence number within its block's range.
    async carveBlock({ stored, after, upTo }) {
      const [low, high] = [Math.max(first, sequenceOfBound(after)), sequenceOfBound(upTo)]
      const rows: [Buffer, Buffer][] = []
      for (const { at, header, value } of recordsIn(stored, () => TAG_BYTES)) {
        const known = await locate(header.digest)
        const isHere = known !== undefined && known >= low && known <= high
        const sequence = isHere ? known : Math.min(high, low + 1 + rows.length)
        const key = [sequenceKey(sequence), stored.subarray(at, at + RECORD_HEADER_BYTES)]
        rows.push([Buffer.concat(key), value])
      }
      return rows
    },
    // In a log, keys are stored in full, and each value is prefixed with its length.
    carveBatch: (bytes) =>
      [...recordsIn(bytes, varintBytes)]
        .filter(({ at }) => at >= SEQUENCE_BYTES)
        .map(({ at, value }) => [
          bytes.subarray(at - SEQUENCE_BYTES, at + RECORD_HEADER_BYTES),
          value,
        ]),
  }
}

/**
 * Scans raw bytes and yields every intact record in them.
 *
 * @param gapBytes returns the number of bytes between a key and a value of the given size
 */
function* recordsIn(bytes: Buffer, gapBytes: (sizeBytes: number) => number) {
  for (let at = bytes.indexOf(VERSION); at >= 0; at = bytes.indexOf(VERSION, at + 1)) {
    const header = headerAt(bytes, at)
    if (header === undefined) continue
    const start = at + RECORD_HEADER_BYTES + gapBytes(header.sizeBytes)
    const value = bytes.subarray(start, start + header.sizeBytes)
    // Verify the hash and not just the CRC, because a stored file may itself contain data that
    // looks like a record.
    if (Buffer.compare(sha256(value), header.digest) !== 0) continue
    yield { at, header, value }
    at = start + value.length - 1
  }
}

function headerAt(bytes: Buffer, at: number): RecordHeader | undefined {
  // A valid header has a non-zero kind and no flags. Checking that first avoids the cost of an
  // exception at most offsets.
  if (bytes[at + 1] === 0 || bytes[at + 2] !== 0 || bytes[at + 3] !== 0) return undefined
  try {
    return decodeRecordHeader(bytes.subarray(at, at + RECORD_HEADER_BYTES))
  } catch {
    return undefined
  }
}

/**
 * Returns the sequence number of a block's boundary key. The key is padded, because a table's index
 * may shorten the keys that separate blocks.
 */
function sequenceOfBound(bound: Buffer): number {
  return sequenceOfKey(Buffer.concat([bound], SEQUENCE_BYTES))
}

function varintBytes(value: number): number {
  return Math.max(1, Math.ceil((32 - Math.clz32(value)) / 7))
}
