/** The times at which pictures were taken. Only the ends of a file are read, and no pixel is decoded. */
import { type AbortOptions, SerialQueue } from '../../base/index.js'
import { DecoderThread } from './decoder-thread.js'
import { type MediaFile, readRange } from './media-file.js'
import { PictureCache, type PictureCacheInit } from './picture-cache.js'

/** So much is searched at each end of a file. Metadata stands before the pixels or after them. */
const SEARCHED_BYTES = 256 * 1024
/** The largest segment of JPEG. */
const BLOCK_BYTES_MAX = 64 * 1024
const TIMEOUT_MS = 5_000
/** An EXIF block begins with a header of TIFF in JPEG, HEIC, AVIF, PNG and WebP alike. So none of them needs a parser. */
const SIGNATURES = ['Exif\0\0II*\0', 'Exif\0\0MM\0*', 'II*\0\x08\0\0\0', 'MM\0*\0\0\0\x08']

function exifBlockIn(bytes: Uint8Array<ArrayBuffer>): Uint8Array<ArrayBuffer> | undefined {
  for (const signature of SIGNATURES) {
    const found = Buffer.from(bytes.buffer).indexOf(signature, 0, 'latin1')
    const start = found + signature.search(/II|MM/)
    if (found !== -1) return bytes.slice(start, start + BLOCK_BYTES_MAX)
  }
  return undefined
}

export class CaptureTimes {
  readonly #cache: PictureCache
  /** Not the thread of thumbnails: the order of a folder must not wait for them. */
  readonly #thread: DecoderThread
  readonly #parsing = new SerialQueue()

  constructor(init: PictureCacheInit & { worker: string }) {
    this.#cache = new PictureCache(init)
    this.#thread = new DecoderThread(init.worker, TIMEOUT_MS)
  }

  async stop(): Promise<void> {
    await this.#parsing.close()
    await this.#thread.end()
  }

  /** The result of an earlier {@link read}. */
  async cached(cid: string): Promise<string | undefined> {
    const time = await this.#cache.get('taken', cid)
    return time && Buffer.from(time).toString()
  }

  /** @returns a time like `2024-07-14T23:30:00` by the camera's clock, or '' if the file has none */
  async read(cid: string, file: MediaFile, options: AbortOptions = {}): Promise<string> {
    /** Undefined if the file has no EXIF block. */
    let time: Uint8Array | undefined
    for (const offset of new Set([0, Math.max(0, file.sizeBytes - SEARCHED_BYTES)])) {
      const bytes = exifBlockIn(
        await readRange(file, { ...options, offset, length: SEARCHED_BYTES }),
      )
      if (bytes === undefined) continue
      time = await this.#parsing.run(() => {
        options.signal?.throwIfAborted()
        return this.#thread.run({ type: 'exif', bytes })
      })
      if (time.length > 0) break
    }
    if (time?.length === 0) this.#cache.noteFailure('taken', cid)
    else await this.#cache.put('taken', cid, time ?? new Uint8Array())
    return Buffer.from(time ?? []).toString()
  }
}
