/**
 * File operations: create, rename, delete and restore. Listings are updated optimistically before
 * the node responds, and are corrected if the node rejects the change. `relocate.ts` moves and
 * copies entries into other folders.
 */
import { isMediaName, mayBeInItem, renameItem, separatedBy } from '../../../src/base/photo-items'
import {
  type Entry,
  joinPath,
  makeFolder,
  movePath,
  namesOf,
  parentOf,
  removePath,
  statIfThere,
} from '../api/drive'
import { ApiError } from '../api/rpc'
import { type PastVersion, restore, undoChange } from '../api/versions'
import { plural } from '../ui/format'
import { changeListing, folderStore, readFolder, refreshAround } from './folders'
import { filesOf, pathsByItem } from './items'
import { detoursText, restoreWithChoice } from './namesakes'
import { person } from './person'
import { otherCopiesOf } from './photo-copies'
import { outermost } from './place'
import { Store } from './store'
import { dismissToast, showToast } from './toasts'

/** Paths that are being moved or deleted, and are therefore hidden from listings. */
export const leaving = new Store<ReadonlySet<string>>(new Set())

/**
 * Destination paths of moves in progress. Listings already show them, but they don't exist on the
 * node yet.
 */
export const arriving = new Store<ReadonlySet<string>>(new Set())

/** Hides entries from all listings until {@link unhide} is called. */
export function hide(paths: readonly string[]): void {
  leaving.set(new Set([...leaving.value, ...paths]))
}

/** Ends the effect of {@link hide}. */
export function unhide(paths: readonly string[]): void {
  const shown = new Set(paths)
  leaving.set(new Set([...leaving.value].filter((path) => !shown.has(path))))
}

/** Shows an error to the user as a toast. */
export function report(error: unknown): void {
  showToast(error instanceof ApiError ? sentenceOf(error) : String(error))
}

/** Shows the error of a failed read as a toast. Use {@link report} for failed changes. */
export function reportReadError(error: unknown): void {
  showToast(error instanceof ApiError ? readErrorOf(error) : String(error))
}

/** Returns the user-facing message for a failed read. Use {@link sentenceOf} for failed changes. */
export function readErrorOf(error: ApiError): string {
  const { code } = error
  if (code === 'offline') return 'The drive is not responding.'
  if (code !== 'unavailable' && code !== 'deadline_exceeded') return sentenceOf(error)
  return 'This can’t be loaded right now because the drive can’t reach its other machines.'
}

/**
 * Returns the user-facing message for an API error. Details that only admins can act on are hidden
 * from other users.
 */
export function sentenceOf({ code, sentence }: ApiError): string {
  // The connection may have failed after the node had received the request.
  if (code === 'offline') return 'The drive is not responding. Your change may not have been saved.'
  if (code === 'unauthenticated')
    return 'This was interrupted because your session or your access has changed. Try again.'
  if (code === 'already_exists') return 'An item with this name already exists.'
  if (code === 'unavailable') return 'The drive is read-only right now.'
  if (person.value.role === 'admin') return sentence
  if (code === 'data_loss') return 'This file can’t be read. Contact an administrator.'
  if (code === 'internal')
    return 'Something went wrong. If it happens again, contact an administrator.'
  return code === 'resource_exhausted' ? `${sentence} Ask an administrator for help.` : sentence
}

/** Returns the last component of a path, or "Drive" for the root. */
export function nameOf(path: string): string {
  return namesOf(path).at(-1) ?? 'Drive'
}

/** Counts paths as "3 items", or as "3 files" if they are photos with their companions. */
export function countOf(paths: readonly string[]): string {
  const items = pathsByItem(paths)
  const arePhotos = items.length < paths.length && items.every(([main]) => isMediaName(main!))
  return plural(paths.length, arePhotos ? 'file' : 'item')
}

/**
 * Describes paths for a toast: a single path by its quoted name, and several by their count ("3
 * items").
 */
export function whatOf(paths: readonly string[]): string {
  return paths.length === 1 ? `“${nameOf(paths[0]!)}”` : countOf(paths)
}

/**
 * Creates an empty folder with a placeholder name, for the user to rename.
 *
 * @returns the new folder's path, or undefined if it could not be created
 */
export async function newFolder(folder: string): Promise<string | undefined> {
  const names = new Set(folderStore(folder).value.entries.map(({ name }) => name))
  let name = 'New folder'
  for (let number = 2; names.has(name); number++) name = `New folder ${number}`
  const path = joinPath(folder, name)
  try {
    await makeFolder(path)
    await readFolder(folder)
    return path
  } catch (error) {
    report(error)
    return undefined
  }
}

/**
 * Renames an entry with its companions, and offers to undo the change. Does nothing if the name is
 * empty or unchanged, and refuses a name that would separate any photo from a companion.
 */
export async function rename(entry: Entry, name: string): Promise<void> {
  const folder = parentOf(entry.path)
  if (name === '' || name === entry.name) return
  const from = filesOf([entry]).map(({ path }) => path)
  const to = renamedPaths(from, joinPath(folder, name))
  const moves = from.map((path, at): Move => [path, to[at]!]).filter(([a, b]) => a !== b)
  const mayRegroup = entry.kind === 'file' && (from.length > 1 || mayBeInItem(name))
  if (mayRegroup && !folderStore(folder).value.isComplete) await readFolder(folder)
  const [main, lost] = (mayRegroup && separatedIn(entry, to)) || []
  const copies = otherCopiesOf([entry])
  const where = copies && ` in ${folder}, but not ${copies}`
  if (lost !== undefined)
    showToast(`This name would separate “${lost}” from “${main}”. Choose another name.`)
  else if (from.length === 1) await moveAll(moves, `Renamed to “${name}”${where}`)
  else await moveTogether(moves, `Renamed ${plural(moves.length, 'file')} to “${name}”${where}`)
}

/** Applies {@link separatedBy} to a folder's listing. A name that is in use is reported later. */
function separatedIn(entry: Entry, to: readonly string[]) {
  const own = filesOf([entry])
  const newNames = new Map(own.map(({ name }, at) => [name, nameOf(to[at]!)]))
  const { entries } = folderStore(parentOf(entry.path)).value
  const others = entries.filter(({ kind, name }) => kind === 'file' && !newNames.has(name))
  if (others.some(({ path }) => to.includes(path))) return undefined
  return separatedBy([...own, ...others], newNames)
}

/** Returns the paths that the files of one item get if its main file, the first, moves to `to`. */
export function renamedPaths(paths: readonly string[], to: string): string[] {
  if (paths.length === 1) return [to]
  return renameItem(paths.map(nameOf), nameOf(to)).map((name) => joinPath(parentOf(to), name))
}

/**
 * Moves either all files into one folder or none. Files are moved one at a time, so a failure would
 * otherwise separate a photo from its companions.
 */
async function moveTogether(moves: readonly Move[], text: string): Promise<void> {
  const folder = parentOf(moves[0]![1])
  if (!folderStore(folder).value.isComplete) await readFolder(folder)
  const taken = new Set(folderStore(folder).value.entries.map(({ path }) => path))
  const [, to] = moves.find(([, path]) => taken.has(path)) ?? []
  if (to === undefined) await moveAll(moves, text, { rollsBack: true })
  else showToast(`An item named “${nameOf(to)}” already exists.`)
}

type Move = [from: string, to: string]

/** Stops at the first move that fails. With `rollsBack`, the earlier ones are then undone. */
async function moveAll(
  moves: readonly Move[],
  text: string,
  { rollsBack = false } = {},
): Promise<void> {
  const changes: number[] = []
  // Dismiss the previous toast, whose undo button would now undo the wrong change.
  dismissToast()
  for (const [from, to] of moves) renameInListing(from, to)
  const hidden = moves.map(([from]) => from)
  hide(hidden)
  arriving.set(new Set(moves.map(([, to]) => to)))
  try {
    for (const [from, to] of moves) {
      changes.push((await movePath(from, to)).version)
    }
  } catch (error) {
    if (rollsBack) await undoAll(changes, [])
    report(error)
  }
  arriving.set(new Set())
  void refreshAround(moves.flat()).then(() => unhide(hidden))
  if (changes.length < moves.length) return
  showToast(text, { undo: () => void undoAll(changes, moves.flat()) })
}

/** Undoes changes in reverse order, then refreshes the folders that contain `paths`. */
export async function undoAll(changes: readonly number[], paths: readonly string[]): Promise<void> {
  try {
    for (const change of [...changes].reverse()) {
      const detour = await undoChange(change)
      if (detour) showToast(`Restored${detoursText({ detours: [detour], detourCount: 1 })}`)
    }
  } catch (error) {
    report(error)
  } finally {
    await refreshAround(paths)
  }
}

function renameInListing(from: string, to: string): void {
  changeListing(parentOf(from), (entries) =>
    entries.map((one) => (one.path === from ? { ...one, path: to, name: nameOf(to) } : one)),
  )
}

/** Moves entries to the trash, and hides them from listings immediately. */
export function remove(paths: readonly string[]): void {
  const removing = removeAll(paths)
  // Replace the toast without waiting for the response. Otherwise a quick undo would revert the
  // previous change.
  const verb = paths.length === 1 ? 'is' : 'are'
  showToast(`${whatOf(paths)} ${verb} in the trash`, {
    undo: async () => void undoAll(await removing, paths),
  })
}

/**
 * Deletes the entries at `paths`, and returns the change numbers of the deletions that can be
 * undone.
 */
async function removeAll(paths: readonly string[]): Promise<number[]> {
  hide(paths)
  const changes: number[] = []
  try {
    for (const path of outermost(paths)) {
      const change = await removePath(path)
      if (change !== undefined) changes.push(change)
      else showToast(`“${nameOf(path)}” was permanently deleted because the trash is turned off`)
    }
  } catch (error) {
    report(error)
  }
  await refreshAround(paths)
  unhide(paths)
  return changes
}

/** Restores an earlier version or a deleted entry, and offers to undo the change. */
export async function restoreVersion(past: PastVersion): Promise<void> {
  try {
    const restored = await restoreWithChoice((namesakes) => restore(past, namesakes))
    if (restored === undefined) return
    const { path, version } = restored
    await refreshAround([path])
    showToast(`Restored ${whatOf([path])}${detoursText(restored)}`, {
      undo: () => void undoAll([version], [path]),
    })
  } catch (error) {
    report(error)
  }
}

/**
 * Restores a copy of something from the past into a folder, under the next available name.
 *
 * @param restoreTo writes the copy to a path, and must fail if that path exists
 */
export async function restoreCopy(
  path: string,
  folder: string,
  restoreTo: (to: string) => Promise<unknown>,
): Promise<void> {
  try {
    let to = joinPath(folder, nameOf(path))
    while (await statIfThere(to)) to = nextName(to)
    await restoreTo(to)
    showToast(`Restored a copy as ${to}`)
  } catch (error) {
    report(error)
  }
}

/**
 * Adds or increments the number at the end of a name: `Plan.pdf` → `Plan 2.pdf` → `Plan 3.pdf`. The
 * name of a folder has no extension, and neither has one like `.profile`.
 */
export function nextName(path: string, kind: Entry['kind'] = 'file'): string {
  const ending = (kind !== 'directory' && /(?<=[^/])\.[^./]*$/.exec(path)?.[0]) || ''
  const stem = path.slice(0, path.length - ending.length)
  const [, name = stem, number] = /^(.*) (\d{1,3})$/s.exec(stem) ?? []
  return `${name} ${number === undefined ? 2 : Number(number) + 1}${ending}`
}
