/**
 * Caches the frames of tree packs on the local disk. Pages and manifests are small, and a traversal
 * requests them in an order that is unrelated to their packs. With this cache, each frame is
 * downloaded at most once, and only if one of its blobs is needed.
 */
import type { AbortOptions } from '../../base/index.js'
import { type Digest, sha256 } from '../../content/index.js'
import type { BlobCopy } from './blob-index.js'
import { type PackReader, unlessCorrupt } from './pack-reader.js'
import type { ScratchTable } from './scratch.js'

/**
 * Size of the slices in which a frame is cached, so that reading a small blob doesn't load the
 * whole frame.
 */
const SLICE_BYTES = 2048

/**
 * Serves pages and manifests from an on-disk cache of frames, and downloads each frame on first
 * use.
 */
export class KeptFrames {
  readonly #reader: PackReader
  readonly #slices: ScratchTable<Uint8Array>
  readonly #loading = new Map<string, Promise<void>>()

  constructor(reader: PackReader, slices: ScratchTable<Uint8Array>) {
    this.#reader = reader
    this.#slices = slices
  }

  /**
   * Returns a verified blob, downloading its frame if that is not cached yet. Returns undefined if
   * the frame is corrupt, although the blob itself may still be salvageable.
   *
   * @throws any error from the store
   */
  async blob(copy: BlobCopy, digest: Digest, options: AbortOptions): Promise<Buffer | undefined> {
    const { pack, frameOffset } = copy
    const frame = `${pack.number} ${frameOffset}`
    let bytes = this.#cut(frame, copy)
    if (bytes === undefined && this.#slices.get(frame) === undefined) {
      const loading =
        this.#loading.get(frame) ??
        this.#load(frame, copy, options).finally(() => this.#loading.delete(frame))
      this.#loading.set(frame, loading)
      await loading
      bytes = this.#cut(frame, copy)
    }
    return bytes && Buffer.compare(sha256(bytes), digest) === 0 ? bytes : undefined
  }

  #cut(frame: string, { offset, sizeBytes }: BlobCopy): Buffer | undefined {
    const slices: Uint8Array[] = []
    for (let at = offset - (offset % SLICE_BYTES); at < offset + sizeBytes; at += SLICE_BYTES) {
      const slice = this.#slices.get(`${frame} ${at}`)
      if (slice === undefined) return undefined
      slices.push(slice)
    }
    return Buffer.concat(slices)
      .subarray(offset % SLICE_BYTES)
      .subarray(0, sizeBytes)
  }

  async #load(frame: string, copy: BlobCopy, options: AbortOptions): Promise<void> {
    const plain = await this.#reader.frame(copy.pack, copy, options).catch(unlessCorrupt)
    for (let at = 0; plain !== undefined && at < plain.length; at += SLICE_BYTES)
      await this.#slices.set(`${frame} ${at}`, plain.subarray(at, at + SLICE_BYTES))
    // Mark the frame as downloaded, even if it is corrupt.
    await this.#slices.set(frame, new Uint8Array(0))
  }
}
