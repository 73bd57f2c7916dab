/** Directories that only came about through a key of S3. They end with their last key, as Hadoop and fsspec expect. Pure. */

import type { Attributes, Place } from '../../../wire/state/types.js'
import type { ApplyContext } from '../../machine/index.js'
import { resolveAttributes } from '../inheritance.js'
import { type DirectoryId, ROOT_DIRECTORY } from '../types.js'
import { checkAttached, notDirectory } from '../walk.js'
import { NamespaceDraft } from './draft.js'

/** Somebody has asked for this directory, so it stays when it becomes empty. */
export function makeExplicit(draft: NamespaceDraft, id: DirectoryId): void {
  const record = draft.directory(id)
  if (record?.isImplicit) draft.setDirectory(id, { ...record, isImplicit: false })
}

/** Like {@link makeExplicit}, for commands outside of the namespace. */
export function keepDirectory(context: ApplyContext, id: DirectoryId): void {
  const draft = new NamespaceDraft(context)
  makeExplicit(draft, id)
  draft.save()
}

/**
 * Removes this directory and those above it, as long as they are implicit and empty. They don't become past versions:
 * restoring a file creates its parents again. Of a very long chain, the upper ones stay.
 */
export function removeImplicit(draft: NamespaceDraft, directoryId: DirectoryId): void {
  for (let id = directoryId; draft.hasLookupsLeft && isUnused(draft, id); ) {
    const { parentId, name } = draft.directory(id)!
    draft.setEntry(parentId, name, undefined)
    draft.dropDirectory(id)
    id = parentId
  }
}

/** A quota, policy, undo window or expiry would be lost with the directory, and so would the hold on its past versions. */
function isUnused(draft: NamespaceDraft, id: DirectoryId): boolean {
  const record = draft.directory(id)
  return (
    record?.isImplicit === true &&
    record.entries === 0 &&
    !draft.quotas.isFixed(id) &&
    !draft.policies.hasOwn(id) &&
    !draft.windows.folders.has(id) &&
    draft.windows.heldUntilMs(id, draft.confirmedMs) === 0 &&
    draft.entry(record.parentId, record.name)?.expiresAtMs === undefined
  )
}

/**
 * Creates the missing directories of a path with these attributes.
 * @param isImplicit see `DirectoryRecord`
 * @returns the id of the last directory
 */
export function makeDirectories(
  draft: NamespaceDraft,
  place: Place,
  attributes: Attributes,
  isImplicit = false,
): DirectoryId {
  checkAttached(draft, place.directoryId)
  let id = place.directoryId
  for (const [depth, name] of place.names.entries()) {
    const entry = draft.entry(id, name)
    // The top-level folder is the bucket.
    const isBelowTop = id !== ROOT_DIRECTORY
    if (entry === undefined)
      id = makeDirectory(draft, id, name, attributes, isImplicit && isBelowTop)
    else if (entry.kind === 'directory') id = entry.directoryId
    else throw notDirectory(draft, place, depth + 1)
  }
  return id
}

export function makeDirectory(
  draft: NamespaceDraft,
  parentId: DirectoryId,
  name: string,
  attributes: Attributes,
  isImplicit = false,
): DirectoryId {
  draft.checkLookupsLeft()
  const directoryId = draft.addDirectory({
    parentId,
    name,
    attributes: resolveAttributes('directory', attributes, draft.directory(parentId)!.attributes),
    ...(isImplicit && { isImplicit }),
  })
  draft.setEntry(parentId, name, { kind: 'directory', directoryId })
  return directoryId
}
