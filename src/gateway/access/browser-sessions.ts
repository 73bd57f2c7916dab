/**
 * Logins of browsers. The owner opens an address with a one-time code, or a user enters a password. The page
 * exchanges either for a session, and the browser sends the session's secret in a cookie that scripts can't read.
 *
 * Sessions survive a restart of the node. Codes don't.
 */

import { createHash, randomBytes } from 'node:crypto'
import { LRUCache } from 'lru-cache'
import {
  type AbortOptions,
  CLOCK_TOLERANCE_MS,
  type Clock,
  confirmedNow,
  DAY_MS,
  HOUR_MS,
  isWrongDate,
  raceSignal,
  SerialQueue,
} from '../../base/index.js'

/** Lifetime of a login code. The node prints one when it starts, so users need some time to open it. */
const LOGIN_MS = HOUR_MS
/** If there are more unused codes, the oldest one is dropped. */
const LOGINS_MAX = 64
/** A session ends after this time without a request, */
const IDLE_MS = 30 * DAY_MS
/** and at the latest this long after its start. */
export const SESSION_MS = 90 * DAY_MS
/** If one user has more sessions, the least recently used one ends. */
const SESSIONS_MAX = 64
/** The last use is stored only this often, because it changes with each request. */
const SAVE_MS = DAY_MS

const KEY = 'sessions'

export interface BrowserSessionsComponents {
  clock: Pick<Clock, 'now' | 'confirmedNow'>
  table: {
    get(key: string): Promise<Uint8Array | undefined>
    put(key: string, value: Uint8Array): Promise<void>
  }
}

export interface Login {
  /** Must not be logged. */
  code: string
  expires: Date
}

interface BrowserSession {
  createdMs: number
  usedMs: number
  /** Undefined: the owner of the node. */
  user?: SessionUser
}

/** The user who has logged in. The session ends when the user's password changes. */
export interface SessionUser {
  name: string
  passwordIndex: number
}

export class BrowserSessions {
  readonly serviceId = 'browser-sessions'
  readonly #components: BrowserSessionsComponents
  /** The sessions by the hash of their secret. So the database contains no secrets. */
  #sessions = new Map<string, BrowserSession>()
  /** The unused logins by the hash of their code. */
  readonly #logins = new LRUCache<string, { expiresMs: number; onUsed(): void }>({
    max: LOGINS_MAX,
  })
  readonly #writes = new SerialQueue()
  #savedMs = 0

  constructor(components: BrowserSessionsComponents) {
    this.#components = components
  }

  async start(): Promise<void> {
    const stored = await this.#components.table.get(KEY)
    if (stored !== undefined) this.#sessions = new Map(JSON.parse(Buffer.from(stored).toString()))
  }

  stop(): Promise<void> {
    return this.#writes.close()
  }

  /** @param onUsed called when a browser has used the code */
  createLogin(onUsed: () => void = () => {}): Login {
    const code = newSecret()
    const expiresMs = this.#components.clock.now() + LOGIN_MS
    this.#logins.set(hash(code), { expiresMs, onUsed })
    return { code, expires: new Date(expiresMs) }
  }

  /**
   * Yields a new login, and ends when a browser has used it. Rejects with the signal's reason; the
   * login stays valid.
   */
  async *login({ signal }: AbortOptions = {}): AsyncGenerator<Login, void, void> {
    let onUsed!: () => void
    const used = new Promise<void>((resolve) => {
      onUsed = resolve
    })
    yield this.createLogin(onUsed)
    await raceSignal(used, signal)
  }

  /**
   * Exchanges a code for the secret of a new session. Returns `undefined` if the code is unknown, too
   * old or was used before.
   */
  async open(code: string): Promise<string | undefined> {
    const key = hash(code)
    const login = this.#logins.get(key)
    const nowMs = this.#components.clock.now()
    this.#logins.delete(key)
    if (login === undefined || login.expiresMs <= nowMs) return undefined
    if (login.expiresMs > nowMs + LOGIN_MS + CLOCK_TOLERANCE_MS) return undefined
    const secret = await this.#create()
    login.onUsed()
    return secret
  }

  /** Returns the secret of a new session. The caller has checked the user's password. */
  openFor(user: SessionUser): Promise<string> {
    return this.#create(user)
  }

  async #create(user?: SessionUser): Promise<string> {
    const nowMs = this.#components.clock.now()
    const secret = newSecret()
    this.#removeEnded()
    this.#makeRoomFor(user?.name)
    this.#sessions.set(hash(secret), { createdMs: nowMs, usedMs: nowMs, ...(user && { user }) })
    await this.#save()
    return secret
  }

  /**
   * Extends an open session. Returns who has logged in: a user, or the owner of the node.
   *
   * @returns undefined if the secret belongs to no open session
   */
  use(secret: string): SessionUser | 'owner' | undefined {
    const session = this.#sessions.get(hash(secret))
    const nowMs = this.#components.clock.now()
    if (session === undefined) return undefined
    // A clock that was ahead must not make the session last longer.
    if (isWrongDate(session.createdMs, nowMs)) session.createdMs = nowMs
    if (isWrongDate(session.usedMs, nowMs)) session.usedMs = nowMs
    if (hasEnded(session, nowMs)) return undefined
    session.usedMs = nowMs
    // An error is ignored. Its only effect is that the session may end earlier after a restart.
    if (Math.abs(nowMs - this.#savedMs) > SAVE_MS) this.#save().catch(() => {})
    return session.user ?? 'owner'
  }

  async close(secret: string): Promise<void> {
    if (this.#sessions.delete(hash(secret))) await this.#save()
  }

  #removeEnded(): void {
    const nowMs = confirmedNow(this.#components.clock)
    for (const [key, session] of this.#sessions) {
      if (hasEnded(session, nowMs)) this.#sessions.delete(key)
    }
  }

  /** Nobody can end the sessions of others by logging in often. */
  #makeRoomFor(name: string | undefined): void {
    const own = [...this.#sessions].filter(([, { user }]) => user?.name === name)
    if (own.length < SESSIONS_MAX) return
    const [least] = own.sort(([, a], [, b]) => a.usedMs - b.usedMs)
    this.#sessions.delete(least![0])
  }

  #save(): Promise<void> {
    const { clock, table } = this.#components
    this.#savedMs = clock.now()
    const text = JSON.stringify([...this.#sessions])
    return this.#writes.run(() => table.put(KEY, Buffer.from(text)))
  }
}

function hasEnded({ createdMs, usedMs }: BrowserSession, nowMs: number): boolean {
  return nowMs - usedMs > IDLE_MS || nowMs - createdMs > SESSION_MS
}

/** The code is in the fragment of the address, because browsers never send fragments over the network. */
export function loginUrl(apiUrl: string, code: string): string {
  return `${apiUrl}/#login=${code}`
}

function newSecret(): string {
  return randomBytes(32).toString('base64url')
}

function hash(secret: string): string {
  return createHash('sha256').update(secret).digest('base64url')
}
