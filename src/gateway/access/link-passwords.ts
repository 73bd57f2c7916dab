/**
 * Passwords of links for guests. The right password is exchanged for a cookie, because browsers also load pictures and
 * downloads. The cookie works on all nodes and after a restart, until the password of the link changes.
 */
import { createHmac, timingSafeEqual } from 'node:crypto'
import { DpsError } from '../../base/index.js'
import type { AccessToken, PasswordHash } from '../../metadata/index.js'
import type { HttpCall, HttpRequest } from '../http/http.js'
import type { LoginLimits } from './login-limits.js'
import { isPassword } from './passwords.js'
import { cookieOf, setCookie } from './session-cookie.js'

export class LinkPasswords {
  readonly #limits: LoginLimits

  constructor(limits: LoginLimits) {
    this.#limits = limits
  }

  /** Whether the guest may use the link: it has no password, or the guest has entered it. */
  isOpen(request: HttpRequest, link: AccessToken): boolean {
    if (link.password === undefined) return true
    const proof = Buffer.from(cookieOf(request, nameFor(link)) ?? '', 'base64url')
    const expected = proofOf(link.id, link.password)
    return proof.length === expected.length && timingSafeEqual(proof, expected)
  }

  /** @throws UNAUTHENTICATED for a wrong password, RESOURCE_EXHAUSTED after too many attempts */
  async open(
    http: HttpCall,
    { link, password }: { link: AccessToken; password: string },
  ): Promise<void> {
    const attempt = this.#limits.attempt(`link ${link.id}`, http.sender.address)
    if (!(await isPassword(password, link.password, attempt)) || link.password === undefined) {
      throw new DpsError('UNAUTHENTICATED', 'the password is wrong')
    }
    attempt.succeeded()
    const value = proofOf(link.id, link.password).toString('base64url')
    setCookie(http, { name: nameFor(link), value, path: '/v1', sameSite: 'strict' })
  }
}

/** HMAC-SHA-256 (RFC 2104). Its key depends on a secret salt, so a cookie can't be used to test passwords. */
function proofOf(id: string, { hash }: PasswordHash): Buffer {
  return createHmac('sha256', hash).update(`link ${id}`).digest()
}

function nameFor({ id }: AccessToken): string {
  return `dps-link-${id}`
}
