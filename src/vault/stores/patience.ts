/**
 * Lets the requests of a long job outlast an outage of the store. It decides which requests get {@link Retries}. The job
 * itself is not repeated, so it keeps all its progress. Without a job, a failed request fails at once.
 */
import {
  type AbortOptions,
  childController,
  type DpsError,
  MINUTE_MS,
  Retries,
  systemClock,
  toDpsError,
} from '../../base/index.js'

/** A job fails when one request has failed for this long. */
const PATIENCE_MS = 5 * MINUTE_MS
/** A request that still fails after this long has met more than a hiccup. */
const OUTAGE_MS = 5_000
/** A person's read gets this long for its own attempt, before the failures of a job end it. */
const OWN_ATTEMPT_MS = 2_000

export interface LongJob {
  /** Gets a text for people when requests begin to wait for the store, and an empty one when none waits any more. */
  onWait(notice: string): void
  /** Gets each further error of a request that has failed for some seconds, and nothing when such a request succeeds. */
  onLongWait?(error?: DpsError): void
  /** True if the schedule repeats the job. Then it doesn't wait for a store that is busy from the beginning. */
  isScheduled?: boolean
  /** True if the job has reached the store before a pause. */
  isResumed?: boolean
  /** Runs before each write that follows a wait of any request, and throws if the job has lost its right to write meanwhile. */
  checkMayWrite?(): Promise<void>
}

export interface PatientRequest extends AbortOptions {
  isWrite?: boolean
  /** `busy` if the store is at its address, `away` if that address may be wrong, and undefined if the failure will last. */
  outageOf(error: DpsError): 'busy' | 'away' | undefined
}

interface RunningJob extends LongJob {
  hasRead: boolean
  /** The number of requests that wait now. */
  waiting: number
  /** How often requests have paused, and how many of these pauses were before the last `checkMayWrite`. */
  pauses: number
  checkedPauses: number
}

export class Patience {
  #job: RunningJob | undefined
  readonly #readers = new Set<(error: DpsError) => void>()

  /** True once the job has read an object, so that its address and login are right. */
  get hasReached(): boolean {
    return this.#job?.hasRead === true
  }

  /** From now on, all requests of the store wait for it, also those that readers share with the job. */
  begin(job: LongJob): void {
    this.#job = { ...job, hasRead: job.isResumed === true, waiting: 0, pauses: 0, checkedPauses: 0 }
  }

  /** Requests that wait fail after their pause. */
  end(): void {
    this.#job = undefined
  }

  /** The store calls this when it has sent bytes of an object. */
  noteRead(): void {
    if (this.#job !== undefined) this.#job.hasRead = true
  }

  /** Runs a request until it succeeds, or fails for good. Then the job waits for no further request. */
  async run<T>(
    attempt: () => Promise<T>,
    { signal, isWrite = false, outageOf }: PatientRequest,
  ): Promise<T> {
    const job = this.#job
    if (job === undefined) return attempt()
    const startMs = systemClock.monotonicMs()
    let isWaiting = false
    let isLong = false
    const onOutage = (error: unknown) => {
      isWaiting = true
      if (job.waiting++ === 0) job.onWait(noticeOf(toDpsError(error)))
    }
    const retries = new Retries({ forMs: PATIENCE_MS, onOutage, signal })
    try {
      for (;;) {
        const { pauses } = job
        if (isWrite && job.checkedPauses < pauses) {
          await job.checkMayWrite?.()
          job.checkedPauses = Math.max(job.checkedPauses, pauses)
        }
        try {
          const result = await attempt()
          if (isLong && job === this.#job) job.onLongWait?.()
          return result
        } catch (thrown) {
          signal?.throwIfAborted()
          const error = toDpsError(thrown)
          const outage = outageOf(error)
          const mayWait = job.hasRead ? outage : outage === 'busy' && !job.isScheduled
          if (!mayWait || job !== this.#job) throw thrown
          if (!isWrite) for (const giveUp of this.#readers) giveUp(error)
          isLong = isWaiting && systemClock.monotonicMs() - startMs >= OUTAGE_MS
          if (isLong) job.onLongWait?.(error)
          await retries.after(thrown).catch((last) => {
            if (!signal?.aborted) this.end()
            throw last
          })
          if (job !== this.#job) throw thrown
          job.pauses++
        }
      }
    } finally {
      if (isWaiting && --job.waiting === 0) job.onWait('')
    }
  }

  /** For a read that a person waits for. Its signal aborts with the store's error, where a job would go on waiting. */
  async briefly<T>(read: (options: AbortOptions) => Promise<T>, options: AbortOptions): Promise<T> {
    const ending = childController(options.signal)
    const startMs = systemClock.monotonicMs()
    const giveUp = (error: DpsError) => {
      if (systemClock.monotonicMs() - startMs >= OWN_ATTEMPT_MS) ending.abort(error)
    }
    this.#readers.add(giveUp)
    try {
      return await read({ signal: ending.signal })
    } finally {
      this.#readers.delete(giveUp)
      ending.dispose()
    }
  }
}

function noticeOf({ message }: DpsError): string {
  return `${message}; trying again for up to ${PATIENCE_MS / MINUTE_MS} minutes`
}
