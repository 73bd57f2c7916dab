/** Records of contents that were destroyed on purpose. They are part of the sealed state. */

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
} from '../machine/index.js'

export const PURGES = recordCodec('a purge', wire.PurgeRecord)

export function purgeKey(fileId: Uint8Array): KeyText {
  return keyOf(PREFIX.purges, fileId)
}

export function isPurgeKey(key: KeyText): boolean {
  return key.startsWith(PREFIX.purges)
}

/** The record of a content's purge. Undefined if it was never purged. */
export function purgeOf(state: Getter, fileId: Uint8Array): PurgeRecord | undefined {
  return state.get(purgeKey(fileId))?.record(PURGES)
}

/** All purged contents, in the order of their ids. */
export async function purges(view: View): Promise<(PurgeRecord & { fileId: Uint8Array })[]> {
  const found: (PurgeRecord & { fileId: Uint8Array })[] = []
  for await (const rows of view.range(rangeOf(PREFIX.purges))) {
    for (const [key, value] of rows) found.push({ ...PURGES.decode(value), fileId: key.slice(2) })
  }
  return found
}
