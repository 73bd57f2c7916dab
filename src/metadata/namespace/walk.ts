/** Finds the directories and entries of places, in a draft or in the state itself. Pure. */

import { assert, DpsError } from '../../base/index.js'
import type { NamespaceEntry, Place } from '../../wire/state/types.js'
import { BUCKET, isBucketName, KEY_BYTES_MAX, pathOfNames } from './bucket-names.js'
import { NAME_BYTES_MAX, NAMES_MAX, TARGET_BYTES_MAX } from './limits.js'
import { DETACHED, type NamespaceTree } from './records.js'
import { type DirectoryId, type Expected, ROOT_DIRECTORY } from './types.js'

const LONE_SURROGATE = /\p{Surrogate}/u

/** The position of an entry, which may not exist yet. */
export interface Spot {
  directoryId: DirectoryId
  name: string
  entry: NamespaceEntry | undefined
}

/** @throws INVALID_ARGUMENT for a name that no entry can have, PERMISSION_DENIED outside of the caller's folders */
export function checkNames(tree: NamespaceTree, place: Place): void {
  if (place.names.length > NAMES_MAX) {
    throw new DpsError('INVALID_ARGUMENT', `a path of ${place.names.length} names is too long`)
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
      throw new DpsError('INVALID_ARGUMENT', `name ${quoted(name)}: ${problem}`)
    }
  }
}

/** The keys in a place below a bucket. Undefined if it isn't below one. */
function keysIn(tree: NamespaceTree, { directoryId, names }: Place): readonly string[] | undefined {
  const [bucket = ''] = names
  if (directoryId === ROOT_DIRECTORY) return BUCKET.test(bucket) ? names.slice(1) : undefined
  return isBucketName(tree.directory(directoryId)?.name) ? names : undefined
}

/** A bucket has no folders: slashes are part of its keys. */
function checkKeys(keys: readonly string[]): void {
  for (const key of keys) {
    const problem =
      key === ''
        ? 'it is empty'
        : key.includes('\0')
          ? 'it holds a NUL'
          : textProblem(key, KEY_BYTES_MAX)
    if (problem !== undefined) {
      throw new DpsError('INVALID_ARGUMENT', `key ${quoted(key)}: ${problem}`)
    }
  }
  if (keys.length > 1) throw new DpsError('INVALID_ARGUMENT', 'a bucket has no folders')
}

export function checkTarget(target: string): void {
  const problem =
    target === ''
      ? 'it is empty'
      : target.includes('\0')
        ? 'it holds a NUL'
        : textProblem(target, TARGET_BYTES_MAX)
  if (problem === undefined) return
  throw new DpsError('INVALID_ARGUMENT', `symlink target ${quoted(target)}: ${problem}`)
}

function nameProblem(name: string): string | undefined {
  if (name === '') return 'it is empty'
  if (name === '.' || name === '..') return 'it points elsewhere'
  if (name.includes('/')) return 'it holds a "/"'
  if (name.includes('\0')) return 'it holds a NUL'
  return textProblem(name, NAME_BYTES_MAX)
}

function textProblem(text: string, bytesMax: number): string | undefined {
  if (LONE_SURROGATE.test(text)) return 'it is not Unicode text'
  if (text.length * 3 <= bytesMax) return undefined
  return Buffer.byteLength(text) > bytesMax ? `it is longer than ${bytesMax} bytes` : undefined
}

/** The id of the directory at a place. @throws NOT_FOUND, FAILED_PRECONDITION if it is not a directory */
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
 * Finds the position of an entry. The entry may be missing, but its directory must exist.
 *
 * @throws INVALID_ARGUMENT for the root, NOT_FOUND or FAILED_PRECONDITION for a parent directory
 */
export function spotAt(tree: NamespaceTree, place: Place): Spot {
  tree.scope?.checkPlace(place)
  const name = place.names.at(-1)
  if (name === undefined) throw new DpsError('INVALID_ARGUMENT', rootProblem(tree, place))
  const parent = { directoryId: place.directoryId, names: place.names.slice(0, -1) }
  const directoryId = directoryAt(tree, parent)
  return { directoryId, name, entry: tree.entry(directoryId, name) }
}

function rootProblem(tree: NamespaceTree, place: Place): string {
  return `${pathOf(tree, place)} cannot be moved, removed or replaced`
}

/** @throws NOT_FOUND if the directory, or one above it, was removed */
export function checkAttached(tree: NamespaceTree, id: DirectoryId): void {
  if (!isAttached(tree, id)) throw new DpsError('NOT_FOUND', 'the directory was removed')
}

export function isAttached(tree: NamespaceTree, id: DirectoryId): boolean {
  for (let at = id; at !== ROOT_DIRECTORY; ) {
    const record = at === DETACHED ? undefined : tree.directory(at)
    if (record === undefined) return false
    at = record.parentId
  }
  return true
}

/** Whether `id` is `ancestor` or a directory below it. */
export function isWithin(tree: NamespaceTree, id: DirectoryId, ancestor: DirectoryId): boolean {
  for (let at = id; ; ) {
    if (at === ancestor) return true
    if (at === ROOT_DIRECTORY || at === DETACHED) return false
    const record = tree.directory(at)
    assert(record !== undefined, `directory ${at} has no record`)
    at = record.parentId
  }
}

export function versionOf(tree: NamespaceTree, entry: NamespaceEntry | undefined): number {
  if (entry === undefined) return 0
  if (entry.kind !== 'directory') return entry.version
  const { version = 0, treeVersion = 0 } = tree.directory(entry.directoryId) ?? {}
  // A command raises `treeVersion` only at its end.
  return Math.max(version, treeVersion)
}

/**
 * @param isWhole true if changes below a directory count too
 * @throws ABORTED if the entry has another version, ALREADY_EXISTS if there should be none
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
  if (expected === 0) throw new DpsError('ALREADY_EXISTS', `${path} exists`)
  const now = version === 0 ? 'it is gone' : `it is at version ${version}`
  throw new DpsError('ABORTED', `${path} is not at version ${expected} any longer: ${now}`, {
    hint: 'look at it again, then decide',
  })
}

/** Like {@link directoryAt}. @throws also the errors of {@link checkExpected} */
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

export function notFound(tree: NamespaceTree, place: Place, depth = place.names.length): DpsError {
  return new DpsError('NOT_FOUND', `${pathOf(tree, place, depth)} does not exist`)
}

export function notDirectory(
  tree: NamespaceTree,
  place: Place,
  depth = place.names.length,
): DpsError {
  return new DpsError('FAILED_PRECONDITION', `${pathOf(tree, place, depth)} is not a directory`)
}

export function notFile(tree: NamespaceTree, place: Place): DpsError {
  return new DpsError('FAILED_PRECONDITION', `${pathOf(tree, place)} is not a file`)
}

export function isDirectory(tree: NamespaceTree, place: Place): DpsError {
  return new DpsError('FAILED_PRECONDITION', `${pathOf(tree, place)} is a directory`)
}

/** The path as users write it, with the first `depth` names. */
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
