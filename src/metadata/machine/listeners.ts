import type { KeyText } from './keys.js'
import type { Getter } from './view.js'

/**
 * Receives the keys that were written, or `all` after another state replaced the current one.
 *
 * @param state the state after these writes, for synchronous use
 */
export type AppliedListener = (keys: readonly KeyText[] | 'all', state: Getter) => void

/** Tells listeners what was applied. One that has named prefixes costs nothing while other keys are written. */
export class AppliedListeners {
  readonly #all = new Set<{ listener: AppliedListener; prefixes: readonly KeyText[] | undefined }>()
  /** The prefixes of all listeners, by their first character. */
  #prefixes = new Map<string, Set<KeyText>>()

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
    this.#index(prefixes)
    return () => {
      this.#all.delete(entry)
      if (prefixes === undefined) return
      this.#prefixes = new Map()
      for (const each of this.#all) this.#index(each.prefixes)
    }
  }

  announce(keys: readonly KeyText[] | 'all', state: Getter): void {
    const written = new Set<KeyText>()
    for (const key of keys === 'all' ? [] : keys) {
      for (const prefix of this.#prefixes.get(key[0]!) ?? [])
        if (key.startsWith(prefix)) written.add(prefix)
    }
    for (const { listener, prefixes } of this.#all) {
      const isHeard =
        keys === 'all' ||
        !prefixes ||
        (written.size > 0 && prefixes.some((each) => written.has(each)))
      if (isHeard) listener(keys, state)
    }
  }

  #index(prefixes: readonly KeyText[] = []): void {
    for (const prefix of prefixes) {
      this.#prefixes.set(prefix[0]!, (this.#prefixes.get(prefix[0]!) ?? new Set()).add(prefix))
    }
  }
}
