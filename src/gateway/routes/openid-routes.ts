/**
 * Browser login through an OpenID Connect provider.
 *
 * `GET /v1/openid` returns the provider's name. `GET /v1/openid/login` redirects the browser to the
 * provider, which sends it back to `/v1/openid/callback`, where a session is created.
 */
import { createHash } from 'node:crypto'
import { PAGE_KEY_ITEM } from '../../api-protocol/index.js'
import { DpsError, toDpsError } from '../../base/index.js'
import type { BrowserSessions } from '../access/browser-sessions.js'
import type { OpenIdLogins } from '../access/openid.js'
import { cookieOf, setCookie, setSessionCookie } from '../access/session-cookie.js'
import { type HttpCall, send, sendJson } from '../http/http.js'
import { escapeXml } from '../http/xml.js'
import type { UserControl } from '../services.js'
import type { Route } from './routes.js'

const PATH = '/v1/openid'
const CALLBACK = `${PATH}/callback`
/** Name of the cookie that binds the provider's response to the browser that started the login. */
const COOKIE = 'dps-openid'

export interface OpenIdRoutesComponents {
  openId: OpenIdLogins | undefined
  sessions: Pick<BrowserSessions, 'openFor' | 'pageKeyOf'>
  people: Pick<UserControl, 'user'>
}

/**
 * Returns the routes for OpenID login. If no provider is configured, only `GET /v1/openid` exists,
 * and it reports an empty name.
 */
export function openIdRoutes({ openId, sessions, people }: OpenIdRoutesComponents): Route[] {
  const route = { method: 'GET', verb: 'probe', hasDeadline: true, paths: () => [] } as const
  const about: Route = {
    ...route,
    path: PATH,
    name: 'Http/openId',
    handler: async ({ response }) => sendJson(response, 200, { provider: openId?.provider ?? '' }),
  }
  if (openId === undefined) return [about]
  return [
    about,
    {
      ...route,
      path: `${PATH}/login`,
      name: 'Http/openIdStart',
      handler: async (http) => {
        const { response, sender } = http
        const { url, state } = await openId.begin(`${sender.origin}${CALLBACK}`)
        setStateCookie(http, state)
        response.setHeader('location', url.href)
        send(response, 303, 'text/plain', '')
      },
      sendError: sendErrorPage,
    },
    {
      ...route,
      path: CALLBACK,
      name: 'Http/openIdLogin',
      handler: async (http, call) => {
        const { request, response, sender, query } = http
        const state = cookieOf(request, COOKIE) ?? ''
        const name = await openId.finish(new URL(`${sender.origin}${CALLBACK}?${query}`), state)
        const user = people.user(name)
        if (user === undefined) {
          throw new DpsError('UNAUTHENTICATED', `${name} is not a user of this drive`, {
            hint: `an admin can add this user with: dps-node user add ${name}`,
          })
        }
        call.subject = name
        const browser = { from: call.from, userAgent: request.headers['user-agent'] }
        const secret = await sessions.openFor(user, browser)
        setSessionCookie(http, secret)
        // A page stores the key, because a redirect would leave it in the browser's history.
        const script = `localStorage.setItem('${PAGE_KEY_ITEM}','${sessions.pageKeyOf(secret)}')`
        const page = '<meta http-equiv="refresh" content="0;url=/"><title>Logged in</title>'
        sendPage(response, page, { script })
      },
      sendError: sendErrorPage,
    },
  ]
}

function setStateCookie(http: HttpCall, state: string): void {
  // `lax`, because the browser must send the cookie when it returns from the provider.
  setCookie(http, { name: COOKIE, value: state, path: PATH, maxAge: 600, sameSite: 'lax' })
}

/** Sends an error as an HTML page, because these errors are seen by users rather than programs. */
function sendErrorPage({ response }: HttpCall, error: DpsError): void {
  const { message, hint = '' } = toDpsError(error)
  const text = [message, hint].filter((each) => each !== '').map((each) => `<p>${escapeXml(each)}`)
  sendPage(
    response,
    `<title>Not logged in</title><h1>Not logged in</h1>${text.join('')}<p><a href="/">Back to login</a>`,
    { status: 401 },
  )
}

function sendPage(
  response: HttpCall['response'],
  body: string,
  { status = 200, script }: { status?: number; script?: string },
): void {
  let head = '<!doctype html><html lang="en"><meta charset="utf-8">'
  let policy = "default-src 'none'; frame-ancestors 'none'"
  if (script !== undefined) {
    head += `<script>${script}</script>`
    policy += `; script-src 'sha256-${createHash('sha256').update(script).digest('base64')}'`
  }
  response.setHeader('content-security-policy', policy)
  send(response, status, 'text/html', `${head}${body}`)
}
