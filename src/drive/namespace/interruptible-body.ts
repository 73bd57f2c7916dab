import { DpsError, withDeadline } from '../../base/index.js'

/** A request without any new byte for this long is ended. If its client still exists, it continues with another one. */
export const SILENCE_MS = 60_000

/** The bytes of one request, in parts. If the request breaks off, they end without an error, so that all are stored. */
export class InterruptibleBody {
  /** The error that ended the request early. */
  failure: { error: unknown } | undefined
  readonly #source: AsyncIterator<Uint8Array>
  readonly #signal: AbortSignal
  #leftBytes: number
  /** Has arrived, and is in no part yet. Undefined after the end. */
  #piece: Uint8Array | undefined = new Uint8Array(0)

  constructor(source: AsyncIterable<Uint8Array>, bytesMax: number, signal: AbortSignal) {
    this.#source = source[Symbol.asyncIterator]()
    this.#leftBytes = bytesMax
    this.#signal = signal
  }

  /** Waits for the next byte. */
  async hasMore(): Promise<boolean> {
    try {
      while (this.#piece?.length === 0) this.#piece = await this.#next()
    } catch (error) {
      this.failure = { error }
      this.#piece = undefined
    }
    return this.#piece !== undefined
  }

  /** The next part. It is shorter than `bytesMax` only at the end. */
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
    const { value } = await withDeadline(SILENCE_MS, 'the upload', next, { signal: this.#signal })
    this.#leftBytes -= value?.length ?? 0
    if (this.#leftBytes >= 0) return value
    throw new DpsError('INVALID_ARGUMENT', 'more bytes arrived than the upload has left')
  }
}
