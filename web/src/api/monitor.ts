/** The state of the whole cluster, as the node sends it to dashboards. */
import type { Answer, Question } from './messages'
import { call, stream } from './rpc'

export type ClusterChanges = Answer<'MonitorService/WatchCluster'>
export type ClusterState = NonNullable<ClusterChanges['cluster']>
export type Alert = ClusterState['alerts'][number]
export type ClusterFiles = NonNullable<ClusterState['files']>
export type NodeState = ClusterChanges['nodes'][number]
export type DiskState = NodeState['disks'][number]
export type SpaceUse = NonNullable<NodeState['space']>

/** Sends everything first, and then whatever has changed. @throws ApiError */
export function watchCluster(options: { signal: AbortSignal }) {
  return stream('MonitorService/WatchCluster', {}, options)
}

/** The nodes and disks that are assumed to fail at the same time. */
export type Failure = Question<'MonitorService/WhatIf'>
export type FailureOutcome = Answer<'MonitorService/WhatIf'>

/** Asks what would happen. Nothing really fails. */
export function whatIf(failure: Failure, signal: AbortSignal): Promise<FailureOutcome> {
  return call('MonitorService/WhatIf', failure, { signal })
}

export type Sample = Answer<'MonitorService/ReadSamples'>['samples'][number]

/** Measurements of the last time, the oldest first. */
export function readSamples(rangeMs: number, signal: AbortSignal) {
  return call('MonitorService/ReadSamples', { rangeMs }, { signal })
}

/**
 * Lets a node act as if it had failed, for two minutes.
 *
 * @returns when it comes back
 * @throws ApiError if this is dangerous now
 */
export async function runDrill(node: string): Promise<number> {
  return (await call('MonitorService/RunDrill', { node })).untilMs
}

export type EndangeredFile = Answer<'DurabilityService/ListEndangeredFiles'>['files'][number]

const WORST_FIRST = ['lost', 'unavailable', 'at-risk']

/** Finds the worst `limit` of the files that are lost, unavailable or at risk, and counts all. @throws ApiError */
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

export type Worker = Answer<'NodeService/ListWorkers'>['workers'][number]

/** The background workers of this node, sorted by name. Only for admins. @throws ApiError */
export async function listWorkers(signal: AbortSignal): Promise<Worker[]> {
  return (await call('NodeService/ListWorkers', {}, { signal })).workers
}
