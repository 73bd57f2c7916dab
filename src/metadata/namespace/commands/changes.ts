/** Derives change feed events from the entries that a command has modified. Pure. */

import type { Change } from '../../state-machine/index.js'
import type { DirectoryId } from '../types.js'
import { isAttached, pathOf } from '../walk.js'
import type { NamespaceTransaction } from './transaction.js'

/**
 * Returns the change feed events for a command: the paths that it added, changed, moved or removed.
 */
export function changesOf(tx: NamespaceTransaction): Change[] {
  const { version, move } = tx
  const paths = new Map<DirectoryId, string | undefined>()
  /**
   * Returns an entry's path, or undefined inside a removed folder. The folder's removal was already
   * reported as a separate change.
   */
  const path = (directoryId: DirectoryId, name?: string): string | undefined => {
    if (!paths.has(directoryId)) {
      const place = { directoryId, names: [] }
      paths.set(directoryId, isAttached(tx, directoryId) ? pathOf(tx, place) : undefined)
    }
    const parent = paths.get(directoryId)
    if (parent === undefined || name === undefined) return parent
    return parent === '/' ? `/${name}` : `${parent}/${name}`
  }
  const changes: Change[] = []
  if (move !== undefined) {
    const from = path(move.from.directoryId, move.from.name)!
    // When a conflict is resolved, the same command also removes the other copies.
    for (const { directoryId, name, kind } of tx.changedEntries()) {
      const at = path(directoryId, name)!
      if (kind === 'removed' && at !== from) changes.push({ kind, path: at, version })
    }
    const to = path(move.to.directoryId, move.to.name)!
    return [...changes, { kind: 'moved', path: to, from, version }]
  }
  for (const id of tx.changedDirectories()) {
    changes.push({ kind: 'changed', path: path(id)!, version })
  }
  for (const { directoryId, name, kind } of tx.changedEntries()) {
    const at = path(directoryId, name)
    if (at !== undefined) changes.push({ kind, path: at, version })
  }
  return changes
}
