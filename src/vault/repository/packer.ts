/**
 * Collects blobs into packs and uploads them. Compression, encryption and uploads run concurrently.
 */
import { freeEach, isMemoryTight, Limit } from '../../base/index.js'
import { type Digest, digestKey, sha256 } from '../../content/index.js'
import type { HistoryKey } from '../../signed-history/index.js'
import type { CatalogFields } from '../format/catalog.js'
import { sealObject } from '../format/envelope.js'
import {
  BLOB_ROW_BYTES,
  type BlobTable,
  type EncodedFrame,
  encodeFrame,
  encodePack,
  type NewBlob,
  PACK_COPIES,
  PACK_KINDS,
  type PackKind,
} from '../format/pack.js'
import type { SnapshotFields } from '../format/snapshot.js'
import type { NewObject, ObjectPutOptions } from '../stores/store.js'
import type { Repository } from './repository.js'

export const PACK_BYTES = 16 * 2 ** 20
/**
 * Size, in bytes, at which a pack is considered full. It leaves space for the frame headers, so
 * that a full pack is not padded to the next size step.
 */
const FILLED_BYTES = PACK_BYTES - 2 ** 16
/**
 * Size, in bytes, at which a pack is considered full when memory is tight. A backup keeps about
 * three packs in memory.
 */
const TIGHT_FILLED_BYTES = PACK_BYTES / 4 - 2 ** 16
/** Maximum number of blobs in a pack. It limits the size of the table if the blobs are tiny. */
const PACK_BLOBS_MAX = 32_768
/**
 * Target size of a frame, in bytes. Smaller blobs are grouped into one frame, because they compress
 * better together.
 */
const FRAME_BYTES = 256 * 1024
const FRAMES_AT_ONCE = 4
const UPLOADS_AT_ONCE = 2
/**
 * Maximum number of pending uploads in a {@link Packer.concurrentPacker}: two packs are being sent,
 * and two more are queued.
 */
const URGENT_UPLOADS_AT_ONCE = 4
const URGENT_PUTS_AT_ONCE = 2

type SealedPack = Awaited<ReturnType<typeof sealObject>>

/** A pack that is still being filled. There is one for each kind of pack. */
class OpenPack {
  /** The blobs that will go into the next frame. */
  loose: NewBlob[] = []
  looseBytes = 0
  readonly encoding: Promise<EncodedFrame>[] = []
  frames: EncodedFrame[] = []
  sizeBytes = 0
  blobs = 0
  /** The digest keys of the blobs that have been added, but are not in the index yet. */
  readonly pending = new Set<string>()
}

/**
 * Writes blobs to a vault by packing, encrypting and uploading them. Calls must not overlap, and
 * any call may throw the error of an earlier upload.
 */
export class Packer {
  uploadedBytes = 0
  /** The names of the packs that this packer has uploaded. */
  readonly uploaded = new Set<string>()
  /**
   * The names of the existing packs that {@link has} relied on. They are recorded only if the last
   * listing didn't cover all packs.
   */
  readonly reliedOn = new Set<string>()
  readonly #repository: Repository
  readonly #key: HistoryKey
  readonly #putOptions: () => ObjectPutOptions
  readonly #open = { data: new OpenPack(), tree: new OpenPack() }
  readonly #uploads: Promise<void>[] = []
  readonly #filledBytes = isMemoryTight() ? TIGHT_FILLED_BYTES : FILLED_BYTES
  #uploadsMax = UPLOADS_AT_ONCE
  /**
   * This packer's own limit on concurrent uploads. If it is undefined, the packer shares the
   * repository's single upload slot.
   */
  #line: Limit | undefined

  /** Creates a packer that encrypts its packs with `key`. */
  constructor(repository: Repository, key: HistoryKey, putOptions: () => ObjectPutOptions) {
    this.#repository = repository
    this.#key = key
    this.#putOptions = putOptions
  }

  /**
   * Creates a second packer with the same key that runs several uploads concurrently. This keeps
   * the connection busy while the store acknowledges an upload.
   */
  concurrentPacker(): Packer {
    const twin = new Packer(this.#repository, this.#key, this.#putOptions)
    twin.#uploadsMax = URGENT_UPLOADS_AT_ONCE
    twin.#line = new Limit(URGENT_PUTS_AT_ONCE)
    return twin
  }

  /** Checks whether the vault already has a blob, or will have it after {@link flush}. */
  has(kind: PackKind, digest: Digest): boolean {
    if (this.#open[kind].pending.has(digestKey(digest))) return true
    const repository = this.#repository
    return repository.has(kind, digest, repository.isAllListed ? undefined : this.reliedOn)
  }

  /**
   * Adds a blob to the current pack, even if the vault already has it. The caller must not modify
   * the bytes afterwards.
   */
  async add(kind: PackKind, { digest, bytes }: NewBlob): Promise<void> {
    const pack = this.#open[kind]
    if (pack.pending.has(digestKey(digest))) return
    pack.pending.add(digestKey(digest))
    if (pack.looseBytes + bytes.length > FRAME_BYTES) await this.#endFrame(kind, FRAMES_AT_ONCE)
    // Copy the digest, because it may be a view into a large manifest. A copy from Buffer's pool
    // would also keep its neighbors in memory.
    pack.loose.push({ digest: new Uint8Array(digest), bytes })
    pack.looseBytes += bytes.length + BLOB_ROW_BYTES
  }

  /**
   * Starts uploading all blobs that have been added so far. `arrived` resolves once they are
   * durable. More blobs may be added in the meantime.
   */
  async send(): Promise<{ arrived: Promise<unknown> }> {
    for (const kind of PACK_KINDS) {
      await this.#endFrame(kind, 0)
      await this.#endPack(kind)
    }
    return { arrived: observed(Promise.all(this.#uploads)) }
  }

  /**
   * Uploads all added blobs, and waits until they are durable in the vault. After a failure, the
   * blobs that were not uploaded are discarded.
   */
  async flush(): Promise<void> {
    try {
      await (await this.send()).arrived
    } finally {
      await this.settled()
      this.#uploads.length = 0
      for (const kind of PACK_KINDS) this.#open[kind] = new OpenPack()
    }
  }

  /** Waits until all uploads have finished, whether they succeeded or failed. */
  async settled(): Promise<void> {
    await Promise.allSettled(this.#uploads)
  }

  /**
   * Encodes and encrypts a snapshot or a catalog. Call {@link flush} before uploading it, so that
   * the blobs that it refers to are durable.
   */
  seal(
    folder: 'snapshots' | 'catalogs',
    fields: SnapshotFields | CatalogFields,
  ): Promise<NewObject> {
    return sealBlob(folder, this.#key, Buffer.from(JSON.stringify(fields)))
  }

  /** Uploads an encrypted object, and adds its size to `uploadedBytes`. */
  async put(object: NewObject): Promise<void> {
    await this.#repository.put(object, this.#putOptions(), this.#line)
    this.uploadedBytes += object.sizeBytes
  }

  async #endFrame(kind: PackKind, encodingMax: number): Promise<void> {
    const pack = this.#open[kind]
    if (pack.loose.length > 0) pack.encoding.push(observed(encodeFrame(pack.loose)))
    pack.loose = []
    pack.looseBytes = 0
    while (pack.encoding.length > encodingMax) {
      const frame = await pack.encoding.shift()!
      // Each row is stored twice: in the pack's head, and in the table at its end.
      const sizeBytes = frame.storedBytes + 2 * frame.blobs.length * BLOB_ROW_BYTES
      if (pack.sizeBytes + sizeBytes > this.#filledBytes || pack.blobs >= PACK_BLOBS_MAX)
        await this.#endPack(kind)
      pack.frames.push(frame)
      pack.sizeBytes += sizeBytes
      pack.blobs += frame.blobs.length
    }
  }

  async #endPack(kind: PackKind): Promise<void> {
    const pack = this.#open[kind]
    const { frames } = pack
    if (frames.length === 0) return
    Object.assign(pack, { frames: [], sizeBytes: 0, blobs: 0 })
    const uploadsMax = isMemoryTight() ? 1 : this.#uploadsMax
    if (this.#uploads.length >= uploadsMax) await this.#uploads.shift()
    const { plain, table } = encodePack(kind, frames, { headKey: this.#key })
    // The upload keeps no reference to the plaintext, so that can be freed as soon as it is
    // encrypted.
    this.#uploads.push(observed(this.#upload(table, this.#sealCopies(kind, plain))))
  }

  #sealCopies(kind: PackKind, plain: Uint8Array[]): Promise<SealedPack[]> {
    const seal = () => sealObject('packs', this.#key, plain, { hasHeader: true })
    return Promise.all(Array.from({ length: PACK_COPIES[kind] }, seal))
  }

  async #upload({ kind, frames }: BlobTable, copies: Promise<SealedPack[]>): Promise<void> {
    for (const { object, envelope } of await copies) {
      await this.put(object)
      freeEach(object.pieces)
      await this.#repository.index.add(envelope, { kind, frames })
      this.uploaded.add(object.name)
    }
    for (const { blobs } of frames)
      for (const { digest } of blobs) this.#open[kind].pending.delete(digestKey(digest))
  }
}

/** Creates an encrypted object that contains a single blob. */
export async function sealBlob(
  folder: 'snapshots' | 'catalogs',
  key: HistoryKey,
  bytes: Uint8Array,
): Promise<NewObject> {
  const frame = await encodeFrame([{ digest: sha256(bytes), bytes }])
  return (await sealObject(folder, key, encodePack('tree', [frame]).plain)).object
}

/**
 * Prevents an unhandled rejection for a promise that may not be awaited until much later. Awaiting
 * it still throws its error.
 */
function observed<T>(promise: Promise<T>): Promise<T> {
  promise.catch(() => {})
  return promise
}
