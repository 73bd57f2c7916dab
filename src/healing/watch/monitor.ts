/**
 * Monitors the cluster in the background. It takes samples for charts, and verifies the history at
 * most once a day so that corruption raises an alert.
 */

import {
  type AbortOptions,
  type Clock,
  PacedWorker,
  type Part,
  SaveSchedule,
  type Table,
  untilMultipleOf,
} from '../../base/index.js'
import type { Fact } from '../../health/index.js'
import type { History } from '../../metadata/index.js'
import type { WorkerComponents } from '../../observability/index.js'
import type { ClusterWatch } from './cluster-watch.js'
import { Moves } from './moves.js'
import { type ClusterSample, SAMPLE_EVERY_MS, Samples } from './samples.js'

export interface MonitorComponents extends WorkerComponents {
  watch(): Pick<ClusterWatch, 'nodes'>
  history: Pick<History, 'verify'>
  /** Returns a counter that changes whenever this node has written something. */
  changes(): number
  table: Pick<Table, 'get' | 'put'>
  clock: Pick<Clock, 'now' | 'monotonicMs'>
}

const SAMPLES_KEY = 'samples'
const SAVE_EVERY_MS = 5 * 60_000
const VERIFY_EVERY_MS = 24 * 3_600_000
/** Delay before the first history check, so that it does not slow down startup. */
const VERIFY_FIRST_MS = 10 * 60_000
/**
 * Maximum fraction of time spent on the history check, which reads all retained states and some of
 * the blocks.
 */
const VERIFY_SHARE = 0.1
/**
 * Working time above which a history check counts as long. If a long check finds no corruption, the
 * next one is delayed by a multiple of its working time, even across restarts.
 */
const VERIFY_LONG_MS = 10_000
const VERIFY_REST_FACTOR = 2_000
const VERIFY_REST_MS_MAX = 30 * VERIFY_EVERY_MS
const VERIFIED_KEY = 'history-check-due'
/**
 * Key under which the starting block height of the next partial history check is saved. The value
 * is negated while a block is corrupt.
 */
const VERIFY_FROM_KEY = 'history-check-from'

/** Service that samples cluster statistics for charts and periodically verifies the history. */
export class Monitor implements Part {
  readonly serviceId = 'monitor'
  readonly moves = new Moves()
  readonly samples = new Samples()
  /** Whether the last check of the history found corruption, even before a restart. */
  #isCorrupt = false
  readonly #components: MonitorComponents
  readonly #sampler: PacedWorker
  readonly #verifier: PacedWorker
  readonly #saves: SaveSchedule

  constructor(components: MonitorComponents) {
    this.#components = components
    this.#saves = new SaveSchedule(components.clock, SAVE_EVERY_MS)
    const log = components.log.child({ component: 'durability', service_id: this.serviceId })
    this.#sampler = new PacedWorker(components, () => this.#sample(), {
      name: 'health-samples',
      onError: (err) => log.debug({ err }, 'could not take a sample'),
    })
    this.#verifier = new PacedWorker(components, (signal) => this.#verify({ signal }), {
      name: 'history-check',
      retryMinMs: VERIFY_FIRST_MS,
      onError: (err) => log.debug({ err }, 'could not check the history'),
    })
  }

  /** Loads the saved samples, and starts sampling and the periodic history check. */
  async start(): Promise<void> {
    const saved = await this.#components.table.get(SAMPLES_KEY)
    if (saved !== undefined) this.samples.load(Buffer.from(saved).toString())
    this.#isCorrupt = (await this.#numberAt(VERIFY_FROM_KEY)) < 0
    this.#sampler.start(SAMPLE_EVERY_MS)
    this.#verifier.start(VERIFY_FIRST_MS)
  }

  /** Stops the background work and saves the samples. */
  async stop(): Promise<void> {
    await Promise.all([this.#sampler.stop(), this.#verifier.stop()])
    await this.#save()
  }

  /**
   * Returns the samples from the last `rangeMs` milliseconds, along with the interval between them.
   */
  readSamples(rangeMs: number): { stepMs: number; samples: ClusterSample[] } {
    return this.samples.read(rangeMs, this.#components.clock.now())
  }

  /** Reports whether the history is corrupt. */
  facts(): Fact[] {
    return this.#isCorrupt ? [{ code: 'history-corrupt' }] : []
  }

  async #numberAt(key: string): Promise<number> {
    return Number(Buffer.from((await this.#components.table.get(key)) ?? '').toString())
  }

  async #sample(): Promise<number> {
    const { watch, clock, changes } = this.#components
    const nodes = watch().nodes()
    const timeMs = clock.now()
    const sum = (values: number[]) => values.reduce((total, value) => total + value, 0)
    const writes = nodes.map(({ writeMs }) => writeMs).filter((writeMs) => writeMs > 0)
    this.moves.update(nodes, timeMs)
    this.samples.add({
      timeMs,
      inRate: sum(nodes.map(({ clientInRate }) => clientInRate)),
      outRate: sum(nodes.map(({ clientOutRate }) => clientOutRate)),
      writeMsMax: Math.max(0, ...writes),
      writeMs: writes.length > 0 ? sum(writes) / writes.length : 0,
      usedBytes: sum(nodes.map(({ usedBytes = 0 }) => usedBytes)),
    })
    if (this.#saves.isDue(changes())) await this.#save()
    return untilMultipleOf(SAMPLE_EVERY_MS, clock)
  }

  async #save(): Promise<void> {
    this.#saves.noteSaved()
    await this.#components.table.put(SAMPLES_KEY, Buffer.from(this.samples.toJson()))
  }

  async #verify(options: AbortOptions): Promise<number> {
    const { history, table, clock } = this.#components
    const dueMs = await this.#numberAt(VERIFIED_KEY)
    const leftMs = dueMs - clock.now()
    // More time than the maximum can only remain if the clock was running ahead.
    if (!(leftMs > 0 && leftMs <= VERIFY_REST_MS_MAX)) {
      const startedMs = clock.monotonicMs()
      const saved = (await this.#numberAt(VERIFY_FROM_KEY)) || 1
      const from = Math.abs(saved)
      // Only long checks save a due time, so `dueMs` shows whether the checks are long.
      const days = dueMs > 0 ? VERIFY_REST_MS_MAX / VERIFY_EVERY_MS : 1
      // After corruption is found, everything is checked, even across restarts. Otherwise the alert
      // would disappear when the check moved on to another part.
      const part = { from: !this.#isCorrupt && saved > 0 ? from : undefined, days }
      for await (const event of history.verify({ ...options, ...part, share: VERIFY_SHARE })) {
        if (event.type !== 'summary') continue
        const { damaged, next = from } = event
        this.#isCorrupt = damaged > 0
        const value = damaged === 0 ? next : -from
        if (value !== saved) await table.put(VERIFY_FROM_KEY, Buffer.from(`${value}`))
      }
      const workedMs = (clock.monotonicMs() - startedMs) * VERIFY_SHARE
      const restMs = Math.min(VERIFY_REST_MS_MAX, workedMs * VERIFY_REST_FACTOR)
      if (workedMs > VERIFY_LONG_MS && !this.#isCorrupt)
        await table.put(VERIFIED_KEY, Buffer.from(`${clock.now() + restMs}`))
    }
    // Aligned with the other periodic work that wakes the disks.
    return untilMultipleOf(VERIFY_EVERY_MS, clock)
  }
}
