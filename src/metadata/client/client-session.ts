/**
 * The client side of a session. It assigns sequence numbers to commands and limits how many
 * commands can be in flight at once.
 */
import { DpsError } from '../../base/index.js'
import { SESSION_TTL_MS, SESSION_WINDOW } from '../state-machine/index.js'

/**
 * Maximum number of proposals that may wait for a sequence number. Reaching it means that this node
 * proposes commands faster than the cluster can apply them.
 */
const WAITING_MAX = 16_384

/**
 * Allocates the sequence numbers of one client session. Every number in flight is less than
 * `SESSION_WINDOW` above the lowest unanswered one; callers wait while the window is full.
 */
export class ClientSession {
  readonly id: number
  /** Monotonic time, in milliseconds, at which the session was opened or last used. */
  usedMs: number
  #next = 1
  /** The lowest sequence number that is still in flight, or the next number if none is. */
  #lowest = 1
  readonly #open = new Set<number>()
  #waiting: (() => void)[] = []

  constructor(id: number, nowMs: number) {
    this.id = id
    this.usedMs = nowMs
  }

  /** The lowest sequence number that is still in flight, or the next number if none is. */
  get lowest(): number {
    return this.#lowest
  }

  /** Number of commands that are in flight in this session. */
  get size(): number {
    return this.#open.size
  }

  /**
   * Allocates the next sequence number, waiting while too many commands are in flight.
   *
   * @throws RESOURCE_EXHAUSTED if too many callers are already waiting
   */
  take(): number | Promise<number> {
    if (this.#waiting.length === 0 && this.#hasCapacity()) return this.#take()
    if (this.#waiting.length >= WAITING_MAX) {
      throw new DpsError('RESOURCE_EXHAUSTED', 'too many changes are waiting to be committed', {
        hint: 'retry with back-off',
      })
    }
    return new Promise((resolve) => this.#waiting.push(() => resolve(this.#take())))
  }

  /** Releases a sequence number after its command has completed or been abandoned. */
  release(seq: number): void {
    this.#open.delete(seq)
    // Count upwards instead of taking the first element of the set, because finding that element
    // gets slower with every element that was deleted before it.
    while (this.#lowest < this.#next && !this.#open.has(this.#lowest)) this.#lowest++
    while (this.#waiting.length > 0 && this.#hasCapacity()) this.#waiting.shift()!()
  }

  #hasCapacity(): boolean {
    return this.#next < this.#lowest + SESSION_WINDOW
  }

  #take(): number {
    const seq = this.#next++
    this.#open.add(seq)
    return seq
  }
}

/**
 * Holds the session in which this node proposes commands, and replaces it after it has been idle
 * for too long.
 */
export class CurrentSession {
  readonly #open: () => Promise<number>
  readonly #nowMs: () => number
  #session: ClientSession | undefined
  #opening: Promise<ClientSession> | undefined

  /**
   * Creates an instance that has no session yet. The first session is opened on demand.
   *
   * @param open asks the cluster to open a session and returns the session's id
   */
  constructor(open: () => Promise<number>, nowMs: () => number) {
    this.#open = open
    this.#nowMs = nowMs
  }

  /** The current session, or undefined if a new one must be opened first. */
  get ready(): ClientSession | undefined {
    const session = this.#session
    if (session === undefined) return undefined
    // Replace an idle session well before the cluster expires it. A session with commands in flight
    // is kept.
    const isKnown = session.size > 0 || this.#nowMs() - session.usedMs < SESSION_TTL_MS / 2
    return isKnown ? session : undefined
  }

  /**
   * Returns the current session, opening one if necessary. Concurrent callers share one request.
   */
  opened(): Promise<ClientSession> {
    const { ready } = this
    if (ready !== undefined) return Promise.resolve(ready)
    if (this.#opening === undefined) {
      const opening = this.#openOne()
      this.#opening = opening
      const over = () => {
        if (this.#opening === opening) this.#opening = undefined
      }
      opening.then((session) => {
        if (this.#opening === opening) this.#session = session
        over()
      }, over)
    }
    return this.#opening
  }

  async #openOne(): Promise<ClientSession> {
    return new ClientSession(await this.#open(), this.#nowMs())
  }

  /** Discards `session` if it is the current one. Call this when the cluster no longer knows it. */
  forget(session: ClientSession): void {
    if (this.#session === session) this.#session = undefined
  }

  /**
   * Discards the current session, as well as any session that is being opened. Call this when the
   * node may have moved to another cluster, where its sessions are unknown.
   */
  reset(): void {
    this.#session = undefined
    this.#opening = undefined
  }
}
