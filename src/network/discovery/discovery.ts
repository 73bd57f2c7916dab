/**
 * Manages provider records in the DHT: announces the CIDs that this node has, and finds the peers
 * that have a given CID. Callers pass CIDs, but only their discovery keys reach the DHT.
 */
import type { CID } from 'multiformats/cid'
import {
  type AbortOptions,
  backoffMs,
  type Clock,
  DpsError,
  delay,
  HOUR_MS,
  PacedWorker,
  type Part,
  type Random,
  systemClock,
  systemRandom,
  systemTimers,
  type Table,
  yieldEvery,
} from '../../base/index.js'
import type { Log, Metrics } from '../../observability/index.js'
import type { Host } from '../host.js'
import { Announcer } from './announcer.js'
import { type ProvideKey, provideKey, textOf } from './keys.js'
import { ProvideQueue, type ScheduleInit } from './queue.js'
import { type FindOptions, findInDht, hasDhtPeers, type Provider, TABLE_POLL_MS } from './search.js'

export interface DiscoveryStatus {
  /** Number of keys that this node announces and re-announces. */
  roots: number
  /** Number of keys whose announcement is overdue. */
  waiting: number
  /** The time at which the next key is due to be announced, in milliseconds since the epoch. */
  nextAtMs?: number
}

export interface DiscoveryComponents {
  host: Host
  /**
   * The table that stores the announcement schedule: a sublevel of `meta` with utf8 keys and `view`
   * values.
   */
  table: Table
  /**
   * Checks which of the multihashes this node still serves. It is called before each
   * announcement, and keys whose data is gone are no longer announced.
   * @default all keys are assumed to be stored
   */
  holds?(multihashes: readonly Uint8Array[]): Promise<boolean[]>
  log: Log
  metrics?: Metrics
  clock?: Clock
  random?: Random
}

export interface DiscoveryInit extends ScheduleInit {
  /**
   * Selects which CIDs are announced in the background: `roots` announces files and folders, `all`
   * also announces their chunks, and `none` announces only CIDs that are passed to `provide`.
   * @default 'roots'
   */
  strategy?: ProvideStrategy
  /**
   * Minimum time between checks for due re-announcements, so that more of them are sent together.
   * @default 10 min, or a tenth of the interval if that is shorter
   */
  gatherMs?: number
}

export type ProvideStrategy = 'roots' | 'all' | 'none'

/**
 * Maximum number of keys in one announcement batch. If the node stops or crashes during a batch, at
 * most this many keys are announced again.
 */
const BATCH_KEYS = 2048
const GATHER_MS = 10 * 60_000
/**
 * Minimum delay before retrying a failed announcement. A new connection triggers the retry early.
 */
const RETRY_MIN_MS = 1000
const RETRY_MAX_MS = 5 * 60_000
const TABLE_POLL_MAX_MS = 5000
/**
 * Delay before the worker runs, which coalesces the consecutive `provideLater` calls of one
 * publish.
 */
const COALESCE_MS = 20
/**
 * How long, in milliseconds, the background worker skips keys that a `provide` call is announcing.
 * If the node stops before the call finishes, the worker announces them after this delay.
 */
const CLAIM_MS = 5 * 60_000

/**
 * Keeps this node's CIDs announced in the DHT according to a persistent schedule, and looks up the
 * providers of other CIDs.
 */
export class Discovery implements Part {
  readonly serviceId = 'discovery'
  readonly strategy: ProvideStrategy
  readonly #host: Host
  readonly #holds: DiscoveryComponents['holds']
  readonly #log: Log
  readonly #clock: Clock
  readonly #random: Random
  readonly #queue: ProvideQueue
  readonly #announcer: Announcer
  readonly #gatherMs: number
  readonly #metrics: Metrics | undefined
  readonly #stopping = new AbortController()
  #announced: { inc(count: number): void } | undefined
  readonly #worker: PacedWorker
  /**
   * Whether the queue's key counts are known to be correct. False at startup and after a failure.
   */
  #isCounted = false
  /** Number of failed announcements since the last fully successful one. */
  #failures = 0
  /** True if an event has arrived since the worker last checked the queue. */
  #hasNews = false
  /**
   * Number of times since the last event that the worker has found the routing table empty even
   * though peers are connected.
   */
  #emptyPolls = 0

  constructor(components: DiscoveryComponents, init: DiscoveryInit = {}) {
    this.#host = components.host
    this.#holds = components.holds
    this.#log = components.log.child({ component: 'discovery', service_id: this.serviceId })
    this.#clock = components.clock ?? systemClock
    this.#random = components.random ?? systemRandom
    this.#queue = new ProvideQueue(components.table, this.#clock, init)
    this.#announcer = new Announcer(components.host, this.#log)
    this.#metrics = components.metrics
    this.#gatherMs = init.gatherMs ?? Math.min(GATHER_MS, (init.intervalMs ?? Infinity) / 10)
    this.strategy = init.strategy ?? 'roots'
    const context = { clock: this.#clock, timers: systemTimers, log: this.#log }
    this.#worker = new PacedWorker(context, (signal) => this.#announceDue(signal), {
      name: 'dht-announcements',
      isBestEffort: true,
      follow: () => [this.#host.onConnect(() => this.#notifyWorker())],
      retryMinMs: RETRY_MIN_MS,
      retryMaxMs: RETRY_MAX_MS,
      onError: (err, { failures }) => {
        this.#isCounted = false
        this.#log[failures === 1 ? 'warn' : 'debug'](
          { err },
          'announcing to the DHT failed, will retry',
        )
      },
    })
  }

  /** Registers the discovery metrics and starts the background announcements. */
  async start(): Promise<void> {
    this.#registerMetrics()
    this.#worker.start()
  }

  /**
   * Stops the background announcements and running searches, and waits for pending schedule changes
   * to be written.
   */
  async stop(): Promise<void> {
    this.#stopping.abort(new DpsError('CANCELLED', 'this node is stopping'))
    await this.#worker.stop()
    await this.#queue.settled()
  }

  /** Returns how many keys are scheduled and overdue, and when the next one is due. */
  status(): DiscoveryStatus {
    const { size, waiting, nextAtMs } = this.#queue
    return { roots: size, waiting, ...(nextAtMs === undefined ? {} : { nextAtMs }) }
  }

  /**
   * Announces the CIDs immediately and keeps them announced. Resolves when the peers closest to
   * each key have stored the record. `peers: 0` means that no peer was reachable, in which case the
   * worker announces the keys once a peer connects.
   */
  async provide(cids: Iterable<CID>, options: AbortOptions = {}): Promise<{ peers: number }> {
    const keys = await keysOf(cids)
    const claimedUntilMs = this.#clock.now() + CLAIM_MS
    const texts = keys.map(({ text }) => text)
    await this.#queue.add(texts, claimedUntilMs)
    await this.#storeOwnRecords(texts)
    try {
      const { done, failed, peers } = await this.#announcer.announce(keys, options)
      this.#announced?.inc(done.length)
      await this.#queue.done(done)
      await this.#queue.postpone(failed, this.#clock.now())
      return { peers }
    } catch (error) {
      await this.#queue.postpone(keys, this.#clock.now())
      throw error
    } finally {
      this.#notifyWorker()
    }
  }

  /**
   * Announces the CIDs in the background and keeps them announced, even across restarts. CIDs that
   * are already announced keep their schedule, so repeated calls are cheap.
   */
  async provideLater(cids: Iterable<CID>): Promise<void> {
    if (this.strategy === 'none') return
    const fresh = await this.#queue.add(textsOf(cids), this.#clock.now())
    if (fresh.length === 0) return
    // Store our own records immediately, so that a peer that queries this node directly finds them.
    await this.#storeOwnRecords(fresh)
    this.#notifyWorker()
  }

  /**
   * Stops announcing the CIDs and deletes this node's own records for them. Records on other peers
   * expire after 48 hours.
   */
  async forget(cids: Iterable<CID>): Promise<void> {
    const texts = textsOf(cids)
    await this.#queue.forget(texts)
    await this.#host.store.deleteProvider(recordTexts(texts), this.#host.peerId)
  }

  /**
   * Stops announcing any of the given CIDs that this node no longer serves, for example after
   * garbage collection.
   */
  async forgetFreed(cids: Iterable<CID>): Promise<void> {
    const texts = textsOf(cids)
    const isAnnounced = await this.#queue.has(texts)
    await this.#dropMissing(texts.filter((_, i) => isAnnounced[i]).map((text) => provideKey(text)))
  }

  /** Checks whether this node is announcing the CID. */
  async isProviding(cid: CID): Promise<boolean> {
    const [is = false] = await this.#queue.has(textsOf([cid]))
    return is
  }

  /** Finds peers that claim to have the CID. See {@link findInDht}. */
  findProviders(cid: CID, options: FindOptions = {}): AsyncGenerator<Provider> {
    return findInDht(this.#host, cid, options, this.#stopping.signal)
  }

  async #announceDue(signal: AbortSignal): Promise<number> {
    await this.#prepare(signal)
    const queued = hasDhtPeers(this.#host) ? await this.#queue.due(BATCH_KEYS) : []
    const due = await this.#dropMissing(queued)
    if (due.length === 0) return queued.length > 0 ? 0 : this.#idleMs()
    const { done, failed, peers } = await this.#announcer.announce(due, { signal })
    this.#announced?.inc(done.length)
    await this.#storeOwnRecords(await this.#queue.done(done))
    if (done.length > 0) this.#log.debug({ keys: done.length, peers }, 'announced')
    this.#failures = failed.length === 0 ? 0 : this.#failures + 1
    if (this.#failures === 0) return 0
    return backoffMs(this.#failures - 1, RETRY_MIN_MS, RETRY_MAX_MS, this.#random)
  }

  /**
   * Prepares a worker run by coalescing bursts of events and bringing the key counts up to date.
   */
  async #prepare(signal: AbortSignal): Promise<void> {
    if (!this.#isCounted) {
      await this.#queue.recount()
      await this.#queue.migrate()
      // Data may have been freed while the node was stopped. Keys beyond the first batch are
      // checked when they become due.
      await this.#dropMissing(await this.#queue.first())
      this.#isCounted = true
    } else if (this.#hasNews) await delay(COALESCE_MS, { signal })
    // No event arrived, so any due keys became due through the passage of time.
    else if (this.#queue.waiting === 0 && this.#isDue()) await this.#queue.countDue()
    this.#hasNews = false
    await this.#queue.rescheduleFarFuture()
  }

  /** Returns the keys whose data is still stored on this node, and stops announcing the others. */
  async #dropMissing(keys: ProvideKey[]): Promise<ProvideKey[]> {
    if (this.#holds === undefined || keys.length === 0) return keys
    const here = await this.#holds(keys.map(({ multihash }) => multihash))
    const gone = keys.filter((_, i) => !here[i]).map(({ text }) => text)
    if (gone.length === 0) return keys
    await this.#queue.forget(gone)
    await this.#host.store.deleteProvider(recordTexts(gone), this.#host.peerId)
    return keys.filter((_, i) => here[i])
  }

  #idleMs(): number {
    const { waiting, nextAtMs } = this.#queue
    if (!hasDhtPeers(this.#host)) {
      if (waiting === 0 || this.#host.peers().length === 0) return this.#gatherMs
      return Math.min(TABLE_POLL_MS * 2 ** this.#emptyPolls++, TABLE_POLL_MAX_MS)
    }
    if (nextAtMs === undefined) return this.#gatherMs
    // Cap the wait at an hour, because the clock may be adjusted in the meantime.
    return Math.max(this.#gatherMs, Math.min(HOUR_MS, nextAtMs - this.#clock.now()))
  }

  #isDue(): boolean {
    const { nextAtMs } = this.#queue
    return nextAtMs !== undefined && nextAtMs <= this.#clock.now()
  }

  #notifyWorker(): void {
    this.#hasNews = true
    this.#emptyPolls = 0
    this.#worker.wake()
  }

  async #storeOwnRecords(texts: readonly string[]): Promise<void> {
    await this.#host.store.putProvider(recordTexts(texts), this.#host.peerId, this.#clock.now())
  }

  #registerMetrics(): void {
    this.#announced = this.#metrics?.counter({
      name: 'dps_discovery_announced_total',
      help: 'Keys for which peers stored a provider record.',
    })
    this.#metrics?.gauge({
      name: 'dps_discovery_keys',
      help: 'Keys that this node announces in the DHT.',
      collect: (gauge) => gauge.set(this.#queue.size),
    })
    this.#metrics?.gauge({
      name: 'dps_discovery_waiting_keys',
      help: 'Keys whose announcement is overdue.',
      collect: (gauge) => gauge.set(this.#queue.waiting),
    })
  }
}

/** Converts keys of the schedule to those of their provider records, one at a time. */
function* recordTexts(texts: readonly string[]): Generator<string> {
  for (const text of texts) yield textOf(provideKey(text).dhtKey)
}

function textsOf(cids: Iterable<CID>): string[] {
  return [...new Set([...cids].map((cid) => textOf(cid.multihash.bytes)))]
}

/**
 * Converts CIDs to DHT keys. It yields to the event loop after every 512 keys, because hashing
 * thousands of keys takes a long time.
 */
async function keysOf(cids: Iterable<CID>): Promise<ProvideKey[]> {
  const keys: ProvideKey[] = []
  const turn = yieldEvery(512)
  for (const text of textsOf(cids)) {
    keys.push(provideKey(text))
    await turn()
  }
  return keys
}
