/**
 * Starts and stops the parts of a node. Parts start in the order given, lower layers first; the
 * parts of one group are independent and start at the same time. They stop in reverse order. If a
 * part fails to start, those already started are stopped. If a part fails to stop, the others are
 * stopped all the same.
 */
import { withDeadline } from './deadline.js'

export interface Startable {
  start(): Promise<void> | void
  stop(): Promise<void>
}

/** A component of a node that a {@link Lifecycle} starts and stops. */
export interface Part extends Partial<Startable> {
  /** The part's `service_id` in logs, status and errors. */
  readonly serviceId: string
}

/** Starts parts in order, and stops them in reverse order. The parts of an inner array start at the same time. */
export class Lifecycle {
  readonly #parts: readonly (Part | readonly Part[])[]
  readonly #stopTimeoutMs: number
  readonly #started: Part[] = []

  /** @param stopTimeoutMs time for one part to stop, after which the next one is stopped */
  constructor(parts: readonly (Part | readonly Part[])[], stopTimeoutMs = 10_000) {
    this.#parts = parts
    this.#stopTimeoutMs = stopTimeoutMs
  }

  /** Rejects with the error of the part that failed, after stopping everything that had started. */
  async start(): Promise<void> {
    for (const group of this.#parts) {
      const parts = 'serviceId' in group ? [group] : group
      const outcomes = await Promise.allSettled(parts.map(async (part) => part.start?.()))
      outcomes.forEach(({ status }, index) => {
        if (status === 'fulfilled') this.#started.push(parts[index]!)
      })
      const failure = outcomes.find(({ status }) => status === 'rejected')
      if (failure?.status !== 'rejected') continue
      await this.stop().catch(() => {})
      throw failure.reason
    }
  }

  /** Stops every part, then rejects with an `AggregateError` if any of them failed to stop. */
  async stop(): Promise<void> {
    const errors: unknown[] = []
    for (let part = this.#started.pop(); part !== undefined; part = this.#started.pop()) {
      const { serviceId } = part
      try {
        await withDeadline(this.#stopTimeoutMs, `stop of ${serviceId}`, async () => part.stop?.())
      } catch (error) {
        errors.push(error)
      }
    }
    if (errors.length > 0) {
      const messages = errors.map((error) =>
        error instanceof Error ? error.message : String(error),
      )
      throw new AggregateError(errors, messages.join('; '))
    }
  }
}
