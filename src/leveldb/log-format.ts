/**
 * Reads and writes LevelDB's log format, which MANIFEST also uses, without going through LevelDB.
 *
 * A file consists of 32 KiB blocks, which contain fragments. A fragment is a u32 masked CRC-32C of
 * its type and data, a u16 length, a u8 type and the data, all little-endian. A record is one
 * fragment, or several if it crosses a block boundary. If fewer than 7 bytes remain in a block,
 * they are left unused. (google/leveldb, doc/log_format.md)
 */
import { crc32c } from '../base/index.js'

const BLOCK_BYTES = 32 * 1024
const HEADER_BYTES = 7
/** Fragment types: a complete record, or the first, middle or last part of a record. */
const [FULL, FIRST, MIDDLE, LAST] = [1, 2, 3, 4]
/**
 * Minimum number of trailing zero bytes that indicates a torn write. Valid records never end with
 * this many zeros.
 */
const ZEROS_MIN = 4

/** A log record, or a surviving part of one: a run of consecutive intact fragments. */
export interface LogRecord {
  /** File offset of the first fragment. */
  at: number
  /** The data of each fragment, as views into the file's buffer. */
  fragments: Buffer[]
  /** False if the beginning or the end of the record is corrupt or missing. */
  isComplete: boolean
}

export interface LevelLogFile {
  /**
   * File offset of the first corrupt fragment, if any. A fragment that was torn by a crash doesn't
   * count as corrupt.
   */
  corruptAt: number | undefined
  /** All records and partial records with valid checksums, both before and after the corruption. */
  records: LogRecord[]
  /** File offset just past the last intact fragment. */
  end: number
}

/** Verifies a log file and splits it into records. Never throws, whatever the input. */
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

/**
 * Returns copies of the complete records in a log.
 *
 * @param before excludes records that start at or after this file offset
 */
export function completeRecords({ records }: LevelLogFile, before = Infinity): Buffer[] {
  return records
    .filter(({ at, isComplete }) => isComplete && at < before)
    .map(({ fragments }) => Buffer.concat(fragments))
}

/** Encodes records as a log file and returns its bytes. */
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
 * Checks whether an invalid fragment is a torn write rather than corruption. A crash leaves the
 * beginning of a record, followed by the end of the file or by zeros.
 */
function isTorn(file: Buffer, start: number, at: number): boolean {
  const block = file.subarray(start, start + BLOCK_BYTES)
  if (block[at + 6]! > LAST) return false
  const end = at + HEADER_BYTES + lengthAt(block, at)
  const isLast = start + BLOCK_BYTES >= file.length
  if (isLast) {
    // If only the length field is wrong, the cause can't be a crash.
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

/**
 * Masks a CRC the way LevelDB does before storing it, because a CRC over data that contains CRCs is
 * weak.
 */
export function masked(crc: number): number {
  return (((crc >>> 15) | (crc << 17)) + 0xa282ead8) >>> 0
}

function isZero(bytes: Buffer, from: number): boolean {
  return bytes.subarray(from).every((byte) => byte === 0)
}
