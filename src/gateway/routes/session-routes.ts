/**
 * Browser login and logout.
 *
 * `POST /v1/session` issues a session cookie and its page key for a one-time code
 * (`{"code":"…"}`), a password (`{"user":"…","password":"…"}`) or a passkey.
 * `GET /v1/passkeys` returns the challenge for a passkey to sign. `DELETE /v1/session` closes the
 * session. `GET /v1/session` responds with 204 if there is a session, and 401 otherwise.
 */

import { PAGE_KEY_HEADER } from '../../api-protocol/index.js'
import { DpsError } from '../../base/index.js'
import type { Browser, BrowserSessions } from '../access/browser-sessions.js'
import { deviceOf, rememberDevice } from '../access/device-cookie.js'
import type { LoginLimits } from '../access/login-limits.js'
import type { Passkeys } from '../access/passkeys.js'
import { PASSWORD_CHARACTERS_MAX, verifyPassword } from '../access/passwords.js'
import { BROWSER, isKnown } from '../access/principal.js'
import { setSessionCookie } from '../access/session-cookie.js'
import type { PasskeyProof } from '../access/webauthn.js'
import { smallJson } from '../http/body.js'
import { type HttpCall, sendError, sendJson, sendNothing } from '../http/http.js'
import type { UserControl } from '../services.js'
import type { Route } from './routes.js'

const PATH = '/v1/session'

export interface SessionRoutesComponents {
  sessions: Pick<BrowserSessions, 'open' | 'openFor' | 'pageKeyOf' | 'close'>
  people: Pick<UserControl, 'user'>
  limits: LoginLimits
  passkeys: Passkeys
}

/**
 * Returns the routes that create, check and close browser sessions, and the route for passkey
 * challenges.
 */
export function sessionRoutes({
  sessions,
  people,
  limits,
  passkeys,
}: SessionRoutesComponents): Route[] {
  const route = { path: PATH, hasDeadline: true, paths: () => [] }

  const openForCode = async (code: string, browser: Browser) => {
    const secret = await sessions.open(code, browser)
    if (secret !== undefined) return secret
    throw new DpsError('UNAUTHENTICATED', 'this login link has expired or was already used', {
      hint: 'get a new one with: dps-node web',
    })
  }
  const openForPassword = async (
    { user: name, password, device }: PasswordLogin & Device,
    browser: Browser,
  ) => {
    const attempt = limits.attempt(name, browser.from, device)
    const user = people.user(name)
    // An unknown user and a wrong password get the same error, to prevent user enumeration.
    if (!(await verifyPassword(password, user?.password, attempt)) || user === undefined) {
      throw new DpsError('UNAUTHENTICATED', 'incorrect name or password', {
        hint: 'an admin can set a new password: dps-node user set NAME --new-password',
      })
    }
    attempt.succeeded()
    return sessions.openFor(user, browser)
  }
  const openForPasskey = async ({ user: name, passkey }: PasskeyLogin, call: LoginCall) => {
    const user = people.user(name)
    if (user === undefined || !(await passkeys.accepts(passkey, user.passkeys, call.host))) {
      throw new DpsError('UNAUTHENTICATED', 'this passkey is not valid here', {
        hint: 'log in with your password, then add the passkey again',
      })
    }
    return sessions.openFor(user, call)
  }
  return [
    {
      ...route,
      path: '/v1/passkeys',
      method: 'GET',
      name: 'Http/passkeyChallenge',
      verb: 'probe',
      handler: async ({ response }) => {
        response.setHeader('cache-control', 'no-store')
        sendJson(response, 200, { challenge: passkeys.createChallenge() })
      },
    },
    {
      ...route,
      method: 'POST',
      name: 'Http/login',
      readsBodyAtOnce: true,
      // No token is required, because the code or password authenticates the sender.
      verb: 'probe',
      handler: async (http, call) => {
        const login = await loginOf(http.request)
        // Users sometimes type their password into the name field, so only existing user names are
        // logged.
        const isUser = 'user' in login && people.user(login.user) !== undefined
        call.subject = 'code' in login ? BROWSER.name : isUser ? login.user : 'unknown user'
        const host = URL.parse(http.sender.origin)?.host ?? ''
        const password = 'user' in login ? people.user(login.user)?.password : undefined
        const device = deviceOf(http.request, password)
        const browser = { from: call.from, userAgent: http.request.headers['user-agent'] }
        const secret =
          'code' in login
            ? await openForCode(login.code, browser)
            : 'passkey' in login
              ? await openForPasskey(login, { ...browser, host })
              : await openForPassword({ ...login, device }, browser)
        setSessionCookie(http, secret)
        http.response.setHeader(PAGE_KEY_HEADER, sessions.pageKeyOf(secret))
        rememberDevice(http, password, PATH)
        sendNothing(http.response)
      },
    },
    {
      ...route,
      method: 'DELETE',
      name: 'Http/logout',
      verb: 'self',
      handler: async (http, call) => {
        const { response } = http
        const { user, login } = call.principal
        call.outlivesRights = true
        if (login !== undefined) await sessions.close(user, login, call.options)
        setSessionCookie(http)
        // Clear the thumbnails that the browser has cached.
        response.setHeader('clear-site-data', '"cache"')
        sendNothing(response)
      },
    },
    {
      ...route,
      method: 'GET',
      name: 'Http/session',
      verb: 'probe',
      handler: async (http, { principal }) => {
        if (isKnown(principal)) sendNothing(http.response)
        // The error is sent rather than thrown, so that a mere session check doesn't appear in the
        // audit log as a rejected attempt.
        else sendError(http, new DpsError('UNAUTHENTICATED', 'not logged in'))
      },
    },
  ]
}

interface Device {
  device: string | undefined
}

interface PasswordLogin {
  user: string
  password: string
}

interface PasskeyLogin {
  user: string
  passkey: PasskeyProof
}

interface LoginCall extends Browser {
  host: string
}

async function loginOf(
  request: HttpCall['request'],
): Promise<{ code: string } | PasswordLogin | PasskeyLogin> {
  const { code, user, password, passkey } = await smallJson(request)
  if (typeof code === 'string') return { code }
  if (typeof user === 'string' && typeof passkey === 'object' && passkey !== null) {
    const fields = passkey as Record<string, unknown>
    const text = (name: string) => `${fields[name] ?? ''}`
    const id = text('id')
    const clientData = text('clientData')
    const authenticatorData = text('authenticatorData')
    const signature = text('signature')
    return { user, passkey: { id, clientData, authenticatorData, signature } }
  }
  const isPair = typeof user === 'string' && typeof password === 'string'
  if (isPair && password.length <= PASSWORD_CHARACTERS_MAX) {
    return { user: user.trim().toLowerCase(), password }
  }
  throw new DpsError(
    'INVALID_ARGUMENT',
    'api: expected {"code":"…"} or {"user":"…","password":"…"}',
  )
}
