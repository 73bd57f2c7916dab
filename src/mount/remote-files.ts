/** The files that a mount has open for writing on the node, and the memory that they keep. */
import type { EditClient } from './content-change.js'
import type { CallAttempt, NodeLink } from './node-link.js'

/**
 * Maximum memory, in bytes, for changes that are not durable yet. Checkpoints start at half of it,
 * so that a writer rarely waits, and each of them fills an extent.
 */
export const KEPT_BYTES_MAX = 128 * 1024 * 1024

/** The part of a `RemoteFile` that keeps it alive. */
interface ResumableFile {
  handle: number
  handles: number[]
  holdsLocks: boolean
  isClosing: boolean
  doubt(): void
  resume(): Promise<void>
}

/** Keeps the node's handles of a mount alive, and resumes their files after a reconnection. */
export class RemoteFiles {
  readonly link: NodeLink
  /** The name that identifies this mount among the node's clients. */
  readonly client: string
  /** Memory, in bytes, that the kept changes of all files use. */
  keptBytes = 0
  readonly #files = new Set<ResumableFile>()
  /** Calls that nobody waits for, except at an unmount. */
  readonly #running = new Set<Promise<unknown>>()

  constructor(link: NodeLink, client: string) {
    this.link = link
    this.client = client
  }

  /** Registers a file that has been opened. */
  add(file: ResumableFile): void {
    this.#files.add(file)
  }

  /** Unregisters a file that has been closed. */
  delete(file: ResumableFile): void {
    this.#files.delete(file)
  }

  /** Adjusts {@link keptBytes}. */
  count(addedBytes: number): void {
    this.keptBytes += addedBytes
  }

  /** Deletes a checkpoint in the background. If that fails, it expires after a week. */
  dropCheckpoint(checkpoint: string): void {
    const running: Promise<unknown> = this.link
      .call(({ edit }, options) => edit.dropCheckpoint({ checkpoint }, options))
      .catch(() => {})
      .then(() => this.#running.delete(running))
    this.#running.add(running)
  }

  /** Resolves once the background calls have finished. */
  async settled(): Promise<void> {
    await Promise.all(this.#running)
  }

  /**
   * Closes the handles that the node has for this mount but that no file uses, because their stale
   * changes and locks would otherwise stay. Must run before any other call on a new connection.
   */
  async closeUnused(edit: EditClient, options: Pick<CallAttempt, 'signal' | 'timeoutMs'>) {
    const handles = [...this.#files].flatMap((file) => file.handles.map((handle) => ({ handle })))
    await edit.keepOpen({ client: this.client, closesOthers: true, handles }, options)
  }

  /** Starts resuming the files that hold locks, before another machine can take those. */
  reclaim(): void {
    for (const file of this.#files) if (file.holdsLocks) file.resume().catch(() => {})
  }

  /** Renews the lease on the handles, and resumes their files if the node has dropped any. */
  async keepOpen(): Promise<void> {
    const files = [...this.#files].filter(({ handle }) => handle > 0)
    if (files.length === 0) return
    const { client } = this
    const { handles } = await this.link.call(({ edit }, options) =>
      edit.keepOpen({ client }, options),
    )
    const open = files.filter(({ isClosing }) => !isClosing)
    if (handles < open.length) for (const file of open) file.doubt()
    this.reclaim()
  }
}
