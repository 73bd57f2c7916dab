/**
 * Finds the newest order of a name. Readers, followers and the publisher itself all use it.
 *
 * No peer is trusted to be up to date, not even the publisher, which may have been restored from a
 * backup. The resolver therefore asks many peers at once and takes the highest valid sequence. It
 * ends when all of them have responded, or a short time after the first valid order.
 */
import { type AbortOptions, Deadline, type Part } from '../../base/index.js'
import type { PeerAddress } from '../../exchange/index.js'
import { CallClient, type Discovery, type Host, type StreamOpener } from '../../network/index.js'
import type { Log } from '../../observability/index.js'
import {
  type CopyOrder,
  decodeNameReply,
  decodeServedOrder,
  encodeNameQuery,
  nameKey,
  type PublicationName,
  RESOLVE_NAME,
} from './codec.js'
import type { SeenNames } from './seen-names.js'
import { COPIES_PROTOCOL } from './survey.js'
import { addrsForTicket } from './ticket-holders.js'

/** Maximum number of connected peers, and also of providers, that are asked. */
const ASKED_MAX = 64
const TIMEOUT_MS = 15_000
const WAITS = { afterPublisherMs: 2_000, afterOthersMs: 5_000 }

/** An order for each peer id, or undefined for a peer that has none. */
type OrdersByPeer = Map<string, CopyOrder | undefined>

export interface NameResolverComponents {
  host: Pick<Host, 'peerId' | 'peers' | 'known' | 'addrs' | 'addrsFor' | 'learn' | 'onConnect'> &
    StreamOpener
  discovery: Pick<Discovery, 'findProviders'>
  /** Where the results are remembered. */
  seen?: Pick<SeenNames, 'newest' | 'note'>
  log: Log
}

export interface ResolveNameOptions extends AbortOptions {
  /** Peers to ask in any case, such as a ticket's publisher and holders. Addresses may be empty. */
  peers?: readonly PeerAddress[]
  /** A verified order of this name that this peer keeps. The result is never older. */
  known?: CopyOrder | undefined
  /** The order of the version whose content this peer serves. */
  served?: CopyOrder | undefined
  /** A verified order that the caller has seen elsewhere. The result is never older either. */
  remembered?: CopyOrder | undefined
  /**
   * Set if this peer has just started, so that its bootstrap peers and mDNS may still bring new
   * connections. Unless the publisher confirms an order, the search then waits for them briefly.
   */
  isConnecting?: boolean
  /**
   * Time after which the search ends with what it has found, in milliseconds.
   * @default 15_000
   */
  timeoutMs?: number
}

/** What a search has found out about a name. */
export interface NameResolution {
  /** The newest order, which may have ended the name (see {@link endOfName}). Undefined if none is known. */
  order: CopyOrder | undefined
  /**
   * What the publisher said: `current` if it has this order, and `stale` if it has an older one or
   * none. If this peer is the publisher, `known` counts as its response.
   */
  publisher: 'current' | 'stale' | 'unreachable'
  /** The other peers whose order has the same CID, in the order of their responses. */
  peerIds: string[]
  /**
   * The newest other version that a peer says it serves, and the peers that do, which may include
   * this one. It must never be used in place of `order` unless a person asks for it.
   */
  older?: { order: CopyOrder; peers: PeerAddress[] } | undefined
}

/**
 * Returns why a name has ended, or undefined if it is live. An expiry without a TTL only ends the
 * repairs, so that a name outlives its publisher.
 */
export function endOfName(order: CopyOrder, nowMs: number): 'removed' | 'expired' | undefined {
  if (order.isEnded) return 'removed'
  return order.isTtl && order.expiresAtMs <= nowMs ? 'expired' : undefined
}

/** Resolves names by asking other peers. */
export class NameResolver implements Part {
  readonly serviceId = 'name-resolver'
  readonly #components: NameResolverComponents
  readonly #waits: typeof WAITS
  readonly #calls: CallClient

  /**
   * @param waits how long to wait for the remaining peers after the first valid order, depending on
   *   whether the publisher has confirmed the newest one
   */
  constructor(components: NameResolverComponents, waits = WAITS) {
    const { host: streams, log } = components
    this.#components = components
    this.#waits = waits
    this.#calls = new CallClient({ streams, log }, { protocol: COPIES_PROTOCOL, maxBodyBytes: 0 })
  }

  /** Enables searches after a `stop`. A new resolver works without it. */
  start(): Promise<void> {
    return this.#calls.start()
  }

  /** Closes the streams to other peers. */
  stop(): Promise<void> {
    return this.#calls.stop()
  }

  /**
   * Asks the publisher, the given peers, the connected peers and the providers of the name's key,
   * and remembers the result. Silent peers and invalid responses are ignored, so it rejects only if
   * the signal aborts.
   */
  async resolve(name: PublicationName, options: ResolveNameOptions = {}): Promise<NameResolution> {
    const { host, seen, log } = this.#components
    const earlier = newestOf([options.known, options.remembered, await seen?.newest(name)])
    const { replies, served } = await this.#collect(name, earlier, options)
    // A concurrent search may have seen a newer order in the meantime.
    const order = newestOf([earlier, await seen?.newest(name), ...replies.values()])
    if (order !== undefined)
      await seen?.note(name, order).catch((err) => log.warn({ err }, 'could not remember a name'))
    const peerIds = [...replies]
      .filter(([, theirs]) => theirs?.cid.equals(order?.cid) && !theirs.isEnded)
      .map(([peerId]) => peerId)
    if (name.publisher === host.peerId) replies.set(host.peerId, options.known)
    const older = order && this.#olderThan(order, served)
    if (!replies.has(name.publisher)) return { order, publisher: 'unreachable', peerIds, older }
    const isCurrent = isAsNewAs(replies.get(name.publisher), order)
    return { order, publisher: isCurrent ? 'current' : 'stale', peerIds, older }
  }

  #olderThan(newest: CopyOrder, served: OrdersByPeer): NameResolution['older'] {
    const { host } = this.#components
    const isOlder = (order: CopyOrder | undefined) =>
      order !== undefined && order.sequence < newest.sequence && !order.cid.equals(newest.cid)
    const order = newestOf([...served.values()].filter(isOlder))
    if (order === undefined) return undefined
    const peers = [...served]
      .filter(([, theirs]) => theirs?.cid.equals(order.cid))
      .map(([peerId]) => {
        const own = () => host.addrs().map((addr) => addr.replace(`/p2p/${peerId}`, ''))
        return { peerId, addrs: peerId === host.peerId ? own() : addrsForTicket(peerId, host) }
      })
    return { order, peers }
  }

  /** Returns the newest and the served order of each peer that has responded. */
  async #collect(
    name: PublicationName,
    earlier: CopyOrder | undefined,
    options: ResolveNameOptions,
  ): Promise<{ replies: OrdersByPeer; served: OrdersByPeer }> {
    const { peers = [], isConnecting, timeoutMs = TIMEOUT_MS, signal: outer } = options
    const { host, discovery } = this.#components
    const deadline = new Deadline(timeoutMs, { signal: outer })
    const { signal } = deadline
    const replies: OrdersByPeer = new Map()
    const served: OrdersByPeer = new Map([[host.peerId, options.served]])
    const asked = new Set([host.peerId])
    let running = 0
    let firstOrderAtMs: number | undefined
    let lastWait: Deadline | undefined
    const run = (task: () => Promise<void>) => {
      running++
      void task()
        .catch(() => {})
        .then(() => --running === 0 && deadline.expire())
    }
    const connecting = isConnecting ? new Deadline(this.#waits.afterOthersMs) : undefined
    if (connecting) run(() => new Promise((resolve) => connecting.onExpired(() => resolve())))
    const onOrder = () => {
      firstOrderAtMs ??= performance.now()
      const newest = newestOf([earlier, ...replies.values()])
      const { afterPublisherMs, afterOthersMs } = this.#waits
      const isConfirmed = isAsNewAs(replies.get(name.publisher), newest)
      const endMs = firstOrderAtMs + (isConfirmed ? afterPublisherMs : afterOthersMs)
      if (isConfirmed) connecting?.expire()
      lastWait?.clear()
      lastWait = new Deadline(Math.max(0, endMs - performance.now()))
      lastWait.onExpired(() => deadline.expire())
    }
    const request = { payload: encodeNameQuery(name, host.peerId) }
    const call = { signal, timeoutMs, replyBodyBytesMax: 0, isRepeatable: true }
    const ask = (peerId: string, addrs: readonly string[] = []) => {
      if (asked.has(peerId)) return
      asked.add(peerId)
      run(async () => {
        if (addrs.length > 0) await host.learn(peerId, addrs, { signal }).catch(() => {})
        const reply = await this.#calls.call(peerId, RESOLVE_NAME, request, call).catch((error) => {
          // The DHT or mDNS may still find it at another address.
          asked.delete(peerId)
          throw error
        })
        if (signal.aborted) return
        const order = decodeNameReply(name, reply.payload)
        served.set(peerId, decodeServedOrder(name, reply.payload))
        replies.set(peerId, order)
        if (order !== undefined) onOrder()
      })
    }
    for (const { peerId, addrs } of peers) ask(peerId, addrs)
    ask(name.publisher)
    const connected = host.peers().sort((a, b) => (a.latencyMs ?? 1e9) - (b.latencyMs ?? 1e9))
    for (const { peerId } of connected.slice(0, ASKED_MAX)) ask(peerId)
    let newcomers = 0
    const stopListening = host.onConnect((peerId) => {
      if (newcomers++ < ASKED_MAX) ask(peerId)
    })
    run(async () => {
      let providers = 0
      for await (const { peerId } of discovery.findProviders(nameKey(name), { signal })) {
        ask(peerId)
        if (++providers === ASKED_MAX) break
      }
    })
    await new Promise((resolve) => deadline.onExpired(resolve))
    stopListening()
    connecting?.clear()
    lastWait?.clear()
    deadline.clear()
    outer?.throwIfAborted()
    return { replies, served }
  }
}

/** Returns the order with the highest sequence, and the first of those if there are several. */
function newestOf(orders: (CopyOrder | undefined)[]): CopyOrder | undefined {
  return orders.reduce((best, order) => (isAsNewAs(best, order) ? best : order), undefined)
}

function isAsNewAs(order: CopyOrder | undefined, other: CopyOrder | undefined): boolean {
  return order !== undefined && order.sequence >= (other?.sequence ?? 0)
}
