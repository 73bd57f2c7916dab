/** Compares what a sync client has seen with the state, before anything is stored. The commands check the versions again. */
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

/** Undefined if nothing is there, also because a file is in the way. @throws INVALID_ARGUMENT */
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

/** The place of a path, by the id of its folder. @throws ABORTED if that folder has another id, INVALID_ARGUMENT */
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

/** The place of a new entry, and the entry that it replaces. @throws ABORTED, ALREADY_EXISTS, INVALID_ARGUMENT */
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
    throw new DpsError('INVALID_ARGUMENT', `mkdir with version ${version}: it must be 0`)
  }
  const place = placeIn(view, path, parentId)
  checkVersion(view, place, version)
  const replaced = version === 0 ? undefined : entryIn(view, parentId, place.names[0]!)
  if (replaced !== undefined) checkId(path, replaced, id)
  const unset = unsetAttributes(kind === 'mkdir' ? 'directory' : kind, mtimeNs ?? nowNs(clock))
  const attributes = { ...unset, mode: mode ?? unset.mode }
  return { place, expected: version, attributes, replaced }
}

/** The place and id of an entry that is moved, removed or gets other attributes. @throws ABORTED, NOT_FOUND, INVALID_ARGUMENT */
export function planEdit(
  view: View,
  { kind, path, parentId, id, version }: SyncChange,
): { place: Place; id: number } {
  const isRoot = kind === 'attributes' && plainPath(path) === '/'
  const place = isRoot ? placeOf(path) : placeIn(view, path, parentId)
  const entry = statEntry(view, place)
  checkId(path, entry, id)
  // Otherwise a later entry with a guessed version could be changed, and the answer would have the wrong id.
  if (entry.kind !== 'directory' || version > entry.version) checkVersion(view, place, version)
  return { place, id: entry.id }
}

function checkId(path: string, entry: EntryInfo, id: number | undefined): void {
  if (id === undefined || id === entry.id) return
  throw new DpsError('ABORTED', `${plainPath(path)} was replaced`)
}

/** @throws ABORTED if the path has another id or version, NOT_FOUND, FAILED_PRECONDITION if it is no file */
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
