/**
 * Detects and closes dead connections. When a peer changes its address or loses power, no packet
 * reports it, and TCP keeps retransmitting for a quarter of an hour.
 *
 * A connection counts as alive as long as any bytes arrive on it. Ping timeouts are not used,
 * because on a slow link a ping waits behind megabytes of data. Instead, each side makes sure that
 * the other receives something by sending a heartbeat (a yamux ping) whenever either direction has
 * been idle. During a slow transfer, the sender therefore receives the receiver's heartbeats, and
 * the receiver receives the data.
 */
import type { Connection } from '@libp2p/interface'
import { DpsError } from '../../base/index.js'
import type { InterfaceAddress } from '../addresses/interfaces.js'
import { usesYamux, type WatchedTraffic, watchTraffic } from '../workarounds/connection-traffic.js'

/**
 * Interval between calls to {@link Liveness.check}. Idle time is counted in checks rather than
 * milliseconds, so that a process that was busy or suspended first gets to read the data that
 * arrived in the meantime.
 */
export const LIVENESS_CHECK_MS = 4000
/** Number of checks without traffic in one direction after which a heartbeat is sent. */
const HEARTBEAT_CHECKS = 2
/**
 * Number of checks without incoming data after which a connection is closed. This amounts to 20 to
 * 24 s in total, or 12 s after the heartbeat is sent.
 */
const DEAD_CHECKS = 5
/**
 * Replaces `DEAD_CHECKS` for a peer that sends no heartbeats (such as go-libp2p) and may still be
 * reading a backlog. It amounts to five minutes, because that peer sends nothing until our ping has
 * made it through the backlog.
 */
const BACKLOG_DEAD_CHECKS = 75
/**
 * Number of unacknowledged bytes above which the peer may have a backlog. A smaller amount does not
 * delay a ping for long, even on a slow link.
 */
const BACKLOG_BYTES = 32 * 1024
/**
 * The ping id of heartbeats. It distinguishes them from yamux's own pings, which count up from 0,
 * and from those of `SendWindow`, which use the next higher id. Every version echoes any id.
 */
const HEARTBEAT_ID = 0x7fff_fffe

/**
 * Monitors the connections of one libp2p instance and aborts dead ones. The owner must call
 * {@link check} every {@link LIVENESS_CHECK_MS}.
 */
export class Liveness {
  readonly #watches = new Map<Connection, ConnectionWatch>()

  /**
   * Monitors a new connection until it closes. QUIC connections are ignored, because QUIC has its
   * own idle timeout.
   */
  watch(connection: Connection): void {
    if (!usesYamux(connection) || connection.status !== 'open') return
    this.#watches.set(connection, new ConnectionWatch(connection))
    connection.addEventListener('close', () => this.#watches.delete(connection), { once: true })
  }

  /**
   * Returns the number of bytes received on an open connection. They are counted before decryption,
   * so the count also grows while a large frame is still arriving.
   */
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
      // Relayed connections are not aborted, because they can be delayed by the relay's other
      // traffic. They close when one of their two hops does.
      if (reason === undefined || !connection.direct) continue
      connection.abort(new DpsError('UNAVAILABLE', reason))
      dead.push({ connection, reason })
    }
    return dead
  }
}

class ConnectionWatch {
  receivedBytes = 0
  readonly #traffic: WatchedTraffic
  /**
   * Whether the local address has ever appeared in the interface list. Some local addresses, such
   * as 127.0.0.2, work without being listed.
   */
  #wasAddressListed = false
  #sentBytes = 0
  /**
   * Number of checks since data was last received. `#idleChecks` is the same for sent data. The
   * value is -1 if there was traffic after the most recent check.
   */
  #silentChecks = -1
  #idleChecks = -1
  #peerSendsHeartbeats = false
  #unansweredHeartbeats = 0
  /**
   * The value of `#sentBytes` when the last heartbeat was sent. `#confirmedBytes` is its value at
   * the last acknowledged heartbeat.
   */
  #sentBytesAtHeartbeat = 0
  #confirmedBytes = 0

  constructor(connection: Connection) {
    this.#traffic = watchTraffic(connection, HEARTBEAT_ID, {
      onReceived: (bytes) => {
        this.receivedBytes += bytes
        this.#silentChecks = -1
      },
      onSent: (bytes) => {
        this.#sentBytes += bytes
        this.#idleChecks = -1
      },
      onPing: (kind) => {
        if (kind === 'request') this.#peerSendsHeartbeats = true
        else if (--this.#unansweredHeartbeats === 0) {
          this.#confirmedBytes = this.#sentBytesAtHeartbeat
        }
      },
    })
    // The first heartbeat tells the peer that this side sends them.
    this.#sendHeartbeat()
  }

  /**
   * Sends a heartbeat if one is due, and checks whether the connection is dead.
   *
   * @returns the reason why the connection is dead, or undefined if it may be alive
   */
  check(ownAddresses: ReadonlySet<string>): string | undefined {
    const silent = ++this.#silentChecks
    const idle = ++this.#idleChecks
    const isListed = ownAddresses.has(this.#traffic.localAddress)
    this.#wasAddressListed ||= isListed
    // Also require some idle time, because an address disappears briefly when a cable is loose.
    if (this.#wasAddressListed && !isListed && silent >= HEARTBEAT_CHECKS) {
      return `this machine no longer has the address ${this.#traffic.localAddress}`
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
      this.#traffic.sendPing()
    } catch {
      // The connection is already closing. If that hangs, the idle timeout aborts it.
    }
  }
}
