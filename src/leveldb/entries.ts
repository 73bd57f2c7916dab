/**
 * Encodes and decodes entries, LevelDB's unit of data. An entry has two encodings: tables and
 * MANIFEST use internal keys, and logs use write batches. (google/leveldb, db/dbformat.h and
 * db/write_batch.cc)
 */
import { encodeFields, VarintReader } from './varint.js'

/**
 * Size, in bytes, of the tag that follows the user key in an internal key: a u8 type and a u56
 * sequence number, little-endian.
 */
export const TAG_BYTES = 8
const [DELETION, VALUE] = [0, 1]
/**
 * Size, in bytes, of a write batch's header: the u64 sequence number of its first entry, and the
 * u32 entry count.
 */
const BATCH_HEAD_BYTES = 12
/**
 * Number of bytes of a sequence number that are read and written. Sequence numbers count writes, so
 * they stay far below 2^48.
 */
const SEQUENCE_BYTES = 6

/**
 * One version of a row. Among entries with the same key, the one with the highest sequence number
 * is current.
 */
export interface LevelEntry {
  key: Buffer
  sequence: number
  /** The row's value, or undefined if the entry is a deletion. */
  value: Buffer | undefined
}

/** Returns the user key of an internal key by stripping its tag. */
export function userKeyOf(internalKey: Buffer): Buffer {
  return internalKey.subarray(0, -TAG_BYTES)
}

/** Decodes a table entry from its internal key and value. */
export function entryOf(internalKey: Buffer, value: Buffer): LevelEntry {
  const tag = internalKey.length - TAG_BYTES
  return {
    key: internalKey.subarray(0, tag),
    sequence: internalKey.readUIntLE(tag + 1, SEQUENCE_BYTES),
    value: internalKey[tag] === VALUE ? value : undefined,
  }
}

/** Returns the internal key of an entry, as it is stored in a table. */
export function internalKeyOf({ key, sequence, value }: LevelEntry): Buffer {
  const tag = Buffer.alloc(TAG_BYTES)
  tag[0] = value === undefined ? DELETION : VALUE
  tag.writeUIntLE(sequence, 1, SEQUENCE_BYTES)
  return Buffer.concat([key, tag])
}

/**
 * Decodes a log record (a write batch) into its entries. The caller must have verified the record's
 * checksum.
 */
export function decodeBatch(batch: Buffer): LevelEntry[] {
  const entries: LevelEntry[] = []
  let sequence = batch.readUIntLE(0, SEQUENCE_BYTES)
  for (const reader = new VarintReader(batch, BATCH_HEAD_BYTES); !reader.ended; sequence++) {
    const type = reader.number()
    const key = reader.sized()
    entries.push({ key, sequence, value: type === VALUE ? reader.sized() : undefined })
  }
  return entries
}

/** Encodes an entry as a log record: a write batch that contains only this entry. */
export function encodeBatch({ key, sequence, value }: LevelEntry): Buffer {
  const head = Buffer.alloc(BATCH_HEAD_BYTES)
  head.writeUIntLE(sequence, 0, SEQUENCE_BYTES)
  head.writeUInt32LE(1, 8)
  const body = value === undefined ? encodeFields(DELETION, key) : encodeFields(VALUE, key, value)
  return Buffer.concat([head, body])
}
