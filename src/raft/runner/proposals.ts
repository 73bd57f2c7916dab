import { DpsError } from '../../base/index.js'
import type { Proposed } from '../core/leader.js'
import type { Entry } from '../core/types.js'
import type { CallerDeadline } from './types.js'

/** The outcome of a proposal. `result` is `undefined` for an entry that is not a command. */
export interface Settled extends Proposed {
  result: Uint8Array | undefined
}

interface Waiting extends Proposed {
  resolve: (settled: Settled) => void
  reject: (reason: unknown) => void
}

/**
 * Creates the error for a proposal whose outcome is unknown: it may have been applied, or may still
 * be. Retrying it in the same client session is safe.
 */
export function outcomeUnknown(why: string, cause?: unknown): DpsError {
  return new DpsError('UNAVAILABLE', `${why}: the change may or may not have been applied`, {
    cause,
    hint: 'retry in the same session; the change will be applied only once',
  })
}

/** Tracks the pending proposals in log order, and settles each when its entry is applied. */
export class Proposals {
  /** The pending proposals in ascending order of index, starting at `#head`. */
  #waiting: Waiting[] = []
  #head = 0

  /** Number of pending proposals. */
  get size(): number {
    return this.#waiting.length - this.#head
  }

  /**
   * Returns a promise that settles when the entry at the proposal's index is applied, or the
   * deadline passes.
   * @param proposed its index must be higher than that of every pending proposal
   */
  wait({ index, term }: Proposed, deadline?: CallerDeadline): Promise<Settled> {
    return new Promise((resolve, reject) => {
      this.#waiting.push({ index, term, resolve, reject })
      deadline?.onExpired(reject)
    })
  }

  /**
   * Settles the proposals for a batch of applied entries. A proposal is rejected if the entry at
   * its index is from a different term.
   */
  applied(entries: readonly Entry[], results: readonly (Uint8Array | undefined)[]): void {
    if (this.size === 0) return
    for (let at = 0; at < entries.length; at++) {
      const { index, term } = entries[at]!
      const waiting = this.#waiting[this.#head]
      if (waiting === undefined) break
      if (waiting.index !== index) continue
      this.#head++
      if (waiting.term === term) waiting.resolve({ index, term, result: results[at] })
      else
        waiting.reject(
          new DpsError(
            'UNAVAILABLE',
            'the change was not applied, because another leader was elected',
          ),
        )
    }
    // Drop the settled prefix once it is more than half of the list, so that the list stays within
    // twice the number of pending proposals.
    if (this.#head > this.#waiting.length / 2) {
      this.#waiting = this.#waiting.slice(this.#head)
      this.#head = 0
    }
  }

  /** Rejects the proposals above `index`, because it is unknown whether they will be committed. */
  abandonAbove(index: number, error: () => DpsError): void {
    while (this.size > 0 && this.#waiting.at(-1)!.index > index) {
      this.#waiting.pop()!.reject(error())
    }
  }

  /**
   * Rejects the proposals up to `index`. A snapshot has replaced their entries, so their results
   * are unknown on this node.
   */
  abandonThrough(index: number, error: () => DpsError): void {
    while (this.size > 0 && this.#waiting[this.#head]!.index <= index) {
      this.#waiting[this.#head++]!.reject(error())
    }
  }
}
