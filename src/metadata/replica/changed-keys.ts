/** Notes where the sealed part of the state has changed, so that a seal reads only these places. */
import type { KeyText } from '../machine/index.js'

/** Limits the memory. */
const KEYS_MAX = 100_000
/** The subject of a key and a u64. All entries of a folder begin with the same ones. */
const FOLDER_CHARS = 10

/**
 * When there are too many keys, only their beginnings are kept: first the folders of changed entries, then ever larger
 * groups of folders.
 */
export class ChangedKeys {
  readonly #keysMax: number
  #keys = new Set<KeyText>()
  #chars = Number.POSITIVE_INFINITY

  /** @param keysMax at least twice the number of sealed subjects */
  constructor(keysMax = KEYS_MAX) {
    this.#keysMax = keysMax
  }

  /** False if {@link sorted} returns prefixes. Any key that begins with one of them may have changed. */
  get areWhole(): boolean {
    return this.#chars === Number.POSITIVE_INFINITY
  }

  add(key: KeyText): void {
    this.#keys.add(key.slice(0, this.#chars))
    if (this.#keys.size <= this.#keysMax) return
    while (this.#keys.size > this.#keysMax / 2) this.#cut(Math.min(FOLDER_CHARS, this.#chars - 1))
  }

  /** No prefix begins with another one. */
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
