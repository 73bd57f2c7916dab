/**
 * The record formats of the `raft/log/` database. Integers are big-endian.
 *
 * | key | value |
 * |---|---|
 * | `e` ‖ u64 index of the first entry | u8 version, u64 term of the preceding entry, u64 commit, entries |
 * | `h` | u8 version, u8 flags (1: corrupt), u64 term, u64 commit, vote (a node id, or nothing) |
 * | `s` | u8 version, u64 index, u64 term, u64 generation, u64 first index kept, `RaftConfiguration` |
 *
 * Each value ends with the CRC-32C of its key and value, which also detects a value stored under
 * the wrong key. Entry keys only increase, and they sort before the two frequently overwritten
 * keys, so LevelDB's tables hardly overlap. The effective commit index is the highest one in any
 * record, so a batch of entries needs only one record if the term and vote are unchanged.
 */
import { crc32c, DpsError } from '../../base/index.js'
import type { Configuration } from '../core/configuration.js'
import type { Entry, HardState, SnapshotMeta } from '../core/types.js'
import {
  decodeConfiguration,
  decodeEntries,
  encodeConfiguration,
  nodeIdFrom,
  readUint64,
  sizeOfEntries,
  writeEntries,
  writeUint64,
} from './entry-codec.js'

const LOG_VERSION = 1

const ENTRIES_PREFIX = 0x65
const ENTRIES_KEY_BYTES = 9
const CRC_BYTES = 4
const PACK_HEADER_BYTES = 17
const FLAG_CORRUPT = 1

export const HARD_STATE_KEY = Buffer.from('h')
export const SNAPSHOT_KEY = Buffer.from('s')

/** Consecutive entries that are stored under one key. */
export interface Pack {
  /**
   * Term of the entry that precedes this record, used to verify that the records form an unbroken
   * chain.
   */
  prevTerm: number
  /** The highest commit index known when the record was written. */
  commit: number
  entries: Entry[]
}

export interface StoredHardState extends HardState {
  corrupt: boolean
}

export interface SnapshotRecord {
  meta: SnapshotMeta
  /** Generation of the state machine's data. */
  generation: number
  /** Entries below this index are no longer part of the log, even if they are not deleted yet. */
  first: number
}

/** Returns the database key of the record whose first entry has the index `first`. */
export function packKey(first: number): Buffer {
  const key = Buffer.allocUnsafe(ENTRIES_KEY_BYTES)
  key[0] = ENTRIES_PREFIX
  writeUint64(key, first, 1)
  return key
}

/**
 * Returns the index of the first entry stored under a key, or undefined if it is not the key of an
 * entry record.
 */
export function firstOfPackKey(key: Uint8Array): number | undefined {
  if (key.length !== ENTRIES_KEY_BYTES || key[0] !== ENTRIES_PREFIX) return undefined
  const view = new DataView(key.buffer, key.byteOffset + 1, 8)
  const first = view.getUint32(0) * 2 ** 32 + view.getUint32(4)
  return Number.isSafeInteger(first) && first > 0 ? first : undefined
}

/** Encodes a record of entries. The trailing checksum also covers `key`. */
export function encodePack(key: Uint8Array, { prevTerm, commit, entries }: Pack): Uint8Array {
  const value = Buffer.allocUnsafe(PACK_HEADER_BYTES + sizeOfEntries(entries) + CRC_BYTES)
  value[0] = LOG_VERSION
  writeUint64(value, prevTerm, 1)
  writeUint64(value, commit, 9)
  writeEntries(value, PACK_HEADER_BYTES, entries)
  return withCrc(key, value)
}

/**
 * Decodes a record of entries and verifies its checksum.
 * @throws DATA_LOSS if the record is corrupt
 * @throws FAILED_PRECONDITION if a newer version wrote it
 */
export function decodePack(key: Uint8Array, value: Uint8Array): Pack {
  const body = bodyOf(key, value, PACK_HEADER_BYTES)
  const first = firstOfPackKey(key)
  if (first === undefined) throw corrupt('it has an invalid key')
  return parsed(() => {
    const prevTerm = readUint64(body, 1)
    const commit = readUint64(body, 9)
    const entries = decodeEntries(body.subarray(PACK_HEADER_BYTES), first, prevTerm)
    if (entries.length === 0) throw corrupt('it contains no entries')
    return { prevTerm, commit, entries }
  })
}

/**
 * Encodes consecutive entries for storage in a file outside the log. The result is a single entry
 * record, so it ends with a checksum.
 */
export function encodeLogSegment(entries: readonly Entry[]): Uint8Array {
  return encodePack(packKey(entries[0]!.index), { prevTerm: 0, commit: 0, entries: [...entries] })
}

/**
 * Decodes entries that were encoded with `encodeLogSegment`.
 * @param first index of the segment's first entry, which the checksum covers
 * @throws the same errors as `decodePack`
 */
export function decodeLogSegment(first: number, bytes: Uint8Array): Entry[] {
  return decodePack(packKey(first), bytes).entries
}

/** Encodes the hard state record: the term, vote, commit index and `corrupt` flag. */
export function encodeHardState({ term, vote, commit, corrupt }: StoredHardState): Uint8Array {
  const id = Buffer.from(vote ?? '')
  const value = Buffer.allocUnsafe(18 + id.length + CRC_BYTES)
  value[0] = LOG_VERSION
  value[1] = corrupt ? FLAG_CORRUPT : 0
  writeUint64(value, term, 2)
  writeUint64(value, commit, 10)
  value.set(id, 18)
  return withCrc(HARD_STATE_KEY, value)
}

/**
 * Decodes the hard state record and verifies its checksum.
 * @throws the same errors as `decodePack`
 */
export function decodeHardState(value: Uint8Array): StoredHardState {
  const body = bodyOf(HARD_STATE_KEY, value, 18)
  const flags = body[1]!
  if (flags > FLAG_CORRUPT) throw newer(`flags ${flags}`)
  return parsed(() => ({
    term: readUint64(body, 2),
    commit: readUint64(body, 10),
    vote: body.length === 18 ? undefined : nodeIdFrom(body.toString('utf8', 18)),
    corrupt: flags === FLAG_CORRUPT,
  }))
}

/**
 * Encodes the snapshot record: the snapshot's metadata, the state machine's generation and the
 * first retained index.
 */
export function encodeSnapshot({ meta, generation, first }: SnapshotRecord): Uint8Array {
  const configuration = encodeConfiguration(meta.configuration)
  const value = Buffer.allocUnsafe(33 + configuration.byteLength + CRC_BYTES)
  value[0] = LOG_VERSION
  writeUint64(value, meta.index, 1)
  writeUint64(value, meta.term, 9)
  writeUint64(value, generation, 17)
  writeUint64(value, first, 25)
  value.set(configuration, 33)
  return withCrc(SNAPSHOT_KEY, value)
}

/**
 * Decodes the snapshot record and verifies its checksum.
 * @throws the same errors as `decodePack`
 */
export function decodeSnapshot(value: Uint8Array): SnapshotRecord {
  const body = bodyOf(SNAPSHOT_KEY, value, 33)
  return parsed(() => {
    const configuration: Configuration = decodeConfiguration(body.subarray(33))
    const meta = { index: readUint64(body, 1), term: readUint64(body, 9), configuration }
    return { meta, generation: readUint64(body, 17), first: readUint64(body, 25) }
  })
}

function withCrc(key: Uint8Array, value: Buffer): Uint8Array {
  const end = value.length - CRC_BYTES
  value.writeUInt32BE(crcOf(key, value.subarray(0, end)), end)
  return value
}

/**
 * Verifies a record's CRC and version.
 * @returns the value without its CRC
 */
function bodyOf(key: Uint8Array, value: Uint8Array, bytesMin: number): Buffer {
  const end = value.length - CRC_BYTES
  if (end < bytesMin) throw corrupt('it is too short')
  const buffer = Buffer.from(value.buffer, value.byteOffset, value.byteLength)
  const body = buffer.subarray(0, end)
  if (buffer.readUInt32BE(end) !== crcOf(key, body)) throw corrupt('checksum mismatch')
  if (body[0] !== LOG_VERSION) throw newer(`version ${body[0]}`)
  return body
}

function crcOf(key: Uint8Array, body: Uint8Array): number {
  return crc32c(body, crc32c(key))
}

/**
 * Runs a parser and reports any failure as DATA_LOSS. If the CRC is correct but the contents are
 * invalid, they were corrupted before the CRC was computed.
 */
function parsed<T>(parse: () => T): T {
  try {
    return parse()
  } catch (error) {
    throw corrupt(error instanceof Error ? error.message : String(error))
  }
}

function corrupt(why: string): DpsError {
  return new DpsError('DATA_LOSS', `a record in the Raft log is corrupt: ${why}`)
}

function newer(what: string): DpsError {
  return new DpsError(
    'FAILED_PRECONDITION',
    `the Raft log contains a record with an unknown format: ${what}`,
    {
      hint: 'use the dps-node version that wrote it, or a newer one',
    },
  )
}
