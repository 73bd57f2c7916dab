/**
 * Routes without a token. `/live` (liveness): the process answers. `/ready` (readiness): this node can serve requests.
 * `/health`: the state of this node and its cluster. `/metrics` is for programs on this machine.
 */
import { DpsError } from '../../base/index.js'
import type { Metrics } from '../../observability/index.js'
import { healthFor } from '../access/device-privacy.js'
import { authorise, EVERYTHING, isKnown, seesEverything } from '../access/principal.js'
import { send, sendJson } from '../http/http.js'
import type { NodeControl, NodeHealth } from '../services.js'
import type { Route } from './routes.js'

export interface ProbeRoutesComponents {
  node: Pick<NodeControl, 'health' | 'ready'>
  metrics: Metrics
}

export function probeRoutes({ node, metrics }: ProbeRoutesComponents): Route[] {
  const probe = (path: string, name: string, handler: Route['handler']): Route => ({
    method: 'GET',
    path,
    name: `Http/${name}`,
    verb: 'probe',
    hasDeadline: true,
    handler,
  })
  // These answer at once. A stranger at the same address must not make a node look dead.
  const free = (route: Route): Route => ({ ...route, admission: 'always' })
  return [
    // A restart mends neither a disk nor another node, so nothing else counts here.
    free(probe('/live', 'live', async ({ response }) => sendJson(response, 200, { ok: true }))),
    free(
      probe('/ready', 'ready', async ({ response }) => {
        const ok = node.ready()
        sendJson(response, ok ? 200 : 503, { ok })
      }),
    ),
    probe('/metrics', 'metrics', async ({ response, sender }, { principal }) => {
      // The metrics count everybody's files and calls.
      if (isKnown(principal)) authorise(principal, { verb: 'read', paths: EVERYTHING })
      else if (!sender.isLocal) {
        throw new DpsError(
          'UNAUTHENTICATED',
          'other machines, and those of proxies, need a token for the metrics',
          {
            hint: 'create one with: dps-node token create metrics --read-only',
          },
        )
      }
      send(response, 200, metrics.contentType, await metrics.text())
    }),
    probe('/health', 'health', async ({ response }, { options, principal }) => {
      try {
        const { ok, failuresTolerated, summary, problems } = healthFor(
          principal,
          await node.health(options),
        )
        const shown = seesEverything(principal) ? problems : withoutDetails(problems)
        sendJson(response, ok ? 200 : 503, { ok, failuresTolerated, summary, problems: shown })
      } catch (thrown) {
        sendJson(response, 500, { ok: false })
        throw thrown
      }
    }),
  ]
}

type Problem = NodeHealth['problems'][number]

/**
 * Says only which parts have problems. The texts may name paths, nodes and servers, and behind a proxy even a caller
 * on this machine may be a stranger.
 */
function withoutDetails(problems: readonly Problem[]): Problem[] {
  return [...new Set(problems.map(({ serviceId }) => serviceId))].map((serviceId) => ({
    serviceId,
    message: 'details are shown only with the token',
    hint: 'run: dps-node status',
  }))
}
