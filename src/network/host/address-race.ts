/**
 * Connects to a peer using whichever of its addresses works first (Happy Eyeballs, RFC 8305). Nodes
 * and devices make all direct connections this way, because peers also advertise addresses that
 * silently drop packets, such as those of Docker bridges, VPNs and networks that they have left.
 */
import type { Connection, Transport, Upgrader } from '@libp2p/interface'
import type { Multiaddr } from '@multiformats/multiaddr'
import { Deadline, DpsError } from '../../base/index.js'
import { mostInformative } from './errors.js'
import { withMembers } from './proxy.js'
import { isQuic } from './quic.js'

/** Delay before the next address is tried in parallel with the earlier ones. */
const NEXT_ADDR_MS = 100
/**
 * Delay, in milliseconds, before the next address is tried while an earlier attempt is in its
 * handshake. This longer delay saves a busy peer from performing a handshake on each of its
 * addresses. TCP attempts also get this head start over QUIC, because TCP is faster.
 */
const HEAD_START_MS = 1000
/**
 * Maximum number of running and queued attempts in one race. It is limited because the addresses
 * come from other peers.
 */
const ATTEMPTS_MAX = 48

/** The libp2p components that are needed to open a connection. */
export interface RaceComponents {
  upgrader: Upgrader
  transportManager: { dialTransportForMultiaddr(addr: Multiaddr): Transport | undefined }
}

interface Attempt {
  deadline: Deadline
  startedMs: number
  isInHandshake: boolean
}

/**
 * Dials several addresses of one peer at staggered times and keeps the first connection that
 * succeeds. Call {@link add} immediately after construction. More addresses can be added while the
 * race is running.
 */
export class AddressRace {
  /**
   * Resolves with the first connection that is established, at which point all other attempts are
   * cancelled. Rejects with the signal's reason, or with the transport error of the first address
   * that failed for a reason other than a timeout.
   */
  readonly winner: Promise<Connection>
  readonly #parts: RaceComponents
  readonly #attemptMs: number
  readonly #waiting = new Map<string, Multiaddr>()
  readonly #running = new Map<string, Attempt>()
  /**
   * The error of each address that has been tried. The value is undefined until an attempt fails.
   */
  readonly #errors = new Map<string, unknown>()
  readonly #settle: { resolve(connection: Connection): void; reject(error: unknown): void }
  #lookups = 0
  #lookupError: unknown
  #timer: NodeJS.Timeout | undefined
  #isOver = false

  /**
   * Creates a race without any addresses.
   *
   * @param options.attemptMs the timeout for one address, including the handshake
   */
  constructor(parts: RaceComponents, options: { signal: AbortSignal; attemptMs: number }) {
    const { signal, attemptMs } = options
    this.#parts = parts
    this.#attemptMs = attemptMs
    let settle!: { resolve(connection: Connection): void; reject(error: unknown): void }
    const onAbort = () => this.#fail(signal.reason)
    this.winner = new Promise<Connection>((resolve, reject) => {
      settle = { resolve, reject }
    }).finally(() => signal.removeEventListener('abort', onAbort))
    this.#settle = settle
    if (signal.aborted) onAbort()
    else signal.addEventListener('abort', onAbort)
  }

  /**
   * Adds addresses to the race, the most promising one first. They take priority over addresses
   * that are still queued. An address that is currently being tried is skipped, and one that has
   * failed is tried again. The race does not fail while a promise passed to this method is pending.
   *
   * @param addrs multiaddrs that end with the peer id, if it is known
   */
  add(addrs: readonly Multiaddr[] | Promise<readonly Multiaddr[]>): void {
    this.#lookups++
    void Promise.resolve(addrs)
      .then((found) => this.#enqueue(found))
      .catch((error: unknown) => {
        this.#lookupError ??= error
      })
      .then(() => {
        this.#lookups--
        this.#advance()
      })
  }

  #enqueue(addrs: readonly Multiaddr[]): void {
    const all = [...addrs, ...this.#waiting.values()]
    // Untried addresses go first, so that frequent retries of the others can't starve them.
    all.sort((a, b) => Number(this.#errors.has(`${a}`)) - Number(this.#errors.has(`${b}`)))
    this.#waiting.clear()
    for (const addr of all) {
      if (this.#waiting.size + this.#running.size >= ATTEMPTS_MAX) break
      if (!this.#running.has(`${addr}`)) this.#waiting.set(`${addr}`, addr)
    }
  }

  /** Starts the attempts that are due, and ends the race if nothing is left to try. */
  #advance(): void {
    clearTimeout(this.#timer)
    if (this.#isOver) return
    for (const [key, addr] of this.#waiting) {
      const waitMs = this.#dueMs(key) - performance.now()
      if (waitMs > 0) {
        this.#timer = setTimeout(() => this.#advance(), waitMs)
        return
      }
      this.#waiting.delete(key)
      void this.#attempt(key, addr)
    }
    if (this.#running.size > 0 || this.#lookups > 0) return
    if (this.#errors.size > 0) this.#fail(mostInformative([...this.#errors.values()]))
    else
      this.#fail(this.#lookupError ?? new DpsError('UNAVAILABLE', 'the peer has no known address'))
  }

  /**
   * Returns the earliest time at which the address `next` may be tried, given the attempts that are
   * running.
   */
  #dueMs(next: string): number {
    // Only a single handshake gets the head start. Otherwise, each address that accepts connections
    // but never responds would add a second.
    const handshakes = [...this.#running.values()].filter(({ isInHandshake }) => isInHandshake)
    const ends = [...this.#running].map(([key, { startedMs, isInHandshake }]) => {
      const isPreferred =
        (isInHandshake && handshakes.length === 1) || (isQuic(next) && !isQuic(key))
      return startedMs + (isPreferred ? HEAD_START_MS : NEXT_ADDR_MS)
    })
    return Math.max(0, ...ends)
  }

  async #attempt(key: string, addr: Multiaddr): Promise<void> {
    const errorOf = () => new DOMException('timed out', 'TimeoutError')
    const deadline = new Deadline(this.#attemptMs, { errorOf })
    const attempt = { deadline, startedMs: performance.now(), isInHandshake: false }
    this.#running.set(key, attempt)
    if (!this.#errors.has(key)) this.#errors.set(key, undefined)
    try {
      const connection = await this.#connect(addr, attempt)
      // The socket keeps its signal, so the winner's deadline must never expire.
      this.#running.delete(key)
      if (this.#isOver) connection.abort(new DpsError('CANCELLED', 'another address was faster'))
      this.#end()
      this.#settle.resolve(connection)
    } catch (error) {
      this.#running.delete(key)
      this.#errors.set(key, error)
      this.#advance()
    } finally {
      deadline.clear()
    }
  }

  async #connect(addr: Multiaddr, attempt: Attempt): Promise<Connection> {
    const { upgrader, transportManager } = this.#parts
    const transport = transportManager.dialTransportForMultiaddr(addr)
    if (transport === undefined) throw new DpsError('UNAVAILABLE', `no transport for ${addr}`)
    const upgradeOutbound: Upgrader['upgradeOutbound'] = (socket, options) => {
      attempt.isInHandshake = true
      return upgrader.upgradeOutbound(socket, options)
    }
    const { signal } = attempt.deadline
    return await transport.dial(addr, {
      signal,
      upgrader: withMembers(upgrader, { upgradeOutbound }),
    })
  }

  #fail(error: unknown): void {
    this.#end()
    this.#settle.reject(error)
  }

  #end(): void {
    this.#isOver = true
    clearTimeout(this.#timer)
    for (const { deadline } of this.#running.values()) {
      deadline.clear()
      deadline.expire()
    }
  }
}
