/** Finds and resolves sync conflicts. */
import { CONFLICT_MARK, parseConflictName } from '../../../src/base/conflict-names'
import {
  type Entry,
  joinPath,
  movePath,
  parentOf,
  searchPaths,
  settleConflict,
  statIfThere,
} from '../api/drive'
import { ApiError } from '../api/rpc'
import { nameOf, nextName, undoAll } from './actions'
import { refreshAround } from './folders'
import { showToast } from './toasts'

export interface Conflict {
  /** Path of the original file, which may no longer exist. */
  path: string
  copies: Entry[]
}

/**
 * Maximum number of conflict copies resolved at once, because the node accepts at most 64 versions
 * including the original. Additional copies remain in the conflict list.
 */
const COPIES_MAX = 63

/**
 * Finds the sync conflicts in the drive, sorted by path. The search stops after 1,000 conflict
 * copies.
 */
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

/** Fetches the details of a conflict's original and copies, skipping any that no longer exist. */
export async function readSides({ path, copies }: Conflict, signal: AbortSignal) {
  const paths = [path, ...copies.slice(0, COPIES_MAX).map((copy) => copy.path)]
  const sides = await Promise.all(paths.map((each) => statIfThere(each, { signal })))
  return sides.filter((side) => side !== undefined)
}

/**
 * Resolves a conflict by keeping one version under the original's path.
 *
 * @throws ApiError if the node rejects the change, in which case nothing was modified
 */
export async function keepOne(path: string, kept: Entry, sides: readonly Entry[]): Promise<void> {
  const others = sides.filter((side) => side !== kept)
  const change = await settleConflict(path, kept, others)
  await refreshAround([path])
  const isEarlier = others[0]?.path === path && sides.every(({ kind }) => kind !== 'directory')
  const rest =
    others.length === 0
      ? ''
      : others.length > 1
        ? '. The others can be restored'
        : `. The other is ${isEarlier ? 'in its version history' : 'in the trash'}`
  showToast(`Kept one version of “${nameOf(path)}”${rest}`, {
    undo: () => void undoAll([change], [path]),
  })
}

/**
 * Resolves a conflict by giving each copy a regular name, such as `plan (laptop).txt`.
 *
 * @throws ApiError if a rename fails. Copies that were already renamed keep their new names
 */
export async function keepAll(path: string, sides: readonly Entry[]): Promise<void> {
  const changes: number[] = []
  const names: string[] = []
  try {
    for (const copy of sides.filter((side) => side.path !== path)) {
      const to = await freePathFor(path, copy)
      changes.push((await movePath(copy.path, to, { versionFrom: copy.version })).version)
      names.push(`“${nameOf(to)}”`)
    }
  } finally {
    await refreshAround([path])
    if (changes.length > 0) {
      const text = `Kept ${names.join(', ')} alongside “${nameOf(path)}”`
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

/**
 * Returns whether an error means that one of the versions changed after it was shown to the user.
 */
export function hasChanged(error: unknown): boolean {
  return (
    error instanceof ApiError && ['aborted', 'already_exists', 'not_found'].includes(error.code)
  )
}
