/** API methods that provide cluster-wide monitoring data for dashboards. */

import type { MonitorService } from '../../api-protocol/index.js'
import { DpsError } from '../../base/index.js'
import { clusterFor } from '../access/visible-problems.js'
import type { AlertControl, ClusterMonitor } from '../services.js'
import type { ServiceMethods } from './methods.js'
import { LISTING_SIZE } from './sizes.js'

/**
 * Implements the `MonitorService`: live cluster status, failure simulations and drills, metric
 * samples and alert channels.
 */
export function monitorService(
  monitor: ClusterMonitor,
  alerts: AlertControl,
): ServiceMethods<typeof MonitorService> {
  return {
    watchCluster: {
      verb: 'read',
      async *run(_, { options, principal }) {
        for await (const { cluster, ...changes } of monitor.watch(options))
          yield { ...changes, ...(cluster && { cluster: clusterFor(principal, cluster) }) }
      },
    },
    whatIf: {
      verb: 'read',
      run: ({ nodes, zone, disk }, { options }) => monitor.whatIf({ nodes, zone, disk }, options),
    },
    runDrill: {
      verb: 'manage',
      run: ({ node, durationMs }, { options }) => monitor.drill(node, durationMs, options),
    },
    readSamples: {
      verb: 'read',
      size: LISTING_SIZE,
      run: ({ rangeMs }) => monitor.samples(rangeMs),
    },
    listSafeguards: {
      verb: 'manage',
      run: async (_, { options }) => ({ safeguards: await monitor.safeguards(options) }),
    },
    listAlertChannels: {
      verb: 'manage',
      run: async (_, { options }) => ({ channels: await alerts.list(options) }),
    },
    setAlertChannel: {
      verb: 'manage',
      run: (addresses, { options }) => alerts.set(addresses, options).then(() => ({})),
    },
    testAlertChannel: {
      verb: 'manage',
      run: ({ kind }, { options }) => alerts.test(given(kind), options).then(() => ({})),
    },
    removeAlertChannel: {
      verb: 'manage',
      run: ({ kind }, { options }) => alerts.remove(given(kind), options).then(() => ({})),
    },
  }
}

function given<Kind>(kind: Kind | ''): Kind {
  if (kind === '')
    throw new DpsError('INVALID_ARGUMENT', 'the alert channel kind must be mail or webhook')
  return kind
}
