/** Removes from lists what a person who may use only some folders must not see. */

import type { EntryChange, PathEntry } from '../../contract/index.js'
import type { CanSee } from './methods.js'

export function visiblePage({ entries }: { entries: PathEntry[] }, canSee: CanSee, mayUse: CanSee) {
  return { entries: visibleEntries(entries, canSee, mayUse) }
}

/** Of the folders that lead to those of the caller, only the names are shown. An entry that has moved out of sight looks removed. */
export function visibleEntries(entries: PathEntry[], canSee: CanSee, mayUse: CanSee): PathEntry[] {
  return entries
    .filter(({ path }) => canSee(path))
    .map((entry) => (mayUse(entry.path) ? entry : { ...entry, entries: 0, sizeBytes: 0 }))
    .map((entry) =>
      !entry.currentPath || canSee(entry.currentPath) ? entry : { ...entry, currentPath: '' },
    )
}

/**
 * An entry that moves in or out looks as if it was added or removed. Changes of the folders above are shown, because
 * those of the caller may have moved with them.
 */
export function visibleChanges(changes: EntryChange[], canSee: CanSee): EntryChange[] {
  return changes.flatMap((change) => {
    const { kind, path, from } = change
    if (kind !== 'moved') return canSee(path) ? [change] : []
    const [isTo, isFrom] = [canSee(path), canSee(from)]
    if (isTo && isFrom) return [change]
    if (isTo) return [{ ...change, kind: 'added', from: '' }]
    return isFrom ? [{ ...change, kind: 'removed', path: from, from: '' }] : []
  })
}
