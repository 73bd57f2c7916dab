/**
 * Keeps an in-memory index of all extents in sync with this node's replica. A large index is saved
 * periodically, so that startup only has to read the extents that have changed since.
 */

import {
  type AbortOptions,
  type Clock,
  DAY_MS,
  PacedWorker,
  type Part,
  type Table,
  untilMultipleOf,
  WorkerPart,
} from '../../base/index.js'
import {
  ExtentIndex,
  type Getter,
  type KeyText,
  type LedgerPage,
  latestLedgerPage,
  type Metadata,
} from '../../metadata/index.js'
import type { WorkerComponents } from '../../observability/index.js'
import { CopyRate } from './rate.js'

export interface ExtentOverviewComponents extends WorkerComponents {
  metadata: Pick<Metadata, 'read' | 'onApplied'>
  table: Pick<Table, 'get' | 'put'>
  clock: Pick<Clock, 'now' | 'monotonicMs'>
}

/** The key `extents` may still hold an index in an earlier format, without dead bytes. */
const KEY = 'extents-2'
const READ_KEY = 'extents-read'
/**
 * Minimum delay before an index restored from disk is rebuilt as a check, so that the work does not
 * slow down startup.
 */
const CHECK_FIRST_MS = 10 * 60_000
/**
 * Maximum number of extents for which the index is not saved to disk. Up to this size, rebuilding
 * the index is as fast as loading it.
 */
const UNSAVED_EXTENTS_MAX = 256
/**
 * Controls how often the extent index is saved: the interval between saves is one ledger page for
 * every this many bytes of index. A larger index is thus saved less often, which keeps the
 * amortized cost per change constant.
 */
const BYTES_PER_PAGE = 32 * 1024
/**
 * Lower and upper bounds on the number of ledger pages between saves of the extent index. The
 * replicated state retains 2,048 pages.
 */
const PAGES_MIN = 8
const PAGES_MAX = 1024
/** Delay before the extent index is saved, so that a burst of changes results in one write. */
const SAVE_DELAY_MS = 2_000

/**
 * Service that maintains the in-memory index of all extents and measures how fast they are being
 * copied.
 */
export class ExtentOverview extends WorkerPart implements Part {
  readonly serviceId = 'extent-overview'
  readonly #components: ExtentOverviewComponents
  protected readonly worker: PacedWorker
  #index: ExtentIndex | undefined
  /** The replacement index while it is being loaded. It also receives state updates. */
  #loading: ExtentIndex | undefined
  /**
   * Number of times the whole replicated state has been replaced. Used to discard an index that
   * became stale while it was loading.
   */
  #replacements = 0
  /** Ledger page that ends with the latest extent change applied to the index. */
  #followed: LedgerPage | undefined
  /**
   * Wall-clock time at which the index was last built from all extents, possibly by an earlier
   * process.
   */
  #readAtMs = 0
  /** Monotonic time at which the index is next rebuilt from all extents. */
  #checkAtMs = 0
  /** Number of the ledger page at which the index is next saved. */
  #saveAtPage = 0
  /** Measures the rate at which members copy extents. */
  readonly rate: CopyRate

  constructor(components: ExtentOverviewComponents) {
    super()
    this.#components = components
    this.rate = new CopyRate(components.clock)
    const log = components.log.child({ component: 'durability', service_id: this.serviceId })
    this.worker = new PacedWorker(components, (signal) => this.#step({ signal }), {
      name: 'extent-overview',
      follow: () => [
        components.metadata.onApplied((keys, state) => {
          if (keys !== 'all') this.#update(keys, state)
          else {
            this.#index = this.#loading = undefined
            this.#replacements++
            this.worker.wake()
          }
        }),
      ],
      onError: (err) => log.debug({ err }, 'could not read the extents; retrying'),
    })
  }

  /** The extent index, or undefined until all extents have been loaded. */
  get index():
    | Pick<ExtentIndex, 'groups' | 'extentsIn' | 'extentsLargerThan' | 'policies'>
    | undefined {
    return this.#index
  }

  #update(keys: readonly KeyText[], state: Getter): void {
    this.#loading?.update(keys, state)
    const index = this.#index
    if (index === undefined) return
    const before = index.copiedBytes
    if (!index.update(keys, state)) return
    if (index.copiedBytes > before) this.rate.add(index.copiedBytes - before)
    this.#followed = latestLedgerPage(state)
    if (this.#followed.number >= this.#saveAtPage) this.worker.wakeWithin(SAVE_DELAY_MS)
  }

  async #step(options: AbortOptions): Promise<number> {
    const { table, clock } = this.#components
    if (this.#index === undefined)
      await this.#load(await table.get(KEY).catch(() => undefined), options)
    // The index is rebuilt daily, so that an error in it cannot persist forever.
    else if (clock.monotonicMs() >= this.#checkAtMs) await this.#load(undefined, options)
    await this.#saveIfDue()
    return Math.max(1, Math.ceil(this.#checkAtMs - clock.monotonicMs()))
  }

  /**
   * Loads the index from its saved form. If there is no usable saved index, it reads all extents,
   * which takes a few seconds per million.
   */
  async #load(saved: Uint8Array | undefined, options: AbortOptions): Promise<void> {
    const { metadata, clock, table } = this.#components
    const savedAt = saved && (await table.get(READ_KEY).catch(() => undefined))
    const replacements = this.#replacements
    const view = await metadata.read({ ...options, stale: true })
    const followed = latestLedgerPage(view)
    const restored = saved && ExtentIndex.fromBytes(saved, view)
    const index = restored ?? new ExtentIndex()
    this.#loading = index
    await (restored ? index.policies : index).load(view, options)
    this.#loading = undefined
    if (this.#replacements !== replacements) return
    this.#index = index
    this.#followed = followed
    this.#readAtMs = restored ? Number(Buffer.from(savedAt ?? '').toString()) || 0 : clock.now()
    const ageMs = clock.now() - this.#readAtMs
    // A timestamp in the future means that the clock is wrong now or was wrong then.
    const leftMs = Math.max(CHECK_FIRST_MS, ageMs < 0 ? 0 : DAY_MS - ageMs)
    this.#checkAtMs = clock.monotonicMs() + (restored ? leftMs : untilMultipleOf(DAY_MS, clock))
    this.#saveAtPage = restored ? followed.number + 1 : 0
  }

  async #saveIfDue(): Promise<void> {
    const [index, followed] = [this.#index, this.#followed]
    if (index === undefined || followed === undefined || followed.number < this.#saveAtPage) return
    const pages = Math.min(PAGES_MAX, Math.max(PAGES_MIN, index.sizeBytes / BYTES_PER_PAGE))
    this.#saveAtPage = followed.number + pages
    const count = index.groups().reduce((sum, { extents }) => sum + extents, 0)
    if (count <= UNSAVED_EXTENTS_MAX) return
    // A failure is harmless: the next startup just has more to read.
    const { table } = this.#components
    await table
      .put(KEY, index.toBytes(followed))
      .then(() => table.put(READ_KEY, Buffer.from(`${this.#readAtMs}`)))
      .catch(() => {})
  }
}
