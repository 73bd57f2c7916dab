/** The client side of a session: assigns sequence numbers and limits the number of unanswered commands. */
import { DpsError } from '../../base/index.js'
import { SESSION_TTL_MS, SESSION_WINDOW } from '../machine/index.js'

/**
 * The most proposals that may wait for a sequence number. More means that this node proposes faster than the
 * cluster can apply.
 */
const WAITING_MAX = 16_384

export class ClientSession {
  readonly id: number
  /** Monotonic time at which the session was opened or last used. */
  usedMs: number
  #next = 1
  /** The lowest unanswered number, or the next number if all are answered. */
  #lowest = 1
  readonly #open = new Set<number>()
  #waiting: (() => void)[] = []

  constructor(id: number, nowMs: number) {
    this.id = id
    this.usedMs = nowMs
  }

  get lowest(): number {
    return this.#lowest
  }

  get size(): number {
    return this.#open.size
  }

  /**
   * Returns the next sequence number. Waits while too many commands are unanswered.
   *
   * @throws RESOURCE_EXHAUSTED if too many callers are waiting already
   */
  take(): number | Promise<number> {
    if (this.#waiting.length === 0 && this.#hasRoom()) return this.#take()
    if (this.#waiting.length >= WAITING_MAX) {
      throw new DpsError('RESOURCE_EXHAUSTED', 'too many proposals wait for their answers', {
        hint: 'retry with back-off',
      })
    }
    return new Promise((resolve) => this.#waiting.push(() => resolve(this.#take())))
  }

  /** Releases a number after its command was answered or abandoned. */
  answered(seq: number): void {
    this.#open.delete(seq)
    // Counts upwards because finding the first element of the set takes time for every element deleted before
    // it.
    while (this.#lowest < this.#next && !this.#open.has(this.#lowest)) this.#lowest++
    while (this.#waiting.length > 0 && this.#hasRoom()) this.#waiting.shift()!()
  }

  #hasRoom(): boolean {
    return this.#next < this.#lowest + SESSION_WINDOW
  }

  #take(): number {
    const seq = this.#next++
    this.#open.add(seq)
    return seq
  }
}

/** The session in which this node proposes. It is replaced if it was idle for too long. */
export class CurrentSession {
  readonly #open: () => Promise<number>
  readonly #nowMs: () => number
  #session: ClientSession | undefined
  #opening: Promise<ClientSession> | undefined

  /** @param open asks the cluster to open a session and returns the session's id */
  constructor(open: () => Promise<number>, nowMs: () => number) {
    this.#open = open
    this.#nowMs = nowMs
  }

  /** Undefined if a session must be opened first. */
  get ready(): ClientSession | undefined {
    const session = this.#session
    if (session === undefined) return undefined
    // Replaced well before the cluster forgets it. A session with unanswered commands is kept.
    const isKnown = session.size > 0 || this.#nowMs() - session.usedMs < SESSION_TTL_MS / 2
    return isKnown ? session : undefined
  }

  /** Opens a session if necessary. Concurrent callers share one opening. */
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

  /** Called when the cluster no longer knows the session. */
  forget(session: ClientSession): void {
    if (this.#session === session) this.#session = undefined
  }

  /** Called when this node may have moved to another cluster, which knows none of its sessions. */
  reset(): void {
    this.#session = undefined
    this.#opening = undefined
  }
}
