/**
 * A device cookie shows that a client has logged in with this password before, even if strangers share its address. It
 * gives no rights, only a limit of its own for failed logins. Source: OWASP, "Slow Down Online Guessing Attacks with
 * Device Cookies". It works on all nodes, until the password changes.
 */
import { createHmac, randomBytes, timingSafeEqual } from 'node:crypto'
import { DAY_MS } from '../../base/index.js'
import type { PasswordHash } from '../../metadata/index.js'
import type { HttpCall, HttpRequest } from '../http/http.js'
import { cookieOf, setCookie } from './session-cookie.js'

const NAME = 'dps-device'
const ID_BYTES = 16
/** Browsers keep no cookie for longer. */
const LIFETIME_MS = 400 * DAY_MS

/** Returns the id of the device. Undefined without a valid cookie for this password. */
export function deviceOf(
  request: HttpRequest,
  password: PasswordHash | undefined,
): string | undefined {
  const [id = '', text = ''] = cookieOf(request, NAME)?.split('.') ?? []
  if (password === undefined || id === '') return undefined
  const [proof, expected] = [Buffer.from(text, 'base64url'), proofOf(id, password)]
  return proof.length === expected.length && timingSafeEqual(proof, expected) ? id : undefined
}

/** Call it after a login. @param path where the client logs in */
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

/** HMAC-SHA-256 (RFC 2104). Its key depends on a secret salt, so a cookie can't be used to test passwords. */
function proofOf(id: string, { hash }: PasswordHash): Buffer {
  return createHmac('sha256', hash).update(`device ${id}`).digest()
}
