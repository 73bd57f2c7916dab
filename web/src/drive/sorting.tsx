/** Sorting of the file list, and the column headers that control it. */
import type { Entry } from '../api/drive'
import { Icon } from '../ui/icons'

export interface Sorting {
  readonly by: 'name' | 'changedAt' | 'takenAt' | 'sizeBytes'
  readonly isDescending: boolean
}

const COLUMNS: { by: Sorting['by']; title: string; className: string }[] = [
  { by: 'name', title: 'Name', className: 'what' },
  { by: 'changedAt', title: 'Changed', className: 'changed' },
  { by: 'sizeBytes', title: 'Size', className: 'size' },
]

/** Collator for natural sort order, in which `Photo 2` comes before `Photo 10`. */
const names = new Intl.Collator('en', { numeric: true, sensitivity: 'base' })

/** Compares two entries by name in natural order, ignoring case and accents. */
export function byName(a: Entry, b: Entry): number {
  return names.compare(a.name, b.name)
}

/** Returns a sorted copy of the entries. Folders always come first. */
export function sortEntries(entries: readonly Entry[], { by, isDescending }: Sorting): Entry[] {
  const sign = isDescending ? -1 : 1
  return [...entries].sort((a, b) => {
    const folders = Number(b.kind === 'directory') - Number(a.kind === 'directory')
    if (folders !== 0) return folders
    const order = by === 'name' ? 0 : (a[by] ?? a.changedAt) - (b[by] ?? b.changedAt)
    return sign * (order || byName(a, b))
  })
}

interface ListHeaderProps {
  sorting: Sorting
  onSort(sorting: Sorting): void
}

/** Renders the column headers. Clicking one sorts by that column, or reverses the order. */
export function ListHeader({ sorting, onSort }: ListHeaderProps) {
  return (
    <div className="columns" role="toolbar" aria-label="Sort by">
      {COLUMNS.map(({ by, title, className }) => {
        const isActive = sorting.by === by
        const direction = sorting.isDescending ? 'descending' : 'ascending'
        return (
          <button
            type="button"
            key={by}
            className={className}
            aria-pressed={isActive}
            aria-label={isActive ? `${title}, ${direction}` : title}
            onClick={() =>
              onSort({ by, isDescending: isActive ? !sorting.isDescending : by !== 'name' })
            }
          >
            {title}
            {isActive && <Icon name={sorting.isDescending ? 'down' : 'up'} small />}
          </button>
        )
      })}
      <span className="copies">Copies</span>
    </div>
  )
}
