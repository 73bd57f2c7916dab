/**
 * A put that is repeated after a cut doesn't know what its earlier attempts have committed. It names the position at which
 * it began, and replaces nothing that has changed since. See docs/decisions/0135-drafts.md.
 */
import { DpsError } from '../../base/index.js'
import {
  type EntryInfo,
  hasPassed,
  type MetadataClient,
  ROOT_DIRECTORY,
  readDirectory,
  type View,
} from '../../metadata/index.js'
import type { Destination } from './paths.js'
import { folderOfPlace } from './quotas.js'
import { entryAt } from './sync-plan.js'
import type { ExpectedVersion, RepeatedPut } from './types.js'

/** What a put stores. An entry that equals it is taken for the work of an earlier attempt. */
export type OwnEntry = { sizeBytes: number; mtimeNs: bigint | undefined } | { target: string }

/** Returns the log index at which a repeated put began. @throws ABORTED if versions can't be compared with it */
export function beginningOf(
  metadata: Pick<MetadataClient, 'status'>,
  view: View,
  { since }: RepeatedPut,
): number | undefined {
  if (since === undefined) return undefined
  if (since.clusterId === metadata.status().clusterId && hasPassed(view, since)) return since.index
  throw new DpsError('ABORTED', 'the cluster was set back or replaced after this put began', {
    hint: 'look at it again, then decide',
  })
}

/**
 * @param options.since from {@link beginningOf}
 * @param options.version the one that the user expects
 * @returns `done`: the entry, if an earlier attempt has put it. Otherwise the version that the commit must expect
 * @throws ALREADY_EXISTS if another entry has come there since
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
  // The files of a folder that was moved here keep their versions.
  for (let id = folderOfPlace(view, place); id !== ROOT_DIRECTORY && !isNewer; ) {
    const folder = readDirectory(view, id)
    if (folder === undefined) break
    isNewer = folder.version > since
    id = folder.parentId
  }
  if (!isNewer) return { version: entry.version }
  throw new DpsError(
    'ALREADY_EXISTS',
    `${path} has changed since this put began, and was left as it is`,
    {
      hint: 'to replace it, run the command again',
    },
  )
}

function isEqual({ kind, target, sizeBytes, attributes }: EntryInfo, own: OwnEntry): boolean {
  if ('target' in own) return target === own.target
  return kind === 'file' && sizeBytes === own.sizeBytes && attributes.mtimeNs === own.mtimeNs
}
