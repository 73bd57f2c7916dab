/**
 * Tracks how much the cluster stores below each folder. Every folder has recursive totals, so the
 * numbers stay exact when a folder of any size is moved, removed or restored. Pure.
 *
 * The usage records form their own tree, which differs from the namespace in two ways. A removed
 * folder stays under its last parent, as does a deleted folder that still has past versions. And
 * the folder of a multipart upload is placed under the upload's destination folder.
 */

import * as wire from '../../wire/state/messages.js'
import type {
  Amount,
  Attributes,
  DirectoryRecord,
  NamespaceEntry,
  PastVersion,
  UsageRecord,
} from '../../wire/state/types.js'
import { type Getter, recordCodec } from '../state-machine/index.js'
import { usageKey } from './keys.js'
import { DETACHED, readDirectory } from './records.js'
import { type DirectoryId, ROOT_DIRECTORY } from './types.js'
import { isOnlyMarker } from './versioning.js'

/**
 * The categories in which usage is counted:
 *
 * - `files`: current entries
 * - `uploads`: unfinished uploads
 * - `past`: the trash and earlier versions
 * - `history`: past versions that are kept only for sealed states
 */
export const USAGE_KINDS = ['files', 'uploads', 'past', 'history'] as const

export type UsageKind = (typeof USAGE_KINDS)[number]

export type Usage = Readonly<Record<UsageKind, Amount>>

const NOTHING: Amount = { bytes: 0, entries: 0 }
/**
 * Number of metadata bytes that count as one extra entry. Metadata means user attributes, S3
 * details, symlink targets and delete markers.
 */
const METADATA_BYTES_PER_ENTRY = 1024
const MARKER_BYTES = 16

/** Returns the all-zero usage of a folder that has no usage record because it is empty. */
export function emptyUsage(id: DirectoryId, folder: DirectoryRecord | undefined): UsageRecord {
  const parentId = id === ROOT_DIRECTORY ? DETACHED : (folder?.parentId ?? DETACHED)
  return {
    parentId,
    countedAs: 'files',
    height: 0,
    files: NOTHING,
    uploads: NOTHING,
    past: NOTHING,
    history: NOTHING,
  }
}

/** Returns the bytes and entries stored below a folder, by category. */
export function usageOf(state: Getter, id: DirectoryId): UsageRecord {
  return state.get(usageKey(id))?.record(USAGE) ?? emptyUsage(id, readDirectory(state, id))
}

/** Yields a folder and then every folder that its usage is charged to, nearest first. */
export function* chargedFolders(state: Getter, id: DirectoryId): Generator<DirectoryId> {
  for (let at = id; at !== DETACHED; at = usageOf(state, at).parentId) yield at
}

/**
 * Returns the bytes and entries that an entry adds to its folder's usage. A subfolder's attributes
 * are charged to the subfolder itself.
 */
export function amountOf(entry: NamespaceEntry | undefined, markers = 0): Amount {
  if (entry === undefined) return NOTHING
  if (entry.kind === 'directory') return { bytes: 0, entries: 1 }
  const isFile = entry.kind === 'file'
  const ownBytes = isFile ? (entry.details?.byteLength ?? 0) : Buffer.byteLength(entry.target)
  const entries = 1 + metadataEntries(entry.attributes, ownBytes + markers * MARKER_BYTES)
  return { bytes: isFile ? entry.sizeBytes : 0, entries }
}

/**
 * Returns the bytes and entries that a past version, including its delete markers, adds to its
 * folder's usage.
 */
export function amountOfPast({ entry, laterMarkers }: PastVersion): Amount {
  return amountOf(entry, laterMarkers?.length)
}

/**
 * Returns the usage category of a past version: `history` if it is kept only for sealed states, and
 * `past` otherwise.
 */
export function kindOfPast(version: PastVersion): UsageKind {
  return version.isHistoryOnly && !isOnlyMarker(version) ? 'history' : 'past'
}

/**
 * Returns how many extra entries are charged for user attributes plus `otherBytes` of other
 * metadata.
 */
export function metadataEntries(attributes: Attributes | undefined, otherBytes = 0): number {
  let bytes = otherBytes
  for (const [name, value] of attributes?.user ?? [])
    bytes += Buffer.byteLength(name) + value.byteLength
  return Math.floor(bytes / METADATA_BYTES_PER_ENTRY)
}

export const USAGE = recordCodec('the usage of a folder', wire.UsageRecord)
