/**
 * Reads and verifies LevelDB's table files without going through LevelDB.
 *
 * A table consists of blocks. Each block is followed by a trailer: a u8 type, and a u32 masked
 * CRC-32C of the block and its type. A footer points to the index of all data blocks. A block is
 * never parsed before its checksum has been verified. (google/leveldb, doc/table_format.md)
 */
import { crc32c } from '../base/index.js'
import { entryOf, type LevelEntry, TAG_BYTES, userKeyOf } from './entries.js'
import { masked } from './log-format.js'
import { decompress } from './snappy.js'
import { encodeFields, VarintReader } from './varint.js'

export const FOOTER_BYTES = 48
export const TRAILER_BYTES = 5
const TABLE_MAGIC = Buffer.from('57fb808b247547db', 'hex')
/** Block type of a Snappy-compressed block. The only other type is 0 (uncompressed). */
const SNAPPY = 1
const NO_KEY: Buffer = Buffer.alloc(0)
/** An internal key that sorts after all keys that we write. */
const AFTER_ALL_KEYS = Buffer.alloc(64 + TAG_BYTES, 0xff)

/** The location of a block in its table file. The size excludes the trailer. */
export interface BlockHandle {
  offset: number
  size: number
}

/** A data block of a table, which may be corrupt. */
export interface TableBlock {
  /**
   * Key range of the block: every key is greater than `after` and at most `upTo`. `after` is empty
   * for the first block.
   */
  after: Buffer
  upTo: Buffer
  /** The raw bytes of the block as stored in the file, including the trailer. */
  stored: Buffer
  /** The decoded entries, or undefined if the block is corrupt. */
  entries: LevelEntry[] | undefined
}

/** Checks whether the footer and all blocks of a table are intact. */
export function isIntactTable(file: Buffer): boolean {
  const footer = readFooter(file)
  if (footer === undefined) return false
  return [footer.filters, footer.index].every((handle) => {
    const list = verifiedBlock(storedAt(file, handle))
    if (list === undefined) return false
    return [...rowsOf(list)].every(({ value }) => hasChecksum(storedAt(file, handleOf(value))))
  })
}

/**
 * Parses the footer from the last bytes of a table. Returns undefined if the footer is malformed;
 * it has no checksum to verify.
 */
export function readFooter(tail: Buffer): { filters: BlockHandle; index: BlockHandle } | undefined {
  if (tail.length < FOOTER_BYTES || !tail.subarray(-8).equals(TABLE_MAGIC)) return undefined
  try {
    const reader = new VarintReader(tail.subarray(-FOOTER_BYTES))
    return { filters: handleAt(reader), index: handleAt(reader) }
  } catch {
    return undefined
  }
}

/**
 * Verifies a block's checksum and decompresses the block if necessary.
 *
 * @param stored the block, including its trailer
 * @returns the block's contents, or undefined if it is corrupt
 */
export function verifiedBlock(stored: Buffer): Buffer | undefined {
  if (!hasChecksum(stored)) return undefined
  const block = stored.subarray(0, -TRAILER_BYTES)
  return stored[block.length] === SNAPPY ? decompress(block) : block
}

function hasChecksum(stored: Buffer): boolean {
  const end = stored.length - 4
  return end > 0 && stored.readUInt32LE(end) === masked(crc32c(stored.subarray(0, end)))
}

function storedAt(file: Buffer, { offset, size }: BlockHandle): Buffer {
  return file.subarray(offset, offset + size + TRAILER_BYTES)
}

/**
 * Returns the index block of a table. If the index or footer is corrupt, or the file is truncated,
 * the index is rebuilt from the data blocks. The last entry of a rebuilt index treats the rest of
 * the file as one corrupt block.
 */
export function indexOfTable(file: Buffer): Buffer {
  const footer = readFooter(file)
  const stored = footer && verifiedBlock(storedAt(file, footer.index))
  if (stored !== undefined) return stored
  const rows: Row[] = []
  let offset = 0
  for (let block = dataBlockAt(file, 0); block !== undefined; block = dataBlockAt(file, offset)) {
    rows.push({ key: block.lastKey, value: encodeFields(offset, block.size) })
    offset += block.size + TRAILER_BYTES
  }
  const size = Math.max(0, file.length - offset - TRAILER_BYTES)
  return encodeIndex([...rows, { key: AFTER_ALL_KEYS, value: encodeFields(offset, size) }])
}

/**
 * Finds the end of a data block without the index, by scanning for a trailer whose checksum matches
 * all bytes since `offset`.
 */
function dataBlockAt(file: Buffer, offset: number): { size: number; lastKey: Buffer } | undefined {
  let [crc, covered] = [0, offset]
  for (let end = offset; end + TRAILER_BYTES <= file.length; end++) {
    const checksum = file[end]! > SNAPPY ? 0 : file.readUInt32LE(end + 1)
    if (checksum === 0) continue
    crc = crc32c(file.subarray(covered, end + 1), crc)
    covered = end + 1
    if (masked(crc) !== checksum) continue
    try {
      // The filter block follows the data blocks. When parsed as a data block, it has no rows.
      const last = [...rowsOf(verifiedBlock(file.subarray(offset, end + TRAILER_BYTES))!)].at(-1)
      return last && { size: end - offset, lastKey: last.key }
    } catch {
      // The checksum matched by chance.
    }
  }
  return undefined
}

/** Encodes rows as an index block, in which every row is a restart point. */
function encodeIndex(rows: readonly Row[]): Buffer {
  const restarts = Buffer.alloc(4 * (rows.length + 1))
  let at = 0
  const parts = rows.map(({ key, value }, number) => {
    const part = Buffer.concat([encodeFields(0, key.length, value.length), key, value])
    restarts.writeUInt32LE(at, 4 * number)
    at += part.length
    return part
  })
  restarts.writeUInt32LE(rows.length, 4 * rows.length)
  return Buffer.concat([...parts, restarts])
}

/** Yields the data blocks of a table in key order, including corrupt blocks. */
export function* blocksOfTable(file: Buffer): Generator<TableBlock> {
  let after = NO_KEY
  for (const { key, value } of rowsOf(indexOfTable(file))) {
    const stored = storedAt(file, handleOf(value))
    const block = verifiedBlock(stored)
    const entries = block && [...rowsOf(block)].map((row) => entryOf(row.key, row.value))
    yield { after, upTo: userKeyOf(key), stored, entries }
    after = userKeyOf(key)
  }
}

/**
 * Finds the only block that may contain a key.
 *
 * @param index the table's index block. The key of each row is an upper bound for the keys in that
 *   row's block
 */
export function findBlock(index: Buffer, key: Uint8Array): BlockHandle | undefined {
  const { restarts, end } = layoutOf(index)
  let found: number | undefined
  // In an index block, every row is a restart point and stores its full key, so the binary search
  // can compare keys in place.
  for (let from = 0, to = restarts; from < to; ) {
    const middle = (from + to) >> 1
    const rowStart = index.readUInt32LE(end + 4 * middle)
    const reader = new VarintReader(index, rowStart)
    const [, keyBytes] = [reader.number(), reader.number(), reader.number()]
    const keyEnd = reader.at + keyBytes - TAG_BYTES
    if (index.compare(key, 0, key.length, reader.at, keyEnd) < 0) from = middle + 1
    else [to, found] = [middle, rowStart]
  }
  if (found === undefined) return undefined
  return handleOf(rowAt(new VarintReader(index, found), NO_KEY).value)
}

/**
 * Returns the value of a key in a verified block, or undefined if there is none. Deletion markers
 * are ignored.
 */
export function findValue(block: Buffer, key: Uint8Array): Buffer | undefined {
  for (const row of rowsOf(block)) {
    if (row.key.length !== key.length + TAG_BYTES) continue
    if (row.key.compare(key, 0, key.length, 0, key.length) !== 0) continue
    const { value } = entryOf(row.key, row.value)
    if (value !== undefined) return value
  }
  return undefined
}

interface Row {
  /** The row's internal key: the user key followed by its tag. */
  key: Buffer
  value: Buffer
}

/**
 * Returns the number of restart points in a block and the offset at which its rows end. A block
 * ends with the offsets of its restart points, followed by their count.
 */
function layoutOf(block: Buffer): { restarts: number; end: number } {
  const restarts = block.readUInt32LE(block.length - 4)
  return { restarts, end: block.length - 4 * (restarts + 1) }
}

function* rowsOf(block: Buffer): Generator<Row> {
  const { end } = layoutOf(block)
  for (let reader = new VarintReader(block), key = NO_KEY; reader.at < end; ) {
    const row = rowAt(reader, key)
    key = row.key
    yield row
  }
}

/**
 * Decodes the next row of a block. Keys are prefix-compressed: a row omits the prefix that it
 * shares with the previous key.
 */
function rowAt(reader: VarintReader, before: Buffer): Row {
  const [shared, own, valueBytes] = [reader.number(), reader.number(), reader.number()]
  const end = reader.bytes(own)
  const key = shared === 0 ? end : Buffer.concat([before.subarray(0, shared), end])
  return { key, value: reader.bytes(valueBytes) }
}

function handleOf(value: Buffer): BlockHandle {
  return handleAt(new VarintReader(value))
}

function handleAt(reader: VarintReader): BlockHandle {
  return { offset: reader.number(), size: reader.number() }
}
