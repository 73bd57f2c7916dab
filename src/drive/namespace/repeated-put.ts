/**
 * Makes it safe to retry a put after an interruption. A retry does not know what the earlier
 * attempts have committed, so it supplies the log position at which the put began, and does not
 * replace anything that has changed since then. See docs/decisions/0135-drafts.md.
 */
import { DpsError } from '../../base/index.js'
import {
  type EntryInfo,
  isInHistory,
  type MetadataClient,
  ROOT_DIRECTORY,
  readDirectory,
  type View,
} from '../../metadata/index.js'
import type { Destination } from './paths.js'
import { folderOfPlace } from './quotas.js'
import { entryAt } from './sync-plan.js'
import type { ExpectedVersion, RepeatedPut } from './types.js'

/**
 * Identifies the file or link that a put is storing. A newer entry that matches it is assumed to
 * come from an earlier attempt.
 */
export type OwnEntry = { sizeBytes: number; mtimeNs: bigint | undefined } | { target: string }

/**
 * Returns the log index at which a retried put began, or undefined if the put is not a retry.
 *
 * @throws ABORTED if the cluster was rolled back or replaced, so that versions can no longer be
 *   compared with that index
 */
export function startIndexOf(
  metadata: Pick<MetadataClient, 'status'>,
  view: View,
  { since }: RepeatedPut,
): number | undefined {
  if (since === undefined) return undefined
  if (since.clusterId === metadata.status().clusterId && isInHistory(view, since))
    return since.index
  throw new DpsError(
    'ABORTED',
    'the cluster was rolled back or replaced after this upload started',
    {
      hint: 'check the destination before you upload again',
    },
  )
}

/**
 * Decides how one attempt of a put should handle an entry, given what is currently at its
 * destination.
 *
 * @param options.since the log index returned by {@link startIndexOf}
 * @param options.version the version that the user expects to replace
 * @returns the existing entry as `done` if an earlier attempt has stored it, or otherwise the
 *   version that the commit must expect
 * @throws ALREADY_EXISTS if a different entry has appeared at the destination since the put began
 */
export function planAttempt(
  view: View,
  { place, path }: Destination,
  own: OwnEntry,
  { since, version }: { since: number | undefined; version?: number | undefined },
): { done?: EntryInfo } & ExpectedVersion {
  if (since === undefined) return version === undefined ? {} : { version }
  const entry = entryAt(view, place.names, place.directoryId)
  if (entry !== undefined && entry.version > since && isEqual(entry, own)) return { done: entry }
  if (version !== undefined || entry === undefined) return { version: version ?? 0 }
  let isNewer = entry.version > since
  // Also check the parent folders, because the files in a folder that was moved here keep their old
  // versions.
  for (let id = folderOfPlace(view, place); id !== ROOT_DIRECTORY && !isNewer; ) {
    const folder = readDirectory(view, id)
    if (folder === undefined) break
    isNewer = folder.version > since
    id = folder.parentId
  }
  if (!isNewer) return { version: entry.version }
  throw new DpsError(
    'ALREADY_EXISTS',
    `${path} has changed since this upload started, so it was not replaced`,
    {
      hint: 'to replace it, run the command again',
    },
  )
}

function isEqual({ kind, target, sizeBytes, attributes }: EntryInfo, own: OwnEntry): boolean {
  if ('target' in own) return target === own.target
  return kind === 'file' && sizeBytes === own.sizeBytes && attributes.mtimeNs === own.mtimeNs
}
