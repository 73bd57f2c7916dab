/**
 * Streaming zip writer. Files are stored uncompressed, because most large files are already
 * compressed, and ZIP64 is used where sizes require it. The format is specified in PKWARE's
 * APPNOTE.TXT.
 */
import { crc32 } from '../../base/index.js'

const MAX_U16 = 0xffff
const MAX_U32 = 0xffff_ffff
/** Header flag that marks the file name as UTF-8. */
const FLAG_UTF8 = 0x0800
/**
 * Header flag indicating that the checksum and sizes follow the file data, in a data descriptor.
 */
const FLAG_DESCRIPTOR = 0x0008
const MADE_ON_UNIX = 3 << 8
const VERSION = 20
const VERSION_ZIP64 = 45
const DOS_DIRECTORY = 0x10

export interface ZipEntry {
  /** Slash-separated path of the entry. A folder's path ends with a slash. */
  name: string
  /** POSIX mode, including the file type bits. */
  mode: number
  mtimeMs: number
}

interface Written extends ZipEntry {
  flags: number
  offset: number
  sizeBytes: number
  crc: number
}

/**
 * Generates the headers and trailers of a zip file. The caller writes out the result of each
 * method, with the file data in between.
 */
export class ZipWriter {
  #offset = 0
  #count = 0
  /** The central directory, which is written at the end of the zip file. */
  readonly #directory: Buffer[] = []
  #open: (Written & { isLarge: boolean }) | undefined

  /**
   * Starts a file and returns its local header. Pass its data to {@link add}, then call
   * {@link end}.
   */
  begin(entry: ZipEntry, sizeBytes: number): Buffer {
    const isLarge = sizeBytes >= MAX_U32
    this.#open = {
      ...entry,
      flags: FLAG_UTF8 | FLAG_DESCRIPTOR,
      offset: this.#offset,
      sizeBytes: 0,
      crc: 0,
      isLarge,
    }
    return this.#write(localHeader(this.#open, isLarge))
  }

  /** Adds data to the current file's checksum and size. The caller writes the data itself. */
  add(piece: Uint8Array): void {
    const file = this.#open!
    file.crc = crc32(piece, file.crc)
    file.sizeBytes += piece.length
    this.#offset += piece.length
  }

  /** Finishes the current file and returns its data descriptor. */
  end(): Buffer {
    const { isLarge, ...file } = this.#open!
    this.#list(file)
    return this.#write(
      isLarge
        ? fields([4, 0x08074b50], [4, file.crc], [8, file.sizeBytes], [8, file.sizeBytes])
        : fields([4, 0x08074b50], [4, file.crc], [4, file.sizeBytes], [4, file.sizeBytes]),
    )
  }

  /**
   * Returns the complete entry for a folder, a small file, or a symlink with its target as `content`.
   */
  small(entry: ZipEntry, content: Buffer = Buffer.alloc(0)): Buffer {
    const sizeBytes = content.length
    const written = { ...entry, flags: FLAG_UTF8, offset: this.#offset, sizeBytes }
    const file = { ...written, crc: crc32(content) }
    this.#list(file)
    return this.#write(Buffer.concat([localHeader(file, false), content]))
  }

  /** Returns the central directory and end records that complete the zip file. */
  finish(): Buffer[] {
    const start = this.#offset
    const size = this.#directory.reduce((sum, { length }) => sum + length, 0)
    const counts = [this.#count, this.#count].map((count) => Math.min(count, MAX_U16))
    const end = fields(
      [4, 0x06054b50],
      [2, 0],
      [2, 0],
      [2, counts[0]!],
      [2, counts[1]!],
      [4, Math.min(size, MAX_U32)],
      [4, Math.min(start, MAX_U32)],
      [2, 0],
    )
    const isLarge = this.#count >= MAX_U16 || start >= MAX_U32 || size >= MAX_U32
    if (!isLarge) return [...this.#directory, end]
    const end64 = fields(
      [4, 0x06064b50],
      [8, 44],
      [2, MADE_ON_UNIX | VERSION_ZIP64],
      [2, VERSION_ZIP64],
      [4, 0],
      [4, 0],
      [8, this.#count],
      [8, this.#count],
      [8, size],
      [8, start],
    )
    const locator = fields([4, 0x07064b50], [4, 0], [8, start + size], [4, 1])
    return [...this.#directory, end64, locator, end]
  }

  #write(bytes: Buffer): Buffer {
    this.#offset += bytes.length
    return bytes
  }

  #list(file: Written): void {
    this.#count++
    this.#directory.push(directoryHeader(file))
  }
}

function localHeader(file: Written, isLarge: boolean): Buffer {
  const name = Buffer.from(file.name)
  const extra = Buffer.concat([
    timeField(file.mtimeMs),
    // The actual sizes follow the file data.
    isLarge ? fields([2, 1], [2, 16], [8, 0], [8, 0]) : Buffer.alloc(0),
  ])
  const sizeBytes = isLarge ? MAX_U32 : file.sizeBytes
  const head = fields(
    [4, 0x04034b50],
    [2, isLarge ? VERSION_ZIP64 : VERSION],
    ...common(file, sizeBytes, sizeBytes),
    [2, name.length],
    [2, extra.length],
  )
  return Buffer.concat([head, name, extra])
}

function directoryHeader(file: Written): Buffer {
  const { sizeBytes, offset, mode } = file
  const name = Buffer.from(file.name)
  const large = [sizeBytes, sizeBytes, offset].filter((value) => value >= MAX_U32)
  const extra = Buffer.concat([
    timeField(file.mtimeMs),
    large.length === 0
      ? Buffer.alloc(0)
      : fields([2, 1], [2, 8 * large.length], ...large.map((value): Field => [8, value])),
  ])
  const size = Math.min(sizeBytes, MAX_U32)
  const head = fields(
    [4, 0x02014b50],
    [2, MADE_ON_UNIX | VERSION_ZIP64],
    [2, large.length === 0 ? VERSION : VERSION_ZIP64],
    ...common(file, size, size),
    [2, name.length],
    [2, extra.length],
    [2, 0],
    [2, 0],
    [2, 0],
    [4, mode * 0x10000 + (file.name.endsWith('/') ? DOS_DIRECTORY : 0)],
    [4, Math.min(offset, MAX_U32)],
  )
  return Buffer.concat([head, name, extra])
}

/** Returns the fields that a file's local header and central directory header have in common. */
function common({ flags, mtimeMs, crc }: Written, stored: number, original: number): Field[] {
  const at = new Date(mtimeMs)
  const year = Math.min(Math.max(at.getFullYear(), 1980), 2107)
  const time = (at.getHours() << 11) | (at.getMinutes() << 5) | (at.getSeconds() >> 1)
  const date = ((year - 1980) << 9) | ((at.getMonth() + 1) << 5) | at.getDate()
  return [
    [2, flags],
    [2, 0],
    [2, time],
    [2, date],
    [4, crc],
    [4, stored],
    [4, original],
  ]
}

/**
 * Returns the extra field with the modification time in UTC, because the header's own timestamp is
 * local time without a zone.
 */
function timeField(mtimeMs: number): Buffer {
  const seconds = Math.floor(mtimeMs / 1000)
  if (seconds < 0 || seconds > 0x7fff_ffff) return Buffer.alloc(0)
  return fields([2, 0x5455], [2, 5], [1, 1], [4, seconds])
}

type Field = readonly [bytes: 1 | 2 | 4 | 8, value: number]

/** Encodes a list of integer fields in little-endian byte order. */
function fields(...list: readonly Field[]): Buffer {
  const buffer = Buffer.alloc(list.reduce((sum, [bytes]) => sum + bytes, 0))
  let at = 0
  for (const [bytes, value] of list) {
    if (bytes === 8) buffer.writeBigUInt64LE(BigInt(value), at)
    else buffer.writeUIntLE(value, at, bytes)
    at += bytes
  }
  return buffer
}
