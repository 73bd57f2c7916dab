/**
 * Uploads whose sender names the upload and its chunks, and may name the file only at the end. The chunks are stored
 * like the parts of S3, so every node can continue an upload, and joining them copies no bytes.
 */

import { createHash } from 'node:crypto'
import { DpsError, toDpsError } from '../../base/index.js'
import { cidOfBytes, type WholeFile } from '../../content/index.js'
import {
  DEFAULT_POLICY,
  entryIn,
  listEntries,
  placeOf,
  ROOT_DIRECTORY,
  S3_UPLOADS_FOLDER,
  type View,
} from '../../metadata/index.js'
import type { CallOptions } from '../../read/index.js'
import type { FilesService } from '../../sharing/index.js'
import type { JoinedFile, JoinedItem } from './joined-files.js'
import {
  ABOUT,
  createPartFolder,
  folderOf,
  nothing,
  type PartFolderComponents,
  policyOfParts,
} from './part-folders.js'
import { checkRoom, roomAt } from './quotas.js'
import type { ExpectedVersion, PutFileOptions } from './types.js'

/** As in S3 and Nextcloud. Limits the memory for the list of an upload. */
const CHUNKS_MAX = 10_000

export interface ChunkedUploadsComponents extends PartFolderComponents {
  files: Pick<FilesService, 'open'>
  namespace: PartFolderComponents['namespace'] & {
    putFile(
      source: AsyncIterable<Uint8Array>,
      path: string,
      options: PutFileOptions,
      call: CallOptions,
    ): Promise<unknown>
    join(item: JoinedItem, files: readonly WholeFile[], call: CallOptions): Promise<JoinedFile>
  }
}

/** Equal names of different senders are different uploads. */
export interface UploadName {
  sender: string
  name: string
}

export interface UploadedChunk extends WholeFile {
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
    if (folderIn(view, upload) !== undefined) return false
    const { file, room } = paths
      .map((path) => ({ file: placeOf(path), room: roomAt(view, placeOf(path), call) }))
      .reduce((best, each) => (each.room.bytes > best.room.bytes ? each : best))
    checkRoom(room, sizeBytes)
    const policy = policyOfParts(view, file)
    const describe = () => this.#put(upload, { name: ABOUT, policy }, nothing(), call)
    const folder = { id: idOf(upload), view, file, describe }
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
    const { view, id, chunks, policy } = await this.#find(upload, call)
    if (chunks >= CHUNKS_MAX && entryIn(view, id, name) === undefined) {
      throw new DpsError('INVALID_ARGUMENT', `an upload has at most ${CHUNKS_MAX} chunks`)
    }
    await this.#put(upload, { name, policy }, source, call)
  }

  /** The chunks that have arrived completely. */
  async chunks(upload: UploadName, call: CallOptions): Promise<UploadedChunk[]> {
    const { view, id } = await this.#find(upload, call)
    const chunks: UploadedChunk[] = []
    for await (const page of listEntries(view, id, call)) {
      for (const { name, fileId, sizeBytes } of page) {
        if (fileId && name !== ABOUT) chunks.push({ name, cid: cidOfBytes(fileId), sizeBytes })
      }
    }
    return chunks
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
    const place = placeOf(`${folderOf(idOf(upload))}/${chunk ?? ''}`)
    await this.#components.metadata.execute(
      { type: 'remove', place, recursive: true },
      unscoped(call),
    )
  }

  async #find(upload: UploadName, call: CallOptions) {
    const view = await this.#components.metadata.read(call)
    const folder = folderIn(view, upload)
    if (folder !== undefined) return { view, ...folder }
    throw new DpsError('NOT_FOUND', 'this upload does not exist, or has expired', {
      hint: 'begin it again',
    })
  }

  async #put(
    upload: UploadName,
    { name, policy }: { name: string; policy: string },
    source: AsyncIterable<Uint8Array>,
    call: CallOptions,
  ): Promise<void> {
    const { namespace } = this.#components
    const path = `${folderOf(idOf(upload))}/${name}`
    const put = { exactly: true, policy }
    try {
      await namespace.putFile(source, path, put, unscoped(call))
    } catch (cause) {
      const { code, reason } = toDpsError(cause)
      if (reason !== 'QUOTA_EXCEEDED') throw cause
      // The original may have the figures of a quota above the caller's folders.
      const hint = 'wait until other uploads have ended, or ask an admin for more room'
      throw new DpsError(code, 'no room for this upload: a quota is used up', { reason, hint })
    }
  }
}

/** Longer than the ids of S3, whose clients therefore can't name it. */
function idOf({ sender, name }: UploadName): string {
  return createHash('sha256')
    .update(JSON.stringify([sender, name]))
    .digest('hex')
}

function folderIn(view: View, upload: UploadName) {
  const all = entryIn(view, ROOT_DIRECTORY, S3_UPLOADS_FOLDER)
  const folder = all && entryIn(view, all.id, idOf(upload))
  const about = folder && entryIn(view, folder.id, ABOUT)
  if (folder === undefined || about === undefined) return undefined
  return {
    id: folder.id,
    chunks: (folder.entries ?? 1) - 1,
    policy: about.policy ?? DEFAULT_POLICY,
  }
}

/** The chunks are outside of the caller's folders. Each commit still checks that the caller exists and may write. */
function unscoped({ caller, ...call }: CallOptions): CallOptions {
  return { ...call, caller: caller && { ...caller, skipsPathCheck: true } }
}
