/**
 * Uploads whose sender names the upload and its chunks, and may name the file only at the end. The chunks are stored
 * like the parts of S3, so every node can continue an upload, and joining them copies no bytes.
 */

import { createHash, type Hash } from 'node:crypto'
import { LRUCache } from 'lru-cache'
import { DpsError } from '../../base/index.js'
import { entryIn, overflowVaultOf, placeOf } from '../../metadata/index.js'
import type { CallOptions } from '../../read/index.js'
import type { FilesService } from '../../sharing/index.js'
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
import { checkRoom, roomAt } from './quotas.js'
import type { ExpectedVersion } from './types.js'

/** As in S3 and Nextcloud. Limits the memory for the list of an upload. */
const CHUNKS_MAX = 10_000
/** The uploads whose hashes a node remembers. */
const HASHED_UPLOADS_MAX = 1000

/** The sender names the type of its checksum only at the end. */
export const UPLOAD_HASH_TYPES = ['SHA256', 'SHA1', 'MD5']

/** The chunks that have arrived at this node one after the other. */
interface Arrived {
  chunks: number
  /** Identifies their contents and their order. */
  key: string
  /** Of all their bytes, one for each of {@link UPLOAD_HASH_TYPES}. */
  hashes: readonly Hash[]
}

function nothingArrived(): Arrived {
  return { chunks: 0, key: '', hashes: UPLOAD_HASH_TYPES.map((type) => createHash(type)) }
}

/** Passes the bytes on, and adds them to the hashes. */
export async function* hashing(source: AsyncIterable<Uint8Array>, hashes: readonly Hash[]) {
  for await (const piece of source) {
    for (const hash of hashes) hash.update(piece)
    yield piece
  }
}

export interface ChunkedUploadsComponents extends PartFolderComponents {
  files: Pick<FilesService, 'open'>
}

/** Equal names of different senders are different uploads. */
export interface UploadName {
  sender: string
  name: string
}

/** Except for `create`, the methods throw NOT_FOUND if the upload has ended or expired. */
export class ChunkedUploads {
  readonly #components: ChunkedUploadsComponents
  /** By the ids of the uploads. Only with an overflow, because the chunks may then be cold before the last one arrives. */
  readonly #arrived = new LRUCache<string, Arrived>({ max: HASHED_UPLOADS_MAX })

  constructor(components: ChunkedUploadsComponents) {
    this.#components = components
  }

  /**
   * @param file.paths where the file may end up, at least one. The chunks count for the quota of the path with the most room
   * @returns false if the upload exists already
   * @throws RESOURCE_EXHAUSTED if no path has room for the file
   */
  async create(
    upload: UploadName,
    { paths, sizeBytes }: { paths: readonly string[]; sizeBytes: number },
    call: CallOptions,
  ): Promise<boolean> {
    const view = await this.#components.metadata.read(call)
    if (findPartFolder(view, idOf(upload)) !== undefined) return false
    const { file, room } = paths
      .map((path) => ({ file: placeOf(path), room: roomAt(view, placeOf(path), call) }))
      .reduce((best, each) => (each.room.bytes > best.room.bytes ? each : best))
    checkRoom(room, sizeBytes)
    const folder = { id: idOf(upload), view, file, about: { policy: policyOfParts(view, file) } }
    await createPartFolder(this.#components, folder, unscoped(call))
    return true
  }

  /** Replaces an earlier chunk with this name. @param name begins with a digit, and has no slash */
  async putChunk(
    upload: UploadName,
    name: string,
    source: AsyncIterable<Uint8Array>,
    call: CallOptions,
  ): Promise<void> {
    const { view, folder, parts, policy } = await this.#find(upload, call)
    if (parts >= CHUNKS_MAX && entryIn(view, folder.id, name) === undefined) {
      throw new DpsError('INVALID_ARGUMENT', `an upload has at most ${CHUNKS_MAX} chunks`)
    }
    const id = idOf(upload)
    const put = (bytes: AsyncIterable<Uint8Array>) =>
      putPart(this.#components, `${id}/${name}`, bytes, { policy }, unscoped(call))
    // A sender repeats a chunk if it got no answer.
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

  /** The chunks that have arrived completely. */
  async chunks(upload: UploadName, call: CallOptions): Promise<UploadedChunk[]> {
    const { view, folder } = await this.#find(upload, call)
    return listParts(view, folder.id, call)
  }

  /**
   * Hashes the file that these chunks would become. Reads those that were not hashed while they arrived.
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

  /** Joins chunks to a file, with the caller's own rights and the quota of its path, and removes the upload. */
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
    // The file exists now, so the client mustn't get an error. An upload that stays here expires later.
    await this.remove(upload, undefined, call).catch(() => {})
    return joined
  }

  /** Removes one chunk, or the whole upload. Chunks don't become past versions. */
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
