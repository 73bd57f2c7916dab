/**
 * The retry policy that lets a long-running job survive an outage of the store. It decides which
 * failed requests get {@link Retries}. Only the request is retried, so the job keeps all of its
 * progress. If no job is running, a failed request is not retried here.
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

/** How long a single request is retried before its job fails. */
const PATIENCE_MS = 5 * MINUTE_MS
/** How long a request must keep failing before an outage is reported. */
const OUTAGE_MS = 5_000
/** How long an interactive read may run before another request's failure can abort it. */
const OWN_ATTEMPT_MS = 2_000

export interface LongJob {
  /**
   * Called with a message for the user when requests start waiting for the store, and with an empty
   * string once no requests are waiting.
   */
  onWait(notice: string): void
  /**
   * Called with each new error of a request that has been failing for several seconds, and without
   * an error when that request finally succeeds.
   */
  onLongWait?(error?: DpsError): void
  /**
   * True if the scheduler will retry the job. A scheduled job fails immediately if the store is
   * busy before its first successful read.
   */
  isScheduled?: boolean
  /** True if the job is resuming after a pause, and had already reached the store before it. */
  isResumed?: boolean
  /**
   * Called before a write if any request has had to wait since the last call. It throws if the job
   * has lost its right to write in the meantime.
   */
  checkMayWrite?(): Promise<void>
}

export interface RetriedRequest extends AbortOptions {
  isWrite?: boolean
  /**
   * Classifies an error: `busy` if the store was reached but failed temporarily, `away` if it is
   * unreachable and its address may be wrong, and undefined if the failure is permanent.
   */
  outageOf(error: DpsError): 'busy' | 'away' | undefined
}

interface RunningJob extends LongJob {
  hasRead: boolean
  /** The number of requests that are currently waiting to be retried. */
  waiting: number
  /** The total number of retry delays. `checkedPauses` is its value at the last `checkMayWrite`. */
  pauses: number
  checkedPauses: number
}

/** Retries a store's failed requests for several minutes while a long-running job is active. */
export class RetryPolicy {
  #job: RunningJob | undefined
  readonly #readers = new Set<(error: DpsError) => void>()

  /**
   * True once the current job has read an object, which proves that the store's address and
   * credentials are correct.
   */
  get hasReached(): boolean {
    return this.#job?.hasRead === true
  }

  /**
   * Starts a job. Until it ends, all requests to the store are retried during an outage, including
   * those of other readers.
   */
  begin(job: LongJob): void {
    this.#job = { ...job, hasRead: job.isResumed === true, waiting: 0, pauses: 0, checkedPauses: 0 }
  }

  /** Ends the current job. Requests that are waiting for a retry fail when their delay is over. */
  end(): void {
    this.#job = undefined
  }

  /**
   * Records that the store has successfully returned data from an object. The store implementations
   * call this.
   */
  noteRead(): void {
    if (this.#job !== undefined) this.#job.hasRead = true
  }

  /**
   * Runs a request, and retries it during an outage until it succeeds or the retry period expires.
   * Once that period has expired, the job's other requests are no longer retried either.
   */
  async run<T>(
    attempt: () => Promise<T>,
    { signal, isWrite = false, outageOf }: RetriedRequest,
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
          await retries.waitBeforeRetry(thrown).catch((last) => {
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

  /**
   * Runs an interactive read that must fail quickly during an outage. Instead of being retried like
   * a job's request, the read is aborted with the store's error.
   */
  async failFast<T>(
    read: (options: AbortOptions) => Promise<T>,
    options: AbortOptions,
  ): Promise<T> {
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
  return `${message}; retrying for up to ${PATIENCE_MS / MINUTE_MS} minutes`
}
