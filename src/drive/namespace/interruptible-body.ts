import { DpsError, withDeadline } from '../../base/index.js'

/**
 * Idle timeout after which an upload request that delivers no new data is closed. A client that is
 * still running can resume with a new request.
 */
export const IDLE_TIMEOUT_MS = 60_000

/**
 * Splits the body of one request into parts. If the request is interrupted, the stream ends without
 * an error, so that all data received so far can be stored.
 */
export class InterruptibleBody {
  /** The error that interrupted the request, if any. */
  failure: { error: unknown } | undefined
  readonly #source: AsyncIterator<Uint8Array>
  readonly #signal: AbortSignal
  #leftBytes: number
  /**
   * Data that has been received but not yet handed out in a part. Undefined once the body has
   * ended.
   */
  #piece: Uint8Array | undefined = new Uint8Array(0)

  constructor(source: AsyncIterable<Uint8Array>, bytesMax: number, signal: AbortSignal) {
    this.#source = source[Symbol.asyncIterator]()
    this.#leftBytes = bytesMax
    this.#signal = signal
  }

  /** The number of bytes that may still arrive. Negative if too many have arrived. */
  get leftBytes(): number {
    return this.#leftBytes
  }

  /**
   * Waits until more data is available and returns true, or returns false if the body has ended or
   * failed.
   */
  async hasMore(): Promise<boolean> {
    try {
      while (this.#piece?.length === 0) this.#piece = await this.#next()
    } catch (error) {
      this.failure = { error }
      this.#piece = undefined
    }
    return this.#piece !== undefined
  }

  /** Yields the data of the next part. Only the last part can be shorter than `bytesMax`. */
  async *take(bytesMax: number): AsyncGenerator<Uint8Array> {
    for (let left = bytesMax; left > 0 && (await this.hasMore()); ) {
      const piece = this.#piece!.subarray(0, left)
      this.#piece = this.#piece!.subarray(piece.length)
      left -= piece.length
      yield piece
    }
  }

  async #next(): Promise<Uint8Array | undefined> {
    const next = () => this.#source.next()
    const { value } = await withDeadline(IDLE_TIMEOUT_MS, 'the upload', next, {
      signal: this.#signal,
    })
    this.#leftBytes -= value?.length ?? 0
    if (this.#leftBytes >= 0) return value
    throw new DpsError(
      'INVALID_ARGUMENT',
      'received more data than the declared size of the upload',
    )
  }
}
