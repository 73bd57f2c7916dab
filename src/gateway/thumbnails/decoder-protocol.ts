/** The messages between the node and its decoder process. */
import type { ByteRange } from '../http/ranges.js'

/** Makes a JPEG that fits into a square of `side` pixels. */
export interface ThumbnailJob {
  type: 'thumbnail'
  bytes: Uint8Array
  side: number
  /** The path of `vips-node.js`. */
  libvips: string
  /** The path of `libheif.js`. Set if, and only if, the picture is HEIC. */
  libheif?: string
}

/** The result of the other jobs is a capture time as text. */
export type DecoderJob =
  | ThumbnailJob
  /** `bytes` begins with a TIFF header. */
  | { type: 'exif'; bytes: Uint8Array }
  /** The decoder requests the ranges of the file that it needs. `mediainfo` is the path of the WebAssembly module. */
  | { type: 'container'; sizeBytes: number; isVideo: boolean; mediainfo: string }

export type DecoderRequest =
  | { type: 'job'; job: DecoderJob; timeoutMs: number }
  | { type: 'range'; bytes: Uint8Array }

export type DecoderResponse =
  /** `bytes` is empty if the file is damaged, or doesn't contain what the job looks for. */
  { type: 'result'; bytes: Uint8Array; residentBytes: number } | { type: 'read'; range: ByteRange }
