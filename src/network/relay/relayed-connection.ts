/** Adapts a relayed stream to be the transport of a libp2p connection, in place of a TCP socket. */
import type { AbortOptions, Stream } from '@libp2p/interface'
import { AbstractMultiaddrConnection, type SendResult } from '@libp2p/utils'
import type { Multiaddr } from '@multiformats/multiaddr'
import type { Uint8ArrayList } from 'uint8arraylist'
import { DpsError } from '../../base/index.js'

/**
 * A libp2p transport connection that sends and receives its bytes over a stream through a relay.
 */
export class RelayedConnection extends AbstractMultiaddrConnection {
  readonly #stream: Stream

  constructor(stream: Stream, remoteAddr: Multiaddr) {
    const log = stream.log.newScope('relayed')
    super({ remoteAddr, direction: stream.direction, log })
    this.#stream = stream
    stream.addEventListener('message', ({ data }) => this.onData(data))
    stream.addEventListener('drain', () => this.safeDispatchEvent('drain'))
    stream.addEventListener('close', ({ error }) => this.onTransportClosed(error))
    stream.addEventListener('remoteCloseWrite', () => {
      this.onRemoteCloseWrite()
      this.close().catch((error) => this.abort(error))
    })
  }

  /** Writes all of `data` to the relay stream, and reports whether the stream can accept more. */
  sendData(data: Uint8ArrayList): SendResult {
    return { sentBytes: data.byteLength, canSendMore: this.#stream.send(data) }
  }

  /** Gracefully closes the write side of the relay stream. */
  async sendClose(options?: AbortOptions): Promise<void> {
    await this.#stream.close(options)
  }

  /** Resets the connection by aborting the relay stream. */
  sendReset(): void {
    this.#stream.abort(new DpsError('CANCELLED', 'the relayed connection was reset'))
  }

  /** Pauses reading from the relay stream, which applies backpressure to the peer. */
  sendPause(): void {
    if (this.#stream.readStatus === 'readable') this.#stream.pause()
  }

  /** Resumes reading from the relay stream if it is paused. */
  sendResume(): void {
    if (this.#stream.readStatus === 'paused') this.#stream.resume()
  }
}
