/**
 * Both sides of libp2p's AutoNAT: a node asks a peer to connect to it, and so learns whether its
 * router lets others in. See docs/decisions/0059-cloud-nodes-find-their-public-address.md.
 */
import type { Connection, Stream } from '@libp2p/interface'
import { lpStream } from '@libp2p/utils'
import { type Multiaddr, multiaddr } from '@multiformats/multiaddr'
import { type Clock, toDpsError } from '../../base/index.js'
import { Guest } from '../host/guest.js'
import type { DpsLibp2p } from '../host/libp2p.js'
import { InboundLimiter } from '../host/limits.js'
import { PEER_ADDRS_MAX } from '../host/peer-store.js'
import { boundedSignal } from '../host/signal.js'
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

/** A router drops the packets of strangers, so only this timeout tells that a port is closed. */
const DIAL_TIMEOUT_MS = 5000
const REQUEST_TIMEOUT_MS = 15_000
/** Ports that are tried for one request. */
const PORTS_MAX = 3
/** Requests that a node works on at the same time. It refuses further ones. */
const RUNNING_MAX = 4
/** Requests from one IP address. */
const RATE = { perSecond: 0.2, burst: 6 }

/** Asks the peer of the connection to dial this node. */
export async function askForDial(
  libp2p: DpsLibp2p,
  connection: Connection,
  stop: AbortSignal,
): Promise<DialResult> {
  const addrs = libp2p.getMultiaddrs().filter(tcpPortOf).slice(0, PEER_ADDRS_MAX)
  const { signal, done } = boundedSignal(REQUEST_TIMEOUT_MS, stop)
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
    done()
  }
}

export interface AutoNatServerComponents {
  libp2p: DpsLibp2p
  /** Whether this node may connect to the peer. */
  mayDial(peerId: string): boolean
  clock: Clock
  stopping: AbortSignal
}

/**
 * Dials peers that ask for it. Takes only the ports from a request, and dials the public address
 * from which the request came. So nobody can direct this node at a third machine.
 */
export class AutoNatServer {
  readonly #parts: AutoNatServerComponents
  readonly #limiter: InboundLimiter
  #running = 0

  constructor(parts: AutoNatServerComponents) {
    this.#parts = parts
    this.#limiter = new InboundLimiter(parts.clock, RATE)
  }

  /** Registers the protocol. */
  async serve(): Promise<void> {
    const limits = { maxInboundStreams: 2, maxOutboundStreams: 2 }
    await this.#parts.libp2p.handle(AUTONAT_PROTOCOL, (...args) => this.#answer(...args), limits)
  }

  async #answer(stream: Stream, connection: Connection): Promise<void> {
    const { signal, done } = boundedSignal(REQUEST_TIMEOUT_MS, this.#parts.stopping)
    try {
      const messages = lpStream(stream, MESSAGE_LIMIT)
      const addrs = decodeDialRequest(await messages.read({ signal }))
      const result = await this.#dialBack(connection, addrs, signal)
      await messages.write(encodeDialResult(result), { signal })
      await stream.close({ signal })
    } catch (error) {
      stream.abort(toDpsError(error))
    } finally {
      done()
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
    // A dial within this machine or this home says nothing about the internet.
    if (libp2p.getMultiaddrs().some((own) => publicIpOf(own) === ip)) return refused
    if (this.#running >= RUNNING_MAX || !this.#limiter.admit(ip)) return refused

    const family = ip.includes(':') ? 'ip6' : 'ip4'
    const targets = ports.map((port) => multiaddr(`/${family}/${ip}/tcp/${port}`))
    const { signal, done } = boundedSignal(DIAL_TIMEOUT_MS, stop)
    this.#running++
    // A guest has another peer id, so no other part of the two nodes begins to use its connection.
    const dials = targets.map(async (addr) => {
      const guest = await Guest.connect(`${addr}/p2p/${peerId}`, { signal })
      await guest.close()
      return addr
    })
    void Promise.allSettled(dials).then(() => {
      this.#running--
      done()
    })
    try {
      return { status: DIAL_STATUS.ok, addr: await Promise.any(dials) }
    } catch {
      stop.throwIfAborted()
      return { status: DIAL_STATUS.failed, addr: targets[0]! }
    }
  }
}
