/**
 * Moves and copies entries into a folder. The folder picker, the clipboard and drag and drop all end
 * here, so they handle names that already exist in the same way.
 *
 * Each request states which version it replaces, if any, so a file that the user was not asked about
 * is never overwritten. A photo and its companions are named together, and succeed or fail together.
 */
import {
  copyPath,
  type Entry,
  joinPath,
  keepsVersions,
  listFolder,
  movePath,
  parentOf,
} from '../api/drive'
import { ApiError, apiErrorOf } from '../api/rpc'
import {
  hide,
  nameOf,
  nextName,
  renamedPaths,
  report,
  sentenceOf,
  undoAll,
  unhide,
  whatOf,
} from './actions'
import { folderStore, refreshAround } from './folders'
import { pathsByItem } from './items'
import { guardLeaving } from './leaving'
import { person, refusalToChangeAll } from './person'
import { outermost, pathWithAncestors } from './place'
import { Prompt } from './prompt'
import { dismissToast, showToast } from './toasts'

export type RelocationVerb = 'move' | 'copy'

/** What has to be known about an entry to move or copy it. */
export type Movable = Pick<Entry, 'path' | 'kind' | 'sizeBytes' | 'changedAt'>

export interface Relocation {
  verb: RelocationVerb
  items: readonly Movable[]
}

/** An entry whose name is taken in the destination. */
export interface NameClash {
  item: Movable
  existing: Entry
  /** False if the entry is always kept beside the existing one, as a folder is. */
  isReplaceable: boolean
}

export type NameChoice = 'both' | 'replace' | 'skip'

export interface NameQuestion {
  verb: RelocationVerb
  folder: string
  clashes: readonly NameClash[]
  /** Whether skipping the clashes leaves anything to do. */
  hasOthers: boolean
  /** Whether the folder keeps replaced files, or undefined if the node can't say. */
  keepsVersions: boolean | undefined
}

/** Asks for the destination of a move or copy. */
export const folderPrompt = new Prompt<Relocation, string>()

/** Asks what to do about names that already exist. */
export const namePrompt = new Prompt<NameQuestion, NameChoice>()

interface RelocationStep {
  from: string
  to: string
  /** Version of the file that is replaced, or 0 if `to` must not exist. */
  versionTo: number
}

/** Interval at which a slow operation shows its progress. */
const PROGRESS_MS = 2_000
/**
 * Number of entries from which a cached listing of the destination is used instead of a new one. If
 * it is outdated, the node refuses the change.
 */
const LARGE_FOLDER = 5_000

/** Explains why a folder can't take these entries. Returns undefined if it isn't inside one. */
export function refusalToNest({ verb, items }: Relocation, folder: string): string | undefined {
  const above = new Set(pathWithAncestors(folder))
  const outer = items.find(({ path }) => above.has(path))
  return outer && `You can’t ${verb} “${nameOf(outer.path)}” into itself.`
}

/**
 * Moves or copies entries into a folder, asks what to do about names that exist there, and offers to
 * undo the change. Errors are shown as a toast.
 *
 * @param onStart called unless the operation is refused or cancelled
 */
export async function relocate(
  verb: RelocationVerb,
  given: readonly Movable[],
  folder: string,
  onStart?: () => void,
): Promise<void> {
  const items = verb === 'move' ? entriesToMove(given, folder) : given
  const refusal =
    refusalToNest({ verb, items }, folder) ??
    (verb === 'move'
      ? items.map(({ path }) => refusalToChangeAll(person.value, path)).find(Boolean)
      : undefined)
  if (refusal !== undefined)
    return showToast(`Nothing was ${verb === 'move' ? 'moved' : 'copied'}. ${refusal}`)
  // Dismiss the previous toast, whose undo button would now undo the wrong change.
  dismissToast()
  try {
    const groups = items.length === 0 ? [] : await plan({ verb, items }, folder)
    if (groups === undefined) return
    onStart?.()
    if (groups.length > 0) await execute(verb, groups, folder)
  } catch (error) {
    report(error)
  }
}

/** Opens the folder picker, and then moves or copies the entries to the chosen folder. */
export async function relocateWithPicker({ verb, items }: Relocation): Promise<void> {
  const folder = await folderPrompt.ask({ verb, items })
  if (folder !== undefined) await relocate(verb, items, folder)
}

/** Copies each entry within its own folder, under the next available name, as one change to undo. */
export async function duplicate(entries: readonly Entry[]): Promise<void> {
  const folders = [...new Set(entries.map(({ path }) => parentOf(path)))]
  const groups: RelocationStep[][] = []
  dismissToast()
  try {
    for (const folder of folders) {
      const items = entries.filter(({ path }) => parentOf(path) === folder)
      for (const group of (await plan({ verb: 'copy', items }, folder)) ?? []) groups.push(group)
    }
    await execute('copy', groups, folders[0]!)
  } catch (error) {
    report(error)
  }
}

/**
 * Leaves out the entries that are already in `folder`, and those that move with a selected ancestor,
 * as search results can.
 */
function entriesToMove(items: readonly Movable[], folder: string): Movable[] {
  const moved = items.filter(({ path }) => parentOf(path) !== folder)
  const paths = new Set(outermost(moved.map(({ path }) => path)))
  return moved.filter(({ path }) => paths.has(path))
}

/** Returns a folder's current entries by path. */
async function entriesIn(folder: string): Promise<Map<string, Entry>> {
  const { entries, isComplete } = folderStore(folder).value
  const pages = isComplete && entries.length >= LARGE_FOLDER ? [entries] : listFolder(folder)
  const found = new Map<string, Entry>()
  for await (const page of pages) for (const entry of page) found.set(entry.path, entry)
  return found
}

/**
 * Decides on the new path of each entry.
 *
 * @returns the steps, grouped by photo, or undefined if the user has cancelled
 */
async function plan({ verb, items }: Relocation, folder: string) {
  const existing = await entriesIn(folder)
  const sources = new Map(items.map((item) => [item.path, item]))
  const targetOf = (path: string) => joinPath(folder, nameOf(path))
  const groups = pathsByItem([...sources.keys()]).map((paths) => {
    const found = paths.flatMap((path) => {
      const there = existing.get(targetOf(path))
      // A copy within its own folder gets a new name without a question.
      return there && there.path !== path ? { item: sources.get(path)!, existing: there } : []
    })
    const isReplaceable = found.every(
      ({ item, existing }) =>
        item.kind === 'file' && existing.kind === 'file' && !sources.has(existing.path),
    )
    return { paths, clashes: found.map((clash) => ({ ...clash, isReplaceable })) }
  })
  const clashes = groups.flatMap((group) => group.clashes)
  const free = groups.filter((group) => group.clashes.length === 0)
  const question = { verb, folder, clashes, hasOthers: free.length > 0 }
  const choice =
    clashes.length === 0
      ? 'both'
      : await namePrompt.ask({ ...question, keepsVersions: await keepsVersions(folder) })
  if (choice === undefined) return undefined
  if (choice === 'replace' && !(await keepsVersions(folder)))
    throw new ApiError(
      'aborted',
      'nothing was replaced, because this folder keeps no earlier versions',
    )

  const chosen = choice === 'skip' ? free : groups
  const ownNames = new Set(chosen.flatMap(({ paths }) => paths.map(targetOf)))
  const planned = new Set<string>()
  return chosen.map(({ paths, clashes }): RelocationStep[] => {
    const replaces = choice === 'replace' && clashes[0]?.isReplaceable === true
    let targets = paths.map(targetOf)
    // Search results can have the same name, and must not replace each other.
    if (targets.some((path) => planned.has(path) || (!replaces && existing.has(path)))) {
      const isTaken = (path: string) =>
        planned.has(path) || existing.has(path) || ownNames.has(path)
      do targets = renamedPaths(paths, nextName(targets[0]!, sources.get(paths[0]!)!.kind))
      while (targets.some(isTaken))
    }
    for (const path of targets) planned.add(path)
    return targets.map((to, at) => ({
      from: paths[at]!,
      to,
      versionTo: existing.get(to)?.version ?? 0,
    }))
  })
}

/** Runs the steps in order. Stops at the first failure, and reports how far it got. */
async function execute(verb: RelocationVerb, groups: readonly RelocationStep[][], folder: string) {
  const isMove = verb === 'move'
  const steps = groups.flat()
  const sources = steps.map(({ from }) => from)
  const hidden = isMove ? sources : []
  const touched = [...hidden, ...steps.map(({ to }) => to)]
  const changes: number[] = []
  let failure: string | undefined
  hide(hidden)
  const unguard = guardLeaving(() => true)
  const progress = setInterval(() => {
    const count = steps.length > 1 ? ` (${changes.length.toLocaleString('en-US')} done)` : ''
    showToast(`${isMove ? 'Moving' : 'Copying'} ${whatOf(sources)}${count}…`)
  }, PROGRESS_MS)
  for (const group of groups) {
    const before = changes.length
    try {
      for (const { from, to, versionTo } of group) {
        const changing = isMove ? movePath(from, to, { versionTo }) : copyPath(from, to, versionTo)
        changes.push((await changing).version)
      }
    } catch (error) {
      failure = failureOf(apiErrorOf(error), steps[changes.length]!)
      await undoAll(changes.splice(before), [])
      break
    }
  }
  clearInterval(progress)
  unguard()
  void refreshAround(touched).then(() => unhide(hidden))
  if (changes.length === 0) return showToast(failure!)
  const undo = () => void undoAll(changes, touched)
  const text = summaryOf(verb, steps, changes.length, folder) + (failure ? `. ${failure}` : '')
  showToast(text, { undo })
}

function failureOf(error: ApiError, { to }: RelocationStep): string {
  return error.code === 'aborted' || error.code === 'already_exists'
    ? `“${nameOf(to)}” has just changed in “${nameOf(parentOf(to))}”, so it was not replaced.`
    : sentenceOf(error)
}

/** Describes the first `count` steps, which have succeeded. */
function summaryOf(
  verb: RelocationVerb,
  steps: readonly RelocationStep[],
  count: number,
  folder: string,
): string {
  const { from, to } = steps[0]!
  const part = count < steps.length ? `${count.toLocaleString('en-US')} of ` : ''
  const what = part + whatOf(steps.map((step) => step.from))
  const where = parentOf(from) === folder ? '' : ` to “${nameOf(folder)}”`
  const name = steps.length === 1 && nameOf(to) !== nameOf(from) ? ` as “${nameOf(to)}”` : ''
  const replaced = steps.slice(0, count).filter(({ versionTo }) => versionTo > 0).length
  const kept =
    replaced > 1
      ? '. The replaced files are kept as earlier versions'
      : '. The replaced file is kept as an earlier version'
  return `${verb === 'move' ? 'Moved' : 'Copied'} ${what}${where}${name}${replaced > 0 ? kept : ''}`
}
