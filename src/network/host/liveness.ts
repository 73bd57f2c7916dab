/**
 * Closes dead connections. When a peer changes its address or loses power, no packet reports it, and TCP retransmits
 * for a quarter of an hour.
 *
 * A connection is alive as long as any bytes arrive on it. Whether a ping is answered in time doesn't matter, because
 * on a slow link it waits behind megabytes of data. Each side makes sure that the other receives something by sending
 * a heartbeat, which is a yamux ping, when either direction has been quiet. So the sender of a slow transfer hears the
 * receiver's heartbeats, and the receiver hears the data.
 */
import type { Socket } from 'node:net'
import type { Connection } from '@libp2p/interface'
import type { AbstractMultiaddrConnection } from '@libp2p/utils'
import { DpsError } from '../../base/index.js'
import type { InterfaceAddress } from './interfaces.js'

/**
 * Time between two calls of {@link Liveness.check}. Silence is counted in checks and not in milliseconds, so a process
 * that was busy or suspended first reads what has arrived meanwhile.
 */
export const LIVENESS_CHECK_MS = 4000
/** A heartbeat is sent after this many checks without traffic in one direction. */
const HEARTBEAT_CHECKS = 2
/** A connection is closed after this many checks without a received byte: 20 to 24 s, and 12 s after the heartbeat. */
const DEAD_CHECKS = 5
/**
 * The same (five minutes) for a peer that sends no heartbeats, such as version 0.2.0, while it may still be reading
 * a backlog. It stays silent until our ping has come through the backlog.
 */
const BACKLOG_DEAD_CHECKS = 75
/** Fewer unconfirmed bytes than this don't delay a ping for long, even on a slow link. */
const BACKLOG_BYTES = 32 * 1024
/**
 * Tells heartbeats from yamux's own pings, which count up from 0, and from those of `SendWindow`, which have the next
 * id. Every version echoes any id.
 */
const HEARTBEAT_ID = 0x7fff_fffe
/** The flag of a yamux ping that asks for a response. */
const SYN = 1

/** The private members of libp2p's connection and of its yamux muxer that are used here. */
interface ConnectionInternals {
  maConn: AbstractMultiaddrConnection & { socket?: Socket }
  muxer?: {
    sendPing?(id: number): void
    handlePing(header: { flag: number; length: number }): void
  }
}

/** Watches the connections of one libp2p instance. Its owner calls {@link check} every {@link LIVENESS_CHECK_MS}. */
export class Liveness {
  readonly #watches = new Map<Connection, ConnectionWatch>()

  /** Starts watching a new connection, until it closes. QUIC connections are left to QUIC's own idle timeout. */
  watch(connection: Connection): void {
    const internals = connection as unknown as ConnectionInternals
    if (internals.muxer?.sendPing === undefined || connection.status !== 'open') return
    this.#watches.set(connection, new ConnectionWatch(internals))
    connection.addEventListener('close', () => this.#watches.delete(connection), { once: true })
  }

  /** Bytes received on an open connection. Counted before decryption, so it also grows while a large frame is arriving. */
  receivedBytes(connection: Connection): number {
    return this.#watches.get(connection)?.receivedBytes ?? 0
  }

  /**
   * Sends the heartbeats that are due, and aborts the connections that are dead.
   *
   * @param interfaces the machine's current addresses
   * @returns the aborted connections, each with the reason
   */
  check(interfaces: readonly InterfaceAddress[]): { connection: Connection; reason: string }[] {
    const own = new Set(interfaces.map(({ address }) => address))
    const dead = []
    for (const [connection, watch] of this.#watches) {
      const reason = watch.check(own)
      // A relayed connection can wait behind other traffic of the relay. It ends when one of its two hops does.
      if (reason === undefined || !connection.direct) continue
      connection.abort(new DpsError('UNAVAILABLE', reason))
      dead.push({ connection, reason })
    }
    return dead
  }
}

class ConnectionWatch {
  receivedBytes = 0
  readonly #muxer: NonNullable<ConnectionInternals['muxer']>
  readonly #localAddress: string
  /** Some local addresses, such as 127.0.0.2, work without ever being listed. */
  #wasAddressListed = false
  #sentBytes = 0
  /** Checks since bytes were last received, and last sent. -1 if that was after the last check. */
  #silentChecks = -1
  #idleChecks = -1
  #peerSendsHeartbeats = false
  #unansweredHeartbeats = 0
  /** `#sentBytes` at the latest heartbeat, and at the latest one that was answered. */
  #sentBytesAtHeartbeat = 0
  #confirmedBytes = 0

  constructor({ maConn, muxer }: ConnectionInternals) {
    this.#muxer = muxer!
    this.#localAddress = maConn.socket?.localAddress?.split('%')[0] ?? ''
    const onData = maConn.onData.bind(maConn)
    const sendData = maConn.sendData.bind(maConn)
    const handlePing = this.#muxer.handlePing.bind(muxer)
    maConn.onData = (data) => {
      this.receivedBytes += data.byteLength
      this.#silentChecks = -1
      onData(data)
    }
    maConn.sendData = (data) => {
      this.#sentBytes += data.byteLength
      this.#idleChecks = -1
      return sendData(data)
    }
    // Yamux itself allows only one ping at a time, and treats other responses as protocol errors.
    this.#muxer.handlePing = (header) => {
      if (header.length !== HEARTBEAT_ID) return handlePing(header)
      if (header.flag === SYN) {
        this.#peerSendsHeartbeats = true
        handlePing(header)
      } else if (--this.#unansweredHeartbeats === 0) {
        this.#confirmedBytes = this.#sentBytesAtHeartbeat
      }
    }
    // The first heartbeat tells the peer that this side sends them.
    this.#sendHeartbeat()
  }

  /** Sends a heartbeat if one is due. @returns why the connection is dead, or undefined if it may be alive */
  check(ownAddresses: ReadonlySet<string>): string | undefined {
    const silent = ++this.#silentChecks
    const idle = ++this.#idleChecks
    const isListed = ownAddresses.has(this.#localAddress)
    this.#wasAddressListed ||= isListed
    // Waits for some silence, because an address also disappears while a cable is loose for a moment.
    if (this.#wasAddressListed && !isListed && silent >= HEARTBEAT_CHECKS) {
      return `this machine no longer has the address ${this.#localAddress}`
    }
    const mayHaveBacklog =
      !this.#peerSendsHeartbeats && this.#sentBytes - this.#confirmedBytes > BACKLOG_BYTES
    // Only the response to a heartbeat can show that the backlog is gone.
    const mustConfirm = mayHaveBacklog && this.#unansweredHeartbeats === 0
    if (silent === HEARTBEAT_CHECKS || idle >= HEARTBEAT_CHECKS || mustConfirm)
      this.#sendHeartbeat()
    if (silent < (mayHaveBacklog ? BACKLOG_DEAD_CHECKS : DEAD_CHECKS)) return undefined
    return `the peer has sent nothing for ${(silent * LIVENESS_CHECK_MS) / 1000} s`
  }

  #sendHeartbeat(): void {
    this.#unansweredHeartbeats++
    this.#sentBytesAtHeartbeat = this.#sentBytes
    try {
      this.#muxer.sendPing?.(HEARTBEAT_ID)
    } catch {
      // The connection is closing. If that hangs, its silence ends it.
    }
  }
}
