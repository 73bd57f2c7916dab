/**
 * Replaces each relayed connection by a direct one as soon as possible. Both members run this code
 * for the connection, until it is closed.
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

/** Time between two looks at a relayed connection. */
const LOOK_MS = 250
/** The pause after a failed attempt doubles from the first value to the second. */
const RETRY_MIN_MS = 1000
const RETRY_MAX_MS = 5 * 60_000

export interface DirectRoutesComponents {
  libp2p: DpsLibp2p
  reserved: Pick<ReservedConnections, 'has' | 'claim'>
  puncher: HolePuncher
  members: { isMember(peerId: string): boolean }
  background: BackgroundWork
  stopping: AbortSignal
  dialTimeoutMs: number
  log: Log
}

export class DirectRoutes {
  readonly #parts: DirectRoutesComponents
  readonly #puncher: HolePuncher

  constructor(parts: DirectRoutesComponents) {
    this.#parts = parts
    this.#puncher = parts.puncher
  }

  /** Registers the protocol, and watches new connections from now on. */
  async serve(): Promise<void> {
    const { libp2p, background, stopping, members } = this.#parts
    libp2p.addEventListener('peer:identify', ({ detail }) => this.#puncher.identified(detail))
    libp2p.addEventListener('connection:open', ({ detail }) => {
      // A device listens nowhere, and looks for a better route by itself.
      const isMember = members.isMember(detail.remotePeer.toString())
      if (!detail.direct && isMember) background.run(this.#replace(detail))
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
    let retryMs = RETRY_MIN_MS
    let nextAttemptMs = 0
    try {
      while (relayed.status === 'open') {
        // Also before the first attempt: by then the peer has shown whether the connection is for Raft.
        await delay(LOOK_MS, { signal })
        if (this.#hasReplacement(relayed)) {
          await this.#retire(relayed)
        } else if (performance.now() >= nextAttemptMs) {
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
    // The protocol says which of the two members begins.
    if (relayed.direction === 'inbound') {
      if (await this.#adopt(relayed, this.#puncher.begin(relayed, signal))) return
    }
    // The peer may have been slow or cut off only for a moment, or it has a new address.
    const { remotePeer } = relayed
    const options = { signal, timeoutMs, force: true }
    await this.#adopt(relayed, dial(libp2p, remotePeer, remotePeer.toString(), options))
  }

  /** Gives a new direct connection the purpose of the relayed one that it replaces. @returns false if there is none */
  async #adopt(existing: Connection, connecting: Promise<Connection>): Promise<boolean> {
    const { reserved, log } = this.#parts
    const peer = existing.remotePeer.toString()
    try {
      const direct = await connecting
      if (!existing.direct && reserved.has(existing)) reserved.claim(direct)
      log.debug({ peer }, 'connected directly to a member')
      return true
    } catch (err) {
      log.debug({ peer, err }, 'could not connect directly to a member')
      return false
    }
  }

  /** Older direct connections don't count. They may be dead, and so be the reason for the relay. */
  #hasReplacement(relayed: Connection): boolean {
    const { libp2p, reserved } = this.#parts
    return libp2p
      .getConnections(relayed.remotePeer)
      .filter(({ direct, status }) => direct && status === 'open')
      .filter(({ timeline }) => timeline.open >= relayed.timeline.open)
      .some((direct) => reserved.has(direct) === reserved.has(relayed))
  }

  /**
   * Closes the connection unless calls still use it. Raft's connection is closed at once, because
   * Raft repeats lost messages.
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
