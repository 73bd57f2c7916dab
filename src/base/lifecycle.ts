/**
 * Starts and stops the parts of a node. Parts start in the given order, lower layers first, and
 * stop in reverse order. The parts within a group are independent and start concurrently. If a part
 * fails to start, the parts that have already started are stopped. If a part fails to stop, the
 * remaining parts are still stopped.
 */
import { withDeadline } from './deadline.js'

export interface Startable {
  start(): Promise<void> | void
  stop(): Promise<void>
}

/** A component of a node that a {@link Lifecycle} starts and stops. */
export interface Part extends Partial<Startable> {
  /** Identifies the part in logs, status output and errors, where it appears as `service_id`. */
  readonly serviceId: string
}

/**
 * Starts parts in order and stops them in reverse order. Parts grouped in a nested array start
 * concurrently.
 */
export class Lifecycle {
  readonly #parts: readonly (Part | readonly Part[])[]
  readonly #stopTimeoutMs: number
  readonly #started: Part[] = []

  /**
   * Creates a lifecycle without starting any parts.
   * @param stopTimeoutMs how long to wait for each part to stop before moving on to the next
   */
  constructor(parts: readonly (Part | readonly Part[])[], stopTimeoutMs = 10_000) {
    this.#parts = parts
    this.#stopTimeoutMs = stopTimeoutMs
  }

  /**
   * Starts all parts. If one fails, stops the parts that have already started and rejects with that
   * part's error.
   */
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
        await withDeadline(this.#stopTimeoutMs, `stopping ${serviceId}`, async () => part.stop?.())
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
