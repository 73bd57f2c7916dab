/**
 * A scope is the part of the namespace that a caller may use. Reads with a scope look only inside it, and don't filter
 * afterwards. So not even the pages, limits and counts of their answers depend on other entries. Pure.
 */

import { DpsError, type Folders, pathNames, pathPrefix, WriteScope } from '../../base/index.js'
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
  const names = pathNames(path)
  return scope.some((own) => beginsWith(names, pathNames(own)))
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
 * Limits a command to the folders of its caller, and its changes to the writable ones. Entries count where they are at
 * the commit. Every check except {@link checkSource} is for a change.
 *
 * Every check throws PERMISSION_DENIED, or NOT_FOUND in a removed folder. No error names a path.
 */
export class FolderScope {
  readonly #tree: NamespaceTree
  /** See {@link pathPrefix}. A command checks many paths, and a caller may have many long ones. */
  readonly #prefixes: readonly string[]
  readonly #writable: WriteScope
  /**
   * The checks for read-only folders look up entries, and lookups count towards the work limit of a command. So a
   * command must skip them for other callers, to get the same result as on a member that runs 0.2.0.
   */
  readonly hasReadOnlyFolders: boolean

  /** Returns undefined for a caller who may change everything. */
  static of(tree: NamespaceTree, folders: Folders): FolderScope | undefined {
    const isUnlimited = folders.paths.includes('/') && !folders.readOnlyPaths?.length
    return isUnlimited ? undefined : new FolderScope(tree, folders)
  }

  private constructor(tree: NamespaceTree, folders: Folders) {
    this.#tree = tree
    this.#prefixes = folders.paths.map(pathPrefix)
    this.#writable = new WriteScope(folders)
    this.hasReadOnlyFolders = this.#writable.hasReadOnlyFolders
  }

  /** Checks a place that the command only reads. */
  checkSource(place: Place): void {
    checkAttached(this.#tree, place.directoryId)
    this.#checkReadable(pathOf(this.#tree, place))
  }

  checkPlace(place: Place): void {
    checkAttached(this.#tree, place.directoryId)
    this.#checkWritable(pathOf(this.#tree, place))
  }

  /** Checks, in addition to the place itself, a change that affects everything below a folder, such as a move or a policy. */
  checkTree(place: Place): void {
    if (!this.hasReadOnlyFolders) return
    this.checkPlace(place)
    this.#checkNothingReadOnlyIn(pathOf(this.#tree, place))
  }

  /** Checks a removal, or a new entry that is no folder. Those also change the folder above, which may be read-only. */
  checkParent({ directoryId }: EntryName): void {
    if (!this.hasReadOnlyFolders) return
    const parent = pathOf(this.#tree, { directoryId, names: [] })
    // A bucket has no folders, so it is the parent of all keys, including those under a writable prefix.
    if (this.#writable.isReadOnly(parent) && !isBucketName(parent))
      throw readOnly('the folder above this one is read-only for you')
  }

  /** @param isOnTheWay also allows the folders above the caller's own. They come and go with the keys of S3 */
  checkEntry({ directoryId, name }: EntryName, isOnTheWay = false): void {
    const place = { directoryId, names: [name] }
    if (isOnTheWay && this.#writable.leadsTo(pathOf(this.#tree, place))) return
    this.checkPlace(place)
  }

  /** A past version is the caller's if it has ended in their folders, and its own folder hasn't left them since. */
  checkPast(past: PastVersion): void {
    this.#checkWritable(past.path)
    if (past.entry.kind === 'directory') this.#checkNothingReadOnlyIn(past.path)
    if (isAttached(this.#tree, past.directoryId)) this.checkEntry(past)
  }

  #checkReadable(path: string): void {
    const prefix = pathPrefix(path)
    if (!this.#prefixes.some((own) => prefix.startsWith(own))) throw movedAway()
  }

  #checkWritable(path: string): void {
    if (this.#writable.has(path)) return
    this.#checkReadable(path)
    throw readOnly('this folder is read-only for you')
  }

  #checkNothingReadOnlyIn(path: string): void {
    if (this.#writable.readOnlyFolderIn(path) === undefined) return
    throw readOnly('this folder contains one that is read-only for you')
  }
}

function readOnly(why: string): DpsError {
  const message = `nothing was changed: ${why}`
  return new DpsError('PERMISSION_DENIED', message, { reason: 'READ_ONLY_FOLDER' })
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
  const above = pathNames(folder)
  return scope
    .map(pathNames)
    .filter((names) => beginsWith(names, above))
    .map((names) => names.slice(above.length))
}

function beginsWith(names: readonly string[], first: readonly string[]): boolean {
  return first.every((name, at) => names[at] === name)
}

function widestFirst(a: Range, b: Range): number {
  return Buffer.compare(a.gte, b.gte) || Buffer.compare(b.lt, a.lt)
}
