/** Lets the walk of a local folder run ahead of the uploads that it starts. */
import { ByteWindow } from '../../base/index.js'

/** Maximum number of entries that have been started and are not finished. It bounds the memory. */
const PENDING_MAX = 4096

/** Tracks the unfinished uploads of one folder tree. The first one that fails stops them all. */
export class PendingEntries {
  readonly #signal: AbortSignal
  readonly #stop: (error: unknown) => void
  readonly #slots = new ByteWindow(PENDING_MAX)
  readonly #running = new Set<Promise<unknown>>()

  /** @param stop must abort `signal` with the given error, and so cancel the uploads */
  constructor(signal: AbortSignal, stop: (error: unknown) => void) {
    this.#signal = signal
    this.#stop = stop
  }

  /**
   * Runs the walk, and then waits for all the uploads that it has started.
   *
   * @throws the first error of the walk or of an upload
   */
  async during(walk: () => Promise<void>): Promise<void> {
    await walk().catch(this.#stop)
    await Promise.all(this.#running)
    this.#signal.throwIfAborted()
  }

  /**
   * Starts an upload as soon as there is a free slot, and doesn't wait for it. The upload may wait
   * for those that were started before it.
   *
   * @returns its `result`, which is undefined if it has failed
   */
  async start<T>(upload: () => Promise<T>): Promise<{ result: Promise<T | undefined> }> {
    const release = await this.#slots.acquire(1, { signal: this.#signal })
    const result: Promise<T | undefined> = upload()
      .catch((error) => void this.#stop(error))
      .finally(() => {
        this.#running.delete(result)
        release()
      })
    this.#running.add(result)
    return { result }
  }
}
