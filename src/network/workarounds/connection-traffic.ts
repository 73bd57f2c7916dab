/**
 * Exposes the raw traffic and the pings of a yamux connection, which `Liveness` needs. libp2p counts
 * bytes only after decryption, and its public `ping` allows only one ping at a time.
 */
import type { Connection } from '@libp2p/interface'
import type { AbstractMultiaddrConnection } from '@libp2p/utils'
import { internalsOf, socketOf } from './internals.js'

const YAMUX_PROTOCOL = '/yamux/1.0.0'
/** The yamux flag that marks a ping as a request rather than a response. */
const SYN = 1

type RawConnection = Pick<AbstractMultiaddrConnection, 'onData' | 'sendData'>

interface PingingMuxer {
  sendPing(id: number): void
  handlePing(header: { flag: number; length: number }): void
}

export interface TrafficListener {
  onReceived(bytes: number): void
  onSent(bytes: number): void
  /** Called for each ping and each response that has the watched id. */
  onPing(kind: 'request' | 'response'): void
}

export interface WatchedTraffic {
  /** The local IP address without its zone. Empty for a relayed connection. */
  localAddress: string
  /** Sends a ping with the watched id. Throws if the connection is closing. */
  sendPing(): void
}

/** Checks whether a connection uses yamux, as all but QUIC connections do. */
export function usesYamux(connection: Connection): boolean {
  return connection.multiplexer === YAMUX_PROTOCOL
}

/** Reports the traffic of a yamux connection, and its pings with the id `pingId`, to `listener`. */
export function watchTraffic(
  connection: Connection,
  pingId: number,
  listener: TrafficListener,
): WatchedTraffic {
  const parts = internalsOf<{ maConn: AbstractMultiaddrConnection; muxer: object }>(
    connection,
    'a connection',
    { maConn: 'object', muxer: 'object' },
  )
  const raw = internalsOf<RawConnection>(parts.maConn, 'a raw connection', {
    onData: 'function',
    sendData: 'function',
  })
  const muxer = internalsOf<PingingMuxer>(parts.muxer, 'yamux', {
    sendPing: 'function',
    handlePing: 'function',
  })
  const onData = raw.onData.bind(raw)
  raw.onData = (data) => {
    listener.onReceived(data.byteLength)
    onData(data)
  }
  const sendData = raw.sendData.bind(raw)
  raw.sendData = (data) => {
    listener.onSent(data.byteLength)
    return sendData(data)
  }
  const handlePing = muxer.handlePing.bind(muxer)
  muxer.handlePing = (header) => {
    const isRequest = header.flag === SYN
    if (header.length === pingId) listener.onPing(isRequest ? 'request' : 'response')
    // yamux treats a response to a ping that it didn't send as a protocol error.
    if (header.length !== pingId || isRequest) handlePing(header)
  }
  return {
    localAddress: socketOf(parts.maConn)?.localAddress?.split('%')[0] ?? '',
    sendPing: () => muxer.sendPing(pingId),
  }
}
