/** The changes to an open file that the node has accepted, but that are not durable yet. */
import { recycle } from './buffer-pool.js'
import {
  bytesOf,
  type ContentChange,
  isTruncation,
  replaceWith,
  TRUNCATE,
} from './content-change.js'

/**
 * A log of changes in the order in which the node confirmed them. Its beginning is dropped when a
 * commit or a checkpoint has made it durable.
 */
export class KeptChanges {
  /** Memory, in bytes, that the changes use. */
  sizeBytes = 0
  readonly #onResize: (addedBytes: number) => void
  #entries: { change: ContentChange; position: number; isShared: boolean }[] = []
  #end = 0
  #copies = 0
  /** The checkpoint that holds the content before the first entry, and the position after it. */
  #start: { checkpoint: string; position: number } | undefined

  /** @param onResize called whenever `sizeBytes` changes, with the difference */
  constructor(onResize: (addedBytes: number) => void) {
    this.#onResize = onResize
  }

  /** The position of the oldest change. */
  get start(): number {
    return this.#entries[0]?.position ?? this.#end
  }

  /** The position after the latest change. */
  get end(): number {
    return this.#end
  }

  get isEmpty(): boolean {
    return this.#entries.length === 0 && this.#start === undefined
  }

  /** Whether a replay needs the content of other files. */
  get hasCopies(): boolean {
    return this.#copies > 0
  }

  /** Whether a replay needs a checkpoint. */
  get hasCheckpoint(): boolean {
    return this.#start !== undefined
  }

  /**
   * Appends a change.
   * @param isShared true if its buffers are also used elsewhere, so that they must not be freed
   */
  add(change: ContentChange, isShared = false): void {
    if (isTruncation(change)) this.dropBefore(this.#end)
    if (change.kind === 'copy') this.#copies++
    this.#entries.push({ change, position: this.#end++, isShared })
    this.#resize(bytesOf(change))
  }

  /** Makes the changes apply to an empty file instead of the committed content. */
  startEmpty(): void {
    if (this.hasCheckpoint || isTruncation(this.#entries[0]?.change)) return
    this.#entries.unshift({ change: TRUNCATE, position: -1, isShared: false })
    this.#resize(bytesOf(TRUNCATE))
  }

  /**
   * Returns the changes that turn the committed content into the current one. The buffers remain
   * valid even after the changes have been dropped.
   */
  all(): ContentChange[] {
    for (const entry of this.#entries) entry.isShared = true
    const { checkpoint } = this.#start ?? {}
    const changes = this.#entries.map(({ change }) => change)
    return checkpoint === undefined ? changes : [...replaceWith({ checkpoint }), ...changes]
  }

  /**
   * Drops the changes before a position.
   * @param checkpoint the checkpoint that contains them, unless they were committed
   */
  dropBefore(position: number, checkpoint?: string): void {
    const count = this.#entries.findLastIndex((entry) => entry.position < position) + 1
    // A later commit or truncation has made the checkpoint obsolete.
    if (checkpoint !== undefined && count === 0) return
    if (position >= (this.#start?.position ?? 0))
      this.#start = checkpoint === undefined ? undefined : { checkpoint, position }
    let bytes = 0
    for (const { change, isShared } of this.#entries.splice(0, count)) {
      bytes += bytesOf(change)
      if (change.kind === 'copy') this.#copies--
      if (change.kind === 'write' && !isShared) for (const { data } of change.ranges) recycle(data)
    }
    if (bytes > 0) this.#resize(-bytes)
  }

  #resize(addedBytes: number): void {
    this.sizeBytes += addedBytes
    this.#onResize(addedBytes)
  }
}
