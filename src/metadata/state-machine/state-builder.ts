/** Builds a new state by writing directly to its store, bypassing the command log. */

import { bytesOfKey, type KeyText } from './keys.js'
import type { StateGeneration, StoreWrite } from './state-store.js'
import { StateTransaction } from './state-transaction.js'
import { StateValue } from './state-value.js'
import { checkedValue, plainBytes, storeWrite } from './values.js'
import type { Getter } from './view.js'

/** Writes records directly to a state generation, one batch at a time, and reads them back. */
export class StateBuilder implements Getter {
  readonly #store: StateGeneration

  /**
   * Creates a builder for a state generation.
   *
   * @param store the generation to write to. Nothing else may write to it
   */
  constructor(store: StateGeneration) {
    this.#store = store
  }

  /** Returns the value of a key as written by earlier batches, after verifying its checksum. */
  get(key: KeyText): StateValue | undefined {
    const bytes = bytesOfKey(key)
    const stored = this.#store.get(bytes)
    return stored && StateValue.ofBytes(checkedValue(bytes, plainBytes(stored)))
  }

  /**
   * Calls `change` with a new transaction, writes the transaction to the store as one batch, and returns the
   * callback's result.
   */
  async write<T>(change: (tx: StateTransaction) => T): Promise<T> {
    const tx = new StateTransaction(this)
    const result = change(tx)
    const batch: StoreWrite[] = []
    for (const { key, value } of tx.writes.values()) batch.push(storeWrite(key, value))
    await this.#store.write(batch)
    return result
  }
}
