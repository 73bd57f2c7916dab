/** The API calls that change nodes, repair files, and show how the nodes agree. */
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

/** The files that can't be read without a node: their number, and the names of some. */
export interface OnlyCopies {
  onlyCopies: number
  names: string[]
}

export async function onlyCopiesOn(peer: string, options: Options): Promise<OnlyCopies> {
  const request = { peer, dryRun: true }
  const answer = await call<Partial<OnlyCopies>>('ClusterService/Remove', request, options)
  return { onlyCopies: 0, names: [], ...answer }
}

/** @param force also if files can't be read without it */
export async function removeNode(peer: string, force: boolean): Promise<void> {
  await call('ClusterService/Remove', { peer, force })
}

export interface NodeSettings {
  name?: string
  zone?: string
  kind?: string
}

export async function setNode(node: string, changes: NodeSettings): Promise<void> {
  await call('DurabilityService/SetNode', { node, ...changes })
}

export interface ScrubStatus {
  state: 'on' | 'paused' | 'off'
  /** How much of the current check is done, from 0 to 1. */
  done: number
  checked: number
  damaged: number
  /** The end of the last complete check. */
  lastEndedMs?: number
}

const SCRUB: ScrubStatus = { state: 'off', done: 0, checked: 0, damaged: 0 }

export async function readScrub(options: Options): Promise<ScrubStatus> {
  return {
    ...SCRUB,
    ...(await call<Partial<ScrubStatus>>('DurabilityService/ScrubStatus', {}, options)),
  }
}

export async function pauseScrub(paused: boolean): Promise<ScrubStatus> {
  return {
    ...SCRUB,
    ...(await call<Partial<ScrubStatus>>('DurabilityService/PauseScrub', { paused })),
  }
}

export interface CheckProgress {
  /** From 0 to 1. */
  done: number
  damaged: number
  repaired: number
  isFinished: boolean
}

interface VerifyEvent {
  progress?: { checked?: number; total?: number }
  damaged?: { repaired?: boolean }
  summary?: { damaged?: number; repaired?: number }
}

/** Reads all bytes on this node now, and repairs damaged ones. */
export async function* runScrub(options: Options): AsyncGenerator<CheckProgress> {
  let progress: CheckProgress = { done: 0, damaged: 0, repaired: 0, isFinished: false }
  const events = stream<VerifyEvent>('DurabilityService/RunScrub', { progressHz: 2 }, options)
  for await (const { progress: at, damaged, summary } of events) {
    if (at) progress = { ...progress, done: (at.checked ?? 0) / Math.max(1, at.total ?? 1) }
    if (damaged) progress = { ...progress, damaged: progress.damaged + 1 }
    if (summary) {
      const { damaged = 0, repaired = 0 } = summary
      progress = { done: 1, damaged, repaired, isFinished: true }
    }
    yield progress
  }
}

export interface RaftMember {
  peerId: string
  role: string
  /** Missing if nobody knows it. */
  appliedIndex?: number
}

export interface RaftStatus {
  leader?: string
  term: number
  commitIndex: number
  members: RaftMember[]
}

export async function readRaft(options: Options): Promise<RaftStatus> {
  const answer = await call<Partial<RaftStatus>>('ClusterService/ClusterStatus', {}, options)
  return { term: 0, commitIndex: 0, members: [], ...answer }
}

export interface Policy {
  name: string
  /** 1 for whole copies, and the number of data shards for an erasure code. */
  needed: number
  shards: number
  zones?: number
  announce: boolean
  isBuiltIn: boolean
  files: number
  nodes: number
  usableBytes: number
}

const POLICY = { announce: false, isBuiltIn: false, files: 0, nodes: 0, usableBytes: 0 }

export async function listPolicies(options: Options): Promise<Policy[]> {
  const { policies = [] } = await call<{ policies?: Policy[] }>(
    'DurabilityService/ListPolicies',
    {},
    options,
  )
  return policies.map((policy) => ({ ...POLICY, ...policy }))
}

export async function setPolicy(name: string, needed: number, shards: number): Promise<void> {
  await call('DurabilityService/SetPolicy', { name, needed, shards })
}

export async function removePolicy(name: string): Promise<void> {
  await call('DurabilityService/RemovePolicy', { name })
}

/** Sends a packet that wakes a sleeping machine in the same local network. Nobody confirms it. */
export async function wakeNode(node: string): Promise<void> {
  await call('DurabilityService/WakeNode', { node })
}

export interface Recovery {
  /** Peer ids of the nodes that are left out. */
  lost: string[]
  warnings: string[]
}

/** Continues without the nodes that are away. Without `force` it only says what would happen. */
export async function recover({ force }: { force: boolean }): Promise<Recovery> {
  const answer = await call<Partial<Recovery>>('ClusterService/Recover', { force })
  return { lost: [], warnings: [], ...answer }
}
