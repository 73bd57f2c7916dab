import type { SyncItem } from './entry.js'

const CHAIN_ITEMS_MEAN_MAX = 2

/**
 * An intrusive hash table that finds items by their `id`, which must not change while an item is in
 * the table. It uses 12 to 16 bytes per item, compared with 28 to 56 for a `Map`.
 */
export class ItemsById {
  #chains: (SyncItem | undefined)[] = [undefined]
  #size = 0

  /** Returns the item with this id, or undefined if there is none. */
  get(id: number): SyncItem | undefined {
    let item = this.#chains[id % this.#chains.length]
    while (item && item.id !== id) item = item.nextInChain
    return item
  }

  /** Adds an item, replacing any other item with the same id. */
  add(item: SyncItem): void {
    const other = this.get(item.id)
    if (other) this.delete(other)
    if (++this.#size > CHAIN_ITEMS_MEAN_MAX * this.#chains.length) this.#grow()
    this.#link(item)
  }

  /** Removes an item. Does nothing if the item is not in the table. */
  delete(item: SyncItem): void {
    if (this.get(item.id) !== item) return
    const at = item.id % this.#chains.length
    let before = this.#chains[at]!
    if (before === item) this.#chains[at] = item.nextInChain
    else {
      while (before.nextInChain !== item) before = before.nextInChain!
      before.nextInChain = item.nextInChain
    }
    item.nextInChain = undefined
    this.#size--
  }

  #link(item: SyncItem): void {
    const at = item.id % this.#chains.length
    item.nextInChain = this.#chains[at]
    this.#chains[at] = item
  }

  #grow(): void {
    const chains = this.#chains
    this.#chains = new Array(2 * chains.length + 1).fill(undefined)
    for (let item of chains) {
      while (item) {
        const next: SyncItem | undefined = item.nextInChain
        this.#link(item)
        item = next
      }
    }
  }
}
