/** Compares a folder's current state with its state in a history block. */
import type { Change, Entry } from '../api/drive'
import { plural } from '../ui/format'

export interface Since {
  readonly text: string
  readonly isSame: boolean
}

interface Past {
  readonly entries: readonly Entry[]
  /** All changes made anywhere in the drive since the block. */
  readonly changes: readonly Change[]
}

const SAME: Since = { text: 'Unchanged', isSame: true }
const DELETED: Since = { text: 'Deleted', isSame: false }
const CHANGED: Since = { text: 'Changed', isSame: false }

/**
 * Works out what has happened to a folder's entries since an earlier state.
 *
 * @param now the entries that are currently in the folder
 * @returns `of`, which describes what happened to one entry, and `parts`, which are totals such as
 *   `4 changed` and `1 deleted`
 */
export function sinceThen({ entries, changes }: Past, now: readonly Entry[]) {
  const current = new Map(now.map((entry) => [entry.path, entry]))
  const hasMoved = ({ path, currentPath }: Entry) => Boolean(currentPath) && currentPath !== path
  const of = (entry: Entry): Since => {
    const { path, kind, cid, currentPath } = entry
    if (hasMoved(entry)) return { text: `Moved to ${currentPath}`, isSame: false }
    const today = current.get(path)
    if (today === undefined) return DELETED
    if (kind !== 'directory') return today.cid === cid && today.kind === kind ? SAME : CHANGED
    const count = changes.filter((change) => change.path.startsWith(`${path}/`)).length
    return count === 0 ? SAME : { text: `${plural(count, 'change')} inside`, isSame: false }
  }
  const before = new Set(entries.map(({ path, currentPath }) => currentPath || path))
  const stayed = entries.filter((entry) => !hasMoved(entry))
  const counts = [
    [stayed.filter((entry) => current.has(entry.path) && !of(entry).isSame).length, 'changed'],
    [entries.length - stayed.length, 'moved'],
    [stayed.filter((entry) => !current.has(entry.path)).length, 'deleted'],
    [now.filter(({ path }) => !before.has(path)).length, 'added'],
  ] as const
  const parts = counts.filter(([count]) => count > 0).map(([count, verb]) => `${count} ${verb}`)
  return { of, parts }
}
