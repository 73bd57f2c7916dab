/**
 * Finds chunk records in raw bytes of a table or a log, without relying on LevelDB's framing. A record can be recognised
 * because the header in its key has a checksum, and describes the value that follows. So a corrupt block costs only the
 * records whose own bytes are corrupt, not their neighbours.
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
/** In a table, LevelDB's tag lies between a key and its value. */
const TAG_BYTES = 8
/** The first byte of a header. */
const VERSION = 1

/** Returns the sequence that the index has for a chunk. */
export type Locate = (digest: Digest) => Promise<number | undefined>

/** Returns the value of a key from uncompressed bytes of a table, if they contain it and its checksum is right. */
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

/** The functions with which a repair saves the intact records of corrupt blocks. @param first the volume's first sequence */
export function carvers(
  first: number,
  locate: Locate,
): Pick<RepairOptions, 'carveBlock' | 'carveBatch'> {
  return {
    // A table omits the beginning of each key, so the sequence comes from the index. A record that isn't indexed gets an
    // unused one within the range of its block.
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
    // In a log, keys are complete, and each value follows its length.
    carveBatch: (bytes) =>
      [...recordsIn(bytes, varintBytes)]
        .filter(({ at }) => at >= SEQUENCE_BYTES)
        .map(({ at, value }) => [
          bytes.subarray(at - SEQUENCE_BYTES, at + RECORD_HEADER_BYTES),
          value,
        ]),
  }
}

/** @param gapBytes the distance between the key and a value of this size */
function* recordsIn(bytes: Buffer, gapBytes: (sizeBytes: number) => number) {
  for (let at = bytes.indexOf(VERSION); at >= 0; at = bytes.indexOf(VERSION, at + 1)) {
    const header = headerAt(bytes, at)
    if (header === undefined) continue
    const start = at + RECORD_HEADER_BYTES + gapBytes(header.sizeBytes)
    const value = bytes.subarray(start, start + header.sizeBytes)
    // The hash and not just the CRC, because a stored file may itself contain something that looks like a record.
    if (Buffer.compare(sha256(value), header.digest) !== 0) continue
    yield { at, header, value }
    at = start + value.length - 1
  }
}

function headerAt(bytes: Buffer, at: number): RecordHeader | undefined {
  // A kind, and no flags. This spares most positions the cost of an exception.
  if (bytes[at + 1] === 0 || bytes[at + 2] !== 0 || bytes[at + 3] !== 0) return undefined
  try {
    return decodeRecordHeader(bytes.subarray(at, at + RECORD_HEADER_BYTES))
  } catch {
    return undefined
  }
}

/** The index of a table may shorten the keys that separate its blocks. */
function sequenceOfBound(bound: Buffer): number {
  return sequenceOfKey(Buffer.concat([bound], SEQUENCE_BYTES))
}

function varintBytes(value: number): number {
  return Math.max(1, Math.ceil((32 - Math.clz32(value)) / 7))
}
