/**
 * Tracks how well peers have served this node: their speed, their reliability, and whether they
 * have misbehaved. Only this node's own observations count, not reports from other peers.
 */
import { LRUCache } from 'lru-cache'
import { type Clock, systemClock } from '../base/index.js'

/**
 * Penalty points for each offence. A peer with {@link UNTRUSTED_POINTS} or more is not asked for
 * chunks. Failing to respond is not an offence, because a peer that was offline must be usable
 * again as soon as it returns.
 */
const POINTS = {
  // The bytes did not match the CID, so the peer is malicious or has faulty memory.
  'wrong-bytes': 100,
  // Frames that a correct implementation never sends.
  violation: 50,
} as const

export type Offence = keyof typeof POINTS

const UNTRUSTED_POINTS = 50
// A peer is avoided for 10 minutes after sending corrupt data once, and for over 30 minutes after
// doing so five times in a row.
const HALF_LIFE_MS = 10 * 60 * 1000
// The list is bounded because anyone can create new peer ids for free. The oldest entry is evicted
// first.
const PEERS_MAX = 10_000
/** Weight of the latest request in the moving averages of a peer's reliability and speed. */
const LATEST_WEIGHT = 0.05

const MEASURED_BYTES_MIN = 64 * 1024

/** Statistics on how a peer has responded to chunk requests. */
export interface PeerRecord {
  /**
   * Moving average of the peer's speed, or undefined until it has sent a chunk large enough to
   * measure.
   */
  bytesPerSecond?: number
  /** Fraction of recent requests that the peer responded to, from 0 to 1. */
  reliability: number
}

/**
 * Rates peers by their speed, reliability and offences. One instance is shared by all fetch
 * sessions of a node.
 */
export class Reputation {
  readonly #clock: Clock
  // These caches are read with `peek`, so that only a new request or offence marks a peer as
  // recently used.
  readonly #records = new LRUCache<string, PeerRecord>({ max: PEERS_MAX })
  readonly #peers = new LRUCache<string, { points: number; atMs: number }>({ max: PEERS_MAX })

  constructor(components: { clock?: Clock } = {}) {
    this.#clock = components.clock ?? systemClock
  }

  /**
   * Records that a peer has delivered a chunk.
   *
   * @param bytesPerSecond the peer's speed. It is ignored for small chunks, whose transfer time
   *   only reflects latency
   */
  delivered(peer: string, sizeBytes: number, bytesPerSecond: number): void {
    const { bytesPerSecond: before = bytesPerSecond } = this.#record(peer, 1)
    if (sizeBytes < MEASURED_BYTES_MIN) return
    const speed = before + LATEST_WEIGHT * (bytesPerSecond - before)
    this.#records.peek(peer)!.bytesPerSecond = speed
  }

  /** Records that a peer failed to respond to a request. */
  failed(peer: string): void {
    this.#record(peer, 0)
  }

  /**
   * Returns the peer's speed and reliability, or undefined if this node has not requested any
   * chunks from it.
   */
  recordOf(peer: string): Readonly<PeerRecord> | undefined {
    return this.#records.peek(peer)
  }

  #record(peer: string, outcome: 0 | 1): PeerRecord {
    const known = this.#records.peek(peer) ?? { reliability: 1 }
    const reliability = known.reliability + LATEST_WEIGHT * (outcome - known.reliability)
    const record = { ...known, reliability }
    this.#records.set(peer, record)
    return record
  }

  /** Adds penalty points to a peer: 100 for corrupt data, 50 for a protocol violation. */
  report(peer: string, offence: Offence): void {
    const points = this.points(peer) + POINTS[offence]
    this.#peers.set(peer, { points, atMs: this.#clock.monotonicMs() })
  }

  /**
   * Returns the peer's current penalty points, or 0 if it has no offences. Points decay with a
   * half-life of ten minutes.
   */
  points(peer: string): number {
    const known = this.#peers.peek(peer)
    if (known === undefined) return 0
    const points = known.points * 0.5 ** ((this.#clock.monotonicMs() - known.atMs) / HALF_LIFE_MS)
    if (points >= 1) return points
    this.#peers.delete(peer)
    return 0
  }

  /**
   * Checks whether the peer may be asked for chunks, which requires fewer than 50 penalty points.
   */
  trusted(peer: string): boolean {
    return this.points(peer) < UNTRUSTED_POINTS
  }
}
