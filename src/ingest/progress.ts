/**
 * Tracks the progress of a publish or put: the total number of bytes, and how many of them are
 * done.
 */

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
  /** The number of files so far. The caller counts them. */
  files = 0

  constructor(push: (event: PublishProgress) => void) {
    this.#push = push
  }

  /** Counts the total in the background. Until then it is reported as 0. */
  expect(sources: readonly LocalFile[], filterOf?: FilterOfRoot): void {
    totalBytes(sources, { signal: this.#ended.signal, filterOf }).then(
      (bytes) => {
        this.#totalBytes = bytes
      },
      () => {},
    )
  }

  read(bytes: number): void {
    this.#doneBytes += bytes
    this.#report()
  }

  /** Adds the bytes of unchanged files, which are stored already and need not be read. */
  skipped(bytes: number): void {
    this.#unreadBytes += bytes
    this.read(bytes)
  }

  /** Stops counting the total. */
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
