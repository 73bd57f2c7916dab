/**
 * Detects two running nodes with the same ID, which means that a data directory was copied.
 *
 * Each start of a node has its own instance number, and a member's new stream replaces its old one.
 * After a real restart, the old instance never comes back, so if it does, both must be running. The
 * older instance then keeps its stream, and the other is rejected.
 */
import type { MonotonicClock } from '../../base/index.js'
import type { NodeId } from '../core/configuration.js'

/**
 * Time, in milliseconds, after which a node instance that has not been heard from is considered
 * stopped. A running node pings or tries to connect at least every 15 seconds.
 */
const ALIVE_MS = 19_000
/** Maximum number of instance numbers remembered per member. */
const INSTANCES_MAX = 8

interface Instances {
  /** The member's instance numbers, in the order in which they first appeared. */
  known: number[]
  /**
   * The instance whose stream was accepted most recently. `heardMs` is when it was last heard from.
   */
  current: number
  heardMs: number
  /** True if `current` came back after a later instance had replaced it. */
  hasReturned: boolean
}

/** Tracks the instance numbers of each member in order to detect cloned nodes. */
export class Clones {
  readonly #clock: MonotonicClock
  readonly #instances = new Map<NodeId, Instances>()
  /** Monotonic time of the most recent evidence of a clone, for each member. */
  readonly #noticedMs = new Map<NodeId, number>()

  constructor(clock: MonotonicClock) {
    this.#clock = clock
  }

  /**
   * Decides whether to accept a new stream from a member.
   * @returns false if the stream comes from a clone
   */
  admit(id: NodeId, instance: number): boolean {
    const nowMs = this.#clock.monotonicMs()
    const before = this.#instances.get(id)
    if (before?.current === instance) {
      before.heardMs = nowMs
      return true
    }
    const known = before?.known ?? []
    const isKnown = known.includes(instance)
    if (isKnown && before?.hasReturned && nowMs - before.heardMs < ALIVE_MS) {
      this.notice(id)
      return false
    }
    this.#instances.set(id, {
      known: isKnown ? known : [...known, instance].slice(-INSTANCES_MAX),
      current: instance,
      heardMs: nowMs,
      hasReturned: isKnown,
    })
    return true
  }

  /** Records that a member's current instance is alive. Called for each ping on its stream. */
  heard(id: NodeId): void {
    const instances = this.#instances.get(id)
    if (instances !== undefined) instances.heardMs = this.#clock.monotonicMs()
  }

  /**
   * Records that two nodes are running with this ID. For this node's own ID, the report comes from
   * another member.
   */
  notice(id: NodeId): void {
    this.#noticedMs.set(id, this.#clock.monotonicMs())
  }

  /** Checks whether a clone of this member was detected recently. */
  has(id: NodeId): boolean {
    const noticedMs = this.#noticedMs.get(id) ?? Number.NEGATIVE_INFINITY
    return this.#clock.monotonicMs() - noticedMs < ALIVE_MS
  }

  /** Returns the IDs of all members for which a clone was detected recently. */
  list(): NodeId[] {
    return [...this.#noticedMs.keys()].filter((id) => this.has(id))
  }
}
