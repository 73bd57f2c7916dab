/**
 * Changes of files: create, rename, move, copy, delete, restore. Listings show a change before the node has
 * answered. If the node refuses it, the listing is corrected.
 */
import { peopleWithFolderIn } from '../../../src/base/write-scope'
import {
  type Changed,
  copyPath,
  type Entry,
  joinPath,
  makeFolder,
  movePath,
  namesOf,
  parentOf,
  removePath,
} from '../api/drive'
import { listUsers } from '../api/people'
import { ApiError } from '../api/rpc'
import { type PastVersion, restore, undoChange } from '../api/versions'
import { plural } from '../ui/format'
import { changeListing, folderStore, readFolder, refreshAround } from './folders'
import { person } from './person'
import { Store } from './store'
import { endToast, showToast, toast } from './toasts'

/** Paths that are being moved or removed. Lists don't show them. */
export const leaving = new Store<ReadonlySet<string>>(new Set())

/** New paths of entries that are being moved. Lists show them already, but the node doesn't know them yet. */
export const arriving = new Store<ReadonlySet<string>>(new Set())

function hide(paths: readonly string[]): void {
  leaving.set(new Set([...leaving.value, ...paths]))
}

function unhide(paths: readonly string[]): void {
  leaving.set(new Set([...leaving.value].filter((path) => !paths.includes(path))))
}

export function report(error: unknown): void {
  showToast(error instanceof ApiError ? sentenceOf(error) : String(error))
}

/** Like {@link sentenceOf}, for something that could not be read. */
export function readErrorOf(error: ApiError): string {
  const { code } = error
  if (code === 'offline') return 'The node does not answer.'
  if (code !== 'unavailable' && code !== 'deadline_exceeded') return sentenceOf(error)
  return 'This can’t be shown now: the node does not reach the other machines.'
}

/** Describes an error. People who are not administrators get no details that only those can act on. */
export function sentenceOf({ code, sentence }: ApiError): string {
  if (code === 'offline') return 'The node does not answer. Nothing was changed.'
  if (code === 'already_exists') return 'There is something with this name already.'
  if (code === 'unavailable') return 'The drive can only be read now.'
  if (person.value.role === 'admin') return sentence
  if (code === 'data_loss') return 'This file can’t be read. Tell an administrator.'
  if (code === 'internal')
    return 'The drive has failed. If it happens again, tell an administrator.'
  return code === 'resource_exhausted' ? `${sentence} An administrator can help.` : sentence
}

export function nameOf(path: string): string {
  return namesOf(path).at(-1) ?? 'Drive'
}

/** “Plan.pdf” or 3 files */
function whatOf(paths: readonly string[]): string {
  return paths.length === 1 ? `“${nameOf(paths[0]!)}”` : plural(paths.length, 'item')
}

/** @returns the path of a new, empty folder, for which the person then enters a name */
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

export async function rename(entry: Entry, name: string): Promise<void> {
  const folder = parentOf(entry.path)
  const path = joinPath(folder, name)
  if (name === '' || name === entry.name) return
  await moveAll([[entry.path, path]], `Renamed to “${name}”`)
}

export async function moveInto(paths: readonly string[], folder: string): Promise<void> {
  const moves = paths
    .filter((path) => parentOf(path) !== folder && !`${folder}/`.startsWith(`${path}/`))
    .map((path): Move => [path, joinPath(folder, nameOf(path))])
  if (moves.length > 0) await moveAll(moves, `Moved ${whatOf(paths)} to “${nameOf(folder)}”`)
}

type Move = [from: string, to: string]

async function moveAll(moves: readonly Move[], text: string): Promise<void> {
  const changes: number[] = []
  // The `undo` of an older toast would undo the wrong change now.
  endToast()
  for (const [from, to] of moves) moveInListing(from, to)
  const hidden = moves.map(([from]) => from)
  hide(hidden)
  arriving.set(new Set(moves.map(([, to]) => to)))
  try {
    for (const [from, to] of moves) {
      changes.push((await movePath(from, to)).version)
    }
  } catch (error) {
    report(error)
  }
  arriving.set(new Set())
  void refreshAround(moves.flat()).then(() => unhide(hidden))
  if (changes.length < moves.length) return
  const undo = () => void undoAll(changes, moves.flat())
  showToast(text, { undo })
  const shown = toast.value
  const names = await peopleLeftBehind(moves)
  if (names === '' || toast.value !== shown) return
  const warning = `What ${names} may do there doesn’t follow: check it in Settings, under People.`
  showToast(`${text}. ${warning}`, { undo })
}

/** Returns the names of the people whose rights name one of the old paths. Only admins can find that out. */
async function peopleLeftBehind(moves: readonly Move[]): Promise<string> {
  const users = person.value.role === 'admin' ? await listUsers({}).catch(() => []) : []
  const found = new Set(moves.flatMap(([from]) => peopleWithFolderIn(users, from)))
  return [...found].map(({ name }) => name).join(', ')
}

/** Undoes changes by their numbers, the last one first, and reads the folders of these paths again. */
export async function undoAll(changes: readonly number[], paths: readonly string[]): Promise<void> {
  try {
    for (const change of [...changes].reverse()) await undoChange(change)
  } catch (error) {
    report(error)
  } finally {
    await refreshAround(paths)
  }
}

function moveInListing(from: string, to: string): void {
  const isRename = parentOf(from) === parentOf(to)
  changeListing(parentOf(from), (entries) =>
    isRename
      ? entries.map((one) => (one.path === from ? { ...one, path: to, name: nameOf(to) } : one))
      : entries.filter(({ path }) => path !== from),
  )
}

/** Moves entries to the trash. They vanish from the lists at once. */
export function remove(paths: readonly string[]): void {
  const removing = removeAll(paths)
  // The toast must be replaced before the request. Otherwise a quick undo would undo the change before.
  const verb = paths.length === 1 ? 'is' : 'are'
  showToast(`${whatOf(paths)} ${verb} in the trash`, {
    undo: async () => void undoAll(await removing, paths),
  })
}

/** @returns the numbers of the changes that can be undone */
async function removeAll(paths: readonly string[]): Promise<number[]> {
  hide(paths)
  const changes: number[] = []
  try {
    for (const path of paths) {
      const change = await removePath(path)
      if (change !== undefined) changes.push(change)
      else showToast(`“${nameOf(path)}” is gone for good: this drive keeps no trash`)
    }
  } catch (error) {
    report(error)
  }
  await refreshAround(paths)
  unhide(paths)
  return changes
}

/** Restores a past version. */
export async function bringBack(past: PastVersion): Promise<void> {
  try {
    const { path, version } = await restore(past)
    await refreshAround([path])
    showToast(`${whatOf([path])} is back`, { undo: () => void undoAll([version], [path]) })
  } catch (error) {
    report(error)
  }
}

/** `Plan.pdf` → `Plan 2.pdf` → `Plan 3.pdf` */
export function nextName(path: string): string {
  const [, stem = path, ending = ''] = /^(.*?)(\.[^./]*)?$/s.exec(path) ?? []
  const [, name = stem, number] = /^(.*) (\d{1,3})$/s.exec(stem) ?? []
  return `${name} ${number === undefined ? 2 : Number(number) + 1}${ending}`
}

/** Copies entries beside themselves, under the next free name. */
export async function duplicate(entries: readonly Entry[]): Promise<void> {
  const paths = entries.map(({ path }) => path)
  for (const folder of new Set(paths.map(parentOf))) {
    await copyInto(
      paths.filter((path) => parentOf(path) === folder),
      folder,
    )
  }
}

/** Copies entries into a folder. If a name is taken there, the copy gets the next free one. */
export async function copyInto(paths: readonly string[], folder: string): Promise<void> {
  endToast()
  const copies: Changed[] = []
  try {
    if (!folderStore(folder).value.isComplete) await readFolder(folder)
    const taken = new Set(folderStore(folder).value.entries.map(({ path }) => path))
    for (const path of paths) {
      let to = joinPath(folder, nameOf(path))
      while (taken.has(to)) to = nextName(to)
      copies.push(await copyPath(path, to))
      taken.add(to)
    }
    showToast(`Copied ${whatOf(paths)}`, {
      undo: () =>
        void undoAll(
          copies.map(({ version }) => version),
          copies.map(({ path }) => path),
        ),
    })
  } catch (error) {
    report(error)
  }
  await readFolder(folder)
}
