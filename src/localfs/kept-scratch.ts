/** A scratch folder that is kept between the operations that read the same source. */
import { cp, rm } from 'node:fs/promises'
import { withScratchFolder } from './scratch-folder.js'

interface Folder {
  source: string
  path: string
  remove(): Promise<void>
}

/**
 * Keeps the scratch folder of the most recent operation, so that the next one on the same source can
 * reuse what it has downloaded. An operation that overlaps with another gets an empty folder.
 */
export class KeptScratch {
  readonly #idleMs: number | undefined
  #idle: Folder | undefined
  #expiry: NodeJS.Timeout | undefined
  #isClosed = false

  /** @param init.idleMs how long an unused folder is kept. By default, it is kept until `close` */
  constructor({ idleMs }: { idleMs?: number } = {}) {
    this.#idleMs = idleMs
  }

  /** Runs `use` with the folder for `source`. It is deleted if `use` fails, which frees its space. */
  async use<T>(source: string, use: (path: string) => Promise<T>): Promise<T> {
    const folder = this.#take(source) ?? (await newFolder(source))
    const result = await use(folder.path).catch(async (error) => {
      await folder.remove()
      throw error
    })
    await this.#keep(folder)
    return result
  }

  /** Copies the folder for `source` to a new path. Creates nothing if there is none, or on failure. */
  async copy(source: string, to: string): Promise<void> {
    const folder = this.#take(source)
    if (folder === undefined) return
    await cp(folder.path, to, { recursive: true })
      .catch(() => rm(to, { recursive: true, force: true }))
      .finally(() => this.#keep(folder))
  }

  /** Restarts the time for which the unused folder is kept. */
  renew(): void {
    this.#expiry?.refresh()
  }

  /** Deletes the folder. One that is in use is deleted when its operation ends. */
  async close(): Promise<void> {
    this.#isClosed = true
    await this.#take()?.remove()
  }

  #take(source = this.#idle?.source): Folder | undefined {
    const folder = this.#idle
    if (folder?.source !== source) return undefined
    clearTimeout(this.#expiry)
    this.#idle = this.#expiry = undefined
    return folder
  }

  async #keep(folder: Folder): Promise<void> {
    if (this.#isClosed) return await folder.remove()
    const former = this.#take()
    this.#idle = folder
    if (this.#idleMs !== undefined)
      this.#expiry = setTimeout(() => this.#take()?.remove(), this.#idleMs).unref()
    await former?.remove()
  }
}

function newFolder(source: string): Promise<Folder> {
  return new Promise((resolve, reject) => {
    const hold = (path: string) =>
      new Promise<void>((release) => {
        const remove = () => {
          release()
          return removed
        }
        resolve({ source, path, remove })
      })
    // A failure to remove it is ignored, because a later process deletes what is left behind.
    const removed: Promise<void> = withScratchFolder(hold).catch(reject)
  })
}
