/** Lets `get` write a folder while the node is still fetching it. Both visit the entries in the same order. */
import type { Folder, FolderEntry } from './write-folder.js'

/** How far the node has got with fetching a folder. */
export class FolderArrival {
  /** True until the fetch has ended. */
  isRunning = true
  /** True if the fetch has ended because a part of the folder is unavailable. */
  isIncomplete = false
  #storedBytes = 0
  #failure: { error: unknown } | undefined
  #onChange = () => {}
  #onEnd = () => {}
  readonly #ended = new Promise<void>((resolve) => {
    this.#onEnd = resolve
  })

  /** @param storedBytes the size of the first files, which the node has completely */
  advance(storedBytes: number): void {
    this.#storedBytes = Math.max(this.#storedBytes, storedBytes)
    this.#onChange()
  }

  /** @param failure ends the writing too */
  end(failure?: { error: unknown }): void {
    this.isRunning = false
    this.#failure = failure
    this.#onChange()
    this.#onEnd()
  }

  get hasFailed(): boolean {
    return this.#failure !== undefined
  }

  /** Resolves when the fetch has ended. @throws its failure */
  async completed(): Promise<void> {
    await this.#ended
    if (this.#failure !== undefined) throw this.#failure.error
  }

  /**
   * Returns a folder that holds each entry back until it has arrived. Reading it earlier would download it a second
   * time. Its listing ends only when the fetch has, and throws the failure of the fetch.
   */
  of(folder: Folder, offset = 0, isRoot = true): Folder {
    const offsets = new WeakMap<FolderEntry, number>()
    const arrival = this
    return {
      ...folder,
      async *entries() {
        let next = offset
        for await (const entry of arrival.#listing(folder)) {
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

  /** The listing of a wide folder runs ahead of the fetch, and doesn't wait for an outage as that does. So it is repeated. */
  async *#listing(folder: Folder): AsyncGenerator<FolderEntry> {
    const wasRunning = this.isRunning
    let listed = 0
    try {
      for await (const entry of folder.entries()) {
        listed++
        yield entry
      }
    } catch (error) {
      if (!wasRunning) throw error
      await this.completed()
      for await (const entry of folder.entries()) if (listed-- <= 0) yield entry
    }
  }

  /** Calls must not overlap. */
  async #passed(offset: number): Promise<void> {
    while (this.isRunning && this.#storedBytes <= offset) {
      await new Promise<void>((resolve) => {
        this.#onChange = resolve
      })
    }
    if (this.#failure !== undefined) throw this.#failure.error
  }
}
