import { DpsError, raceSignal } from '../../base/index.js'

/**
 * A request without any new byte for this long is ended. If the client still exists, it continues with
 * another request.
 */
export const SILENCE_MS = 60_000

/**
 * The bytes of one request. If the request breaks off, the stream ends without an error, so that all bytes
 * before are stored.
 */
export class InterruptibleBody implements AsyncIterable<Uint8Array> {
  /** The error that ended the request early. */
  failure: { error: unknown } | undefined
  readonly #source: AsyncIterable<Uint8Array>
  readonly #bytesMax: number
  readonly #signal: AbortSignal

  constructor(source: AsyncIterable<Uint8Array>, bytesMax: number, signal: AbortSignal) {
    this.#source = source
    this.#bytesMax = bytesMax
    this.#signal = signal
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<Uint8Array, void, void> {
    const pieces = this.#source[Symbol.asyncIterator]()
    const silence = new AbortController()
    const signal = AbortSignal.any([this.#signal, silence.signal])
    const message = `no bytes have arrived for ${SILENCE_MS / 1000} seconds`
    let isWaiting = false
    // The client isn't silent while its bytes wait for a slow disk or holder.
    const onSilence = () => {
      if (isWaiting) silence.abort(new DpsError('DEADLINE_EXCEEDED', message))
    }
    const timer = setTimeout(onSilence, SILENCE_MS)
    let left = this.#bytesMax
    try {
      while (true) {
        timer.refresh()
        isWaiting = true
        const { done, value } = await raceSignal(pieces.next(), signal)
        isWaiting = false
        if (done) return
        if (value.length > left) {
          throw new DpsError('INVALID_ARGUMENT', 'more bytes arrived than the upload has left')
        }
        left -= value.length
        yield value
      }
    } catch (error) {
      this.failure = { error }
    } finally {
      clearTimeout(timer)
    }
  }
}
