/** Converts the various kinds of upload source into a stream of byte arrays. */
import { Readable } from 'node:stream'
import { DpsError } from '../base/index.js'

/**
 * The data that `put` and `publish` store. It can be any of these:
 *
 * - bytes: a `Buffer`, any other typed array, an `ArrayBuffer` or a `Blob`
 * - `{ text }`: a string, stored as UTF-8
 * - a Node.js stream, a web stream, or any other iterable of bytes or strings
 * - `{ path }`: a local file or folder. The node reads a folder itself, so for a folder it must be
 *   running on this machine
 *
 * A bare string is rejected because it could be either text or a path. Bytes must not be modified
 * until the call has finished, but a generator may reuse its buffer. A stream or generator can be
 * used for only one call, so create a new one to retry.
 */
export type UploadSource =
  | ArrayBufferView
  | ArrayBuffer
  | Blob
  | { text: string }
  | ReadableStream<Uint8Array>
  | AsyncIterable<Uint8Array | string>
  | (Iterable<Uint8Array | string> & object)
  | { path: string | URL }

const PIECE_BYTES = 1024 * 1024

/**
 * The streams and iterators that have already been used as an upload source. They are rejected the
 * second time, because only their remaining data would be uploaded.
 */
const taken = new WeakSet<object>()

interface OpenedBytes {
  bytes: AsyncIterable<Uint8Array>
  /** The total size in bytes, or undefined for a stream. */
  sizeBytes?: number
  name?: string
  attributes?: { mode?: number; mtimeNs: bigint }
  folder?: undefined
}

type OpenedFolder = { [K in Exclude<keyof OpenedBytes, 'folder' | 'name'>]?: undefined } & {
  /** The folder's name as the caller gave it. If that is a symlink, `folder.path` is its target. */
  name: string
  folder: { path: string; dev: string; ino: string }
}

/**
 * Opens an upload source as either a byte stream or a reference to a local folder.
 *
 * @throws INVALID_ARGUMENT if `source` is not a supported kind of source, and any file system error
 */
export async function openSource(source: UploadSource): Promise<OpenedBytes | OpenedFolder> {
  if (typeof source === 'object' && source !== null) {
    if (source instanceof ArrayBuffer) return ofBytes(new Uint8Array(source))
    if (ArrayBuffer.isView(source))
      return ofBytes(new Uint8Array(source.buffer, source.byteOffset, source.byteLength))
    // Check for an iterable before checking for `path`, because file streams also have a `path`
    // property.
    if (Symbol.asyncIterator in source || Symbol.iterator in source) return ofStream(source)
    if (source instanceof Blob) return { ...ofStream(source.stream()), sizeBytes: source.size }
    if ('text' in source && typeof source.text === 'string')
      return ofBytes(Buffer.from(source.text))
    if ('path' in source) return (await import('./local-files.js')).openLocal(source.path)
  }
  throw new DpsError('INVALID_ARGUMENT', 'the source must be bytes, a stream, { text } or { path }')
}

function ofBytes(bytes: Uint8Array): OpenedBytes {
  async function* pieces() {
    for (let at = 0; at < bytes.length; at += PIECE_BYTES)
      yield bytes.subarray(at, at + PIECE_BYTES)
  }
  return { bytes: pieces(), sizeBytes: bytes.length }
}

/**
 * Checks whether a stream has ended or has lost data in flowing mode. Data that the caller consumed
 * with `read()`, such as a header, was skipped deliberately and doesn't count.
 */
function hasFlowed(stream: Readable): boolean {
  const flows = stream.readableFlowing === true || stream.listenerCount('data') > 0
  return stream.readableEnded || (stream.readableDidRead && flows)
}

function ofStream(stream: AsyncIterable<unknown> | Iterable<unknown>): OpenedBytes {
  const isOfNode = stream instanceof Readable
  const isRead = isOfNode ? hasFlowed(stream) : Readable.isDisturbed(stream as Readable)
  // Uploading a consumed stream would replace the file with an empty or truncated one.
  if (isRead || taken.has(stream))
    throw new DpsError('INVALID_ARGUMENT', 'the stream has already been read')
  if ('next' in stream || 'pipe' in stream) taken.add(stream)
  // Until the first read, a stream with a `data` listener would lose data, and an unhandled error
  // would crash the process. The loop below rethrows such an error.
  if (isOfNode) stream.pause().on('error', () => {})
  async function* pieces() {
    for await (const piece of stream) {
      // Copy the piece, because the source may reuse its buffer while the piece is waiting to be
      // sent.
      if (piece instanceof Uint8Array || typeof piece === 'string') yield Buffer.from(piece)
      else throw new DpsError('INVALID_ARGUMENT', 'a stream must yield bytes or strings')
    }
  }
  return { bytes: pieces() }
}
