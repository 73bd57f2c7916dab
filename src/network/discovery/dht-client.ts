/** A DHT client for hosts that have no database and do not store records for other peers. */
import type { CID } from 'multiformats/cid'
import { HOUR_MS, PacedWorker, systemTime } from '../../base/index.js'
import type { Log } from '../../observability/index.js'
import type { Host } from '../host.js'
import { Announcer } from './announcer.js'
import { type ProvideKey, provideKey, textOf } from './keys.js'
import { type FindOptions, findInDht, hasDhtPeers, type Provider } from './search.js'

/**
 * Interval between re-announcements. It is well within the 48 hours for which records are valid.
 */
const REANNOUNCE_MS = 12 * HOUR_MS
/**
 * Delay before announcing after a peer connects, because it takes a few round trips for the peer to
 * enter the routing table.
 */
const AFTER_CONNECT_MS = 200
const RETRY_MS = 2_000

/**
 * Finds providers in the DHT, and keeps a small number of CIDs announced for as long as the process
 * runs.
 */
export class DhtClient {
  readonly #host: Host
  readonly #keys: ProvideKey[] = []
  readonly #worker: PacedWorker
  #isAnnounced = false

  constructor(host: Host, log: Log) {
    this.#host = host
    const announcer = new Announcer(host, log)
    const step = async (signal: AbortSignal) => {
      const keys = [...this.#keys]
      const { done } = hasDhtPeers(host) ? await announcer.announce(keys, { signal }) : { done: [] }
      this.#isAnnounced = done.length === this.#keys.length
      return this.#isAnnounced ? REANNOUNCE_MS : RETRY_MS
    }
    const onConnect = () => this.#isAnnounced || this.#worker.wakeWithin(AFTER_CONNECT_MS)
    this.#worker = new PacedWorker({ ...systemTime, log }, step, {
      name: 'dht-announcements',
      follow: () => [host.onConnect(onConnect)],
    })
  }

  /** Announces the CID in the background, as soon as the host is connected to a node. */
  announce(cid: CID): void {
    if (this.#keys.push(provideKey(textOf(cid.multihash.bytes))) === 1) this.#worker.start()
    else this.#worker.wake()
  }

  /** Finds peers that claim to have the CID. See {@link findInDht}. */
  findProviders(cid: CID, options: FindOptions = {}): AsyncGenerator<Provider> {
    return findInDht(this.#host, cid, options)
  }

  /** Stops announcing CIDs in the background. */
  stop(): Promise<void> {
    return this.#worker.stop()
  }
}
