/**
 * LevelDB's unit of data, an entry, in its two encodings: with an internal key in tables and MANIFEST, and in a write
 * batch in logs. (google/leveldb, db/dbformat.h and db/write_batch.cc)
 */
import { encodeFields, VarintReader } from './varint.js'

/** An internal key is the user's key followed by a tag: u8 type and u56 sequence number, little-endian. */
export const TAG_BYTES = 8
const [DELETION, VALUE] = [0, 1]
/** A batch begins with the u64 sequence number of its first entry, and the u32 number of its entries. */
const BATCH_HEAD_BYTES = 12
/** Sequence numbers count writes, so they stay far below 2^48. */
const SEQUENCE_BYTES = 6

/** One version of a row. Of the entries with the same key, the one with the highest sequence number is valid. */
export interface LevelEntry {
  key: Buffer
  sequence: number
  /** Undefined for a deletion. */
  value: Buffer | undefined
}

/** Removes the tag from an internal key. */
export function userKeyOf(internalKey: Buffer): Buffer {
  return internalKey.subarray(0, -TAG_BYTES)
}

/** Decodes an entry of a table. */
export function entryOf(internalKey: Buffer, value: Buffer): LevelEntry {
  const tag = internalKey.length - TAG_BYTES
  return {
    key: internalKey.subarray(0, tag),
    sequence: internalKey.readUIntLE(tag + 1, SEQUENCE_BYTES),
    value: internalKey[tag] === VALUE ? value : undefined,
  }
}

/** Returns the key of an entry as a table has it. */
export function internalKeyOf({ key, sequence, value }: LevelEntry): Buffer {
  const tag = Buffer.alloc(TAG_BYTES)
  tag[0] = value === undefined ? DELETION : VALUE
  tag.writeUIntLE(sequence, 1, SEQUENCE_BYTES)
  return Buffer.concat([key, tag])
}

/** Decodes a record of a log, whose checksum must have been verified. */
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

/** Returns the record of a log that writes this entry. */
export function encodeBatch({ key, sequence, value }: LevelEntry): Buffer {
  const head = Buffer.alloc(BATCH_HEAD_BYTES)
  head.writeUIntLE(sequence, 0, SEQUENCE_BYTES)
  head.writeUInt32LE(1, 8)
  const body = value === undefined ? encodeFields(DELETION, key) : encodeFields(VALUE, key, value)
  return Buffer.concat([head, body])
}
