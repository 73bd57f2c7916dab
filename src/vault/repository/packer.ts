/** Collects blobs into packs and uploads them. Compression, encryption and uploads overlap. */
import { freeEach, isMemoryTight, Limit } from '../../base/index.js'
import type { HistoryKey } from '../../chain/index.js'
import { type Digest, digestKey, sha256 } from '../../content/index.js'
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
/** Leaves room for the heads of the frames, so that a full pack is not padded to the next step. */
const FILLED_BYTES = PACK_BYTES - 2 ** 16
/** A backup has about three packs in memory, so they are smaller if memory is tight. */
const TIGHT_FILLED_BYTES = PACK_BYTES / 4 - 2 ** 16
/** Limits the memory for the table of a pack with tiny blobs. */
const PACK_BLOBS_MAX = 32_768
/** Smaller blobs share a frame, because they compress better together. */
const FRAME_BYTES = 256 * 1024
const FRAMES_AT_ONCE = 4
const UPLOADS_AT_ONCE = 2
/** For {@link Packer.urgentTwin}: two packs on the line, and the next ones ready. */
const URGENT_UPLOADS_AT_ONCE = 4
const URGENT_PUTS_AT_ONCE = 2

type SealedPack = Awaited<ReturnType<typeof sealObject>>

/** The pack of one kind that is being filled. */
class OpenPack {
  /** Blobs of the next frame. */
  loose: NewBlob[] = []
  looseBytes = 0
  readonly encoding: Promise<EncodedFrame>[] = []
  frames: EncodedFrame[] = []
  sizeBytes = 0
  blobs = 0
  /** The blobs that were added, until the index has them. */
  readonly pending = new Set<string>()
}

/** Calls must not overlap. Each may throw the error of an earlier upload. */
export class Packer {
  uploadedBytes = 0
  /** The names of the new packs. */
  readonly uploaded = new Set<string>()
  /** The names of the packs because of which {@link has} was true, unless all packs were listed. */
  readonly reliedOn = new Set<string>()
  readonly #repository: Repository
  readonly #key: HistoryKey
  readonly #putOptions: () => ObjectPutOptions
  readonly #hasHeads: boolean
  readonly #open = { data: new OpenPack(), tree: new OpenPack() }
  readonly #uploads: Promise<void>[] = []
  readonly #filledBytes = isMemoryTight() ? TIGHT_FILLED_BYTES : FILLED_BYTES
  #uploadsMax = UPLOADS_AT_ONCE
  /** Without it, objects share the one place on the line that the repository has. */
  #line: Limit | undefined

  /** @param options.hasHeads writes packs that can be read without their end, which needs feature level 2 */
  constructor(
    repository: Repository,
    key: HistoryKey,
    putOptions: () => ObjectPutOptions,
    { hasHeads }: { hasHeads: boolean },
  ) {
    this.#hasHeads = hasHeads
    this.#repository = repository
    this.#key = key
    this.#putOptions = putOptions
  }

  /** Another packer with the same key, whose uploads overlap. So the line is also busy while the store acknowledges one. */
  urgentTwin(): Packer {
    const twin = new Packer(this.#repository, this.#key, this.#putOptions, {
      hasHeads: this.#hasHeads,
    })
    twin.#uploadsMax = URGENT_UPLOADS_AT_ONCE
    twin.#line = new Limit(URGENT_PUTS_AT_ONCE)
    return twin
  }

  /** Whether the vault has the blob, or will have it after {@link flush}. */
  has(kind: PackKind, digest: Digest): boolean {
    if (this.#open[kind].pending.has(digestKey(digest))) return true
    const repository = this.#repository
    return repository.has(kind, digest, repository.isAllListed ? undefined : this.reliedOn)
  }

  /** Adds a blob, even if the vault has it. The caller must not change the bytes afterwards. */
  async add(kind: PackKind, { digest, bytes }: NewBlob): Promise<void> {
    const pack = this.#open[kind]
    if (pack.pending.has(digestKey(digest))) return
    pack.pending.add(digestKey(digest))
    if (pack.looseBytes + bytes.length > FRAME_BYTES) await this.#endFrame(kind, FRAMES_AT_ONCE)
    // The digest may be a view on a large manifest. A copy from Buffer's pool would keep its neighbours in memory too.
    pack.loose.push({ digest: new Uint8Array(digest), bytes })
    pack.looseBytes += bytes.length + BLOB_ROW_BYTES
  }

  /** Begins to upload the blobs that were added so far. `arrived` resolves when they are durable. More may be added meanwhile. */
  async send(): Promise<{ arrived: Promise<unknown> }> {
    for (const kind of PACK_KINDS) {
      await this.#endFrame(kind, 0)
      await this.#endPack(kind)
    }
    return { arrived: observed(Promise.all(this.#uploads)) }
  }

  /** Resolves when all blobs are durable in the vault. After a failure, those that have not arrived are forgotten. */
  async flush(): Promise<void> {
    try {
      await (await this.send()).arrived
    } finally {
      await this.settled()
      this.#uploads.length = 0
      for (const kind of PACK_KINDS) this.#open[kind] = new OpenPack()
    }
  }

  /** Resolves when no upload runs any more, also after a failure. */
  async settled(): Promise<void> {
    await Promise.allSettled(this.#uploads)
  }

  /** Makes a snapshot or a catalog. Call {@link flush} before you put it. */
  seal(
    folder: 'snapshots' | 'catalogs',
    fields: SnapshotFields | CatalogFields,
  ): Promise<NewObject> {
    return sealBlob(folder, this.#key, Buffer.from(JSON.stringify(fields)))
  }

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
      const tables = this.#hasHeads ? 2 : 1
      const sizeBytes = frame.storedBytes + tables * frame.blobs.length * BLOB_ROW_BYTES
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
    const { plain, table } = encodePack(kind, frames, {
      headKey: this.#hasHeads ? this.#key : undefined,
    })
    // The upload doesn't refer to the plain bytes, so they are freed once they are sealed.
    this.#uploads.push(observed(this.#upload(table, this.#sealCopies(kind, plain))))
  }

  #sealCopies(kind: PackKind, plain: Uint8Array[]): Promise<SealedPack[]> {
    const seal = () => sealObject('packs', this.#key, plain, { hasHeader: this.#hasHeads })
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

/** Makes an object with one blob. */
export async function sealBlob(
  folder: 'snapshots' | 'catalogs',
  key: HistoryKey,
  bytes: Uint8Array,
): Promise<NewObject> {
  const frame = await encodeFrame([{ digest: sha256(bytes), bytes }])
  return (await sealObject(folder, key, encodePack('tree', [frame]).plain)).object
}

/** Its error is thrown when it is awaited, which may be much later. */
function observed<T>(promise: Promise<T>): Promise<T> {
  promise.catch(() => {})
  return promise
}
