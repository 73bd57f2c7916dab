/**
 * Reads all of a disk on which corruption was found, and reports the disk until that is done. Bad
 * sectors come in groups, and those that no reader has met yet cost redundancy unnoticed.
 *
 * `DiskErrors` decides when a scrub is due, and keeps its position across restarts. Unlike the
 * periodic scrub, this one covers a single disk and is not spread over a period.
 */
import {
  type AbortOptions,
  type Clock,
  DAY_MS,
  MINUTE_MS,
  PacedWorker,
  type Part,
} from '../../base/index.js'
import type { Fact } from '../../health/index.js'
import type { Log, WorkerComponents } from '../../observability/index.js'
import type { CheckedDisk, DiskErrors } from '../../store/index.js'
import type { CorruptChunks } from './corrupt-chunks.js'
import { fractionBefore, readBatch } from './read-batch.js'
import type { Verifier } from './verifier.js'

export interface DiskScrubberComponents extends WorkerComponents {
  disks(): readonly CheckedDisk[]
  errors: DiskErrors
  corruptChunks: Pick<CorruptChunks, 'refresh'>
  verifier: Pick<Verifier, 'repairCorrupt'>
  /** Verifies the databases in the data directory. */
  checkMetadata(options: AbortOptions): Promise<void>
  /** Whether a person has paused scrubbing. */
  isPaused(): boolean
  clock: Pick<Clock, 'now' | 'monotonicMs'>
}

/** The disk stays free for users half of the time. A hard disk of 4 TB then takes about two days. */
const SHARE = 0.5
/** Lets the reader that found an error repair it first. */
const AFTER_ERROR_MS = 5_000
/** Lets the other members connect after a start, because repairs need them. */
const AFTER_START_MS = 15_000
/** Interval at which a scrub that is due but can't continue is tried again. */
const BLOCKED_MS = MINUTE_MS
/** A disk should be replaced after this many errors, or after fewer in separate incidents. */
const UNRELIABLE = { errors: 10, repeatedErrors: 3 }
/** That advice ends after this long without an error, which is the default scrub period. */
const UNRELIABLE_MS = 30 * DAY_MS

/** Service that scrubs the disks on which corruption was found, one after the other. */
export class DiskScrubber implements Part {
  readonly serviceId = 'disk-scrubber'
  readonly #components: DiskScrubberComponents
  readonly #log: Log
  readonly #worker: PacedWorker
  /** Number of running verifications that read all disks anyway. */
  #fullReads = 0
  /** Whether corrupt chunks may be waiting for a repair, as they may after a restart. */
  #needsRepair = true

  constructor(components: DiskScrubberComponents) {
    this.#components = components
    this.#log = components.log.child({ component: 'durability', service_id: this.serviceId })
    this.#worker = new PacedWorker(components, (signal) => this.#step({ signal }), {
      name: 'disk-scrub',
      share: SHARE,
      retryMinMs: AFTER_START_MS,
      retryMaxMs: 10 * MINUTE_MS,
      onError: (err) => this.#log.warn({ err }, 'could not check a damaged disk'),
    })
  }

  /** Resumes the scrubs that are due, and starts one after each new error. */
  async start(): Promise<void> {
    this.#components.errors.onError = () => {
      this.#needsRepair = true
      this.wake()
    }
    this.#worker.start(AFTER_START_MS)
  }

  /** Stops scrubbing. The next start resumes from the saved position. */
  stop(): Promise<void> {
    return this.#worker.stop()
  }

  /** Continues soon, for example after scrubbing was resumed. */
  wake(): void {
    this.#worker.wakeWithin(AFTER_ERROR_MS)
  }

  /** Lists the disks whose scrub is due or running, with the completed fraction from 0 to 1. */
  progress(): { path: string; done: number; found: number }[] {
    const { disks, errors } = this.#components
    return disks().flatMap((disk) => {
      const { scrub } = errors.of(disk) ?? {}
      return scrub ? { path: disk.path, done: fractionBefore(scrub.after), found: scrub.found } : []
    })
  }

  /** Reports the disks that are not fully checked yet, and those that should be replaced. */
  facts(): Fact[] {
    const { disks, errors, clock, isPaused } = this.#components
    const facts = disks().flatMap((disk): Fact[] => {
      const { count = 0, incidents = 0, lastMs = 0 } = errors.of(disk) ?? {}
      const limit = incidents > 1 ? UNRELIABLE.repeatedErrors : UNRELIABLE.errors
      if (count < limit || Math.abs(clock.now() - lastMs) >= UNRELIABLE_MS) return []
      const { id: subject, path, dataDir } = disk
      return [{ code: 'disk-unreliable', subject, disk: path, count, lastMs, dataDir }]
    })
    const due = this.progress()
    if (due.length === 0) return facts
    const scrub = {
      disk: due[0]!.path,
      otherDisks: due.slice(1).map(({ path }) => path),
      count: due.reduce((sum, { found }) => sum + found, 0),
      done: due.reduce((sum, { done }) => sum + done, 0) / due.length,
    }
    return [...facts, { code: isPaused() ? 'disk-scrub-paused' : 'disk-scrubbing', ...scrub }]
  }

  /**
   * Passes on the events of a verification that reads every chunk, and lets it stand in for the
   * scrubs that are due, so that no disk is read twice.
   */
  async *during<Event extends { type: string }>(
    events: AsyncIterable<Event>,
  ): AsyncGenerator<Event> {
    const { disks } = this.#components
    const before = disks().map(({ store }) => store)
    this.#fullReads++
    try {
      for await (const event of events) {
        // The verification skips a disk that is absent or failing.
        if (event.type === 'summary')
          for (const disk of disks())
            if (disk.store && before.includes(disk.store))
              await this.#finish(disk, { isFresh: true })
        yield event
      }
    } finally {
      this.#fullReads--
      this.wake()
    }
  }

  async #step(options: AbortOptions): Promise<number | undefined> {
    const { disks, errors, isPaused } = this.#components
    if (isPaused() || this.#fullReads > 0) return undefined
    const due = disks().filter((disk) => errors.dueInMs(disk) !== undefined)
    if (due.length === 0) return undefined
    const isBlocked = (disk: CheckedDisk) =>
      !disk.store || (disk.hasCorruptVolume && errors.of(disk)?.scrub?.isDeferred)
    const next = due.find((disk) => !isBlocked(disk) && errors.dueInMs(disk) === 0)
    if (next !== undefined) return await this.#scrubBatch(next, options).then(() => 0)
    await this.#repair(options)
    return Math.min(BLOCKED_MS, ...due.map((disk) => errors.dueInMs(disk) || BLOCKED_MS))
  }

  async #scrubBatch(disk: CheckedDisk, options: AbortOptions): Promise<void> {
    const { errors, clock, checkMetadata } = this.#components
    const startedMs = clock.monotonicMs()
    const from = errors.of(disk)!.scrub!.after
    const { after, isEnd } = await readBatch(disk.store!, from, options)
    // A full verification may have ended this scrub in the meantime.
    if (errors.of(disk)?.scrub?.after !== from) return
    errors.advance(disk, after, clock.monotonicMs() - startedMs)
    await this.#repair(options)
    if (!isEnd) return
    // The databases report and repair their own corruption.
    if (disk.dataDir !== undefined)
      await checkMetadata(options).catch((err) => {
        options.signal?.throwIfAborted()
        this.#log.warn({ err }, 'could not check the metadata')
      })
    await this.#finish(disk)
  }

  async #finish(disk: CheckedDisk, how?: { isFresh: boolean }): Promise<void> {
    const { disks, errors, corruptChunks } = this.#components
    const { scrub } = errors.of(disk) ?? {}
    if (scrub === undefined) return
    // What could not be repaired must be listed before this disk's warning ends.
    await corruptChunks.refresh()
    const isPartial = disks().some(({ id, hasCorruptVolume }) => id === disk.id && hasCorruptVolume)
    errors.finish(disk, { ...how, isPartial })
    this.#log.info({ disk: disk.path, errors: scrub.found }, 'finished checking a damaged disk')
  }

  async #repair(options: AbortOptions): Promise<void> {
    if (!this.#needsRepair) return
    this.#needsRepair = false
    const { damaged, repaired } = await this.#components.verifier.repairCorrupt(options)
    if (damaged > 0) this.#log.warn({ damaged, repaired }, 'found damaged chunks')
  }
}
