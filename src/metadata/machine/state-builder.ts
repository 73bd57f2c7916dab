/** Writes a new state directly to its store, without a log of commands. */

import { Draft } from './draft.js'
import { bytesOfKey, type KeyText } from './keys.js'
import type { StateGeneration, StoreWrite } from './state-store.js'
import { StateValue } from './state-value.js'
import { checkedValue, plainBytes, storeWrite } from './values.js'
import type { Getter } from './view.js'

export class StateBuilder implements Getter {
  readonly #store: StateGeneration

  /** @param store nobody else may write to it */
  constructor(store: StateGeneration) {
    this.#store = store
  }

  get(key: KeyText): StateValue | undefined {
    const bytes = bytesOfKey(key)
    const stored = this.#store.get(bytes)
    return stored && StateValue.ofBytes(checkedValue(bytes, plainBytes(stored)))
  }

  /** Writes what `change` puts into the draft. */
  async write<T>(change: (draft: Draft) => T): Promise<T> {
    const draft = new Draft(this)
    const result = change(draft)
    const batch: StoreWrite[] = []
    for (const { key, value } of draft.writes.values()) batch.push(storeWrite(key, value))
    await this.#store.write(batch)
    return result
  }
}
