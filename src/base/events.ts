/** Passes events from a running operation (`push`) to one consumer (`for await`). */
import { childController } from './abort.js'
import { DpsError } from './errors.js'

/** A queue with back-pressure between a running operation (`push`) and one consumer (`for await`). */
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
   * @param abandon called when the consumer stops before the end, so that the operation can stop
   * too.
   * @param highWater number of waiting events from which {@link push} makes the producer wait.
   */
  constructor(abandon: () => void, highWater = 1024) {
    this.#abandon = abandon
    this.#highWater = highWater
  }

  /**
   * Adds an event. Returns a promise when the producer should wait until the consumer has caught
   * up.
   */
  push(event: T): Promise<void> | undefined {
    if (this.#done) return undefined
    this.#waiting.push(event)
    this.#wake?.()
    if (this.#waiting.length < this.#highWater || this.#isEnding) return undefined
    return new Promise((resolve) => this.#waitingProducers.push(resolve))
  }

  /** From now on no producer has to wait, because the operation is about to end. */
  stopWaiting(): void {
    this.#isEnding = true
    for (const resolve of this.#waitingProducers.splice(0)) resolve()
  }

  /** Ends the iteration after the events that are queued. Later events are dropped. */
  end(): void {
    this.#done = true
    this.#wake?.()
  }

  /** Like {@link end}, but the iteration then throws the error. Only the first error counts. */
  fail(error: unknown): void {
    this.#failure ??= { error }
    this.end()
  }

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

/** Keeps track of running operations, so that `stop` can cancel them and wait for their end. */
export class RunningOperations {
  readonly #stopping = new AbortController()
  readonly #works = new Set<Promise<unknown>>()

  /** Aborted by {@link stop}. */
  get signal(): AbortSignal {
    return this.#stopping.signal
  }

  /** Lets {@link stop} wait for `work`. @returns `work` */
  track<T>(work: Promise<T>): Promise<T> {
    const ended = () => void this.#works.delete(settled)
    const settled = work.then(ended, ended)
    this.#works.add(settled)
    return work
  }

  /** Runs and tracks `work` with a signal that aborts with `signal`, or when this part stops. */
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

  /** Aborts the signal with UNAVAILABLE (reason NODE_STOPPING), and resolves when all tracked work has settled. */
  async stop(): Promise<void> {
    this.#stopping.abort(
      new DpsError('UNAVAILABLE', 'the node is stopping', { reason: 'NODE_STOPPING' }),
    )
    await Promise.all(this.#works)
  }
}

/**
 * Runs `work` and yields the events that it pushes. The signal of the work is aborted when the
 * consumer stops, `signal` aborts or `running` stops. The iteration ends after the work has
 * settled, and throws its error if it failed.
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
      // The work may be waiting for a consumer that doesn't read. It must continue to notice its signal.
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
    // When the generator has returned, the work has ended as well.
    await working
    controller.dispose()
  }
}

/** Throttles `call`: the returned function calls it at most once in `intervalMs`, and drops the other calls. */
export function everyMs(intervalMs: number, call: () => void): () => void {
  let last = Number.NEGATIVE_INFINITY
  return () => {
    const now = performance.now()
    if (now - last < intervalMs) return
    last = now
    call()
  }
}
