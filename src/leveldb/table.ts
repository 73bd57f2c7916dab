/**
 * Reads and checks LevelDB's tables without LevelDB. A table consists of blocks, each followed by a u8 type
 * and a u32 masked CRC-32C of both. A footer points to the index of all blocks. (google/leveldb,
 * doc/table_format.md)
 */
import { crc32c } from '../base/index.js'
import { masked } from './log-format.js'
import { decompress } from './snappy.js'
import { VarintReader } from './varint.js'

export const FOOTER_BYTES = 48
const TABLE_MAGIC = Buffer.from('57fb808b247547db', 'hex')
/** LevelDB appends a tag to each key: a type and a sequence number. */
const TAG_BYTES = 8
/** The type of an entry that is no deletion. */
const VALUE = 1
/** The type of a block that is compressed. */
const SNAPPY = 1
const NO_KEY: Buffer = Buffer.alloc(0)

/** Where a block is in its file. */
export interface BlockHandle {
  offset: number
  size: number
}

/** Whether every block in the table's index is undamaged. */
export function isWholeTable(file: Buffer): boolean {
  const footer = file.length - FOOTER_BYTES
  if (footer < 0 || Buffer.compare(file.subarray(-8), TABLE_MAGIC) !== 0) return false
  try {
    const { filters, index } = readFooter(file.subarray(footer))
    return [filters, index].every((handle) => {
      if (!blockAt(file, handle)) return false
      const stored = file.subarray(handle.offset, handle.offset + handle.size)
      const list = file[handle.offset + handle.size] === SNAPPY ? decompress(stored) : stored
      return [...entriesOf(list)].every(({ value }) => blockAt(file, handleOf(value)))
    })
  } catch {
    return false
  }
}

function blockAt(file: Buffer, { offset, size }: BlockHandle): boolean {
  const end = offset + size + 1
  if (end + 4 > file.length - FOOTER_BYTES) return false
  return file.readUInt32LE(end) === masked(crc32c(file.subarray(offset, end)))
}

/** Reads the last bytes of a table. */
export function readFooter(footer: Buffer): { filters: BlockHandle; index: BlockHandle } {
  const reader = new VarintReader(footer)
  return { filters: handleAt(reader), index: handleAt(reader) }
}

/**
 * Finds the only block that may have a key.
 *
 * @param index the table's index. Each entry has a key that no key in its block exceeds
 */
export function findBlock(index: Buffer, key: Uint8Array): BlockHandle | undefined {
  const { restarts, end } = layoutOf(index)
  let found: Buffer | undefined
  // In an index, each entry is a restart point, so a binary search needs no others.
  for (let from = 0, to = restarts; from < to; ) {
    const middle = (from + to) >> 1
    const entry = entryAt(new VarintReader(index, index.readUInt32LE(end + 4 * middle)), NO_KEY)
    if (Buffer.compare(entry.key.subarray(0, -TAG_BYTES), key) < 0) from = middle + 1
    else [to, found] = [middle, entry.value]
  }
  return found && handleOf(found)
}

/** The value of a key in a block. Deletions are ignored. */
export function findValue(block: Buffer, key: Uint8Array): Uint8Array | undefined {
  for (const entry of entriesOf(block)) {
    const isValue = entry.key[key.length] === VALUE && entry.key.length === key.length + TAG_BYTES
    if (isValue && entry.key.compare(key, 0, key.length, 0, key.length) === 0) return entry.value
  }
  return undefined
}

interface Entry {
  /** With its tag. */
  key: Buffer
  value: Buffer
}

/** A block ends with the positions of its restart points, and their number. */
function layoutOf(block: Buffer): { restarts: number; end: number } {
  const restarts = block.readUInt32LE(block.length - 4)
  return { restarts, end: block.length - 4 * (restarts + 1) }
}

function* entriesOf(block: Buffer): Generator<Entry> {
  const { end } = layoutOf(block)
  for (let reader = new VarintReader(block), key = NO_KEY; reader.at < end; ) {
    const entry = entryAt(reader, key)
    key = entry.key
    yield entry
  }
}

/** An entry omits the beginning of its key that it shares with the key before. */
function entryAt(reader: VarintReader, before: Buffer): Entry {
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
