/**
 * Streams a video in the order that ffmpeg needs when it reads from a pipe, which is its only
 * connection to the world outside the sandbox. Phones write the index of an MP4 or QuickTime file
 * after the media data, so it is moved to the front, as `qt-faststart` does. The box layout is
 * specified in ISO/IEC 14496-12.
 */
import type { AbortOptions } from '../../base/index.js'
import type { ByteRange } from '../http/ranges.js'
import { type Demuxer, type MediaFile, readRange } from './media-file.js'

/** Maximum size of an index, in bytes. It is enough for a video that is several hours long. */
const INDEX_BYTES_MAX = 32 * 2 ** 20
/** Maximum number of bytes of the file, besides a moved index, in which to find the first frame. */
const READ_BYTES_MAX = 64 * 2 ** 20
/** Size of each read, in bytes. ffmpeg exits once it has a frame, so reading far ahead is wasted. */
const PIECE_BYTES = 2 ** 20
/** Maximum number of top-level boxes to read in search of the index. Real files have a handful. */
const BOXES_MAX = 32
const HEADER_BYTES_MAX = 16
/** The boxes that lead from the index to a track's chunk offsets. */
const TABLE_PATH = ['moov', 'trak', 'mdia', 'minf', 'stbl']

interface Box extends ByteRange {
  type: string
  headerBytes: number
}

/** Yields the beginning of a video, with its index before the media data. */
export async function* streamableVideo(
  file: MediaFile,
  demuxer: Demuxer,
  options: AbortOptions,
): AsyncGenerator<Uint8Array> {
  async function* pieces(from: number, to: number) {
    const end = Math.min(to, READ_BYTES_MAX)
    for (let offset = from; offset < end; offset += PIECE_BYTES) {
      const length = Math.min(PIECE_BYTES, end - offset)
      yield await readRange(file, { ...options, offset, length })
    }
  }
  const late = demuxer === 'mov' ? await findLateIndex(file, options) : undefined
  if (late === undefined) return yield* pieces(0, file.sizeBytes)
  const { data, index } = late
  if (index.length > INDEX_BYTES_MAX) return
  const { offset, length } = index
  const moved = Buffer.from((await readRange(file, { ...options, offset, length })).buffer)
  shiftChunkOffsets(moved, TABLE_PATH, length)
  yield* pieces(0, data.offset)
  yield moved
  yield* pieces(data.offset, index.offset)
}

/** Returns the index and the first box of media data, unless the index comes first or is missing. */
async function findLateIndex(file: MediaFile, options: AbortOptions) {
  let data: Box | undefined
  for (let offset = 0, count = 0; count < BOXES_MAX; count++) {
    const header = await readRange(file, { ...options, offset, length: HEADER_BYTES_MAX })
    const box = parseBox(Buffer.from(header.buffer), offset, file.sizeBytes)
    if (box === undefined) break
    if (box.type === 'moov') return data && { data, index: box }
    if (box.type === 'mdat') data ??= box
    offset += box.length
  }
  return undefined
}

/** Parses the header of the box at `offset`. Returns undefined unless the box ends by `end`. */
function parseBox(header: Buffer, offset: number, end: number): Box | undefined {
  if (header.length < 8) return undefined
  const short = header.readUInt32BE(0)
  // A length of 1 means that a 64-bit length follows, and 0 that the box extends to the end.
  const headerBytes = short === 1 ? 16 : 8
  if (header.length < headerBytes) return undefined
  const length = short === 1 ? Number(header.readBigUInt64BE(8)) : short || end - offset
  if (length < headerBytes || offset + length > end) return undefined
  return { type: header.toString('latin1', 4, 8), offset, length, headerBytes }
}

/** Adds `shift` to each entry of the chunk offset tables in the boxes that `path` leads to. */
function shiftChunkOffsets(boxes: Buffer, path: readonly string[], shift: number): void {
  for (let offset = 0; ; ) {
    const box = parseBox(boxes.subarray(offset), offset, boxes.length)
    if (box === undefined) return
    const body = boxes.subarray(offset + box.headerBytes, offset + box.length)
    offset += box.length
    if (box.type === path[0]) shiftChunkOffsets(body, path.slice(1), shift)
    // The entries follow the table's version, flags and count. An offset that would overflow lies
    // far beyond what is streamed.
    else if (box.type === 'stco') {
      for (let at = 8; at + 4 <= body.length; at += 4)
        body.writeUInt32BE(Math.min(body.readUInt32BE(at) + shift, 2 ** 32 - 1), at)
    } else if (box.type === 'co64') {
      for (let at = 8; at + 8 <= body.length; at += 8)
        body.writeBigUInt64BE(BigInt.asUintN(64, body.readBigUInt64BE(at) + BigInt(shift)), at)
    }
  }
}
