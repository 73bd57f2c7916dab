/**
 * Codecs for the namespace records. Their fields are documented in
 * `protos/dps/state/v1/namespace.proto`.
 */

import { ObjectDetails } from '../../wire/metadata/buckets.js'
import * as wire from '../../wire/state/messages.js'
import { type RecordCodec, recordCodec } from '../state-machine/index.js'
import type { DirectoryId } from './types.js'

export const ENTRIES = recordCodec('an entry', wire.NamespaceEntry)

export const DIRECTORIES = recordCodec('a directory', wire.DirectoryRecord)

/** Codec for the current location of a file or symlink that has been moved. */
export const POSITIONS = recordCodec('a position', wire.EntryName)

export const TRANSACTIONS = recordCodec('a transaction', wire.TransactionRecord)

export const PAST_VERSIONS = recordCodec('a past version', wire.PastVersion)

/** Codec for the map from directory ids to their storage policies. */
export const FOLDER_POLICIES = recordCodec('the policies of folders', wire.FolderPolicies)

/** Codec for the log index of the command that changed a folder's storage policy. */
export const CHANGED_FOLDER = recordCodec('a changed folder', wire.Counter)

const IDS = recordCodec('the folders with quotas', wire.Numbers)

export const QUOTA_FOLDERS: RecordCodec<ReadonlySet<DirectoryId>> = {
  encode: (folders) => IDS.encode([...folders]),
  decode: (bytes) => new Set(IDS.decode(bytes)),
  bytesMax: (folders) => IDS.bytesMax([...folders]),
}

export const QUOTA = recordCodec('a quota', wire.FolderQuota)

/** Codec for the undo window: the time, in milliseconds, for which past versions are kept. */
export const UNDO_WINDOW = recordCodec('the undo window', wire.Counter)

/** Codec for a map from directory ids to numbers, such as per-folder undo windows. */
export const FOLDER_NUMBERS = recordCodec('the numbers of folders', wire.FolderNumbers)

export const TOTALS = recordCodec('the totals', wire.NamespaceTotals)

/**
 * Decodes the Object Lock settings from an object's S3 details. Malformed details are treated as
 * unlocked instead of throwing, because all members must compute the same result.
 */
export function decodeLock(
  details: Uint8Array,
): Pick<ObjectDetails, 'lockMode' | 'retainUntilMs' | 'retainDays' | 'legalHold'> {
  try {
    return ObjectDetails.decode(details)
  } catch {
    return { lockMode: '', retainUntilMs: 0, retainDays: 0, legalHold: false }
  }
}

/** Returns the marker of an object's `public-read` ACL, or '' if it has none or is malformed. */
export function publicMarkOf(details: Uint8Array): string {
  try {
    return ObjectDetails.decode(details).publicMark
  } catch {
    return ''
  }
}

/**
 * Returns an object's details without its `public-read` ACL. The field is cut out of the bytes,
 * because encoding them again would drop different unknown fields on members of different versions.
 */
export function withoutPublicMark(details: Uint8Array): Uint8Array {
  const publicMark = publicMarkOf(details)
  if (publicMark === '') return details
  const field = ObjectDetails.encode({ ...ObjectDetails.decode(new Uint8Array(0)), publicMark })
  const at = Buffer.from(details).lastIndexOf(field)
  if (at < 0) return details
  return new Uint8Array([...details.subarray(0, at), ...details.subarray(at + field.length)])
}
