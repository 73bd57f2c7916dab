/**
 * Lets `get` write a folder to disk while the node is still fetching it. This works because the
 * writer and the fetch visit the entries in the same order.
 */
import type { Folder, FolderEntry } from './write-folder.js'

/** Tracks the node's progress in fetching a folder, so that the writer can wait for each entry. */
export class FolderArrival {
  /** True until the fetch finishes or fails. */
  isRunning = true
  /** True if the fetch stopped because part of the folder is unavailable. */
  isIncomplete = false
  #storedBytes = 0
  #failure: { error: unknown } | undefined
  #onChange = () => {}
  #onEnd = () => {}
  readonly #ended = new Promise<void>((resolve) => {
    this.#onEnd = resolve
  })

  /**
   * Records the progress of the fetch, and wakes the writer.
   *
   * @param storedBytes the total size of the leading files that the node has stored completely
   */
  advance(storedBytes: number): void {
    this.#storedBytes = Math.max(this.#storedBytes, storedBytes)
    this.#onChange()
  }

  /**
   * Marks the fetch as finished.
   *
   * @param failure the error of a failed fetch, which also aborts the writing
   */
  end(failure?: { error: unknown }): void {
    this.isRunning = false
    this.#failure = failure
    this.#onChange()
    this.#onEnd()
  }

  /** Whether the fetch has finished with an error. */
  get hasFailed(): boolean {
    return this.#failure !== undefined
  }

  /** Waits for the fetch to finish, and rethrows its error if it failed. */
  async completed(): Promise<void> {
    await this.#ended
    if (this.#failure !== undefined) throw this.#failure.error
  }

  /**
   * Wraps a folder so that each entry is yielded only after it has arrived, because reading it
   * earlier would download it twice. The listing of the root ends only when the fetch does, and
   * rethrows the fetch's error.
   */
  of(folder: Folder, offset = 0, isRoot = true): Folder {
    const offsets = new WeakMap<FolderEntry, number>()
    const arrival = this
    return {
      ...folder,
      async *entries(signal) {
        let next = offset
        for await (const entry of arrival.#listing(folder, signal)) {
          await arrival.#passed(next)
          if (entry.kind === 'directory') offsets.set(entry, next)
          if (entry.kind !== 'symlink') next += entry.sizeBytes
          yield entry
        }
        if (isRoot) await arrival.completed()
      },
      folder: (entry) => this.of(folder.folder(entry), offsets.get(entry), false),
    }
  }

  /**
   * Lists a folder. If the listing fails, waits for the fetch to finish and tries again. This is
   * needed because the listing of a large folder runs ahead of the fetch and, unlike the fetch,
   * fails during an outage.
   */
  async *#listing(folder: Folder, signal?: AbortSignal): AsyncGenerator<FolderEntry> {
    const wasRunning = this.isRunning
    let listed = 0
    try {
      for await (const entry of folder.entries(signal)) {
        listed++
        yield entry
      }
    } catch (error) {
      if (!wasRunning) throw error
      await this.completed()
      for await (const entry of folder.entries(signal)) if (listed-- <= 0) yield entry
    }
  }

  /** Waits until the fetch has passed `offset` or has finished. Calls must not overlap. */
  async #passed(offset: number): Promise<void> {
    while (this.isRunning && this.#storedBytes <= offset) {
      await new Promise<void>((resolve) => {
        this.#onChange = resolve
      })
    }
    if (this.#failure !== undefined) throw this.#failure.error
  }
}
