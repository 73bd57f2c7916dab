/** For commands with several items, each of which succeeds or fails on its own. Pure. */

import { assert } from '../../../base/index.js'
import * as wire from '../../../wire/state/messages.js'
import type { EntryChange, PutItem, PutResult } from '../../../wire/state/types.js'
import { isRefusal, refusal, refusedBy } from '../../machine/index.js'
import type { NamespaceDraft } from './draft.js'

/** The number of the field, and the length. */
const ITEM_HEAD_BYTES = 5

/** Applies each item on its own. The result has an error for each one that failed. */
export function applyItems<T>(
  draft: NamespaceDraft,
  items: readonly T[],
  apply: (item: T) => EntryChange,
): PutResult {
  const changes = items.map((item) => {
    try {
      return draft.step(() => apply(item))
    } catch (error) {
      if (!isRefusal(error)) throw error
      return refusedBy(error)
    }
  })
  return { items: changes }
}

/** The change that a command with one item has made. @throws the error of the item */
export function onlyChange({ items: [change] }: PutResult): EntryChange {
  assert(change !== undefined, 'each item has a result')
  if ('code' in change) throw refusal(change)
  return change
}

/** An upper limit for the size of an item in its command. */
export function putItemBytesMax(item: PutItem): number {
  return wire.PutItem.bytesMax(item) + ITEM_HEAD_BYTES
}
