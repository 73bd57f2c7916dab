/**
 * A single RPC stream, used by both the client and the server. Encodes call headers into frames and
 * detects stalls.
 */
import type { Stream } from '@libp2p/interface'
import type { Uint8ArrayList } from 'uint8arraylist'
import { DpsError, withDeadline } from '../../base/index.js'
import { type BodySink, FrameReader } from '../frames/reader.js'
import { FrameWriter } from '../frames/writer.js'
import { type CallHeader, decodeCallHeader, encodeCallHeader } from './codec.js'
import { PeerViolationError } from './types.js'

// Large enough for the method name, the ids, an error's message and hint, and a payload such as
// 1,024 digests (32 KiB).
const HEADER_BYTES_MAX = 64 * 1024

// How long the peer has to close its side after we close ours. No calls are in flight at that
// point.
const CLOSE_TIMEOUT_MS = 5_000

export interface PeerLinkInit {
  peer: string
  bodyBytesMax: number
  /**
   * Called for each frame header to decide what happens to the frame's body. If it throws, the
   * stream is aborted.
   */
  onHeader(header: CallHeader, bodyBytes: number): 'keep' | 'drop' | BodySink
  onFrame(header: CallHeader, body: Uint8ArrayList, bodyBytes: number): void
  /** Called when the peer has closed its side of the stream. */
  onEnd(): void
  /**
   * Called once when the link is closed, for any reason. The error is a `PeerViolationError` if the
   * peer violated the protocol.
   */
  onClosed(error: DpsError): void
}

/**
 * Sends and receives call frames on one stream to a peer. A malformed frame aborts the stream with
 * a `PeerViolationError`.
 */
export class PeerLink {
  readonly peer: string
  readonly reader: FrameReader<CallHeader>
  readonly #stream: Stream
  readonly #writer: FrameWriter
  readonly #init: PeerLinkInit
  #closed = false
  #ending = false
  #lastSeen = { received: -1, sinceMs: 0 }

  constructor(stream: Stream, init: PeerLinkInit) {
    this.peer = init.peer
    this.#stream = stream
    this.#init = init
    this.#writer = new FrameWriter(stream)
    this.reader = new FrameReader<CallHeader>(stream, {
      headerBytesMax: HEADER_BYTES_MAX,
      bodyBytesMax: init.bodyBytesMax,
      onHeader: (bytes, bodyBytes) => {
        const header = decodeCallHeader(bytes)
        return { header, body: init.onHeader(header, bodyBytes) }
      },
      onFrame: (header, body, bodyBytes) => init.onFrame(header, body, bodyBytes),
      onEnd: () => init.onEnd(),
      onError: (error) => this.abort(this.#asViolation(error)),
    })
  }

  /** Whether the link has been closed or aborted. */
  get closed(): boolean {
    return this.#closed
  }

  /** Whether a new call can be sent on this link. */
  get usable(): boolean {
    if (this.#closed || this.#ending) return false
    return this.#stream.status === 'open' && this.#stream.writeStatus === 'writable'
  }

  /**
   * Queues a frame for sending, and returns a function that removes it from the queue. See
   * {@link FrameWriter.write}.
   */
  send(
    header: CallHeader,
    body?: Uint8Array | Uint8ArrayList,
    onReleased?: (sent: boolean) => void,
  ): () => boolean {
    return this.#writer.write({ header: encodeCallHeader(header), body, onReleased })
  }

  /**
   * Aborts the link if an unfinished transfer in either direction has made no progress for
   * `stallTimeoutMs`.
   */
  checkStall(nowMs: number, stallTimeoutMs: number): void {
    if (this.#closed) return
    if (this.#writer.stalledMs(nowMs) >= stallTimeoutMs) {
      this.abort(new DpsError('UNAVAILABLE', `peer ${this.peer} stopped reading`))
      return
    }
    const { receivedBytes } = this.reader
    if (!this.reader.midFrame || receivedBytes !== this.#lastSeen.received) {
      this.#lastSeen = { received: receivedBytes, sinceMs: nowMs }
    } else if (nowMs - this.#lastSeen.sinceMs >= stallTimeoutMs) {
      this.abort(
        new DpsError('UNAVAILABLE', `peer ${this.peer} stopped sending in the middle of a frame`),
      )
    }
  }

  /**
   * Flushes the queued frames and then closes our side of the stream. If the peer does not close
   * its side in time, the stream is aborted.
   */
  async close(): Promise<void> {
    if (this.#ending) return
    this.#ending = true
    await this.#writer.flushed()
    if (this.#closed) return
    this.#closed = true
    const stream = this.#stream
    const timer = setTimeout(
      () =>
        stream.abort(new DpsError('UNAVAILABLE', 'the peer did not close its side of the stream')),
      CLOSE_TIMEOUT_MS,
    )
    timer.unref()
    stream.addEventListener('close', () => clearTimeout(timer))
    // Ignore errors, because a stream that has broken in the meantime is closed anyway.
    await withDeadline(CLOSE_TIMEOUT_MS, 'the stream', (signal) => stream.close({ signal })).catch(
      () => {},
    )
    this.#writer.end()
    this.#init.onClosed(new DpsError('UNAVAILABLE', 'the stream was closed'))
  }

  /** Aborts the stream immediately. Queued frames are dropped and released. */
  abort(error: DpsError): void {
    if (this.#closed) return
    this.#closed = true
    this.#stream.abort(error)
    this.#writer.end()
    this.#init.onClosed(error)
  }

  #asViolation(error: DpsError): DpsError {
    if (error.code !== 'INVALID_ARGUMENT') return error
    return new PeerViolationError(this.peer, error.message, { cause: error })
  }
}
