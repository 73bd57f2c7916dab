/** A picture or video that is read in parts. Its kind comes from its bytes, because caches know only its CID. */
import type { AbortOptions } from '../../base/index.js'
import type { ByteRange } from '../http/ranges.js'

export interface MediaFile {
  readonly sizeBytes: number
  stream(range: ByteRange & AbortOptions): AsyncIterable<Uint8Array>
}

/** The range ends early where the file ends. */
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

/** The names of ffmpeg. `mov` includes MP4 and 3GP, and `matroska` includes WebM. */
export type Demuxer = 'mov' | 'matroska' | 'avi'

/** {@link containerOf} needs so many of the first bytes. */
export const SIGNATURE_BYTES = 12

export function containerOf(head: Uint8Array): 'heic' | Demuxer | undefined {
  const text = Buffer.from(head.subarray(0, SIGNATURE_BYTES)).toString('latin1')
  if (/^.{4}ftyp(hei[cxms]|hev[cx]|mif1|msf1)/s.test(text)) return 'heic'
  if (/^.{4}(ftyp(?!avi[fs])|moov|mdat|wide)/s.test(text)) return 'mov'
  if (text.startsWith('\x1a\x45\xdf\xa3')) return 'matroska'
  return /^RIFF.{4}AVI /s.test(text) ? 'avi' : undefined
}
