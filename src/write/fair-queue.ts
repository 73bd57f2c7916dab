/** A queue in which callers take turns, and so do the streams of each caller. */

/** Keeps the order of the items within one stream. Streams are compared by identity. */
export class FairQueue<Item> {
  readonly #callers = new Map<string, Map<unknown, Set<Item>>>()

  get isEmpty(): boolean {
    return this.#callers.size === 0
  }

  add(caller: string, stream: unknown, item: Item): void {
    const streams = this.#callers.get(caller) ?? new Map<unknown, Set<Item>>()
    this.#callers.set(caller, streams)
    streams.set(stream, (streams.get(stream) ?? new Set<Item>()).add(item))
  }

  /** Returns the item whose turn it is, without removing it. */
  peek(): Item | undefined {
    const [streams = []] = this.#callers.values()
    const [items = []] = streams.values()
    const [item] = items
    return item
  }

  /**
   * Removes an item, and makes its caller and its stream the last in turn.
   * @returns whether the item was in the queue
   */
  delete(caller: string, stream: unknown, item: Item): boolean {
    const streams = this.#callers.get(caller)
    const items = streams?.get(stream)
    if (streams === undefined || !items?.delete(item)) return false
    streams.delete(stream)
    if (items.size > 0) streams.set(stream, items)
    this.#callers.delete(caller)
    if (streams.size > 0) this.#callers.set(caller, streams)
    return true
  }
}
