/** Detects when another program modifies a file that is being written incrementally. */
import { fstatSync, lstatSync, type Stats } from 'node:fs'

/**
 * Detects outside modifications of an open file by comparing its size and mtime between the
 * caller's writes. It doesn't read the data, so it misses a modification that coincides with a
 * write. On a network drive, timestamps can change spontaneously, so the caller should verify the
 * data instead of assuming that it is wrong.
 */
export class WriteWatch {
  readonly #fd: number
  #last: Stats
  #isDisturbed = false

  constructor(fd: number) {
    this.#fd = fd
    this.#last = fstatSync(fd)
  }

  /**
   * Runs one of the caller's own modifications, so that it is not mistaken for an outside change.
   * `change` starts immediately. Calls must not overlap.
   */
  async runOwnWrite(change: () => Promise<void>): Promise<void> {
    this.#compare()
    await change()
    this.#last = fstatSync(this.#fd)
  }

  /** Checks whether another program has modified the file. */
  isChanged(): boolean {
    this.#compare()
    return this.#isDisturbed
  }

  /**
   * Checks whether another program has modified the file or replaced it with a different file at
   * `path`.
   * @throws ENOENT if the file was deleted
   */
  isChangedOrReplaced(path: string | Buffer): boolean {
    return this.isChanged() || lstatSync(path).ino !== this.#last.ino
  }

  #compare(): void {
    const { size, mtimeMs } = fstatSync(this.#fd)
    this.#isDisturbed ||= size !== this.#last.size || mtimeMs !== this.#last.mtimeMs
  }
}
