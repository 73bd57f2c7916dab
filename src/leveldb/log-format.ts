/**
 * Reads and writes LevelDB's log files, which include MANIFEST, without LevelDB. A file consists of blocks of 32 KiB. They
 * contain fragments: u32 masked CRC-32C of type and data, u16 length, u8 type, data, all little-endian. A record is one
 * fragment, or several if it crosses the end of a block. Fewer than 7 bytes at the end of a block stay unused.
 * (google/leveldb, doc/log_format.md)
 */
import { crc32c } from '../base/index.js'

const BLOCK_BYTES = 32 * 1024
const HEADER_BYTES = 7
/** The types of fragments: a complete record, or its first, a middle or its last part. */
const [FULL, FIRST, MIDDLE, LAST] = [1, 2, 3, 4]
/** The data that we write never ends with this many zeros. */
const ZEROS_MIN = 4

/** Consecutive intact fragments of one record. */
export interface LogRecord {
  /** The position of the first fragment in the file. */
  at: number
  /** Views of the file. */
  fragments: Buffer[]
  /** False if the beginning or the end of the record is corrupt or missing. */
  isComplete: boolean
}

export interface LevelLogFile {
  /** The position of the first corrupt fragment. One that a crash has interrupted doesn't count. */
  corruptAt: number | undefined
  /** Everything that has a valid checksum, before and after the corruption. */
  records: LogRecord[]
  /** The position after the last intact fragment. */
  end: number
}

/** Verifies a log file and splits it into records. Never throws, whatever the bytes are. */
export function readLevelLog(file: Buffer): LevelLogFile {
  const log: LevelLogFile = { corruptAt: undefined, records: [], end: 0 }
  let open: { record: LogRecord; hasFirst: boolean } | undefined
  for (let start = 0; start < file.length; start += BLOCK_BYTES) {
    const block = file.subarray(start, start + BLOCK_BYTES)
    for (let at = 0; block.length - at >= HEADER_BYTES; ) {
      if (!isFragment(block, at)) {
        if (isTorn(file, start, at)) return log
        log.corruptAt ??= start + at
        open = undefined
        at = nextFragment(block, at) ?? block.length
        continue
      }
      const type = block[at + 6]!
      const isFirst = type === FULL || type === FIRST
      if (isFirst || open === undefined) {
        open = { record: { at: start + at, fragments: [], isComplete: false }, hasFirst: isFirst }
        log.records.push(open.record)
      }
      const end = at + HEADER_BYTES + lengthAt(block, at)
      open.record.fragments.push(block.subarray(at + HEADER_BYTES, end))
      if (type === FULL || type === LAST) {
        open.record.isComplete = open.hasFirst
        open = undefined
      }
      at = end
      log.end = start + end
    }
  }
  return log
}

/** The complete records of a log, as copies. @param before leaves out those that begin at this position or later */
export function completeRecords({ records }: LevelLogFile, before = Infinity): Buffer[] {
  return records
    .filter(({ at, isComplete }) => isComplete && at < before)
    .map(({ fragments }) => Buffer.concat(fragments))
}

/** Returns the content of a log file with these records. */
export function encodeLevelLog(records: Iterable<Uint8Array>): Buffer {
  const parts: Uint8Array[] = []
  let free = BLOCK_BYTES
  for (const record of records) {
    for (let from = 0, isFirst = true, isLast = false; !isLast; isFirst = false) {
      if (free < HEADER_BYTES) {
        parts.push(Buffer.alloc(free))
        free = BLOCK_BYTES
      }
      const data = record.subarray(from, from + free - HEADER_BYTES)
      from += data.length
      isLast = from === record.length
      parts.push(headerOf(isFirst ? (isLast ? FULL : FIRST) : isLast ? LAST : MIDDLE, data), data)
      free -= HEADER_BYTES + data.length
    }
  }
  return Buffer.concat(parts)
}

function headerOf(type: number, data: Uint8Array): Buffer {
  const header = Buffer.alloc(HEADER_BYTES)
  header.writeUInt16LE(data.length, 4)
  header[6] = type
  header.writeUInt32LE(masked(crc32c(data, crc32c(header.subarray(6)))))
  return header
}

/**
 * Whether a crash can explain a broken record. A crash leaves the beginning of a record, followed
 * by nothing or by zeros.
 */
function isTorn(file: Buffer, start: number, at: number): boolean {
  const block = file.subarray(start, start + BLOCK_BYTES)
  if (block[at + 6]! > LAST) return false
  const end = at + HEADER_BYTES + lengthAt(block, at)
  const isLast = start + BLOCK_BYTES >= file.length
  if (isLast) {
    // Only the length is wrong. A crash can't cause that.
    if (isWhole(block, at, block.length - at - HEADER_BYTES)) return false
    if (nextFragment(block, at) !== undefined) return false
    if (end > block.length) return true
  }
  const tail = Math.max(at + HEADER_BYTES, Math.min(end, block.length) - ZEROS_MIN)
  return isZero(file, start + tail)
}

function isFragment(block: Buffer, at: number): boolean {
  const length = lengthAt(block, at)
  return at + HEADER_BYTES + length <= block.length && isWhole(block, at, length)
}

/** Searches the rest of a block for an intact fragment. */
function nextFragment(block: Buffer, after: number): number | undefined {
  for (let at = after + 1; at + HEADER_BYTES < block.length; at++) {
    if (lengthAt(block, at) > 0 && isFragment(block, at)) return at
  }
  return undefined
}

function lengthAt(block: Buffer, at: number): number {
  return block.readUInt16LE(at + 4)
}

function isWhole(block: Buffer, at: number, length: number): boolean {
  const type = block[at + 6]!
  if (type < FULL || type > LAST) return false
  const crc = crc32c(block.subarray(at + 6, at + HEADER_BYTES + length))
  return block.readUInt32LE(at) === masked(crc)
}

/** LevelDB stores CRCs in this form, because a CRC of data that contains CRCs is weak. */
export function masked(crc: number): number {
  return (((crc >>> 15) | (crc << 17)) + 0xa282ead8) >>> 0
}

function isZero(bytes: Buffer, from: number): boolean {
  return bytes.subarray(from).every((byte) => byte === 0)
}
