/** The records of the namespace. `protos/dps/state/v1/namespace.proto` describes their fields. */

import { ObjectDetails } from '../../wire/metadata/buckets.js'
import * as wire from '../../wire/state/messages.js'
import { type RecordCodec, recordCodec } from '../machine/index.js'
import type { DirectoryId } from './types.js'

export const ENTRIES = recordCodec('an entry', wire.NamespaceEntry)

export const DIRECTORIES = recordCodec('a directory', wire.DirectoryRecord)

/** Where a file or symlink is that has moved. */
export const POSITIONS = recordCodec('a position', wire.EntryName)

export const TRANSACTIONS = recordCodec('a transaction', wire.TransactionRecord)

export const PAST_VERSIONS = recordCodec('a past version', wire.PastVersion)

/** The policies of folders, by directory id. */
export const FOLDER_POLICIES = recordCodec('the policies of folders', wire.FolderPolicies)

/** The log index of the command that changed the policy of a folder. */
export const CHANGED_FOLDER = recordCodec('a changed folder', wire.Counter)

const IDS = recordCodec('the folders with quotas', wire.Numbers)

export const QUOTA_FOLDERS: RecordCodec<ReadonlySet<DirectoryId>> = {
  encode: (folders) => IDS.encode([...folders]),
  decode: (bytes) => new Set(IDS.decode(bytes)),
  bytesMax: (folders) => IDS.bytesMax([...folders]),
}

export const QUOTA = recordCodec('a quota', wire.FolderQuota)

/** Milliseconds for which past versions are kept. */
export const UNDO_WINDOW = recordCodec('the undo window', wire.Counter)

/** One number for each of some folders. */
export const FOLDER_NUMBERS = recordCodec('the numbers of folders', wire.FolderNumbers)

export const TOTALS = recordCodec('the totals', wire.NamespaceTotals)

/** Reads the lock in the details of an object. All members must come to the same result, so malformed details have none. */
export function decodeLock(
  details: Uint8Array,
): Pick<ObjectDetails, 'lockMode' | 'retainUntilMs' | 'retainDays' | 'legalHold'> {
  try {
    return ObjectDetails.decode(details)
  } catch {
    return { lockMode: '', retainUntilMs: 0, retainDays: 0, legalHold: false }
  }
}
