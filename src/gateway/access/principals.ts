/**
 * The principals of users and tokens. When the rights of one change, its principal is replaced, and calls that run
 * with the old one are ended.
 */
import { randomBytes, timingSafeEqual } from 'node:crypto'
import { DpsError, type WallClock } from '../../base/index.js'
import {
  type AccessDirectory,
  type AccessToken,
  limitedBy,
  loginVersion,
  rightsOfUser,
  secretHashOf,
  tokenFrom,
  type User,
  type UserRole,
} from '../../metadata/index.js'
import type { ActiveSession } from './browser-sessions.js'
import {
  BROWSER,
  mayUse,
  type Principal,
  ROLE_VERBS,
  type Verb,
  writeScopeOf,
} from './principal.js'

/** Users and tokens, as the node knows them now. */
export type AccessRecords = Pick<AccessDirectory, 'user' | 'token' | 'onChange' | 'hasEnded'>

export interface PrincipalsComponents {
  records: AccessRecords
  clock: WallClock
  /** Called whenever the token of a device is shown, by whichever protocol. */
  onDevice?(id: string): void
}

const TOKEN = /^dps_([a-z0-9]{8,32})_([\w-]{43})$/
const ID_BYTES = 5

interface Known {
  principal: Principal
  /** Its rights, for comparisons. */
  text: string
  session: ActiveSession | undefined
}

export class Principals {
  readonly #components: PrincipalsComponents
  /** By `user <name>`, `login <id>`, `token <id>` and `locked <id>`. */
  readonly #known = new Map<string, Known>()
  readonly #endedListeners = new Set<(principals: ReadonlySet<Principal>) => void>()

  constructor(components: PrincipalsComponents) {
    this.#components = components
    components.records.onChange(() => this.check())
  }

  /**
   * The principal of a user who sends the password with each request.
   *
   * @param passwordIndex the user's `passwordIndex` at the login
   */
  ofUser(name: string, passwordIndex: number): Principal | undefined {
    const user = this.#components.records.user(name)
    if (user === undefined || user.passwordIndex !== passwordIndex) return undefined
    return this.#remember(`user ${name}`, principalOf(user))
  }

  /** Each session has its own principal, so that its calls can end with it. */
  ofSession(session: ActiveSession): Principal | undefined {
    const principal = this.#inSession(session)
    return principal && this.#remember(`login ${session.id}`, principal, session)
  }

  #inSession({ id: login, user: name }: ActiveSession): Principal | undefined {
    if (name === undefined) return { ...BROWSER, login }
    const user = this.#components.records.user(name)
    return user && { ...principalOf(user), login }
  }

  /** @param text a token as {@link newToken} creates it */
  ofToken(text: string): Principal | undefined {
    const token = tokenWithSecret(this.#components.records, text)
    if (token === undefined || token.share !== undefined || token.device === 'invited')
      return undefined
    const principal = this.#ofRecord(token)
    if (principal && token.device) this.#components.onDevice?.(token.id)
    return principal && this.#remember(`token ${token.id}`, principal)
  }

  /**
   * A guest with a link.
   *
   * @param text its secret, which is no token of the API
   * @param isOpen whether the guest has entered the password of the link, if it has one. Otherwise the guest only
   * learns that it needs one
   */
  ofLink(text: string, isOpen: (link: AccessToken) => boolean): Principal | undefined {
    const link = tokenWithSecret(this.#components.records, text)
    const principal = link?.share === undefined ? undefined : this.#ofRecord(link)
    if (principal === undefined) return undefined
    if (isOpen(link!)) return this.#remember(`token ${link!.id}`, principal)
    return this.#remember(`locked ${link!.id}`, locked(principal))
  }

  /** The listener gets principals whose rights have ended or changed. */
  onEnded(listener: (principals: ReadonlySet<Principal>) => void): void {
    this.#endedListeners.add(listener)
  }

  /** Ends the running calls of everybody who has logged in. Tokens and links are not concerned. */
  endLogins(): void {
    const users = [...this.#known].filter(([key]) => /^(user|login) /.test(key))
    this.#end(new Set(users.map(([, { principal }]) => principal)))
  }

  #ofRecord({ share, ...token }: AccessToken): Principal | undefined {
    const principal = this.#holderOf(token)
    if (principal === undefined || share === undefined) return principal
    if (this.#components.records.hasEnded(principal.credential!)) return undefined
    // The user may have lost the right to change this folder since.
    if (share === 'drop' && !writeScopeOf(principal).has(token.paths[0]!)) return undefined
    const verbs = new Set<Verb>(['probe', 'guest', share])
    const name = `link ${token.id}`
    // Not the share of the person who has made the link, which the guests could use up.
    const party = { name: `guests of ${principal.party!.name}`, member: name, isVisitor: true }
    return { ...principal, name, verbs, party }
  }

  #holderOf(token: AccessToken): Principal | undefined {
    const { user: name, userId, id, expiresAtMs } = token
    const { clock, records } = this.#components
    if (expiresAtMs !== 0 && expiresAtMs <= clock.now()) return undefined
    const firstToken = this.#firstOf(token)
    if (firstToken === undefined) return undefined
    const credential = { kind: 'token' as const, id, version: 0 }
    const rest = { token: id, credential, ...(expiresAtMs !== 0 && { expiresAtMs }) }
    if (name === '') {
      const party = { name: `token ${firstToken}` }
      return { ...tokenRights(token, undefined), name: `token ${id}`, party, ...rest }
    }
    const user = records.user(name)
    if (user === undefined || user.id !== userId) return undefined
    const rights = tokenRights(token, user)
    return { ...principalOf(user), ...rights, name: `${name} (token ${id})`, ...rest }
  }

  /** The id of the token's oldest ancestor, or its own. Undefined if an ancestor was removed. */
  #firstOf(token: AccessToken): string | undefined {
    let at: AccessToken | undefined = token
    while (at !== undefined && at.parent !== '') at = this.#components.records.token(at.parent)
    return at?.id
  }

  /** Keeps the former object while the rights are equal, because running calls are ended by it. */
  #remember(key: string, principal: Principal, session?: ActiveSession): Principal {
    const text = textOf(principal)
    const known = this.#known.get(key)
    // A session that has outlived a new password needs the new credential.
    if (known?.text === text)
      return session ? Object.assign(known.principal, principal) : known.principal
    this.#known.set(key, { principal, text, session })
    if (known !== undefined) this.#end(new Set([known.principal]))
    return principal
  }

  /** Ends the principals whose rights have changed. Runs by itself after changes of the records. */
  check(): void {
    const ended = new Set<Principal>()
    for (const [key, { principal, text, session }] of this.#known) {
      const now = this.#now(key, session)
      if (now !== undefined && textOf(now) === text) continue
      this.#known.delete(key)
      ended.add(principal)
    }
    if (ended.size > 0) this.#end(ended)
  }

  #now(key: string, session: ActiveSession | undefined): Principal | undefined {
    if (session !== undefined) return session.isOpen() ? this.#inSession(session) : undefined
    const { records } = this.#components
    const [kind, id = ''] = key.split(' ')
    if (kind === 'user') {
      const user = records.user(id)
      return user && principalOf(user)
    }
    const token = records.token(id)
    const principal = token && this.#ofRecord(token)
    return principal && kind === 'locked' ? locked(principal) : principal
  }

  #end(principals: ReadonlySet<Principal>): void {
    for (const listener of this.#endedListeners) listener(principals)
  }
}

/** The record that a secret belongs to. It may have expired, or be a link or an invitation. */
export function tokenWithSecret(
  records: Pick<AccessRecords, 'token'>,
  text: string,
): AccessToken | undefined {
  const [, id, secret] = TOKEN.exec(text) ?? []
  if (id === undefined || secret === undefined) return undefined
  const token = records.token(id)
  const isRight = token !== undefined && timingSafeEqual(token.secretHash, secretHashOf(secret))
  return isRight ? token : undefined
}

/** A guest who has not entered the password of the link. */
function locked(principal: Principal): Principal {
  return { ...principal, paths: [], readOnlyPaths: [], verbs: new Set<Verb>(['probe', 'guest']) }
}

function principalOf(user: User): Principal {
  const { name, id } = user
  const { role, ...folders } = rightsOfUser(user)
  const credential = { kind: 'user' as const, id: name, version: loginVersion(user) }
  return {
    name,
    user: name,
    userId: id,
    party: { name: `user ${name}` },
    verbs: ROLE_VERBS[role],
    ...folders,
    credential,
  }
}

function textOf({ verbs, credential, ...principal }: Principal): string {
  // The list of logins decides whether a new password ends a session.
  const version = principal.login === undefined ? credential?.version : undefined
  return JSON.stringify({ ...principal, version, verbs: [...verbs] })
}

/** Returns the verbs and folders of a token, which never exceed those of its user. */
function tokenRights(token: AccessToken, user: User | undefined) {
  const { role, ...folders } = limitedBy(token, user)
  const verbs = new Set(ROLE_VERBS[role])
  // A read-only token changes nothing, not even what a reader may change in person.
  if (role === 'reader') verbs.delete('self')
  return { verbs, ...folders }
}

export interface NewToken {
  id: string
  secret: Uint8Array
  secretHash: Uint8Array
  /** What clients send. It is not stored anywhere. */
  text: string
}

export function newToken(): NewToken {
  const id = randomBytes(ID_BYTES).toString('hex')
  const secret = randomBytes(32)
  return { id, secret, ...tokenFrom(id, secret) }
}

/** @throws PERMISSION_DENIED unless the principal has all these rights itself */
export function checkMayGive(
  principal: Principal,
  { role, paths }: { role: UserRole; paths: readonly string[] },
): void {
  const hasVerbs = [...ROLE_VERBS[role]].every((verb) => principal.verbs.has(verb))
  const path = paths.find((path) => !mayUse(principal, path))
  if (hasVerbs && path === undefined) return
  const what = hasVerbs ? `access to ${path}` : `the role ${role}`
  throw new DpsError('PERMISSION_DENIED', `${principal.name} can't give ${what} to others`)
}
