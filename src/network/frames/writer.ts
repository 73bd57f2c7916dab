/** Writes frames to a long-lived libp2p stream. For the format see `reader.ts`. */
import type { Stream } from '@libp2p/interface'
import { Uint8ArrayList } from 'uint8arraylist'
import { FRAME_PREFIX_BYTES } from './reader.js'

// Bytes that may wait in the stream's own queue. If more wait, the peer or the socket is the
// bottleneck. It is enough to keep sending until yamux's next window update. A frame may exceed it
// by its own length.
const WRITE_QUEUE_BYTES = 1024 * 1024

// yamux reads a whole data frame before it passes on any of it, and noise encrypts 65,519 bytes at
// a time. A piece fills exactly four noise packets, including yamux's header of 12 bytes. This
// keeps the buffers on both sides small, and avoids tiny packets.
const SEND_PIECE_BYTES = 4 * 65_519 - 12

// Frames up to this size overtake bulk frames, and are sent together in one write.
const SMALL_FRAME_BYTES = 16 * 1024
// Bytes of small frames that may overtake a waiting bulk frame, so that they can't delay it for
// ever.
const SMALL_BURST_BYTES = 64 * 1024

export interface OutgoingFrame {
  header: Uint8Array
  body?: Uint8Array | Uint8ArrayList | undefined
  /**
   * Sends the frame in order with the bulk frames, even if it is small.
   * @default depends on its size
   */
  bulk?: boolean
  /**
   * Called exactly once: with `true` when the frame was handed to the connection, with `false` when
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
 * Writes frames to a stream: small ones first, bulk ones in the order given. About 1 MiB plus one
 * frame can wait in the stream's own queue. Frames written in the same turn are sent together.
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
    // The stream dispatches `idle` inside its send loop, which ignores data that is sent from
    // there. So sending always happens in a microtask.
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
   * Queues a frame. The returned function takes it back, and returns `false` if it was sent
   * already.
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
   * Milliseconds since data last moved, while some is waiting. Call it regularly: it compares with
   * the state of the previous call.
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

  /** Resolves when every frame written so far was handed to the connection or dropped. */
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

  /** Drops all queued frames, and every frame that is written later. */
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
   * Takes small frames up to the burst limit, otherwise bulk frames; at least one frame if any
   * waits.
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
