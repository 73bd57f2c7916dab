/** The API methods with which a dashboard shows the whole cluster. */

import type { MonitorService } from '../../contract/index.js'
import type { ClusterMonitor } from '../services.js'
import { sizeFromWire } from './codec.js'
import type { ServiceMethods } from './methods.js'

export function monitorService(monitor: ClusterMonitor): ServiceMethods<typeof MonitorService> {
  return {
    watchCluster: (_, { options }) => monitor.watch(options),
    whatIf: ({ nodes, zone, disk }, { options }) => monitor.whatIf({ nodes, zone, disk }, options),
    runDrill: ({ node, durationMs }, { options }) =>
      monitor.drill(node, sizeFromWire(durationMs, 'duration_ms'), options),
    readSamples: ({ rangeMs }) => monitor.samples(sizeFromWire(rangeMs, 'range_ms')),
  }
}
