import type { KeyText } from './keys.js'
import type { Getter } from './view.js'

/**
 * Receives the keys that were written, or `all` after another state replaced the current one.
 *
 * @param state the state after these writes, for synchronous use
 */
export type AppliedListener = (keys: readonly KeyText[] | 'all', state: Getter) => void

interface Subscription {
  listener: AppliedListener
  prefixes: readonly KeyText[] | undefined
}

/** Tells listeners what was applied. One that has named prefixes costs nothing while other keys are written. */
export class AppliedListeners {
  readonly #all = new Set<Subscription>()
  /** The prefixes of all listeners, by their first character. */
  #prefixes = new Map<string, { prefix: KeyText; entry: Subscription }[]>()

  get size(): number {
    return this.#all.size
  }

  /**
   * @param prefixes the listener runs only for 'all', or if a key begins with one of them. It gets the other keys too
   * @returns removes the listener
   */
  add(listener: AppliedListener, prefixes?: readonly KeyText[]): () => void {
    const entry = { listener, prefixes }
    this.#all.add(entry)
    this.#index(entry)
    return () => {
      this.#all.delete(entry)
      if (prefixes === undefined) return
      this.#prefixes = new Map()
      for (const each of this.#all) this.#index(each)
    }
  }

  announce(keys: readonly KeyText[] | 'all', state: Getter): void {
    const concerned = keys === 'all' ? this.#all : this.#concernedBy(keys)
    for (const entry of this.#all) {
      if (entry.prefixes === undefined || concerned.has(entry)) entry.listener(keys, state)
    }
  }

  #concernedBy(keys: readonly KeyText[]): Set<Subscription> {
    const concerned = new Set<Subscription>()
    for (const key of keys) {
      const candidates = this.#prefixes.get(key[0]!)
      if (candidates === undefined) continue
      for (const { prefix, entry } of candidates) if (key.startsWith(prefix)) concerned.add(entry)
    }
    return concerned
  }

  #index(entry: Subscription): void {
    for (const prefix of entry.prefixes ?? []) {
      const others = this.#prefixes.get(prefix[0]!)
      if (others === undefined) this.#prefixes.set(prefix[0]!, [{ prefix, entry }])
      else others.push({ prefix, entry })
    }
  }
}
