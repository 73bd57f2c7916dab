/**
 * Checkpoints are durable copies of the uncommitted state of open files. They let a client discard
 * the writes that it keeps for a replay, without showing a half-written file to anyone.
 *
 * A checkpoint is a part folder whose only part shares its content with the open file. Its ID is a
 * hash of the caller and a name that the client chooses. It therefore survives the handle and the
 * node, can be used through any member, and is invisible to other callers.
 */
import { DpsError, toDpsError } from '../../base/index.js'
import { cidOfBytes, type WholeFile } from '../../content/index.js'
import { entryIn, onlyChange, type Place, placeOf, type View } from '../../metadata/index.js'
import type { CallOptions } from '../../read/index.js'
import {
  createPartFolder,
  findPartFolder,
  folderOf,
  hashedId,
  type PartFolderComponents,
  redactQuotaError,
  removePart,
  unscoped,
} from '../namespace/part-folders.js'
import { LEASE_TTL_MS } from './shared-lease.js'

const PART = 'content'

/** Identifies a checkpoint. `owner` is the name of the principal that may use it. */
export interface CheckpointName {
  owner: string
  name: string
}

/**
 * Creates or atomically replaces a checkpoint, which then expires after a week.
 *
 * @param source.staged the hidden file that has the content
 * @param source.file the location of the open file, whose quota the checkpoint counts against
 * @throws RESOURCE_EXHAUSTED if the quota's budget for unfinished uploads would be exceeded
 */
export async function saveCheckpoint(
  components: PartFolderComponents,
  checkpoint: CheckpointName,
  { staged, file }: { staged: Place; file: Place },
  options: CallOptions,
): Promise<void> {
  const { metadata } = components
  const call = unscoped(options)
  const id = idOf(checkpoint)
  const view = await metadata.read({ ...call, stale: true })
  const ttlMs = LEASE_TTL_MS
  if (findPartFolder(view, id) === undefined)
    await createPartFolder(components, { id, view, file, about: {}, ttlMs }, call)
  else await metadata.execute({ type: 'setExpiry', place: placeOf(folderOf(id)), ttlMs }, call)
  const items = [{ from: staged, to: placeOf(folderOf(`${id}/${PART}`)) }]
  try {
    onlyChange(await metadata.execute({ type: 'copy', items }, call))
  } catch (error) {
    throw redactQuotaError(error, call)
  }
}

/**
 * Returns the content of a checkpoint.
 *
 * @throws NOT_FOUND if it has expired or was cancelled
 */
export function contentOfCheckpoint(view: View, checkpoint: CheckpointName): WholeFile {
  const found = findPartFolder(view, idOf(checkpoint))
  const { fileId, sizeBytes = 0 } = (found && entryIn(view, found.folder.id, PART)) ?? {}
  if (fileId !== undefined) return { cid: cidOfBytes(fileId), sizeBytes }
  throw new DpsError('NOT_FOUND', 'the saved progress of this file has expired or was cancelled')
}

/** Deletes a checkpoint, if it exists. */
export async function dropCheckpoint(
  components: PartFolderComponents,
  checkpoint: CheckpointName,
  call: CallOptions,
): Promise<void> {
  await removePart(components, idOf(checkpoint), unscoped(call)).catch((error) => {
    if (toDpsError(error).code !== 'NOT_FOUND') throw error
  })
}

function idOf({ owner, name }: CheckpointName): string {
  return hashedId('checkpoint', owner, name)
}
