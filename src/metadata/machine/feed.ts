/** The latest changes of the namespace, for readers that follow them. */
import type { AbortOptions } from '../../base/index.js'

/** One change of one entry. A folder that moves or is removed is one change, whatever it contains. */
export interface Change {
  readonly kind: 'added' | 'changed' | 'removed' | 'moved'
  /** The path after the change, or the last path of a removed entry. */
  readonly path: string
  /** The path before the change, if the entry moved. It may have replaced another entry at `path`. */
  readonly from?: string
  /** The index of the command that made the change, and the new version of the entry. */
  readonly version: number
}

/** A position in the changes of one cluster. It is valid at each of its members. */
export interface FeedPosition {
  readonly clusterId: string
  /** All changes up to this index are known. */
  readonly index: number
  /** An epoch that the state had reached, at this index or later. Only readers outside of the node get one. */
  readonly epoch?: string
}

export interface FeedPage {
  /** Continue from here after an interruption. */
  readonly position: FeedPosition
  /**
   * True if changes may be missing before this page: the reader must read again whatever it has kept of the
   * namespace. This page then contains no changes, and the next ones contain all changes after `position`.
   */
  readonly isReset: boolean
  /** In the order in which they happened. All changes of a command are in one page. */
  readonly changes: readonly Change[]
}

export interface ChangeFeedInit {
  /** Limit for the memory of the changes that are kept for readers. @default 4 MiB */
  bytesMax?: number
}

/** Returns a change as one reader sees it. Undefined: not at all. */
type SeenAs = (change: Change) => Change | undefined

const BYTES_MAX = 4 * 2 ** 20
/** Estimated memory of a change without its paths. */
const CHANGE_BYTES = 128
/** A page ends after this many changes, but never within a command. */
const PAGE_CHANGES = 256

/**
 * Keeps the latest changes in memory, once for all readers, so a slow reader costs nothing. A reader that is so
 * far behind that its next changes are gone gets a reset. It also gets one if it has missed changes from before this
 * node was restarted or received the whole state, and when the node moved to another cluster. The versions of folders
 * then tell it where to look.
 */
export class ChangeFeed {
  readonly #bytesMax: number
  #changes: Change[] = []
  #bytes = 0
  /** All changes after this position are kept. Undefined until the state is open. */
  #start: FeedPosition | undefined
  readonly #waiting = new Set<() => void>()

  constructor({ bytesMax = BYTES_MAX }: ChangeFeedInit = {}) {
    this.#bytesMax = bytesMax
  }

  /** The state is at this position now, and the changes that led to it are unknown. */
  restart(start: FeedPosition): void {
    this.#start = start
    this.#changes = []
    this.#bytes = 0
    this.#wakeReaders()
  }

  /** Adds the changes of one command. */
  add(changes: readonly Change[]): void {
    if (changes.length === 0 || this.#start === undefined) return
    for (const change of changes) {
      this.#changes.push(change)
      this.#bytes += bytesOf(change)
    }
    if (this.#bytes > this.#bytesMax) this.#forgetOldest(this.#start)
    this.#wakeReaders()
  }

  #forgetOldest({ clusterId }: FeedPosition): void {
    let count = 0
    while (this.#bytes > this.#bytesMax / 2) this.#bytes -= bytesOf(this.#changes[count++]!)
    this.#start = { clusterId, index: this.#changes[count - 1]!.version }
    this.#changes = this.#changes.slice(count)
  }

  /**
   * Follows the changes until the signal aborts.
   *
   * @param options.since continues after this position. Without it the first page is a reset
   * @param options.seenAs changes that the reader doesn't see neither fill a page nor cause one
   */
  async *read(
    options: AbortOptions & { since?: FeedPosition; seenAs?: SeenAs } = {},
  ): AsyncGenerator<FeedPage> {
    const { signal, seenAs = (change) => change } = options
    let resume = () => {}
    const wake = () => resume()
    signal?.addEventListener('abort', wake)
    try {
      for (let position = options.since; ; ) {
        signal?.throwIfAborted()
        const page = this.#next(position, seenAs)
        if (page === undefined) {
          await new Promise<void>((resolve) => {
            resume = resolve
            this.#waiting.add(resolve)
          })
        } else {
          position = page.position
          if (page.isReset || page.changes.length > 0) yield page
        }
      }
    } finally {
      this.#waiting.delete(resume)
      signal?.removeEventListener('abort', wake)
    }
  }

  #next(since: FeedPosition | undefined, seenAs: SeenAs): FeedPage | undefined {
    const start = this.#start
    if (start === undefined) return undefined
    const { clusterId } = start
    if (since?.clusterId !== clusterId || since.index < start.index) {
      const index = this.#changes.at(-1)?.version ?? start.index
      return { position: { clusterId, index }, isReset: true, changes: [] }
    }
    const changes: Change[] = []
    let { index } = since
    for (let at = this.#after(index); at < this.#changes.length; at++) {
      const change = this.#changes[at]!
      if (changes.length >= PAGE_CHANGES && change.version !== index) break
      index = change.version
      const seen = seenAs(change)
      if (seen !== undefined) changes.push(seen)
    }
    if (index === since.index) return undefined
    return { position: { clusterId, index }, isReset: false, changes }
  }

  /** The place of the first change with a higher version. */
  #after(version: number): number {
    let low = 0
    let high = this.#changes.length
    while (low < high) {
      const middle = (low + high) >>> 1
      if (this.#changes[middle]!.version <= version) low = middle + 1
      else high = middle
    }
    return low
  }

  #wakeReaders(): void {
    for (const wake of this.#waiting) wake()
    this.#waiting.clear()
  }
}

function bytesOf({ path, from = '' }: Change): number {
  return CHANGE_BYTES + path.length + from.length
}
