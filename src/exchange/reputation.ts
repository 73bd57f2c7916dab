/**
 * Remembers how peers have served this node: their speed, their reliability, and whether they misbehaved. Only
 * what this node saw itself counts, not reports of others.
 */
import { LRUCache } from 'lru-cache'
import { type Clock, systemClock } from '../base/index.js'

/**
 * Points for each offence. A peer with {@link UNTRUSTED_POINTS} or more is not asked for chunks. Silence is no offence:
 * a peer that was offline must be asked again as soon as it returns.
 */
const POINTS = {
  // Wrong bytes for a CID: the peer is malicious, or its memory is faulty.
  'wrong-bytes': 100,
  // Frames that a correct implementation never sends.
  violation: 50,
} as const

export type Offence = keyof typeof POINTS

const UNTRUSTED_POINTS = 50
// A peer is avoided for 10 minutes after wrong bytes once, and for over 30 after five times in a
// row.
const HALF_LIFE_MS = 10 * 60 * 1000
// New peer ids cost nothing, so the list is bounded. The oldest entry is removed first.
const PEERS_MAX = 10_000
/** The weight of the latest request in the reliability, and in the speed. */
const LATEST_WEIGHT = 0.05

const MEASURED_BYTES_MIN = 64 * 1024

/** How a peer has answered requests for chunks. */
export interface PeerRecord {
  /** Undefined until it has sent a chunk. */
  bytesPerSecond?: number
  /** Share of the latest requests that it answered, from 0 to 1. */
  reliability: number
}

/** Rates peers by their speed, reliability and offences. Shared by all fetch sessions of a node, by peer id. */
export class Reputation {
  readonly #clock: Clock
  // Read with `peek`, so that only a new request or offence makes a peer recent.
  readonly #records = new LRUCache<string, PeerRecord>({ max: PEERS_MAX })
  readonly #peers = new LRUCache<string, { points: number; atMs: number }>({ max: PEERS_MAX })

  constructor(components: { clock?: Clock } = {}) {
    this.#clock = components.clock ?? systemClock
  }

  /**
   * Notes that a peer has delivered a chunk.
   *
   * @param bytesPerSecond its speed. Ignored for small chunks, which only show the latency
   */
  delivered(peer: string, sizeBytes: number, bytesPerSecond: number): void {
    const { bytesPerSecond: before = bytesPerSecond } = this.#record(peer, 1)
    if (sizeBytes < MEASURED_BYTES_MIN) return
    const speed = before + LATEST_WEIGHT * (bytesPerSecond - before)
    this.#records.peek(peer)!.bytesPerSecond = speed
  }

  /** Notes that a peer didn't answer a request. */
  failed(peer: string): void {
    this.#record(peer, 0)
  }

  /** Undefined if this node hasn't asked the peer for chunks. */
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

  /** Adds penalty points: 100 for wrong bytes, 50 for a protocol violation. */
  report(peer: string, offence: Offence): void {
    const points = this.points(peer) + POINTS[offence]
    this.#peers.set(peer, { points, atMs: this.#clock.monotonicMs() })
  }

  /** The peer's penalty points. They halve every ten minutes. 0 for a peer without offences. */
  points(peer: string): number {
    const known = this.#peers.peek(peer)
    if (known === undefined) return 0
    const points = known.points * 0.5 ** ((this.#clock.monotonicMs() - known.atMs) / HALF_LIFE_MS)
    if (points >= 1) return points
    this.#peers.delete(peer)
    return 0
  }

  /** Whether the peer has fewer than 50 points, and so may be asked for chunks. */
  trusted(peer: string): boolean {
    return this.points(peer) < UNTRUSTED_POINTS
  }
}
