/** Tracks how many bytes of a publish or put have been processed, out of the total. */

import type { LocalFile } from './known-files.js'
import { type FilterOfRoot, totalBytes } from './total.js'
import type { PublishProgress } from './types.js'

const EVERY_MS = 100

/** Counts the bytes of a publish or put, and pushes a progress event at most every 100 ms. */
export class ProgressReporter {
  readonly #push: (event: PublishProgress) => void
  readonly #ended = new AbortController()
  #reportedAtMs = Number.NEGATIVE_INFINITY
  #doneBytes = 0
  #unreadBytes = 0
  #totalBytes = 0
  /** Number of files processed so far. The caller increments it. */
  files = 0

  constructor(push: (event: PublishProgress) => void) {
    this.#push = push
  }

  /**
   * Starts computing the total size of the sources in the background. The total is reported as 0
   * until it is known.
   */
  expect(sources: readonly LocalFile[], filterOf?: FilterOfRoot): void {
    totalBytes(sources, { signal: this.#ended.signal, filterOf }).then(
      (bytes) => {
        this.#totalBytes = bytes
      },
      () => {},
    )
  }

  /** Adds bytes that have just been read to the progress. */
  read(bytes: number): void {
    this.#doneBytes += bytes
    this.#report()
  }

  /**
   * Adds the size of an unchanged file to the progress. Such a file is already stored and does not
   * need to be read.
   */
  skipped(bytes: number): void {
    this.#unreadBytes += bytes
    this.read(bytes)
  }

  /** Cancels the background computation of the total. */
  end(): void {
    this.#ended.abort()
  }

  #report(): void {
    const nowMs = performance.now()
    if (nowMs - this.#reportedAtMs < EVERY_MS) return
    this.#reportedAtMs = nowMs
    this.#push({
      type: 'progress',
      doneBytes: this.#doneBytes,
      unreadBytes: this.#unreadBytes,
      totalBytes: this.#totalBytes,
      files: this.files,
    })
  }
}
