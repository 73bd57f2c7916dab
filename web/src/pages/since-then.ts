/** Compares a folder's current state with its state in a history block. */
import type { Entry } from '../api/drive'
import type { Folder } from '../state/folders'

export interface Since {
  readonly text: string
  readonly isSame: boolean
  /** The word under which the summary counts the entry. */
  readonly counted?: string
}

const SAME: Since = { text: 'Unchanged', isSame: true }
const DELETED: Since = { text: 'Deleted', isSame: false, counted: 'deleted' }
const CHANGED: Since = { text: 'Changed', isSame: false, counted: 'changed' }
const UNKNOWN: Since = { text: 'Not compared', isSame: false, counted: 'not compared' }
const LOADING: Since = { text: '', isSame: true }
const TOTALS = ['changed', 'moved', 'deleted', 'not compared']

/**
 * Works out what has happened to a folder's entries since an earlier state. A subfolder is compared
 * by its version, which changes whenever anything below it does.
 *
 * @param now the folder's current listing, or undefined if it is not known
 * @param isOwn checks whether the user can see everything below a path
 * @returns `of`, which describes what happened to one entry, and `parts`, which are totals such as
 *   `4 changed` and `1 deleted`. They are undefined while the listing is loading
 */
export function sinceThen(
  entries: readonly Entry[],
  now: Folder | undefined,
  isOwn: (path: string) => boolean,
): { of(entry: Entry): Since; parts?: string[] } {
  const isGone = now?.error?.code === 'not_found'
  if (now === undefined || (now.error && !isGone))
    return { of: () => UNKNOWN, parts: ['couldn’t compare with now'] }
  if (!now.isComplete && !isGone) return { of: () => LOADING }
  const current = new Map((isGone ? [] : now.entries).map((entry) => [entry.path, entry]))
  const of = ({ path, kind, cid, version, currentPath }: Entry): Since => {
    if (currentPath && currentPath !== path)
      return { text: `Moved to ${currentPath}`, isSame: false, counted: 'moved' }
    const today = current.get(path)
    if (today === undefined) return DELETED
    if (today.kind !== kind) return CHANGED
    if (kind === 'file') return today.cid === cid ? SAME : CHANGED
    if (today.version === version) return SAME
    // The change may have been in a part of the folder that the user can't see.
    return isOwn(path) ? CHANGED : UNKNOWN
  }
  const before = new Set(entries.map(({ path, currentPath }) => currentPath || path))
  const fates = entries.map((entry) => of(entry).counted)
  const counts = [
    ...TOTALS.map((word) => [fates.filter((fate) => fate === word).length, word] as const),
    [[...current.keys()].filter((path) => !before.has(path)).length, 'added'] as const,
  ]
  const parts = counts.filter(([count]) => count > 0).map(([count, word]) => `${count} ${word}`)
  return { of, parts }
}
