/**
 * A scope is the part of the namespace that a caller may access. Scoped reads scan only that part
 * instead of filtering afterwards, so not even the page boundaries, limits or counts in a response
 * leak information about other entries. Pure.
 */

import { type DpsError, type Folders, pathNames, pathPrefix, WriteScope } from '../../base/index.js'
import type { EntryName, NamespaceEntry, PastVersion, Place } from '../../wire/state/types.js'
import {
  bytesOfKey,
  type CallerRights,
  type Change,
  keyAfter,
  rangeOf,
  stateError,
} from '../state-machine/index.js'
import { isBucketName, s3BucketName } from './bucket-names.js'
import { entryKey, entryRange } from './keys.js'
import type { NamespaceTree } from './records.js'
import type { DirectoryId } from './types.js'
import { endOf } from './versioning.js'
import { checkAttached, isAttached, pathOf } from './walk.js'

type ScopeFolders = Folders & Pick<CallerRights, 'foldersAt'>
type Range = ReturnType<typeof rangeOf>

/**
 * A list of paths like `/a/b`, each of which includes everything below it. The bucket `s3://photos`
 * is treated as the folder `/photos`.
 */
export type Scope = readonly string[]

export interface ScopeOptions {
  /**
   * Restricts the operation to these folders.
   * @default the whole namespace
   */
  scope?: Scope | undefined
}

/**
 * Checks whether a path is one of the scope's paths or lies below one. An undefined scope includes
 * everything.
 */
export function isInScope(scope: Scope | undefined, path: string): boolean {
  if (scope === undefined || scope.includes('/')) return true
  const names = pathNames(path)
  return scope.some((own) => beginsWith(names, pathNames(own)))
}

/**
 * Checks whether a path is inside the scope or is an ancestor of one of its paths. See
 * {@link isInScope}.
 */
export function leadsToScope(scope: Scope | undefined, path: string): boolean {
  return isInScope(scope, path) || pathsBelow(scope!, path).length > 0
}

/**
 * Returns the intersection of two folder lists: the paths in either list that the other list also
 * covers.
 */
export function commonPaths(a: readonly string[], b: readonly string[]): string[] {
  const inside = (paths: readonly string[], folders: readonly string[]) =>
    paths.filter((path) => isInScope(folders, path))
  return [...new Set([...inside(a, b), ...inside(b, a)])]
}

/**
 * Checks whether an entry is visible to the caller, meaning that it is inside the scope or is an
 * ancestor folder of a path in the scope.
 */
export function isShown(
  scope: Scope | undefined,
  { path, kind }: { path: string; kind: NamespaceEntry['kind'] },
): boolean {
  return kind === 'directory' ? leadsToScope(scope, path) : isInScope(scope, path)
}

/**
 * Returns the key ranges of a directory's entries that are inside the scope or may lead to it. The
 * ranges are sorted and do not overlap.
 */
export function rangesInScope(scope: Scope, directoryId: DirectoryId, path: string): Range[] {
  if (isInScope(scope, path)) return [entryRange(directoryId)]
  const only = (name: string): Range => {
    const gte = bytesOfKey(entryKey(directoryId, name))
    return { gte, lt: keyAfter(gte) }
  }
  const below = (key: string) => rangeOf(bytesOfKey(entryKey(directoryId, `${key}/`)))
  const ranges = pathsBelow(scope, path).flatMap((names): Range[] => {
    // A bucket has no folders, so the rest of the path is a key or a key prefix.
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
 * Translates a change to what the caller may see, or returns undefined if it is not visible. A move
 * into the scope appears as an addition, and a move out of it as a removal. Additions and removals
 * of the scope's ancestors are visible too, because they add or remove the scope itself.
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
 * Restricts a command to its caller's folders, and its changes to the writable ones. Entries are
 * checked at their location at commit time. All checks except {@link checkSource} require write
 * access.
 *
 * Every check throws PERMISSION_DENIED on failure, or NOT_FOUND inside a removed folder. The errors
 * never reveal a path.
 */
export class FolderScope {
  readonly #tree: NamespaceTree
  /**
   * The caller's folders as precomputed prefixes (see {@link pathPrefix}), because a command checks
   * many paths and a caller may have many long ones.
   */
  readonly #prefixes: readonly string[]
  readonly #writable: WriteScope
  readonly #foldersAt: ScopeFolders['foldersAt']
  /** The scopes for earlier periods, in which the caller's folders had other paths. */
  readonly #earlier = new Map<Folders, FolderScope>()
  /**
   * Whether the caller has any read-only folders. If not, commands must skip the read-only checks,
   * because their lookups count towards the work limit and could change the result of a command
   * that was logged at feature level 1.
   */
  readonly hasReadOnlyFolders: boolean

  /** Creates the scope for a caller, or returns undefined if the caller may change everything. */
  static of(tree: NamespaceTree, folders: ScopeFolders): FolderScope | undefined {
    const isUnlimited = folders.paths.includes('/') && !folders.readOnlyPaths?.length
    return isUnlimited ? undefined : new FolderScope(tree, folders)
  }

  private constructor(tree: NamespaceTree, folders: ScopeFolders) {
    this.#foldersAt = folders.foldersAt
    this.#tree = tree
    this.#prefixes = folders.paths.map(pathPrefix)
    this.#writable = new WriteScope(folders)
    this.hasReadOnlyFolders = this.#writable.hasReadOnlyFolders
  }

  /** Checks that the caller may read the given path. */
  checkSource(place: Place): void {
    checkAttached(this.#tree, place.directoryId)
    this.#checkReadable(pathOf(this.#tree, place))
  }

  /** Checks that the caller may write to the given path. */
  checkPlace(place: Place): void {
    checkAttached(this.#tree, place.directoryId)
    this.#checkWritable(pathOf(this.#tree, place))
  }

  /**
   * Checks that a folder is writable and contains no read-only folders. Use it, in addition to
   * {@link checkPlace}, for changes that affect a whole subtree, such as a move or a policy change.
   */
  checkTree(place: Place): void {
    if (!this.hasReadOnlyFolders) return
    this.checkPlace(place)
    this.#checkNothingReadOnlyIn(pathOf(this.#tree, place))
  }

  /**
   * Checks that an entry's parent folder is not read-only. Use it when removing an entry or
   * creating a file or symlink, because both also modify the parent.
   */
  checkParent({ directoryId }: EntryName): void {
    if (!this.hasReadOnlyFolders) return
    const parent = pathOf(this.#tree, { directoryId, names: [] })
    // A bucket has no folders, so it is the parent of all keys, including those under a writable
    // prefix.
    if (this.#writable.isReadOnly(parent) && !isBucketName(parent))
      throw stateError('readOnlyAbove')
  }

  /**
   * Checks that the caller may write to an entry.
   * @param isOnTheWay also allows ancestors of the caller's folders, because these are created and
   *   removed implicitly along with S3 keys
   */
  checkEntry({ directoryId, name }: EntryName, isOnTheWay = false): void {
    const place = { directoryId, names: [name] }
    if (isOnTheWay && this.#writable.leadsTo(pathOf(this.#tree, place))) return
    this.checkPlace(place)
  }

  /**
   * Checks that the caller may change a past version. It must have been replaced or removed within
   * the caller's writable folders, and its parent folder must not have been moved out of them
   * since.
   */
  checkPast(past: PastVersion): void {
    const then = this.#at(endOf(past))
    then.#checkWritable(past.path)
    if (past.entry.kind === 'directory') then.#checkNothingReadOnlyIn(past.path)
    if (isAttached(this.#tree, past.directoryId)) this.checkEntry(past)
  }

  #at(index: number): FolderScope {
    const folders = this.#foldersAt?.(index)
    if (folders === undefined) return this
    const scope = this.#earlier.get(folders) ?? new FolderScope(this.#tree, folders)
    this.#earlier.set(folders, scope)
    return scope
  }

  #checkReadable(path: string): void {
    const prefix = pathPrefix(path)
    if (!this.#prefixes.some((own) => prefix.startsWith(own))) throw movedOutOfScope()
  }

  #checkWritable(path: string): void {
    if (this.#writable.has(path)) return
    this.#checkReadable(path)
    throw stateError('readOnly')
  }

  #checkNothingReadOnlyIn(path: string): void {
    if (this.#writable.readOnlyFolderIn(path) === undefined) return
    throw stateError('readOnlyInside')
  }
}

/**
 * Returns the PERMISSION_DENIED error for a file that was moved out of the caller's folders during
 * an operation. The error must not reveal the file's new location.
 */
export function movedOutOfScope(): DpsError {
  return stateError('outOfScope')
}

/**
 * Returns the paths in the scope that lie below a folder. Each is split into components relative to
 * that folder.
 */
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
