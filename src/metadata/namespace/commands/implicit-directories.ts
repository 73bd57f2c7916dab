/**
 * Creates directories and cleans up implicit ones. An implicit directory exists only because an S3
 * key contains its path. It is removed along with its last key, as Hadoop and fsspec expect. Pure.
 */

import type { Attributes, Place } from '../../../wire/state/types.js'
import type { ApplyContext } from '../../state-machine/index.js'
import { resolveAttributes } from '../inheritance.js'
import { type DirectoryId, ROOT_DIRECTORY } from '../types.js'
import { checkAttached, notDirectory } from '../walk.js'
import { NamespaceTransaction } from './transaction.js'

/** Marks a directory as explicitly created, so that it is kept when it becomes empty. */
export function makeExplicit(tx: NamespaceTransaction, id: DirectoryId): void {
  const record = tx.directory(id)
  if (record?.isImplicit) tx.setDirectory(id, { ...record, isImplicit: false })
}

/**
 * Marks a directory as explicitly created and saves the change. This is {@link makeExplicit} for
 * commands that have no namespace transaction.
 */
export function keepDirectory(context: ApplyContext, id: DirectoryId): void {
  const tx = new NamespaceTransaction(context)
  makeExplicit(tx, id)
  tx.save()
}

/**
 * Removes a directory if it is implicit and empty, and then does the same for each of its
 * ancestors. They do not become past versions, because restoring a file recreates its parents. If
 * the command reaches its lookup limit, the remaining ancestors are left in place.
 */
export function removeImplicit(tx: NamespaceTransaction, directoryId: DirectoryId): void {
  for (let id = directoryId; tx.hasLookupsLeft && isUnused(tx, id); ) {
    const { parentId, name } = tx.directory(id)!
    tx.setEntry(parentId, name, undefined)
    tx.dropDirectory(id)
    id = parentId
  }
}

/**
 * Checks whether a directory is implicit, empty and safe to remove. It must be kept if it has a
 * quota, policy, undo window, expiry time or retention hold, because those would be lost with it.
 */
function isUnused(tx: NamespaceTransaction, id: DirectoryId): boolean {
  const record = tx.directory(id)
  return (
    record?.isImplicit === true &&
    record.entries === 0 &&
    !tx.quotas.isFixed(id) &&
    !tx.policies.hasOwn(id) &&
    !tx.windows.folders.has(id) &&
    tx.windows.heldUntilMs(id, tx.confirmedMs) === 0 &&
    tx.entry(record.parentId, record.name)?.expiresAtMs === undefined
  )
}

/**
 * Creates any missing directories along a path with the given attributes, like `mkdir -p`.
 * @param isImplicit see `DirectoryRecord`
 * @returns the id of the last directory
 */
export function makeDirectories(
  tx: NamespaceTransaction,
  place: Place,
  attributes: Attributes,
  isImplicit = false,
): DirectoryId {
  checkAttached(tx, place.directoryId)
  let id = place.directoryId
  for (const [depth, name] of place.names.entries()) {
    const entry = tx.entry(id, name)
    // The top-level folder is the bucket.
    const isBelowTop = id !== ROOT_DIRECTORY
    if (entry === undefined) id = makeDirectory(tx, id, name, attributes, isImplicit && isBelowTop)
    else if (entry.kind === 'directory') id = entry.directoryId
    else throw notDirectory(tx, place, depth + 1)
  }
  return id
}

/**
 * Creates a directory and its entry in the parent, and returns its id. The caller must check that
 * the name is free.
 */
export function makeDirectory(
  tx: NamespaceTransaction,
  parentId: DirectoryId,
  name: string,
  attributes: Attributes,
  isImplicit = false,
): DirectoryId {
  tx.checkLookupsLeft()
  const directoryId = tx.addDirectory({
    parentId,
    name,
    attributes: resolveAttributes('directory', attributes, tx.directory(parentId)!.attributes),
    ...(isImplicit && { isImplicit }),
  })
  tx.setEntry(parentId, name, { kind: 'directory', directoryId })
  return directoryId
}
