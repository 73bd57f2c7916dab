/**
 * Thumbnails and previews of pictures and videos. They are made when somebody first looks at them, one at a time,
 * and kept in the node's database by the CID of the file.
 */
import { type AbortOptions, DpsError, raceSignal, SerialQueue } from '../../base/index.js'
import { DecoderThread } from './decoder-thread.js'
import { dimensionsOf } from './dimensions.js'
import {
  containerOf,
  type Demuxer,
  type MediaFile,
  readRange,
  SIGNATURE_BYTES,
} from './media-file.js'
import { findFfmpeg, findLibheif, type OptionalDecoder } from './optional-decoders.js'
import { PictureCache, type PictureCacheInit } from './picture-cache.js'
import { videoFrame } from './video-frame.js'

/** Larger pictures get none. Videos may have any size. */
export const PICTURE_BYTES_MAX = 40_000_000
/** The longest side: for a tile on a screen with two pixels per point, and for the whole screen. */
const SIDES = { thumbnail: 480, preview: 2048 }
/** The memory for decoding. Measured for progressive JPEG and for PNG with 8 bits (10); PNG may have 16 bits. */
const BYTES_PER_PIXEL = { jpeg: 12, png: 20, webp: 16 }
/** Only the decoder learns the size of HEIC and videos. They count as this share of the limit, and may use all of it. */
const UNKNOWN_SIZE_SHARE = 1 / 2
const TIMEOUT_MS = 20_000
/** A picture whose bytes arrive more slowly is tried again later, because others wait. */
const READ_MS = 10_000
/** Kept in place of a thumbnail that can't be made, so that nobody tries again. */
const NONE = new Uint8Array()

/** A picture or video that may be on other nodes. */
export interface Picture {
  /** Resolves when the picture may enter the queue. Until then, other pictures come first. */
  begin(): Promise<void>
  /** Whether the person who asks may use this much memory now. @default true */
  hasRoom?(bytes: number): boolean
  file: MediaFile
}

export interface ThumbnailsInit extends PictureCacheInit {
  /** The built file of `thumbnail-worker.ts`. */
  worker: string
  /** Pictures that need more than this get no thumbnail. */
  memoryBytes: number
}

export interface ThumbnailOptions extends AbortOptions {
  /** @default 'thumbnail' */
  size?: keyof typeof SIDES
  /** Called if there is no thumbnail only because this decoder is not installed. */
  onMissing?(decoder: OptionalDecoder): void
  /** Called and awaited if this call has read the picture. Its failure is ignored. */
  onMade?(): Promise<unknown>
}

type Decode = (side: number) => Promise<Uint8Array>

export class Thumbnails {
  readonly #init: ThumbnailsInit
  readonly #cache: PictureCache
  readonly #thread: DecoderThread
  readonly #making = new SerialQueue()
  readonly #stopping = new AbortController()

  constructor(init: ThumbnailsInit) {
    this.#init = init
    this.#cache = new PictureCache(init)
    this.#thread = new DecoderThread(init.worker, TIMEOUT_MS)
  }

  async stop(): Promise<void> {
    const closing = this.#making.close()
    this.#stopping.abort(
      new DpsError('UNAVAILABLE', 'the node is stopping', { reason: 'NODE_STOPPING' }),
    )
    await closing
    await this.#thread.end()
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
    const { size = 'thumbnail', onMissing, ...reading } = options
    await picture.begin()
    // Outside of the queue, so that a file on a node that is away keeps no others waiting.
    const head = await readRange(picture.file, { ...reading, offset: 0, length: SIGNATURE_BYTES })
    const decode = this.#decoderOf(head, picture)
    if (typeof decode === 'string') {
      onMissing?.(decode)
      return NONE
    }
    return await this.#making.run(async () => {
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
  #decoderOf(head: Uint8Array, picture: Picture): Decode | OptionalDecoder {
    const container = containerOf(head)
    if (container === undefined) return (side) => this.#decodePlain(picture, side)
    if (container === 'heic') {
      const libheif = findLibheif(this.#init.worker)
      return libheif ? (side) => this.#decodeHeic(picture, side, libheif) : 'libheif-js'
    }
    const ffmpeg = findFfmpeg()
    return ffmpeg
      ? (side) => this.#decodeVideo(picture, { side, ffmpeg, demuxer: container })
      : 'ffmpeg'
  }

  async #decodePlain(picture: Picture, side: number): Promise<Uint8Array> {
    const { memoryBytes } = this.#init
    const bytes = await this.#read(picture)
    const size = bytes && dimensionsOf(bytes)
    if (bytes === undefined || size === undefined) return NONE
    const neededBytes = size.width * size.height * BYTES_PER_PIXEL[size.type]
    if (neededBytes > memoryBytes) return NONE
    checkMemory(picture, neededBytes)
    const isLarge = neededBytes > memoryBytes / 2
    if (isLarge) await this.#thread.end()
    const made = await this.#thread.run(
      { type: size.type, bytes, side, memoryBytes },
      this.#stopping,
    )
    if (isLarge) await this.#thread.end()
    return made
  }

  async #decodeHeic(picture: Picture, side: number, libheif: string): Promise<Uint8Array> {
    const { memoryBytes } = this.#init
    checkMemory(picture, memoryBytes * UNKNOWN_SIZE_SHARE)
    const bytes = await this.#read(picture)
    if (bytes === undefined) return NONE
    return await this.#thread.run(
      { type: 'heic', bytes, side, memoryBytes, libheif },
      this.#stopping,
    )
  }

  async #decodeVideo(
    picture: Picture,
    job: { side: number; ffmpeg: string; demuxer: Demuxer },
  ): Promise<Uint8Array> {
    const { memoryBytes } = this.#init
    checkMemory(picture, memoryBytes * UNKNOWN_SIZE_SHARE)
    await this.#thread.end()
    return await videoFrame(
      { ...job, file: picture.file, memoryBytes, timeoutMs: TIMEOUT_MS },
      this.#stopping,
    )
  }

  async #read({ file }: Picture): Promise<Uint8Array<ArrayBuffer> | undefined> {
    if (file.sizeBytes > PICTURE_BYTES_MAX) return undefined
    const signal = AbortSignal.any([this.#stopping.signal, AbortSignal.timeout(READ_MS)])
    return await raceSignal(readRange(file, { signal, offset: 0, length: file.sizeBytes }), signal)
  }
}

function checkMemory(picture: Picture, neededBytes: number): void {
  // The rest is for the node itself. Without memory, the system would end it.
  if (2 * neededBytes > process.availableMemory()) {
    throw new DpsError('UNAVAILABLE', 'this machine has too little free memory for the picture')
  }
  if (picture.hasRoom?.(neededBytes) === false) {
    throw new DpsError('UNAVAILABLE', 'your other transfers leave no memory for this picture')
  }
}
