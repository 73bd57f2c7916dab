/** The times at which pictures and videos were taken. Only their metadata is read, and no pixel is decoded. */
import { type AbortOptions, DpsError, RoundRobinQueue, raceSignal } from '../../base/index.js'
import { type DecoderFiles, findLibrary } from './decoder-files.js'
import { DecoderProcess } from './decoder-process.js'
import type { DecoderJob } from './decoder-protocol.js'
import { formatOf, isVideo, type MediaFile, readRange } from './media-file.js'
import { PictureCache, type PictureCacheInit } from './picture-cache.js'

/** The number of bytes that are searched for EXIF at each end of a picture. */
const SEARCHED_BYTES = 256 * 1024
/** The largest segment of JPEG. */
const BLOCK_BYTES_MAX = 64 * 1024
const TIMEOUT_MS = 5_000
const MEMORY_BYTES = 160 * 2 ** 20
/** The record of a file without a time. Version 0.2.0 wrote an empty one, also for videos, so those are read again. */
const NO_TIME = '-'
/** An EXIF block begins with a header of TIFF in JPEG, HEIC, AVIF, PNG and WebP alike. Finding it is much faster than parsing them. */
const SIGNATURES = ['Exif\0\0II*\0', 'Exif\0\0MM\0*', 'II*\0\x08\0\0\0', 'MM\0*\0\0\0\x08']

/** Returns the first EXIF block. Later ones belong to embedded pictures. */
function exifBlockIn(bytes: Uint8Array<ArrayBuffer>): Uint8Array<ArrayBuffer> | undefined {
  const starts = SIGNATURES.flatMap((signature) => {
    const found = Buffer.from(bytes.buffer).indexOf(signature, 0, 'latin1')
    return found === -1 ? [] : found + signature.search(/II|MM/)
  })
  const start = Math.min(...starts)
  return starts.length === 0 ? undefined : bytes.slice(start, start + BLOCK_BYTES_MAX)
}

interface CaptureTimeOptions extends AbortOptions {
  /** Who asks. The files of different parties take turns. @default the node itself */
  party?: string | undefined
}

export class CaptureTimes {
  readonly #cache: PictureCache
  readonly #decoders: DecoderFiles
  /** Not the process of thumbnails: the order of a folder must not wait for them. */
  readonly #process: DecoderProcess
  readonly #parsing = new RoundRobinQueue()
  readonly #stopping = new AbortController()

  constructor(init: PictureCacheInit & { decoders: DecoderFiles }) {
    this.#cache = new PictureCache(init)
    this.#decoders = init.decoders
    this.#process = new DecoderProcess(init.decoders.script, TIMEOUT_MS)
  }

  async stop(): Promise<void> {
    const closing = this.#parsing.close()
    this.#stopping.abort(
      new DpsError('UNAVAILABLE', 'the node is stopping', { reason: 'NODE_STOPPING' }),
    )
    await closing
    await this.#process.end()
  }

  /** The results of earlier calls of {@link read}, in the order of `cids`. */
  async cached(cids: readonly string[]): Promise<(string | undefined)[]> {
    const records = await this.#cache.getMany('taken', cids)
    return records.map((record) => {
      const text = Buffer.from(record ?? []).toString()
      return text === NO_TIME ? '' : text || undefined
    })
  }

  /**
   * Reads the capture time of a file, and adds it to the cache.
   *
   * @returns a time like `2024-07-14T23:30:00` by the camera's clock, with `Z` if the file only has UTC, or '' if it has none
   * @throws UNAVAILABLE if the file can't be read now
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
    if (hasFailed && time === '') this.#cache.noteFailure('taken', cid, record)
    else await this.#cache.put('taken', cid, record)
    return time
  }

  /** The ways to find the time of this file, the cheapest first. */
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
    // The EXIF block of a motion photo may be between the picture and its video.
    if (format === 'bitmap') return
    const mediainfo = findLibrary(this.#decoders, 'mediainfo')
    if (mediainfo === undefined)
      throw new DpsError('UNAVAILABLE', 'the decoder mediainfo is missing')
    yield { type: 'container', sizeBytes, isVideo: isVideo(format), mediainfo }
  }

  /** A job that has begun is not aborted with its caller, because that would end the process. */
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
