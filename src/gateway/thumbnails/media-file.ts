/**
 * Ranged reads and format detection for images and videos. The format is detected from the data
 * rather than the name, because caches identify a file only by its CID.
 */
import type { AbortOptions } from '../../base/index.js'
import type { ByteRange } from '../http/ranges.js'

export interface MediaFile {
  readonly sizeBytes: number
  stream(range: ByteRange & AbortOptions): AsyncIterable<Uint8Array>
}

/** Reads a byte range into one buffer. The range is truncated at the end of the file. */
export async function readRange(
  file: MediaFile,
  range: ByteRange & AbortOptions,
): Promise<Uint8Array<ArrayBuffer>> {
  const bytes = new Uint8Array(Math.min(range.length, file.sizeBytes - range.offset))
  if (bytes.length === 0) return bytes
  let filled = 0
  for await (const piece of file.stream({ ...range, length: bytes.length })) {
    bytes.set(piece, filled)
    filled += piece.byteLength
  }
  return bytes
}

/** The name of an ffmpeg demuxer. `mov` includes MP4 and 3GP, and `matroska` includes WebM. */
export type Demuxer = 'mov' | 'matroska' | 'avi'

/**
 * A supported image or video format. `bitmap` stands for the formats that libvips reads: JPEG, PNG,
 * WebP and GIF.
 */
export type MediaFormat = 'bitmap' | 'heic' | 'avif' | Demuxer

/** The magic bytes of each format. The first match wins. */
const SIGNATURES: [MediaFormat, RegExp][] = [
  ['bitmap', /^(\xff\xd8|\x89PNG|RIFF.{4}WEBP|GIF8)/s],
  ['heic', /^.{4}ftyp(hei[cxms]|hev[cx]|mif1|msf1)/s],
  ['avif', /^.{4}ftypavi[fs]/s],
  ['mov', /^.{4}(ftyp|moov|mdat|wide)/s],
  // biome-ignore lint/suspicious/noControlCharactersInRegex: the signature begins with one
  ['matroska', /^\x1a\x45\xdf\xa3/],
  ['avi', /^RIFF.{4}AVI /s],
]

/** The number of bytes at the start of a file that {@link formatOf} needs. */
export const SIGNATURE_BYTES = 12

/**
 * Detects the format of a file from its first bytes. Returns undefined if it is not a supported
 * image or video.
 */
export function formatOf(head: Uint8Array): MediaFormat | undefined {
  const text = Buffer.from(head.subarray(0, SIGNATURE_BYTES)).toString('latin1')
  return SIGNATURES.find(([, signature]) => signature.test(text))?.[0]
}

/** Checks whether a format is a video container. */
export function isVideo(format: MediaFormat): format is Demuxer {
  return format === 'mov' || format === 'matroska' || format === 'avi'
}
