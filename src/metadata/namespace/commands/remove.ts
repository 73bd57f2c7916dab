/**
 * The `remove` and `prune` commands. Pure.
 *
 * Deleting a directory tree takes two phases, so that no single command has to do unbounded work.
 * First, one small command detaches the directory, which makes all of its entries unreachable.
 * Later, `prune` commands delete the entries in batches.
 */

import * as wire from '../../../wire/state/messages.js'
import type { Prune, Remove, RemoveResult } from '../../../wire/state/types.js'
import { stateError } from '../../state-machine/index.js'
import { checkExpected, checkNames, notFound, pathOf, spotAt } from '../walk.js'
import { namespaceCommand } from './define.js'
import { removeImplicit } from './implicit-directories.js'
import { checkAuthor, disposeEntry } from './past.js'
import { discardTemporary } from './thinning.js'
import type { NamespaceTransaction } from './transaction.js'

export const remove = namespaceCommand({
  type: 'remove',
  tag: 53,
  request: wire.Remove,
  result: wire.RemoveResult,
  version: 2,
  audit: null,
  apply: applyRemove,
})

/**
 * Removes an entry, keeping it as a past version where applicable. Returns the change number for
 * `undo`.
 * @throws FAILED_PRECONDITION if the entry is a non-empty directory and `recursive` is false
 */
export function applyRemove(
  tx: NamespaceTransaction,
  { place, recursive, expected, by, emptySinceNs, parents, temporary, change = tx.version }: Remove,
): RemoveResult {
  checkNames(tx, place)
  checkAuthor(by)
  const spot = spotAt(tx, place)
  const { directoryId, name, entry } = spot
  if (entry === undefined) throw notFound(tx, place)
  checkExpected(tx, place, entry, expected, true)
  const folder = entry.kind === 'directory' ? tx.directory(entry.directoryId) : undefined
  if (folder !== undefined && folder.entries > 0 && !recursive) {
    const path = pathOf(tx, place)
    throw stateError('notEmpty', path)
  }
  const isEmptyBucket = folder?.entries === 0 && folder.ctimeNs === emptySinceNs
  tx.setEntry(directoryId, name, undefined)
  if (temporary === undefined || !discardTemporary(tx, spot, temporary))
    disposeEntry(tx, spot, { by, isReplaced: false, isEmptyBucket, change })
  if (parents) removeImplicit(tx, directoryId)
  return { change }
}

export const prune = namespaceCommand({
  type: 'prune',
  tag: 54,
  request: wire.Prune,
  result: wire.PruneResult,
  audit: null,
  apply: applyPrune,
})

function applyPrune(tx: NamespaceTransaction, { directoryId, names }: Prune): { left: number } {
  // A previous leader may have finished pruning this directory.
  if (!tx.isDetached(directoryId)) return { left: 0 }
  for (const name of names) {
    // The leader prunes the remaining names with its next command.
    if (tx.isBudgetExhausted) break
    const entry = tx.entry(directoryId, name)
    if (entry === undefined) continue
    tx.setEntry(directoryId, name, undefined)
    if (entry.kind === 'file') tx.unrefer(entry)
    if (entry.kind === 'directory') tx.detach(entry.directoryId)
  }
  const left = tx.directory(directoryId)?.entries ?? 0
  if (left === 0) tx.dropDetached(directoryId)
  return { left }
}
