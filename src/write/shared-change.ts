/**
 * Groups several commands into a single change for `undo`. The change's number is the log index of
 * the first command.
 */
export class SharedChange {
  /** The change number used by `undo`, or 0 until the first command has succeeded. */
  number = 0
  #first: Promise<unknown> | undefined

  /**
   * Runs a command as part of this change. Commands run one at a time until the change has a
   * number.
   *
   * @param execute runs the command, which must include the given `change` field
   * @param indexOf extracts the command's log index from its result
   */
  async run<T>(
    execute: (shared: { change?: number }) => Promise<T>,
    indexOf: (result: T) => number,
  ): Promise<T> {
    while (this.#first !== undefined) await this.#first
    if (this.number > 0) return execute({ change: this.number })
    const running = execute({}).then((result) => {
      this.number = indexOf(result)
      return result
    })
    const ended = () => {
      this.#first = undefined
    }
    this.#first = running.then(ended, ended)
    return running
  }
}
