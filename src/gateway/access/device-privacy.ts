/** Alerts name the devices of all people, so only admins get them. Others see their own devices in the list of devices. */
import { isDeviceAlert, type WatchedCluster } from '../../healing/index.js'
import type { NodeHealth } from '../services.js'
import type { Principal } from './principal.js'

export function healthFor({ verbs }: Principal, health: NodeHealth): NodeHealth {
  if (verbs.has('manage')) return health
  return { ...health, problems: health.problems.filter(({ serviceId }) => serviceId !== 'sync') }
}

export function clusterFor({ verbs }: Principal, cluster: WatchedCluster): WatchedCluster {
  if (verbs.has('manage')) return cluster
  return { ...cluster, alerts: cluster.alerts.filter((alert) => !isDeviceAlert(alert)) }
}
