/** Limits the bytes that are in transit at the same time. Callers get room in the order of their calls. */
import type { AbortOptions } from '../base/index.js'

/** Gives the room back. A second call has no effect. */
export type ReleaseRoom = () => void

export class ByteWindow {
  readonly sizeBytes: number
  readonly #waiting = new Set<{ bytes: number; enter(): void }>()
  #usedBytes = 0

  constructor(sizeBytes: number) {
    this.sizeBytes = sizeBytes
  }

  /** Waits until there is room. More bytes than the whole window get room when it is empty. */
  acquire(bytes: number, { signal }: AbortOptions = {}): Promise<ReleaseRoom> {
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

  #take(bytes: number): ReleaseRoom {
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
