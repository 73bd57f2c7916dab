/** Collects items, and sends as many with one command as it may contain. */

import type { PutItem } from '../../wire/state/types.js'
import { putItemBytesMax } from './commands/items.js'
import { PUT_BYTES_MAX, PUT_ITEMS_MAX } from './limits.js'

export class PutBatch {
  readonly #send: (items: readonly PutItem[]) => Promise<void>
  #items: PutItem[] = []
  #bytes = 0

  constructor(send: (items: readonly PutItem[]) => Promise<void>) {
    this.#send = send
  }

  async add(item: PutItem): Promise<void> {
    const bytes = putItemBytesMax(item)
    const isFull = this.#items.length === PUT_ITEMS_MAX || this.#bytes + bytes > PUT_BYTES_MAX
    if (isFull) await this.flush()
    this.#items.push(item)
    this.#bytes += bytes
  }

  /** Sends the items that are left. */
  async flush(): Promise<void> {
    const items = this.#items
    if (items.length === 0) return
    this.#items = []
    this.#bytes = 0
    await this.#send(items)
  }
}
