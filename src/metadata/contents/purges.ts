/**
 * Records of content that was purged, that is, deliberately destroyed. They are part of the sealed
 * state.
 */

import * as wire from '../../wire/state/messages.js'
import type { PurgeRecord } from '../../wire/state/types.js'
import {
  type Getter,
  type KeyText,
  keyOf,
  PREFIX,
  rangeOf,
  recordCodec,
  type View,
} from '../state-machine/index.js'

export const PURGES = recordCodec('a purge', wire.PurgeRecord)

/** Returns the key of a file's purge record. */
export function purgeKey(fileId: Uint8Array): KeyText {
  return keyOf(PREFIX.purges, fileId)
}

/** Checks whether a key belongs to a purge record. */
export function isPurgeKey(key: KeyText): boolean {
  return key.startsWith(PREFIX.purges)
}

/** Returns a file's purge record, or undefined if it was never purged. */
export function purgeOf(state: Getter, fileId: Uint8Array): PurgeRecord | undefined {
  return state.get(purgeKey(fileId))?.record(PURGES)
}

/** Returns all purge records, sorted by file id. */
export async function purges(view: View): Promise<(PurgeRecord & { fileId: Uint8Array })[]> {
  const found: (PurgeRecord & { fileId: Uint8Array })[] = []
  for await (const rows of view.range(rangeOf(PREFIX.purges))) {
    for (const [key, value] of rows) found.push({ ...PURGES.decode(value), fileId: key.slice(2) })
  }
  return found
}
