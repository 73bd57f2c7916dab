/**
 * Logins of browsers. The owner opens an address with a one-time code, or a user enters a password. The page
 * exchanges either for a session, and the browser sends the session's secret in a cookie that scripts can't read.
 *
 * Sessions survive a restart of the node. Codes don't. A session works only at the node that has opened it. The cluster
 * lists those of users, and a session ends when it leaves that list. Without a quorum, it is listed later.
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

/** Lifetime of a login code. The node prints one when it starts, so users need some time to open it. */
const LOGIN_MS = HOUR_MS
/** If there are more unused codes, the oldest one is dropped. */
const CODES_MAX = 64
/** A session ends after this time without a request, */
const IDLE_MS = 30 * DAY_MS
/** and at the latest this long after its start. */
export const SESSION_MS = 90 * DAY_MS
/** Logging in and out waits this long for the cluster, and then goes on without it. */
const LISTING_MS = 2_000
/** After a failure, the next use after this time tries again to list the session. */
const LISTING_RETRY_MS = MINUTE_MS
/** The last use is stored only this often, because it changes with each request. */
const SAVE_MS = DAY_MS

const KEY = 'sessions'

export interface BrowserSessionsComponents {
  clock: Pick<Clock, 'now' | 'confirmedNow'>
  people: Pick<AccessDirectory, 'user' | 'logins' | 'change' | 'onChange'>
  nodeName(): string
  table: Pick<Table, 'get' | 'put'>
}

export interface Login {
  /** Must not be logged. */
  code: string
  expires: Date
}

interface BrowserSession {
  id: string
  name: string
  from: string
  createdMs: number
  usedMs: number
  /** Undefined: the owner of the node. `version` is the user's `loginVersion` at the login. */
  user?: { name: string; version: number }
  /** True once this node has seen the session in the list of the cluster. */
  isListed?: boolean
}

/** The browser that logs in. */
export interface Browser {
  userAgent?: string | undefined
  /** Its network address. */
  from: string
}

export interface ActiveSession {
  id: string
  /** Undefined: the owner of the node. */
  user: string | undefined
  /** False once the session has ended. */
  isOpen(): boolean
}

/** Codes and secrets are 32 random bytes in base64url. The id of a session is 16 hexadecimal digits, and no secret. */
export class BrowserSessions {
  readonly serviceId = 'browser-sessions'
  readonly #components: BrowserSessionsComponents
  /** The sessions by the hash of their secret. So the database contains no secrets. */
  #sessions = new Map<string, BrowserSession>()
  /** The unused logins by the hash of their code. */
  readonly #logins = new LRUCache<string, { expiresMs: number; onUsed(): void }>({
    max: CODES_MAX,
  })
  readonly #writes = new SerialQueue()
  /** Sessions that this node has tried to list a short while ago. */
  readonly #listedMs = new WeakMap<BrowserSession, number>()
  readonly #listeners = new Set<() => void>()
  #unhook: (() => void) | undefined
  #savedMs = 0

  constructor(components: BrowserSessionsComponents) {
    this.#components = components
  }

  async start(): Promise<void> {
    const stored = await this.#components.table.get(KEY)
    if (stored !== undefined) this.#sessions = new Map(JSON.parse(Buffer.from(stored).toString()))
    this.#unhook = this.#components.people.onChange(() => this.#noteListed())
  }

  /** The listener runs after {@link end} or {@link close} has ended a session of this node. */
  onChange(listener: () => void): void {
    this.#listeners.add(listener)
  }

  stop(): Promise<void> {
    this.#unhook?.()
    return this.#writes.close()
  }

  /**
   * Creates a code with which one browser can log in as the owner, within an hour.
   *
   * @param onUsed called when a browser has used the code
   */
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
   * Returns the secret of a new session.
   *
   * @param user as it was when the caller checked the password
   * @throws UNAUTHENTICATED if the password was changed meanwhile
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
    this.#makeRoomFor(user?.name)
    const session: BrowserSession = {
      id: randomBytes(8).toString('hex'),
      name: browserNameOf(userAgent),
      from,
      createdMs: nowMs,
      usedMs: nowMs,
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

  /** Runs at each change, because a session can be listed and ended between two uses. */
  #noteListed(): void {
    const found = [...this.#sessions.values()].filter(
      (each) => !each.isListed && this.#isInList(each),
    )
    for (const session of found) session.isListed = true
    // After an error, the next write stores it.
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
    if (hasEnded(session, clock.now())) return false
    if (session.user === undefined) return true
    if (session.isListed) return this.#isInList(session)
    const user = people.user(session.user.name)
    return user !== undefined && loginVersion(user) === session.user.version
  }

  /** Extends an open session. Returns undefined if the secret belongs to none. */
  use(secret: string): ActiveSession | undefined {
    const key = hash(secret)
    const session = this.#sessions.get(key)
    const nowMs = this.#components.clock.now()
    if (session === undefined) return undefined
    // A clock that was ahead must not make the session last longer.
    if (isWrongDate(session.createdMs, nowMs)) session.createdMs = nowMs
    if (isWrongDate(session.usedMs, nowMs)) session.usedMs = nowMs
    if (!this.#isOpen(session)) return undefined
    session.usedMs = nowMs
    // An error is ignored. Its only effect is that the session may end earlier after a restart.
    if (Math.abs(nowMs - this.#savedMs) > SAVE_MS) this.#save().catch(() => {})
    if (session.user !== undefined && !session.isListed) {
      const isDue = Math.abs(nowMs - (this.#listedMs.get(session) ?? 0)) > LISTING_RETRY_MS
      if (isDue) this.#list(session).catch(() => {})
    }
    const isOpen = () => this.#sessions.has(key) && this.#isOpen(session)
    return { id: session.id, user: session.user?.name, isOpen }
  }

  /**
   * The open sessions, the newest first.
   *
   * @param user undefined: the owner, whose sessions only this node knows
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
   * Ends a session, whichever node has opened it.
   *
   * @param user undefined: the owner
   * @throws UNAVAILABLE without a quorum. A session of this node has ended all the same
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

  /** Like {@link end} for a session of this node, and works without a quorum. The list then keeps it until it is too old. */
  async close(user: string | undefined, id: string, options: ExecuteOptions): Promise<void> {
    await this.end(user, id, { ...options, timeoutMs: LISTING_MS }).catch(() => this.#save())
  }

  /** Ends all sessions and unused codes at once. Resolves when that is stored. */
  closeAll(): Promise<void> {
    const names = new Set([...this.#sessions.values()].flatMap(({ user }) => user?.name ?? []))
    for (const user of names) {
      const ids = this.#sessionsOf(user).map(([, { id }]) => id)
      // After an error, the list shows sessions that no longer work.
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

  /** Nobody can end the sessions of others by logging in often. Ended ones go first, then the least recently used. */
  #makeRoomFor(name: string | undefined): void {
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
