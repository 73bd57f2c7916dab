/** The API methods with which a dashboard shows the whole cluster. */

import type { MonitorService } from '../../contract/index.js'
import type { ClusterMonitor } from '../services.js'
import type { ServiceMethods } from './methods.js'
import { LISTING_SIZE } from './sizes.js'

export function monitorService(monitor: ClusterMonitor): ServiceMethods<typeof MonitorService> {
  return {
    watchCluster: { verb: 'read', run: (_, { options }) => monitor.watch(options) },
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
  }
}
