/**
 * Part folders are hidden folders that store the parts of unfinished uploads as files. They count
 * against quotas and expire automatically.
 */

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

/**
 * Name of the file that describes an upload. A part folder without this file does not count as an
 * upload.
 */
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
  /** Destination of the finished file. The parts count against the quotas that apply there. */
  file: Place
  /**
   * Number of bytes to reserve in the quotas when the upload is created. The upload always counts
   * as at least this large.
   */
  reservedBytes?: number
  /**
   * Time to live of the folder, in milliseconds.
   *
   * @default one week
   */
  ttlMs?: number
  /** Options for writing the empty {@link ABOUT} file. */
  about: Pick<PutFileOptions, 'policy' | 'details'>
}

export interface UploadedChunk extends WholeFile {
  name: string
}

/**
 * Serializes the requests for each upload on this node. A new request interrupts the previous one.
 */
export class LatestRequests {
  readonly #requests = new Map<string, { interrupt: AbortController; ended: Promise<unknown> }>()

  /**
   * Interrupts the previous request for the same upload, waits for it to finish, and then runs
   * `work`. A new request means that the client has lost the previous connection, even if this node
   * has not noticed yet.
   */
  async run<T>(id: string, work: (interrupt: AbortSignal) => Promise<T>): Promise<T> {
    const before = this.#requests.get(id)
    before?.interrupt.abort(resumedElsewhere())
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

/** Creates the error with which a request is aborted when a newer request takes over its upload. */
export function resumedElsewhere(): DpsError {
  return new DpsError('ABORTED', 'the upload was resumed on another connection')
}

/**
 * Creates the part folder for a new upload, and charges it to the quota of the upload's
 * destination, if there is one.
 *
 * @throws RESOURCE_EXHAUSTED if `reservedBytes` would exceed a quota
 */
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
    // Remove the empty folder right away, because it does not count against any quota.
    await removePart(components, id, {}).catch(() => {})
    throw redactQuotaError(error, call)
  }
}

/**
 * Stores one part of an upload as a file in the upload's folder.
 *
 * @param name the upload ID and the name of the part, separated by a slash
 */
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
      throw redactQuotaError(error, call)
    })
}

/**
 * Deletes one part, or the whole upload if `name` is just the upload ID. Parts are not kept in the
 * version history.
 */
export async function removePart(
  { metadata }: PartFolderComponents,
  name: string,
  call: CallOptions,
): Promise<void> {
  await metadata.execute({ type: 'remove', place: placeOf(folderOf(name)), recursive: true }, call)
}

/**
 * Looks up an upload's folder, its number of parts and the storage `policy` of those parts. Returns
 * undefined if the upload has finished or expired.
 */
export function findPartFolder(view: View, id: string) {
  const all = entryIn(view, ROOT_DIRECTORY, UPLOADS_FOLDER)
  const folder = all && entryIn(view, all.id, id)
  const about = folder && entryIn(view, folder.id, ABOUT)
  if (folder === undefined || about === undefined) return undefined
  return { folder, about, parts: (folder.entries ?? 1) - 1, policy: about.policy ?? DEFAULT_POLICY }
}

/** Lists the parts that have been received in full, sorted by name in byte order. */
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

/**
 * Returns the storage policy for the parts of a file. They get the file's policy, because the file
 * will share their extents. The exception is a public policy, because unfinished parts must never
 * be public.
 */
export function policyOfParts(view: View, file: Place, chosen?: string): string {
  const policy = policyOfNew(view, file, chosen)
  return policyOf(view, policy).announce ? DEFAULT_POLICY : policy
}

/**
 * Derives a part folder ID by hashing `names`, so that the ID does not reveal them. It is longer
 * than an S3 upload ID, so S3 clients cannot refer to the folder.
 */
export function hashedId(...names: string[]): string {
  return createHash('sha256').update(JSON.stringify(names)).digest('hex')
}

/**
 * Returns the namespace path of an upload's part folder, or of one part if `id` has the form
 * `<upload ID>/<part name>`.
 */
export function folderOf(id: string): string {
  return `/${UPLOADS_FOLDER}/${id}`
}

/**
 * Returns call options that skip the path permission check, because the parts are stored outside
 * the caller's folders. Each commit still checks that the caller exists and has write access.
 */
export function unscoped({ caller, ...call }: CallOptions): CallOptions {
  return { ...call, caller: caller && { ...caller, skipsPathCheck: true } }
}

/** Creates the NOT_FOUND error for an upload that does not exist or has expired. */
export function uploadGone(): DpsError {
  const hint = 'start the upload again'
  return new DpsError('NOT_FOUND', 'this upload does not exist or has expired', { hint })
}

/**
 * Replaces a quota error with a generic one if the caller skips path checks. The original error
 * could reveal the limit and usage of a quota above the caller's folders.
 */
export function redactQuotaError(error: unknown, { caller }: CallOptions): unknown {
  const { code, reason } = toDpsError(error)
  if (reason !== 'QUOTA_EXCEEDED' || !caller?.skipsPathCheck) return error
  const hint =
    'ask an admin for more space. Failed uploads also count against the quota; to cancel them, run: dps-node quota cancel-uploads FOLDER'
  return new DpsError(code, 'not enough free space for this upload: a quota has been reached', {
    reason,
    hint,
  })
}

async function* nothing(): AsyncGenerator<Uint8Array> {}
