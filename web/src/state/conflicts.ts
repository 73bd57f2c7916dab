/** Finds the conflicts of sync, and settles them. */
import { CONFLICT_MARK, parseConflictName } from '../../../src/base/conflict-names'
import {
  type Details,
  type Entry,
  joinPath,
  movePath,
  parentOf,
  searchPaths,
  settleConflict,
  statPath,
} from '../api/drive'
import { ApiError } from '../api/rpc'
import { nameOf, nextName, undoAll } from './actions'
import { refreshAround } from './folders'
import { showToast } from './toasts'

export interface Conflict {
  /** The path of the original, which may be missing. */
  path: string
  copies: Entry[]
}

/** The node settles at most 64 versions at once. Further copies stay in the list. */
const COPIES_MAX = 63

/** Sorted by path. The search ends after 1,000 copies. */
export async function findConflicts(signal: AbortSignal): Promise<Conflict[]> {
  const copiesOf = new Map<string, Entry[]>()
  for (const copy of await searchPaths('/', CONFLICT_MARK, { signal })) {
    const original = parseConflictName(copy.name)?.original
    if (original === undefined) continue
    const path = joinPath(parentOf(copy.path), original)
    copiesOf.set(path, [...(copiesOf.get(path) ?? []), copy])
  }
  return [...copiesOf]
    .map(([path, copies]) => ({ path, copies }))
    .sort((a, b) => a.path.localeCompare(b.path))
}

/** The original and the copies, as far as they exist now. */
export async function readSides({ path, copies }: Conflict, signal: AbortSignal) {
  const paths = [path, ...copies.slice(0, COPIES_MAX).map((copy) => copy.path)]
  const sides = await Promise.all(paths.map((each) => statIfThere(each, signal)))
  return sides.filter((side) => side !== undefined)
}

async function statIfThere(path: string, signal?: AbortSignal): Promise<Details | undefined> {
  try {
    return await statPath(path, signal && { signal })
  } catch (error) {
    // A person's rights may cover the copy, but not the original.
    if (['not_found', 'permission_denied'].includes((error as ApiError).code)) return undefined
    throw error
  }
}

/** Gives one version the original's path. @throws ApiError, and nothing has changed then */
export async function keepOne(path: string, kept: Entry, sides: readonly Entry[]): Promise<void> {
  const others = sides.filter((side) => side !== kept)
  const change = await settleConflict(path, kept, others)
  await refreshAround([path])
  const isEarlier = others[0]?.path === path && sides.every(({ kind }) => kind !== 'directory')
  const rest =
    others.length === 0
      ? ''
      : others.length > 1
        ? '. The others can be brought back'
        : `. The other is ${isEarlier ? 'among its versions' : 'in the trash'}`
  showToast(`Kept one version of “${nameOf(path)}”${rest}`, {
    undo: () => void undoAll([change], [path]),
  })
}

/** Gives each copy an ordinary name, like `plan (laptop).txt`. @throws ApiError; the copies before it keep their new names */
export async function keepAll(path: string, sides: readonly Entry[]): Promise<void> {
  const changes: number[] = []
  const names: string[] = []
  try {
    for (const copy of sides.filter((side) => side.path !== path)) {
      const to = await freePathFor(path, copy)
      changes.push((await movePath(copy.path, to, copy.version)).version)
      names.push(`“${nameOf(to)}”`)
    }
  } finally {
    await refreshAround([path])
    if (changes.length > 0) {
      const text = `Kept ${names.join(', ')} beside “${nameOf(path)}”`
      showToast(text, { undo: () => void undoAll(changes, [path]) })
    }
  }
}

async function freePathFor(original: string, { name, kind }: Entry): Promise<string> {
  const { device, user } = parseConflictName(name)!
  const label = ` (${device ?? user ?? 'copy'})`
  const end = kind === 'directory' ? /$/ : /(?<=[^/])(?=\.[^./]*$)|$/
  let path = original.replace(end, () => label)
  while (await statIfThere(path)) path = nextName(path)
  return path
}

/** Whether the node has refused, because a version is no longer as it was shown. */
export function hasChanged(error: unknown): boolean {
  return (
    error instanceof ApiError && ['aborted', 'already_exists', 'not_found'].includes(error.code)
  )
}
