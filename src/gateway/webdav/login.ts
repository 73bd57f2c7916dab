/** Who sends a request of WebDAV: a user with a password, or anybody with a token in place of it. */

import { createHmac, randomBytes } from 'node:crypto'
import { LRUCache } from 'lru-cache'
import { DpsError } from '../../base/index.js'
import type { AccessControl } from '../access/access-control.js'
import { deviceOf, rememberDevice } from '../access/device-cookie.js'
import type { LoginLimits } from '../access/login-limits.js'
import { isPassword, PASSWORD_CHARACTERS_MAX } from '../access/passwords.js'
import { isKnown, type Principal } from '../access/principal.js'
import type { Principals } from '../access/principals.js'
import type { HttpCall } from '../http/http.js'
import type { PeopleControl } from '../services.js'
import { PREFIX } from './request.js'

/** What `newToken` creates. Nobody can guess one. */
const TOKEN = /^dps_[a-z0-9]+_[\w-]{43}$/
/** The number of logins that are remembered. */
const LOGINS_MAX = 1024

export interface BasicLoginsComponents {
  access: Pick<AccessControl, 'checkHostAndOrigin' | 'principalOf' | 'principalOfToken'>
  principals: Pick<Principals, 'ofUser'>
  people: Pick<PeopleControl, 'user'>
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

export class BasicLogins {
  readonly #components: BasicLoginsComponents
  readonly #key = randomBytes(32)
  /**
   * The logins that succeeded or are being checked. Programs send the password with each request, and to check it takes
   * 80 ms.
   */
  readonly #logins = new LRUCache<string, Promise<Login>>({ max: LOGINS_MAX })

  constructor(components: BasicLoginsComponents) {
    this.#components = components
  }

  /** @throws UNAUTHENTICATED for a wrong password, PERMISSION_DENIED for a foreign host or origin */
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
    // Programs go on with a token that was removed. As failed logins, this would lock out people at the same address.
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
    // HMAC-SHA-256 with a key of this run, so that the memory has no passwords.
    // A new password, even an equal one, is checked again.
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
      (await isPassword(password, user?.password, attempt))
    if (!isRight || user === undefined) throw wrong()
    attempt.succeeded()
    return { name, passwordIndex: user.passwordIndex }
  }
}

function wrong(): DpsError {
  return new DpsError('UNAUTHENTICATED', 'the name, the password or the token is wrong', {
    hint: 'if you have forgotten your password, ask an admin for a new one',
  })
}
