/** The cookie that contains the secret of a browser's session. */
import { parseCookie, type SetCookie, stringifySetCookie } from 'cookie'
import type { HttpCall, HttpRequest } from '../http/http.js'
import { hostOf } from '../http/senders.js'
import { SESSION_MS } from './browser-sessions.js'

/**
 * Browsers send a cookie to all ports of a host. With the port in its name, several nodes on one
 * machine don't overwrite each other's.
 */
function nameFor(request: HttpRequest): string {
  return `dps-session-${/:(\d+)$/.exec(hostOf(request))?.[1] ?? '80'}`
}

export function sessionSecretOf(request: HttpRequest): string | undefined {
  return cookieOf(request, nameFor(request))
}

export function cookieOf({ headers }: HttpRequest, name: string): string | undefined {
  return parseCookie(headers.cookie ?? '')[name]
}

/** Sets a cookie that scripts can't read. If it was set over TLS, the browser only sends it over TLS. */
export function setCookie(
  { response, sender }: HttpCall,
  cookie: Pick<SetCookie, 'name' | 'value' | 'path' | 'maxAge' | 'sameSite'>,
): void {
  const text = stringifySetCookie({ ...cookie, httpOnly: true, secure: sender.isSecure })
  response.appendHeader('set-cookie', text)
}

/** Gives the browser its secret; without one, makes it forget the old one. */
export function setSessionCookie(http: HttpCall, secret?: string): void {
  setCookie(http, {
    name: nameFor(http.request),
    value: secret ?? '',
    path: '/',
    maxAge: secret === undefined ? 0 : SESSION_MS / 1000,
    sameSite: 'strict',
  })
}
