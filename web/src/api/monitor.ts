/** API calls that report the state of the whole cluster for dashboards. */
import type { RequestOf, ResponseOf } from './messages'
import { call, stream } from './rpc'

export type ClusterChanges = ResponseOf<'MonitorService/WatchCluster'>
export type ClusterState = NonNullable<ClusterChanges['cluster']>
export type Alert = ClusterState['alerts'][number]
export type ClusterFiles = NonNullable<ClusterState['files']>
export type NodeState = ClusterChanges['nodes'][number]
export type DiskState = NodeState['disks'][number]
export type SpaceUse = NonNullable<NodeState['space']>

/**
 * Streams the cluster's state: first in full, then as incremental updates.
 *
 * @throws ApiError
 */
export function watchCluster(options: { signal: AbortSignal }) {
  return stream('MonitorService/WatchCluster', {}, options)
}

/** A set of nodes and disks that are assumed to fail at the same time. */
export type Failure = RequestOf<'MonitorService/WhatIf'>
export type FailureOutcome = ResponseOf<'MonitorService/WhatIf'>

/** Calculates the consequences of a hypothetical failure, without affecting the cluster. */
export function whatIf(failure: Failure, signal: AbortSignal): Promise<FailureOutcome> {
  return call('MonitorService/WhatIf', failure, { signal })
}

export type Sample = ResponseOf<'MonitorService/ReadSamples'>['samples'][number]

/** Fetches the metric samples of the last `rangeMs` milliseconds, oldest first. */
export function readSamples(rangeMs: number, signal: AbortSignal) {
  return call('MonitorService/ReadSamples', { rangeMs }, { signal })
}

/**
 * Starts a failure drill, in which a node behaves as if it had failed for two minutes.
 *
 * @returns the time at which the node comes back, in milliseconds since the epoch
 * @throws ApiError if a drill would be unsafe right now
 */
export async function runDrill(node: string): Promise<number> {
  return (await call('MonitorService/RunDrill', { node })).untilMs
}

export type EndangeredFile = ResponseOf<'DurabilityService/ListEndangeredFiles'>['files'][number]

const WORST_FIRST = ['lost', 'unavailable', 'at-risk']

/**
 * Returns the total number of files that are lost, unavailable or at risk, along with the `limit`
 * worst cases.
 *
 * @throws ApiError
 */
export async function readEndangered(limit: number, signal: AbortSignal) {
  const pages = stream('DurabilityService/ListEndangeredFiles', {}, { signal })
  const rank = ({ state }: EndangeredFile) => WORST_FIRST.indexOf(state)
  let worst: EndangeredFile[] = []
  let total = 0
  for await (const { files, unlisted } of pages) {
    total += unlisted.reduce((sum, each) => sum + each.files, files.length)
    worst = [...worst, ...files].sort((a, b) => rank(a) - rank(b)).slice(0, limit)
  }
  return { worst, total }
}

export type Worker = ResponseOf<'NodeService/ListWorkers'>['workers'][number]

/**
 * Lists this node's background workers, and those of its protected disks. Requires the admin role.
 *
 * @throws ApiError
 */
export function listWorkers(signal: AbortSignal): Promise<ResponseOf<'NodeService/ListWorkers'>> {
  return call('NodeService/ListWorkers', {}, { signal })
}
