/** API calls that manage nodes, scrubbing, storage policies and recovery. */
import type { ResponseOf } from './messages'
import type { NodeState } from './monitor'
import { call, stream } from './rpc'

interface Options {
  signal?: AbortSignal
}

/** Starts moving all files off a node. The drain continues in the background after this returns. */
export async function drainNode(node: string, force: boolean): Promise<void> {
  const stopping = new AbortController()
  const events = stream('DurabilityService/DrainNode', { node, force }, { signal: stopping.signal })
  await events.next()
  stopping.abort()
}

/** Cancels a drain, so that the node accepts copies again. */
export async function undrainNode(node: string): Promise<void> {
  await call('DurabilityService/UndrainNode', { node })
}

/**
 * Previews the removal of a node. Returns the number of files that would become unreadable, some of
 * their names, and the credentials that would be revoked.
 */
export function onlyCopiesOn(peer: string, options: Options) {
  return call('ClusterService/Remove', { peer, dryRun: true }, options)
}

/**
 * Removes a node from the cluster.
 *
 * @param force removes the node even if some files become unreadable or lose redundancy
 */
export async function removeNode(peer: string, force: boolean): Promise<void> {
  await call('ClusterService/Remove', { peer, force })
}

export interface NodeSettings {
  name?: string
  zone?: string
  kind?: NodeState['kind']
}

/** Changes a node's name, zone or kind. */
export async function setNode(node: string, changes: NodeSettings, force: boolean): Promise<void> {
  await call('DurabilityService/SetNode', { node, ...changes, force })
}

export type ScrubStatus = ResponseOf<'DurabilityService/ScrubStatus'>
export type SkippedDisk = ScrubStatus['skippedDisks'][number]

/** Fetches the progress of this node's background scrub. */
export function readScrub(options: Options): Promise<ScrubStatus> {
  return call('DurabilityService/ScrubStatus', {}, options)
}

/** Pauses or resumes the background scrub, and returns its new status. */
export function pauseScrub(paused: boolean): Promise<ScrubStatus> {
  return call('DurabilityService/PauseScrub', { paused })
}

export interface CheckProgress {
  /** Fraction of the check that is complete, from 0 to 1. */
  done: number
  damaged: number
  repaired: number
  isFinished: boolean
  /** The disks that were not fully checked. Set once the check has finished. */
  skippedDisks?: SkippedDisk[]
}

/**
 * Scrubs all data on this node immediately, repairs any corruption, and yields progress updates.
 */
export async function* runScrub(options: Options): AsyncGenerator<CheckProgress> {
  let progress: CheckProgress = { done: 0, damaged: 0, repaired: 0, isFinished: false }
  const events = stream('DurabilityService/RunScrub', { progressHz: 2 }, options)
  for await (const { event } of events) {
    if (event.case === 'progress') {
      progress = { ...progress, done: event.value.checked / Math.max(1, event.value.total) }
    }
    if (event.case === 'damaged') progress = { ...progress, damaged: progress.damaged + 1 }
    if (event.case === 'summary') {
      const { damaged, repaired, skippedDisks } = event.value
      progress = { done: 1, damaged, repaired, skippedDisks, isFinished: true }
    }
    yield progress
  }
}

export type Policy = ResponseOf<'DurabilityService/ListPolicies'>['policies'][number]

/** Lists the storage policies, both built-in and user-defined. */
export async function listPolicies(options: Options): Promise<Policy[]> {
  return (await call('DurabilityService/ListPolicies', {}, options)).policies
}

/** Creates or updates a storage policy. */
export async function setPolicy(
  policy: Pick<Policy, 'name' | 'needed' | 'shards' | 'keepLocal'>,
  force: boolean,
): Promise<void> {
  await call('DurabilityService/SetPolicy', { ...policy, force })
}

/** Deletes a storage policy. Fails if a file or folder still uses it. */
export async function removePolicy(name: string): Promise<void> {
  await call('DurabilityService/RemovePolicy', { name })
}

export type Recovery = ResponseOf<'ClusterService/Recover'>

/**
 * Makes the cluster continue without its offline nodes. Without `force`, only reports what would
 * happen.
 */
export function recover({ force }: { force: boolean }): Promise<Recovery> {
  return call('ClusterService/Recover', { force })
}
