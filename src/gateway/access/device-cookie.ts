/**
 * A device cookie proves that a client has logged in with the current password before, even if it
 * shares its IP address with strangers. It grants no rights, only a separate rate limit for failed
 * logins. It is valid on all nodes until the password changes. Source: OWASP, "Slow Down Online
 * Guessing Attacks with Device Cookies".
 */
import { createHmac, randomBytes, timingSafeEqual } from 'node:crypto'
import { DAY_MS } from '../../base/index.js'
import type { PasswordHash } from '../../metadata/index.js'
import type { HttpCall, HttpRequest } from '../http/http.js'
import { cookieOf, setCookie } from './session-cookie.js'

const NAME = 'dps-device'
const ID_BYTES = 16
/** Lifetime of the device cookie, set to the maximum that browsers allow. */
const LIFETIME_MS = 400 * DAY_MS

/**
 * Returns the id in the request's device cookie, or undefined if there is no valid cookie for this
 * password.
 */
export function deviceOf(
  request: HttpRequest,
  password: PasswordHash | undefined,
): string | undefined {
  const [id = '', text = ''] = cookieOf(request, NAME)?.split('.') ?? []
  if (password === undefined || id === '') return undefined
  const [proof, expected] = [Buffer.from(text, 'base64url'), proofOf(id, password)]
  return proof.length === expected.length && timingSafeEqual(proof, expected) ? id : undefined
}

/**
 * Sets a device cookie unless the client already has a valid one. Call this after a successful
 * login.
 *
 * @param path URL path at which the client logs in
 */
export function rememberDevice(
  http: HttpCall,
  password: PasswordHash | undefined,
  path: string,
): void {
  if (password === undefined || deviceOf(http.request, password) !== undefined) return
  const id = randomBytes(ID_BYTES).toString('base64url')
  const value = `${id}.${proofOf(id, password).toString('base64url')}`
  setCookie(http, { name: NAME, value, path, maxAge: LIFETIME_MS / 1000, sameSite: 'strict' })
}

/**
 * Computes the HMAC-SHA-256 (RFC 2104) of a device id. The key depends on a secret salt, so a
 * cookie can't be used to guess passwords offline.
 */
function proofOf(id: string, { hash }: PasswordHash): Buffer {
  return createHmac('sha256', hash).update(`device ${id}`).digest()
}
