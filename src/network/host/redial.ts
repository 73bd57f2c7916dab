/**
 * Redials important peers indefinitely. libp2p gives up after five failures, but a swarm that was
 * down overnight must reconnect in the morning.
 */
import { backoffMs, Deadline, DpsError, type Random } from '../../base/index.js'
import type { Log } from '../../observability/index.js'

export interface DialTarget {
  /** The target's unique key: either the address that the user gave, or the peer id. */
  key: string
  /** The peer id, taken from the address or learned from the first connection. */
  peerId?: string
  /** Returns the multiaddrs to dial. It is called before each attempt, because addresses change. */
  addrs(): readonly string[]
  /**
   * When to redial the target. `always` is for bootstrap peers and peers that the user explicitly
   * connected to. `if-needed` is for previously seen peers, which are dialled only while too few
   * reliable peers are connected, so that a node does not dial every peer of a large swarm.
   */
  keep: 'always' | 'if-needed'
}

export interface RedialComponents {
  /** Dials the target and resolves to the id of the connected peer. */
  dial(target: DialTarget, signal: AbortSignal): Promise<string>
  isConnected(peerId: string): boolean
  /**
   * Returns the number of connected peers, excluding unknown peers that connected to this node.
   * Counting them would let an attacker stop the node from dialling its known peers.
   */
  reliableCount(): number
  log: Log
  random: Random
}

export interface RedialInit {
  /**
   * Delay before the first retry. It doubles with each retry.
   * @default 1000
   */
  minMs?: number
  /**
   * Maximum delay between two retries.
   * @default 60000
   */
  maxMs?: number
  /**
   * Timeout for one dial attempt.
   * @default 15000
   */
  timeoutMs?: number
  /**
   * Number of connected reliable peers at which `if-needed` targets are no longer dialled.
   * @default 8
   */
  enoughPeers?: number
  /**
   * Whether an unreachable `always` target is logged as a warning. Turn it off if the caller reports
   * {@link Redialler.wanted} itself.
   * @default true
   */
  warns?: boolean
}

/** The state of a bootstrap peer, or of a peer that the user explicitly connected to. */
export interface WantedPeer {
  /** The address that the user gave, or the peer id. */
  target: string
  isConnected: boolean
  /** Why the latest attempt failed. Undefined if none has failed since the last connection. */
  error: string | undefined
}

/** Maximum number of concurrent dial attempts. */
const PARALLEL_MAX = 8
/**
 * Minimum lifetime, in milliseconds, for a connection to count as successful. A shorter connection
 * counts as a failure, because a peer at its connection limit closes some connections right after
 * accepting them.
 */
const STABLE_MS = 10_000

interface State {
  target: DialTarget
  /** Number of failed attempts since the last connection. */
  failures: number
  /** The error message of the most recent attempt. Cleared when the peer connects. */
  error?: string | undefined
  /** Number of consecutive short-lived connections. */
  shortLived: number
  connectedAtMs: number
  timer: NodeJS.Timeout | undefined
  dialling: boolean
  /** True from the time the user disconnects the peer until it connects again. */
  isSuspended: boolean
}

/** Keeps a set of peers connected by redialling them with exponential backoff. */
export class Redialler {
  readonly #parts: RedialComponents
  readonly #minMs: number
  readonly #maxMs: number
  readonly #timeoutMs: number
  readonly #enoughPeers: number
  readonly #warns: boolean
  readonly #states = new Map<string, State>()
  readonly #stopping = new AbortController()
  #running = 0

  constructor(parts: RedialComponents, init: RedialInit = {}) {
    this.#parts = parts
    this.#minMs = init.minMs ?? 1000
    this.#maxMs = init.maxMs ?? 60_000
    this.#timeoutMs = init.timeoutMs ?? 15_000
    this.#enoughPeers = init.enoughPeers ?? 8
    this.#warns = init.warns ?? true
  }

  /**
   * Adds a target and starts dialling it in the background. If the target already exists, it keeps
   * its schedule, and `always` overrides `if-needed`.
   */
  add(target: DialTarget): void {
    const known = this.#states.get(target.key)
    if (known !== undefined) {
      if (target.keep === 'always') known.target = { ...known.target, ...target }
      known.isSuspended = false
      return
    }
    const fresh: State = {
      target,
      failures: 0,
      shortLived: 0,
      connectedAtMs: 0,
      timer: undefined,
      dialling: false,
      isSuspended: false,
    }
    this.#states.set(target.key, fresh)
    this.#schedule(fresh, 0)
  }

  /**
   * Records that a peer has connected, which cancels its pending retry and resets its failure
   * count.
   */
  connected(peerId: string): void {
    for (const state of this.#of(peerId)) {
      clearTimeout(state.timer)
      state.timer = undefined
      state.failures = 0
      state.error = undefined
      state.connectedAtMs = performance.now()
      state.isSuspended = false
    }
  }

  /** Records that a peer has disconnected, and schedules a redial. */
  disconnected(peerId: string): void {
    for (const state of this.#of(peerId)) {
      const isStable = performance.now() - state.connectedAtMs >= STABLE_MS
      state.shortLived = isStable ? 0 : state.shortLived + 1
      this.#later(state)
    }
    // There may now be too few connections, so `if-needed` targets are scheduled again.
    for (const state of this.#states.values()) {
      if (state.target.keep === 'if-needed' && state.timer === undefined) this.#later(state)
    }
  }

  /**
   * Runs all pending retries immediately. Call this when the machine has joined a different
   * network.
   */
  retryNow(): void {
    for (const state of this.#states.values()) {
      state.failures = Math.min(state.failures, 1)
      if (state.timer !== undefined) this.#schedule(state, 0)
    }
  }

  /**
   * Describes the outcome of the attempts to reach a target in one sentence. Returns undefined if
   * there is no such target.
   */
  describe(key: string): string | undefined {
    const state = this.#states.get(key)
    if (state === undefined) return undefined
    if (this.#isConnected(state.target)) return `connected to ${key}`
    if (state.isSuspended) return `${key} was disconnected manually`
    return state.error ?? `${key} has not responded yet`
  }

  /** Returns the state of each `always` target that the user has not disconnected. */
  wanted(): WantedPeer[] {
    return [...this.#states.values()]
      .filter(({ target, isSuspended }) => target.keep === 'always' && !isSuspended)
      .map(({ target, error }) => ({
        target: target.key,
        isConnected: this.#isConnected(target),
        error,
      }))
  }

  /** Checks whether the peer is a bootstrap peer or one that the user explicitly connected to. */
  isWanted(peerId: string): boolean {
    return this.#of(peerId).some(
      ({ target, isSuspended }) => target.keep === 'always' && !isSuspended,
    )
  }

  /** Stops redialling the peer until it connects again. */
  suspend(peerId: string): void {
    for (const state of this.#of(peerId)) {
      clearTimeout(state.timer)
      state.timer = undefined
      state.isSuspended = true
    }
  }

  /** Cancels all running and scheduled dials, and removes all targets. */
  stop(): void {
    this.#stopping.abort()
    for (const state of this.#states.values()) clearTimeout(state.timer)
    this.#states.clear()
  }

  #of(peerId: string): State[] {
    return [...this.#states.values()].filter(({ target }) => target.peerId === peerId)
  }

  #later(state: State): void {
    // A single short-lived connection does not increase the backoff, because nodes are sometimes
    // restarted.
    const tries = state.failures + Math.max(0, state.shortLived - 1)
    this.#schedule(state, backoffMs(tries, this.#minMs, this.#maxMs, this.#parts.random))
  }

  #schedule(state: State, ms: number): void {
    if (this.#stopping.signal.aborted || state.isSuspended || state.dialling) return
    clearTimeout(state.timer)
    state.timer = setTimeout(() => {
      state.timer = undefined
      void this.#attempt(state)
    }, ms)
  }

  async #attempt(state: State): Promise<void> {
    const { target } = state
    if (this.#isConnected(target)) return
    // The peer is no longer in the list of known peers.
    if (target.addrs().length === 0) {
      this.#states.delete(target.key)
      return
    }
    if (target.keep === 'if-needed' && this.#parts.reliableCount() >= this.#enoughPeers) {
      return this.#schedule(state, this.#maxMs)
    }
    if (this.#running >= PARALLEL_MAX) return this.#schedule(state, this.#minMs)
    this.#running += 1
    state.dialling = true
    const deadline = new Deadline(this.#timeoutMs, {
      signal: this.#stopping.signal,
      errorOf: () =>
        new DpsError('DEADLINE_EXCEEDED', `cannot connect to ${target.key}: timed out`),
    })
    const { signal } = deadline
    try {
      target.peerId = await this.#parts.dial(target, signal)
      state.failures = 0
      state.error = undefined
      this.#parts.log.info({ peer: target.peerId }, `connected to ${target.key}`)
    } catch (err) {
      state.failures += 1
      // Warn once per outage rather than once per attempt.
      const isNews = state.failures === 1 && target.keep === 'always'
      const level = isNews && this.#warns ? 'warn' : 'debug'
      if (!this.#stopping.signal.aborted) {
        const { message } = err instanceof Error ? err : { message: String(err) }
        state.error = message
        this.#parts.log[level]({ failures: state.failures }, `${message}; will retry`)
      }
    } finally {
      deadline.clear()
      this.#running -= 1
      state.dialling = false
      if (!this.#isConnected(target)) this.#later(state)
    }
  }

  #isConnected({ peerId }: DialTarget): boolean {
    return peerId !== undefined && this.#parts.isConnected(peerId)
  }
}
