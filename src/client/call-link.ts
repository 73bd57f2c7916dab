/** The client side of a connection on which unary calls run at the same time. */
import { connect, type Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import type { ConnectionOptions } from 'node:tls'
import { DpsError, freeMemory } from '../base/index.js'
import {
  CALLS_PREFACE,
  CallFrameReader,
  CallFrameWriter,
  callHead,
  KIND,
} from '../contract/index.js'
import { connectionClosed } from './answer-stream.js'
import { errorFromConnect } from './codec.js'

export interface PendingCall {
  /** For example `dps.api.v1.NodeService/Status`. */
  readonly method: string
  readonly requestId: string
  /** Empty: the node begins a new trace. */
  readonly traceparent: string
  /** 0: no timeout. */
  readonly timeoutMs: number
  /** Its buffer is freed when it was sent. */
  readonly message: Uint8Array
  /**
   * `bytes` are only valid until this returns. Either this or `onFailure` is called once, unless
   * the call is cancelled.
   */
  onAnswer(bytes: Uint8Array): void
  onFailure(thrown: unknown): void
  /** Called in place of both if an HTTP server has refused the connection. The call has not run. */
  onHttpOnly(): void
  /** The connection on which the call was sent. */
  link?: CallLink
  id?: number
}

export interface CallLinkInit {
  host: string
  port: number
  token: string
  /** Undefined: without TLS. */
  tls?: ConnectionOptions | undefined
  /** A new connection to use in place of one to `host`. */
  socket?: Duplex | undefined
  /** See `ApiClientInit`. */
  onStale?: ((since: string) => void) | undefined
}

// All sockets share this read buffer. Data that is needed later is copied.
const READ_BYTES = 64 * 1024
let readBuffer: Buffer | undefined

// Far larger than any answer of a node to one call.
const ANSWER_BYTES_MAX = 256 * 1024 * 1024
const ID_MAX = 0xffff_ffff
// Ends calls without a deadline if the node's machine has disappeared, for example during a sleep.
const KEEP_ALIVE = { keepAlive: true, keepAliveInitialDelay: 30_000 }

export class CallLink {
  /** When the last bytes came from the node, by {@link uptimeMs}. 0: never. */
  heardAtMs = 0
  readonly #socket: Duplex & Partial<Pick<Socket, 'ref' | 'unref'>>
  readonly #writer: CallFrameWriter
  readonly #calls = new Map<number, PendingCall>()
  readonly #onStale: CallLinkInit['onStale']
  #nextId = 1
  #open = true
  /** Why the server closed the connection, if it said so. */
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
    // Most commands don't need TLS, and loading it makes their start slower.
    this.#socket =
      socket?.on('data', (piece: Buffer) => this.#read(reader, piece, piece.byteLength)) ??
      (tls === undefined
        ? connect(options)
        : process.getBuiltinModule('node:tls').connect({ ...tls, ...options }))
    this.#writer = new CallFrameWriter(this.#socket, { onWritten: freeMemory })
    this.#socket.on('error', (error) => this.#end(error))
    this.#socket.on('close', () => this.#end(connectionClosed()))
    // Sent before the connection is established, which saves a round trip.
    this.#socket.write(CALLS_PREFACE)
    this.#writer.write(KIND.hello, 0, Buffer.from(token))
    if (onStale !== undefined) this.#writer.write(KIND.acceptStale, 0)
    // An idle connection must not keep the process alive.
    this.#socket.unref?.()
  }

  /** Whether new calls can be sent. */
  get open(): boolean {
    return this.#open
  }

  /** Number of running calls. */
  get size(): number {
    return this.#calls.size
  }

  send(call: PendingCall): void {
    const id = this.#takeId()
    call.link = this
    call.id = id
    if (this.#calls.size === 0) this.#socket.ref?.()
    this.#calls.set(id, call)
    this.#writer.write(KIND.call, id, callHead(call), call.message)
  }

  cancel(call: PendingCall): void {
    if (call.id === undefined || this.#remove(call.id) !== call) return
    this.#writer.write(KIND.cancel, call.id)
  }

  /** Accepts no new calls, and closes after the running ones. */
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
      // `end` first sends what is queued, such as the cancellation of this call.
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
    if (kind === KIND.answer) this.#remove(id)?.onAnswer(body)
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
    'the program at this address is not a dps-node of this version',
  )
}

/** A monotonic clock. `performance` would make each command load a module of Node.js. */
export function uptimeMs(): number {
  return 1000 * process.uptime()
}
