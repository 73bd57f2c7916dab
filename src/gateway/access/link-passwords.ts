/**
 * Password protection for shared links. The correct password is exchanged for a cookie and a page
 * key, as in a login. They are valid on all nodes and across restarts, until the link's password
 * changes.
 */
import { createHmac, timingSafeEqual } from 'node:crypto'
import { PAGE_KEY_HEADER } from '../../api-protocol/index.js'
import { DpsError } from '../../base/index.js'
import type { AccessToken, PasswordHash } from '../../metadata/index.js'
import type { HttpCall } from '../http/http.js'
import type { LoginLimits } from './login-limits.js'
import { provesPageKey } from './page-key.js'
import { verifyPassword } from './passwords.js'
import { cookieOf, setCookie } from './session-cookie.js'

/** Verifies link passwords, and issues and checks the cookies that unlock a link. */
export class LinkPasswords {
  readonly #limits: LoginLimits

  constructor(limits: LoginLimits) {
    this.#limits = limits
  }

  /**
   * Returns whether the guest may use the link, either because it has no password or because the
   * guest has entered it.
   */
  isUnlocked(http: HttpCall, link: AccessToken): boolean {
    if (link.password === undefined) return true
    const proof = Buffer.from(cookieOf(http.request, nameFor(link)) ?? '', 'base64url')
    const expected = proofOf(`link ${link.id}`, link.password)
    const hasCookie = proof.length === expected.length && timingSafeEqual(proof, expected)
    return hasCookie && provesPageKey(http, pageKeyOf(link.id, link.password))
  }

  /**
   * Verifies a link's password and responds with the cookie and page key that unlock the link.
   *
   * @throws UNAUTHENTICATED if the password is wrong
   * @throws RESOURCE_EXHAUSTED after too many failed attempts
   */
  async open(
    http: HttpCall,
    { link, password }: { link: AccessToken; password: string },
  ): Promise<void> {
    const attempt = this.#limits.attempt(`link ${link.id}`, http.sender.address)
    if (!(await verifyPassword(password, link.password, attempt)) || link.password === undefined) {
      throw new DpsError('UNAUTHENTICATED', 'incorrect password')
    }
    attempt.succeeded()
    const value = proofOf(`link ${link.id}`, link.password).toString('base64url')
    setCookie(http, { name: nameFor(link), value, path: '/v1', sameSite: 'strict' })
    http.response.setHeader(PAGE_KEY_HEADER, pageKeyOf(link.id, link.password))
  }
}

/**
 * Computes the HMAC-SHA-256 (RFC 2104) of a label. The key depends on a secret salt, so a cookie
 * can't be used to guess passwords offline.
 */
function proofOf(label: string, { hash }: PasswordHash): Buffer {
  return createHmac('sha256', hash).update(label).digest()
}

function pageKeyOf(id: string, password: PasswordHash): string {
  return proofOf(`page ${id}`, password).toString('base64url')
}

function nameFor({ id }: AccessToken): string {
  return `dps-link-${id}`
}
