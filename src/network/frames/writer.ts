/** Writes frames to a long-lived libp2p stream. See `reader.ts` for the frame format. */
import type { Stream } from '@libp2p/interface'
import { Uint8ArrayList } from 'uint8arraylist'
import { FRAME_PREFIX_BYTES } from './reader.js'

// Maximum number of bytes buffered in the stream's own queue, which one frame may exceed by its own
// length. This is enough to keep sending until the next yamux window update. If more is buffered,
// the peer or the socket is the bottleneck.
const WRITE_QUEUE_BYTES = 1024 * 1024

// yamux reads a whole data frame before it passes any of it on, and Noise encrypts 65,519 bytes at
// a time. A piece of this size, plus the 12-byte yamux header, fills exactly four Noise packets.
// This keeps the buffers on both sides small and avoids tiny packets.
const SEND_PIECE_BYTES = 4 * 65_519 - 12

// Frames up to this size take priority over bulk frames, and are combined into a single write.
const SMALL_FRAME_BYTES = 16 * 1024
// Maximum number of bytes of small frames that may overtake a queued bulk frame, so that they can't
// starve it.
const SMALL_BURST_BYTES = 64 * 1024

export interface OutgoingFrame {
  header: Uint8Array
  body?: Uint8Array | Uint8ArrayList | undefined
  /**
   * If true, the frame is sent in order with the bulk frames even if it is small.
   * @default depends on its size
   */
  bulk?: boolean
  /**
   * Called exactly once, with `true` when the frame has been handed to the connection or `false` if
   * it was dropped.
   */
  onReleased?: ((sent: boolean) => void) | undefined
}

interface Queued {
  frame: OutgoingFrame
  bytes: number
  dropped: boolean
}

/**
 * Writes frames to a stream. Small frames are sent first, and bulk frames are sent in the order
 * they were written. At most about 1 MiB plus one frame is buffered in the stream's own queue.
 * Frames written in the same turn of the event loop are sent together.
 */
export class FrameWriter {
  readonly #stream: Stream
  #small: Queued[] = []
  #bulk: Queued[] = []
  #burstBytes = 0
  #scheduled = false
  #ended = false
  #sentFrames = 0
  #lastSeen = { sentFrames: -1, below: -1, sinceMs: 0 }
  #onIdle: (() => void) | undefined

  constructor(stream: Stream) {
    this.#stream = stream
    // The stream dispatches `idle` inside its send loop, which ignores data sent from there, so
    // sending is always deferred to a microtask.
    const wake = () => {
      if (!this.#isEmpty) this.#schedule()
    }
    stream.addEventListener('drain', wake)
    stream.addEventListener('idle', wake)
    stream.addEventListener('close', () => this.end())
  }

  get #isEmpty(): boolean {
    return this.#small.length === 0 && this.#bulk.length === 0
  }

  /**
   * Queues a frame for sending. The returned function removes the frame from the queue, or returns
   * `false` if it has already been sent.
   */
  write(frame: OutgoingFrame): () => boolean {
    const bytes = FRAME_PREFIX_BYTES + frame.header.byteLength + (frame.body?.byteLength ?? 0)
    const queued: Queued = { frame, bytes, dropped: false }
    if (this.#ended) {
      queued.dropped = true
      frame.onReleased?.(false)
      return () => true
    }
    const bulk = frame.bulk ?? bytes > SMALL_FRAME_BYTES
    ;(bulk ? this.#bulk : this.#small).push(queued)
    this.#schedule()
    return () => this.#drop(queued)
  }

  /**
   * Returns the number of milliseconds for which pending data has made no progress, or 0 if nothing
   * is pending. It must be called periodically, because it compares the current state with that of
   * the previous call.
   */
  stalledMs(nowMs: number): number {
    const below = writable(this.#stream) ? this.#stream.writeBufferLength : 0
    const waits = below > 0 || this.#small.length > 0 || this.#bulk.length > 0
    const lastSeen = this.#lastSeen
    if (!waits || lastSeen.sentFrames !== this.#sentFrames || lastSeen.below !== below) {
      this.#lastSeen = { sentFrames: this.#sentFrames, below, sinceMs: nowMs }
      return 0
    }
    return nowMs - lastSeen.sinceMs
  }

  /** Resolves when every frame written so far has been handed to the connection or dropped. */
  flushed(): Promise<void> {
    if (this.#isEmpty) return Promise.resolve()
    return new Promise((resolve) => {
      const earlier = this.#onIdle
      this.#onIdle = () => {
        earlier?.()
        resolve()
      }
    })
  }

  /** Shuts the writer down, dropping all queued frames and any that are written later. */
  end(): void {
    if (this.#ended) return
    this.#ended = true
    const queued = [...this.#small, ...this.#bulk]
    this.#small = []
    this.#bulk = []
    for (const each of queued) this.#drop(each)
    this.#signalIdle()
  }

  #drop(queued: Queued): boolean {
    if (queued.dropped) return false
    queued.dropped = true
    const { onReleased } = queued.frame
    queued.frame = { header: queued.frame.header }
    onReleased?.(false)
    return true
  }

  #schedule(): void {
    if (this.#scheduled || this.#ended) return
    this.#scheduled = true
    queueMicrotask(() => {
      this.#scheduled = false
      this.#pump()
    })
  }

  #pump(): void {
    while (!this.#ended) {
      if (!writable(this.#stream)) break
      if (!this.#isEmpty && this.#stream.writeBufferLength >= WRITE_QUEUE_BYTES) return
      const batch = this.#isEmpty ? [] : this.#nextBatch()
      if (batch.length === 0) {
        this.#signalIdle()
        return
      }
      const data = new Uint8ArrayList()
      for (const { frame } of batch) {
        data.append(prefixed(frame))
        if (frame.body !== undefined && frame.body.byteLength > 0) data.append(frame.body)
      }
      let sent = true
      try {
        while (data.length > SEND_PIECE_BYTES) {
          this.#stream.send(data.sublist(0, SEND_PIECE_BYTES))
          data.consume(SEND_PIECE_BYTES)
        }
        this.#stream.send(data)
      } catch {
        sent = false
      }
      for (const queued of batch) {
        queued.dropped = true
        const { onReleased } = queued.frame
        queued.frame = { header: queued.frame.header }
        onReleased?.(sent)
      }
      this.#sentFrames += batch.length
      if (!sent) break
    }
    this.end()
  }

  /**
   * Dequeues the next batch of frames: small frames up to the burst limit, or otherwise bulk
   * frames. The batch is empty only if no frames are queued.
   */
  #nextBatch(): Queued[] {
    const batch: Queued[] = []
    let taken = 0
    const burst = this.#bulk.length > 0 ? SMALL_BURST_BYTES - this.#burstBytes : SMALL_BURST_BYTES
    let bytes = 0
    while (taken < this.#small.length && bytes < burst) {
      const queued = this.#small[taken++]!
      if (queued.dropped) continue
      batch.push(queued)
      bytes += queued.bytes
    }
    this.#small.splice(0, taken)
    if (batch.length > 0) {
      this.#burstBytes = this.#bulk.length > 0 ? this.#burstBytes + bytes : 0
      return batch
    }
    this.#burstBytes = 0
    for (taken = 0; taken < this.#bulk.length; taken++) {
      const queued = this.#bulk[taken]!
      if (queued.dropped) continue
      if (batch.length > 0 && bytes + queued.bytes > SMALL_BURST_BYTES) break
      batch.push(queued)
      bytes += queued.bytes
    }
    this.#bulk.splice(0, taken)
    if (batch.length > 0) return batch
    // The burst limit was used up for a bulk frame that has since been dropped.
    return this.#small.length > 0 ? this.#nextBatch() : []
  }

  #signalIdle(): void {
    const onIdle = this.#onIdle
    this.#onIdle = undefined
    onIdle?.()
  }
}

/** Joins the prefix and the header in one buffer, which saves one piece to encrypt and write. */
function prefixed(frame: OutgoingFrame): Uint8Array {
  const { header } = frame
  const bytes = Buffer.allocUnsafe(FRAME_PREFIX_BYTES + header.byteLength)
  bytes.writeUInt32BE(header.byteLength, 0)
  bytes.writeUInt32BE(frame.body?.byteLength ?? 0, 4)
  bytes.set(header, FRAME_PREFIX_BYTES)
  return bytes
}

function writable(stream: Stream): boolean {
  return stream.status === 'open' && stream.writeStatus === 'writable'
}
