/**
 * Tracks which sealed keys have changed, so that a seal needs to read only those parts of the
 * state.
 */
import type { KeyText } from '../state-machine/index.js'

/** Maximum number of keys to track, which bounds memory use. */
const KEYS_MAX = 100_000
/**
 * Length of a key's record-type prefix plus one u64. The keys of all entries in a folder share a
 * prefix of this length.
 */
const FOLDER_CHARS = 10

/**
 * A bounded set of changed keys. If it grows too large, keys are shortened to prefixes: at first
 * one prefix per folder with changed entries, and then prefixes that cover increasingly large
 * groups of folders.
 */
export class ChangedKeys {
  readonly #keysMax: number
  #keys = new Set<KeyText>()
  #chars = Number.POSITIVE_INFINITY

  /**
   * Creates an empty set.
   *
   * @param keysMax must be at least twice the number of sealed subjects
   */
  constructor(keysMax = KEYS_MAX) {
    this.#keysMax = keysMax
  }

  /**
   * True if {@link sorted} returns complete keys. If false, it returns prefixes, and any key that
   * starts with one of them may have changed.
   */
  get areWhole(): boolean {
    return this.#chars === Number.POSITIVE_INFINITY
  }

  /** Adds a key, and shortens all keys to prefixes if the set has grown too large. */
  add(key: KeyText): void {
    this.#keys.add(key.slice(0, this.#chars))
    if (this.#keys.size <= this.#keysMax) return
    while (this.#keys.size > this.#keysMax / 2) this.#cut(Math.min(FOLDER_CHARS, this.#chars - 1))
  }

  /** Returns the keys or prefixes in ascending order. Prefixes never overlap. */
  sorted(): KeyText[] {
    const keys = [...this.#keys].sort()
    if (this.areWhole) return keys
    const prefixes: KeyText[] = []
    for (const key of keys) {
      if (prefixes.length === 0 || !key.startsWith(prefixes.at(-1)!)) prefixes.push(key)
    }
    return prefixes
  }

  #cut(chars: number): void {
    this.#chars = chars
    this.#keys = new Set([...this.#keys].map((key) => key.slice(0, chars)))
  }
}
