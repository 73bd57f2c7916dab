/** Notices that another program changes a file while it is written piece by piece. */
import { fstatSync, lstatSync, type Stats } from 'node:fs'

/**
 * Compares the size and the time of a file between the writes, and reads no bytes. So it misses a change at the same moment
 * as a write. On a network drive, times may change by themselves: verify the bytes then, and don't call them wrong.
 */
export class WriteWatch {
  readonly #fd: number
  #last: Stats
  #isDisturbed = false

  constructor(fd: number) {
    this.#fd = fd
    this.#last = fstatSync(fd)
  }

  /** Begins a change of the caller at once. Calls must not overlap. */
  async own(change: () => Promise<void>): Promise<void> {
    this.#compare()
    await change()
    this.#last = fstatSync(this.#fd)
  }

  /** Whether somebody else has changed the file. */
  isChanged(): boolean {
    this.#compare()
    return this.#isDisturbed
  }

  /** Whether somebody else has changed the file, or has given its path to another one. @throws ENOENT if it was removed */
  isDisturbed(path: string | Buffer): boolean {
    return this.isChanged() || lstatSync(path).ino !== this.#last.ino
  }

  #compare(): void {
    const { size, mtimeMs } = fstatSync(this.#fd)
    this.#isDisturbed ||= size !== this.#last.size || mtimeMs !== this.#last.mtimeMs
  }
}
