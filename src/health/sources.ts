import { toDpsError } from '../base/index.js'
import type { Fact } from './kinds.js'

/** Collects facts from the components of a node. */
export class ProblemSources {
  readonly #sources: (() => readonly Fact[])[] = []

  /**
   * Adds a source. It must respond from memory, so that it neither wakes an idle disk nor hangs on
   * a broken one.
   */
  register(source: () => readonly Fact[]): void {
    this.#sources.push(source)
  }

  /** Returns the facts of all sources. A source that throws yields a `check-failed` fact. */
  facts(): Fact[] {
    return this.#sources.flatMap((source): readonly Fact[] => {
      try {
        return source()
      } catch (error) {
        return [{ code: 'check-failed', cause: toDpsError(error) }]
      }
    })
  }
}
