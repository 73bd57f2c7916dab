/** Client for the control API of the device process that runs on a data directory. */
import type { IncomingMessage } from 'node:http'
import { errorFromJson } from '../../api-protocol/index.js'
import { type AbortOptions, DpsError, oldProgramError } from '../../base/index.js'
import type { RunningNode } from '../../client/index.js'

const ANSWER_MS = 10_000

type ControlRoute = 'GET /status' | 'POST /stop' | 'POST /listen' | 'POST /login'

/**
 * Sends a control request to the running device process, and returns its parsed JSON response.
 *
 * @throws the errors of {@link followDevice}
 */
export async function askDevice(
  device: RunningNode,
  route: ControlRoute,
  options: AbortOptions,
): Promise<unknown> {
  let answer: unknown
  for await (const line of followDevice(device, route, options)) answer = line
  return answer
}

/**
 * Sends a control request to the running device process, and yields each line of its response as
 * parsed JSON.
 *
 * @throws UNAVAILABLE if the request fails or its response doesn't begin within 10 seconds, and
 *   any error that the process reports
 */
export async function* followDevice(
  { url, token, pid }: RunningNode,
  route: ControlRoute,
  options: AbortOptions,
): AsyncGenerator<unknown, void> {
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
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      const call = request(`${url}${path}`, init, (response) => {
        call.setTimeout(0)
        resolve(response)
      })
      call.on('timeout', () => call.destroy())
      call.on('error', reject).end()
    })
    if (response.statusCode === 404) throw oldProgramError("this device's background process")
    let rest = ''
    for await (const text of response.setEncoding('utf8')) {
      const lines = (rest + text).split('\n')
      rest = lines.pop()!
      for (const line of lines) yield JSON.parse(line)
    }
    if (response.statusCode !== 200) throw errorFromJson(JSON.parse(rest))
    if (rest !== '') yield JSON.parse(rest)
  } catch (cause) {
    options.signal?.throwIfAborted()
    if (cause instanceof DpsError) throw cause
    throw new DpsError('UNAVAILABLE', 'the device process is not responding', {
      cause,
      hint: `stop it with: kill -9 ${pid}`,
    })
  }
}
