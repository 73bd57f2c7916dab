/**
 * Hides device alerts from non-admins, because they mention the devices of all users. Non-admins
 * can still see their own devices in the device list.
 */
import { isDeviceAlert, type WatchedCluster } from '../../healing/index.js'
import type { NodeHealth } from '../services.js'
import type { Principal } from './principal.js'

/**
 * Returns the node's health as the principal may see it. Sync problems are removed for non-admins.
 */
export function healthFor({ verbs }: Principal, health: NodeHealth): NodeHealth {
  if (verbs.has('manage')) return health
  return { ...health, problems: health.problems.filter(({ serviceId }) => serviceId !== 'sync') }
}

/**
 * Returns the cluster status as the principal may see it. Device alerts are removed for non-admins.
 */
export function clusterFor({ verbs }: Principal, cluster: WatchedCluster): WatchedCluster {
  if (verbs.has('manage')) return cluster
  return { ...cluster, alerts: cluster.alerts.filter((alert) => !isDeviceAlert(alert)) }
}
