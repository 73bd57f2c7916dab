/** Keeps the page on its folder when somebody renames or moves that folder. */
import { namesOf, statIfThere } from '../api/drive'
import type { Person } from '../api/people'
import { sharedItem } from './links'
import { person } from './person'
import { place, replacePlace } from './place'

/** Returns where `path` is after `from` has moved to `to`, or undefined if it is not affected. */
function movedPath(path: string, from: string, to: string): string | undefined {
  return `${path}/`.startsWith(`${from}/`) ? to + path.slice(from.length) : undefined
}

/** Updates the paths of the open folder and of the Share dialog after `from` has moved to `to`. */
export function followMove(from: string, to: string): void {
  replacePlace(movedPath(place.value, from, to) ?? place.value)
  const item = sharedItem.value
  // Like its links, the dialog stays with a file's name, because editors rename the old version.
  if (item?.kind === 'file' && item.path === from) return
  const path = item && movedPath(item.path, from, to)
  if (item && path) sharedItem.set({ ...item, path })
}

/**
 * Stores the user's current permissions, and follows the open folder if they have moved with it.
 * The change stream can't report such a move, because the node aborts it when permissions change.
 */
export async function followPermissions(now: Person): Promise<void> {
  const before = person.value
  if (JSON.stringify(before) === JSON.stringify(now)) return
  person.set(now)
  // A folder that has moved keeps its position in the list.
  if (before.paths.length !== now.paths.length) return
  const open = place.value
  for (const [at, old] of before.paths.entries()) {
    if (now.paths.includes(old)) continue
    const [from, to] = withoutCommonEnd(old, now.paths[at]!)
    const moved = movedPath(open, from, to)
    if (moved === undefined || (await statIfThere(open)) || !(await statIfThere(moved))) continue
    return followMove(from, to)
  }
}

/** Shortens two paths to the folder that has moved: `/a/x` and `/b/x` become `/a` and `/b`. */
function withoutCommonEnd(from: string, to: string): [string, string] {
  const [a, b] = [namesOf(from), namesOf(to)]
  while (a.length > 1 && b.length > 1 && a.at(-1) === b.at(-1)) {
    a.pop()
    b.pop()
  }
  return [`/${a.join('/')}`, `/${b.join('/')}`]
}
