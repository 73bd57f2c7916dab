/**
 * Defines which part of the state is sealed in blocks: all records that users may want to restore.
 */
import { ROW_BYTES_MAX, type TreeRow } from '../../signed-history/index.js'
import {
  entryDirectoryOf,
  entryNameOf,
  isBucketName,
  isListed,
  PAST_VERSIONS,
  pastVersionKey,
  pathAt,
} from '../namespace/index.js'
import {
  compareKeys,
  type Getter,
  type KeyRange,
  type KeyText,
  PREFIX,
  rangeOf,
  STATE_RANGE,
  type StoredSnapshot,
  showKey,
  textOfKey,
} from '../state-machine/index.js'
import { withoutSecrets } from '../users/index.js'

/**
 * The key prefixes of the sealed records, in key order: file segments, users and their permissions,
 * the namespace, purges, policies, and earlier versions of S3 objects. Placements, sessions and
 * transactions are excluded, because they change constantly and their old values are never needed.
 *
 * Each of these records must fit in one row of a page (`ROW_BYTES_MAX`). A larger record would make
 * every seal fail.
 */
export const SEALED = [
  PREFIX.segments,
  PREFIX.users,
  PREFIX.directories,
  PREFIX.entries,
  PREFIX.purges,
  PREFIX.policies,
  PREFIX.detached,
  PREFIX.pastVersions,
]

const SEALED_KEY = new RegExp(`^(?:${SEALED.join('|')})`)

/** Checks whether a key belongs to the part of the state that is sealed in history blocks. */
export function isSealed(key: KeyText): boolean {
  return SEALED_KEY.test(key)
}

/** Yields the sealed rows in a key range, in key order. */
export async function* sealedRows(
  snapshot: StoredSnapshot,
  within: Pick<KeyRange, 'gte' | 'lt'> = STATE_RANGE,
): AsyncGenerator<TreeRow, void, undefined> {
  for (const prefix of SEALED) {
    const range = rangeOf(prefix)
    if (compareKeys(within.gte, range.gte) > 0) range.gte = within.gte
    if (compareKeys(within.lt, range.lt) < 0) range.lt = within.lt
    if (compareKeys(range.gte, range.lt) >= 0) continue
    for await (const [key, value] of snapshot.rows(range)) {
      const sealed = sealedValue(prefix, value)
      if (sealed !== undefined) yield [key, sealed]
    }
  }
}

/**
 * Returns a key's value in the form in which it is sealed, or undefined if the key doesn't exist or
 * is not sealed.
 */
export function sealedValueOf(
  snapshot: Pick<StoredSnapshot, 'get'>,
  key: KeyText,
): Uint8Array | undefined {
  const value = isSealed(key) ? snapshot.get(key) : undefined
  return value && sealedValue(key, value)
}

/**
 * Converts a stored value to its sealed form, which never includes passwords. The result must not
 * depend on any other record, because a seal reads only the records that have changed.
 */
function sealedValue(key: KeyText, value: Uint8Array): Uint8Array | undefined {
  if (key.startsWith(PREFIX.pastVersions)) return sealedPastVersion(value)
  return key.startsWith(PREFIX.users) ? withoutSecrets(value) : value
}

function sealedPastVersion(value: Uint8Array): Uint8Array | undefined {
  const past = PAST_VERSIONS.decode(value)
  if (!isBucketName(past.path) || !isListed(past)) return undefined
  if (pastVersionKey(0).length + value.length <= ROW_BYTES_MAX) return value
  // Shrink the record to fit. The path can be derived from the name, and a delete marker between
  // two others has no effect.
  const shorter = { ...past, path: '' }
  if (past.laterMarkers) shorter.laterMarkers = past.laterMarkers.slice(-1)
  return PAST_VERSIONS.encode(shorter)
}

/**
 * Describes a state key for use in messages: an entry's path if its folder exists, and otherwise
 * the key itself.
 */
export function nameOfKey(state: Getter, key: Uint8Array): string {
  const text = textOfKey(key)
  const path =
    text.startsWith(PREFIX.entries) &&
    pathAt(state, { directoryId: entryDirectoryOf(key), names: [entryNameOf(key)] })
  return path || `the record ${showKey(text)}`
}
