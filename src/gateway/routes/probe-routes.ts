/**
 * Monitoring routes that need no token. `/live` (liveness) shows that the process responds,
 * `/ready` (readiness) that this node can serve requests, and `/health` reports the state of this
 * node and its cluster. `/metrics` is available without a token only to programs on this machine.
 */
import { DpsError } from '../../base/index.js'
import type { Metrics } from '../../observability/index.js'
import { authorise, EVERYTHING, isKnown, seesEverything } from '../access/principal.js'
import { healthFor, redactedHealth } from '../access/visible-problems.js'
import { send, sendJson } from '../http/http.js'
import type { NodeControl } from '../services.js'
import type { Route } from './routes.js'

export interface ProbeRoutesComponents {
  node: Pick<NodeControl, 'health' | 'ready'>
  metrics: Metrics
}

/** Returns the routes for `/live`, `/ready`, `/metrics` and `/health`. */
export function probeRoutes({ node, metrics }: ProbeRoutesComponents): Route[] {
  const probe = (path: string, name: string, handler: Route['handler']): Route => ({
    method: 'GET',
    path,
    name: `Http/${name}`,
    verb: 'probe',
    hasDeadline: true,
    staleReads: 'always',
    handler,
  })
  // These routes respond immediately and bypass admission control, so that an unauthenticated
  // client at the same address can't make the node look dead.
  const free = (route: Route): Route => ({ ...route, admission: 'always' })
  return [
    // Liveness checks nothing else, because a restart fixes neither a failed disk nor another node.
    free(probe('/live', 'live', async ({ response }) => sendJson(response, 200, { ok: true }))),
    free(
      probe('/ready', 'ready', async ({ response }) => {
        const ok = node.ready()
        sendJson(response, ok ? 200 : 503, { ok })
      }),
    ),
    probe('/metrics', 'metrics', async ({ response, sender }, { principal }) => {
      // The metrics cover the files and calls of all users.
      if (isKnown(principal)) {
        if (!principal.verbs.has('metrics'))
          authorise(principal, { verb: 'read', paths: EVERYTHING })
      } else if (!sender.isLocal) {
        throw new DpsError(
          'UNAUTHENTICATED',
          'a token is required to read the metrics from another machine or through a proxy',
          {
            hint: 'create one with: dps-node token create --metrics',
          },
        )
      }
      send(response, 200, metrics.contentType, await metrics.text())
    }),
    probe('/health', 'health', async ({ response }, { options, principal }) => {
      try {
        const health = await node.health(options)
        const { ok, failuresTolerated, summary, problems } = seesEverything(principal)
          ? healthFor(principal, health)
          : redactedHealth(health)
        sendJson(response, ok ? 200 : 503, { ok, failuresTolerated, summary, problems })
      } catch (thrown) {
        sendJson(response, 500, { ok: false })
        throw thrown
      }
    }),
  ]
}
