/**
 * Resolves users and tokens to principals. When the rights of a user or token change, its principal
 * is replaced and the calls running under the old principal are aborted.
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
  withinParents,
} from '../../metadata/index.js'
import type { ActiveSession } from './browser-sessions.js'
import {
  BROWSER,
  mayUse,
  type Principal,
  ROLE_VERBS,
  seesEverything,
  type Verb,
  writeScopeOf,
} from './principal.js'

/** This node's current view of users and tokens. */
export type AccessRecords = Pick<AccessDirectory, 'user' | 'token' | 'onChange' | 'isRevoked'>

export interface PrincipalsComponents {
  records: AccessRecords
  clock: WallClock
  /** Called whenever a device presents its token, over any protocol. */
  onDevice?(id: string): void
}

const TOKEN = /^dps_([a-z0-9]{8,32})_([\w-]{43})$/
const ID_BYTES = 5

interface Known {
  principal: Principal
  /** The principal's rights, serialized for comparison. */
  text: string
  session: ActiveSession | undefined
}

/**
 * Caches the principals of users, sessions, tokens and links, and notifies listeners when their
 * rights change.
 */
export class Principals {
  readonly #components: PrincipalsComponents
  /** Cached principals, keyed by `user <name>`, `login <id>`, `token <id>` or `locked <id>`. */
  readonly #known = new Map<string, Known>()
  readonly #successors = new WeakMap<Principal, Principal>()
  readonly #endedListeners = new Set<(principals: ReadonlySet<Principal>) => void>()

  constructor(components: PrincipalsComponents) {
    this.#components = components
    components.records.onChange(() => this.check())
  }

  /**
   * Returns the principal of a user who sends the password with each request, or undefined if the
   * user no longer exists or the password has changed.
   *
   * @param passwordIndex the user's `passwordIndex` at the time the password was verified
   */
  ofUser(name: string, passwordIndex: number): Principal | undefined {
    const user = this.#components.records.user(name)
    if (user === undefined || user.passwordIndex !== passwordIndex) return undefined
    return this.#remember(`user ${name}`, principalOf(user))
  }

  /**
   * Returns the principal of a browser session. Each session has its own, so that revoking a
   * session aborts only its calls.
   */
  ofSession(session: ActiveSession): Principal | undefined {
    const principal = this.#inSession(session)
    return principal && this.#remember(`login ${session.id}`, principal, session)
  }

  #inSession({ id: login, user: name }: ActiveSession): Principal | undefined {
    if (name === undefined) return { ...BROWSER, login }
    const user = this.#components.records.user(name)
    return user && { ...principalOf(user), login }
  }

  /**
   * Returns the principal of an API token, or undefined if the token is invalid or belongs to a
   * link or an invitation.
   *
   * @param text a token in the format that {@link newToken} creates
   */
  ofToken(text: string): Principal | undefined {
    const token = tokenWithSecret(this.#components.records, text)
    if (token === undefined || token.share !== undefined || token.device === 'invited')
      return undefined
    const principal = this.#ofRecord(token)
    if (principal && token.device) this.#components.onDevice?.(token.id)
    return principal && this.#remember(`token ${token.id}`, principal)
  }

  /**
   * Returns the principal of a guest who uses a link, or undefined if the link is not valid.
   *
   * @param text the link's secret, which is not an API token
   * @param isOpen returns whether the guest has entered the link's password, if it has one. If not,
   *   the guest can only find out that a password is required
   */
  ofLink(text: string, isOpen: (link: AccessToken) => boolean): Principal | undefined {
    const link = tokenWithSecret(this.#components.records, text)
    const principal = link?.share === undefined ? undefined : this.#ofRecord(link)
    if (principal === undefined) return undefined
    if (isOpen(link!)) return this.#remember(`token ${link!.id}`, principal)
    return this.#remember(`locked ${link!.id}`, locked(principal))
  }

  /** Registers a listener that receives the principals whose rights were revoked or changed. */
  onEnded(listener: (principals: ReadonlySet<Principal>) => void): void {
    this.#endedListeners.add(listener)
  }

  /**
   * Returns the principal that has replaced this one, if only its folders have changed. Its
   * credential is then still valid.
   */
  successorOf(principal: Principal): Principal | undefined {
    return this.#successors.get(principal)
  }

  /**
   * Aborts the running calls of all logged-in users and browser sessions. Tokens and links are not
   * affected.
   */
  endLogins(): void {
    const users = [...this.#known].filter(([key]) => /^(user|login) /.test(key))
    this.#end(new Set(users.map(([, { principal }]) => principal)))
  }

  #ofRecord({ share, ...token }: AccessToken): Principal | undefined {
    const principal = this.#holderOf(token)
    if (principal === undefined || share === undefined) return principal
    if (this.#components.records.isRevoked(principal.credential!)) return undefined
    if (principal.paths.length === 0) return undefined
    // The link's creator may since have lost write access to this folder.
    if (share === 'drop' && !writeScopeOf(principal).has(token.paths[0]!)) return undefined
    const verbs = new Set<Verb>(['probe', 'guest', share])
    const name = `link ${token.id}`
    // Guests get their own party, so that they can't use up the resources of the link's creator.
    const party = { name: `guests of ${principal.party!.name}`, member: name, isVisitor: true }
    return { ...principal, name, verbs, party }
  }

  #holderOf(stored: AccessToken): Principal | undefined {
    const { clock, records } = this.#components
    const token = withinParents(stored, (id) => records.token(id))
    const { user: name, userId, id, expiresAtMs } = token
    if (expiresAtMs !== 0 && expiresAtMs <= clock.now()) return undefined
    const firstToken = this.#firstOf(token)
    if (firstToken === undefined) return undefined
    const credential = { kind: 'token' as const, id, version: 0 }
    const rest = {
      token: id,
      credential,
      ...(token.device && { isDevice: true as const }),
      ...(expiresAtMs !== 0 && { expiresAtMs }),
    }
    if (name === '') {
      const party = { name: `token ${firstToken}` }
      return { ...tokenRights(token, undefined), name: `token ${id}`, party, ...rest }
    }
    const user = records.user(name)
    if (user === undefined || user.id !== userId) return undefined
    const rights = tokenRights(token, user)
    return { ...principalOf(user), ...rights, name: `${name} (token ${id})`, ...rest }
  }

  /**
   * Returns the id of the token's root ancestor, or its own id if it has no parent. Returns
   * undefined if an ancestor was revoked.
   */
  #firstOf(token: AccessToken): string | undefined {
    let at: AccessToken | undefined = token
    while (at !== undefined && at.parent !== '') at = this.#components.records.token(at.parent)
    return at?.id
  }

  /**
   * Caches a principal. While the rights are unchanged it returns the existing object, because
   * running calls are aborted by object identity.
   */
  #remember(key: string, principal: Principal, session?: ActiveSession): Principal {
    const text = textOf(principal)
    const known = this.#known.get(key)
    // A session that survives a password change needs the new credential.
    if (known?.text === text)
      return session ? Object.assign(known.principal, principal) : known.principal
    this.#known.set(key, { principal, text, session })
    if (known !== undefined) this.#end(new Set([known.principal]))
    return principal
  }

  /**
   * Revokes the cached principals whose rights have changed. Runs automatically whenever users or
   * tokens change.
   */
  check(): void {
    const ended = new Set<Principal>()
    for (const [key, { principal, text, session }] of this.#known) {
      const now = this.#now(key, session)
      if (now !== undefined && textOf(now) === text) continue
      if (now !== undefined && differsOnlyInFolders(principal, now)) {
        this.#successors.set(principal, now)
        this.#known.set(key, { principal: now, text: textOf(now), session })
      } else this.#known.delete(key)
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

/**
 * Looks up the token record that a secret belongs to. The record may be expired, or may be a link
 * or an invitation.
 */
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

/** Returns the restricted principal of a guest who has not entered the link's password. */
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

function differsOnlyInFolders(a: Principal, b: Principal): boolean {
  const noFolders = { paths: [], readOnlyPaths: [], readOnlyAbove: [] }
  return textOf({ ...a, ...noFolders }) === textOf({ ...b, ...noFolders })
}

function textOf({ verbs, credential, ...principal }: Principal): string {
  // For sessions, the cluster's session list decides whether a password change revokes them.
  const version = principal.login === undefined ? credential?.version : undefined
  return JSON.stringify({ ...principal, version, verbs: [...verbs] })
}

/** Returns the verbs and folders of a token, which never exceed those of its user. */
function tokenRights(token: AccessToken, user: User | undefined) {
  const { role, ...folders } = limitedBy(token, user)
  if (token.forMetrics) {
    const verbs = new Set<Verb>(seesEverything(folders) ? ['probe', 'metrics'] : ['probe'])
    return { verbs, paths: [], readOnlyPaths: [] }
  }
  const verbs = new Set(ROLE_VERBS[role])
  // A read-only token can't change anything, not even what a logged-in reader can.
  if (role === 'reader') verbs.delete('self')
  return { verbs, ...folders }
}

export interface NewToken {
  id: string
  secret: Uint8Array
  secretHash: Uint8Array
  /** The full token that clients send. It is never stored. */
  text: string
}

/** Generates a token with a random id and a 256-bit secret. */
export function newToken(): NewToken {
  const id = randomBytes(ID_BYTES).toString('hex')
  const secret = randomBytes(32)
  return { id, secret, ...tokenFrom(id, secret) }
}

/**
 * Checks that a principal has all the rights that it wants to grant to others.
 *
 * @throws PERMISSION_DENIED if it doesn't have the role or can't access one of the paths
 */
export function checkMayGrant(
  principal: Principal,
  { role, paths }: { role: UserRole; paths: readonly string[] },
): void {
  const hasVerbs = [...ROLE_VERBS[role]].every((verb) => principal.verbs.has(verb))
  const path = paths.find((path) => !mayUse(principal, path))
  if (hasVerbs && path === undefined) return
  const what = hasVerbs ? `access to ${path}` : `the ${role} role`
  throw new DpsError('PERMISSION_DENIED', `${principal.name} can't grant ${what} to others`)
}
