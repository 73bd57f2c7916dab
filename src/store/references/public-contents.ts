/**
 * Tracks which chunks peers outside the cluster may read: everything that is reachable from a
 * public root.
 *
 * Reference counts are updated in the background after each change to the roots, so a request costs
 * one lookup and never has to walk a manifest.
 */
import {
  type AbortOptions,
  DpsError,
  PacedWorker,
  SerialQueue,
  systemTime,
  withDeadline,
} from '../../base/index.js'
import { type Digest, digestKey } from '../../content/index.js'
import type { Log } from '../../observability/index.js'
import { sharedLookups } from '../lookups.js'
import type { MetaDb } from './meta.js'
import {
  type CountsStore,
  type MetaBatch,
  ReferenceCounts,
  type RootDigest,
} from './reference-counts.js'

export interface PublicContentsInit {
  areRoots(digests: readonly Digest[]): Promise<boolean[]>
  roots(): AsyncIterable<RootDigest>
  exclusive<T>(work: () => Promise<T>): Promise<T>
  /** Called with the blocks that are about to lose their last public reference. */
  onReleased(digests: readonly Digest[]): void
  log: Log
}

/**
 * Key of the flag indicating that the reference counts cover all public roots. The flag is absent
 * initially and during a recount.
 */
const COUNTED = 'counted'
/** Delay before retrying after a disk error or an unreadable manifest. */
const RETRY_MS = 30_000
/**
 * Delay before the references of a fetched copy are counted, because the user who fetched it is
 * usually still reading it.
 */
const UNHURRIED_MS = 10_000

/**
 * Maintains reference counts from the public roots, and uses them to check whether a chunk is
 * public.
 */
export class PublicContents {
  readonly #meta: MetaDb
  readonly #init: PublicContentsInit
  readonly #counts: ReferenceCounts
  readonly #lookUp = sharedLookups((digests) => this.#counts.areReferenced(digests))
  readonly #flags: ReturnType<typeof flagsOf>
  readonly #stopping = new AbortController()
  /**
   * Number of changes to the roots so far. `#settled` is the last change that the counts include.
   */
  #changes = 1
  #settled = 0
  /** The last change that removed a pin. An earlier process may have left one uncounted. */
  #removal = 1
  /** The roots that {@link hide} was given, and the blocks that only they keep public. */
  #hidden = { id: '', blocks: new Set<string>() }
  #isStarted = false
  /** True if a change may be waiting for the worker's timer before its references are counted. */
  #isDeferred = false
  /** True if the reference counts are incomplete because some manifests could not be read. */
  #isIncomplete = false
  readonly #worker: PacedWorker
  readonly #settling = new SerialQueue()
  /** Lookups that are waiting for the next round of reference counting. */
  #waiting: (() => void)[] = []

  constructor(meta: MetaDb, store: CountsStore, init: PublicContentsInit) {
    this.#meta = meta
    this.#init = init
    this.#flags = flagsOf(meta)
    this.#counts = new ReferenceCounts(meta, store, {
      name: 'public',
      // These writes are not synced, because peers are waiting for newly published data and a wrong
      // count causes no data loss.
      sync: false,
      areRoots: init.areRoots,
      exclusive: init.exclusive,
      rowsFor: async (released) => {
        if (released.length > 0) init.onReleased(released)
        return []
      },
      onRound: () => this.#notifyWaiting(),
    })
    // The store reports its own errors.
    const context = { ...systemTime, log: init.log }
    this.#worker = new PacedWorker(context, (signal) => this.#work(signal), {
      name: 'public-chunk-counts',
      retryMinMs: RETRY_MS,
    })
  }

  /** Whether the counts include all changes so far. */
  get isExact(): boolean {
    return this.#settled === this.#changes && !this.#isIncomplete
  }

  /** Starts the background worker, which updates the counts now and after each change. */
  start(): void {
    this.#isStarted = true
    this.#worker.start()
  }

  /** Stops the background worker and cancels the lookups that are waiting for it. */
  async stop(): Promise<void> {
    this.#isStarted = false
    this.#stopping.abort(new DpsError('CANCELLED', 'the node is stopping'))
    this.#notifyWaiting()
    await this.#worker.stop()
  }

  /**
   * Adds a request to recount `root` to the batch that modifies it. Call {@link changed} after
   * writing the batch.
   */
  requestCount(batch: MetaBatch, root: RootDigest): void {
    this.#counts.requestCount(batch, root)
  }

  /**
   * Notifies the worker that the public roots have changed.
   *
   * @param isUrgent false defers the counting by a few seconds, unless a lookup needs it sooner
   * @param isRemoval makes all lookups wait for the counting
   */
  changed({ isUrgent = true, isRemoval = false } = {}): void {
    this.#changes++
    if (isRemoval) this.#removal = this.#changes
    if (isUrgent) this.#wake()
    else {
      this.#isDeferred = true
      this.#worker.wakeWithin(UNHURRIED_MS)
    }
  }

  /**
   * Treats these roots as private without writing anything, until the next call. It is for pins that
   * have expired on a disk that refuses their removal.
   */
  async hide(roots: readonly Digest[]): Promise<void> {
    const id = roots.length === 0 ? '' : `${this.#settled} ${roots.map(digestKey).join('')}`
    if (id === this.#hidden.id) return
    const blocks = new Set<string>()
    const release = this.#counts.simulateReleases((digest) => blocks.add(digestKey(digest)))
    for (const root of roots) await release(root)
    this.#hidden = { id, blocks }
  }

  #wake(): void {
    this.#isDeferred = false
    this.#worker.wake()
  }

  /**
   * Checks whether each chunk is public. If counting is still in progress, it waits up to `waitMs`
   * for chunks that are not yet known to be public, and then treats them as private. It waits as
   * long for the removal of a pin to be counted.
   */
  includes(
    digests: readonly Digest[],
    options: AbortOptions & { waitMs: number },
  ): Promise<boolean[]> {
    const lookUp = async () =>
      (await this.#lookUp(digests)).map((is, i) => is && !this.#isHidden(digests[i]!))
    return this.#whenCounted(lookUp, (found) => found.every(Boolean), options)
  }

  /** Returns the public digest that has this discovery key. It waits like {@link includes}. */
  find(key: Uint8Array, options: AbortOptions & { waitMs: number }): Promise<Digest | undefined> {
    const lookUp = async () => {
      const digest = await this.#counts.find(key)
      return digest && !this.#isHidden(digest) ? digest : undefined
    }
    return this.#whenCounted(lookUp, (digest) => digest !== undefined, options)
  }

  #isHidden(digest: Digest): boolean {
    const { blocks } = this.#hidden
    return blocks.size > 0 && blocks.has(digestKey(digest))
  }

  /** Repeats a lookup after each round of counting, until its result is final or the time is up. */
  async #whenCounted<T>(
    lookUp: () => Promise<T>,
    isComplete: (found: T) => boolean,
    { waitMs, signal }: AbortOptions & { waitMs: number },
  ): Promise<T> {
    const deadline = performance.now() + waitMs
    while (true) {
      const isSettled = this.#settled === this.#changes
      // Register before the lookup, so that a round that finishes in between is not missed.
      const round = isSettled
        ? undefined
        : new Promise<void>((resolve) => this.#waiting.push(resolve))
      const mayBeStale = this.#isStarted && this.#settled < this.#removal
      const found = await lookUp()
      const leftMs = deadline - performance.now()
      if (round === undefined || leftMs <= 0 || (!mayBeStale && isComplete(found))) return found
      if (this.#isDeferred) this.#wake()
      await withDeadline(Math.ceil(leftMs), 'counting', () => round, { signal }).catch(() => {})
      signal?.throwIfAborted()
      this.#stopping.signal.throwIfAborted()
    }
  }

  /**
   * Brings the public reference counts up to date with all changes so far. Unreadable manifests are
   * retried later.
   */
  settle(options: AbortOptions = {}): Promise<void> {
    return this.#settling.run(() => this.#settle(options))
  }

  async #settle(options: AbortOptions): Promise<void> {
    while (this.#settled < this.#changes) {
      const changes = this.#changes
      const isCounted = (await this.#flags.get(COUNTED)) !== undefined
      // The initial full count can wait until this node starts serving peers.
      if (!isCounted && !this.#isStarted) return
      if (!isCounted || this.#counts.needsRecount) await this.#recount(options)
      const unreadable = await this.#counts.settle(options)
      if (this.#counts.needsRecount) continue
      this.#settled = changes
      this.#isIncomplete = unreadable.length > 0
      this.#notifyWaiting()
    }
    this.#notifyWaiting()
  }

  async #recount(options: AbortOptions): Promise<void> {
    const flag = { sublevel: this.#flags }
    await this.#meta.batch().del(COUNTED, flag).write({ sync: true })
    const finish = () => this.#meta.batch().put(COUNTED, '1', flag).write({ sync: true })
    await this.#counts.recount(this.#init.roots(), finish, options)
  }

  async #work(signal: AbortSignal): Promise<number | undefined> {
    if (this.#isIncomplete) this.#changes++
    await this.settle({ signal })
    return this.#isIncomplete ? RETRY_MS : undefined
  }

  #notifyWaiting(): void {
    for (const resolve of this.#waiting.splice(0)) resolve()
  }
}

function flagsOf(meta: MetaDb) {
  return meta.sublevel<string, string>('public-flags', {
    keyEncoding: 'utf8',
    valueEncoding: 'utf8',
  })
}
