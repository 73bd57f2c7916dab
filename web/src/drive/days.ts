/** Groups photos by the day on which they were taken. */
import { isVideoName } from '../../../src/base/photo-items'
import type { Entry } from '../api/drive'
import { isMedia } from '../preview/kinds'
import { filesOf } from '../state/items'
import { formatDay, plural } from '../ui/format'
import { sortEntries } from './sorting'

/** A run of consecutive entries that share a heading. */
export interface Group {
  /** Index of the group's first entry. */
  readonly first: number
  readonly title?: string
  readonly detail?: string
}

const FILES_MIN = 3
const SHARE_MIN = 0.6

/**
 * Returns whether the entries contain at least three files and most of them are photos or videos.
 * Companion files count as photos.
 */
export function arePhotos(entries: readonly Entry[]): boolean {
  const files = entries.filter(({ kind }) => kind === 'file')
  const count = filesOf(files).length
  return count >= FILES_MIN && filesOf(files.filter(isMedia)).length >= SHARE_MIN * count
}

const isOtherFile = (entry: Entry) => entry.kind !== 'directory' && !isMedia(entry)

/** Sorts entries for the view by day: folders, then photos from newest to oldest, then the rest. */
export function sortByDay(entries: readonly Entry[]): Entry[] {
  const sorted = sortEntries(entries, { by: 'takenAt', isDescending: true })
  return [...sorted.filter((entry) => !isOtherFile(entry)), ...sorted.filter(isOtherFile)]
}

/**
 * Groups entries by the day on which they were taken or last modified. Folders form a group without
 * a title, and the files after the last photo form the group "Other files".
 *
 * @param entries sorted as by {@link sortByDay}
 * @param hasMore whether more entries may follow, so that the size of the last group is unknown
 */
export function groupsByDay(entries: readonly Entry[], hasMore: boolean): Group[] {
  const groups: { first: number; title?: string }[] = []
  const others = entries.findLastIndex((entry) => !isOtherFile(entry)) + 1
  for (const [first, entry] of entries.entries()) {
    const day = first < others ? formatDay(entry.takenAt ?? entry.changedAt) : 'Other files'
    const title = entry.kind === 'directory' ? undefined : day
    const last = groups.at(-1)
    if (last !== undefined && last.title === title) continue
    groups.push({ first, ...(title !== undefined && { title }) })
  }
  return groups.map((group, index) => {
    if (hasMore && index === groups.length - 1) return group
    const count = (groups[index + 1]?.first ?? entries.length) - group.first
    const shown = entries.slice(group.first, group.first + count)
    const isPhotos = shown.every((entry) => isMedia(entry) && !isVideoName(entry.name))
    return { ...group, detail: plural(count, isPhotos ? 'photo' : 'item') }
  })
}
