/**
 * Notices two running nodes with the same id, which means that a data directory was copied.
 *
 * Each start of a node has its own instance number, and a new stream of a member replaces its old
 * one. After a restart, the old instance never returns. If it does, both are running. The instance
 * that was there first then keeps its stream, and the other one is refused.
 */
import type { MonotonicClock } from '../../base/index.js'
import type { NodeId } from '../core/configuration.js'

/** A running node sends a ping, or tries to connect, at least every 15 seconds. */
const ALIVE_MS = 19_000
/** Most instances that are remembered for one member. */
const INSTANCES_MAX = 8

interface Instances {
  /** In the order in which they first appeared. */
  known: number[]
  /** The instance whose stream was accepted last, and when it was last heard of. */
  current: number
  heardMs: number
  /** True if `current` came back after a later instance had replaced it. */
  hasReturned: boolean
}

export class Clones {
  readonly #clock: MonotonicClock
  readonly #instances = new Map<NodeId, Instances>()
  /** Monotonic time of the last sign of a clone, by member. */
  readonly #noticedMs = new Map<NodeId, number>()

  constructor(clock: MonotonicClock) {
    this.#clock = clock
  }

  /** Called for each new stream of a member. @returns false if it comes from a clone */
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

  /** Called for each ping on a member's current stream. */
  heard(id: NodeId): void {
    const instances = this.#instances.get(id)
    if (instances !== undefined) instances.heardMs = this.#clock.monotonicMs()
  }

  /** Notes that this member runs twice. For this node's own id, another member has said so. */
  notice(id: NodeId): void {
    this.#noticedMs.set(id, this.#clock.monotonicMs())
  }

  has(id: NodeId): boolean {
    const noticedMs = this.#noticedMs.get(id) ?? Number.NEGATIVE_INFINITY
    return this.#clock.monotonicMs() - noticedMs < ALIVE_MS
  }

  list(): NodeId[] {
    return [...this.#noticedMs.keys()].filter((id) => this.has(id))
  }
}
