/**
 * The frames with which unary calls of our own client share one connection. See docs/internals/formats.md,
 * "Shared connections".
 *
 * ```
 * u32 body length │ u8 kind │ u32 call id │ body
 * ```
 */
import { DpsError } from '../base/index.js'

/** First bytes of such a connection. No HTTP request begins like this. */
export const CALLS_PREFACE = Buffer.from('DPS-CALLS/2\r\n')

/**
 * Bodies of the frames:
 * - hello: the token
 * - call: see {@link callHead}
 * - cancel: empty
 * - answer: the message
 * - failure: Connect's error as JSON; with call id 0 it says why the connection ends
 * - goodbye: empty; the server accepts no new calls on this connection
 * - acceptStale: empty; the following calls that only read may be answered without a quorum
 * - stale: a time in ISO 8601; precedes such an answer, in which later changes may be missing
 * - arriving: empty; the server is receiving a frame that takes long, or a call is waiting for room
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

/** Largest number of running calls on one connection. Further calls wait in the client. */
export const CALLS_MAX = 1024
/** Largest size of a request message: 4 MiB that are written to a file, and a little more for its other fields. */
export const CALL_BYTES_MAX = 4 * 1024 * 1024 + 64 * 1024

const FRAME_HEAD_BYTES = 9
const CALL_HEAD_BYTES = 7
/** From this size on, copying a piece costs more than a write of its own. */
const LARGE_PIECE_BYTES = 64 * 1024

/** Where frames are written to: a socket, or a substitute in tests. */
export interface FrameSink {
  readonly writable: boolean
  write(bytes: Uint8Array, onWritten?: () => void): boolean
}

export interface CallFrameWriterInit {
  onFlushed?(): void
  /** Called when the sink doesn't need a large piece of a body any more. */
  onWritten?(piece: Uint8Array): void
}

/** Writes frames. All small frames of one event-loop turn are sent with one write. */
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
   * Queues a frame. The pieces of its body are not copied here, so they must not change until they are written.
   *
   * @param kind one of {@link KIND}
   * @param id of the call: an unsigned 32-bit number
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

  /** Writes the queued frames now. They are dropped if the sink is not writable any more. */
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
  /** Read again for each frame, so that it may change. */
  readonly bodyBytesMax: number
  /** `body` may be a part of the piece that was pushed. The reader never changes it. */
  onFrame(kind: number, id: number, body: Buffer): void
  /** Called for a frame whose body is too large and therefore skipped. */
  onTooLarge(kind: number, id: number): void
}

/** Splits the data from a socket into frames. Keeps at most one incomplete frame. */
export class CallFrameReader {
  readonly #init: CallFrameReaderInit
  /** Room for the incomplete frame, or only for its head while its size is unknown. */
  #held: Buffer | undefined
  #heldBytes = 0
  #neededBytes = FRAME_HEAD_BYTES
  #skipBytes = 0

  constructor(init: CallFrameReaderInit) {
    this.#init = init
  }

  /** Whether part of a frame has arrived. */
  get isWithin(): boolean {
    return this.#held !== undefined || this.#skipBytes > 0
  }

  /** The whole size of the frame of which a part has arrived. 0 if there is none. */
  get heldFrameBytes(): number {
    return this.#held?.byteLength ?? 0
  }

  /**
   * Reads a piece of data. Returns whether a frame was completed. `piece` may be overwritten
   * after that. Throws what `onFrame` and `onTooLarge` throw; then the reader must not be used
   * any more.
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

  /** Returns whether a frame was completed. */
  #readAndHold(bytes: Buffer): boolean {
    const rest = this.#read(bytes)
    // Copied, because the caller may reuse this memory for the next read.
    this.#held = rest.byteLength === 0 ? undefined : Buffer.allocUnsafe(this.#neededBytes)
    this.#heldBytes = this.#held === undefined ? 0 : rest.copy(this.#held)
    return rest.byteLength < bytes.byteLength
  }

  /** Returns the bytes after the last complete frame. */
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
  /** 0: the client has set none. */
  timeoutMs: number
  requestId: string
  /** Header of W3C Trace Context. Empty: the node begins a new trace. */
  traceparent: string
  /** For example `dps.api.v1.NodeService/Status`. */
  method: string
}

const TIMEOUT_MS_MAX = 0xffff_ffff

/**
 * Encodes a call without its message: u32 timeout in ms (big-endian), three u8 lengths, request id, traceparent,
 * method. Each text must be Latin-1 and have at most 255 characters, which is not checked.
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

/** Decodes a call. @throws INVALID_ARGUMENT when it is shorter than its lengths say. */
export function readCall(body: Buffer): CallHead & { message: Buffer } {
  const idEnd = CALL_HEAD_BYTES + (body[4] ?? 0)
  const traceEnd = idEnd + (body[5] ?? 0)
  const end = traceEnd + (body[6] ?? 0)
  if (body.byteLength < end) {
    throw new DpsError('INVALID_ARGUMENT', 'api: a call is shorter than its lengths say')
  }
  return {
    timeoutMs: body.readUInt32BE(0),
    requestId: body.toString('latin1', CALL_HEAD_BYTES, idEnd),
    traceparent: body.toString('latin1', idEnd, traceEnd),
    method: body.toString('latin1', traceEnd, end),
    message: body.subarray(end),
  }
}
