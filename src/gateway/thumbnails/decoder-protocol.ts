/** The messages between the node and its decoder process. */
import type { ByteRange } from '../http/ranges.js'

/** A job that renders a JPEG thumbnail of at most `side` by `side` pixels. */
export interface ThumbnailJob {
  type: 'thumbnail'
  bytes: Uint8Array
  side: number
  /** The path of `vips-node.js`. */
  libvips: string
  /** The path of `libheif.js`. It is set if and only if the image is HEIC. */
  libheif?: string
}

/** A job that reads the tags of an image or sidecar. */
export interface TagsJob {
  type: 'tags'
  head: Uint8Array
  /** The end of the file. It is only sent after `head` alone has yielded no time. */
  tail?: Uint8Array
  sizeBytes: number
  /** The path of `exif-reader.js`. */
  exifreader: string
}

/** What a file records about how it was taken. An unknown value is ''. */
export interface Capture {
  /**
   * The camera's local time, such as `2024-07-14T23:30:00`, with a `Z` suffix if the file only
   * records UTC.
   */
  time: string
  camera: string
}

/** A job for the decoder process. All jobs other than `thumbnail` return a {@link Capture} as JSON. */
export type DecoderJob =
  | ThumbnailJob
  | TagsJob
  /** Parses a JSON file from Google Takeout. */
  | { type: 'takeout'; bytes: Uint8Array }
  /**
   * Parses a media container, for which the decoder requests the byte ranges that it needs.
   * `mediainfo` is the path of the WebAssembly module.
   */
  | { type: 'container'; sizeBytes: number; isVideo: boolean; mediainfo: string }

export type DecoderRequest =
  | { type: 'job'; job: DecoderJob; timeoutMs: number }
  | { type: 'range'; bytes: Uint8Array }

export type DecoderResponse =
  /**
   * In a result, `bytes` is empty if the file is corrupt or doesn't contain the requested
   * information.
   */
  { type: 'result'; bytes: Uint8Array; residentBytes: number } | { type: 'read'; range: ByteRange }
