/** Reads object versions from a view of the replicated state. */
import {
  type CallerOptions,
  type EntryInfo,
  endOf,
  entryIn,
  isKeptVersion,
  isOnlyMarker,
  isVersioned,
  type NumberedVersion,
  pastAccess,
  pastNames,
  type View,
  versioningOf,
  versionsAt,
} from '../../metadata/index.js'
import type { CallOptions } from '../../read/index.js'
import { objectOf, type StoredObject } from './entries.js'
import { compareKeys } from './folder-keys.js'
import { objectKeys } from './object-keys.js'

/**
 * Maximum number of attempts to read a key's versions while the key is being modified concurrently.
 */
const ATTEMPTS = 16
/**
 * The version ID of an object that was stored while versioning was not enabled. Each key has at
 * most one such version.
 */
export const NO_ID = 'null'

/** A version of an object, or a delete marker. Times are in milliseconds since the epoch. */
export interface ObjectVersion {
  key: string
  /** The S3 version ID: a log index in decimal, or {@link NO_ID}. */
  id: string
  isLatest: boolean
  modifiedMs: number
  /**
   * The object's data and details. Undefined for a delete marker, which records that the object was
   * deleted at `modifiedMs`.
   */
  object?: StoredObject
  /**
   * Number of the corresponding past version in the namespace. Undefined for the current object and
   * for delete markers.
   */
  past?: number
  /** Time at which this version was replaced or deleted. */
  endedMs?: number
  /**
   * The past version in the namespace from which this version or delete marker was derived.
   * Undefined for the current object.
   */
  source?: Pick<NumberedVersion, 'number' | 'isReplaced'>
  /**
   * Log index of the deletion that created this delete marker. Set only if several markers are
   * stacked on the same past version.
   */
  stackedAt?: number
  /** True for a delete marker that has no version before it, and therefore hides nothing. */
  isOnlyMarker?: boolean
}

/**
 * Describes a file in a folder bucket as an object version. Folder buckets are not versioned, so
 * the file is always the only version.
 */
export function onlyVersion(key: string, info: EntryInfo): ObjectVersion {
  const object = objectOf(key, info)
  return { key, id: NO_ID, isLatest: true, modifiedMs: object.modifiedMs, object }
}

/** Yields all keys of a bucket in byte order, including keys that have only earlier versions. */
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
 * Returns all versions and delete markers of a key, newest first. There is no default limit,
 * because a client could then hide a locked version by creating enough newer ones.
 *
 * @param options.caller hides the versions that were replaced or deleted while the bucket had a
 *   name that this caller cannot access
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
    // The view is live, so retry if the key changed during the read. Otherwise a past version that
    // has just become the current one would be missing.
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
    // A newer version without an ID has replaced this one.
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
  const couldRead = pastAccess(view, caller && { ...caller, needs: 'read' })
  for (const each of past.filter((each) => couldRead(each.path, endOf(each)))) {
    const { entry, number, isReplaced, untilIndex } = each
    if (untilIndex <= versioning![0]! || (entry.kind !== 'file' && !isOnlyMarker(each))) continue
    const isKept = isKeptVersion(versioning, each)
    // This also covers the case in which the version that replaced this one was itself deleted and
    // then dropped.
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
