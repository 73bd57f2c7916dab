/** Helpers for tests of the list of problems. */
import { once } from 'node:events'
import { createServer, type IncomingHttpHeaders } from 'node:http'
import type { AddressInfo } from 'node:net'
import { json } from 'node:stream/consumers'
import type { AlertMessage } from '../../src/healing/index.js'
import { currentProblems, type Fact, isListed, type Problem } from '../../src/health/index.js'
import { cleanUp } from './temp.js'

/** A member called `nas:/a` is the protected disk `/a` of the machine `nas`. */
export function placeOf(member: string) {
  const [machine = '', diskPath] = member.split(':')
  return { member, machine, name: machine, diskPath }
}

/** Returns the list of a member that knows only the given facts. */
export function problemsOf(facts: readonly Fact[], self = 'nas'): Problem[] {
  return currentProblems({ self, facts, reports: new Map(), placeOf })
}

/** Returns the problems that a component's facts put on the list, without advice. */
export function listedBy(source: { facts(): Fact[] }): Problem[] {
  return problemsOf(source.facts()).filter(isListed)
}

/** Starts a webhook that accepts and records all messages. */
export async function recordingWebhook() {
  const messages: AlertMessage[] = []
  const headers: IncomingHttpHeaders[] = []
  const server = createServer(async (request, response) => {
    headers.push(request.headers)
    messages.push((await json(request)) as AlertMessage)
    response.end()
  }).listen(0, '127.0.0.1')
  await once(server, 'listening')
  cleanUp(() => server.close().closeAllConnections())
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}/`,
    messages,
    headers,
    /** Returns lines such as `raised disk-missing`, without the test messages. */
    events: () =>
      messages.filter(({ event }) => event !== 'test').map(({ event, code }) => `${event} ${code}`),
  }
}
