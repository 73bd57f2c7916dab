/** Groups photos by the day on which they were taken. */
import type { Entry } from '../api/drive'
import { isPhotoOrVideo, previewOf } from '../preview/kinds'
import { formatDay, plural } from '../ui/format'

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
 */
export function arePhotos(entries: readonly Entry[]): boolean {
  const files = entries.filter(({ kind }) => kind === 'file')
  return (
    files.length >= FILES_MIN && files.filter(isPhotoOrVideo).length >= SHARE_MIN * files.length
  )
}

/**
 * Groups entries by the day on which they were taken or last modified. Folders form a group without
 * a title.
 *
 * @param entries sorted with folders first, then files by time
 */
export function groupsByDay(entries: readonly Entry[]): Group[] {
  const groups: { first: number; title?: string }[] = []
  for (const [first, entry] of entries.entries()) {
    const title =
      entry.kind === 'directory' ? undefined : formatDay(entry.takenAt ?? entry.changedAt)
    const last = groups.at(-1)
    if (last !== undefined && last.title === title) continue
    groups.push({ first, ...(title !== undefined && { title }) })
  }
  return groups.map((group, index) => {
    const count = (groups[index + 1]?.first ?? entries.length) - group.first
    const shown = entries.slice(group.first, group.first + count)
    const isPhotos = shown.every((entry) => previewOf(entry) === 'image')
    return { ...group, detail: plural(count, isPhotos ? 'photo' : 'file') }
  })
}
