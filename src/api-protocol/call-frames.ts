/**
 * Frame format that multiplexes the unary calls of our own client over one connection. See
 * docs/internals/formats.md, "Shared connections".
 *
 * ```
 * u32 body length │ u8 kind │ u32 call id │ body
 * ```
 */
import { DpsError } from '../base/index.js'

/** Preface that opens a multiplexed connection. It is not a valid start of any HTTP request. */
export const CALLS_PREFACE = Buffer.from('DPS-CALLS/2\r\n')

/**
 * Frame kinds. The body of each kind is:
 * - hello: the token
 * - call: see {@link callHead}
 * - cancel: empty
 * - answer: the response message
 * - failure: a Connect error as JSON; with call id 0, the reason why the connection is being closed
 * - goodbye: empty; the server accepts no new calls on this connection
 * - acceptStale: empty; later read-only calls may be served without a quorum
 * - stale: an ISO 8601 time; precedes a stale response, which may be missing changes made after
 *   that time
 * - arriving: empty; a heartbeat while the server is receiving a slow frame or a call is waiting
 *   for capacity
 */
export const KIND = {
  hello: 1,
  call: 2,
  cancel: 3,
  answer: 4,
  failure: 5,
  goodbye: 6,
  acceptStale: 7,
  stale: 8,
  arriving: 9,
} as const

/**
 * Maximum number of concurrent calls on one connection. Additional calls are queued in the client.
 */
export const CALLS_MAX = 1024
/**
 * Maximum size, in bytes, of a request message: a 4 MiB file write plus some headroom for the other
 * fields.
 */
export const CALL_BYTES_MAX = 4 * 1024 * 1024 + 64 * 1024
/**
 * Total size, in bytes, of the running calls of a connection above which the server stops reading.
 * It holds two full bundles of the intake, so that an upload fills one while the other is stored.
 */
export const RUNNING_BYTES_MAX = 48 * 1024 * 1024

const FRAME_HEAD_BYTES = 9
const CALL_HEAD_BYTES = 7
/**
 * Minimum size, in bytes, of a buffer that is written separately instead of being coalesced,
 * because copying it would cost more than an extra write.
 */
const LARGE_PIECE_BYTES = 64 * 1024

/** Destination for frames: a socket, or a test double. */
export interface FrameSink {
  readonly writable: boolean
  write(bytes: Uint8Array, onWritten?: () => void): boolean
}

export interface CallFrameWriterInit {
  onFlushed?(): void
  /**
   * Called when the sink has finished with a large body buffer, so that the buffer can be reused.
   */
  onWritten?(piece: Uint8Array): void
}

/**
 * Writes frames to a sink, coalescing all small frames of one event loop tick into a single write.
 */
export class CallFrameWriter {
  readonly #sink: FrameSink
  readonly #init: CallFrameWriterInit
  #pieces: Uint8Array[] = []
  #bytes = 0

  constructor(sink: FrameSink, init: CallFrameWriterInit = {}) {
    this.#sink = sink
    this.#init = init
  }

  /**
   * Queues a frame. The body buffers are not copied, so the caller must not modify them until they
   * have been written.
   *
   * @param kind one of {@link KIND}
   * @param id the call id, an unsigned 32-bit integer
   */
  write(kind: number, id: number, ...body: readonly Uint8Array[]): void {
    let length = 0
    for (const piece of body) length += piece.byteLength
    const head = Buffer.allocUnsafe(FRAME_HEAD_BYTES)
    head.writeUInt32BE(length, 0)
    head[4] = kind
    head.writeUInt32BE(id, 5)
    if (this.#bytes === 0) process.nextTick(flush, this)
    this.#pieces.push(head, ...body)
    this.#bytes += FRAME_HEAD_BYTES + length
  }

  /** Writes the queued frames immediately, or drops them if the sink is no longer writable. */
  flush(): void {
    if (this.#bytes === 0) return
    const pieces = this.#pieces
    this.#pieces = []
    this.#bytes = 0
    if (!this.#sink.writable) return
    let from = 0
    for (const [i, piece] of pieces.entries()) {
      if (piece.byteLength < LARGE_PIECE_BYTES) continue
      if (i > from) this.#sink.write(Buffer.concat(pieces.slice(from, i)))
      this.#sink.write(piece, () => this.#init.onWritten?.(piece))
      from = i + 1
    }
    if (from < pieces.length) this.#sink.write(Buffer.concat(pieces.slice(from)))
    this.#init.onFlushed?.()
  }
}

function flush(writer: CallFrameWriter): void {
  writer.flush()
}

export interface CallFrameReaderInit {
  /**
   * Maximum size, in bytes, of a frame body. It is read for every frame, so it may change between
   * frames.
   */
  readonly bodyBytesMax: number
  /**
   * Called for each complete frame. `body` may be a view of the pushed buffer; the reader never
   * modifies it.
   */
  onFrame(kind: number, id: number, body: Buffer): void
  /** Called when a frame is skipped because its body exceeds the size limit. */
  onTooLarge(kind: number, id: number): void
}

/** Splits a socket's byte stream into frames. Buffers at most one incomplete frame. */
export class CallFrameReader {
  readonly #init: CallFrameReaderInit
  /**
   * Buffer for the incomplete frame, or only for its header while the frame size is still unknown.
   */
  #held: Buffer | undefined
  #heldBytes = 0
  #neededBytes = FRAME_HEAD_BYTES
  #skipBytes = 0

  constructor(init: CallFrameReaderInit) {
    this.#init = init
  }

  /** Whether the reader is in the middle of a frame. */
  get isMidFrame(): boolean {
    return this.#held !== undefined || this.#skipBytes > 0
  }

  /** Total size, in bytes, of the partially received frame, or 0 if there is none. */
  get heldFrameBytes(): number {
    return this.#held?.byteLength ?? 0
  }

  /**
   * Consumes a buffer of received data and returns whether it completed a frame. The caller may
   * reuse `piece` afterwards. Errors thrown by `onFrame` and `onTooLarge` propagate and leave the
   * reader unusable.
   */
  push(piece: Buffer): boolean {
    let bytes = piece
    let isCompleted = false
    while (this.#held !== undefined) {
      const held = this.#held
      const copied = bytes.copy(held, this.#heldBytes)
      this.#heldBytes += copied
      if (this.#heldBytes < held.byteLength) return isCompleted
      bytes = bytes.subarray(copied)
      if (this.#readAndHold(held)) isCompleted = true
    }
    return this.#readAndHold(bytes) || isCompleted
  }

  /**
   * Dispatches the complete frames in `bytes` and buffers the remainder. Returns whether a frame
   * was completed.
   */
  #readAndHold(bytes: Buffer): boolean {
    const rest = this.#read(bytes)
    // Copy the remainder, because the caller may reuse this memory for the next read.
    this.#held = rest.byteLength === 0 ? undefined : Buffer.allocUnsafe(this.#neededBytes)
    this.#heldBytes = this.#held === undefined ? 0 : rest.copy(this.#held)
    return rest.byteLength < bytes.byteLength
  }

  /** Dispatches the complete frames in `bytes` and returns the bytes that follow the last one. */
  #read(bytes: Buffer): Buffer {
    const { onFrame, onTooLarge } = this.#init
    const end = bytes.byteLength
    let at = 0
    for (;;) {
      const skipped = Math.min(this.#skipBytes, end - at)
      this.#skipBytes -= skipped
      at += skipped
      this.#neededBytes = FRAME_HEAD_BYTES
      if (end - at < FRAME_HEAD_BYTES) break
      const length = bytes.readUInt32BE(at)
      const kind = bytes[at + 4]!
      const id = bytes.readUInt32BE(at + 5)
      if (length > this.#init.bodyBytesMax) {
        onTooLarge(kind, id)
        this.#skipBytes = length
        at += FRAME_HEAD_BYTES
        continue
      }
      this.#neededBytes = FRAME_HEAD_BYTES + length
      if (end - at < this.#neededBytes) break
      onFrame(kind, id, bytes.subarray(at + FRAME_HEAD_BYTES, at + this.#neededBytes))
      at += this.#neededBytes
    }
    return at === 0 ? bytes : bytes.subarray(at)
  }
}

export interface CallHead {
  /** Timeout of the call in milliseconds, or 0 if the client did not set one. */
  timeoutMs: number
  requestId: string
  /** W3C Trace Context header. If it is empty, the node starts a new trace. */
  traceparent: string
  /** Full method name, for example `dps.api.v1.NodeService/Status`. */
  method: string
}

const TIMEOUT_MS_MAX = 0xffff_ffff

/**
 * Encodes the header of a call, which precedes its message: u32 timeout in ms (big-endian), three
 * u8 lengths, request id, traceparent and method. Each string must be Latin-1 and at most 255
 * characters long; this is not checked.
 */
export function callHead({ timeoutMs, requestId, traceparent, method }: CallHead): Buffer {
  const texts = requestId + traceparent + method
  const head = Buffer.allocUnsafe(CALL_HEAD_BYTES + texts.length)
  head.writeUInt32BE(Math.min(timeoutMs, TIMEOUT_MS_MAX), 0)
  head[4] = requestId.length
  head[5] = traceparent.length
  head[6] = method.length
  head.write(texts, CALL_HEAD_BYTES, 'latin1')
  return head
}

/**
 * Decodes the body of a call frame into its header fields and its message.
 *
 * @throws INVALID_ARGUMENT if the body is shorter than its length fields declare
 */
export function readCall(body: Buffer): CallHead & { message: Buffer } {
  const idEnd = CALL_HEAD_BYTES + (body[4] ?? 0)
  const traceEnd = idEnd + (body[5] ?? 0)
  const end = traceEnd + (body[6] ?? 0)
  if (body.byteLength < end) {
    throw new DpsError('INVALID_ARGUMENT', 'api: truncated call frame')
  }
  return {
    timeoutMs: body.readUInt32BE(0),
    requestId: body.toString('latin1', CALL_HEAD_BYTES, idEnd),
    traceparent: body.toString('latin1', idEnd, traceEnd),
    method: body.toString('latin1', traceEnd, end),
    message: body.subarray(end),
  }
}
