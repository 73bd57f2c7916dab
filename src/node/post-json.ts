/** Sends JSON to user-configured HTTP endpoints, such as webhooks and trace collectors. */
import { unescape as decoded } from 'node:querystring'
import { Deadline, DpsError } from '../base/index.js'

const TIMEOUT_MS = 10_000

const REASONS: readonly [code: RegExp, reason: string][] = [
  [/^(ENOTFOUND|EAI_AGAIN)$/, 'its host name could not be resolved'],
  [/^ECONNREFUSED$/, 'the connection was refused'],
  [/CERT|UNABLE_TO_VERIFY/, 'its certificate is not trusted'],
  [/^ERR_SSL/, "its port doesn't support TLS"],
]

/**
 * Sends a JSON body in a POST request, with a 10-second timeout. Redirects are not followed.
 *
 * @param url the endpoint. A user name and password in the URL are sent with HTTP Basic
 *   authentication.
 * @param receiver the name of the endpoint in error messages
 * @throws UNAVAILABLE if the receiver is unreachable or rejects the request. The message does not
 *   contain the URL, which may be secret.
 */
export async function postJson(
  url: string,
  body: string,
  signal: AbortSignal,
  receiver: string,
  headers: Record<string, string> = {},
): Promise<void> {
  const address = new URL(url)
  const login = `${decoded(address.username)}:${decoded(address.password)}`
  address.username = ''
  address.password = ''
  const deadline = new Deadline(TIMEOUT_MS, { signal })
  let status: number
  try {
    const response = await fetch(address, {
      method: 'POST',
      headers: {
        ...headers,
        'content-type': 'application/json',
        ...(login !== ':' && { authorization: `Basic ${Buffer.from(login).toString('base64')}` }),
      },
      body,
      redirect: 'manual',
      signal: deadline.signal,
    })
    status = response.status
    await response.body?.cancel()
  } catch (cause) {
    signal.throwIfAborted()
    const { code = '' } = ((cause as Error).cause ?? {}) as NodeJS.ErrnoException
    const [, reason] = REASONS.find(([pattern]) => pattern.test(code)) ?? []
    const what = reason === undefined ? 'is not responding' : `can't be reached: ${reason}`
    throw new DpsError('UNAVAILABLE', `${receiver} ${what}`, {
      cause,
      hint: 'check its address, and whether this machine can reach it',
    })
  } finally {
    deadline.clear()
  }
  if (status >= 200 && status <= 299) return
  throw new DpsError('UNAVAILABLE', `${receiver} responded with status ${status}`, {
    hint:
      status >= 300 && status <= 399
        ? 'the address redirects; use the redirect target instead'
        : 'check its address, and whether it accepts JSON in a POST request',
  })
}
