/**
 * Limits the number of provider records that other peers can store on this node, both per peer and
 * in total.
 */
import type { Level } from 'level'

/**
 * The key prefix of provider records. kad-dht maps `/dht/provider/<multihash in base32>/<peer id>`
 * to a timestamp in milliseconds, encoded as a varint.
 */
export const PROVIDER_PREFIX = '/dht/provider/'

/**
 * Default maximum number of records per peer. In a swarm of more than 20 peers, each node stores
 * only some of another peer's records.
 */
const PEER_RECORDS_MAX = 20_000
/**
 * Default maximum number of records in total. Their keys are held in memory and use about 20 MB.
 */
const RECORDS_MAX = 100_000
/**
 * Fraction of the total record limit to evict down to once the limit is exceeded. The headroom
 * avoids an eviction on every write.
 */
const SHARE_KEPT = 15 / 16

export interface ProviderLimitsInit {
  /**
   * Maximum number of provider records per peer.
   * @default 20_000
   */
  peerRecordsMax?: number
  /**
   * Maximum number of provider records from all other peers combined.
   * @default 100_000
   */
  recordsMax?: number
}

/**
 * Tracks the provider records of other peers and decides which ones to evict. Eviction starts with
 * the oldest records of the peers that have the most.
 */
export class ProviderLimits {
  readonly #db: Level<string, Uint8Array>
  readonly #peerRecordsMax: number
  readonly #recordsMax: number
  /** This node's peer id. Its own records are not limited. */
  self = ''
  /**
   * The record keys of each peer, oldest first, keyed by peer id. Loaded when the first record is
   * written.
   */
  #records: Promise<Map<string, Set<string>>> | undefined

  constructor(db: Level<string, Uint8Array>, init: ProviderLimitsInit = {}) {
    this.#db = db
    this.#peerRecordsMax = init.peerRecordsMax ?? PEER_RECORDS_MAX
    this.#recordsMax = init.recordsMax ?? RECORDS_MAX
  }

  /**
   * Accounts for a batch of `writes`, in which `null` deletes a key, and returns the keys of the
   * records that must be evicted to stay within the limits. Call `reset` if the batch fails.
   */
  async surplus(writes: ReadonlyMap<string, Uint8Array | null>): Promise<string[]> {
    const changed = [...writes].filter(([key]) => this.#isForeign(key))
    if (changed.length === 0) return []
    this.#records ??= this.#read()
    const records = await this.#records
    for (const [key, value] of changed) {
      // A record that is announced again becomes the newest.
      recordsOf(records, key).delete(key)
      if (value !== null) recordsOf(records, key).add(key)
    }
    const most = this.#mostAllowed([...records.values()].map(({ size }) => size))
    const surplus: string[] = []
    for (const [peerId, keys] of records) {
      for (const key of keys) {
        if (keys.size <= most) break
        keys.delete(key)
        surplus.push(key)
      }
      if (keys.size === 0) records.delete(peerId)
    }
    return surplus
  }

  /** Discards the in-memory index, so that it is reloaded from the database on the next write. */
  reset(): void {
    this.#records = undefined
  }

  #isForeign(key: string): boolean {
    return key.startsWith(PROVIDER_PREFIX) && peerOfRecord(key) !== this.self
  }

  /**
   * Returns the number of records that each peer may keep. This is lower than the normal per-peer
   * limit if the total limit is exceeded.
   */
  #mostAllowed(counts: number[]): number {
    const total = counts.reduce((sum, count) => sum + count, 0)
    if (total <= this.#recordsMax) return this.#peerRecordsMax
    // Peers with few records keep them. The others share the remaining space.
    counts.sort((a, b) => a - b)
    let left = this.#recordsMax * SHARE_KEPT
    for (const [index, count] of counts.entries()) {
      const share = Math.floor(left / (counts.length - index))
      if (count > share) return Math.min(share, this.#peerRecordsMax)
      left -= count
    }
    return this.#peerRecordsMax
  }

  async #read(): Promise<Map<string, Set<string>>> {
    const found: [key: string, atMs: number][] = []
    const range = { gt: PROVIDER_PREFIX, lt: `${PROVIDER_PREFIX}\xff` }
    for await (const [key, value] of this.#db.iterator(range)) {
      if (this.#isForeign(key)) found.push([key, readVarint(value)])
    }
    const records = new Map<string, Set<string>>()
    for (const [key] of found.sort(([, a], [, b]) => a - b)) recordsOf(records, key).add(key)
    return records
  }
}

function recordsOf(records: Map<string, Set<string>>, key: string): Set<string> {
  const peerId = peerOfRecord(key)
  const known = records.get(peerId)
  if (known !== undefined) return known
  const fresh = new Set<string>()
  records.set(peerId, fresh)
  return fresh
}

/** Extracts the provider's peer id from a record key. */
export function peerOfRecord(key: string): string {
  return key.slice(key.lastIndexOf('/') + 1)
}

/**
 * Encodes a non-negative integer as an unsigned varint. Values above 32 bits, such as timestamps,
 * are supported.
 */
export function varint(value: number): Uint8Array {
  const bytes: number[] = []
  let rest = value
  while (rest >= 0x80) {
    bytes.push((rest % 0x80) | 0x80)
    rest = Math.floor(rest / 0x80)
  }
  bytes.push(rest)
  return Uint8Array.from(bytes)
}

/** Decodes the unsigned varint at the start of `bytes`. */
export function readVarint(bytes: Uint8Array): number {
  let value = 0
  let scale = 1
  for (const byte of bytes) {
    value += (byte & 0x7f) * scale
    scale *= 0x80
    if (byte < 0x80) break
  }
  return value
}
