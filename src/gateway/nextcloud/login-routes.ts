/**
 * Nextcloud's login flow v2: the app opens a page of the web app, and polls until the user has
 * granted access on that page.
 */
import { randomBytes } from 'node:crypto'
import { DpsError, ERROR_CODES } from '../../base/index.js'
import { tokenFrom } from '../../metadata/index.js'
import { type AppLogins, loginNameOf } from '../access/app-logins.js'
import type { ApiCall } from '../api/api-call.js'
import { wholeBody } from '../http/body.js'
import { type HttpCall, sendBytes, sendJson } from '../http/http.js'
import type { Route } from '../routes/routes.js'
import type { UserControl } from '../services.js'

const PATH = '/index.php/login/v2'
const POLL_BYTES_MAX = 1024

export interface LoginComponents {
  appLogins: Pick<AppLogins, 'begin' | 'invitationOf'>
  people: Pick<UserControl, 'token' | 'change'>
}

/**
 * Returns the routes that start a login flow and poll for its result. Neither requires
 * authentication.
 */
export function loginRoutes(components: LoginComponents): Route[] {
  const route = { method: 'POST', verb: 'probe', hasDeadline: true, readsBodyAtOnce: true } as const
  return [
    {
      ...route,
      path: PATH,
      name: 'Nextcloud/beginLogin',
      handler: async ({ request, response, sender: { address, origin } }) => {
        const app = request.headers['user-agent'] ?? ''
        const { secret, ticket } = components.appLogins.begin({ app, address })
        sendJson(response, 200, {
          poll: { token: secret, endpoint: `${origin}${PATH}/poll` },
          login: `${origin}/#app-login=${ticket}`,
        })
      },
    },
    {
      ...route,
      path: `${PATH}/poll`,
      name: 'Nextcloud/pollLogin',
      handler: (http, call) => poll(components, http, call),
      // The Android app stops polling at the first response that has a body.
      sendError: (http, { code }) =>
        sendBytes(http, ERROR_CODES[code].http, 'text/plain', new Uint8Array()),
    },
  ]
}

async function poll(
  { appLogins, people }: LoginComponents,
  { request, response, sender, query }: HttpCall,
  { options }: ApiCall,
): Promise<void> {
  const tooLong = () => new DpsError('INVALID_ARGUMENT', 'the request body is too large')
  const form = new URLSearchParams(`${await wholeBody(request, POLL_BYTES_MAX, tooLong)}`)
  const invitation = appLogins.invitationOf(form.get('token') ?? query.get('token') ?? '')
  if (invitation === undefined || people.token(invitation.id)?.device !== 'invited') {
    throw new DpsError('NOT_FOUND', 'this login has not been approved')
  }
  const { id, user, label: name, secretHash: codeHash } = invitation
  const { secretHash, text } = tokenFrom(id, randomBytes(32))
  const who = `token ${id}`
  const actor = () => ({ ...options.actor(), who, account: user === '' ? who : `user ${user}` })
  const join = { type: 'joinDevice', id, name, codeHash, secretHash } as const
  await people.change(join, { signal: options.signal, actor })
  sendJson(response, 200, {
    server: sender.origin,
    loginName: loginNameOf(user),
    appPassword: text,
  })
}
