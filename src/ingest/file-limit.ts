/** Concurrency limits for processing many files. */
import { Limit } from '../base/index.js'

/**
 * Maximum size, in bytes, of a small file. Small files are read and hashed in a dedicated buffer
 * instead of a shared slab.
 */
export const SMALL_FILE_BYTES = 32 * 1024
/**
 * Number of small files to process concurrently. Files that are stored together share lookups, disk
 * writes and messages to other nodes.
 */
const SMALL_FILES_AT_ONCE = 64
/**
 * Number of large files to process concurrently. This is enough to hide disk latency, and more
 * would make a hard disk seek between them.
 */
const LARGE_FILES_AT_ONCE = 16

/** Limits the number of files that are read and stored concurrently. */
export class FileLimit {
  readonly #small = new Limit(SMALL_FILES_AT_ONCE)
  readonly #large = new Limit(LARGE_FILES_AT_ONCE)

  /** Runs `work` once a slot is free. Small and large files have separate limits. */
  run<T>({ size }: { size: bigint }, work: () => Promise<T>): Promise<T> {
    return (size <= SMALL_FILE_BYTES ? this.#small : this.#large).run(work)
  }
}
