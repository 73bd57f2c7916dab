import type { KeyText } from './keys.js'
import type { Getter } from './view.js'

/**
 * Callback that receives the keys that were written, or `all` if the entire state was replaced.
 *
 * @param state the state after these writes. Use it only synchronously
 */
export type AppliedListener = (keys: readonly KeyText[] | 'all', state: Getter) => void

interface Subscription {
  listener: AppliedListener
  prefixes: readonly KeyText[] | undefined
}

/**
 * Notifies listeners of applied writes. A listener that subscribes to specific prefixes costs
 * nothing when other keys are written.
 */
export class AppliedListeners {
  readonly #all = new Set<Subscription>()
  /** The prefixes of all listeners, indexed by their first character. */
  #prefixes = new Map<string, { prefix: KeyText; entry: Subscription }[]>()

  /** Number of registered listeners. */
  get size(): number {
    return this.#all.size
  }

  /**
   * Registers a listener for applied writes.
   *
   * @param prefixes if given, the listener is called only when a written key starts with one of
   *   these prefixes, or when the entire state is replaced. It still receives all of the written
   *   keys
   * @returns a function that removes the listener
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

  /** Synchronously calls every listener that is interested in the written keys. */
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
