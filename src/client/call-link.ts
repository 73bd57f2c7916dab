/** The client side of a connection that multiplexes concurrent unary calls. */
import { connect, type Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import type { ConnectionOptions } from 'node:tls'
import {
  CALLS_PREFACE,
  CallFrameReader,
  CallFrameWriter,
  callHead,
  KIND,
} from '../api-protocol/index.js'
import { DpsError, freeMemory } from '../base/index.js'
import { errorFromConnect } from './codec.js'
import { connectionClosed } from './response-stream.js'

export interface PendingCall {
  /** The full method name, for example `dps.api.v1.NodeService/Status`. */
  readonly method: string
  readonly requestId: string
  /** The W3C trace context of the call. If it is empty, the node starts a new trace. */
  readonly traceparent: string
  /** The call's timeout in milliseconds, or 0 for none. */
  readonly timeoutMs: number
  /** The encoded request. Its buffer is freed once it has been sent. */
  readonly message: Uint8Array
  /**
   * Called with the encoded response. `bytes` is valid only until the callback returns. Unless the
   * call is cancelled, either this callback or `onFailure` is called exactly once.
   */
  onResponse(bytes: Uint8Array): void
  onFailure(thrown: unknown): void
  /**
   * Called instead of `onResponse` or `onFailure` if the server turns out to support only plain
   * HTTP. The call has not been executed.
   */
  onHttpOnly(): void
  /** The connection on which the call was sent. */
  link?: CallLink
  id?: number
}

export interface CallLinkInit {
  host: string
  port: number
  token: string
  /** The TLS options, or undefined for an unencrypted connection. */
  tls?: ConnectionOptions | undefined
  /** A newly opened connection to use instead of dialing `host`. */
  socket?: Duplex | undefined
  /** Enables stale reads, and is called before each stale response. See `ApiClientInit`. */
  onStale?: ((since: string) => void) | undefined
}

// All sockets share this read buffer, so any data that is needed later must be copied.
const READ_BYTES = 64 * 1024
let readBuffer: Buffer | undefined

// This limit is far above the size of any real response to a single call.
const ANSWER_BYTES_MAX = 256 * 1024 * 1024
const ID_MAX = 0xffff_ffff
// TCP keepalive fails calls that have no deadline if the node's machine disappears, for example by
// going to sleep.
const KEEP_ALIVE = { keepAlive: true, keepAliveInitialDelay: 30_000 }

/**
 * One connection to a node, which multiplexes unary calls by id. When the connection fails, all of
 * its pending calls fail.
 */
export class CallLink {
  /**
   * The {@link uptimeMs} at which data was last received from the node, or 0 if nothing has been
   * received yet.
   */
  heardAtMs = 0
  readonly #socket: Duplex & Partial<Pick<Socket, 'ref' | 'unref'>>
  readonly #writer: CallFrameWriter
  readonly #calls = new Map<number, PendingCall>()
  readonly #onStale: CallLinkInit['onStale']
  #nextId = 1
  #open = true
  /** The error that the server sent before closing the connection, if any. */
  #reason: unknown

  constructor({ host, port, token, tls, onStale, socket }: CallLinkInit) {
    this.#onStale = onStale
    readBuffer ??= Buffer.allocUnsafeSlow(READ_BYTES)
    const reader = new CallFrameReader({
      bodyBytesMax: ANSWER_BYTES_MAX,
      onFrame: (kind, id, body) => this.#onFrame(kind, id, body),
      onTooLarge: () => {
        throw unknownProtocol()
      },
    })
    const onread = {
      buffer: readBuffer,
      callback: (count: number, buffer: Uint8Array) => {
        this.#read(reader, buffer as Buffer, count)
        return true
      },
    }
    const options = { host, port, noDelay: true, onread, ...KEEP_ALIVE }
    // Load the TLS module lazily, because most commands don't need it and it slows their startup.
    this.#socket =
      socket?.on('data', (piece: Buffer) => this.#read(reader, piece, piece.byteLength)) ??
      (tls === undefined
        ? connect(options)
        : process.getBuiltinModule('node:tls').connect({ ...tls, ...options }))
    this.#writer = new CallFrameWriter(this.#socket, { onWritten: freeMemory })
    this.#socket.on('error', (error) => this.#end(error))
    this.#socket.on('close', () => this.#end(connectionClosed()))
    // Queue the handshake before the connection is established, which saves a round trip.
    this.#socket.write(CALLS_PREFACE)
    this.#writer.write(KIND.hello, 0, Buffer.from(token))
    if (onStale !== undefined) this.#writer.write(KIND.acceptStale, 0)
    // An idle connection must not keep the process alive.
    this.#socket.unref?.()
  }

  /** Whether the connection accepts new calls. */
  get open(): boolean {
    return this.#open
  }

  /** The number of calls in flight. */
  get size(): number {
    return this.#calls.size
  }

  /**
   * Assigns an id to a call and sends it. The connection keeps the process alive while any call is
   * in flight.
   */
  send(call: PendingCall): void {
    const id = this.#takeId()
    call.link = this
    call.id = id
    if (this.#calls.size === 0) this.#socket.ref?.()
    this.#calls.set(id, call)
    this.#writer.write(KIND.call, id, callHead(call), call.message)
  }

  /**
   * Tells the node to cancel a call, whose callbacks are then never invoked. Does nothing if the
   * call has already finished.
   */
  cancel(call: PendingCall): void {
    if (call.id === undefined || this.#remove(call.id) !== call) return
    this.#writer.write(KIND.cancel, call.id)
  }

  /**
   * Stops accepting new calls, and closes the connection once the calls in flight have finished.
   */
  closeWhenIdle(): void {
    this.#open = false
    if (this.#calls.size === 0) this.#socket.destroy()
  }

  #takeId(): number {
    while (this.#calls.has(this.#nextId) || this.#nextId > ID_MAX) {
      this.#nextId = this.#nextId >= ID_MAX ? 1 : this.#nextId + 1
    }
    return this.#nextId++
  }

  #remove(id: number): PendingCall | undefined {
    const call = this.#calls.get(id)
    if (call === undefined) return undefined
    this.#calls.delete(id)
    if (this.#calls.size === 0) {
      this.#socket.unref?.()
      // Use `end` because it first flushes queued frames, such as the cancellation of this call.
      if (!this.#open) this.#socket.end()
    }
    return call
  }

  #read(reader: CallFrameReader, buffer: Buffer, count: number): void {
    const isHttp =
      this.heardAtMs === 0 && buffer.toString('latin1', 0, Math.min(count, 5)) === 'HTTP/'
    this.heardAtMs = uptimeMs()
    if (isHttp) {
      this.#socket.destroy()
      for (const call of this.#takeAll()) call.onHttpOnly()
      return
    }
    try {
      reader.push(buffer.subarray(0, count))
    } catch (thrown) {
      this.#end(thrown)
      this.#socket.destroy()
    }
  }

  #onFrame(kind: number, id: number, body: Buffer): void {
    if (kind === KIND.answer) this.#remove(id)?.onResponse(body)
    else if (kind === KIND.failure && id !== 0) this.#remove(id)?.onFailure(errorOf(body))
    else if (kind === KIND.failure) this.#reason = errorOf(body)
    else if (kind === KIND.goodbye) this.closeWhenIdle()
    else if (kind === KIND.stale) this.#onStale?.(body.toString())
    else if (kind !== KIND.arriving) throw unknownProtocol()
  }

  #end(thrown: unknown): void {
    for (const call of this.#takeAll()) call.onFailure(this.#reason ?? thrown)
  }

  #takeAll(): PendingCall[] {
    this.#open = false
    const calls = [...this.#calls.values()]
    this.#calls.clear()
    return calls
  }
}

function errorOf(body: Buffer): DpsError {
  return errorFromConnect(JSON.parse(body.toString()))
}

function unknownProtocol(): DpsError {
  return new DpsError(
    'UNAVAILABLE',
    'the program at this address is not a compatible version of dps-node',
  )
}

/**
 * Returns the process uptime in milliseconds, as a monotonic clock. Using `performance` would make
 * every command load another Node.js module.
 */
export function uptimeMs(): number {
  return 1000 * process.uptime()
}
