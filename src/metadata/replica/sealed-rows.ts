/** Selects the part of the state that blocks seal: all records that users may want to restore. */
import type { TreeRow } from '../../chain/index.js'
import {
  type Getter,
  type KeyText,
  PREFIX,
  rangeOf,
  type StoredSnapshot,
  showKey,
  textOfKey,
} from '../machine/index.js'
import { entryDirectoryOf, entryNameOf, pathAt } from '../namespace/index.js'
import { withoutSecrets } from '../users/index.js'

/**
 * The segments of files, people with their rights, the namespace, purged contents and policies, in the order of
 * the keys. Placements, sessions and transactions are left out. They change all the time, and nobody needs their old values.
 *
 * Each of these records must fit into a row of a page (`ROW_BYTES_MAX`). A larger one would stop all seals.
 */
const SEALED = [
  PREFIX.segments,
  PREFIX.users,
  PREFIX.directories,
  PREFIX.entries,
  PREFIX.purges,
  PREFIX.policies,
  PREFIX.detached,
]

export function isSealed(key: KeyText): boolean {
  return SEALED.some((prefix) => key.startsWith(prefix))
}

export async function* sealedRows(
  snapshot: StoredSnapshot,
): AsyncGenerator<TreeRow, void, undefined> {
  for (const prefix of SEALED) {
    for await (const [key, value] of snapshot.rows(rangeOf(prefix))) {
      yield [key, sealedValue(prefix, value)]
    }
  }
}

/** The value that a block has for a sealed key, or undefined if the state doesn't have it. */
export function sealedValueOf(snapshot: StoredSnapshot, key: KeyText): Uint8Array | undefined {
  const prefix = SEALED.find((each) => key.startsWith(each))
  if (prefix === undefined) return undefined
  const value = snapshot.get(key)
  return value && sealedValue(prefix, value)
}

/** Passwords are never part of the history. */
function sealedValue(prefix: string, value: Uint8Array): Uint8Array {
  return prefix === PREFIX.users ? withoutSecrets(value) : value
}

/** For messages: the path of an entry, if its folder exists. */
export function nameOfKey(state: Getter, key: Uint8Array): string {
  const text = textOfKey(key)
  const path =
    text.startsWith(PREFIX.entries) &&
    pathAt(state, { directoryId: entryDirectoryOf(key), names: [entryNameOf(key)] })
  return path || `the record ${showKey(text)}`
}
