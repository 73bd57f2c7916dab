import { assert } from '../../base/index.js'

/**
 * The flow-control window for one follower. Tracks unacknowledged appends, and limits their number
 * and total size.
 */
export class Inflights {
  /**
   * The last index and size of each append, in ascending order. The first `#head` of them have been
   * acknowledged.
   */
  #sent: { index: number; bytes: number }[] = []
  #head = 0
  /** Total size, in bytes, of the unacknowledged appends. */
  #bytes = 0
  readonly #messagesMax: number
  readonly #bytesMax: number

  constructor(messagesMax: number, bytesMax: number) {
    this.#messagesMax = messagesMax
    this.#bytesMax = bytesMax
  }

  /** Number of unacknowledged appends. */
  get count(): number {
    return this.#sent.length - this.#head
  }

  /** Total size, in bytes, of the unacknowledged appends. */
  get bytes(): number {
    return this.#bytes
  }

  /** Whether the flow-control window has reached its message limit or its byte limit. */
  get full(): boolean {
    return this.count >= this.#messagesMax || this.#bytes >= this.#bytesMax
  }

  /**
   * Records a sent append whose last entry is `index`. The window must not be full, and indexes
   * must increase.
   */
  add(index: number, bytes: number): void {
    assert(!this.full, 'the window is not full')
    assert((this.#sent.at(-1)?.index ?? 0) < index, 'appends are sent in order')
    this.#sent.push({ index, bytes })
    this.#bytes += bytes
  }

  /**
   * Removes every append that ends at or before `index` from the window. Acknowledgements are
   * cumulative.
   */
  free(index: number): void {
    while (this.#head < this.#sent.length && this.#sent[this.#head]!.index <= index) {
      this.#bytes -= this.#sent[this.#head++]!.bytes
    }
    // Drop the acknowledged prefix once it is more than half of the list, so that the list stays
    // within twice the window size.
    if (this.#head > this.#sent.length / 2) {
      this.#sent = this.#sent.slice(this.#head)
      this.#head = 0
    }
  }

  /** Empties the window, forgetting all unacknowledged appends. */
  clear(): void {
    this.#sent = []
    this.#head = 0
    this.#bytes = 0
  }
}
