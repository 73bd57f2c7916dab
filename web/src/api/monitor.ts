/** The state of the whole cluster, as the node sends it to dashboards. */
import type { Answer, Narrowed, Question } from './messages'
import { call, stream } from './rpc'

type Watched = Answer<'MonitorService/WatchCluster'>
type WatchedCluster = NonNullable<Watched['cluster']>

export type Alert = Narrowed<WatchedCluster['alerts'][number], { level: 'warning' | 'critical' }>
export type ClusterState = Narrowed<WatchedCluster, { alerts: Alert[] }>
export type ClusterFiles = NonNullable<ClusterState['files']>

export type NodeState = Narrowed<
  Watched['nodes'][number],
  {
    kind: 'full-time' | 'part-time' | 'witness'
    state: 'online' | 'suspect' | 'offline' | 'joining' | 'draining' | 'leaving'
    role: 'voter' | 'learner'
  }
>
export type DiskState = NodeState['disks'][number]
export type SpaceUse = NonNullable<NodeState['space']>

export type ClusterChanges = Narrowed<Watched, { cluster?: ClusterState; nodes: NodeState[] }>

/** Sends everything first, and then whatever has changed. @throws ApiError */
export function watchCluster(options: { signal: AbortSignal }) {
  return stream('MonitorService/WatchCluster', {}, options) as AsyncGenerator<ClusterChanges>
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

export type EndangeredFile = Narrowed<
  Answer<'DurabilityService/ListEndangeredFiles'>['files'][number],
  { state: 'lost' | 'unavailable' | 'at-risk' }
>

const WORST_FIRST = ['lost', 'unavailable', 'at-risk']

/** Finds the worst `limit` of the files that are lost, unavailable or at risk, and counts all. @throws ApiError */
export async function readEndangered(limit: number, signal: AbortSignal) {
  const pages = stream('DurabilityService/ListEndangeredFiles', {}, { signal })
  const rank = ({ state }: EndangeredFile) => WORST_FIRST.indexOf(state)
  let worst: EndangeredFile[] = []
  let total = 0
  for await (const { files, unlisted } of pages) {
    total += unlisted.reduce((sum, each) => sum + each.files, files.length)
    worst = [...worst, ...(files as EndangeredFile[])]
      .sort((a, b) => rank(a) - rank(b))
      .slice(0, limit)
  }
  return { worst, total }
}

export type Worker = Answer<'NodeService/ListWorkers'>['workers'][number]

/** The background workers of this node, sorted by name. Only for admins. @throws ApiError */
export async function listWorkers(signal: AbortSignal): Promise<Worker[]> {
  return (await call('NodeService/ListWorkers', {}, { signal })).workers
}
