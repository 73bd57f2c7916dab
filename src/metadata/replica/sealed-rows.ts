/** Selects the part of the state that blocks seal: all records that users may want to restore. */
import { ROW_BYTES_MAX, type TreeRow } from '../../chain/index.js'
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
} from '../machine/index.js'
import {
  entryDirectoryOf,
  entryNameOf,
  isBucketName,
  isListed,
  PAST_VERSIONS,
  pastVersionKey,
  pathAt,
} from '../namespace/index.js'
import { withoutSecrets } from '../users/index.js'

/**
 * The segments of files, people with their rights, the namespace, purged contents, policies and the past versions of
 * S3 objects, in the order of the keys. Placements, sessions and transactions are left out. They change all the time, and nobody needs their old values.
 *
 * Each of these records must fit into a row of a page (`ROW_BYTES_MAX`). A larger one would stop all seals.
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

export function isSealed(key: KeyText): boolean {
  return SEALED_KEY.test(key)
}

/** The sealed rows in a range, in the order of their keys. */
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

/** The value that a block has for a sealed key, or undefined if the state doesn't have it. */
export function sealedValueOf(
  snapshot: Pick<StoredSnapshot, 'get'>,
  key: KeyText,
): Uint8Array | undefined {
  const value = isSealed(key) ? snapshot.get(key) : undefined
  return value && sealedValue(key, value)
}

/** Depends on no other record, because a seal reads only those that have changed. Passwords are never part of the history. */
function sealedValue(key: KeyText, value: Uint8Array): Uint8Array | undefined {
  if (key.startsWith(PREFIX.pastVersions)) return sealedPastVersion(value)
  return key.startsWith(PREFIX.users) ? withoutSecrets(value) : value
}

function sealedPastVersion(value: Uint8Array): Uint8Array | undefined {
  const past = PAST_VERSIONS.decode(value)
  if (!isBucketName(past.path) || !isListed(past)) return undefined
  if (pastVersionKey(0).length + value.length <= ROW_BYTES_MAX) return value
  // The path follows from the name, and a delete marker between two others hides nothing.
  const shorter = { ...past, path: '' }
  if (past.laterMarkers) shorter.laterMarkers = past.laterMarkers.slice(-1)
  return PAST_VERSIONS.encode(shorter)
}

/** For messages: the path of an entry, if its folder exists. */
export function nameOfKey(state: Getter, key: Uint8Array): string {
  const text = textOfKey(key)
  const path =
    text.startsWith(PREFIX.entries) &&
    pathAt(state, { directoryId: entryDirectoryOf(key), names: [entryNameOf(key)] })
  return path || `the record ${showKey(text)}`
}
