/**
 * Replaces each relayed connection with a direct one as soon as possible. The nodes at both ends
 * run this code until the relayed connection is closed.
 */
import type { Connection } from '@libp2p/interface'
import { childController, DpsError, delay } from '../../base/index.js'
import type { Log } from '../../observability/index.js'
import { BETTER_ROUTE_EVENT } from '../calls/types.js'
import type { BackgroundWork } from '../host/background.js'
import type { DpsLibp2p } from '../host/libp2p.js'
import { dial } from '../host/reach.js'
import { hangUp, isDataStream, type ReservedConnections } from '../host/reserved.js'
import { type HolePuncher, PUNCH_PROTOCOL } from './hole-punch.js'

/** Interval between checks of a relayed connection. */
const CHECK_INTERVAL_MS = 250
/** Initial delay after a failed attempt. It doubles with each failure, up to `RETRY_MAX_MS`. */
const RETRY_MIN_MS = 1000
const RETRY_MAX_MS = 5 * 60_000

export interface DirectRoutesComponents {
  libp2p: DpsLibp2p
  reserved: Pick<ReservedConnections, 'has' | 'claim'>
  puncher: HolePuncher
  /** Checks whether this node should look for a direct route to a connected peer. */
  isDialable(peerId: string): boolean
  background: BackgroundWork
  stopping: AbortSignal
  dialTimeoutMs: number
  log: Log
}

/**
 * Upgrades relayed connections to direct ones by hole punching or redialling, and then
 * closes the relayed connections.
 */
export class DirectRoutes {
  readonly #parts: DirectRoutesComponents
  readonly #puncher: HolePuncher

  constructor(parts: DirectRoutesComponents) {
    this.#parts = parts
    this.#puncher = parts.puncher
  }

  /** Starts serving the hole punching protocol and watching for new relayed connections. */
  async serve(): Promise<void> {
    const { libp2p, background, stopping } = this.#parts
    libp2p.addEventListener('peer:identify', ({ detail }) => this.#puncher.identified(detail))
    libp2p.addEventListener('connection:open', ({ detail }) => {
      if (!detail.direct) background.run(this.#replace(detail))
    })
    await libp2p.handle(
      PUNCH_PROTOCOL,
      async (stream, existing) => {
        await this.#adopt(existing, this.#puncher.answer(stream, existing, stopping))
      },
      { maxInboundStreams: 2, maxOutboundStreams: 2 },
    )
  }

  async #replace(relayed: Connection): Promise<void> {
    const life = childController(this.#parts.stopping)
    const { signal } = life
    relayed.addEventListener('close', () => life.abort(), { once: true })
    const peerId = relayed.remotePeer.toString()
    let retryMs = RETRY_MIN_MS
    let nextAttemptMs = 0
    try {
      while (relayed.status === 'open') {
        // Wait before the first attempt too, so that the peer has time to show whether the
        // connection is for Raft.
        await delay(CHECK_INTERVAL_MS, { signal })
        if (this.#hasReplacement(relayed)) {
          await this.#retire(relayed)
        } else if (performance.now() >= nextAttemptMs && this.#parts.isDialable(peerId)) {
          await this.#attempt(relayed, signal)
          nextAttemptMs = performance.now() + retryMs
          retryMs = Math.min(2 * retryMs, RETRY_MAX_MS)
        }
      }
    } catch (error) {
      if (!signal.aborted) throw error
    } finally {
      life.dispose()
    }
  }

  async #attempt(relayed: Connection, signal: AbortSignal): Promise<void> {
    const { libp2p, dialTimeoutMs: timeoutMs } = this.#parts
    // The protocol specifies that the peer with the inbound connection initiates.
    if (relayed.direction === 'inbound') {
      if (await this.#adopt(relayed, this.#puncher.begin(relayed, signal))) return
    }
    // Try a normal dial, because the peer may have been only briefly slow or offline, or may have a
    // new address.
    const { remotePeer } = relayed
    const connect = (signal: AbortSignal) => libp2p.dial(remotePeer, { signal, force: true })
    await this.#adopt(relayed, dial(connect, remotePeer.toString(), { signal, timeoutMs }))
  }

  /**
   * Waits for a new direct connection, and reserves it if the relayed connection that it replaces
   * is reserved.
   *
   * @returns false if the direct connection could not be established
   */
  async #adopt(existing: Connection, connecting: Promise<Connection>): Promise<boolean> {
    const { reserved, log } = this.#parts
    const peer = existing.remotePeer.toString()
    try {
      const direct = await connecting
      if (!existing.direct && reserved.has(existing)) reserved.claim(direct)
      log.debug({ peer }, 'connected directly to a peer')
      return true
    } catch (err) {
      log.debug({ peer, err }, 'could not connect directly to a peer')
      return false
    }
  }

  /**
   * Checks whether a direct connection of the same kind can replace the relayed one. Older direct
   * connections don't count, because they may be dead, which could be why the relay was needed.
   */
  #hasReplacement(relayed: Connection): boolean {
    const { libp2p, reserved } = this.#parts
    return libp2p
      .getConnections(relayed.remotePeer)
      .filter(({ direct, status }) => direct && status === 'open')
      .filter(({ timeline }) => timeline.open >= relayed.timeline.open)
      .some((direct) => reserved.has(direct) === reserved.has(relayed))
  }

  /**
   * Closes a relayed connection. If calls are still using it, asks their streams to switch to the
   * direct connection instead. Raft's connection is always closed immediately, because Raft resends
   * lost messages.
   */
  async #retire(relayed: Connection): Promise<void> {
    // A stream has no protocol while it is being opened.
    const used = relayed.streams.filter((stream) => stream.protocol === '' || isDataStream(stream))
    if (used.length === 0 || this.#parts.reserved.has(relayed)) {
      await hangUp(relayed, new DpsError('UNAVAILABLE', 'replaced by a direct connection'))
    } else {
      for (const stream of used) stream.dispatchEvent(new Event(BETTER_ROUTE_EVENT))
    }
  }
}
