/** Groups put items into batches that each fit into one command. */

import type { PutItem } from '../../wire/state/types.js'
import { putItemBytesMax } from './commands/items.js'
import { PUT_BYTES_MAX, PUT_ITEMS_MAX } from './limits.js'

/**
 * Buffers put items and passes them to `send` in batches of at most `PUT_ITEMS_MAX` items and
 * `PUT_BYTES_MAX` bytes. Call `flush` after the last item.
 */
export class PutBatch {
  readonly #send: (items: readonly PutItem[]) => Promise<void>
  #items: PutItem[] = []
  #bytes = 0

  constructor(send: (items: readonly PutItem[]) => Promise<void>) {
    this.#send = send
  }

  /** Adds an item, first sending the current batch if the item would not fit into it. */
  async add(item: PutItem): Promise<void> {
    const bytes = putItemBytesMax(item)
    const isFull = this.#items.length === PUT_ITEMS_MAX || this.#bytes + bytes > PUT_BYTES_MAX
    if (isFull) await this.flush()
    this.#items.push(item)
    this.#bytes += bytes
  }

  /** Sends any buffered items. */
  async flush(): Promise<void> {
    const items = this.#items
    if (items.length === 0) return
    this.#items = []
    this.#bytes = 0
    await this.#send(items)
  }
}
