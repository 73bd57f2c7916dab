/** Counts the callers that are currently blocking an action, such as freeing chunks. */
export class Blockers {
  #count = 0

  /** Whether no caller is currently blocking the action. */
  get areNone(): boolean {
    return this.#count === 0
  }

  /**
   * Registers a caller that blocks the action.
   *
   * @returns an idempotent function that unregisters the caller
   */
  add(): () => void {
    this.#count++
    let hasEnded = false
    return () => {
      if (!hasEnded) this.#count--
      hasEnded = true
    }
  }
}
