/** Limits the number of bytes in flight, to provide backpressure. */
import type { AbortOptions } from './abort.js'

/** Returns acquired bytes to the window. Idempotent. */
export type ReleaseBytes = () => void

/** A semaphore counted in bytes. Waiting callers are admitted in FIFO order. */
export class ByteWindow {
  readonly sizeBytes: number
  readonly #waiting = new Set<{ bytes: number; enter(): void }>()
  #usedBytes = 0

  constructor(sizeBytes: number) {
    this.sizeBytes = sizeBytes
  }

  /**
   * Waits until `bytes` fit into the window, and returns a function that releases them. A request
   * larger than the whole window is admitted once the window is empty.
   */
  acquire(bytes: number, { signal }: AbortOptions = {}): Promise<ReleaseBytes> {
    if (signal?.aborted) return Promise.reject(signal.reason)
    if (this.#waiting.size === 0 && this.#fits(bytes)) return Promise.resolve(this.#take(bytes))
    return new Promise((resolve, reject) => {
      const done = () => {
        this.#waiting.delete(waiter)
        signal?.removeEventListener('abort', onAbort)
      }
      const onAbort = () => {
        done()
        reject(signal!.reason)
        this.#admit()
      }
      const waiter = {
        bytes,
        enter: () => {
          done()
          resolve(this.#take(bytes))
        },
      }
      this.#waiting.add(waiter)
      signal?.addEventListener('abort', onAbort, { once: true })
    })
  }

  #take(bytes: number): ReleaseBytes {
    this.#usedBytes += bytes
    let isUsed = true
    return () => {
      if (!isUsed) return
      isUsed = false
      this.#usedBytes -= bytes
      this.#admit()
    }
  }

  #fits(bytes: number): boolean {
    return this.#usedBytes === 0 || this.#usedBytes + bytes <= this.sizeBytes
  }

  #admit(): void {
    for (const next of this.#waiting) {
      if (!this.#fits(next.bytes)) return
      next.enter()
    }
  }
}
