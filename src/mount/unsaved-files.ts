/**
 * Saves the changes to files that were closed without a commit, because the file had a conflict or
 * the folder was unmounted while the drive was unreachable.
 */
import { toDpsError } from '../base/index.js'
import { isTruncation, replaceWith, sendChange, type UnsavedChanges } from './content-change.js'
import { isTransient } from './node-link.js'
import { isHandleLost, RemoteFile } from './remote-file.js'
import type { RemoteFiles } from './remote-files.js'

/**
 * Commits the changes at the file's path.
 * @returns false if that would overwrite someone else's changes, or is refused for another reason
 * @throws if the drive is unreachable or full
 */
export async function saveInPlace(
  files: RemoteFiles,
  path: string,
  { base, changes, attributes }: UnsavedChanges,
): Promise<boolean> {
  const owner = { path: () => path, attributes: () => attributes, isChanged: () => true }
  const file = new RemoteFile(files, { handle: -1 }, { ...owner, onReopened() {}, onFailure() {} })
  file.base = { ...base, commits: [...base.commits, String(attributes.mtimeNs)] }
  for (const change of changes) file.kept.add(change, true)
  try {
    const state = await file.call((edit, options, handle) =>
      edit.closeFile({ handle, ...attributes }, options),
    )
    return !state.isChanged
  } catch (error) {
    const isFull = toDpsError(error).code === 'RESOURCE_EXHAUSTED'
    if (isTransient(error) || isFull || (isHandleLost(error) && !file.failure)) throw error
    return false
  } finally {
    file.end()
  }
}

/**
 * Stores the file as its program wrote it, as a new file at `path`.
 * @returns false if content that the changes refer to is no longer kept. Those ranges are zeros
 */
export async function saveAsCopy(
  { link, client }: RemoteFiles,
  path: string,
  { base, changes, attributes }: UnsavedChanges,
): Promise<boolean> {
  const isWhole = base.cid === '' || isTruncation(changes[0])
  const all = isWhole ? changes : [...replaceWith({ path: base.path, cid: base.cid }), ...changes]
  const request = { client, path, create: true, truncate: true, replays: true }
  const { handle } = await link.call(({ edit }, options) => edit.openWrite(request, options))
  let isComplete = true
  try {
    for (const change of all) {
      await link
        .call(({ edit }, options) => sendChange(change, edit, options, handle))
        .catch((error) => {
          if (change.kind !== 'copy' || !SOURCE_GONE.has(toDpsError(error).code)) throw error
          isComplete = false
        })
    }
    await link.call(({ edit }, options) => edit.closeFile({ handle, ...attributes }, options))
    return isComplete
  } catch (error) {
    const discard = { handle, discard: true }
    link.call(({ edit }, options) => edit.closeFile(discard, options)).catch(() => {})
    throw error
  }
}

const SOURCE_GONE: ReadonlySet<string> = new Set(['NOT_FOUND', 'PERMISSION_DENIED'])

/** Deletes the checkpoint that saved changes started from, if any. */
export function dropCheckpointOf(files: RemoteFiles, { changes }: UnsavedChanges): void {
  for (const change of changes) {
    if (change.kind === 'copy' && 'checkpoint' in change.source)
      files.dropCheckpoint(change.source.checkpoint)
  }
}
