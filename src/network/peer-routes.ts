/** Chooses between a direct connection to a peer and one through another member of the cluster. */
import type { Connection } from '@libp2p/interface'
import { childController } from '../base/index.js'
import type { HolePuncher } from './nat/hole-punch.js'
import type { MemberRelay } from './relay/relay.js'

/**
 * Time that a direct connection gets before a relay is tried too. A router drops packets from
 * strangers, so only time tells that a member can't be reached.
 */
const DIRECT_FIRST_MS = 500

export class PeerRoutes {
  readonly #relay: Pick<MemberRelay, 'hasRelayFor' | 'dial'>
  readonly #puncher: Pick<HolePuncher, 'punchedTo' | 'begin'>
  /** Members whose last connection needed a relay. */
  readonly #relayed = new Set<string>()

  constructor(
    relay: Pick<MemberRelay, 'hasRelayFor' | 'dial'>,
    puncher: Pick<HolePuncher, 'punchedTo' | 'begin'>,
  ) {
    this.#relay = relay
    this.#puncher = puncher
  }

  /**
   * Connects directly with `dial`, and at the same time through a relay if that takes long. If a
   * hole to the peer is open, also punches another one, because the relay may be gone. The first
   * connection wins.
   * @param isReserved whether the connection is for Raft's messages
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
      // The reason why there is no direct connection says more.
      throw error instanceof AggregateError ? error.errors[0] : error
    } finally {
      attempt.abort()
      attempt.dispose()
    }
  }
}
