/**
 * Persists the state that the cluster clock needs after a restart. On the leader, it also corrects
 * the timestamps that were written while a clock was wrong, as soon as the time is right again.
 */

import {
  type AbortOptions,
  MINUTE_MS,
  PacedWorker,
  type Part,
  SaveSchedule,
  type Table,
} from '../../base/index.js'
import type { WorkerComponents } from '../../observability/index.js'
import type { MetadataClient } from '../client/index.js'
import {
  CORRECTED_MAX,
  correctedRecord,
  DATED_RECORDS,
  readCorrection,
  type TimeCorrection,
  TimestampCorrector,
} from '../commands/index.js'
import { readCluster } from '../members/index.js'
import {
  bytesOfKey,
  type KeyText,
  prefixEnd,
  textOfKey,
  type View,
} from '../state-machine/index.js'
import { leaderWorker } from '../workers/index.js'
import type { ClusterClock, SavedClock } from './cluster-clock.js'

type ClockTable = Pick<Table, 'get' | 'put'>

export interface TimeKeeperComponents extends WorkerComponents {
  metadata: Pick<MetadataClient, 'status' | 'read' | 'execute' | 'onChange' | 'onApplied'>
  clock: ClusterClock
  table: ClockTable
}

const KEY = 'clock'
const POLL_MS = 1_000
/**
 * Interval, in milliseconds, between routine saves of the clock state. Unless the clock jumps,
 * saving more often would only measure the machine's downtime more precisely.
 */
const SAVE_MS = 10 * MINUTE_MS

/**
 * Loads the saved clock state. Returns undefined on the first start, or if the record is corrupt.
 */
export async function savedClockOf(table: ClockTable): Promise<SavedClock | undefined> {
  const bytes = await table.get(KEY)
  try {
    return bytes && JSON.parse(Buffer.from(bytes).toString())
  } catch {
    return undefined
  }
}

/**
 * Runs the background workers that save the cluster clock and, on the leader, correct wrong
 * timestamps.
 */
export class TimeKeeper implements Part {
  readonly serviceId = 'time-keeper'
  readonly #components: TimeKeeperComponents
  readonly #saving: PacedWorker
  readonly #correcting: PacedWorker
  readonly #saves: SaveSchedule
  #savedDoubts = ''

  constructor(components: TimeKeeperComponents) {
    this.#components = components
    this.#saves = new SaveSchedule(components.clock, SAVE_MS)
    const { metadata, log } = components
    this.#saving = new PacedWorker(components, () => this.#saveIfChanged(), {
      name: 'clock-saving',
      follow: (worker) => [metadata.onApplied(() => worker.noteChange())],
      slowsWhenIdle: true,
      retryMinMs: MINUTE_MS,
      onError: (err) => log.debug({ component: 'metadata', err }, 'could not save the clock state'),
    })
    this.#correcting = leaderWorker(components, (signal) => this.#correct({ signal }), {
      name: 'date-correction',
      task: 'correct the timestamps written by a wrong clock',
      slowsWhenIdle: true,
    })
  }

  /** Starts the workers that save the clock and correct timestamps. */
  async start(): Promise<void> {
    this.#saving.start()
    this.#correcting.start()
  }

  /** Stops the workers and saves the clock one last time. */
  async stop(): Promise<void> {
    await Promise.all([this.#saving.stop(), this.#correcting.stop()])
    // Ignore a failure such as a full disk. The next process then just knows less precisely how
    // long the node was stopped.
    await this.#save(this.#components.clock.save()).catch(() => {})
  }

  async #saveIfChanged(): Promise<number> {
    const { clock, log } = this.#components
    const doubt = clock.doubt()
    const saved = clock.save()
    const { jumps, behindSinceMs, setBackMs, dissent } = saved.timeline
    const doubts = JSON.stringify([doubt?.kind, jumps, behindSinceMs, setBackMs, dissent])
    const isChanged = doubts !== this.#savedDoubts
    if (!this.#saves.isDue(saved.stateMs ?? 0) && !isChanged) return POLL_MS
    if (isChanged && doubt !== undefined && !(doubt.kind === 'ahead' && doubt.isAtStart)) {
      log.warn({ component: 'metadata', doubt }, 'the clock may be wrong')
    }
    await this.#save(saved)
    this.#saves.noteSaved()
    this.#savedDoubts = doubts
    return POLL_MS
  }

  #save(saved: SavedClock): Promise<void> {
    return this.#components.table.put(KEY, Buffer.from(JSON.stringify(saved)))
  }

  async #correct(options: AbortOptions): Promise<number | undefined> {
    const { metadata, clock, log } = this.#components
    const view = await metadata.read({ stale: true })
    const foundedMs = readCluster(view)?.createdAtMs ?? Number.POSITIVE_INFINITY
    const correction = readCorrection(view)
    const shift = clock.neededShift(foundedMs)
    // A forward shift keeps being reported until its correction has finished, so don't start it
    // twice.
    if (shift !== undefined && (correction === undefined || shift.shiftMs < 0)) {
      // A new leader may not have applied its predecessor's correction yet.
      const index = view.appliedIndex
      if ((await metadata.read(options)).appliedIndex !== index && shift.shiftMs > 0) return 0
      if (clock.neededShift(foundedMs) === undefined) return 0
      // The monotonic clock has fractional milliseconds, but the state stores only integers.
      const shiftMs = Math.round(shift.shiftMs)
      const notBeforeMs = Math.round(shift.notBeforeMs)
      const beyondMs = Math.round(shift.beyondMs ?? 0)
      await metadata.execute({ type: 'correctTime', shiftMs, notBeforeMs, beyondMs }, options)
      log.warn(
        { component: 'metadata', shiftMs },
        'the clock was wrong; correcting the affected timestamps',
      )
      return 0
    }
    if (correction !== undefined) await this.#correctDates(view, correction, options)
    return POLL_MS
  }

  /**
   * Scans all records with timestamps and corrects the wrong ones in batches. After a leader
   * change, the new leader starts over, which is safe because the correction is idempotent.
   */
  async #correctDates(view: View, correction: TimeCorrection, options: AbortOptions) {
    const { metadata, clock } = this.#components
    const { atMs } = correction
    const keys: KeyText[] = []
    const send = (isLast: boolean) =>
      metadata.execute({ type: 'correctDates', atMs, keys: keys.splice(0), isLast }, options)
    for (const prefix of Object.keys(DATED_RECORDS)) {
      const gte = bytesOfKey(prefix)
      for await (const rows of view.range({ gte, lt: prefixEnd(gte) }, options)) {
        const dates = new TimestampCorrector(correction, clock.now())
        for (const [key, bytes] of rows) {
          if (correctedRecord(dates, textOfKey(key), bytes)) keys.push(textOfKey(key))
          if (keys.length === CORRECTED_MAX) await send(false)
        }
      }
      if (keys.length > 0) await send(false)
    }
    await send(true)
  }
}
