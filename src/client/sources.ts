/** Turns whatever a program wants to store into pieces of bytes. */
import { Readable } from 'node:stream'
import { DpsError } from '../base/index.js'

/**
 * What `put` and `publish` store:
 *
 * - bytes: a `Buffer`, any other typed array, an `ArrayBuffer` or a `Blob`
 * - `{ text }`, as UTF-8
 * - a stream of Node.js or the web, or any other iterable of bytes or strings
 * - `{ path }`: a file or folder of this machine. The node reads a folder itself, so it must run on this machine
 *
 * A bare string is refused, because it could be a text or a path. Bytes must not change until the call has ended, but a
 * generator may reuse its buffer. A stream or a generator serves one call: to try again, make a new one.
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

/** Streams and iterators that a call has taken. They would give another call only their rest. */
const taken = new WeakSet<object>()

interface OpenedBytes {
  bytes: AsyncIterable<Uint8Array>
  /** Undefined for a stream. */
  sizeBytes?: number
  name?: string
  attributes?: { mode?: number; mtimeNs: bigint }
  folder?: undefined
}

type OpenedFolder = { [K in Exclude<keyof OpenedBytes, 'folder' | 'name'>]?: undefined } & {
  /** As the caller has named it. `folder.path` is the target of a symlink. */
  name: string
  folder: { path: string; dev: string; ino: string }
}

/** @throws INVALID_ARGUMENT for what is no source, and the errors of the file system */
export async function openSource(source: UploadSource): Promise<OpenedBytes | OpenedFolder> {
  if (typeof source === 'object' && source !== null) {
    if (source instanceof ArrayBuffer) return ofBytes(new Uint8Array(source))
    if (ArrayBuffer.isView(source))
      return ofBytes(new Uint8Array(source.buffer, source.byteOffset, source.byteLength))
    // Before `path`, which the stream of a file has too.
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

/** Bytes that the caller took with `read()`, such as a header, are left out on purpose. Those that flowed away are not. */
function hasFlowed(stream: Readable): boolean {
  const flows = stream.readableFlowing === true || stream.listenerCount('data') > 0
  return stream.readableEnded || (stream.readableDidRead && flows)
}

function ofStream(stream: AsyncIterable<unknown> | Iterable<unknown>): OpenedBytes {
  const isOfNode = stream instanceof Readable
  const isRead = isOfNode ? hasFlowed(stream) : Readable.isDisturbed(stream as Readable)
  // It would replace a file with an empty one, or with its own end.
  if (isRead || taken.has(stream))
    throw new DpsError('INVALID_ARGUMENT', 'the stream was read already')
  if ('next' in stream || 'pipe' in stream) taken.add(stream)
  // Before the first read, a stream with a `data` listener would lose bytes, and an error would end the process. The
  // loop below throws that error.
  if (isOfNode) stream.pause().on('error', () => {})
  async function* pieces() {
    for await (const piece of stream) {
      // The source may fill the same buffer again while this piece waits to be sent.
      if (piece instanceof Uint8Array || typeof piece === 'string') yield Buffer.from(piece)
      else throw new DpsError('INVALID_ARGUMENT', 'a stream must yield bytes or strings')
    }
  }
  return { bytes: pieces() }
}
