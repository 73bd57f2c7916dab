/**
 * Keeps an index of all extents up to date with this node's replica. A large index is saved now and then, so that a
 * start reads only the extents that have changed since.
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

const KEY = 'extents'
const READ_KEY = 'extents-read'
/** A restored index is checked when the start is long over. */
const CHECK_FIRST_MS = 10 * 60_000
/** Reading so few extents takes no longer than reading a saved index. */
const UNSAVED_EXTENTS_MAX = 256
/** The index is saved after one page of the ledger's changes for so many of its bytes, so each change costs the same. */
const BYTES_PER_PAGE = 32 * 1024
/** Limits for the pages between two saves. The state has 2,048. */
const PAGES_MIN = 8
const PAGES_MAX = 1024
/** Changes that come together are saved together. */
const SAVE_DELAY_MS = 2_000

export class ExtentOverview extends WorkerPart implements Part {
  readonly serviceId = 'extent-overview'
  readonly #components: ExtentOverviewComponents
  protected readonly worker: PacedWorker
  #index: ExtentIndex | undefined
  /** The next index, while it is read. It follows the state too. */
  #loading: ExtentIndex | undefined
  /** The number of times that another state has replaced the followed one. */
  #replacements = 0
  /** Ends with the latest change of an extent that was followed. */
  #followed: LedgerPage | undefined
  /** The date at which the index was made from all extents, also by an earlier process. */
  #readAtMs = 0
  /** The monotonic time at which that is done again. */
  #checkAtMs = 0
  /** The page of the ledger's changes from which on the index is saved again. */
  #saveAtPage = 0
  /** Speed at which the members copy extents. */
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
      onError: (err) => log.debug({ err }, 'could not read the extents; trying again'),
    })
  }

  /** Undefined until all extents are known. */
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
    // A daily check, so that no mistake is saved for ever.
    else if (clock.monotonicMs() >= this.#checkAtMs) await this.#load(undefined, options)
    await this.#saveIfDue()
    return Math.max(1, Math.ceil(this.#checkAtMs - clock.monotonicMs()))
  }

  /** Without a saved index that fits, it reads all extents. That takes a few seconds for each million. */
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
    // A date in the future means that one of the two clocks was wrong.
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
    // If this fails, the next start only has more to read.
    const { table } = this.#components
    await table
      .put(KEY, index.toBytes(followed))
      .then(() => table.put(READ_KEY, Buffer.from(`${this.#readAtMs}`)))
      .catch(() => {})
  }
}
