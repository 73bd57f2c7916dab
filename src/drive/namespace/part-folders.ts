/** The hidden folders in which the parts of unfinished uploads are files. They count for quotas, and expire. */

import { createHash } from 'node:crypto'
import { DAY_MS, DpsError, toDpsError, UPLOADS_FOLDER } from '../../base/index.js'
import { cidOfBytes, type WholeFile } from '../../content/index.js'
import {
  DEFAULT_POLICY,
  type DirectoryId,
  entryIn,
  listEntries,
  type Place,
  placeOf,
  policyOf,
  policyOfNew,
  quotasAbove,
  ROOT_DIRECTORY,
  type StateClient,
  type View,
} from '../../metadata/index.js'
import type { CallOptions } from '../../read/index.js'
import type { JoinedFile, JoinedItem } from './joined-files.js'
import type { PutFileResult } from './put-file.js'
import { folderOfPlace } from './quotas.js'
import type { PutFileOptions } from './types.js'

/** The file that describes an upload. Without it, the upload doesn't exist. */
const ABOUT = 'about'

export interface PartFolderComponents {
  metadata: StateClient
  namespace: {
    mkdir(
      path: string,
      options: { parents: true; ttlMs: number },
      call: CallOptions,
    ): Promise<unknown>
    putFile(
      source: AsyncIterable<Uint8Array>,
      path: string,
      options: PutFileOptions,
      call: CallOptions,
    ): Promise<PutFileResult>
    join(item: JoinedItem, files: readonly WholeFile[], call: CallOptions): Promise<JoinedFile>
  }
}

interface NewPartFolder {
  id: string
  view: View
  /** The parts count for the quotas of this place. */
  file: Place
  /** The quotas count at least so many bytes from the start. */
  reservedBytes?: number
  /** The folder is removed after this time. @default a week */
  ttlMs?: number
  /** How the empty file {@link ABOUT} is put. */
  about: Pick<PutFileOptions, 'policy' | 'details'>
}

export interface UploadedChunk extends WholeFile {
  name: string
}

/** Runs the requests of each upload on this node one at a time. */
export class LatestRequests {
  readonly #requests = new Map<string, { interrupt: AbortController; ended: Promise<unknown> }>()

  /** Interrupts the request before: its client has lost that connection, perhaps without this node having noticed it. */
  async run<T>(id: string, work: (interrupt: AbortSignal) => Promise<T>): Promise<T> {
    const before = this.#requests.get(id)
    before?.interrupt.abort(continuedElsewhere())
    const interrupt = new AbortController()
    const working = Promise.resolve(before?.ended).then(() => work(interrupt.signal))
    const request = { interrupt, ended: working.catch(() => {}) }
    this.#requests.set(id, request)
    try {
      return await working
    } finally {
      if (this.#requests.get(id) === request) this.#requests.delete(id)
    }
  }
}

export function continuedElsewhere(): DpsError {
  return new DpsError('ABORTED', 'the upload continues on another connection')
}

/** @throws RESOURCE_EXHAUSTED if a quota has no room for `reservedBytes` */
export async function createPartFolder(
  components: PartFolderComponents,
  { id, view, file, reservedBytes, ttlMs = 7 * DAY_MS, about }: NewPartFolder,
  call: CallOptions,
): Promise<void> {
  const { metadata, namespace } = components
  const [quota] = quotasAbove(view, folderOfPlace(view, file))
  const place = placeOf(folderOf(id))
  await namespace.mkdir(folderOf(id), { parents: true, ttlMs }, call)
  try {
    if (quota !== undefined) {
      const { directoryId } = quota
      await metadata.execute({ type: 'countAsUpload', place, directoryId, reservedBytes }, call)
    }
    await putPart(components, `${id}/${ABOUT}`, nothing(), about, call)
  } catch (error) {
    // No quota counts the empty folder.
    await removePart(components, id, {}).catch(() => {})
    throw withoutFigures(error, call)
  }
}

/** @param name the id of an upload, a slash, and the name of the part */
export function putPart(
  { namespace }: PartFolderComponents,
  name: string,
  source: AsyncIterable<Uint8Array>,
  options: PutFileOptions,
  call: CallOptions,
): Promise<PutFileResult> {
  return namespace
    .putFile(source, folderOf(name), { ...options, exactly: true }, call)
    .catch((error) => {
      throw withoutFigures(error, call)
    })
}

/** Removes one part, or with the bare id the whole upload. Parts don't become past versions. */
export async function removePart(
  { metadata }: PartFolderComponents,
  name: string,
  call: CallOptions,
): Promise<void> {
  await metadata.execute({ type: 'remove', place: placeOf(folderOf(name)), recursive: true }, call)
}

/** Undefined if the upload has ended or expired. `policy` is that of its parts. */
export function findPartFolder(view: View, id: string) {
  const all = entryIn(view, ROOT_DIRECTORY, UPLOADS_FOLDER)
  const folder = all && entryIn(view, all.id, id)
  const about = folder && entryIn(view, folder.id, ABOUT)
  if (folder === undefined || about === undefined) return undefined
  return { folder, about, parts: (folder.entries ?? 1) - 1, policy: about.policy ?? DEFAULT_POLICY }
}

/** The parts that have arrived completely, in the byte order of their names. */
export async function listParts(
  view: View,
  folder: DirectoryId,
  call: CallOptions,
): Promise<UploadedChunk[]> {
  const parts: UploadedChunk[] = []
  for await (const page of listEntries(view, folder, call)) {
    for (const { name, fileId, sizeBytes } of page) {
      if (fileId && name !== ABOUT) parts.push({ name, cid: cidOfBytes(fileId), sizeBytes })
    }
  }
  return parts
}

/** A file shares the extents of its parts, so they get its policy. Unfinished parts are never public. */
export function policyOfParts(view: View, file: Place, chosen?: string): string {
  const policy = policyOfNew(view, file, chosen)
  return policyOf(view, policy).announce ? DEFAULT_POLICY : policy
}

/** The id of a folder that reveals nothing of `names`. It is longer than the ids of S3, whose clients therefore can't name it. */
export function hashedId(...names: string[]): string {
  return createHash('sha256').update(JSON.stringify(names)).digest('hex')
}

export function folderOf(id: string): string {
  return `/${UPLOADS_FOLDER}/${id}`
}

/** The parts are outside of the caller's folders. Each commit still checks that the caller exists and may write. */
export function unscoped({ caller, ...call }: CallOptions): CallOptions {
  return { ...call, caller: caller && { ...caller, skipsPathCheck: true } }
}

export function uploadGone(): DpsError {
  const hint = 'begin it again'
  return new DpsError('NOT_FOUND', 'this upload does not exist, or has expired', { hint })
}

/** Without the check of paths, an error may have the figures of a quota above the caller's folders. */
export function withoutFigures(error: unknown, { caller }: CallOptions): unknown {
  const { code, reason } = toDpsError(error)
  if (reason !== 'QUOTA_EXCEEDED' || !caller?.skipsPathCheck) return error
  const hint =
    'ask an admin for more room. Failed uploads count too; to end them: dps-node quota cancel-uploads FOLDER'
  return new DpsError(code, 'no room for this upload: a quota is used up', { reason, hint })
}

async function* nothing(): AsyncGenerator<Uint8Array> {}
