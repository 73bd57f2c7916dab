/**
 * Password protection for shared links. The correct password is exchanged for a cookie, because the
 * browser also has to load images and downloads. The cookie is valid on all nodes and across
 * restarts, until the link's password changes.
 */
import { createHmac, timingSafeEqual } from 'node:crypto'
import { DpsError } from '../../base/index.js'
import type { AccessToken, PasswordHash } from '../../metadata/index.js'
import type { HttpCall, HttpRequest } from '../http/http.js'
import type { LoginLimits } from './login-limits.js'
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
  isUnlocked(request: HttpRequest, link: AccessToken): boolean {
    if (link.password === undefined) return true
    const proof = Buffer.from(cookieOf(request, nameFor(link)) ?? '', 'base64url')
    const expected = proofOf(link.id, link.password)
    return proof.length === expected.length && timingSafeEqual(proof, expected)
  }

  /**
   * Verifies a link's password and sets the cookie that unlocks the link.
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
    const value = proofOf(link.id, link.password).toString('base64url')
    setCookie(http, { name: nameFor(link), value, path: '/v1', sameSite: 'strict' })
  }
}

/**
 * Computes the HMAC-SHA-256 (RFC 2104) of a link id. The key depends on a secret salt, so a cookie
 * can't be used to guess passwords offline.
 */
function proofOf(id: string, { hash }: PasswordHash): Buffer {
  return createHmac('sha256', hash).update(`link ${id}`).digest()
}

function nameFor({ id }: AccessToken): string {
  return `dps-link-${id}`
}
