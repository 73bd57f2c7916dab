/**
 * Announces many keys to the DHT at once. kad-dht's own `provide()` runs one query and opens about
 * twenty streams for each key. Here, the keys are sorted by their position in the key space,
 * neighbouring keys share one query, and each peer receives all of its records over a single
 * stream. The records and the wire format are the same as kad-dht's.
 */
import { peerIdFromString } from '@libp2p/peer-id'
import { type AbortOptions, Deadline } from '../../base/index.js'
import type { Log } from '../../observability/index.js'
import type { Host } from '../host.js'
import { PEER_ADDRS_MAX } from '../workarounds/peer-store.js'
import { encodeProvider, encodeProviderRecord, sendRecords } from './kad.js'
import { type KadPeer, kadIdOf, nearest, type ProvideKey, regionEnd } from './keys.js'

export interface Announced {
  /** Keys that at least one peer has acknowledged. */
  done: ProvideKey[]
  failed: ProvideKey[]
  /** Number of distinct peers that acknowledged at least one record. */
  peers: number
}

/** Maximum number of peers that records are sent to concurrently. */
const STREAMS_MAX = 8
/**
 * Maximum number of keys encoded in one batch. It is limited because encoding blocks the event loop
 * for a few milliseconds.
 */
const REGION_KEYS_MAX = 2048
const QUERY_TIMEOUT_MS = 20_000

/**
 * Publishes provider records to the DHT in bulk, sharing peer lookups and streams between
 * neighbouring keys.
 */
export class Announcer {
  readonly #host: Pick<Host, 'libp2p' | 'openStream' | 'kadProtocol' | 'peerId'>
  readonly #log: Log

  constructor(host: Pick<Host, 'libp2p' | 'openStream' | 'kadProtocol' | 'peerId'>, log: Log) {
    this.#host = host
    this.#log = log
  }

  /**
   * Sends a provider record for each key to the peers closest to it. Peer failures do not cause an
   * error; keys that no peer acknowledged are returned in `failed`.
   */
  async announce(keys: readonly ProvideKey[], options: AbortOptions = {}): Promise<Announced> {
    const sorted = [...keys].sort((a, b) => Buffer.compare(a.kadId, b.kadId))
    const reached = new Set<string>()
    const result: Announced = { done: [], failed: [], peers: 0 }
    const addrs = this.#host.libp2p
      .getMultiaddrs()
      .slice(0, PEER_ADDRS_MAX)
      .map(({ bytes }) => bytes)
    // Peers discard a provider record without an address.
    if (addrs.length === 0) return { ...result, failed: sorted }
    const self = peerIdFromString(this.#host.peerId).toMultihash().bytes
    const provider = encodeProvider(self, addrs)
    for (let start = 0; start < sorted.length; ) {
      const { end, peers } = await this.#nextRegion(sorted, start, options)
      const region = sorted.slice(start, end)
      const acknowledged = await this.#send(region, peers, provider, reached, options)
      for (const [index, key] of region.entries()) {
        ;(acknowledged[index] ? result.done : result.failed).push(key)
      }
      start = end
    }
    return { ...result, peers: reached.size }
  }

  /**
   * Finds the run of keys beginning at `start` that can be announced to the same peers. Returns the
   * run's end index and those peers.
   */
  async #nextRegion(keys: readonly ProvideKey[], start: number, options: AbortOptions) {
    const { k } = this.#host.libp2p.services.dht
    const closest = await this.#closestPeers(keys[start]!, options)
    const end = Math.min(regionEnd(keys, start, closest, k), start + REGION_KEYS_MAX)
    if (closest.length < k || end - start < 2) return { end, peers: closest }
    // The peers closest to the last key can differ slightly from those closest to the first key.
    const others = await this.#closestPeers(keys[end - 1]!, options)
    const known = new Set(closest.map(({ peerId }) => peerId))
    return { end, peers: [...closest, ...others.filter(({ peerId }) => !known.has(peerId))] }
  }

  async #closestPeers({ dhtKey }: ProvideKey, options: AbortOptions): Promise<KadPeer[]> {
    const found = new Map<string, KadPeer>()
    const answered = new Map<string, KadPeer>()
    const deadline = new Deadline(QUERY_TIMEOUT_MS, { signal: options.signal })
    const { signal } = deadline
    const add = (to: Map<string, KadPeer>, id: KadPeerId) => {
      const peerId = id.toString()
      if (peerId !== this.#host.peerId) {
        to.set(peerId, { peerId, kadId: kadIdOf(id.toMultihash().bytes) })
      }
    }
    try {
      const { dht } = this.#host.libp2p.services
      for await (const event of dht.getClosestPeers(dhtKey, { signal })) {
        if (event.name === 'FINAL_PEER') add(found, event.peer.id)
        else if (event.name === 'PEER_RESPONSE') add(answered, event.from)
      }
    } catch (err) {
      options.signal?.throwIfAborted()
      this.#log.debug({ err }, 'a query for closest peers failed')
    } finally {
      deadline.clear()
    }
    // A query that timed out reports no closest peers, but the peers that responded to it are good
    // candidates.
    return [...(found.size > 0 ? found : answered).values()]
  }

  /**
   * Sends each key's record to the peers closest to that key.
   *
   * @returns for each key in the region, whether at least one peer acknowledged its record
   */
  async #send(
    region: readonly ProvideKey[],
    peers: readonly KadPeer[],
    provider: Uint8Array,
    reached: Set<string>,
    options: AbortOptions,
  ): Promise<boolean[]> {
    const { k } = this.#host.libp2p.services.dht
    const records = region.map(({ dhtKey }) => encodeProviderRecord(dhtKey, provider))
    const indexesOf = new Map<string, number[]>(peers.map(({ peerId }) => [peerId, []]))
    for (const [index, { kadId }] of region.entries()) {
      for (const { peerId } of nearest(kadId, peers, k)) indexesOf.get(peerId)!.push(index)
    }
    const acknowledged = region.map(() => false)
    const work = [...indexesOf]
    const sender = async () => {
      for (let next = work.pop(); next !== undefined; next = work.pop()) {
        const [peerId, indexes] = next
        const count = await this.#sendTo(
          peerId,
          indexes.map((index) => records[index]!),
          options,
        )
        if (count > 0) reached.add(peerId)
        for (const index of indexes.slice(0, count)) acknowledged[index] = true
      }
    }
    await Promise.all(Array.from({ length: STREAMS_MAX }, sender))
    return acknowledged
  }

  async #sendTo(peerId: string, records: Uint8Array[], options: AbortOptions): Promise<number> {
    if (records.length === 0) return 0
    const open = (o: AbortOptions) => this.#host.openStream(peerId, this.#host.kadProtocol, o)
    const sent = await sendRecords(open, records, options)
    if (sent.error !== undefined) {
      const fields = { peer: peerId, err: sent.error, acknowledged: sent.acknowledged }
      this.#log.debug(fields, 'could not send provider records')
    }
    return sent.acknowledged
  }
}

interface KadPeerId {
  toString(): string
  toMultihash(): { bytes: Uint8Array }
}
