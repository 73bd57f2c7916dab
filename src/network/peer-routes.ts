/** Chooses between a direct connection to a peer and a relayed one. */
import type { Connection } from '@libp2p/interface'
import { relayIn } from '../parsing/index.js'
import { type DialRoute, firstRoute, HEAD_START_MS } from './first-route.js'
import type { HolePuncher } from './nat/hole-punch.js'
import type { Relay, RelayedDial } from './relay/relay.js'

/** Connects to a peer by racing a direct dial against its relays and hole punching. */
export class PeerRoutes {
  readonly #relay: Pick<Relay, 'hasMemberRelayFor' | 'dial'>
  readonly #puncher: Pick<HolePuncher, 'punchedTo' | 'begin'>
  /** Members whose most recent connection needed a relay. */
  readonly #relayed = new Set<string>()

  constructor(
    relay: Pick<Relay, 'hasMemberRelayFor' | 'dial'>,
    puncher: Pick<HolePuncher, 'punchedTo' | 'begin'>,
  ) {
    this.#relay = relay
    this.#puncher = puncher
  }

  /**
   * Connects to a peer directly with `dial`, and also through a relay if that takes too long. If a
   * hole-punched connection to the peer is already open, it is also used to coordinate another hole
   * punch, because the relay may be gone. Returns the first connection that succeeds.
   *
   * @throws the error of the direct dial, unless the caller's addresses name a relay
   */
  async connect(target: RelayedDial, signal: AbortSignal, dial: DialRoute): Promise<Connection> {
    const { peerId } = target
    const punched = this.#puncher.punchedTo(peerId)
    const direct: DialRoute = (signal) =>
      punched === undefined
        ? dial(signal)
        : Promise.any([dial(signal), this.#puncher.begin(punched, signal)]).catch(throwFirst)
    const relayed: DialRoute = (signal) => this.#relay.dial(target, signal)
    const headStartMs = this.#relayed.has(peerId) ? 0 : HEAD_START_MS
    const connection = await firstRoute([direct, relayed], signal, { headStartMs }).catch(
      ({ errors: [ofDirect, ofRelays] }: AggregateError) => {
        throw (target.addrs?.some(relayIn) && ofRelays.errors?.at(-1)) || ofDirect
      },
    )
    if (connection.direct) this.#relayed.delete(peerId)
    else if (this.#relay.hasMemberRelayFor(peerId)) this.#relayed.add(peerId)
    return connection
  }
}

function throwFirst({ errors }: AggregateError): never {
  throw errors[0]
}
