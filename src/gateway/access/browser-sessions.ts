/**
 * Browser sessions. The owner opens a URL with a one-time code, or a user enters a password. The
 * page exchanges either one for a session, and the browser then sends the session secret in a
 * cookie that scripts can't read, and the page adds the session's page key.
 *
 * Sessions survive a restart of the node, but codes don't. A session is valid only on the node that
 * created it. User sessions are also registered in the cluster state, and removing one from there
 * revokes it. If there is no quorum at login, the session is registered later.
 */

import { createHash, createHmac, randomBytes } from 'node:crypto'
import { LRUCache } from 'lru-cache'
import {
  type AbortOptions,
  CLOCK_TOLERANCE_MS,
  type Clock,
  confirmedNow,
  DAY_MS,
  HOUR_MS,
  isWrongDate,
  MINUTE_MS,
  raceSignal,
  SerialQueue,
  type Table,
  toDpsError,
} from '../../base/index.js'
import {
  type AccessDirectory,
  type ExecuteOptions,
  LOGINS_MAX,
  type LoginRecord,
  loginVersion,
  type User,
} from '../../metadata/index.js'
import { browserNameOf } from './browser-names.js'

/** Lifetime of a login code. The node prints one at startup, so users need some time to open it. */
const LOGIN_MS = HOUR_MS
/** With 192 bits, a login link and its QR code still fit on a terminal of 24 lines. */
const LOGIN_CODE_BYTES = 24
/** Maximum number of unused login codes. Beyond this, the oldest code is dropped. */
const CODES_MAX = 64
/** Idle timeout of a session: it expires after this long without a request. */
const IDLE_MS = 30 * DAY_MS
/** Maximum lifetime of a session, regardless of activity. */
export const SESSION_MS = 90 * DAY_MS
/**
 * How long a login or logout waits for the cluster before it continues without updating the
 * cluster's session list.
 */
const LISTING_MS = 2_000
/**
 * Minimum delay before retrying a failed attempt to register a session with the cluster. The retry
 * happens when the session is next used.
 */
const LISTING_RETRY_MS = MINUTE_MS
/**
 * Minimum interval between saves of the sessions' last-used times, which change with every request.
 */
const SAVE_MS = DAY_MS

const KEY = 'sessions'

export interface BrowserSessionsComponents {
  clock: Pick<Clock, 'now' | 'confirmedNow'>
  people: Pick<AccessDirectory, 'user' | 'logins' | 'change' | 'onChange'>
  nodeName(): string
  table: Pick<Table, 'get' | 'put'>
}

export interface Login {
  /** The one-time login code. It is a secret and must not be logged. */
  code: string
  expires: Date
}

interface BrowserSession {
  id: string
  name: string
  from: string
  createdMs: number
  usedMs: number
  /**
   * Random value from which the page key is derived together with the session's secret, so that
   * neither the cookie nor the database reveals the key. A stored session without one is closed.
   */
  salt?: string
  /**
   * The session's user, or undefined for the node's owner. `version` is the user's `loginVersion`
   * at the time of login.
   */
  user?: { name: string; version: number }
  /** Whether this node has ever seen the session in the cluster's session list. */
  isListed?: boolean
}

/** The browser that is logging in. */
export interface Browser {
  userAgent?: string | undefined
  /** Network address of the browser. */
  from: string
}

export interface ActiveSession {
  id: string
  /** Name of the session's user, or undefined for the node's owner. */
  user: string | undefined
  /** Returns false once the session has expired or been revoked. */
  isOpen(): boolean
}

/**
 * Manages login codes and browser sessions. Codes and session secrets are 32 random bytes in
 * base64url. A session id is 16 hexadecimal digits and is not secret.
 */
export class BrowserSessions {
  readonly serviceId = 'browser-sessions'
  readonly #components: BrowserSessionsComponents
  /** Sessions keyed by the hash of their secret, so that the database contains no secrets. */
  #sessions = new Map<string, BrowserSession>()
  /** Unused logins, keyed by the hash of their code. */
  readonly #logins = new LRUCache<string, { expiresMs: number; onUsed(): void }>({
    max: CODES_MAX,
  })
  readonly #writes = new SerialQueue()
  /** Time of this node's latest attempt to register each session with the cluster. */
  readonly #listedMs = new WeakMap<BrowserSession, number>()
  readonly #listeners = new Set<() => void>()
  #unhook: (() => void) | undefined
  #savedMs = 0

  constructor(components: BrowserSessionsComponents) {
    this.#components = components
  }

  /** Loads the stored sessions and starts watching the cluster's session list. */
  async start(): Promise<void> {
    const stored = await this.#components.table.get(KEY)
    if (stored !== undefined) this.#sessions = new Map(JSON.parse(Buffer.from(stored).toString()))
    this.#unhook = this.#components.people.onChange(() => this.#noteListed())
  }

  /**
   * Registers a listener that is called after {@link end} or {@link close} revokes a session of
   * this node.
   */
  onChange(listener: () => void): void {
    this.#listeners.add(listener)
  }

  /** Stops watching the cluster's session list and closes the write queue. */
  stop(): Promise<void> {
    this.#unhook?.()
    return this.#writes.close()
  }

  /**
   * Creates a one-time code that logs a browser in as the owner. The code is valid for one hour.
   *
   * @param onUsed called when a browser redeems the code
   */
  createLogin(onUsed: () => void = () => {}): Login {
    const code = randomBytes(LOGIN_CODE_BYTES).toString('base64url')
    const expiresMs = this.#components.clock.now() + LOGIN_MS
    this.#logins.set(hash(code), { expiresMs, onUsed })
    return { code, expires: new Date(expiresMs) }
  }

  /**
   * Yields a new login code, then finishes when a browser redeems it. If the signal is aborted,
   * rejects with its reason and leaves the code valid.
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
   * Exchanges a login code for the secret of a new session. Returns `undefined` if the code is
   * unknown, expired or already used.
   */
  async open(code: string, browser: Browser): Promise<string | undefined> {
    const key = hash(code)
    const login = this.#logins.get(key)
    const nowMs = this.#components.clock.now()
    this.#logins.delete(key)
    if (login === undefined || login.expiresMs <= nowMs) return undefined
    if (login.expiresMs > nowMs + LOGIN_MS + CLOCK_TOLERANCE_MS) return undefined
    const { secret } = await this.#create(browser)
    login.onUsed()
    return secret
  }

  /**
   * Creates a session for a user and returns its secret.
   *
   * @param user the user record against which the caller verified the password
   * @throws UNAUTHENTICATED if the password has changed since
   */
  async openFor(user: User, browser: Browser): Promise<string> {
    const { secret, session } = await this.#create(browser, {
      name: user.name,
      version: loginVersion(user),
    })
    await this.#list(session).catch((error) => {
      if (toDpsError(error).code === 'UNAUTHENTICATED') throw error
    })
    return secret
  }

  async #create({ userAgent, from }: Browser, user?: BrowserSession['user']) {
    const nowMs = this.#components.clock.now()
    const secret = newSecret()
    this.#removeEnded()
    this.#evictFor(user?.name)
    const session: BrowserSession = {
      id: randomBytes(8).toString('hex'),
      name: browserNameOf(userAgent),
      from,
      createdMs: nowMs,
      usedMs: nowMs,
      salt: newSecret(),
      ...(user && { user }),
    }
    this.#sessions.set(hash(secret), session)
    await this.#save()
    return { secret, session }
  }

  async #list(session: BrowserSession): Promise<void> {
    const { people, clock } = this.#components
    const { name: user, version } = session.user!
    this.#listedMs.set(session, clock.now())
    const login = this.#recordOf(session)
    await people.change({ type: 'addLogin', user, version, login }, { timeoutMs: LISTING_MS })
  }

  #recordOf({ id, name, from, createdMs }: BrowserSession): LoginRecord {
    return {
      id,
      name,
      from,
      nodeName: this.#components.nodeName(),
      createdAtMs: Math.round(createdMs),
    }
  }

  /**
   * Marks the sessions that appear in the cluster's session list. This runs on every change,
   * because a session can be registered and revoked between two requests.
   */
  #noteListed(): void {
    const found = [...this.#sessions.values()].filter(
      (each) => !each.isListed && this.#isInList(each),
    )
    for (const session of found) session.isListed = true
    // If this save fails, the next one stores the flag.
    if (found.length > 0) this.#save().catch(() => {})
  }

  #isInList({ id, user }: BrowserSession): boolean {
    return (
      user !== undefined &&
      this.#components.people.logins(user.name).some((login) => login.id === id)
    )
  }

  #isOpen(session: BrowserSession): boolean {
    const { people, clock } = this.#components
    if (session.salt === undefined || hasEnded(session, clock.now())) return false
    if (session.user === undefined) return true
    if (session.isListed) return this.#isInList(session)
    const user = people.user(session.user.name)
    return user !== undefined && loginVersion(user) === session.user.version
  }

  /** Returns the page key that belongs to a session's secret, or an empty string if there is none. */
  pageKeyOf(secret: string): string {
    const salt = this.#sessions.get(hash(secret))?.salt
    return salt === undefined ? '' : createHmac('sha256', salt).update(secret).digest('base64url')
  }

  /**
   * Looks up an active session by its secret and resets its idle timeout. Returns undefined if
   * there is no match.
   */
  use(secret: string): ActiveSession | undefined {
    const key = hash(secret)
    const session = this.#sessions.get(key)
    const nowMs = this.#components.clock.now()
    if (session === undefined) return undefined
    // Timestamps from a clock that was running ahead must not prolong the session.
    if (isWrongDate(session.createdMs, nowMs)) session.createdMs = nowMs
    if (isWrongDate(session.usedMs, nowMs)) session.usedMs = nowMs
    if (!this.#isOpen(session)) return undefined
    session.usedMs = nowMs
    // Errors are ignored, because at worst the session expires earlier after a restart.
    if (Math.abs(nowMs - this.#savedMs) > SAVE_MS) this.#save().catch(() => {})
    if (session.user !== undefined && !session.isListed) {
      const isDue = Math.abs(nowMs - (this.#listedMs.get(session) ?? 0)) > LISTING_RETRY_MS
      if (isDue) this.#list(session).catch(() => {})
    }
    const isOpen = () => this.#sessions.has(key) && this.#isOpen(session)
    return { id: session.id, user: session.user?.name, isOpen }
  }

  /**
   * Returns a user's active sessions, newest first.
   *
   * @param user the user name, or undefined for the owner, whose sessions only this node knows
   */
  list(user: string | undefined): LoginRecord[] {
    const { people, clock } = this.#components
    const own = new Map(this.#sessionsOf(user).map(([, session]) => [session.id, session]))
    const here = [...own.values()].filter((session) => this.#isOpen(session))
    const elsewhere = (user === undefined ? [] : people.logins(user)).filter(
      ({ id, createdAtMs }) => !own.has(id) && clock.now() - createdAtMs <= SESSION_MS,
    )
    const all = [...here.map((session) => this.#recordOf(session)), ...elsewhere]
    return all.sort((a, b) => b.createdAtMs - a.createdAtMs)
  }

  /**
   * Revokes a session, regardless of which node created it.
   *
   * @param user the user name, or undefined for the owner
   * @throws UNAVAILABLE if there is no quorum. A session of this node is revoked nevertheless
   */
  async end(user: string | undefined, id: string, options: ExecuteOptions): Promise<void> {
    const [key] = this.#sessionsOf(user).find(([, session]) => session.id === id) ?? []
    if (key !== undefined) {
      this.#sessions.delete(key)
      for (const listener of this.#listeners) listener()
      await this.#save()
    }
    if (user === undefined) return
    await this.#components.people.change({ type: 'endLogins', user, ids: [id] }, options)
  }

  /**
   * Revokes a session of this node. Unlike {@link end}, it succeeds without a quorum; the cluster's
   * session list then keeps the entry until it expires.
   */
  async close(user: string | undefined, id: string, options: ExecuteOptions): Promise<void> {
    await this.end(user, id, { ...options, timeoutMs: LISTING_MS }).catch(() => this.#save())
  }

  /**
   * Immediately revokes all sessions and unused login codes. Resolves once the change is stored.
   */
  closeAll(): Promise<void> {
    const names = new Set([...this.#sessions.values()].flatMap(({ user }) => user?.name ?? []))
    for (const user of names) {
      const ids = this.#sessionsOf(user).map(([, { id }]) => id)
      // If this fails, the cluster's session list shows sessions that no longer work.
      this.#components.people.change({ type: 'endLogins', user, ids }).catch(() => {})
    }
    this.#sessions.clear()
    this.#logins.clear()
    return this.#save()
  }

  #sessionsOf(name: string | undefined): [key: string, session: BrowserSession][] {
    return [...this.#sessions].filter(([, { user }]) => user?.name === name)
  }

  #removeEnded(): void {
    const nowMs = confirmedNow(this.#components.clock)
    for (const [key, session] of this.#sessions) {
      if (hasEnded(session, nowMs)) this.#sessions.delete(key)
    }
  }

  /**
   * Evicts one of the user's sessions if the user is at the limit: an invalid one if possible,
   * otherwise the least recently used. The limit is per user, so that repeated logins can't evict
   * other users' sessions.
   */
  #evictFor(name: string | undefined): void {
    const own = this.#sessionsOf(name)
    if (own.length < LOGINS_MAX) return
    const usedMs = (session: BrowserSession) => (this.#isOpen(session) ? session.usedMs : 0)
    const [least] = own.sort(([, a], [, b]) => usedMs(a) - usedMs(b))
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

/**
 * Returns the URL that logs in with a code. The code is in the fragment, which browsers never send
 * over the network.
 */
export function loginUrl(apiUrl: string, code: string): string {
  return `${apiUrl}/#login=${code}`
}

function newSecret(): string {
  return randomBytes(32).toString('base64url')
}

function hash(secret: string): string {
  return createHash('sha256').update(secret).digest('base64url')
}
