/** The cookie that carries the secret of a browser session. */
import { parseCookie, type SetCookie, stringifySetCookie } from 'cookie'
import type { HttpCall, HttpRequest } from '../http/http.js'
import { hostOf } from '../http/senders.js'
import { SESSION_MS } from './browser-sessions.js'

/**
 * Returns the name of the session cookie. It includes the port, because browsers share cookies
 * between all ports of a host, and nodes on the same machine would otherwise overwrite each other's
 * cookies.
 */
function nameFor(request: HttpRequest): string {
  return `dps-session-${/:(\d+)$/.exec(hostOf(request))?.[1] ?? '80'}`
}

/** Returns the secret in the request's session cookie, or undefined if there is no such cookie. */
export function sessionSecretOf(request: HttpRequest): string | undefined {
  return cookieOf(request, nameFor(request))
}

/** Returns the value of a request's cookie, or undefined if it was not sent. */
export function cookieOf({ headers }: HttpRequest, name: string): string | undefined {
  return parseCookie(headers.cookie ?? '')[name]
}

/** Sets an HttpOnly cookie. If the request used TLS, the cookie is also marked Secure. */
export function setCookie(
  { response, sender }: HttpCall,
  cookie: Pick<SetCookie, 'name' | 'value' | 'path' | 'maxAge' | 'sameSite'>,
): void {
  const text = stringifySetCookie({ ...cookie, httpOnly: true, secure: sender.isSecure })
  response.appendHeader('set-cookie', text)
}

/** Sets the session cookie to `secret`, or clears the cookie if no secret is given. */
export function setSessionCookie(http: HttpCall, secret?: string): void {
  setCookie(http, {
    name: nameFor(http.request),
    value: secret ?? '',
    path: '/',
    maxAge: secret === undefined ? 0 : SESSION_MS / 1000,
    sameSite: 'strict',
  })
}
