/**
 * Validates and resolves paths to directories and entries, in either a transaction or the state itself.
 * Pure.
 */

import { assert, type DpsError } from '../../base/index.js'
import type { NamespaceEntry, Place } from '../../wire/state/types.js'
import { stateError } from '../state-machine/index.js'
import { BUCKET, isBucketName, KEY_BYTES_MAX, pathOfNames } from './bucket-names.js'
import { NAME_BYTES_MAX, NAMES_MAX, TARGET_BYTES_MAX } from './limits.js'
import { DETACHED, type NamespaceTree } from './records.js'
import { type DirectoryId, type Expected, ROOT_DIRECTORY } from './types.js'

const LONE_SURROGATE = /\p{Surrogate}/u

/** A resolved location in a directory, with the entry at that location if there is one. */
export interface Spot {
  directoryId: DirectoryId
  name: string
  entry: NamespaceEntry | undefined
}

/**
 * Validates the components of a path, and checks that the caller may access it.
 * @throws INVALID_ARGUMENT if a name is invalid
 * @throws PERMISSION_DENIED if the path is outside the caller's folders
 */
export function checkNames(tree: NamespaceTree, place: Place): void {
  if (place.names.length > NAMES_MAX) {
    throw stateError('tooManyNames', place.names.length)
  }
  tree.scope?.checkPlace(place)
  const keys = keysIn(tree, place)
  if (keys !== undefined) {
    checkKeys(keys)
    return
  }
  for (const name of place.names) {
    const problem = nameProblem(name)
    if (problem !== undefined) {
      throw stateError('invalidName', quoted(name), problem)
    }
  }
}

/**
 * Returns the path components after the bucket name, or undefined if the path is not inside a
 * bucket.
 */
function keysIn(tree: NamespaceTree, { directoryId, names }: Place): readonly string[] | undefined {
  const [bucket = ''] = names
  if (directoryId === ROOT_DIRECTORY) return BUCKET.test(bucket) ? names.slice(1) : undefined
  return isBucketName(tree.directory(directoryId)?.name) ? names : undefined
}

/**
 * Validates an S3 object key. Only one path component is allowed, because a bucket has no folders
 * and slashes are part of the key.
 */
function checkKeys(keys: readonly string[]): void {
  for (const key of keys) {
    const problem =
      key === '' ? 'empty' : key.includes('\0') ? 'nul' : textProblem(key, KEY_BYTES_MAX)
    if (problem !== undefined) {
      throw stateError('invalidKey', quoted(key), problem)
    }
  }
  if (keys.length > 1) throw stateError('folderInBucket')
}

/**
 * Validates a symlink target.
 * @throws INVALID_ARGUMENT if it is empty, too long, not valid Unicode, or contains a NUL character
 */
export function checkTarget(target: string): void {
  const problem =
    target === '' ? 'empty' : target.includes('\0') ? 'nul' : textProblem(target, TARGET_BYTES_MAX)
  if (problem === undefined) return
  throw stateError('invalidTarget', quoted(target), problem)
}

function nameProblem(name: string): string | undefined {
  if (name === '') return 'empty'
  if (name === '.' || name === '..') return 'dots'
  if (name.includes('/')) return 'slash'
  if (name.includes('\0')) return 'nul'
  return textProblem(name, NAME_BYTES_MAX)
}

function textProblem(text: string, bytesMax: number): string | undefined {
  if (LONE_SURROGATE.test(text)) return 'surrogate'
  if (text.length * 3 <= bytesMax) return undefined
  return Buffer.byteLength(text) > bytesMax ? `over${bytesMax}` : undefined
}

/**
 * Returns the id of the directory at the given path.
 * @throws NOT_FOUND if it does not exist
 * @throws FAILED_PRECONDITION if it, or one of its parents, is not a directory
 */
export function directoryAt(tree: NamespaceTree, place: Place): DirectoryId {
  checkAttached(tree, place.directoryId)
  let id = place.directoryId
  for (const [depth, name] of place.names.entries()) {
    const entry = tree.entry(id, name)
    if (entry === undefined) throw notFound(tree, place, depth + 1)
    if (entry.kind !== 'directory') throw notDirectory(tree, place, depth + 1)
    id = entry.directoryId
  }
  return id
}

/**
 * Resolves a path to its parent directory and name. The entry itself may be missing, but its parent
 * must exist.
 *
 * @throws INVALID_ARGUMENT if the path is the root
 * @throws NOT_FOUND or FAILED_PRECONDITION if a parent is missing or is not a directory
 */
export function spotAt(tree: NamespaceTree, place: Place): Spot {
  tree.scope?.checkPlace(place)
  const name = place.names.at(-1)
  if (name === undefined) throw stateError('isRoot', pathOf(tree, place))
  const parent = { directoryId: place.directoryId, names: place.names.slice(0, -1) }
  const directoryId = directoryAt(tree, parent)
  return { directoryId, name, entry: tree.entry(directoryId, name) }
}

/**
 * Checks that a directory is still part of the namespace.
 * @throws NOT_FOUND if the directory or one of its ancestors was removed
 */
export function checkAttached(tree: NamespaceTree, id: DirectoryId): void {
  if (!isAttached(tree, id)) throw stateError('directoryRemoved')
}

/**
 * Checks whether a directory is reachable from the root, meaning that neither it nor any ancestor
 * was removed.
 */
export function isAttached(tree: NamespaceTree, id: DirectoryId): boolean {
  for (let at = id; at !== ROOT_DIRECTORY; ) {
    const record = at === DETACHED ? undefined : tree.directory(at)
    if (record === undefined) return false
    at = record.parentId
  }
  return true
}

/** Checks whether the directory `id` is `ancestor` itself or one of its descendants. */
export function isWithin(tree: NamespaceTree, id: DirectoryId, ancestor: DirectoryId): boolean {
  for (let at = id; ; ) {
    if (at === ancestor) return true
    if (at === ROOT_DIRECTORY || at === DETACHED) return false
    const record = tree.directory(at)
    assert(record !== undefined, `directory ${at} has no record`)
    at = record.parentId
  }
}

/**
 * Returns an entry's version, or 0 if there is no entry. A directory's version covers everything
 * below it.
 */
export function versionOf(tree: NamespaceTree, entry: NamespaceEntry | undefined): number {
  if (entry === undefined) return 0
  if (entry.kind !== 'directory') return entry.version
  const { version = 0, treeVersion = 0 } = tree.directory(entry.directoryId) ?? {}
  // A command updates `treeVersion` only when its transaction is saved.
  return Math.max(version, treeVersion)
}

/**
 * Checks an entry against its expected version. Does nothing if `expected` is undefined.
 * @param isWhole true if changes below a directory also count as a mismatch
 * @throws ABORTED if the entry has a different version
 * @throws ALREADY_EXISTS if the entry exists although `expected` is 0
 */
export function checkExpected(
  tree: NamespaceTree,
  place: Place,
  entry: NamespaceEntry | undefined,
  expected: Expected,
  isWhole = false,
): void {
  if (expected === undefined) return
  const version = versionOf(tree, entry)
  if (version === expected) return
  const folder = entry?.kind === 'directory' && !isWhole && tree.directory(entry.directoryId)
  if (folder && expected > 0 && expected >= folder.version && expected < version) return
  const path = pathOf(tree, place)
  if (expected === 0) throw stateError('exists', path)
  if (version === 0) throw stateError('gone', path, expected)
  throw stateError('changed', path, expected, version)
}

/**
 * Returns the id of the directory at the given path, after checking its expected version.
 * @throws the errors of {@link directoryAt} and {@link checkExpected}
 */
export function expectedDirectory(
  tree: NamespaceTree,
  place: Place,
  expected: Expected,
): DirectoryId {
  tree.scope?.checkPlace(place)
  const directoryId = directoryAt(tree, place)
  checkExpected(tree, place, { kind: 'directory', directoryId }, expected)
  return directoryId
}

/** Returns the NOT_FOUND error for the path formed by the first `depth` components of `place`. */
export function notFound(tree: NamespaceTree, place: Place, depth = place.names.length): DpsError {
  return stateError('notFound', pathOf(tree, place, depth))
}

/**
 * Returns the FAILED_PRECONDITION error for a path that is not a directory. The path is formed by
 * the first `depth` components of `place`.
 */
export function notDirectory(
  tree: NamespaceTree,
  place: Place,
  depth = place.names.length,
): DpsError {
  return stateError('notDirectory', pathOf(tree, place, depth))
}

/** Returns the FAILED_PRECONDITION error for a path that was expected to be a file. */
export function notFile(tree: NamespaceTree, place: Place): DpsError {
  return stateError('notFile', pathOf(tree, place))
}

/** Returns the FAILED_PRECONDITION error for a path that is unexpectedly a directory. */
export function isDirectoryError(tree: NamespaceTree, place: Place): DpsError {
  return stateError('isDirectory', pathOf(tree, place))
}

/** Formats a `Place` as a user-facing path, using only the first `depth` of its names. */
export function pathOf(tree: NamespaceTree, place: Place, depth = place.names.length): string {
  const above: string[] = []
  for (let at = place.directoryId; at !== ROOT_DIRECTORY && at !== DETACHED; ) {
    const record = tree.directory(at)
    if (record === undefined) break
    above.push(record.name)
    at = record.parentId
  }
  return pathOfNames(above.reverse().concat(place.names.slice(0, depth)))
}

function quoted(text: string): string {
  return JSON.stringify(text.length > 80 ? `${text.slice(0, 80)}…` : text)
}
