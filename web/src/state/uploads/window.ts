/**
 * Decides how many requests the page's uploads may have in flight. The bound is in bytes, so many
 * small files share a round trip, while a few large ones fill the line.
 */

const MIB = 1024 * 1024
/** Cost of any request. It keeps the number of requests far below the limit of a connection. */
const REQUEST_BYTES = MIB
/** Maximum cost of a request. The node has no more than this of one upload in flight. */
const COST_MAX = 4 * MIB

export interface WindowSize {
  readonly requests: number
  readonly bytes: number
}

/** For HTTP/2: 32 folders or small files, or 8 large files. */
export const MULTIPLEXED: WindowSize = { requests: Infinity, bytes: 32 * MIB }
/**
 * For HTTP/1.1. Browsers open six connections to a host, of which the stream of changes needs one, and
 * listings and thumbnails another.
 */
export const FEW_CONNECTIONS: WindowSize = { ...MULTIPLEXED, requests: 4 }
export const ONE_AT_A_TIME: WindowSize = { ...MULTIPLEXED, requests: 1 }

/** Counts the requests in flight. */
export class UploadWindow {
  #requests = 0
  #bytes = 0
  #bytesMax = Infinity

  /** Returns whether another request may start. The last one may exceed the window. */
  hasRoom({ requests, bytes }: WindowSize): boolean {
    return this.#requests < requests && this.#bytes < Math.min(bytes, this.#bytesMax)
  }

  /** Counts a request for an item of this size, until the returned function is called. */
  enter(sizeBytes: number): () => void {
    const cost = Math.min(REQUEST_BYTES + sizeBytes, COST_MAX)
    this.#requests++
    this.#bytes += cost
    return () => {
      this.#requests--
      this.#bytes -= cost
    }
  }

  /**
   * Halves the window after the node has rejected a request for lack of memory, which also leaves
   * some for browsing.
   *
   * @returns false if no other request is in flight, so that a smaller window wouldn't help
   */
  shrink(): boolean {
    this.#bytesMax = Math.min(this.#bytesMax, this.#bytes / 2)
    return this.#requests > 1
  }

  /** Undoes {@link shrink}. */
  restore(): void {
    this.#bytesMax = Infinity
  }
}
