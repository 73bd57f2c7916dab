/**
 * The server side of a connection that multiplexes a client's unary calls. It only reads and writes
 * frames; the calls themselves run like those of any other protocol.
 */

import type { Socket } from 'node:net'
import { errorToJsonBytes } from '@connectrpc/connect/protocol-connect'
import {
  CALL_BYTES_MAX,
  CallFrameReader,
  CallFrameWriter,
  KIND,
  RUNNING_BYTES_MAX,
  readCall,
  toConnectError,
} from '../../api-protocol/index.js'
import { DpsError } from '../../base/index.js'
import { authorise, NOBODY, OWNER, type Principal, partyOf } from '../access/principal.js'
import { unmapped } from '../http/addresses.js'
import { clientGone } from '../http/body.js'
import { CALL_BYTES, CallMemory, type MemoryBudget, SLOW_MESSAGE_FACTOR } from '../limits/budget.js'
import { ApiCall } from './api-call.js'
import type { CallRecorder } from './call-recorder.js'
import type { CallRunner } from './call-runner.js'
import type { ApiMethod } from './methods.js'
import { tooLarge } from './sizes.js'

// Backpressure limit: above this many unsent response bytes, the server stops reading the client's
// calls.
const UNSENT_BYTES_MAX = 1024 * 1024
// Maximum size of the hello frame, which is enough for any token.
const HELLO_BYTES_MAX = 64 * 1024
// Heartbeat interval while a frame is being received. The heartbeats keep the client's idle
// timeouts from firing.
const ARRIVING_EVERY_MS = 2_000
// Heartbeat interval while a call without a deadline is running.
const WAITING_EVERY_MS = 10_000

export interface CallConnectionComponents {
  /** Unary methods by their full name, for example `dps.api.v1.NodeService/Status`. */
  methods: ReadonlyMap<string, ApiMethod>
  runner: CallRunner
  budget: MemoryBudget
  recorder: Pick<CallRecorder, 'refuseConnection'>
  authenticate(token: string): Principal
}

export interface CallConnectionInit {
  /** Default timeout for calls that don't set their own. */
  unaryTimeoutMs: number
  /** Time within which a new client must send its token. */
  headersTimeoutMs: number
  /** Idle timeout while a frame is partially received. */
  requestTimeoutMs: number
  /**
   * Idle timeout of the connection. After this long without a call, the server asks the client to
   * close the connection; after twice as long, it closes the connection itself.
   */
  keepAliveTimeoutMs: number
  /** Maximum size of a request, in bytes. It applies in addition to each method's own limit. */
  requestBytesMax: number
}

/**
 * Serves one multiplexed connection: authenticates the client, dispatches its calls and applies
 * backpressure.
 */
export class CallConnection {
  /** Set once a device that is too old has reported on this connection. Only its reports still run. */
  refusal: DpsError | undefined
  readonly #socket: Socket
  readonly #from: string
  readonly #components: CallConnectionComponents
  readonly #init: CallConnectionInit
  readonly #messageBytesMax: number
  readonly #running = new Map<number, ApiCall>()
  readonly #reader: CallFrameReader
  readonly #writer: CallFrameWriter
  readonly #idleTimer: NodeJS.Timeout
  /** Timer for the idle timeout within the current frame, or for a new client's token. */
  #frameTimer: NodeJS.Timeout | undefined
  /**
   * Heartbeat timer. It starts with a call that may wait for capacity, and stops when no calls are
   * running.
   */
  #heartbeat: NodeJS.Timeout | undefined
  /** Time at which the current frame started or its last heartbeat was sent. */
  #toldAtMs = 0
  #principal = NOBODY
  /** Total size, in bytes, of the requests of all running calls. */
  #runningBytes = 0
  /**
   * Memory account for responses that the client has not read yet. Set when the client
   * authenticates.
   */
  #memory: CallMemory | undefined
  /** Number of response bytes queued since the last flush. */
  #answeredBytes = 0
  /**
   * Memory, in bytes, reserved for a large incoming frame. 0 while the connection is waiting for
   * the reservation.
   */
  #frameBytes: number | undefined
  readonly #closed = new AbortController()
  #token = ''
  #acceptsStale = false
  #wasIdle = false
  /** Number of idle checks, since the last call, at which a message was still in transit. */
  #slowChecks = 0
  #saidGoodbye = false
  #isClosing = false

  /** Starts serving a socket. The caller must already have consumed the preface. */
  constructor(socket: Socket, components: CallConnectionComponents, init: CallConnectionInit) {
    this.#socket = socket
    this.#from = unmapped(socket.remoteAddress)
    this.#components = components
    this.#init = init
    this.#messageBytesMax = Math.min(init.requestBytesMax, CALL_BYTES_MAX)
    const bytesMax = () => {
      return this.#principal === NOBODY ? HELLO_BYTES_MAX : this.#messageBytesMax
    }
    this.#reader = new CallFrameReader({
      get bodyBytesMax() {
        return bytesMax()
      },
      onFrame: (kind, id, body) => this.#onFrame(kind, id, body),
      onTooLarge: (kind, id) => this.#onTooLarge(kind, id),
    })
    this.#writer = new CallFrameWriter(socket, {
      onFlushed: () => {
        this.#answeredBytes = 0
        this.#countUnsent()
        if (socket.writableLength > UNSENT_BYTES_MAX) socket.pause()
      },
    })
    this.#idleTimer = setInterval(() => this.#checkIdle(), init.keepAliveTimeoutMs)
    this.#limitFrameTime(init.headersTimeoutMs)
    socket.on('drain', () => {
      this.#countUnsent()
      this.#resume()
    })
    socket.on('data', (piece: Buffer) => this.#onData(piece))
    // A `close` event follows every error. Without a listener, the error would crash the process.
    socket.on('error', () => {})
    socket.once('end', () => socket.destroy())
    socket.once('close', () => this.#onClose())
  }

  /** Closes the connection once all running calls have sent their responses. */
  close(): void {
    this.#isClosing = true
    if (this.#running.size > 0) return
    this.#writer.flush()
    this.#socket.end()
  }

  #onData(piece: Buffer): void {
    const wasWithin = this.#reader.isMidFrame
    try {
      if (this.#reader.push(piece) || this.#principal !== NOBODY) {
        clearTimeout(this.#frameTimer)
        this.#frameTimer = undefined
      }
    } catch (thrown) {
      this.#rejectConnection(thrown)
      return
    }
    if (this.#reader.isMidFrame) {
      this.#limitFrameTime(this.#init.requestTimeoutMs)
      if (wasWithin) this.#tellArriving()
      else this.#toldAtMs = performance.now()
    }
    this.#reserveFrame()
  }

  #tellArriving(): void {
    if (this.#principal === NOBODY || performance.now() - this.#toldAtMs < ARRIVING_EVERY_MS) return
    this.#toldAtMs = performance.now()
    this.#writer.write(KIND.arriving, 0)
  }

  /**
   * Reserves memory for a large incoming frame, and pauses the socket until that memory is
   * available.
   */
  #reserveFrame(): void {
    const amount = this.#reader.heldFrameBytes
    const party = this.#memory?.party
    if (amount <= CALL_BYTES || party === undefined || this.#frameBytes !== undefined) return
    const { calls } = this.#components.budget
    const enter = () => {
      this.#frameBytes = amount
      calls.add(party, amount)
    }
    this.#frameBytes = 0
    const waiting = calls.acquire({ party, amount, enter }, this.#closed)
    if (waiting === undefined) return
    this.#socket.pause()
    waiting.then(
      () => this.#resume(),
      () => {},
    )
  }

  #releaseFrame(): void {
    const bytes = this.#frameBytes
    this.#frameBytes = undefined
    if (bytes) this.#components.budget.calls.add(this.#memory!.party, -bytes)
  }

  #countUnsent(): void {
    this.#memory?.setUnsent(this.#socket.writableLength + this.#answeredBytes)
  }

  #limitFrameTime(timeoutMs: number): void {
    this.#frameTimer ??= setTimeout(() => {
      // Don't time the client out while this node has paused reading.
      const isPaused = this.#runningBytes > RUNNING_BYTES_MAX || this.#frameBytes === 0
      if (isPaused) this.#frameTimer?.refresh()
      else this.#socket.destroy()
    }, timeoutMs)
  }

  #beat(): void {
    if (this.#running.size > 0) {
      this.#writer.write(KIND.arriving, 0)
      return
    }
    clearInterval(this.#heartbeat)
    this.#heartbeat = undefined
  }

  #onFrame(kind: number, id: number, body: Buffer): void {
    if (this.#principal === NOBODY) {
      const isHello = kind === KIND.hello
      this.#token = isHello ? body.toString() : ''
      const principal = isHello ? this.#components.authenticate(this.#token) : NOBODY
      authorise(principal, { verb: 'read', paths: [] })
      this.#principal = principal
      this.#memory = new CallMemory(this.#components.budget, partyOf(principal, this.#from), {
        isAwaited: () => this.#socket.writableLength > 0,
        disconnect: () => this.#socket.destroy(),
      })
    } else if (kind === KIND.call) this.#begin(id, body)
    else if (kind === KIND.cancel) this.#cancel(id)
    else if (kind === KIND.acceptStale) this.#acceptsStale = true
    else throw new DpsError('INVALID_ARGUMENT', `api: unknown frame kind: ${kind}`)
    this.#releaseFrame()
  }

  #onTooLarge(kind: number, id: number): void {
    const error = tooLarge(this.#messageBytesMax)
    if (this.#principal === NOBODY || kind !== KIND.call) throw error
    this.#writeFailure(id, error)
  }

  #begin(id: number, body: Buffer): void {
    const { timeoutMs, requestId, traceparent, method: name, message } = readCall(body)
    if (id === 0 || this.#running.has(id)) {
      throw new DpsError('INVALID_ARGUMENT', `api: call id ${id} is already in use`)
    }
    this.#wasIdle = false
    this.#slowChecks = 0
    const { methods, runner } = this.#components
    const method = methods.get(name)
    const mayWait = method?.waitsForRoom === true
    if (mayWait) this.#heartbeat ??= setInterval(() => this.#beat(), WAITING_EVERY_MS).unref()
    const call = new ApiCall({
      name: method?.name ?? 'unknown',
      verb: method?.verb ?? 'read',
      paths: method?.firstPaths ?? [],
      authenticate: () => this.#authenticate(),
      connection: this,
      arrivingBytes: body.length,
      admission: this.#frameBytes ? 'always' : 'once',
      from: this.#from,
      isSafe: method?.isSafe,
      audit: method?.audit,
      reportStale: this.#acceptsStale ? (sinceMs) => this.#writeStale(id, sinceMs) : undefined,
      requestId,
      traceparent,
      timeoutMs: mayWait ? undefined : timeoutMs || this.#init.unaryTimeoutMs,
    })
    const work = () => {
      if (method === undefined) {
        throw new DpsError('UNIMPLEMENTED', `api: unknown method ${JSON.stringify(name)}`)
      }
      if (this.refusal !== undefined && !name.endsWith('/ReportDevice')) throw this.refusal
      const { requestBytesMax } = method.size
      if (message.length > requestBytesMax) throw tooLarge(requestBytesMax)
      return method.serveUnary(message, call)
    }
    this.#running.set(id, call)
    const { length } = body
    this.#runningBytes += length
    if (this.#runningBytes > RUNNING_BYTES_MAX) this.#socket.pause()
    const over = () => {
      call.memory.releaseResponse()
      this.#runningBytes -= length
      this.#resume()
    }
    runner
      .run(call, work)
      .then(
        (answer) => this.#end(id, call) && this.#writeAnswer(id, answer),
        (error) => this.#end(id, call) && this.#writeFailure(id, error),
      )
      .finally(over)
  }

  #writeAnswer(id: number, answer: Uint8Array): void {
    this.#writer.write(KIND.answer, id, answer)
    this.#answeredBytes += answer.length
    this.#countUnsent()
  }

  #resume(): void {
    const isFull = this.#runningBytes > RUNNING_BYTES_MAX || this.#frameBytes === 0
    if (!isFull && this.#socket.writableLength <= UNSENT_BYTES_MAX) this.#socket.resume()
  }

  /**
   * Authenticates the connection's token again for each call, because it may have been revoked. The
   * owner's token never expires.
   */
  #authenticate(): Principal {
    if (this.#principal === OWNER) return OWNER
    return this.#components.authenticate(this.#token)
  }

  /**
   * Marks a call as finished. Returns false if the client has cancelled it and no response is
   * needed.
   */
  #end(id: number, call: ApiCall): boolean {
    if (this.#running.get(id) !== call) return false
    this.#running.delete(id)
    // The response must be written before the connection is closed.
    if (this.#isClosing) process.nextTick(() => this.close())
    return true
  }

  #cancel(id: number): void {
    const call = this.#running.get(id)
    // An unknown id means that the response has already been sent.
    if (call === undefined) return
    this.#running.delete(id)
    call.cancel(clientGone())
  }

  #writeStale(id: number, sinceMs: number): void {
    this.#writer.write(KIND.stale, id, Buffer.from(new Date(sinceMs).toISOString()))
  }

  #writeFailure(id: number, thrown: unknown): void {
    this.#writer.write(KIND.failure, id, errorToJsonBytes(toConnectError(thrown), undefined))
  }

  /** Sends a connection-level error to the client, then closes the connection. */
  #rejectConnection(thrown: unknown): void {
    this.#components.recorder.refuseConnection(thrown, this.#from)
    this.#writeFailure(0, thrown)
    this.#writer.flush()
    this.#socket.removeAllListeners('data')
    // Keep reading and discarding data. Otherwise a connection reset could keep the client from
    // receiving the error.
    this.#socket.resume()
    this.#socket.end()
    this.#limitFrameTime(this.#init.headersTimeoutMs)
  }

  #checkIdle(): void {
    if (this.#running.size > 0) return
    // On a slow link, a request or response may be in transit for minutes.
    const isOnItsWay = this.#reader.isMidFrame || this.#socket.writableLength > 0
    if (isOnItsWay && ++this.#slowChecks <= SLOW_MESSAGE_FACTOR) this.#wasIdle = false
    else this.#noteIdle()
  }

  #noteIdle(): void {
    if (this.#saidGoodbye) this.#socket.destroy()
    else if (this.#wasIdle) {
      // Only ask the client to close the connection, because a call may be in transit.
      this.#saidGoodbye = true
      this.#writer.write(KIND.goodbye, 0)
    }
    this.#wasIdle = true
  }

  #onClose(): void {
    this.#closed.abort()
    this.#releaseFrame()
    this.#memory?.releaseResponse()
    clearInterval(this.#idleTimer)
    clearInterval(this.#heartbeat)
    clearTimeout(this.#frameTimer)
    for (const id of [...this.#running.keys()]) this.#cancel(id)
  }
}
