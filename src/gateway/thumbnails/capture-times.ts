/**
 * Determines when photos and videos were taken. Only their metadata is read; no pixels are decoded.
 */
import { type AbortOptions, DpsError, RoundRobinQueue, raceSignal } from '../../base/index.js'
import { type DecoderFiles, findLibrary } from './decoder-files.js'
import { DecoderProcess } from './decoder-process.js'
import type { DecoderJob } from './decoder-protocol.js'
import { formatOf, isVideo, type MediaFile, readRange } from './media-file.js'
import { PictureCache, type PictureCacheInit } from './picture-cache.js'

/** Number of bytes at each end of an image that are searched for EXIF data. */
const SEARCHED_BYTES = 256 * 1024
/** Maximum size, in bytes, of an EXIF block. It equals the size limit of a JPEG segment. */
const BLOCK_BYTES_MAX = 64 * 1024
const TIMEOUT_MS = 5_000
const MEMORY_BYTES = 160 * 2 ** 20
/**
 * Cache record for a file without a capture time. Version 0.2.0 wrote an empty record instead, even
 * for videos, so files with an empty record are read again.
 */
const NO_TIME = '-'
/**
 * Byte patterns that mark an EXIF block. It starts with a TIFF header in JPEG, HEIC, AVIF, PNG and
 * WebP alike, and searching for that is much faster than parsing these formats.
 */
const SIGNATURES = ['Exif\0\0II*\0', 'Exif\0\0MM\0*', 'II*\0\x08\0\0\0', 'MM\0*\0\0\0\x08']

/** Returns the first EXIF block in the data. Later blocks belong to embedded images. */
function exifBlockIn(bytes: Uint8Array<ArrayBuffer>): Uint8Array<ArrayBuffer> | undefined {
  const starts = SIGNATURES.flatMap((signature) => {
    const found = Buffer.from(bytes.buffer).indexOf(signature, 0, 'latin1')
    return found === -1 ? [] : found + signature.search(/II|MM/)
  })
  const start = Math.min(...starts)
  return starts.length === 0 ? undefined : bytes.slice(start, start + BLOCK_BYTES_MAX)
}

interface CaptureTimeOptions extends AbortOptions {
  /**
   * The requester, for fair queueing: files of different requesters are processed in round-robin
   * order.
   * @default the node itself
   */
  party?: string | undefined
}

/** Reads the capture times of photos and videos in a decoder process, and caches them by CID. */
export class CaptureTimes {
  readonly #cache: PictureCache
  readonly #decoders: DecoderFiles
  /**
   * The decoder process. It is separate from the thumbnail decoder, so that sorting a folder by
   * capture time doesn't wait for thumbnails.
   */
  readonly #process: DecoderProcess
  readonly #parsing = new RoundRobinQueue()
  readonly #stopping = new AbortController()

  constructor(init: PictureCacheInit & { decoders: DecoderFiles }) {
    this.#cache = new PictureCache(init)
    this.#decoders = init.decoders
    this.#process = new DecoderProcess(init.decoders.script, TIMEOUT_MS)
  }

  /** Cancels running and queued jobs, and terminates the decoder process. */
  async stop(): Promise<void> {
    const closing = this.#parsing.close()
    this.#stopping.abort(
      new DpsError('UNAVAILABLE', 'the node is stopping', { reason: 'NODE_STOPPING' }),
    )
    await closing
    await this.#process.kill()
  }

  /**
   * Returns the cached results of {@link read}, in the order of `cids`. Files that are not cached
   * yield undefined.
   */
  async cached(cids: readonly string[]): Promise<(string | undefined)[]> {
    const records = await this.#cache.getMany('taken', cids)
    return records.map((record) => {
      const text = Buffer.from(record ?? []).toString()
      return text === NO_TIME ? '' : text || undefined
    })
  }

  /**
   * Reads the capture time of a file and caches it.
   *
   * @returns the camera's local time, such as `2024-07-14T23:30:00`, with a `Z` suffix if the file
   *   only records UTC, or '' if it has no time
   * @throws UNAVAILABLE if the file can't be read right now
   */
  async read(cid: string, file: MediaFile, options: CaptureTimeOptions = {}): Promise<string> {
    let time = ''
    let hasFailed = false
    for await (const job of this.#jobsFor(file, options)) {
      const result = await this.#run(job, file, options)
      hasFailed ||= result === undefined
      time = Buffer.from(result ?? []).toString()
      if (time !== '') break
    }
    const record = Buffer.from(time || NO_TIME)
    if (hasFailed && time === '') this.#cache.recordFailure('taken', cid, record)
    else await this.#cache.put('taken', cid, record)
    return time
  }

  /** Yields the decoder jobs that may find the capture time of a file, cheapest first. */
  async *#jobsFor(file: MediaFile, options: AbortOptions): AsyncGenerator<DecoderJob> {
    const { sizeBytes } = file
    const readAt = (offset: number) =>
      readRange(file, { ...options, offset, length: SEARCHED_BYTES })
    const head = await readAt(0)
    const format = formatOf(head)
    if (format === undefined) return
    if (!isVideo(format)) {
      for (const offset of new Set([0, Math.max(0, sizeBytes - SEARCHED_BYTES)])) {
        const bytes = exifBlockIn(offset === 0 ? head : await readAt(offset))
        if (bytes !== undefined) yield { type: 'exif', bytes }
      }
    }
    // In a motion photo, the EXIF block may be located between the image and its video.
    if (format === 'bitmap') return
    const mediainfo = findLibrary(this.#decoders, 'mediainfo')
    if (mediainfo === undefined)
      throw new DpsError('UNAVAILABLE', 'the mediainfo decoder is missing')
    yield { type: 'container', sizeBytes, isVideo: isVideo(format), mediainfo }
  }

  /**
   * Queues a decoder job. Once started, the job keeps running even if the caller aborts, because
   * aborting it would kill the decoder process.
   */
  #run(job: DecoderJob, file: MediaFile, { signal, party = '' }: CaptureTimeOptions) {
    const running = this.#parsing.run(party, () => {
      signal?.throwIfAborted()
      return this.#process.run(job, {
        file,
        memoryBytes: MEMORY_BYTES,
        signal: this.#stopping.signal,
      })
    })
    return raceSignal(running, signal)
  }
}
