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
  /** The unverified bytes of the root block, if the peer included them in its response. */
  root?: Uint8ArrayList
  /**
   * Why the peer is believed to know the CID that was searched for: it only claims so, or it has
   * proven it. Absent for a member and for a peer that a person has named, which need no proof.
   */
  evidence?: 'claim' | 'proof'
}

/**
 * Searches for peers that provide a CID. The session consumes more results only while chunks are
 * still missing.
 */
export type FindProviders = (cid: CID, options: AbortOptions) => AsyncIterable<FoundProvider>

export interface SessionProvidersComponents {
  reputation: Reputation
  findProviders: FindProviders
  /** Called when a provider has been added or a search has finished. */
  onChange(): void
  /** Called before `onChange` if a provider included the root block in its response. */
  onRoot(peer: SessionPeer, root: Uint8ArrayList): void
}

type Candidate = FoundProvider & Pick<SessionPeer, 'knowsRoot'>

// Using more peers at once does not speed up a fetch. Additional providers are kept in reserve
// until one is dropped.
const PEERS_MAX = 12
const LOOKUPS_MAX = 4
/**
 * Maximum number of peers in a session, beyond which no more helpers are added. The limit is needed
 * because a malicious provider can invent any number of helpers.
 */
const PEERS_WITH_HELPERS_MAX = 256

/**
 * Manages the set of providers of one fetch session. It searches for providers, limits how many are
 * used at once, and replaces dropped providers from a reserve.
 */
export class SessionProviders {
  readonly #components: SessionProvidersComponents
  readonly #root: CID
  readonly #signal: AbortSignal
  readonly #peers = new Map<string, SessionPeer>()
  readonly #reserve: Candidate[] = []
  #pausedSearches: (() => void)[] = []
  #searching = false
  #lookups = 0

  constructor(components: SessionProvidersComponents, init: { root: CID; signal: AbortSignal }) {
    this.#components = components
    this.#root = init.root
    this.#signal = init.signal
    this.#signal.addEventListener('abort', () => this.continueSearches(), { once: true })
  }

  /** Returns all providers that the session has used, including dropped ones. */
  all(): IterableIterator<SessionPeer> {
    return this.#peers.values()
  }

  /** The ids of all providers found so far, whether or not they are reachable. */
  known = new Set<string>()

  /** Whether a search is still running and may find more providers. */
  get mayFindMore(): boolean {
    return this.#searching
  }

  /**
   * Number of providers that can be asked for any chunk, because they have the complete content and
   * have not been dropped.
   */
  get usable(): number {
    let count = 0
    for (const peer of this.#peers.values()) if (!peer.dropped && !peer.isPartial) count++
    return count
  }

  /**
   * Starts a search for providers of the root CID. Providers are added to the session as they are
   * found.
   */
  search(): void {
    if (this.#searching || this.#signal.aborted) return
    this.#searching = true
    void this.#find(this.#root).then(() => {
      this.#searching = false
      this.#components.onChange()
    })
  }

  /** Resumes all paused provider searches. Called when chunks are still missing. */
  continueSearches(): void {
    for (const resume of this.#pausedSearches.splice(0)) resume()
  }

  /**
   * Searches for providers of a single chunk. Returns `undefined` if the limit on concurrent chunk
   * searches has been reached.
   */
  lookup(cid: CID): Promise<void> | undefined {
    if (this.#lookups >= LOOKUPS_MAX || this.#signal.aborted) return undefined
    this.#lookups++
    return this.#find(cid).then(() => {
      this.#lookups--
    })
  }

  /**
   * Adds the given connected members to the session and returns them, skipping untrusted peers. The
   * limit on the number of providers does not apply.
   */
  addConnected(peerIds: readonly string[]): SessionPeer[] {
    return peerIds.flatMap((peerId) => {
      this.known.add(peerId)
      if (!this.#components.reputation.trusted(peerId)) return []
      const peer = this.#peers.get(peerId) ?? new SessionPeer(peerId, [])
      peer.knowsRoot = true
      this.#peers.set(peerId, peer)
      return peer
    })
  }

  /**
   * Returns the session's entry for a helper named in a provider's referral, creating the entry if
   * necessary. Returns undefined if the helper is untrusted or the session has too many peers.
   */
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

  /**
   * Stops sending requests to a provider and replaces it with one from the reserve, if there is
   * one.
   */
  drop(peer: SessionPeer): void {
    peer.dropped = true
    const next = this.#reserve.shift()
    if (next !== undefined) this.#join(next)
  }

  /**
   * Re-enables providers that were dropped for being unreachable, but not those that misbehaved.
   */
  revive(): void {
    for (const peer of this.#peers.values()) {
      if (peer.dropped && this.#components.reputation.trusted(peer.peerId)) peer.revive()
    }
  }

  /** Builds the error for a chunk that did not arrive within `stallTimeoutMs`. */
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
          whyNoPeers ?? 'check that a machine with this file is running and connected to the swarm',
      })
    }
    if (reached === size && cause?.code === 'NOT_FOUND') {
      const who = size === 1 ? "the only peer doesn't have" : `none of the ${size} peers has`
      return new DpsError('NOT_FOUND', `${who} ${name}`, { cause })
    }
    return new DpsError(
      'UNAVAILABLE',
      `${size} ${size === 1 ? 'provider' : 'providers'} known for ${name}, but none sent it within ${seconds} s`,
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
        const { evidence } = provider
        // A peer that has one block may have got it from another file.
        const knowsRoot = evidence === undefined || (evidence === 'proof' && cid.equals(this.#root))
        this.#join({ ...provider, knowsRoot })
        if (!first) continue
        first = false
        // Pause the search here, because most small files are complete before a second provider
        // could be found.
        await new Promise<void>((resolve) => this.#pausedSearches.push(resolve))
        if (signal.aborted) break
      }
    } catch {
      // Treat a failed search as having found no providers. If none are added, the fetch fails with
      // its own timeout.
    }
  }

  #join(provider: Candidate): void {
    const { peerId, knowsRoot } = provider
    const joined = this.#peers.get(peerId)
    if (joined !== undefined) joined.knowsRoot ||= knowsRoot
    if (this.#signal.aborted || joined !== undefined) return
    this.known.add(peerId)
    if (!this.#components.reputation.trusted(peerId)) return
    if (this.usable >= PEERS_MAX) {
      if (!this.#reserve.some((each) => each.peerId === peerId)) this.#reserve.push(provider)
      return
    }
    const peer = new SessionPeer(peerId, provider.addrs)
    peer.knowsRoot = knowsRoot
    this.#peers.set(peerId, peer)
    if (provider.root !== undefined) this.#components.onRoot(peer, provider.root)
    this.#components.onChange()
  }
}
