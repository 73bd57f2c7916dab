/**
 * Uploads whose sender names the upload and its chunks, and may name the file only at the end. The chunks are stored
 * like the parts of S3, so every node can continue an upload, and joining them copies no bytes.
 */

import { DpsError } from '../../base/index.js'
import { entryIn, placeOf } from '../../metadata/index.js'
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
    await putPart(this.#components, `${idOf(upload)}/${name}`, source, { policy }, unscoped(call))
  }

  /** The chunks that have arrived completely. */
  async chunks(upload: UploadName, call: CallOptions): Promise<UploadedChunk[]> {
    const { view, folder } = await this.#find(upload, call)
    return listParts(view, folder.id, call)
  }

  /** The bytes of the file that these chunks would become. */
  async *read(
    chunks: readonly UploadedChunk[],
    { signal }: { signal: AbortSignal },
  ): AsyncGenerator<Uint8Array> {
    for (const { cid } of chunks) {
      const content = await this.#components.files.open(cid, { signal })
      try {
        yield* content.stream({ signal })
      } finally {
        content.close()
      }
    }
  }

  /** Joins chunks to a file, with the caller's own rights and the quota of its path, and removes the upload. */
  async complete(
    upload: UploadName,
    chunks: readonly UploadedChunk[],
    {
      path,
      version,
      ...file
    }: { path: string } & ExpectedVersion & Pick<JoinedItem, 'attributes' | 'sha256'>,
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
