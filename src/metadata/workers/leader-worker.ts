import { type Clock, PacedWorker, type PacedWorkerInit, type Step } from '../../base/index.js'
import type { WorkerComponents } from '../../observability/index.js'
import { isLeading, type MetadataClient } from '../client/index.js'
import type { KeyText } from '../machine/index.js'

export interface LeaderWorkerComponents extends WorkerComponents {
  metadata: Pick<MetadataClient, 'status' | 'read' | 'execute' | 'onChange' | 'onApplied'>
  clock: Clock
}

export interface LeaderWorkerInit extends Omit<PacedWorkerInit, 'onError'> {
  /** Completes "could not …" in the log: `close expired transactions`. */
  task: string
  /** Prefixes of keys. A command that changes such a key wakes the worker. */
  wakeOn?: readonly KeyText[]
  /**
   * Milliseconds before the first step, and after one that failed or named no time. Without it, the worker takes a step
   * whenever the leader may have changed.
   */
  everyMs?: number
}

/**
 * A worker that takes steps only while this node is the leader. The next leader continues, so a step must be harmless if
 * it runs twice. With `slowsWhenIdle`, each applied command counts as a change.
 */
export function leaderWorker(
  components: LeaderWorkerComponents,
  step: Step,
  { task, wakeOn = [], everyMs, follow, ...init }: LeaderWorkerInit,
): PacedWorker {
  const { metadata, log } = components
  const stepOfLeader: Step = async (signal) =>
    (isLeading(metadata) ? await step(signal) : undefined) ?? everyMs
  return new PacedWorker(components, stepOfLeader, {
    ...(everyMs !== undefined && { delayMs: everyMs, retryMinMs: everyMs }),
    ...init,
    onError: (err) => log.debug({ worker: init.name, err }, `could not ${task}; trying again`),
    follow(worker) {
      const ends = follow?.(worker) ?? []
      if (everyMs === undefined) ends.push(metadata.onChange(() => worker.wake()))
      if (init.slowsWhenIdle) ends.push(metadata.onApplied(() => worker.noteChange()))
      if (wakeOn.length > 0) ends.push(metadata.onApplied(() => worker.wake(), wakeOn))
      return ends
    },
  })
}
