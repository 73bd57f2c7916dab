/**
 * Chooses between a direct connection to a peer and one that is relayed through another cluster
 * member.
 */
import type { Connection } from '@libp2p/interface'
import { childController } from '../base/index.js'
import type { HolePuncher } from './nat/hole-punch.js'
import type { MemberRelay } from './relay/relay.js'

/**
 * Head start that a direct dial gets before a relay is also tried. Routers silently drop
 * unsolicited packets, so only the lack of a response shows that a member is unreachable.
 */
const DIRECT_FIRST_MS = 500

/** Connects to a peer by racing a direct dial against a relay and hole punching. */
export class PeerRoutes {
  readonly #relay: Pick<MemberRelay, 'hasRelayFor' | 'dial'>
  readonly #puncher: Pick<HolePuncher, 'punchedTo' | 'begin'>
  /** Members whose most recent connection needed a relay. */
  readonly #relayed = new Set<string>()

  constructor(
    relay: Pick<MemberRelay, 'hasRelayFor' | 'dial'>,
    puncher: Pick<HolePuncher, 'punchedTo' | 'begin'>,
  ) {
    this.#relay = relay
    this.#puncher = puncher
  }

  /**
   * Connects to a peer directly with `dial`, and also through a relay if that takes too long. If a
   * hole-punched connection to the peer is already open, it is also used to coordinate another hole
   * punch, because the relay may be gone. Returns the first connection that succeeds.
   * @param isReserved whether the connection is reserved for Raft messages
   */
  async connect(
    peerId: string,
    isReserved: boolean,
    signal: AbortSignal,
    dial: (signal: AbortSignal) => Promise<Connection>,
  ): Promise<Connection> {
    const punched = this.#puncher.punchedTo(peerId)
    if (punched === undefined && !this.#relay.hasRelayFor(peerId)) return dial(signal)
    const attempt = childController(signal)
    const direct = dial(attempt.signal)
    const waitMs = this.#relayed.has(peerId) ? 0 : DIRECT_FIRST_MS
    const relayed = async () => {
      await new Promise<void>((resolve) => {
        setTimeout(resolve, waitMs)
        direct.catch(() => resolve())
      })
      attempt.signal.throwIfAborted()
      return this.#relay.dial(peerId, isReserved, attempt.signal)
    }
    const punching = punched === undefined ? [] : [this.#puncher.begin(punched, attempt.signal)]
    try {
      const connection = await Promise.any([direct, relayed(), ...punching])
      if (connection.direct) this.#relayed.delete(peerId)
      else this.#relayed.add(peerId)
      return connection
    } catch (error) {
      // Report the error of the direct dial, which is the most informative.
      throw error instanceof AggregateError ? error.errors[0] : error
    } finally {
      attempt.abort()
      attempt.dispose()
    }
  }
}
