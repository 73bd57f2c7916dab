/** Makes several commands one change for `undo`. Its number is the log index of the first one. */
export class SharedChange {
  /** 0 until the first command has been answered. */
  number = 0
  #first: Promise<unknown> | undefined

  /**
   * Runs a command of this change. Until there is a number, commands run one at a time.
   *
   * @param execute puts `change` into the command
   * @param indexOf returns the log index of the command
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
