/** Paces the questions that this node asks of each peer that connects. */
import { LRUCache } from 'lru-cache'
import { Limit, MINUTE_MS, RunningOperations } from '../../base/index.js'
import type { Host } from '../../network/index.js'

const VISITS_AT_ONCE = 16
const PEERS_MAX = 10_000
/** The pause between two visits to a peer doubles within these bounds while it keeps arriving. */
const PAUSE_MIN_MS = 250
const PAUSE_MAX_MS = MINUTE_MS
/** A peer that has not arrived for this long starts with the shortest pause again. */
const CALM_MS = 5 * MINUTE_MS
/** A node connects before all of its services have started, so the first visits may fail. */
const ATTEMPTS_MAX = 7

export interface ArrivalsComponents {
  host: Pick<Host, 'peers' | 'isConnected' | 'onConnect'>
  /** Asks a connected peer. If it rejects, it is repeated a few times. */
  visit(peerId: string, signal: AbortSignal): Promise<void>
}

/**
 * Visits each peer soon after it connects. An arrival is never dropped, but it is delayed and merged
 * with later ones if the peer keeps reconnecting, or if many peers arrive at once.
 */
export class Arrivals {
  readonly #components: ArrivalsComponents
  readonly #running = new RunningOperations()
  readonly #limit = new Limit(VISITS_AT_ONCE)
  /** The number of recent arrivals of each peer, and the monotonic time of the last one. */
  readonly #recent = new LRUCache<string, { count: number; atMs: number }>({ max: PEERS_MAX })
  /** The peers whose visit is scheduled or running, and whether they have arrived again meanwhile. */
  readonly #pending = new Map<string, { timer: NodeJS.Timeout; isAgain: boolean }>()
  #unsubscribe: (() => void) | undefined

  constructor(components: ArrivalsComponents) {
    this.#components = components
  }

  /** Visits the connected peers, and those that connect later. */
  start(): void {
    this.#unsubscribe = this.#components.host.onConnect((peerId) => this.add(peerId))
    for (const { peerId } of this.#components.host.peers()) this.add(peerId)
  }

  /** Cancels all visits. */
  async stop(): Promise<void> {
    this.#unsubscribe?.()
    this.#unsubscribe = undefined
    for (const { timer } of this.#pending.values()) clearTimeout(timer)
    await this.#running.stop()
  }

  /** Schedules a visit for a reason that the peer can cause as often as it likes. */
  add(peerId: string): void {
    const pending = this.#pending.get(peerId)
    if (pending !== undefined) {
      pending.isAgain = true
      return
    }
    const { count: before = 0, atMs = 0 } = this.#recent.get(peerId) ?? {}
    const count = performance.now() - atMs > CALM_MS ? 0 : before
    this.#recent.set(peerId, { count: count + 1, atMs: performance.now() })
    this.#schedule(peerId, Math.min(PAUSE_MAX_MS, PAUSE_MIN_MS * 2 ** count), count + 1)
  }

  /** Visits every connected peer once more. */
  sweep(): void {
    for (const { peerId } of this.#components.host.peers())
      if (!this.#pending.has(peerId)) this.#schedule(peerId, 0, ATTEMPTS_MAX)
  }

  #schedule(peerId: string, inMs: number, attempt: number): void {
    if (this.#unsubscribe === undefined) return
    const { host, visit } = this.#components
    const run = async () => {
      const visitNow = async (signal: AbortSignal) => {
        pending.isAgain = false
        if (!signal.aborted && host.isConnected(peerId)) await visit(peerId, signal)
      }
      await this.#running
        .run(undefined, (signal) => this.#limit.run(() => visitNow(signal)))
        .catch(() => {
          pending.isAgain ||= attempt < ATTEMPTS_MAX
        })
      this.#pending.delete(peerId)
      if (pending.isAgain) this.add(peerId)
    }
    const pending = { timer: setTimeout(run, inMs).unref(), isAgain: false }
    this.#pending.set(peerId, pending)
  }
}
