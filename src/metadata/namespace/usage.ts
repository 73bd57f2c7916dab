/**
 * What the cluster keeps below each folder. Every folder has the sums of all that is below it, so a folder of any size is
 * moved, removed or restored with exact numbers. Pure.
 *
 * The sums form a tree of their own. A removed folder stays in it below its last parent, and so does a folder that no longer
 * exists while its past versions do. The folder of an upload in parts is below the folder for which the upload is.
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
import { type Getter, recordCodec } from '../machine/index.js'
import { usageKey } from './keys.js'
import { DETACHED, readDirectory } from './records.js'
import { type DirectoryId, ROOT_DIRECTORY } from './types.js'
import { isOnlyMarker } from './versioning.js'

/**
 * - `files`: the current entries
 * - `uploads`: unfinished uploads
 * - `past`: the trash and earlier versions
 * - `history`: past versions that stay only for sealed states
 */
export const USAGE_KINDS = ['files', 'uploads', 'past', 'history'] as const

export type UsageKind = (typeof USAGE_KINDS)[number]

export type Usage = Readonly<Record<UsageKind, Amount>>

const NOTHING: Amount = { bytes: 0, entries: 0 }
/** Attributes, details of S3, the target of a symlink and delete markers count as one more entry for so many bytes. */
const METADATA_BYTES_PER_ENTRY = 1024
const MARKER_BYTES = 16

/** The record of a folder that has none, because nothing is below it. */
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

/** The bytes and entries that the cluster keeps below a folder. */
export function usageOf(state: Getter, id: DirectoryId): UsageRecord {
  return state.get(usageKey(id))?.record(USAGE) ?? emptyUsage(id, readDirectory(state, id))
}

/** The folder, and those for which its usage counts too. The nearest is first. */
export function* chargedFolders(state: Getter, id: DirectoryId): Generator<DirectoryId> {
  for (let at = id; at !== DETACHED; at = usageOf(state, at).parentId) yield at
}

/** What an entry counts for its folder. The attributes of a subfolder count for the subfolder itself. */
export function amountOf(entry: NamespaceEntry | undefined, markers = 0): Amount {
  if (entry === undefined) return NOTHING
  if (entry.kind === 'directory') return { bytes: 0, entries: 1 }
  const isFile = entry.kind === 'file'
  const ownBytes = isFile ? (entry.details?.byteLength ?? 0) : Buffer.byteLength(entry.target)
  const entries = 1 + metadataEntries(entry.attributes, ownBytes + markers * MARKER_BYTES)
  return { bytes: isFile ? entry.sizeBytes : 0, entries }
}

export function amountOfPast({ entry, laterMarkers }: PastVersion): Amount {
  return amountOf(entry, laterMarkers?.length)
}

export function kindOfPast(version: PastVersion): UsageKind {
  return version.isHistoryOnly && !isOnlyMarker(version) ? 'history' : 'past'
}

/** The number of entries as which attributes count, together with `otherBytes` of metadata. */
export function metadataEntries(attributes: Attributes | undefined, otherBytes = 0): number {
  let bytes = otherBytes
  for (const [name, value] of attributes?.user ?? [])
    bytes += Buffer.byteLength(name) + value.byteLength
  return Math.floor(bytes / METADATA_BYTES_PER_ENTRY)
}

export const USAGE = recordCodec('the usage of a folder', wire.UsageRecord)
