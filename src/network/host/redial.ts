/**
 * Redials important peers without giving up. libp2p gives up after five failures, but a swarm that
 * was down for a night must find itself again in the morning.
 */
import { backoffMs, type Random } from '../../base/index.js'
import type { Log } from '../../observability/index.js'
import { boundedSignal } from './signal.js'

export interface DialTarget {
  /** The address that the user gave, or the peer id. Unique among the targets. */
  key: string
  /** Known from the address, or after the first connection. */
  peerId?: string
  /** Multiaddrs to dial. Called before each attempt, because addresses change. */
  addrs(): readonly string[]
  /**
   * `always` is for bootstrap peers and peers that the user connected to. `if-needed` is for peers
   * that were met before. They are dialled only while too few reliable peers are connected, so that
   * a node doesn't dial all peers of a large swarm.
   */
  keep: 'always' | 'if-needed'
}

export interface RedialComponents {
  /** Resolves to the id of the connected peer. */
  dial(target: DialTarget, signal: AbortSignal): Promise<string>
  isConnected(peerId: string): boolean
  /**
   * Number of connected peers, without strangers that connected to this node. Attackers could
   * otherwise keep the node from dialling the peers that it knows.
   */
  reliableCount(): number
  log: Log
  random: Random
}

export interface RedialInit {
  /** Time before the first retry. It doubles with each one. @default 1000 */
  minMs?: number
  /** Longest time between two retries. @default 60000 */
  maxMs?: number
  /** Time limit of one attempt. @default 15000 */
  timeoutMs?: number
  /** With this many reliable peers, `if-needed` targets are not dialled. @default 8 */
  enoughPeers?: number
}

/** Number of attempts at the same time. */
const PARALLEL_MAX = 8
/**
 * A shorter connection counts as a failure, because a full peer closes some connections right after
 * accepting them.
 */
const STABLE_MS = 10_000

interface State {
  target: DialTarget
  /** Failed attempts since the last connection. */
  failures: number
  /** Why the latest attempt failed. Undefined after a connection. */
  error?: string | undefined
  /** Short connections in a row. */
  shortLived: number
  connectedAtMs: number
  timer: NodeJS.Timeout | undefined
  dialling: boolean
  /** True after the user disconnected the peer, until it is connected again. */
  isSuspended: boolean
}

export class Redialler {
  readonly #parts: RedialComponents
  readonly #minMs: number
  readonly #maxMs: number
  readonly #timeoutMs: number
  readonly #enoughPeers: number
  readonly #states = new Map<string, State>()
  readonly #stopping = new AbortController()
  #running = 0

  constructor(parts: RedialComponents, init: RedialInit = {}) {
    this.#parts = parts
    this.#minMs = init.minMs ?? 1000
    this.#maxMs = init.maxMs ?? 60_000
    this.#timeoutMs = init.timeoutMs ?? 15_000
    this.#enoughPeers = init.enoughPeers ?? 8
  }

  /**
   * Dials at once, in the background. If the target exists already, its schedule is kept, and
   * `always` replaces `if-needed`.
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

  /** Cuts all pauses short, because this machine has joined another network. */
  retryNow(): void {
    for (const state of this.#states.values()) {
      state.failures = Math.min(state.failures, 1)
      if (state.timer !== undefined) this.#schedule(state, 0)
    }
  }

  /** Says in one sentence how the attempts to reach a target have ended. Undefined if there is no such target. */
  describe(key: string): string | undefined {
    const state = this.#states.get(key)
    if (state === undefined) return undefined
    if (this.#isConnected(state.target)) return `connected to ${key}`
    if (state.isSuspended) return `${key} was disconnected by a command`
    return state.error ?? `${key} has not answered yet`
  }

  /** Whether the user asked for this peer, or it is a bootstrap peer. */
  isWanted(peerId: string): boolean {
    return this.#of(peerId).some(
      ({ target, isSuspended }) => target.keep === 'always' && !isSuspended,
    )
  }

  /** Stops dialling the peer until it is connected again. */
  suspend(peerId: string): void {
    for (const state of this.#of(peerId)) {
      clearTimeout(state.timer)
      state.timer = undefined
      state.isSuspended = true
    }
  }

  stop(): void {
    this.#stopping.abort()
    for (const state of this.#states.values()) clearTimeout(state.timer)
    this.#states.clear()
  }

  #of(peerId: string): State[] {
    return [...this.#states.values()].filter(({ target }) => target.peerId === peerId)
  }

  #later(state: State): void {
    // A single short connection has no effect, because nodes are sometimes restarted.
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
    const { signal, done } = boundedSignal(this.#timeoutMs, this.#stopping.signal)
    try {
      target.peerId = await this.#parts.dial(target, signal)
      state.failures = 0
      state.error = undefined
      this.#parts.log.info({ peer: target.peerId }, `connected to ${target.key}`)
    } catch (err) {
      state.failures += 1
      // Warns once for each outage, not for each attempt.
      const level = state.failures === 1 && target.keep === 'always' ? 'warn' : 'debug'
      if (!this.#stopping.signal.aborted) {
        const { message } = err instanceof Error ? err : { message: String(err) }
        state.error = message
        this.#parts.log[level]({ failures: state.failures }, `${message}; will retry`)
      }
    } finally {
      done()
      this.#running -= 1
      state.dialling = false
      if (!this.#isConnected(target)) this.#later(state)
    }
  }

  #isConnected({ peerId }: DialTarget): boolean {
    return peerId !== undefined && this.#parts.isConnected(peerId)
  }
}
