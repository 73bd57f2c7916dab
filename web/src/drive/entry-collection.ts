/**
 * Adapts a folder's entries to React Aria's `Collection` interface. React Aria's own collections
 * build every row up front, which takes seconds for 100,000 entries, so this one creates nodes on
 * demand.
 */
import type { Collection, Key, Node } from '@react-types/shared'
import type { Entry } from '../api/drive'

/** A React Aria collection of entries, keyed by path, that creates its nodes lazily. */
export class EntryCollection implements Collection<Node<Entry>> {
  readonly #entries: readonly Entry[]
  readonly #indexes: ReadonlyMap<Key, number>

  constructor(entries: readonly Entry[]) {
    this.#entries = entries
    this.#indexes = new Map(entries.map(({ path }, index) => [path, index]))
  }

  /** Number of entries in the collection. */
  get size(): number {
    return this.#entries.length
  }

  /** Returns the index of the entry with this path, or undefined if there is none. */
  indexOf(key: Key): number | undefined {
    return this.#indexes.get(key)
  }

  /** Creates the node for the entry at `index`. Returns null if the index is out of range. */
  at(index: number): Node<Entry> | null {
    const value = this.#entries[index]
    if (value === undefined) return null
    return {
      type: 'item',
      key: value.path,
      value,
      textValue: value.name,
      index,
      level: 0,
      hasChildNodes: false,
      childNodes: [],
      rendered: null,
      props: {},
    }
  }

  /** Returns the node for the entry with this path, or null if there is none. */
  getItem(key: Key): Node<Entry> | null {
    return this.at(this.#indexes.get(key) ?? -1)
  }

  /** Returns the paths of all entries, in display order. */
  getKeys(): Iterable<Key> {
    return this.#indexes.keys()
  }

  /**
   * Returns the path of the previous entry, or null at the start of the list or for an unknown key.
   */
  getKeyBefore(key: Key): Key | null {
    return this.#keyAt((this.#indexes.get(key) ?? 0) - 1)
  }

  /** Returns the path of the next entry, or null at the end of the list or for an unknown key. */
  getKeyAfter(key: Key): Key | null {
    return this.#keyAt((this.#indexes.get(key) ?? -2) + 1)
  }

  /** Returns the path of the first entry, or null if the collection is empty. */
  getFirstKey(): Key | null {
    return this.#keyAt(0)
  }

  /** Returns the path of the last entry, or null if the collection is empty. */
  getLastKey(): Key | null {
    return this.#keyAt(this.size - 1)
  }

  /** Yields a node for each entry, in display order. */
  *[Symbol.iterator](): Iterator<Node<Entry>> {
    for (let index = 0; index < this.size; index++) yield this.at(index)!
  }

  #keyAt(index: number): Key | null {
    return this.#entries[index]?.path ?? null
  }
}
