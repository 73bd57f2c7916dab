/**
 * Checks that no past version is dropped before the date that was promised. Uses the true time, not
 * a node's clock.
 */
import { PREFIX } from '../../../src/metadata/state-machine/keys.js'
import type { NamespaceState } from '../../metadata/namespace-support.js'

export class PromisedPast {
  readonly #state: NamespaceState
  readonly #windowMs: number
  /** For the key of each past version, the true time until which it must stay. */
  readonly #untilMs = new Map<string, number>()
  /** The number of versions that were dropped after their time. */
  expired = 0

  constructor(state: NamespaceState, windowMs: number) {
    this.#state = state
    this.#windowMs = windowMs
  }

  /**
   * Call it after each command.
   *
   * @param nowMs the true time
   * @returns what is wrong
   */
  check(nowMs: number): string | undefined {
    if (this.#windowMs === 0) return undefined
    const keys = new Set(this.#state.keys(PREFIX.pastVersions))
    for (const key of keys) {
      if (!this.#untilMs.has(key)) this.#untilMs.set(key, Math.floor(nowMs) + this.#windowMs)
    }
    for (const [key, untilMs] of this.#untilMs) {
      if (keys.has(key)) continue
      if (nowMs < untilMs)
        return `a past version was dropped ${Math.ceil(untilMs - nowMs)} ms early`
      this.#untilMs.delete(key)
      this.expired++
    }
    return undefined
  }
}
