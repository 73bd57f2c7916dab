/**
 * Validates the IDs and versions that a sync client has seen against the current state, before any
 * data is stored. The commands check the versions again at commit time.
 */
import type { CID } from 'multiformats/cid'
import { DpsError, nowNs, toDpsError, type WallClock } from '../../base/index.js'
import { cidOfBytes } from '../../content/index.js'
import {
  type Attributes,
  checkVersion,
  type EntryInfo,
  entryIn,
  fileAt,
  namesOfPath,
  type Place,
  pathOfNames,
  placeOf,
  plainPath,
  ROOT_DIRECTORY,
  statEntry,
  unsetAttributes,
  type View,
} from '../../metadata/index.js'
import type { FileVersion, SyncChange } from './types.js'

/**
 * Returns the entry at the given path components, or undefined if it does not exist or the path
 * passes through a file.
 *
 * @throws INVALID_ARGUMENT if the path is invalid
 */
export function entryAt(
  view: View,
  names: readonly string[],
  directoryId = ROOT_DIRECTORY,
): EntryInfo | undefined {
  try {
    return statEntry(view, { directoryId, names })
  } catch (error) {
    if (['NOT_FOUND', 'FAILED_PRECONDITION'].includes(toDpsError(error).code)) return undefined
    throw error
  }
}

/**
 * Resolves a path to a place that is relative to its parent folder's ID, after checking that the
 * parent has the expected ID.
 *
 * @throws ABORTED if the parent folder has a different ID, INVALID_ARGUMENT for the root or an
 *   invalid path
 */
export function placeIn(view: View, path: string, parentId: number): Place {
  const names = namesOfPath(path)
  const name = names.pop()
  if (name === undefined) {
    throw new DpsError('INVALID_ARGUMENT', '/ cannot be created, moved, removed or replaced')
  }
  if (entryAt(view, names)?.directoryId === parentId)
    return { directoryId: parentId, names: [name] }
  throw new DpsError('ABORTED', `${pathOfNames(names)} was moved, removed or replaced`)
}

/**
 * Validates a change that creates or replaces an entry, and returns its place, its attributes and
 * the entry that it replaces.
 *
 * @throws ABORTED or ALREADY_EXISTS if an ID or version does not match, INVALID_ARGUMENT for an
 *   invalid change
 */
export function planPut(
  view: View,
  {
    kind,
    path,
    parentId,
    id,
    version,
    mode,
    mtimeNs,
  }: SyncChange & { kind: 'mkdir' | 'file' | 'symlink' },
  clock: WallClock | undefined,
): { place: Place; expected: number; attributes: Attributes; replaced: EntryInfo | undefined } {
  if (kind === 'mkdir' && version !== 0) {
    throw new DpsError('INVALID_ARGUMENT', `mkdir requires version 0, but got version ${version}`)
  }
  const place = placeIn(view, path, parentId)
  checkVersion(view, place, version)
  const replaced = version === 0 ? undefined : entryIn(view, parentId, place.names[0]!)
  if (replaced !== undefined) checkId(path, replaced, id)
  const unset = unsetAttributes(kind === 'mkdir' ? 'directory' : kind, mtimeNs ?? nowNs(clock))
  const attributes = { ...unset, mode: mode ?? unset.mode }
  return { place, expected: version, attributes, replaced }
}

/**
 * Validates a move, removal or attribute change, and returns the place and ID of the affected
 * entry.
 *
 * @throws ABORTED if an ID or version does not match, NOT_FOUND if the entry does not exist,
 *   INVALID_ARGUMENT for an invalid path
 */
export function planEdit(
  view: View,
  { kind, path, parentId, id, version }: SyncChange,
): { place: Place; id: number } {
  const isRoot = kind === 'attributes' && plainPath(path) === '/'
  const place = isRoot ? placeOf(path) : placeIn(view, path, parentId)
  const entry = statEntry(view, place)
  checkId(path, entry, id)
  // Check the version now. Otherwise a guessed version could match a later entry, and the response
  // would carry the wrong ID.
  if (entry.kind !== 'directory' || version > entry.version) checkVersion(view, place, version)
  return { place, id: entry.id }
}

function checkId(path: string, entry: EntryInfo, id: number | undefined): void {
  if (id === undefined || id === entry.id) return
  throw new DpsError('ABORTED', `${plainPath(path)} was replaced`)
}

/**
 * Returns the file at a path, after checking that it has exactly the given ID and version.
 *
 * @throws ABORTED if the ID or version differs, NOT_FOUND if the path does not exist,
 *   FAILED_PRECONDITION if it is not a file
 */
export function exactFile(
  view: View,
  { path, id, version }: FileVersion,
): EntryInfo & { cid: CID } {
  const place = placeOf(path)
  const entry = entryAt(view, place.names)
  if (entry === undefined) throw new DpsError('NOT_FOUND', `${plainPath(path)} does not exist`)
  if (entry.id !== id || entry.version !== version) {
    throw new DpsError('ABORTED', `${plainPath(path)} was changed or replaced`)
  }
  return { ...entry, cid: cidOfBytes(entry.fileId ?? fileAt(view, place).fileId) }
}
