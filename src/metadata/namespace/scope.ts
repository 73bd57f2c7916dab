/**
 * A scope is the part of the namespace that a caller may use. Reads with a scope look only inside it, and don't filter
 * afterwards. So not even the pages, limits and counts of their answers depend on other entries. Pure.
 */

import { DpsError } from '../../base/index.js'
import type { EntryName, NamespaceEntry, PastVersion, Place } from '../../wire/state/types.js'
import { bytesOfKey, type Change, keyAfter, rangeOf } from '../machine/index.js'
import { isBucketName, s3BucketName } from './bucket-names.js'
import { entryKey, entryRange } from './keys.js'
import type { NamespaceTree } from './records.js'
import type { DirectoryId } from './types.js'
import { checkAttached, isAttached, pathOf } from './walk.js'

type Range = ReturnType<typeof rangeOf>

/** Paths like `/a/b`, each with everything below it. The bucket `s3://photos` counts as the folder `/photos`. */
export type Scope = readonly string[]

export interface ScopeOptions {
  /** @default the whole namespace */
  scope?: Scope | undefined
}

/** Whether a path is one of the scope, or below one. */
export function isInScope(scope: Scope | undefined, path: string): boolean {
  if (scope === undefined || scope.includes('/')) return true
  const names = namesOf(path)
  return scope.some((own) => beginsWith(names, namesOf(own)))
}

/** Like {@link isInScope}, and true for the paths that lead to the scope. */
export function leadsToScope(scope: Scope | undefined, path: string): boolean {
  return isInScope(scope, path) || pathsBelow(scope!, path).length > 0
}

/** Whether the caller may know of an entry: it is in the scope, or a folder that leads there. */
export function isShown(
  scope: Scope | undefined,
  { path, kind }: { path: string; kind: NamespaceEntry['kind'] },
): boolean {
  return kind === 'directory' ? leadsToScope(scope, path) : isInScope(scope, path)
}

/**
 * The ranges of keys that hold the entries of a directory which are in the scope or may lead to it. They are sorted, and
 * don't overlap.
 */
export function rangesInScope(scope: Scope, directoryId: DirectoryId, path: string): Range[] {
  if (isInScope(scope, path)) return [entryRange(directoryId)]
  const only = (name: string): Range => {
    const gte = bytesOfKey(entryKey(directoryId, name))
    return { gte, lt: keyAfter(gte) }
  }
  const below = (key: string) => rangeOf(bytesOfKey(entryKey(directoryId, `${key}/`)))
  const ranges = pathsBelow(scope, path).flatMap((names): Range[] => {
    // A bucket has no folders: the rest of the path is a key, or its beginning.
    if (isBucketName(path)) return [only(names.join('/')), below(names.join('/'))]
    return path === '/' ? [only(names[0]!), only(s3BucketName(names[0]!))] : [only(names[0]!)]
  })
  const apart: Range[] = []
  for (const range of ranges.sort(widestFirst)) {
    const last = apart.at(-1)
    if (last === undefined || Buffer.compare(range.gte, last.lt) >= 0) apart.push(range)
  }
  return apart
}

/**
 * A change as the caller sees it, or undefined if the caller doesn't see it. An entry that moves into the scope is
 * added, and one that moves out is removed. The caller also sees the folders above the scope come and go, because the
 * scope comes and goes with them.
 */
export function changeInScope(scope: Scope, change: Change): Change | undefined {
  const { kind, path, from = '', version } = change
  if (kind === 'changed') return isInScope(scope, path) ? change : undefined
  const isTo = leadsToScope(scope, path)
  if (kind !== 'moved') return isTo ? change : undefined
  const isFrom = leadsToScope(scope, from)
  if (isTo) return isFrom ? change : { kind: 'added', path, version }
  return isFrom ? { kind: 'removed', path: from, version } : undefined
}

/**
 * Limits a command to the folders of its caller. Entries count where they are at the commit.
 *
 * Every check throws PERMISSION_DENIED, or NOT_FOUND in a removed folder. No error names a path.
 */
export class FolderScope {
  readonly #tree: NamespaceTree
  /** See {@link prefixOf}. A command checks many paths, and a caller may have many long ones. */
  readonly #prefixes: readonly string[]

  constructor(tree: NamespaceTree, folders: Scope) {
    this.#tree = tree
    this.#prefixes = folders.map(prefixOf)
  }

  checkPlace(place: Place): void {
    checkAttached(this.#tree, place.directoryId)
    if (!this.#covers(pathOf(this.#tree, place))) throw movedAway()
  }

  /** @param isOnTheWay also allows the folders above the caller's own. They come and go with the keys of S3 */
  checkEntry({ directoryId, name }: EntryName, isOnTheWay = false): void {
    const place = { directoryId, names: [name] }
    if (isOnTheWay && this.#leadsTo(pathOf(this.#tree, place))) return
    this.checkPlace(place)
  }

  /** A past version is the caller's if it has ended in their folders, and its own folder hasn't left them since. */
  checkPast(past: PastVersion): void {
    if (!this.#covers(past.path)) throw movedAway()
    if (isAttached(this.#tree, past.directoryId)) this.checkEntry(past)
  }

  #covers(path: string): boolean {
    const prefix = prefixOf(path)
    return this.#prefixes.some((own) => prefix.startsWith(own))
  }

  #leadsTo(path: string): boolean {
    const prefix = prefixOf(path)
    return this.#prefixes.some((own) => prefix.startsWith(own) || own.startsWith(prefix))
  }
}

/**
 * The PERMISSION_DENIED error for a file that has left the caller's folders during an operation. It must not reveal
 * where the file is now.
 */
export function movedAway(): DpsError {
  return new DpsError('PERMISSION_DENIED', 'this file or folder is no longer in your folders', {
    hint: 'nothing was changed there; it was moved, or your rights have changed',
  })
}

/** The names that lead from a folder to each path of the scope below it. */
function pathsBelow(scope: Scope, folder: string): string[][] {
  const above = namesOf(folder)
  return scope
    .map(namesOf)
    .filter((names) => beginsWith(names, above))
    .map((names) => names.slice(above.length))
}

function beginsWith(names: readonly string[], first: readonly string[]): boolean {
  return first.every((name, at) => names[at] === name)
}

/** Splits a path as the namespace does, so that `//a/` is `/a` here too. */
function namesOf(path: string): string[] {
  return path
    .replace(/^s3:\/\//, '')
    .split('/')
    .filter((name) => name !== '')
}

/** The text with which the prefixes of this path and of all paths below it begin: `a/b/` for `/a/b`. */
function prefixOf(path: string): string {
  return [...namesOf(path), ''].join('/')
}

function widestFirst(a: Range, b: Range): number {
  return Buffer.compare(a.gte, b.gte) || Buffer.compare(b.lt, a.lt)
}
