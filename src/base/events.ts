/** Streams events from a running operation (`push`) to a single consumer (`for await`). */
import { childController } from './abort.js'
import { DpsError } from './errors.js'

/**
 * A queue with backpressure between a running operation (`push`) and a single consumer
 * (`for await`).
 */
export class EventQueue<T> implements AsyncIterable<T> {
  readonly #waiting: T[] = []
  readonly #abandon: () => void
  readonly #highWater: number
  #wake: (() => void) | undefined
  #waitingProducers: (() => void)[] = []
  #done = false
  #isEnding = false
  #failure: { error: unknown } | undefined

  /**
   * Creates an empty queue.
   * @param abandon called if the consumer stops early, so that the operation can stop too.
   * @param highWater the number of queued events at which {@link push} starts making the producer
   *   wait.
   */
  constructor(abandon: () => void, highWater = 1024) {
    this.#abandon = abandon
    this.#highWater = highWater
  }

  /**
   * Queues an event. If the queue is full, returns a promise that the producer should await until
   * the consumer has caught up.
   */
  push(event: T): Promise<void> | undefined {
    if (this.#done) return undefined
    this.#waiting.push(event)
    this.#wake?.()
    if (this.#waiting.length < this.#highWater || this.#isEnding) return undefined
    return new Promise((resolve) => this.#waitingProducers.push(resolve))
  }

  /**
   * Releases all waiting producers and disables backpressure. Call it when the operation is about
   * to end.
   */
  stopWaiting(): void {
    this.#isEnding = true
    for (const resolve of this.#waitingProducers.splice(0)) resolve()
  }

  /**
   * Ends the iteration once the queued events have been consumed. Events pushed later are dropped.
   */
  end(): void {
    this.#done = true
    this.#wake?.()
  }

  /**
   * Closes the queue like {@link end}, but makes the iteration throw `error` after the queued
   * events. Only the first error is kept.
   */
  fail(error: unknown): void {
    this.#failure ??= { error }
    this.end()
  }

  /**
   * Yields the events in order until the queue is closed. Leaving the loop early calls `abandon`.
   */
  async *[Symbol.asyncIterator](): AsyncIterator<T> {
    try {
      while (true) {
        const events = this.#waiting.splice(0)
        for (const resolve of this.#waitingProducers.splice(0)) resolve()
        yield* events
        if (this.#waiting.length > 0) continue
        if (this.#done) break
        await new Promise<void>((resolve) => {
          this.#wake = resolve
        })
        this.#wake = undefined
      }
      if (this.#failure !== undefined) throw this.#failure.error
    } finally {
      const left = !this.#done
      this.#done = true
      for (const resolve of this.#waitingProducers.splice(0)) resolve()
      if (left) this.#abandon()
    }
  }
}

/** Tracks running operations so that `stop` can cancel them and wait for them to finish. */
export class RunningOperations {
  readonly #stopping = new AbortController()
  readonly #works = new Set<Promise<unknown>>()

  /** The signal that aborts when {@link stop} is called. */
  get signal(): AbortSignal {
    return this.#stopping.signal
  }

  /**
   * Registers `work` so that {@link stop} waits for it.
   * @returns `work` itself
   */
  track<T>(work: Promise<T>): Promise<T> {
    const ended = () => void this.#works.delete(settled)
    const settled = work.then(ended, ended)
    this.#works.add(settled)
    return work
  }

  /**
   * Runs and tracks `work`, passing it a signal that aborts when either `signal` aborts or `stop`
   * is called.
   */
  async run<T>(
    signal: AbortSignal | undefined,
    work: (signal: AbortSignal) => Promise<T>,
  ): Promise<T> {
    const stops = childController(this.signal)
    const either = childController(signal)
    const onStop = () => either.abort(stops.signal.reason)
    stops.signal.addEventListener('abort', onStop, { once: true })
    if (stops.signal.aborted) onStop()
    try {
      return await this.track(work(either.signal))
    } finally {
      either.dispose()
      stops.dispose()
    }
  }

  /**
   * Aborts the signal with UNAVAILABLE (reason NODE_STOPPING), and resolves when all tracked work
   * has settled.
   */
  async stop(): Promise<void> {
    this.#stopping.abort(
      new DpsError('UNAVAILABLE', 'the node is stopping', { reason: 'NODE_STOPPING' }),
    )
    await Promise.all(this.#works)
  }
}

/**
 * Runs `work` and yields the events that it pushes. The signal passed to `work` aborts when the
 * consumer stops iterating, `signal` aborts or `running` is stopped. The iteration ends once `work`
 * has settled, and rethrows its error if it failed.
 */
export async function* streamEvents<T>(
  work: (push: EventQueue<T>['push'], signal: AbortSignal) => Promise<void>,
  signal: AbortSignal | undefined,
  running: RunningOperations,
): AsyncGenerator<T> {
  const controller = childController(signal)
  const queue = new EventQueue<T>(() =>
    controller.abort(new DOMException('the consumer stopped', 'AbortError')),
  )
  const working = running
    .run(controller.signal, (signal) => {
      // The work may be blocked on a consumer that isn't reading. Unblock it so that it can notice
      // the abort.
      if (signal.aborted) queue.stopWaiting()
      else signal.addEventListener('abort', () => queue.stopWaiting(), { once: true })
      return work((event) => queue.push(event), signal)
    })
    .then(
      () => queue.end(),
      (error) => queue.fail(error),
    )
  try {
    yield* queue
  } finally {
    // Guarantee that the work has finished by the time the generator returns.
    await working
    controller.dispose()
  }
}

/**
 * Throttles `call`. The returned function invokes it at most once every `intervalMs` milliseconds
 * and drops all other calls.
 */
export function everyMs(intervalMs: number, call: () => void): () => void {
  let last = Number.NEGATIVE_INFINITY
  return () => {
    const now = performance.now()
    if (now - last < intervalMs) return
    last = now
    call()
  }
}
