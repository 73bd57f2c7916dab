/**
 * Exposes the cluster state to scripts as plain JSON: `GET /admin/nodes`, `/admin/rebalances` and
 * `/admin/summary`. Sizes are in bytes, times are ISO 8601 in UTC, and null means unknown.
 */

import { clusterFor } from '../access/visible-problems.js'
import type { ApiCall } from '../api/api-call.js'
import { sendJson } from '../http/http.js'
import type { ClusterMonitor } from '../services.js'
import type { Route } from './routes.js'

/** Returns the read-only `/admin/*` routes, which report the state that `monitor` observes. */
export function adminRoutes(monitor: ClusterMonitor): Route[] {
  const route = (name: string, read: (call: ApiCall) => Promise<unknown>): Route => ({
    method: 'GET',
    path: `/admin/${name}`,
    name: `Http/admin-${name}`,
    verb: 'read',
    hasDeadline: true,
    handler: async ({ response }, call) => sendJson(response, 200, await read(call)),
  })
  return [
    route('nodes', async () => nodes(monitor)),
    route('rebalances', async () => rebalances(monitor)),
    route('summary', (call) => summary(monitor, call)),
  ]
}

function nodes(monitor: ClusterMonitor) {
  const contacts = new Map(monitor.contacts().map((contact) => [contact.peerId, contact]))
  return monitor.nodes().map((node) => {
    const { addrs = [], macs = [], seenMs = 0, apiPort = 0 } = contacts.get(node.peerId) ?? {}
    return {
      node_id: node.peerId,
      name: node.name,
      zone: node.zone,
      host: hostOf(addrs),
      grpc_port: apiPort || null,
      capacity_bytes: node.capacityBytes ?? null,
      free_bytes: node.freeBytes ?? null,
      health: node.state,
      last_seen: seenMs > 0 ? isoTime(seenMs) : null,
      mac: macs[0] ?? null,
    }
  })
}

function rebalances(monitor: ClusterMonitor) {
  return monitor.moves().map(({ peerId, startedAtMs, endedAtMs, totalBytes, leftBytes }) => ({
    node_id: peerId,
    state: endedAtMs === undefined ? 'running' : 'finished',
    started: isoTime(startedAtMs),
    ended: endedAtMs === undefined ? null : isoTime(endedAtMs),
    total_bytes: totalBytes,
    left_bytes: leftBytes,
  }))
}

async function summary(monitor: ClusterMonitor, { options, principal }: ApiCall) {
  const { files, leader = null, alerts } = clusterFor(principal, monitor.cluster())
  const health: Record<string, number> = {}
  for (const { state } of monitor.nodes()) health[state] = (health[state] ?? 0) + 1
  return {
    nodes: health,
    leader,
    files: await monitor.files(options),
    bytes: files?.sizeBytes ?? null,
    under_replicated: files?.underReplicated ?? null,
    failures_tolerated: files?.failuresTolerated ?? null,
    summary: files?.summary ?? null,
    alerts: alerts.map(({ level, message }) => ({ level, message })),
  }
}

/**
 * Returns the host of the first multiaddr that is not a loopback address, or else the host of the
 * first multiaddr.
 */
function hostOf(addrs: readonly string[]): string | null {
  const hosts = addrs.flatMap((addr) => /^\/(?:ip4|ip6|dns\w*)\/([^/]+)/.exec(addr)?.[1] ?? [])
  return hosts.find((host) => host !== '127.0.0.1' && host !== '::1') ?? hosts[0] ?? null
}

function isoTime(ms: number): string {
  return new Date(ms).toISOString()
}
