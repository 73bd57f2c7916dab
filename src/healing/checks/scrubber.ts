/**
 * Reads every stored chunk once per period, so that silent corruption is found while other copies
 * still exist. The scrubber also finds garbage that the collection queue has missed, and corrects
 * the counters.
 *
 * Chunks are read in digest order. Digests are uniformly distributed, so a pass that is halfway
 * through the digest space has read half of the chunks. Every few hours the scrubber reads in a
 * burst until it is back on schedule, which lets disks spin down in between. After a restart it
 * resumes at the same digest, and a node that was powered off catches up gradually.
 */

import {
  type AbortOptions,
  batches,
  type Clock,
  DISK_IDLE_INTERVAL_MS,
  PacedWorker,
  type Part,
  type Table,
  untilMultipleOf,
} from '../../base/index.js'
import type { Digest } from '../../content/index.js'
import type { Log, WorkerComponents } from '../../observability/index.js'
import type { ChunkStore } from '../../store/index.js'
import type { DiskScrubber } from './disk-scrubber.js'
import { BATCH_CHUNKS, fractionBefore, readBatch } from './read-batch.js'
import type { Verifier, VerifyEvent } from './verifier.js'

export interface ScrubberComponents extends WorkerComponents {
  store: Pick<ChunkStore, 'list' | 'get' | 'quarantine'>
  verifier: Pick<Verifier, 'verify' | 'repairCorrupt'>
  /** Checks whether any of the given chunks, which the scrubber has just read, are garbage. */
  findGarbage?(digests: readonly Digest[]): Promise<void>
  /** Recomputes the store's counters at the end of each scrub pass. */
  recount?(options: AbortOptions): Promise<void>
  /** Verifies the metadata at the end of a manual `run`. */
  checkMetadata?(options: AbortOptions): Promise<void>
  /** The scrubs of single disks, which a pause and the status include. */
  damagedDisks?: Pick<DiskScrubber, 'progress' | 'wake'>
  /** Table in which the progress of the current scrub pass is persisted. */
  table: Pick<Table, 'get' | 'put'>
  clock: Pick<Clock, 'now' | 'monotonicMs'>
}

export interface ScrubberInit {
  /**
   * Duration, in milliseconds, of one background scrub pass over all chunks. If 0, there are no
   * periodic passes.
   */
  periodMs: number
}

export interface ScrubStatus {
  /** State of background scrubbing. `off` means that it is disabled in the settings. */
  state: 'on' | 'paused' | 'off'
  periodMs: number
  /** Start time of the current scrub pass, in milliseconds since the Unix epoch. */
  startedMs: number
  /** Completed fraction of the current scrub pass, from 0 to 1. */
  done: number
  checked: number
  /**
   * Number of corrupt chunks found in the current scrub pass. They may have been repaired since.
   */
  damaged: number
  /** Time at which the last complete scrub pass ended, or undefined if none has completed yet. */
  lastEndedMs: number | undefined
  /** The disks that are being read in full because corruption was found on them. */
  damagedDisks: { path: string; done: number; found: number }[]
}

interface Progress {
  startedMs: number
  /** Hex digest of the last chunk that was read. Empty at the start of a pass. */
  after: string
  checked: number
  damaged: number
  isPaused: boolean
  lastEndedMs?: number
}

const KEY = 'scrub'
/** Minimum number of read bursts per scrub pass. It matters only if the scrub period is short. */
const BURSTS_MIN = 4
/**
 * Delay before the scrubber's first burst of reads, so that it does not compete with the first
 * requests after startup.
 */
const FIRST_BURST_MS = 60_000
const RETRY_MS = 10 * 60_000
const SHARE = 0.1

/** Service that verifies all stored chunks in the background and repairs the corrupt ones. */
export class Scrubber implements Part {
  readonly serviceId = 'scrubber'
  readonly #components: ScrubberComponents
  readonly #periodMs: number
  readonly #log: Log
  readonly #worker: PacedWorker
  #progress: Progress = { startedMs: 0, after: '', checked: 0, damaged: 0, isPaused: false }

  constructor(components: ScrubberComponents, { periodMs }: ScrubberInit) {
    this.#components = components
    this.#periodMs = periodMs
    this.#log = components.log.child({ component: 'durability', service_id: this.serviceId })
    this.#worker = new PacedWorker(components, (signal) => this.#step(signal), {
      name: 'scrub',
      share: SHARE,
      retryMinMs: RETRY_MS,
      onError: (err) => this.#log.warn({ err }, 'could not check the stored chunks'),
    })
  }

  /** Loads the saved progress and, unless it is disabled, schedules background scrubbing. */
  async start(): Promise<void> {
    const { table, clock } = this.#components
    const stored = await table.get(KEY)
    if (stored !== undefined) this.#progress = JSON.parse(Buffer.from(stored).toString())
    // The start time is saved now, so that a machine that never stays on until the first burst
    // still catches up on its next start. The write may fail on a full disk.
    else await this.#save({ startedMs: clock.now() }).catch(() => {})
    if (this.#periodMs > 0)
      this.#worker.start(Math.min(FIRST_BURST_MS, this.#periodMs / BURSTS_MIN))
  }

  /** Stops background scrubbing. The next start resumes from the saved position. */
  stop(): Promise<void> {
    return this.#worker.stop()
  }

  /** Returns the state of background scrubbing and the progress of the current pass. */
  status(): ScrubStatus {
    const { after, isPaused, lastEndedMs, startedMs, checked, damaged } = this.#progress
    return {
      state: isPaused ? 'paused' : this.#periodMs === 0 ? 'off' : 'on',
      periodMs: this.#periodMs,
      startedMs,
      done: fractionBefore(after),
      checked,
      damaged,
      lastEndedMs,
      damagedDisks: this.#components.damagedDisks?.progress() ?? [],
    }
  }

  /** Whether a person has paused scrubbing. */
  get isPaused(): boolean {
    return this.#progress.isPaused
  }

  /**
   * Pauses or resumes background scrubbing. The setting survives a restart. `run` still works while
   * scrubbing is paused.
   */
  async setPaused(isPaused: boolean): Promise<void> {
    await this.#save({ isPaused })
    this.#worker.wake()
    this.#components.damagedDisks?.wake()
  }

  /**
   * Reads all chunks now and repairs corrupt ones from other nodes. A new background pass starts
   * afterwards.
   */
  async *run(options: AbortOptions = {}): AsyncGenerator<VerifyEvent> {
    for await (const event of this.#components.verifier.verify({ ...options, repair: true })) {
      if (event.type === 'summary') {
        for await (const chunks of batches(this.#components.store.list(options), BATCH_CHUNKS))
          await this.#findGarbage(chunks.map(({ digest }) => digest))
        await this.#endPass(options)
        await this.#components.checkMetadata?.(options)
      }
      yield event
    }
  }

  /**
   * Scrubs the next batch of chunks that are due.
   * @returns the delay until the next step in milliseconds, 0 if more chunks are already due, or
   *   undefined if scrubbing is paused
   */
  async #step(signal: AbortSignal): Promise<number | undefined> {
    const { store, clock } = this.#components
    const progress = this.#progress
    if (progress.isPaused) return undefined
    // If the clock has jumped backwards, the pass continues from its current position.
    const doneMs = this.status().done * this.#periodMs
    if (progress.startedMs > clock.now()) {
      await this.#save({ startedMs: Math.floor(clock.now() - doneMs) })
      return 0
    }
    const due = (clock.now() - progress.startedMs) / this.#periodMs
    const batch = await readBatch(store, progress.after, { signal, upTo: due })
    const { after, digests, damaged: found } = batch
    await this.#findGarbage(digests)
    // The progress changed during this step, for example because a new pass has started.
    if (this.#progress !== progress) return 0
    const checked = progress.checked + digests.length
    if (digests.length > 0) await this.#save({ after, checked, damaged: progress.damaged + found })
    if (found > 0) await this.#repair(found, signal)
    if (batch.isEnd && due >= 1) await this.#endPass({ signal })
    if (batch.isFull) return 0
    return untilMultipleOf(Math.min(DISK_IDLE_INTERVAL_MS, this.#periodMs / BURSTS_MIN), clock)
  }

  async #repair(found: number, signal: AbortSignal): Promise<void> {
    const { repaired } = await this.#components.verifier.repairCorrupt({ signal })
    this.#log.warn({ damaged: found, repaired }, 'found damaged chunks')
  }

  /**
   * Checks the given chunks for garbage. Errors, such as a full disk, are only logged because they
   * must not stop the scan for corruption.
   */
  async #findGarbage(digests: readonly Digest[]): Promise<void> {
    await this.#components.findGarbage?.(digests).catch((err) => {
      this.#log.warn({ err }, 'could not scan for garbage')
    })
  }

  async #endPass(options: AbortOptions): Promise<void> {
    await this.#components.recount?.(options).catch((err) => {
      options.signal?.throwIfAborted()
      this.#log.warn({ err }, 'could not check the counters')
    })
    const nowMs = this.#components.clock.now()
    await this.#save({ startedMs: nowMs, after: '', checked: 0, damaged: 0, lastEndedMs: nowMs })
  }

  async #save(changes: Partial<Progress>): Promise<void> {
    this.#progress = { ...this.#progress, ...changes }
    await this.#components.table.put(KEY, Buffer.from(JSON.stringify(this.#progress)))
  }
}
