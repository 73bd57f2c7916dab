/**
 * Manages connections that are reserved for a single protocol. On a shared connection, that
 * protocol's small messages would wait behind bulk data in the socket, in the Noise queue, and at
 * the receiver.
 */
import type { Connection, Stream } from '@libp2p/interface'
import { multiaddr } from '@multiformats/multiaddr'
import { DpsError, raceSignal, toDpsError, withDeadline } from '../../base/index.js'
import { parseMultiaddr, parsePeerId, withoutPeer, withPeer } from '../addresses/multiaddrs.js'
import { openStreamOn } from '../peer-format.js'
import type { DpsLibp2p } from './libp2p.js'

/** A stream on a reserved connection. */
export interface ReservedStream {
  stream: Stream
  /**
   * Aborts the stream and closes its connection, unless other protocols are using it. If the peer
   * is not responding, the connection may be dead, and a new stream on it would fail too.
   */
  cut(reason: DpsError): void
  /**
   * Aborts the peer's other connections that were opened before `thanMs` (milliseconds since the
   * epoch). After a network outage, an old TCP connection may wait as long as the outage lasted
   * before it retransmits, whereas a new connection works immediately.
   */
  abortOlder(thanMs: number, reason: DpsError): void
}

export interface ReservedConnectionsInit {
  connectionsOf(peerId: string): Connection[]
  libp2p(): DpsLibp2p
  /**
   * Establishes a connection using `dial`, or by another route if the peer can't be reached
   * directly.
   */
  routes: {
    connect(
      target: {
        peerId: string
        isReserved?: boolean
        addrs?: readonly string[]
        asksMembers: boolean
      },
      signal: AbortSignal,
      dial: (signal: AbortSignal) => Promise<Connection>,
    ): Promise<Connection>
  }
}

const CLOSE_TIMEOUT_MS = 1000

/**
 * Maximum number of attempts to get a suitable connection. libp2p merges concurrent dials, so a new
 * connection may already be in use for another purpose.
 */
const ATTEMPTS_MAX = 3

/** Names of the errors with which libp2p rejects a stream on a healthy connection. */
const REFUSALS = new Set(['UnsupportedProtocolError', 'TooManyOutboundProtocolStreamsError'])

function isRefusal(error: unknown): boolean {
  return REFUSALS.has(Object(error).name) || toDpsError(error).reason === 'OTHER_FORMAT'
}

/**
 * Keeps reserved connections separate from shared ones, and opens each stream on the right kind.
 */
export class ReservedConnections {
  readonly #init: ReservedConnectionsInit
  readonly #reserved = new WeakSet<Connection>()
  /** Connections on which this node has opened other protocols. */
  readonly #shared = new WeakSet<Connection>()
  /** The running dial for another shared connection, keyed by peer id. */
  readonly #dials = new Map<string, { connection: Promise<Connection>; signal: AbortSignal }>()

  constructor(init: ReservedConnectionsInit) {
    this.#init = init
  }

  /** Checks whether the connection is reserved for a single protocol. */
  has(connection: Connection): boolean {
    return this.#reserved.has(connection)
  }

  /**
   * Marks a connection as reserved.
   *
   * @returns false if other protocols are already using it
   */
  claim(connection: Connection): boolean {
    if (this.#shared.has(connection)) return false
    this.#reserved.add(connection)
    return true
  }

  /**
   * Opens a stream on a connection that is not reserved, connecting first if there is none.
   *
   * A connection that the peer has closed still appears open until this node reads or writes on it.
   * If a connection breaks while the stream is being opened, the next one is therefore tried, and
   * finally a new one.
   */
  async openShared(peerId: string, protocol: string, signal: AbortSignal): Promise<Stream> {
    const { libp2p, routes } = this.#init
    const tried = new Set<Connection>()
    for (let dials = 0; dials < ATTEMPTS_MAX; ) {
      const open = this.#openOf(peerId)
      const free = open.find((each) => !this.#reserved.has(each) && !tried.has(each))
      if (free === undefined) dials++
      const dial = (signal: AbortSignal) =>
        open.length > 0
          ? this.#dialAnother(peerId, signal)
          : libp2p().dial(parsePeerId(peerId), { signal, force: false })
      const connection = free ?? (await routes.connect({ peerId, asksMembers: true }, signal, dial))
      if (this.#reserved.has(connection)) continue
      this.#shared.add(connection)
      tried.add(connection)
      try {
        return await openStreamOn(connection, protocol, { signal })
      } catch (error) {
        const name = error instanceof Error ? error.name : ''
        // The connection's multiplexer has closed, but its status is still open.
        if (name === 'ConnectionClosedError') connection.abort(error as Error)
        else if (free === undefined || signal.aborted || isRefusal(error)) throw error
      }
    }
    throw new DpsError('UNAVAILABLE', `could not get a shared connection to ${peerId}`)
  }

  /**
   * Opens a stream on a reserved connection, dialling a new connection if there is none. `addrs`
   * are tried in addition to the peer's known addresses.
   */
  async openReserved(
    peerId: string,
    protocol: string,
    addrs: readonly string[],
    signal: AbortSignal,
  ): Promise<ReservedStream> {
    for (let attempts = 0; attempts < ATTEMPTS_MAX; attempts++) {
      const own = this.#openOf(peerId).find((connection) => this.#reserved.has(connection))
      const dial = (signal: AbortSignal) => this.#dialAnew(peerId, addrs, signal)
      const target = { peerId, addrs, isReserved: true, asksMembers: true }
      const connection = own ?? (await this.#init.routes.connect(target, signal, dial))
      if (!this.claim(connection)) continue
      const cut = (reason: DpsError, stream?: Stream) => {
        stream?.abort(reason)
        const used = connection.streams.some(
          (other) => other !== stream && other.protocol !== protocol && isDataStream(other),
        )
        if (used) this.#markShared(connection)
        else void hangUp(connection, reason)
      }
      try {
        const stream = await openStreamOn(connection, protocol, { signal })
        return {
          stream,
          cut: (reason) => cut(reason, stream),
          abortOlder: (thanMs, reason) => {
            for (const other of this.#openOf(peerId)) {
              if (other !== connection && other.timeline.open < thanMs) other.abort(reason)
            }
          },
        }
      } catch (error) {
        // If the peer doesn't serve the protocol yet, the connection itself is still good.
        const { name } = error instanceof Error ? error : { name: '' }
        if (name !== 'UnsupportedProtocolError') {
          cut(new DpsError('UNAVAILABLE', 'the stream could not be opened', { cause: error }))
        }
        throw error
      }
    }
    throw new DpsError('UNAVAILABLE', `could not reserve a connection to ${peerId}`)
  }

  /**
   * Dials a peer whose connections are all reserved. Concurrent callers share the dial, because
   * libp2p would open a connection for each of them.
   */
  async #dialAnother(peerId: string, signal: AbortSignal): Promise<Connection> {
    for (let running = this.#dials.get(peerId); running; running = this.#dials.get(peerId)) {
      try {
        return await raceSignal(running.connection, signal)
      } catch (error) {
        // If the caller that started the dial has given up, another one takes over.
        if (signal.aborted || !running.signal.aborted) throw error
      }
    }
    const connection = this.#init
      .libp2p()
      .dial(parsePeerId(peerId), { signal, force: true })
      .finally(() => this.#dials.delete(peerId))
    this.#dials.set(peerId, { connection, signal })
    return connection
  }

  async #dialAnew(peerId: string, addrs: readonly string[], signal: AbortSignal) {
    const libp2p = this.#init.libp2p()
    const peer = parsePeerId(peerId)
    const plain = addrs.map((addr) => withoutPeer(parseMultiaddr(addr)))
    const multiaddrs = plain.map((addr) => multiaddr(withPeer(addr, peerId)))
    // The peer's address may have changed, so the dial also races the addresses known from other
    // sources.
    return await libp2p.dial(multiaddrs.length > 0 ? multiaddrs : peer, { signal, force: true })
  }

  #markShared(connection: Connection): void {
    this.#reserved.delete(connection)
    this.#shared.add(connection)
  }

  /** Returns the open connections to the peer, direct ones first. */
  #openOf(peerId: string): Connection[] {
    const open = this.#init.connectionsOf(peerId).filter(({ status }) => status === 'open')
    return open.sort((a, b) => Number(b.direct) - Number(a.direct))
  }
}

/**
 * Closes a connection gracefully, or aborts it if the peer does not respond in time. In both cases,
 * it counts as closed as soon as this is called.
 */
export async function hangUp(connection: Connection, reason: DpsError): Promise<void> {
  try {
    await withDeadline(CLOSE_TIMEOUT_MS, 'the connection', (signal) => connection.close({ signal }))
  } catch {
    connection.abort(reason)
  }
}

/**
 * Checks whether the stream carries application data. libp2p's own protocols and the DHT don't
 * count, because they only send a few bytes occasionally.
 */
export function isDataStream({ protocol }: Stream): boolean {
  return protocol.startsWith('/dps/') && !protocol.startsWith('/dps/kad')
}
