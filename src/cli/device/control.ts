/** Client for the control API of the device process that runs on a data directory. */
import { type AbortOptions, DpsError } from '../../base/index.js'
import type { RunningNode } from '../../client/index.js'

const ANSWER_MS = 10_000

/**
 * Sends a control request to the running device process, and returns its parsed JSON response.
 *
 * @throws UNAVAILABLE if the request fails or gets no response within 10 seconds
 */
export async function askDevice(
  { url, token, pid }: RunningNode,
  route: 'GET /status' | 'POST /stop',
  options: AbortOptions,
): Promise<unknown> {
  const { request } = await import('node:http')
  const [method, path] = route.split(' ')
  const init = {
    method,
    headers: { authorization: `Bearer ${token}` },
    agent: false,
    timeout: ANSWER_MS,
    ...options,
  }
  try {
    const pieces = await new Promise<Buffer[]>((resolve, reject) => {
      const call = request(`${url}${path}`, init, (response) => resolve(response.toArray()))
      call.on('timeout', () => call.destroy())
      call.on('error', reject).end()
    })
    return JSON.parse(Buffer.concat(pieces).toString())
  } catch (cause) {
    options.signal?.throwIfAborted()
    throw new DpsError('UNAVAILABLE', 'the device process is not responding', {
      cause,
      hint: `stop it with: kill -9 ${pid}`,
    })
  }
}
