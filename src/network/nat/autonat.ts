/**
 * The client and server of libp2p's AutoNAT protocol, in which a node asks a peer to dial it back
 * to learn whether it is reachable through its router. See
 * docs/internals/network.md#finding-the-public-address.
 */
import type { Connection, Stream } from '@libp2p/interface'
import { lpStream } from '@libp2p/utils'
import { type Multiaddr, multiaddr } from '@multiformats/multiaddr'
import { type Clock, Deadline, toDpsError } from '../../base/index.js'
import { Guest } from '../host/guest.js'
import type { DpsLibp2p } from '../host/libp2p.js'
import { InboundLimiter } from '../host/limits.js'
import { PEER_ADDRS_MAX } from '../workarounds/peer-store.js'
import {
  DIAL_STATUS,
  type DialResult,
  decodeDialRequest,
  decodeDialResult,
  encodeDialRequest,
  encodeDialResult,
  MESSAGE_LIMIT,
} from './codec.js'
import { publicIpOf, tcpPortOf } from './ip.js'

export const AUTONAT_PROTOCOL = '/libp2p/autonat/1.0.0'

/**
 * Timeout for dialling back. Routers silently drop unsolicited packets, so a timeout is the only
 * sign that a port is closed.
 */
const DIAL_TIMEOUT_MS = 5000
const REQUEST_TIMEOUT_MS = 15_000
/** Maximum number of ports tried for one request. */
const PORTS_MAX = 3
/** Maximum number of requests that a node handles concurrently. Additional requests are refused. */
const RUNNING_MAX = 4
/** Rate limit for requests from one IP address. */
const RATE = { perSecond: 0.2, burst: 6 }

/** Asks the peer on this connection to dial this node back, and returns the outcome. */
export async function askForDial(
  libp2p: DpsLibp2p,
  connection: Connection,
  stop: AbortSignal,
): Promise<DialResult> {
  const addrs = libp2p.getMultiaddrs().filter(tcpPortOf).slice(0, PEER_ADDRS_MAX)
  const deadline = new Deadline(REQUEST_TIMEOUT_MS, { signal: stop })
  const { signal } = deadline
  let stream: Stream | undefined
  try {
    stream = await connection.newStream(AUTONAT_PROTOCOL, { signal })
    const messages = lpStream(stream, MESSAGE_LIMIT)
    await messages.write(encodeDialRequest(libp2p.peerId, addrs), { signal })
    const result = decodeDialResult(await messages.read({ signal }))
    await stream.close({ signal })
    return result
  } catch (error) {
    stream?.abort(toDpsError(error))
    throw error
  } finally {
    deadline.clear()
  }
}

export interface AutoNatServerComponents {
  libp2p: DpsLibp2p
  /** Checks whether this node is allowed to connect to the peer. */
  mayDial(peerId: string): boolean
  clock: Clock
  stopping: AbortSignal
}

/**
 * Dials peers back on request. It takes only the ports from a request and dials the public address
 * that the request came from, so an attacker can't direct this node at a third party.
 */
export class AutoNatServer {
  readonly #parts: AutoNatServerComponents
  readonly #limiter: InboundLimiter
  #running = 0

  constructor(parts: AutoNatServerComponents) {
    this.#parts = parts
    this.#limiter = new InboundLimiter(parts.clock, RATE)
  }

  /** Starts serving the AutoNAT protocol. */
  async serve(): Promise<void> {
    const limits = { maxInboundStreams: 2, maxOutboundStreams: 2 }
    await this.#parts.libp2p.handle(AUTONAT_PROTOCOL, (...args) => this.#answer(...args), limits)
  }

  async #answer(stream: Stream, connection: Connection): Promise<void> {
    const deadline = new Deadline(REQUEST_TIMEOUT_MS, { signal: this.#parts.stopping })
    const { signal } = deadline
    try {
      const messages = lpStream(stream, MESSAGE_LIMIT)
      const addrs = decodeDialRequest(await messages.read({ signal }))
      const result = await this.#dialBack(connection, addrs, signal)
      await messages.write(encodeDialResult(result), { signal })
      await stream.close({ signal })
    } catch (error) {
      stream.abort(toDpsError(error))
    } finally {
      deadline.clear()
    }
  }

  async #dialBack(
    connection: Connection,
    addrs: readonly Multiaddr[],
    stop: AbortSignal,
  ): Promise<DialResult> {
    const { libp2p, mayDial } = this.#parts
    const peerId = connection.remotePeer.toString()
    const ip = connection.direct ? publicIpOf(connection.remoteAddr) : undefined
    const ports = [...new Set(addrs.map(tcpPortOf).filter(Boolean))].slice(0, PORTS_MAX)
    const refused = { status: DIAL_STATUS.refused }
    if (ip === undefined || ports.length === 0 || !mayDial(peerId)) return refused
    // A dial within the same machine or home network does not show whether the peer is reachable
    // from the internet.
    if (libp2p.getMultiaddrs().some((own) => publicIpOf(own) === ip)) return refused
    if (this.#running >= RUNNING_MAX || !this.#limiter.admit(ip)) return refused

    const family = ip.includes(':') ? 'ip6' : 'ip4'
    const targets = ports.map((port) => multiaddr(`/${family}/${ip}/tcp/${port}`))
    const deadline = new Deadline(DIAL_TIMEOUT_MS, { signal: stop })
    const { signal } = deadline
    this.#running++
    // Dial as a guest with a different peer id, so that no other part of either node starts using
    // the connection.
    const dials = targets.map(async (addr) => {
      const guest = await Guest.connect(`${addr}/p2p/${peerId}`, { signal })
      await guest.close()
      return addr
    })
    void Promise.allSettled(dials).then(() => {
      this.#running--
      deadline.clear()
    })
    try {
      return { status: DIAL_STATUS.ok, addr: await Promise.any(dials) }
    } catch {
      stop.throwIfAborted()
      return { status: DIAL_STATUS.failed, addr: targets[0]! }
    }
  }
}
