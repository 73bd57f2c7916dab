/** Finds the providers of a fetch session, and replaces those that are dropped. */
import type { CID } from 'multiformats/cid'
import type { Uint8ArrayList } from 'uint8arraylist'
import { type AbortOptions, DpsError } from '../base/index.js'
import { formatCid } from '../content/index.js'
import type { PeerAddress } from './codec.js'
import type { Reputation } from './reputation.js'
import type { Job } from './session-job.js'
import { SessionPeer } from './session-peer.js'

export interface FoundProvider extends PeerAddress {
  /**
   * The bytes of the content's first block, if the peer sent them with its answer. Not verified.
   */
  root?: Uint8ArrayList
}

/** The search continues only while chunks are still missing. */
export type FindProviders = (cid: CID, options: AbortOptions) => AsyncIterable<FoundProvider>

export interface SessionProvidersComponents {
  reputation: Reputation
  findProviders: FindProviders
  /** Called when a provider has joined or a search has ended. */
  onChange(): void
  /** Called for a provider that sent the first block, before `onChange`. */
  onRoot(peer: SessionPeer, root: Uint8ArrayList): void
}

// More peers at the same time don't make a fetch faster. The others wait until one is dropped.
const PEERS_MAX = 12
const LOOKUPS_MAX = 4
/** A provider can invent any number of helpers. None is added to this many peers. */
const PEERS_WITH_HELPERS_MAX = 256

export class SessionProviders {
  readonly #components: SessionProvidersComponents
  readonly #root: CID
  readonly #signal: AbortSignal
  readonly #peers = new Map<string, SessionPeer>()
  readonly #reserve: FoundProvider[] = []
  #pausedSearches: (() => void)[] = []
  #searching = false
  #lookups = 0

  constructor(components: SessionProvidersComponents, init: { root: CID; signal: AbortSignal }) {
    this.#components = components
    this.#root = init.root
    this.#signal = init.signal
    this.#signal.addEventListener('abort', () => this.continueSearches(), { once: true })
  }

  /** All providers that the session has used, including dropped ones. */
  all(): IterableIterator<SessionPeer> {
    return this.#peers.values()
  }

  /** Ids of all providers that were found, reachable or not. */
  known = new Set<string>()

  /** Whether more providers may join without a new search. */
  get mayFindMore(): boolean {
    return this.#searching
  }

  /** The number of providers that may be asked for any chunk. */
  get usable(): number {
    let count = 0
    for (const peer of this.#peers.values()) if (!peer.dropped && !peer.isPartial) count++
    return count
  }

  /** Searches for providers of the root. They join as they are found. */
  search(): void {
    if (this.#searching || this.#signal.aborted) return
    this.#searching = true
    void this.#find(this.#root).then(() => {
      this.#searching = false
      this.#components.onChange()
    })
  }

  /** Continues the paused searches, because chunks are still missing. */
  continueSearches(): void {
    for (const resume of this.#pausedSearches.splice(0)) resume()
  }

  /**
   * Searches for providers of a single chunk. Returns `undefined` if enough such searches are
   * running.
   */
  lookup(cid: CID): Promise<void> | undefined {
    if (this.#lookups >= LOOKUPS_MAX || this.#signal.aborted) return undefined
    this.#lookups++
    return this.#find(cid).then(() => {
      this.#lookups--
    })
  }

  /** Returns these connected peers, without untrusted ones. They join however many providers there are already. */
  named(peerIds: readonly string[]): SessionPeer[] {
    return peerIds.flatMap((peerId) => {
      this.known.add(peerId)
      if (!this.#components.reputation.trusted(peerId)) return []
      const peer = this.#peers.get(peerId) ?? new SessionPeer(peerId, [])
      this.#peers.set(peerId, peer)
      return peer
    })
  }

  /** Returns the peer that a provider has referred to, or undefined if it can't be used. */
  helper({ peerId, addrs }: PeerAddress): SessionPeer | undefined {
    if (!this.#components.reputation.trusted(peerId)) return undefined
    const known = this.#peers.get(peerId)
    if (known !== undefined || this.#peers.size >= PEERS_WITH_HELPERS_MAX) return known
    const peer = new SessionPeer(peerId, addrs)
    peer.isPartial = true
    this.#peers.set(peerId, peer)
    this.known.add(peerId)
    return peer
  }

  drop(peer: SessionPeer): void {
    peer.dropped = true
    const next = this.#reserve.shift()
    if (next !== undefined) this.#join(next)
  }

  /** Lets unreachable providers be asked again, but not those that misbehaved. */
  revive(): void {
    for (const peer of this.#peers.values()) {
      if (peer.dropped && this.#components.reputation.trusted(peer.peerId)) peer.revive()
    }
  }

  /** The error for a chunk that did not arrive within `stallTimeoutMs`. */
  timeoutError(
    { cid, lastError: cause }: Job,
    stallTimeoutMs: number,
    whyNoPeers?: string,
  ): DpsError {
    const name = formatCid(cid)
    const seconds = Math.round(stallTimeoutMs / 100) / 10
    let reached = 0
    for (const peer of this.#peers.values()) if (peer.reached) reached++
    const { size } = this.known
    if (size === 0) {
      return new DpsError('NOT_FOUND', `no peer that has ${name} was found in ${seconds} s`, {
        hint:
          whyNoPeers ?? 'check that a peer with this content is running and connected to the swarm',
      })
    }
    if (reached === size && cause?.code === 'NOT_FOUND') {
      const who = size === 1 ? "the only peer doesn't have" : `none of ${size} peers has`
      return new DpsError('NOT_FOUND', `${who} ${name}`, { cause })
    }
    return new DpsError(
      'UNAVAILABLE',
      `${size} ${size === 1 ? 'provider' : 'providers'} known for ${name}, but none sent it in ${seconds} s`,
      {
        ...(cause === undefined ? {} : { cause }),
        hint: whyNoPeers ?? 'check that its providers are running',
      },
    )
  }

  async #find(cid: CID): Promise<void> {
    const signal = this.#signal
    let first = true
    try {
      for await (const provider of this.#components.findProviders(cid, { signal })) {
        this.#join(provider)
        if (!first) continue
        first = false
        // Most small files are complete before a second provider could be found, so the search
        // pauses here.
        await new Promise<void>((resolve) => this.#pausedSearches.push(resolve))
        if (signal.aborted) break
      }
    } catch {
      // A failed search found no providers. The fetch fails by its own timeout if none join.
    }
  }

  #join(provider: FoundProvider): void {
    const { peerId } = provider
    if (this.#signal.aborted || this.#peers.has(peerId)) return
    this.known.add(peerId)
    if (!this.#components.reputation.trusted(peerId)) return
    if (this.usable >= PEERS_MAX) {
      if (!this.#reserve.some((each) => each.peerId === peerId)) this.#reserve.push(provider)
      return
    }
    const peer = new SessionPeer(peerId, provider.addrs)
    this.#peers.set(peerId, peer)
    if (provider.root !== undefined) this.#components.onRoot(peer, provider.root)
    this.#components.onChange()
  }
}
