/** Limits for work on many files. */
import { Limit } from '../base/index.js'

/** Files up to this size are read into a buffer of their own and hashed there. */
export const SMALL_FILE_BYTES = 32 * 1024
/** Small files that are stored together share lookups, writes to the disk, and messages to other nodes. */
const SMALL_FILES_AT_ONCE = 64
/** Enough to hide the latency of a disk. More would make a hard disk seek between them. */
const LARGE_FILES_AT_ONCE = 16

/** Limits the number of files that are read and stored at the same time. */
export class FileLimit {
  readonly #small = new Limit(SMALL_FILES_AT_ONCE)
  readonly #large = new Limit(LARGE_FILES_AT_ONCE)

  run<T>({ size }: { size: bigint }, work: () => Promise<T>): Promise<T> {
    return (size <= SMALL_FILE_BYTES ? this.#small : this.#large).run(work)
  }
}
