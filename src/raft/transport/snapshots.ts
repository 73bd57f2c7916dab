/**
 * Transfers snapshots between members as `/dps/raft-snapshot` calls on the regular connection.
 *
 * A transfer starts with a `begin` call. Its response reports how many pieces the receiver already
 * has, and what data it had before them. The missing pieces follow in order, each acknowledged once
 * it is written, and a `finish` call completes the transfer.
 */
import {
  type AbortOptions,
  crc32c,
  DpsError,
  protocolId,
  SerialQueue,
  toDpsError,
} from '../../base/index.js'
import {
  type Call,
  CallClient,
  CallServer,
  type Reply,
  type StreamOpener,
} from '../../network/index.js'
import type { Log, Metrics } from '../../observability/index.js'
import type { SnapshotOutcome } from '../core/raft.js'
import type { StateInstall, StateSnapshot } from '../state-machine.js'
import {
  decodeBegin,
  decodeBegun,
  decodeFinish,
  decodePieceHeader,
  encodeBegin,
  encodeBegun,
  encodeFinish,
  encodePieceHeader,
  type Hello,
} from './message-codec.js'
import { peerOf } from './node-id.js'
import type { Receiver, SnapshotMessage } from './transport.js'

const SNAPSHOT_PROTOCOL = protocolId('raft-snapshot')
/**
 * Maximum size, in bytes, of a received snapshot piece. It is twice the size of the pieces that a
 * state machine produces.
 */
const RECEIVED_PIECE_BYTES_MAX = 2 * 1024 * 1024
/**
 * Maximum size, in bytes, of an install summary. Summaries grow logarithmically, and stay below 3
 * MiB for one terabyte of state.
 */
const SUMMARY_BYTES_MAX = 4 * 1024 * 1024
/**
 * Maximum number of snapshot pieces in flight. It is enough to keep the connection busy while the
 * receiver writes a piece.
 */
const WINDOW = 4
const SMALL_PIECE_BYTES = 64 * 1024
const BEGIN_TIMEOUT_MS = 30_000
const PIECE_TIMEOUT_MS = 30_000
/**
 * Timeout, in milliseconds, of the `finish` call. It is long because the call waits until the
 * entire state is durable.
 */
const FINISH_TIMEOUT_MS = 300_000

export interface SnapshotCallsComponents {
  streams: StreamOpener
  log: Log
  metrics?: Metrics
  check(peerId: string, hello: Hello): void
}

export interface SnapshotCallsInit {
  clusterId: string
}

/** A snapshot that is being received. */
interface Transfer {
  number: number
  hello: Hello
  message: SnapshotMessage
  install: StateInstall
  /** The tail of the write queue, which ensures that pieces are written one at a time. */
  turn: Promise<void>
  next: number
  ended: boolean
}

/**
 * Implements both sides of the snapshot transfer protocol, including resuming an interrupted
 * transfer.
 */
export class SnapshotCalls {
  readonly #components: SnapshotCallsComponents
  readonly #init: SnapshotCallsInit
  readonly #client: CallClient
  readonly #server: CallServer
  /**
   * The incoming transfer. There is at most one, because a state machine supports only one install
   * at a time.
   */
  #transfer: Transfer | undefined
  #lastNumber = 0
  readonly #beginning = new SerialQueue()
  #receiver: Receiver | undefined

  constructor(components: SnapshotCallsComponents, init: SnapshotCallsInit) {
    this.#components = components
    this.#init = init
    this.#client = new CallClient(components, {
      protocol: SNAPSHOT_PROTOCOL,
      maxBodyBytes: SUMMARY_BYTES_MAX,
      maxInFlightPerPeer: WINDOW + 2,
    })
    this.#server = new CallServer(components, {
      protocol: SNAPSHOT_PROTOCOL,
      maxBodyBytes: RECEIVED_PIECE_BYTES_MAX,
      maxInFlightPerPeer: 2 * WINDOW,
      handlers: {
        begin: (call) => this.#onBegin(call),
        piece: (call) => this.#onPiece(call),
        finish: (call) => this.#onFinish(call),
      },
    })
  }

  /** Starts the client and server, and passes incoming snapshots to `receiver`. */
  async start(receiver: Receiver): Promise<void> {
    this.#receiver = receiver
    await this.#client.start()
    await this.#server.start()
  }

  /**
   * Stops the client and server, cancels the incoming transfer and waits for its pending writes.
   */
  async stop(): Promise<void> {
    this.#receiver = undefined
    await this.#server.stop()
    await this.#client.stop()
    await this.#beginning.settled()
    await this.#end()
  }

  /** Transfers a snapshot to a member and returns the outcome. See `Transport.sendSnapshot`. */
  async send(
    message: SnapshotMessage,
    snapshot: StateSnapshot,
    { signal }: AbortOptions = {},
  ): Promise<SnapshotOutcome> {
    signal?.throwIfAborted()
    try {
      await this.#sendAll(message, snapshot, signal)
      return 'finished'
    } catch (error) {
      signal?.throwIfAborted()
      const known = toDpsError(error)
      this.#components.log.info(
        { peer: peerOf(message.to), err: known },
        'a snapshot transfer was interrupted',
      )
      return INTERRUPTIONS.has(known.code) ? 'interrupted' : 'failed'
    }
  }

  async #sendAll(
    message: SnapshotMessage,
    snapshot: StateSnapshot,
    signal: AbortSignal | undefined,
  ): Promise<void> {
    const peerId = peerOf(message.to)
    const options = { ...(signal && { signal }), timeoutMs: BEGIN_TIMEOUT_MS }
    const begin = { payload: encodeBegin(this.#init.clusterId, message) }
    const answer = await this.#client.call(peerId, 'begin', begin, options)
    const { transfer, received } = decodeBegun(answer.payload)
    if (transfer === 0) return
    const window: Promise<unknown>[] = []
    let failure: unknown
    let number = received
    try {
      for await (const body of snapshot.chunks(received, answer.body.slice())) {
        if (failure !== undefined) break
        // A small frame may overtake larger ones, so wait until those have arrived.
        if (body.byteLength < SMALL_PIECE_BYTES) await Promise.all(window.splice(0))
        const payload = encodePieceHeader({ transfer, number, crc32c: crc32c(body) })
        const sent = this.#client.call(
          peerId,
          'piece',
          { payload, body },
          { ...options, timeoutMs: PIECE_TIMEOUT_MS },
        )
        window.push(
          sent.catch((error: unknown) => {
            failure ??= error
          }),
        )
        number++
        if (window.length >= WINDOW) await window.shift()
      }
    } finally {
      await Promise.all(window)
    }
    if (failure !== undefined) throw failure
    const finish = { payload: encodeFinish({ transfer, pieces: number }) }
    await this.#client.call(peerId, 'finish', finish, { ...options, timeoutMs: FINISH_TIMEOUT_MS })
  }

  #onBegin(call: Call): Promise<Reply> {
    return this.#beginning.run(() => this.#begin(call))
  }

  async #begin(call: Call): Promise<Reply> {
    const { hello, message } = decodeBegin(call.payload)
    this.#components.check(call.peer, hello)
    if ((this.#transfer?.message.term ?? 0) > message.term) {
      throw aborted('a leader of a later term is sending another snapshot')
    }
    // A write from the interrupted transfer may still be in progress on the same install.
    await this.#end()
    const receiver = this.#running
    const install = await receiver.beginInstall(message, { signal: call.signal })
    if (install === undefined) {
      await receiver.finishInstall(message, undefined)
      return { payload: encodeBegun({ transfer: 0, received: 0 }) }
    }
    const { received, summary } = install
    const number = ++this.#lastNumber
    const turn = Promise.resolve()
    this.#transfer = { number, hello, message, install, turn, next: received, ended: false }
    return {
      payload: encodeBegun({ transfer: number, received }),
      ...(summary && { body: summary }),
    }
  }

  async #onPiece(call: Call): Promise<Reply> {
    const piece = decodePieceHeader(call.payload)
    const transfer = this.#transferOf(call.peer, piece.transfer)
    if (piece.number !== transfer.next)
      throw aborted(`received piece ${piece.number} instead of ${transfer.next}`)
    transfer.next++
    const bytes = call.body.subarray()
    if (crc32c(bytes) !== piece.crc32c) {
      transfer.ended = true
      throw new DpsError('DATA_LOSS', `checksum mismatch in snapshot piece ${piece.number}`)
    }
    transfer.turn = transfer.turn.then(() => {
      if (transfer.ended) throw aborted('the transfer has ended')
      return transfer.install.write(bytes)
    })
    try {
      await transfer.turn
    } catch (error) {
      transfer.ended = true
      throw error
    }
    return EMPTY_REPLY
  }

  async #onFinish(call: Call): Promise<Reply> {
    const { transfer: number, pieces } = decodeFinish(call.payload)
    const transfer = this.#transferOf(call.peer, number)
    await transfer.turn
    if (pieces !== transfer.next)
      throw aborted(`only ${transfer.next} of ${pieces} pieces were received`)
    this.#transfer = undefined
    await this.#running.finishInstall(transfer.message, transfer.install)
    return EMPTY_REPLY
  }

  get #running(): Receiver {
    if (this.#receiver === undefined) throw new DpsError('UNAVAILABLE', 'this replica is stopping')
    return this.#receiver
  }

  #transferOf(peerId: string, number: number): Transfer {
    const transfer = this.#transfer
    if (transfer === undefined || transfer.ended || transfer.number !== number) {
      throw aborted('the transfer has ended')
    }
    this.#components.check(peerId, transfer.hello)
    return transfer
  }

  /** Cancels the current incoming transfer, and resolves once its pending writes have finished. */
  async #end(): Promise<void> {
    const transfer = this.#transfer
    this.#transfer = undefined
    if (transfer === undefined) return
    transfer.ended = true
    await transfer.turn.catch(() => {})
  }
}

/** Error codes after which the same transfer may be resumed. */
const INTERRUPTIONS = new Set(['UNAVAILABLE', 'DEADLINE_EXCEEDED', 'CANCELLED', 'ABORTED'])

const EMPTY_REPLY: Reply = { payload: new Uint8Array(0) }

function aborted(why: string): DpsError {
  return new DpsError('ABORTED', `raft snapshot: ${why}`)
}
