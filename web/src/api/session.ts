/**
 * API calls for logging in and out. `dps-node web` opens the app with a one-time code in the URL
 * fragment, which browsers never send to a server. The node exchanges that code, or a name and
 * password, for a cookie that scripts can't read, and a page key that only this origin can.
 */
import type { CommandForm } from '../../../src/base/command-form'
import { request } from './rpc'

/**
 * Returns the login code from the URL, and removes it so that it doesn't stay in the browser's
 * history.
 */
function takeCode(): string | undefined {
  const [, code] = /^#login=([\w-]+)$/.exec(location.hash) ?? []
  if (code !== undefined) history.replaceState(null, '', '#/')
  return code
}

/**
 * Logs in with the one-time code in the URL or, if there is none, checks for an existing session.
 *
 * @throws ApiError `unauthenticated` if there is neither a valid code nor a session
 */
export async function openSession(): Promise<void> {
  const code = takeCode()
  if (code === undefined) {
    await request('/v1/session', {})
    return
  }
  await login({ code })
}

/**
 * Logs in with a user name and password.
 *
 * @throws ApiError `unauthenticated` if the name or password is wrong
 */
export async function openWithPassword(user: string, password: string): Promise<void> {
  await login({ user, password })
}

/**
 * Returns the name of the OpenID provider that users can log in with, or an empty string if there
 * is none.
 */
export async function readOpenIdProvider(): Promise<string> {
  const answer = await request('/v1/openid', {})
  return ((await answer.json()) as { provider: string }).provider
}

/**
 * Fetches how `dps-node` is invoked on the node's machine, so that the app can show commands that
 * work there.
 */
export async function readCommandForm(): Promise<CommandForm> {
  const answer = await request('/v1/command-form', {})
  return (await answer.json()) as CommandForm
}

/** Logs this browser out. */
export async function closeSession(): Promise<void> {
  await request('/v1/session', { method: 'DELETE' })
}

/** Exchanges credentials (a one-time code, a password or a passkey) for a session cookie. */
export async function login(message: object): Promise<void> {
  await request('/v1/session', {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify(message),
  })
}
