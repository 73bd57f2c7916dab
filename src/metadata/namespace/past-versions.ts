/** Functions that read past versions from a view of the state. */

import type { AbortOptions } from '../../base/index.js'
import type { PastVersion, Place } from '../../wire/state/types.js'
import { contentOf, isOnlyPast, isPastPolicy, referencesOf, segmentsOf } from '../contents/index.js'
import { bytesOfKey, type Getter, type KeyRange, type View } from '../machine/index.js'
import {
  isRetained,
  lockedBlocks,
  retainedBlocks,
  retainedUntilMs,
  retentionOf,
} from '../seals/index.js'
import { PAST_VERSIONS } from './codec.js'
import { spanOf } from './commands/past.js'
import {
  nameOfPastName,
  numberOfKey,
  numberOfPastName,
  PAST_VERSIONS_RANGE,
  pastIdRange,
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
 * All past versions in pages, in the order in which they ended. Includes those that only the history keeps.
 *
 * @param options.from the lowest number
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
 * The past versions of one name in its current folder, the newest first.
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
    // Versions that were dropped after the page was read are left out.
    found.push(...rows.flatMap(([key]) => pastVersionOf(view, numberOfPastName(key)) ?? []))
  }
  return found
}

/**
 * The past versions of one name, and of the files that have or had this name, also from when they had other names. The
 * newest first, with those that only the history keeps. `FileTrail` tells to which file each one belongs.
 *
 * @param options.limit the search ends when so many were found. It may return more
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

/** The names in a directory that have past versions, in the order of their bytes. Begins with `from`. */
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
  /** Names that were returned before the search came to them. */
  const early = new Set<string>()
  for (;;) {
    const name = await first({ gte, lt })
    if (name === undefined) return
    gte = pastNameRange(directoryId, name).lt
    if (early.delete(name)) continue
    // In the keys, a slash follows each name. So `a!` is found before `a`.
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

/** The latest time until which sealed states may need the content of a past version. 0 if they don't. */
export function historyUntilMs(state: Getter, version: PastVersion): number {
  return retainedUntilMs(retainedBlocks(state), retentionOf(state), spanOf(version))
}

/** Whether only the history still needs a past version, because its own time has passed. */
export function isOnlyForHistory(state: Getter, version: PastVersion, nowMs: number): boolean {
  const isExpired = undoWindows(state).keptUntilMs(version) <= nowMs
  const isOfBucket = isKeptVersion(versioningOf(state, version.directoryId), version)
  return isExpired && !isOfBucket && isRetained(retainedBlocks(state), spanOf(version))
}

/** Whether a past version may be dropped before its time: no lock and no bucket with versioning keeps it. */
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
  /** The bytes that would be free without them. Equal files in removed folders may be counted twice. */
  sizeBytes: number
  /** The part of these bytes that sealed states need. */
  historyBytes: number
  /** The latest time until which the sealed states need them. 0 if they need none. */
  historyUntilMs: number
  /** True if the count stopped at a limit. The numbers above then cover only the oldest past versions. */
  isPartial: boolean
  /** All past versions and all that is in removed folders, counted as for a quota. */
  totalEntries: number
  /** The sum of their sizes. Shared bytes count each time, so it is an upper limit for `sizeBytes`. */
  totalBytes: number
  /** The part of `totalBytes` that stays only for sealed states. */
  historyOnlyBytes: number
}

/** Adds up the contents that only past versions need. Each `status` calls it, so it reads only the oldest ones. The totals are counters. */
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
 * Returns the share of one past version in the size of its content. Past versions with equal contents divide
 * the size. It is 0 if a current entry needs the content too. A segmented file counts with the segments that only past versions need.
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
