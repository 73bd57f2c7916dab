/** Helpers for commands with several items that succeed or fail independently. Pure. */

import { assert } from '../../../base/index.js'
import * as wire from '../../../wire/state/messages.js'
import type { EntryChange, PutItem, PutResult } from '../../../wire/state/types.js'
import { isRefusal, refusal, refusedBy } from '../../state-machine/index.js'
import type { NamespaceTransaction } from './transaction.js'

/** Encoding overhead per item, in bytes: the protobuf field tag and length prefix. */
const ITEM_HEAD_BYTES = 5

/**
 * Applies each item independently. A rejected item is rolled back, and its error is returned in
 * place of its result.
 *
 * `apply` must throw its errors with `stateError`. The text of any other error is dropped, because it
 * would count towards the size limit of the result, and so could decide whether the command applies.
 */
export function applyItems<T>(
  tx: NamespaceTransaction,
  items: readonly T[],
  apply: (item: T) => EntryChange,
): PutResult {
  const changes = items.map((item) => {
    try {
      return tx.step(() => apply(item))
    } catch (error) {
      if (!isRefusal(error)) throw error
      const refused = refusedBy(error, tx)
      return tx.storesErrorKinds ? { ...refused, message: '', hint: '' } : refused
    }
  })
  return { items: changes }
}

/**
 * Unwraps the result of a command with a single item.
 * @throws the item's error if it was rejected
 */
export function onlyChange({ items: [change] }: PutResult): EntryChange {
  assert(change !== undefined, 'each item has a result')
  if ('code' in change) throw refusal(change)
  return change
}

/** Returns an upper bound for the encoded size of a put item, in bytes. */
export function putItemBytesMax(item: PutItem): number {
  return wire.PutItem.bytesMax(item) + ITEM_HEAD_BYTES
}
