/**
 * A persistent list of the peers that this node has connected to, with their addresses. Addresses
 * expire from libp2p's own peer store, so this list is what lets a node find its swarm again after
 * a restart.
 */

import { type Clock, confirmedNow, type Table, type TableOp } from '../../base/index.js'
import { PEER_ADDRS_MAX } from '../workarounds/peer-store.js'

export interface KnownPeer {
  peerId: string
  /** Multiaddrs without the peer id, the most recently confirmed first. */
  addrs: string[]
  /**
   * The time at which the peer first connected, in milliseconds since the epoch. `seenAtMs` is the
   * time at which it was last seen.
   */
  metAtMs: number
  seenAtMs: number
  /**
   * Whether the user explicitly connected to the peer (`swarm connect`). Such a peer is always
   * redialled and never forgotten.
   */
  explicit: boolean
  /** The node name that the peer reported. */
  name?: string
}

/**
 * Maximum number of known peers. This is enough to rejoin a swarm, and the DHT finds the remaining
 * peers.
 */
const PEERS_MAX = 256
/**
 * Number of most recently seen peers that are always kept, even if they are new. Without this, a
 * node could not rejoin a swarm whose older peers have all gone.
 */
const NEWEST_KEPT = 32
const FORGET_AFTER_MS = 14 * 24 * 3_600_000
/**
 * How long a peer must have been known to count as reliable. An attacker can create any number of
 * new peer ids, but can't make them old without waiting.
 */
const RELIABLE_AFTER_MS = 24 * 3_600_000
/**
 * Minimum change in `seenAtMs`, in milliseconds, that is worth a disk write when nothing else about
 * the peer has changed.
 */
const SEEN_STEP_MS = 10 * 60_000

export interface KnownPeersInit {
  /** Checks whether the peer is a member of this node's cluster. Members are never forgotten. */
  isMember(peerId: string): boolean
  isConnected(peerId: string): boolean
}

/**
 * A bounded, persistent list of peers that this node has connected to. Eviction favours peers that
 * have been known for a long time.
 */
export class KnownPeers {
  readonly #table: Table | undefined
  readonly #clock: Clock
  readonly #init: KnownPeersInit
  readonly #peers = new Map<string, KnownPeer>()
  /** The `seenAtMs` value last written to disk, keyed by peer id. */
  readonly #writtenSeenAtMs = new Map<string, number>()

  constructor(
    table: Table | undefined,
    clock: Clock,
    init: KnownPeersInit = { isMember: () => false, isConnected: () => false },
  ) {
    this.#table = table
    this.#clock = clock
    this.#init = init
  }

  /** Loads the list from disk, deleting entries that are corrupt or have expired. */
  async load(): Promise<void> {
    const drop: TableOp[] = []
    const oldest = confirmedNow(this.#clock) - FORGET_AFTER_MS
    for await (const [key, value] of this.#table?.iterator({}) ?? []) {
      const peer = decode(key, value)
      if (peer === undefined || (!peer.explicit && peer.seenAtMs < oldest)) {
        drop.push({ type: 'del', key })
      } else if (!this.#peers.has(key)) {
        this.#peers.set(key, peer)
        this.#writtenSeenAtMs.set(key, peer.seenAtMs)
      }
    }
    if (drop.length > 0) await this.#table?.batch(drop)
  }

  /** Returns all known peers, whether or not they are connected. */
  all(): KnownPeer[] {
    return [...this.#peers.values()]
  }

  /** Returns the entry for a peer, or undefined if the peer is not known. */
  get(peerId: string): KnownPeer | undefined {
    return this.#peers.get(peerId)
  }

  /**
   * Checks whether the peer counts as reliable: it is a cluster member, the user explicitly
   * connected to it, or it was seen again at least a day after its first connection.
   */
  isReliable(peerId: string): boolean {
    if (this.#init.isMember(peerId)) return true
    const peer = this.#peers.get(peerId)
    if (peer === undefined) return false
    return peer.explicit || peer.seenAtMs - peer.metAtMs >= RELIABLE_AFTER_MS
  }

  /**
   * Adds or updates a peer, putting the new addresses first. Once `explicit` is set, this method
   * never clears it.
   */
  async remember(
    peerId: string,
    addrs: readonly string[],
    facts: { explicit?: boolean; name?: string } = {},
  ): Promise<void> {
    const before = this.#peers.get(peerId)
    const merged = [...new Set([...addrs, ...(before?.addrs ?? [])])].slice(0, PEER_ADDRS_MAX)
    if (merged.length === 0) return
    const name = facts.name ?? before?.name
    const now = this.#clock.now()
    const peer: KnownPeer = {
      peerId,
      addrs: merged,
      metAtMs: before?.metAtMs ?? now,
      seenAtMs: now,
      explicit: facts.explicit === true || before?.explicit === true,
      ...(name === undefined ? {} : { name }),
    }
    this.#peers.set(peerId, peer)
    const operations = this.#evict()
    const isKept = this.#peers.has(peerId)
    if (isKept && (before === undefined || !isSamePeer(before, peer) || this.#isSeenStale(peer))) {
      operations.push(this.#write(peer))
    }
    if (operations.length > 0) await this.#table?.batch(operations)
  }

  /** Updates the time at which the peer was last seen connected. */
  async seen(peerId: string): Promise<void> {
    const peer = this.#peers.get(peerId)
    if (peer === undefined) return
    peer.seenAtMs = this.#clock.now()
    if (this.#isSeenStale(peer)) await this.#table?.batch([this.#write(peer)])
  }

  /** Clears the peer's `explicit` flag, so that it expires like any other known peer. */
  async release(peerId: string): Promise<void> {
    const peer = this.#peers.get(peerId)
    if (peer === undefined || !peer.explicit) return
    peer.explicit = false
    await this.#table?.batch([this.#write(peer)])
  }

  /**
   * Evicts peers until the list is within its limit, starting with those known for the shortest
   * time. An attacker can create any number of new peer ids, but not old ones.
   */
  #evict(): TableOp[] {
    const surplus = this.#peers.size - PEERS_MAX
    if (surplus <= 0) return []
    const { isMember, isConnected } = this.#init
    const now = this.#clock.now()
    const candidates = this.all()
      .filter(({ peerId, explicit }) => !explicit && !isMember(peerId))
      .map((peer) => ({ ...peer, seenAtMs: isConnected(peer.peerId) ? now : peer.seenAtMs }))
      .sort((a, b) => a.seenAtMs - b.seenAtMs)
    const old = candidates.slice(0, Math.max(surplus, candidates.length - NEWEST_KEPT))
    // The sort is stable, so among peers known for equally long, the least recently seen is
    // evicted.
    old.sort((a, b) => a.seenAtMs - a.metAtMs - (b.seenAtMs - b.metAtMs))
    return old.slice(0, surplus).map(({ peerId }) => {
      this.#peers.delete(peerId)
      this.#writtenSeenAtMs.delete(peerId)
      return { type: 'del', key: peerId }
    })
  }

  #isSeenStale({ peerId, seenAtMs }: KnownPeer): boolean {
    return seenAtMs - (this.#writtenSeenAtMs.get(peerId) ?? 0) >= SEEN_STEP_MS
  }

  #write(peer: KnownPeer): TableOp {
    this.#writtenSeenAtMs.set(peer.peerId, peer.seenAtMs)
    return { type: 'put', key: peer.peerId, value: encode(peer) }
  }
}

function isSamePeer(a: KnownPeer, b: KnownPeer): boolean {
  return (
    a.explicit === b.explicit &&
    a.name === b.name &&
    a.addrs.length === b.addrs.length &&
    a.addrs.every((addr, index) => addr === b.addrs[index])
  )
}

function encode(peer: KnownPeer): Uint8Array {
  const { peerId: _, ...fields } = peer
  return Buffer.from(JSON.stringify(fields))
}

function decode(peerId: string, value: Uint8Array): KnownPeer | undefined {
  let fields: unknown
  try {
    fields = JSON.parse(Buffer.from(value).toString())
  } catch {
    return undefined
  }
  if (typeof fields !== 'object' || fields === null) return undefined
  const { addrs, metAtMs, seenAtMs, explicit, name } = fields as Record<string, unknown>
  if (!Array.isArray(addrs) || !addrs.every((addr) => typeof addr === 'string')) return undefined
  if (typeof seenAtMs !== 'number' || typeof explicit !== 'boolean') return undefined
  if (typeof metAtMs !== 'number') return undefined
  const known = { peerId, addrs: addrs as string[], metAtMs, seenAtMs, explicit }
  return typeof name === 'string' ? { ...known, name } : known
}
