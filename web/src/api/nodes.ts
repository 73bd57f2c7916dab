/** The API calls that change nodes, repair files, and show how the nodes agree. */
import type { Answer } from './messages'
import type { NodeState } from './monitor'
import { call, stream } from './rpc'

interface Options {
  signal?: AbortSignal
}

/** Begins to move all files from a node to others. The cluster continues when this has returned. */
export async function drainNode(node: string): Promise<void> {
  const stopping = new AbortController()
  const events = stream('DurabilityService/DrainNode', { node }, { signal: stopping.signal })
  await events.next()
  stopping.abort()
}

export async function undrainNode(node: string): Promise<void> {
  await call('DurabilityService/UndrainNode', { node })
}

/** The files that can't be read without a node: their number, and the names of some. Also what its removal revokes. */
export function onlyCopiesOn(peer: string, options: Options) {
  return call('ClusterService/Remove', { peer, dryRun: true }, options)
}

/** @param force also if files can't be read without it */
export async function removeNode(peer: string, force: boolean): Promise<void> {
  await call('ClusterService/Remove', { peer, force })
}

export interface NodeSettings {
  name?: string
  zone?: string
  kind?: NodeState['kind']
}

export async function setNode(node: string, changes: NodeSettings): Promise<void> {
  await call('DurabilityService/SetNode', { node, ...changes })
}

export type ScrubStatus = Answer<'DurabilityService/ScrubStatus'>

export function readScrub(options: Options): Promise<ScrubStatus> {
  return call('DurabilityService/ScrubStatus', {}, options)
}

export function pauseScrub(paused: boolean): Promise<ScrubStatus> {
  return call('DurabilityService/PauseScrub', { paused })
}

export interface CheckProgress {
  /** From 0 to 1. */
  done: number
  damaged: number
  repaired: number
  isFinished: boolean
}

/** Reads all bytes on this node now, and repairs damaged ones. */
export async function* runScrub(options: Options): AsyncGenerator<CheckProgress> {
  let progress: CheckProgress = { done: 0, damaged: 0, repaired: 0, isFinished: false }
  const events = stream('DurabilityService/RunScrub', { progressHz: 2 }, options)
  for await (const { event } of events) {
    if (event.case === 'progress') {
      progress = { ...progress, done: event.value.checked / Math.max(1, event.value.total) }
    }
    if (event.case === 'damaged') progress = { ...progress, damaged: progress.damaged + 1 }
    if (event.case === 'summary') {
      const { damaged, repaired } = event.value
      progress = { done: 1, damaged, repaired, isFinished: true }
    }
    yield progress
  }
}

export type Policy = Answer<'DurabilityService/ListPolicies'>['policies'][number]

export async function listPolicies(options: Options): Promise<Policy[]> {
  return (await call('DurabilityService/ListPolicies', {}, options)).policies
}

export async function setPolicy(
  policy: Pick<Policy, 'name' | 'needed' | 'shards' | 'keepLocal'>,
): Promise<void> {
  await call('DurabilityService/SetPolicy', policy)
}

export async function removePolicy(name: string): Promise<void> {
  await call('DurabilityService/RemovePolicy', { name })
}

export type Recovery = Answer<'ClusterService/Recover'>

/** Continues without the nodes that are away. Without `force` it only says what would happen. */
export function recover({ force }: { force: boolean }): Promise<Recovery> {
  return call('ClusterService/Recover', { force })
}
