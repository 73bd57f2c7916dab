/**
 * Thumbnails and previews of images and videos. They are generated on first request, one at a time,
 * and cached in the node's database under the file's CID.
 */
import {
  type AbortOptions,
  DpsError,
  freeMemory,
  RoundRobinQueue,
  raceSignal,
  withDeadline,
} from '../../base/index.js'
import { type DecoderFiles, type DecoderName, findLibrary } from './decoder-files.js'
import { decoderMemoryBytes } from './decoder-memory.js'
import { DecoderProcess, KEPT_BYTES_MAX } from './decoder-process.js'
import type { ThumbnailJob } from './decoder-protocol.js'
import { Ffmpeg, type FfmpegInit } from './ffmpeg.js'
import {
  type Demuxer,
  formatOf,
  isVideo,
  type MediaFile,
  type MediaFormat,
  readRange,
  SIGNATURE_BYTES,
} from './media-file.js'
import { PictureCache, type PictureCacheInit } from './picture-cache.js'
import { videoFrame } from './video-frame.js'

/** Maximum size, in bytes, of an image that gets a thumbnail. There is no limit for videos. */
export const PICTURE_BYTES_MAX = 40_000_000
/**
 * Length, in pixels, of the longest side. A thumbnail fills a tile on a 2x display, and a preview
 * fills the whole screen.
 */
const SIDES = { thumbnail: 480, preview: 2048 }
/** Minimum free memory for decoding. With less, not even an ordinary photo can be decoded. */
const MEMORY_BYTES_MIN = 160 * 2 ** 20
/** Memory limit for ffmpeg, which is enough for one frame of a 4K video. */
const FFMPEG_BYTES_MAX = 288 * 2 ** 20
/**
 * Time limit for decoding one file. A 48-megapixel HEIC takes 7 s on an idle server, and several
 * times as long on a small NAS.
 */
const TIMEOUT_MS = 50_000
/**
 * Time limit for reading an image. A slower read is abandoned and can be retried later, because
 * other images are waiting.
 */
const READ_MS = 10_000
/**
 * Placeholder for a thumbnail that can't be generated. After a decoding failure it is cached for a
 * while, so that the attempt is not repeated on every request.
 */
const NONE = new Uint8Array()

/** An image or video, whose data may be stored on other nodes. */
export interface Picture {
  /** Resolves when the image may enter the decoding queue. Until then, other images go first. */
  begin(): Promise<void>
  file: MediaFile
}

export interface ThumbnailsInit extends PictureCacheInit {
  decoders: DecoderFiles
  ffmpeg?: FfmpegInit
  /**
   * Returns the memory limit for decoding. Images that need more don't get a thumbnail.
   * @default {@link decoderMemoryBytes}
   */
  memoryBytes?: () => number
}

export interface ThumbnailOptions extends AbortOptions {
  /**
   * Which of the two sizes to return.
   * @default 'thumbnail'
   */
  size?: keyof typeof SIDES
  /**
   * The requester, for fair queueing: images of different requesters are processed in round-robin
   * order.
   */
  party?: string
  /**
   * Called with the name of a missing decoder, if that is the only reason why there is no
   * thumbnail.
   */
  onMissing?(decoder: DecoderName): void
  /**
   * Called and awaited after a thumbnail has been generated rather than served from the cache,
   * which means that the image has just been read. Its errors are ignored.
   */
  onMade?(): Promise<unknown>
}

type Decode = (side: number) => Promise<Uint8Array>

/**
 * Generates and caches thumbnails and previews, using a decoder process for images and ffmpeg for
 * videos.
 */
export class Thumbnails {
  readonly #init: ThumbnailsInit
  readonly #cache: PictureCache
  readonly #process: DecoderProcess
  readonly #ffmpeg: Ffmpeg
  readonly #making = new RoundRobinQueue()
  readonly #stopping = new AbortController()

  constructor(init: ThumbnailsInit) {
    this.#init = init
    this.#ffmpeg = new Ffmpeg(init.ffmpeg ?? {})
    this.#cache = new PictureCache(init)
    this.#process = new DecoderProcess(init.decoders.script, TIMEOUT_MS)
  }

  /** Cancels running and queued work, and terminates the decoder process. */
  async stop(): Promise<void> {
    const closing = this.#making.close()
    this.#stopping.abort(
      new DpsError('UNAVAILABLE', 'the node is stopping', { reason: 'NODE_STOPPING' }),
    )
    await closing
    await this.#process.kill()
  }

  /**
   * Returns the thumbnail of an image or video as a JPEG, or undefined if none can be generated.
   *
   * @param picture the source file, which is only read if the thumbnail is not cached
   * @throws UNAVAILABLE if it can't be generated right now, but a retry may succeed
   */
  async get(
    cid: string,
    picture: Picture,
    options: ThumbnailOptions = {},
  ): Promise<Uint8Array | undefined> {
    const { onMade, ...making } = options
    const known = await this.#cache.get(options.size ?? 'thumbnail', cid)
    const bytes = known ?? (await raceSignal(this.#make(cid, picture, making), options.signal))
    if (known === undefined && bytes.byteLength > 0) await onMade?.().catch(() => {})
    return bytes.byteLength === 0 ? undefined : bytes
  }

  async #make(cid: string, picture: Picture, options: ThumbnailOptions): Promise<Uint8Array> {
    const { size = 'thumbnail', party = '', onMissing, ...reading } = options
    await picture.begin()
    // This read happens outside the queue, so that a file on an offline node doesn't block others.
    const head = await readRange(picture.file, { ...reading, offset: 0, length: SIGNATURE_BYTES })
    const format = formatOf(head)
    if (format === undefined || format === 'avif') return NONE
    const decode = await this.#decoderOf(format, picture.file)
    if (typeof decode === 'string') {
      onMissing?.(decode)
      return NONE
    }
    return await this.#making.run(party, async () => {
      // While this request was queued, another may have generated the thumbnail, or the browser may
      // have disconnected.
      options.signal?.throwIfAborted()
      const known = await this.#cache.get(size, cid)
      if (known !== undefined) return known
      const made = await decode(SIDES[size])
      if (made.length === 0) this.#cache.recordFailure(size, cid)
      else await this.#cache.put(size, cid, made)
      return made
    })
  }

  /**
   * Returns the function that decodes a file of this format, or the name of the required decoder if
   * it is not installed.
   */
  async #decoderOf(format: MediaFormat, file: MediaFile): Promise<Decode | DecoderName> {
    if (isVideo(format)) {
      const ffmpeg = await this.#ffmpeg.command(this.#stopping)
      if (typeof ffmpeg === 'string') return ffmpeg
      return (side) => this.#decodeVideo(file, { side, ffmpeg, demuxer: format })
    }
    const libvips = findLibrary(this.#init.decoders, 'libvips')
    if (libvips === undefined) return 'libvips'
    if (format !== 'heic') return (side) => this.#decodePicture(file, { side, libvips })
    const libheif = findLibrary(this.#init.decoders, 'libheif')
    return libheif ? (side) => this.#decodePicture(file, { side, libvips, libheif }) : 'libheif'
  }

  async #decodePicture(
    file: MediaFile,
    job: Omit<ThumbnailJob, 'type' | 'bytes'>,
  ): Promise<Uint8Array> {
    if (file.sizeBytes > PICTURE_BYTES_MAX) return NONE
    const { signal } = this.#stopping
    const memoryBytes = this.#memoryBytes()
    const read = (signal: AbortSignal) =>
      readRange(file, { offset: 0, length: file.sizeBytes, signal })
    const bytes = await withDeadline(READ_MS, 'reading the picture', read, { signal })
    const attempt = async () => {
      const made = await this.#process.run(
        { ...job, type: 'thumbnail', bytes },
        { memoryBytes, signal },
      )
      // A library that has run out of memory may not have freed all of it.
      if (made?.length === 0) await this.#process.kill()
      return made
    }
    const isReused = this.#process.isRunning
    const made = await attempt()
    // Retry in a fresh process, because earlier images may have fragmented the memory that this one
    // needs.
    const retried = isReused && made?.length === 0 ? await attempt() : made
    freeMemory(bytes)
    return retried ?? NONE
  }

  async #decodeVideo(
    file: MediaFile,
    job: { side: number; ffmpeg: string[]; demuxer: Demuxer },
  ): Promise<Uint8Array> {
    // Keep the idle image decoder running, because folders mix photos and videos, unless ffmpeg
    // needs its memory.
    if (this.#memoryBytes() < FFMPEG_BYTES_MAX + KEPT_BYTES_MAX) await this.#process.kill()
    const memoryBytes = Math.min(FFMPEG_BYTES_MAX, this.#memoryBytes())
    return await videoFrame({ ...job, file, memoryBytes, timeoutMs: TIMEOUT_MS }, this.#stopping)
  }

  /**
   * Returns the memory, in bytes, that is available for decoding.
   * @throws UNAVAILABLE if it is below the minimum
   */
  #memoryBytes(): number {
    const bytes = (this.#init.memoryBytes ?? decoderMemoryBytes)()
    if (bytes >= MEMORY_BYTES_MIN) return bytes
    throw new DpsError('UNAVAILABLE', 'not enough free memory on this machine to create a preview')
  }
}
