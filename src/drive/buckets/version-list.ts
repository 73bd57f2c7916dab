/** Reads the versions of objects from a view of the state. */
import {
  type CallerOptions,
  type EntryInfo,
  entryIn,
  isInScope,
  isKeptVersion,
  isOnlyMarker,
  isVersioned,
  type NumberedVersion,
  pastNames,
  scopeOfCaller,
  type View,
  versioningOf,
  versionsAt,
} from '../../metadata/index.js'
import type { CallOptions } from '../../read/index.js'
import { objectOf, type StoredObject } from './entries.js'
import { compareKeys } from './folder-keys.js'
import { objectKeys } from './object-keys.js'

/** How often the versions of a key are read while others change it. */
const ATTEMPTS = 16
/** The id of versions that were stored while the bucket kept none. Each key has at most one. */
export const NO_ID = 'null'

/** A version of an object, or a delete marker. Times are in milliseconds since the epoch. */
export interface ObjectVersion {
  key: string
  /** The version id of S3: a log index in decimal digits, or {@link NO_ID}. */
  id: string
  isLatest: boolean
  modifiedMs: number
  /** Undefined for a delete marker: the object was removed at this time. */
  object?: StoredObject
  /** The number of the past version. Undefined for the current object, and for markers. */
  past?: number
  /** The time at which the past version was replaced or removed. */
  endedMs?: number
  /** The past version from which this version or marker was read. Undefined for the current object. */
  source?: Pick<NumberedVersion, 'number' | 'isReplaced'>
  /** Set for one of several markers of the same past version: the log index of its deletion. */
  stackedAt?: number
  /** True for a marker that has no version before it, and so hides nothing. */
  isOnlyMarker?: boolean
}

/** A bucket that is a folder keeps no versions, so each of its files is the only one. */
export function onlyVersion(key: string, info: EntryInfo): ObjectVersion {
  const object = objectOf(key, info)
  return { key, id: NO_ID, isLatest: true, modifiedMs: object.modifiedMs, object }
}

/** Current keys and those that have only earlier versions, in the order of their bytes. */
export async function* allKeys(
  view: View,
  directoryId: number,
  from: string,
  { signal }: CallOptions,
): AsyncGenerator<string> {
  const abort = signal === undefined ? {} : { signal }
  const current = objectKeys(view, directoryId, { ...abort, from, skip: { prefix: '' } })
  const past = pastNames(view, directoryId, { ...abort, from })
  let now = await current.next()
  let then = await past.next()
  while (!now.done || !then.done) {
    const order = now.done ? 1 : then.done ? -1 : compareKeys(now.value.key, then.value)
    if (order <= 0) yield now.value!.key
    else yield then.value!
    if (order <= 0) now = await current.next()
    if (order >= 0) then = await past.next()
  }
}

/**
 * All versions of a key, the newest first. With a limit by default, many new versions would hide a locked one.
 *
 * @param options.caller doesn't get the versions that ended while the bucket had a name that it may not use
 */
export async function versionsOf(
  view: View,
  directoryId: number,
  key: string,
  { limit = Number.POSITIVE_INFINITY, caller }: CallerOptions & { limit?: number | undefined },
): Promise<ObjectVersion[]> {
  for (let attempt = 1; ; attempt++) {
    const info = entryIn(view, directoryId, key)
    const versions = await versionsWith(view, directoryId, key, { info, limit, caller })
    // The view changes meanwhile. A past version that has become the current one would be missing.
    const isSame = entryIn(view, directoryId, key)?.version === info?.version
    if (isSame || attempt === ATTEMPTS) return versions
  }
}

async function versionsWith(
  view: View,
  directoryId: number,
  key: string,
  { info, limit, caller }: CallerOptions & { info: EntryInfo | undefined; limit: number },
): Promise<ObjectVersion[]> {
  const versioning = versioningOf(view, directoryId)
  const place = { directoryId, names: [key] }
  const past = versioning === undefined ? [] : await versionsAt(view, place, { limit })
  const idOf = (index = 0) =>
    versioning !== undefined && isVersioned(versioning, index) ? String(index) : NO_ID
  const versions: Omit<ObjectVersion, 'isLatest'>[] = []
  const add = (version: Omit<ObjectVersion, 'isLatest'>) => {
    // A newer version without an id has replaced this one.
    if (version.id === NO_ID && versions.some(({ id }) => id === NO_ID)) return
    versions.push(version)
  }
  const addObject = (
    found: EntryInfo,
    past: Pick<ObjectVersion, 'past' | 'endedMs' | 'source'> = {},
  ) => {
    const object = objectOf(key, found)
    const { modifiedMs } = object
    const id = idOf(found.origin?.index)
    add({ key, id, modifiedMs, object, ...past })
  }
  if (info !== undefined) addObject(info)
  const scope = scopeOfCaller(view, caller)
  for (const each of past.filter(({ path }) => isInScope(scope, path))) {
    const { entry, number, isReplaced, untilIndex } = each
    if (untilIndex <= versioning![0]! || (entry.kind !== 'file' && !isOnlyMarker(each))) continue
    const isKept = isKeptVersion(versioning, each)
    // The version that replaced this one was dropped after its own removal.
    const isRemoved = info === undefined && versions.length === 0 && (isKept || !isReplaced)
    const source = { number, isReplaced }
    const markers = [{ index: untilIndex, timeMs: each.endedAtMs }, ...(each.laterMarkers ?? [])]
    for (const { index, timeMs } of !isReplaced || isRemoved ? markers.reverse() : []) {
      const stacked = markers.length > 1 && { stackedAt: index }
      add({
        key,
        id: isReplaced ? NO_ID : idOf(index),
        modifiedMs: timeMs,
        source,
        ...stacked,
        ...(isOnlyMarker(each) && { isOnlyMarker: true }),
      })
    }
    if (isKept && entry.kind === 'file')
      addObject({ name: key, ...entry }, { past: number, endedMs: each.endedAtMs, source })
  }
  return versions.map((version, at) => ({ ...version, isLatest: at === 0 }))
}
