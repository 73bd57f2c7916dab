/**
 * Chunked uploads, in which the client chooses the names of the upload and of its chunks, and may
 * not specify the destination file until the end. The chunks are stored like S3 multipart parts, so
 * any node can continue an upload, and joining the chunks copies no data.
 */

import { createHash, type Hash } from 'node:crypto'
import { LRUCache } from 'lru-cache'
import { DpsError } from '../../base/index.js'
import { entryIn, overflowVaultOf, placeOf } from '../../metadata/index.js'
import type { FilesService } from '../../publishing/index.js'
import type { CallOptions } from '../../read/index.js'
import type { JoinedFile, JoinedItem } from './joined-files.js'
import {
  createPartFolder,
  findPartFolder,
  hashedId,
  listParts,
  type PartFolderComponents,
  policyOfParts,
  putPart,
  removePart,
  type UploadedChunk,
  unscoped,
  uploadGone,
} from './part-folders.js'
import { allowanceAt, checkQuota } from './quotas.js'
import type { ExpectedVersion } from './types.js'

/**
 * Maximum number of chunks per upload, the same as in S3 and Nextcloud. It bounds the memory needed
 * to list an upload's chunks.
 */
const CHUNKS_MAX = 10_000
/** Maximum number of uploads for which a node keeps running hashes in memory. */
const HASHED_UPLOADS_MAX = 1000

/**
 * Hash algorithms that are computed over an upload's data. All of them are needed because the
 * client specifies its checksum type only at the end.
 */
export const UPLOAD_HASH_TYPES = ['SHA256', 'SHA1', 'MD5']

/** Running hash state for the chunks of an upload that this node has received in sequence. */
interface Arrived {
  chunks: number
  /** A digest that identifies the chunks' CIDs and their order. */
  key: string
  /** Running hashes over all the chunks' data, one for each of {@link UPLOAD_HASH_TYPES}. */
  hashes: readonly Hash[]
}

function nothingArrived(): Arrived {
  return { chunks: 0, key: '', hashes: UPLOAD_HASH_TYPES.map((type) => createHash(type)) }
}

/** Yields the data from `source` unchanged, feeding it into each of the hashes along the way. */
export async function* hashing(source: AsyncIterable<Uint8Array>, hashes: readonly Hash[]) {
  for await (const piece of source) {
    for (const hash of hashes) hash.update(piece)
    yield piece
  }
}

export interface ChunkedUploadsComponents extends PartFolderComponents {
  files: Pick<FilesService, 'open'>
}

/**
 * Identifies an upload. Names are scoped to the sender, so two senders can use the same name
 * without conflict.
 */
export interface UploadName {
  sender: string
  name: string
}

/**
 * Manages chunked uploads. All methods except `create` throw NOT_FOUND if the upload has finished
 * or expired.
 */
export class ChunkedUploads {
  readonly #components: ChunkedUploadsComponents
  /**
   * Running hashes by upload ID. They are kept only if an overflow vault is configured, because
   * early chunks may then move to cold storage before the last one arrives.
   */
  readonly #arrived = new LRUCache<string, Arrived>({ max: HASHED_UPLOADS_MAX })

  constructor(components: ChunkedUploadsComponents) {
    this.#components = components
  }

  /**
   * Starts a chunked upload.
   *
   * @param file.paths the possible destinations of the file, at least one. The chunks count against
   *   the quota of the path with the most free space
   * @returns false if the upload already exists
   * @throws RESOURCE_EXHAUSTED if none of the paths has enough free space for the file
   */
  async create(
    upload: UploadName,
    { paths, sizeBytes }: { paths: readonly string[]; sizeBytes: number },
    call: CallOptions,
  ): Promise<boolean> {
    const view = await this.#components.metadata.read(call)
    if (findPartFolder(view, idOf(upload)) !== undefined) return false
    const { file, room } = paths
      .map((path) => ({ file: placeOf(path), room: allowanceAt(view, placeOf(path), call) }))
      .reduce((best, each) => (each.room.bytes > best.room.bytes ? each : best))
    checkQuota(room, sizeBytes)
    const folder = { id: idOf(upload), view, file, about: { policy: policyOfParts(view, file) } }
    await createPartFolder(this.#components, folder, unscoped(call))
    return true
  }

  /**
   * Stores a chunk, replacing any existing chunk with the same name.
   *
   * @param name must start with a digit and must not contain a slash
   */
  async putChunk(
    upload: UploadName,
    name: string,
    source: AsyncIterable<Uint8Array>,
    call: CallOptions,
  ): Promise<void> {
    const { view, folder, parts, policy } = await this.#find(upload, call)
    if (parts >= CHUNKS_MAX && entryIn(view, folder.id, name) === undefined) {
      throw new DpsError('INVALID_ARGUMENT', `an upload can have at most ${CHUNKS_MAX} chunks`)
    }
    const id = idOf(upload)
    const put = (bytes: AsyncIterable<Uint8Array>) =>
      putPart(this.#components, `${id}/${name}`, bytes, { policy }, unscoped(call))
    // Don't hash a chunk twice: a client resends a chunk if it did not get a response.
    if (overflowVaultOf(view) === undefined || entryIn(view, folder.id, name) !== undefined) {
      await put(source)
      return
    }
    const before = (parts > 0 && this.#arrived.get(id)) || nothingArrived()
    const hashes = before.hashes.map((hash) => hash.copy())
    const { cid } = await put(hashing(source, hashes))
    this.#arrived.set(id, {
      chunks: before.chunks + 1,
      key: hashedId(before.key, `${cid}`),
      hashes,
    })
  }

  /** Lists the chunks that have been received in full. */
  async chunks(upload: UploadName, call: CallOptions): Promise<UploadedChunk[]> {
    const { view, folder } = await this.#find(upload, call)
    return listParts(view, folder.id, call)
  }

  /**
   * Computes the hash of the file that the given chunks would form. Chunks that were not hashed on
   * arrival are read back.
   *
   * @param type one of {@link UPLOAD_HASH_TYPES}
   */
  async digest(
    upload: UploadName,
    chunks: readonly UploadedChunk[],
    type: string,
    { signal }: { signal: AbortSignal },
  ): Promise<Buffer> {
    const arrived = this.#arrived.get(idOf(upload)) ?? nothingArrived()
    const first = chunks
      .slice(0, arrived.chunks)
      .reduce((key, { cid }) => hashedId(key, `${cid}`), '')
    const known = first === arrived.key ? arrived : nothingArrived()
    const hash = known.hashes[UPLOAD_HASH_TYPES.indexOf(type)]!.copy()
    for (const { cid } of chunks.slice(known.chunks)) {
      const content = await this.#components.files.open(cid, { signal })
      try {
        for await (const piece of content.stream({ signal })) hash.update(piece)
      } finally {
        content.close()
      }
    }
    return hash.digest()
  }

  /**
   * Joins the chunks into a file and removes the upload. The write is checked against the caller's
   * own permissions and the quota of the destination path.
   */
  async complete(
    upload: UploadName,
    chunks: readonly UploadedChunk[],
    {
      path,
      version,
      ...file
    }: { path: string } & ExpectedVersion & Pick<JoinedItem, 'attributes' | 'sha256' | 'sha1'>,
    call: CallOptions,
  ): Promise<JoinedFile> {
    const item = {
      ...file,
      place: placeOf(path),
      ...(version !== undefined && { expected: version }),
    }
    const joined = await this.#components.namespace.join(item, chunks, call)
    // The file now exists, so a failed cleanup must not fail the request. A leftover upload expires
    // later.
    await this.remove(upload, undefined, call).catch(() => {})
    return joined
  }

  /**
   * Deletes one chunk, or the whole upload if `chunk` is undefined. Deleted chunks are not kept in
   * the version history.
   */
  async remove(upload: UploadName, chunk: string | undefined, call: CallOptions): Promise<void> {
    await this.#find(upload, call)
    await removePart(this.#components, `${idOf(upload)}/${chunk ?? ''}`, unscoped(call))
  }

  async #find(upload: UploadName, call: CallOptions) {
    const view = await this.#components.metadata.read(call)
    const found = findPartFolder(view, idOf(upload))
    if (found === undefined) throw uploadGone()
    return { view, ...found }
  }
}

function idOf({ sender, name }: UploadName): string {
  return hashedId(sender, name)
}
