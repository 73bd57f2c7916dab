/** Reads past versions from a view of the state. */

import type { AbortOptions } from '../../base/index.js'
import type { PastVersion, Place } from '../../wire/state/types.js'
import { contentOf, isOnlyPast, isPastPolicy, referencesOf, segmentsOf } from '../contents/index.js'
import {
  isRetained,
  lockedBlocks,
  retainedBlocks,
  retainedUntilMs,
  retentionOf,
} from '../seals/index.js'
import { bytesOfKey, type Getter, type KeyRange, type View } from '../state-machine/index.js'
import { PAST_VERSIONS } from './codec.js'
import { spanOf } from './commands/past.js'
import {
  nameOfPastName,
  numberOfKey,
  numberOfPastName,
  PAST_VERSIONS_RANGE,
  pastIdRange,
  pastNameKey,
  pastNameRange,
  pastNamesRange,
  pastVersionKey,
} from './keys.js'
import { isLockedEntry } from './object-lock.js'
import { namespaceTree } from './reads.js'
import { idOf, pastVersionOf } from './records.js'
import { type DirectoryId, type NumberedVersion, ROOT_DIRECTORY } from './types.js'
import { undoWindows } from './undo-windows.js'
import { usageOf } from './usage.js'
import { isKeptVersion, isOnlyMarker, versioningOf } from './versioning.js'
import { spotAt } from './walk.js'

/**
 * Yields all past versions in pages, in the order in which they were replaced or removed. This
 * includes versions that are kept only for the history.
 *
 * @param options.from the lowest version number to include
 */
export async function* pastVersions(
  view: View,
  {
    newestFirst = false,
    limit,
    from = 0,
    ...abort
  }: AbortOptions & { newestFirst?: boolean; limit?: number; from?: number } = {},
): AsyncGenerator<NumberedVersion[]> {
  const gte = bytesOfKey(pastVersionKey(from))
  const range = { ...PAST_VERSIONS_RANGE, gte, reverse: newestFirst, ...(limit && { limit }) }
  for await (const rows of view.range(range, abort)) {
    yield rows.map(([key, value]) => ({ ...PAST_VERSIONS.decode(value), number: numberOfKey(key) }))
  }
}

/**
 * Returns the past versions at a path, newest first. They are looked up by name in the folder that
 * is currently the path's parent.
 *
 * @throws NOT_FOUND if the folder doesn't exist
 */
export async function versionsAt(
  view: View,
  place: Place,
  { limit, ...abort }: AbortOptions & { limit: number },
): Promise<NumberedVersion[]> {
  const { directoryId, name } = spotAt(namespaceTree(view), place)
  const found: NumberedVersion[] = []
  const range = { ...pastNameRange(directoryId, name), reverse: true, limit }
  for await (const rows of view.range(range, abort)) {
    // Skip versions that were dropped after the page was read.
    found.push(...rows.flatMap(([key]) => pastVersionOf(view, numberOfPastName(key)) ?? []))
  }
  return found
}

/** Returns the number of the next newer past version with the same name in the same folder. */
export async function nextVersion(
  view: View,
  { directoryId, name, number }: NumberedVersion,
  options: AbortOptions = {},
): Promise<number | undefined> {
  const gte = bytesOfKey(pastNameKey(directoryId, name, number + 1))
  const range = { ...pastNameRange(directoryId, name), gte, limit: 1 }
  for await (const [row] of view.range(range, options)) return row && numberOfPastName(row[0])
  return undefined
}

/**
 * Returns the past versions related to a path, newest first. These are the versions with that name,
 * plus all versions of the files that have or once had that name, across renames. Versions kept
 * only for the history are included. Use `FileTrail` to find out which file each version belongs
 * to.
 *
 * @param options.limit the search stops once this many versions have been found, but it may return
 *   more
 * @throws NOT_FOUND if the folder doesn't exist
 */
export async function versionsAround(
  view: View,
  place: Place,
  { limit, ...abort }: AbortOptions & { limit: number },
): Promise<NumberedVersion[]> {
  const { entry } = spotAt(namespaceTree(view), place)
  const named = await versionsAt(view, place, { ...abort, limit })
  const found = new Map<number, NumberedVersion>()
  const ids = new Set([...(entry ? [entry] : []), ...named.map((each) => each.entry)].map(idOf))
  // The loop also visits the ids that it adds.
  for (const id of ids) {
    if (found.size >= limit) break
    for await (const rows of view.range({ ...pastIdRange(id), reverse: true, limit }, abort)) {
      for (const [key] of rows) {
        const version = pastVersionOf(view, numberOfPastName(key))
        if (version === undefined) continue
        found.set(version.number, version)
        ids.add(idOf(version.entry))
      }
    }
  }
  for (const version of named) found.set(version.number, version)
  return [...found.values()].sort((a, b) => b.number - a.number)
}

/** Yields the names in a directory that have past versions, in byte order, starting at `from`. */
export async function* pastNames(
  view: View,
  directoryId: DirectoryId,
  { from = '', ...abort }: AbortOptions & { from?: string } = {},
): AsyncGenerator<string> {
  const first = async ({ gte, lt }: KeyRange) => {
    for await (const [row] of view.range({ gte, lt, limit: 1 }, abort)) {
      return row && nameOfPastName(row[0])
    }
    return undefined
  }
  const { lt } = pastNamesRange(directoryId)
  let { gte } = pastNamesRange(directoryId, from)
  /** Names that were yielded before the scan reached their keys. */
  const early = new Set<string>()
  for (;;) {
    const name = await first({ gte, lt })
    if (name === undefined) return
    gte = pastNameRange(directoryId, name).lt
    if (early.delete(name)) continue
    // In the keys, each name is followed by a slash, so `a!` sorts before `a`.
    for (let end = 1; end < name.length; end++) {
      const shorter = name.slice(0, end)
      if (name[end]! >= '/' || early.has(shorter) || isBefore(shorter, from)) continue
      if ((await first(pastNameRange(directoryId, shorter))) === undefined) continue
      early.add(shorter)
      yield shorter
    }
    if (!isBefore(name, from)) yield name
  }
}

function isBefore(a: string, b: string): boolean {
  return Buffer.compare(Buffer.from(a), Buffer.from(b)) < 0
}

/**
 * Returns the latest time until which sealed states may need a past version's content, or 0 if none
 * needs it.
 */
export function historyUntilMs(state: Getter, version: PastVersion): number {
  return retainedUntilMs(retainedBlocks(state), retentionOf(state), spanOf(version))
}

/**
 * Checks whether a past version has outlived its undo window and is now kept only because sealed
 * states contain it.
 */
export function isOnlyForHistory(state: Getter, version: PastVersion, nowMs: number): boolean {
  const isExpired = undoWindows(state).keptUntilMs(version) <= nowMs
  const isOfBucket = isKeptVersion(versioningOf(state, version.directoryId), version)
  return isExpired && !isOfBucket && isRetained(retainedBlocks(state), spanOf(version))
}

/**
 * Checks whether a past version may be dropped before its undo window ends. Returns false if it is
 * protected by a history lock, Object Lock or bucket versioning.
 */
export function mayDropEarly(state: Getter, version: PastVersion, nowMs: number): boolean {
  const locked = lockedBlocks(retainedBlocks(state), retentionOf(state))
  if (isRetained(locked, spanOf(version)) || isLockedEntry(version.entry, nowMs)) return false
  return !isKeptVersion(versioningOf(state, version.directoryId), version)
}

export interface PastSpace {
  /** The number of removed files and folders. */
  removed: number
  /** The number of earlier versions of files. */
  replaced: number
  /**
   * The number of bytes that deleting these past versions would free. Identical files in removed
   * folders may be counted twice.
   */
  sizeBytes: number
  /** The portion of `sizeBytes` that sealed states need. */
  historyBytes: number
  /** The latest time until which sealed states need `historyBytes`, or 0 if they need nothing. */
  historyUntilMs: number
  /**
   * True if counting stopped at a limit. The fields above then cover only the oldest past versions.
   */
  isPartial: boolean
  /**
   * The total number of past versions and entries in removed folders, counted the same way as for
   * quotas.
   */
  totalEntries: number
  /**
   * The total size, in bytes, of the entries counted in `totalEntries`. Shared data is counted once
   * per entry, so this is an upper bound for `sizeBytes`.
   */
  totalBytes: number
  /** The portion of `totalBytes` that is kept only for sealed states. */
  historyOnlyBytes: number
}

/**
 * Computes how much space is used only by past versions. Every `status` call runs this, so it scans
 * only the oldest `versionsMax` versions. The totals come from counters and are always complete.
 */
export async function pastSpace(
  view: View,
  { versionsMax = 1_000, ...abort }: AbortOptions & { versionsMax?: number } = {},
): Promise<PastSpace> {
  const { past, history } = usageOf(view, ROOT_DIRECTORY)
  const space: PastSpace = {
    removed: 0,
    replaced: 0,
    sizeBytes: 0,
    historyBytes: 0,
    historyUntilMs: 0,
    isPartial: false,
    totalEntries: past.entries + history.entries,
    totalBytes: past.bytes + history.bytes,
    historyOnlyBytes: history.bytes,
  }
  let read = 0
  for await (const page of pastVersions(view, { ...abort, limit: versionsMax + 1 })) {
    for (const version of page) {
      const { entry, isReplaced } = version
      if (read++ === versionsMax) return { ...space, isPartial: true }
      if (isOnlyMarker(version)) continue
      if (isReplaced) space.replaced++
      else space.removed++
      let bytes = entry.kind === 'file' ? shareOf(view, entry) : 0
      if (entry.kind === 'directory') bytes = usageOf(view, entry.directoryId).files.bytes
      space.sizeBytes += bytes
      const untilMs = historyUntilMs(view, version)
      if (bytes === 0 || untilMs === 0) continue
      space.historyBytes += bytes
      space.historyUntilMs = Math.max(space.historyUntilMs, untilMs)
    }
  }
  return space
}

/**
 * Returns the number of bytes attributable to one past version. Past versions with identical
 * content split its size evenly, and the result is 0 if a current entry needs the content too. For
 * a segmented file, only the segments needed exclusively by past versions are counted.
 */
function shareOf(view: View, { fileId, sizeBytes }: { fileId: Uint8Array; sizeBytes: number }) {
  const content = contentOf(view, fileId)
  if (content === undefined) return 0
  const isNeeded = content.policies.some(({ policy }) => !isPastPolicy(policy))
  if (isNeeded) return 0
  const shares = segmentsOf(view, fileId)?.map((segment) => {
    const shared = contentOf(view, segment.fileId)!
    const isOwn = isOnlyPast(shared.policies.map(({ policy }) => policy))
    return isOwn ? segment.sizeBytes / referencesOf(shared) : 0
  })
  const ownBytes = shares?.reduce((sum, share) => sum + share, 0) ?? sizeBytes
  return Math.min(sizeBytes, ownBytes) / referencesOf(content)
}
