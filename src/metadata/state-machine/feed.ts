/** The change feed, which streams recent namespace changes to readers. */
import type { AbortOptions } from '../../base/index.js'

/**
 * A change to a single entry. Moving or removing a folder is one change, regardless of what the
 * folder contains.
 */
export interface Change {
  readonly kind: 'added' | 'changed' | 'removed' | 'moved'
  /**
   * The path after the change, or the last path of a removed entry. Until the change is in the
   * feed, this may be computed on each access.
   */
  readonly path: string
  /**
   * The previous path, if the entry was moved. The move may have replaced another entry at `path`.
   */
  readonly from?: string
  /** Log index of the command that made the change, which is also the entry's new version. */
  readonly version: number
}

/** A position in a cluster's change feed. It is valid on every member of that cluster. */
export interface FeedPosition {
  readonly clusterId: string
  /** Log index up to which the reader has seen all changes. */
  readonly index: number
  /**
   * The epoch that the state had reached at or after this index. Provided only to readers outside
   * the node.
   */
  readonly epoch?: string
}

export interface FeedPage {
  /** The position from which to resume after an interruption. */
  readonly position: FeedPosition
  /**
   * True if changes before this page may have been missed, so the reader must reload its cached
   * view of the namespace. A reset page contains no changes, and the following pages contain all
   * changes after `position`.
   */
  readonly isReset: boolean
  /**
   * The changes, in the order in which they happened. The changes of one command are never split
   * across pages.
   */
  readonly changes: readonly Change[]
}

export interface ChangeFeedInit {
  /**
   * Maximum memory, in bytes, for the changes that are buffered for readers.
   *
   * @default 4 MiB
   */
  bytesMax?: number
}

/**
 * Maps a change to the form in which a reader sees it, or to undefined if it is hidden from that
 * reader.
 */
type SeenAs = (change: Change) => Change | undefined

const BYTES_MAX = 4 * 2 ** 20
/** Estimated memory, in bytes, of one change, excluding its paths. */
const CHANGE_BYTES = 128
/**
 * Target number of changes per page. A page can be longer, because the changes of one command are
 * never split.
 */
const PAGE_CHANGES = 256

/**
 * Buffers recent changes in memory. All readers share one buffer, so a slow reader costs nothing
 * extra.
 *
 * A reader gets a reset if it falls so far behind that its next changes have been evicted, if it
 * missed changes from before this node restarted or received a snapshot, or if the node has moved
 * to another cluster. It can then compare folder versions to find out what changed.
 */
export class ChangeFeed {
  readonly #bytesMax: number
  #changes: Change[] = []
  #bytes = 0
  /** The position after which all changes are buffered. It is undefined until the state is open. */
  #start: FeedPosition | undefined
  readonly #waiting = new Set<() => void>()

  constructor({ bytesMax = BYTES_MAX }: ChangeFeedInit = {}) {
    this.#bytesMax = bytesMax
  }

  /**
   * Discards the buffer and restarts the feed at `start`. Call this when the state has reached that
   * position without the feed seeing the changes.
   */
  restart(start: FeedPosition): void {
    this.#start = start
    this.#changes = []
    this.#bytes = 0
    this.#wakeReaders()
  }

  /** Appends the changes of one command and wakes the readers. */
  add(changes: readonly Change[]): void {
    if (changes.length === 0 || this.#start === undefined) return
    for (const each of changes) {
      const change = { ...each }
      this.#changes.push(change)
      this.#bytes += bytesOf(change)
      if (this.#bytes > this.#bytesMax) this.#forgetOldest(this.#start)
      // Readers get a reset if part of the command was evicted, so they don't need the rest.
      if (this.#start.index === change.version) break
    }
    this.#wakeReaders()
  }

  #forgetOldest({ clusterId }: FeedPosition): void {
    let count = 0
    while (this.#bytes > this.#bytesMax / 2) this.#bytes -= bytesOf(this.#changes[count++]!)
    this.#start = { clusterId, index: this.#changes[count - 1]!.version }
    this.#changes = this.#changes.slice(count)
  }

  /**
   * Yields pages of changes as they happen, until the signal aborts.
   *
   * @param options.since the position after which to resume. Without it, the first page is a reset
   * @param options.seenAs filters and maps the changes for this reader. Hidden changes neither
   *   count towards a page nor trigger one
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

  /** Returns the array index of the first change whose version is higher than `version`. */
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
