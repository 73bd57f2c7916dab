/**
 * Authenticates WebDAV requests, either by a user's password or by a token sent in place of the
 * password.
 */

import { createHmac, randomBytes } from 'node:crypto'
import { LRUCache } from 'lru-cache'
import { DpsError } from '../../base/index.js'
import type { AccessControl } from '../access/access-control.js'
import { deviceOf, rememberDevice } from '../access/device-cookie.js'
import type { LoginLimits } from '../access/login-limits.js'
import { PASSWORD_CHARACTERS_MAX, verifyPassword } from '../access/passwords.js'
import { isKnown, type Principal } from '../access/principal.js'
import type { Principals } from '../access/principals.js'
import type { HttpCall } from '../http/http.js'
import type { UserControl } from '../services.js'
import { PREFIX } from './request.js'

/** Matches the tokens that `newToken` creates, which are too random to guess. */
const TOKEN = /^dps_[a-z0-9]+_[\w-]{43}$/
/** Maximum number of cached logins. */
const LOGINS_MAX = 1024

export interface BasicLoginsComponents {
  access: Pick<AccessControl, 'checkHostAndOrigin' | 'principalOf' | 'principalOfToken'>
  principals: Pick<Principals, 'ofUser'>
  people: Pick<UserControl, 'user'>
  limits: LoginLimits
}

interface Client {
  address: string
  device: string | undefined
}

interface Login {
  name: string
  passwordIndex: number
}

/**
 * Authenticates requests that use HTTP Basic authentication, and caches successful password checks.
 */
export class BasicLogins {
  readonly #components: BasicLoginsComponents
  readonly #key = randomBytes(32)
  /**
   * Cache of the logins that have succeeded or are being checked. Clients send the password with
   * every request, and verifying it takes 80 ms.
   */
  readonly #logins = new LRUCache<string, Promise<Login>>({ max: LOGINS_MAX })

  constructor(components: BasicLoginsComponents) {
    this.#components = components
  }

  /**
   * Identifies the sender of a request. Without Basic credentials, it falls back on the API's
   * normal authentication.
   * @throws UNAUTHENTICATED if the password or token is wrong
   * @throws PERMISSION_DENIED if the request's host or origin is not allowed
   */
  async principalOf(http: HttpCall): Promise<Principal> {
    const { request, sender } = http
    const { access, principals, people } = this.#components
    access.checkHostAndOrigin(http)
    const [, basic] = /^Basic +(\S+) *$/i.exec(request.headers.authorization ?? '') ?? []
    if (basic === undefined) return access.principalOf(http)
    const [, user = '', password = ''] =
      /^([^:]*):(.*)$/s.exec(Buffer.from(basic, 'base64').toString()) ?? []
    const byToken = access.principalOfToken(password)
    if (isKnown(byToken)) return byToken
    // Clients keep retrying with a revoked token. Counting that as failed logins would lock out
    // other users at the same address.
    if (TOKEN.test(password)) throw wrong()
    const login = { user: user.trim().toLowerCase(), password }
    const hash = people.user(login.user)?.password
    const client = { address: sender.address, device: deviceOf(request, hash) }
    const { name, passwordIndex } = await this.#check(login, client)
    const principal = principals.ofUser(name, passwordIndex)
    if (principal === undefined) throw wrong()
    rememberDevice(http, hash, PREFIX)
    return principal
  }

  async #check(login: { user: string; password: string }, client: Client): Promise<Login> {
    // The cache key is an HMAC-SHA-256 with a per-process key, so that no passwords are kept in
    // memory. It includes `passwordIndex`, so a newly set password is verified again even if it is
    // the same.
    const { passwordIndex } = this.#components.people.user(login.user) ?? {}
    const key = createHmac('sha256', this.#key)
      .update(JSON.stringify([login.user, login.password, passwordIndex]))
      .digest('base64')
    const known = this.#logins.get(key)
    if (known !== undefined) {
      const attempt = this.#components.limits.admit(login.user, client.address, client.device)
      const found = await known
      attempt.succeeded()
      return found
    }
    const checking = this.#checkPassword(login, client)
    this.#logins.set(key, checking)
    checking.catch(() => this.#logins.delete(key))
    return checking
  }

  async #checkPassword(
    { user: name, password }: { user: string; password: string },
    { address, device }: Client,
  ): Promise<Login> {
    const { people, limits } = this.#components
    const attempt = limits.attempt(name, address, device)
    const user = people.user(name)
    const isRight =
      password.length <= PASSWORD_CHARACTERS_MAX &&
      (await verifyPassword(password, user?.password, attempt))
    if (!isRight || user === undefined) throw wrong()
    attempt.succeeded()
    return { name, passwordIndex: user.passwordIndex }
  }
}

function wrong(): DpsError {
  return new DpsError('UNAUTHENTICATED', 'incorrect name, password or token', {
    hint: 'if you have forgotten your password, ask an admin for a new one',
  })
}
