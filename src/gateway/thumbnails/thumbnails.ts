/**
 * Thumbnails and previews of pictures and videos. They are made when somebody first looks at them, one at a time,
 * and kept in the node's database by the CID of the file.
 */
import {
  type AbortOptions,
  DpsError,
  freeMemory,
  RoundRobinQueue,
  raceSignal,
} from '../../base/index.js'
import { type DecoderFiles, type DecoderName, findFfmpeg, findLibrary } from './decoder-files.js'
import { decoderMemoryBytes } from './decoder-memory.js'
import { DecoderProcess, KEPT_BYTES_MAX } from './decoder-process.js'
import type { ThumbnailJob } from './decoder-protocol.js'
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

/** Larger pictures get none. Videos may have any size. */
export const PICTURE_BYTES_MAX = 40_000_000
/** The longest side: for a tile on a screen with two pixels per point, and for the whole screen. */
const SIDES = { thumbnail: 480, preview: 2048 }
/** With less free memory, not even an ordinary photo can be decoded. */
const MEMORY_BYTES_MIN = 160 * 2 ** 20
/** Enough for a frame of a video in 4K. */
const FFMPEG_BYTES_MAX = 288 * 2 ** 20
/** A HEIC of 48 megapixels takes 7 s on an idle server, and several times as long on a small NAS. */
const TIMEOUT_MS = 50_000
/** A picture whose bytes arrive more slowly is tried again later, because others wait. */
const READ_MS = 10_000
/** Kept in place of a thumbnail that can't be made, so that nobody tries again. */
const NONE = new Uint8Array()

/** A picture or video that may be on other nodes. */
export interface Picture {
  /** Resolves when the picture may enter the queue. Until then, other pictures come first. */
  begin(): Promise<void>
  file: MediaFile
}

export interface ThumbnailsInit extends PictureCacheInit {
  decoders: DecoderFiles
  /** Pictures that need more memory than this get no thumbnail. @default {@link decoderMemoryBytes} */
  memoryBytes?: () => number
}

export interface ThumbnailOptions extends AbortOptions {
  /** @default 'thumbnail' */
  size?: keyof typeof SIDES
  /** Who asks. The pictures of different parties take turns. */
  party?: string
  /** Called if there is no thumbnail only because this decoder is not installed. */
  onMissing?(decoder: DecoderName): void
  /** Called and awaited if this call has read the picture. Its failure is ignored. */
  onMade?(): Promise<unknown>
}

type Decode = (side: number) => Promise<Uint8Array>

export class Thumbnails {
  readonly #init: ThumbnailsInit
  readonly #cache: PictureCache
  readonly #process: DecoderProcess
  readonly #making = new RoundRobinQueue()
  readonly #stopping = new AbortController()

  constructor(init: ThumbnailsInit) {
    this.#init = init
    this.#cache = new PictureCache(init)
    this.#process = new DecoderProcess(init.decoders.script, TIMEOUT_MS)
  }

  async stop(): Promise<void> {
    const closing = this.#making.close()
    this.#stopping.abort(
      new DpsError('UNAVAILABLE', 'the node is stopping', { reason: 'NODE_STOPPING' }),
    )
    await closing
    await this.#process.end()
  }

  /**
   * Returns the thumbnail of a picture as JPEG, or undefined if there can't be one.
   *
   * @param picture only read if there is no thumbnail yet
   * @throws UNAVAILABLE if it can't be made now, but perhaps later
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
    // Outside of the queue, so that a file on a node that is away keeps no others waiting.
    const head = await readRange(picture.file, { ...reading, offset: 0, length: SIGNATURE_BYTES })
    const format = formatOf(head)
    if (format === undefined || format === 'avif') return NONE
    const decode = this.#decoderOf(format, picture.file)
    if (typeof decode === 'string') {
      onMissing?.(decode)
      return NONE
    }
    return await this.#making.run(party, async () => {
      // A request that was waiting may have made it, or its browser may be gone.
      options.signal?.throwIfAborted()
      const known = await this.#cache.get(size, cid)
      if (known !== undefined) return known
      const made = await decode(SIDES[size])
      if (made.length === 0) this.#cache.noteFailure(size, cid)
      else await this.#cache.put(size, cid, made)
      return made
    })
  }

  /** @returns the name of the decoder if it is not installed */
  #decoderOf(format: MediaFormat, file: MediaFile): Decode | DecoderName {
    if (isVideo(format)) {
      const ffmpeg = findFfmpeg()
      return ffmpeg
        ? (side) => this.#decodeVideo(file, { side, ffmpeg, demuxer: format })
        : 'ffmpeg'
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
    const reading = AbortSignal.any([signal, AbortSignal.timeout(READ_MS)])
    const range = { offset: 0, length: file.sizeBytes, signal: reading }
    const bytes = await raceSignal(readRange(file, range), reading)
    const attempt = async () => {
      const made = await this.#process.run(
        { ...job, type: 'thumbnail', bytes },
        { memoryBytes, signal },
      )
      // A library that has run out of memory may not have freed all of it.
      if (made?.length === 0) await this.#process.end()
      return made
    }
    const isReused = this.#process.isRunning
    const made = await attempt()
    // Earlier pictures may have fragmented the memory that this one needs.
    const retried = isReused && made?.length === 0 ? await attempt() : made
    freeMemory(bytes)
    return retried ?? NONE
  }

  async #decodeVideo(
    file: MediaFile,
    job: { side: number; ffmpeg: string; demuxer: Demuxer },
  ): Promise<Uint8Array> {
    // The idle decoder of pictures stays, because folders mix photos and videos, unless ffmpeg needs its memory.
    if (this.#memoryBytes() < FFMPEG_BYTES_MAX + KEPT_BYTES_MAX) await this.#process.end()
    const memoryBytes = Math.min(FFMPEG_BYTES_MAX, this.#memoryBytes())
    return await videoFrame({ ...job, file, memoryBytes, timeoutMs: TIMEOUT_MS }, this.#stopping)
  }

  /** @throws UNAVAILABLE if there is too little */
  #memoryBytes(): number {
    const bytes = (this.#init.memoryBytes ?? decoderMemoryBytes)()
    if (bytes >= MEMORY_BYTES_MIN) return bytes
    throw new DpsError('UNAVAILABLE', 'this machine has too little free memory for the picture')
  }
}
