/**
 * Determines when photos and videos were taken. Only their metadata is read; no pixels are decoded.
 */
import { type AbortOptions, DpsError, RoundRobinQueue, raceSignal } from '../../base/index.js'
import { type DecoderFiles, findLibrary } from './decoder-files.js'
import { DecoderProcess } from './decoder-process.js'
import type { Capture, DecoderJob } from './decoder-protocol.js'
import { formatOf, isVideo, type MediaFile, readRange } from './media-file.js'
import { PictureCache, type PictureCacheInit } from './picture-cache.js'

/** Number of bytes at each end of an image that are searched for tags. */
const SEARCHED_BYTES = 256 * 1024
const TIMEOUT_MS = 5_000
const MEMORY_BYTES = 160 * 2 ** 20
/** Cache record for a file without a capture time. */
const NO_TIME = '--'
/**
 * The records that 0.2.0 and 0.3.0 wrote for a file without a capture time. Those versions knew
 * fewer formats, so such files are read again.
 */
const OUTDATED = ['', '-']
/** The magic bytes of videos that get no thumbnail: AVCHD, MPEG program streams and WMV. */
// biome-ignore lint/suspicious/noControlCharactersInRegex: the signatures contain them
const OLDER_VIDEO = /^(.{4}G.{191}G|\0\0\x01\xba|0&\xb2u)/s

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
      if (OUTDATED.includes(text)) return undefined
      return text === NO_TIME ? '' : text
    })
  }

  /** Checks whether a file's time is '' only because the decoder failed, so that it may change. */
  hasFailed(cid: string): boolean {
    return this.#cache.hasFailed('taken', cid)
  }

  /**
   * Reads the capture time of a photo, video or sidecar, and caches it.
   *
   * @returns the time as in {@link Capture}
   * @throws UNAVAILABLE if the file can't be read right now
   */
  async read(cid: string, file: MediaFile, options: CaptureTimeOptions = {}): Promise<string> {
    const { time, hasFailed } = await this.#capture(file, options)
    const record = Buffer.from(time || NO_TIME)
    if (hasFailed && time === '') this.#cache.recordFailure('taken', cid, record)
    else await this.#cache.put('taken', cid, record)
    return time
  }

  /**
   * Reads the name of the camera that took a photo or video, or '' if the file doesn't record it.
   * The name is not cached, because it is only needed for one file at a time.
   */
  async camera(file: MediaFile, options: CaptureTimeOptions = {}): Promise<string> {
    return (await this.#capture(file, options)).camera
  }

  async #capture(file: MediaFile, options: CaptureTimeOptions) {
    const found = { time: '', camera: '', hasFailed: false }
    for await (const job of this.#jobsFor(file, options)) {
      const result = await this.#run(job, file, options)
      found.hasFailed ||= result === undefined
      if (!result?.length) continue
      const { time, camera }: Capture = JSON.parse(Buffer.from(result).toString())
      found.camera ||= camera
      if (time !== '') return { ...found, time }
    }
    return found
  }

  /** Yields the decoder jobs that may find the capture time of a file, cheapest first. */
  async *#jobsFor(file: MediaFile, options: AbortOptions): AsyncGenerator<DecoderJob> {
    const { sizeBytes } = file
    const readAt = (offset: number) =>
      readRange(file, { ...options, offset, length: SEARCHED_BYTES })
    const head = await readAt(0)
    const start = Buffer.from(head.subarray(0, 200)).toString('latin1')
    if (/^\s*\{/.test(start)) {
      if (sizeBytes <= SEARCHED_BYTES) yield { type: 'takeout', bytes: head }
      return
    }
    const format = formatOf(head)
    const isMoving = format === undefined ? OLDER_VIDEO.test(start) : isVideo(format)
    if (!isMoving) {
      const job = { type: 'tags', head, sizeBytes, exifreader: this.#find('exifreader') } as const
      yield job
      if (sizeBytes > SEARCHED_BYTES)
        yield { ...job, tail: await readAt(sizeBytes - SEARCHED_BYTES) }
    }
    // In a motion photo, the EXIF block may be located between the image and its video.
    if (isMoving || format === 'heic' || format === 'avif')
      yield { type: 'container', sizeBytes, isVideo: isMoving, mediainfo: this.#find('mediainfo') }
  }

  #find(library: 'exifreader' | 'mediainfo'): string {
    const path = findLibrary(this.#decoders, library)
    if (path !== undefined) return path
    throw new DpsError('UNAVAILABLE', `the ${library} decoder is missing`)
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
