import { type Clock, PacedWorker, type PacedWorkerInit, type Step } from '../../base/index.js'
import type { WorkerComponents } from '../../observability/index.js'
import { isLeading, type MetadataClient } from '../client/index.js'
import type { KeyText } from '../state-machine/index.js'

export interface LeaderWorkerComponents extends WorkerComponents {
  metadata: Pick<MetadataClient, 'status' | 'read' | 'execute' | 'onChange' | 'onApplied'>
  clock: Clock
}

export interface LeaderWorkerInit extends Omit<PacedWorkerInit, 'onError'> {
  /**
   * Description of the task that completes the log message "could not …", for example
   * `close expired transactions`.
   */
  task: string
  /** Key prefixes to watch. A command that changes a matching key wakes the worker. */
  wakeOn?: readonly KeyText[]
  /**
   * Delay, in milliseconds, before the first step and after a step that failed or returned no
   * delay. If it is omitted, the worker runs a step whenever the leader may have changed.
   */
  everyMs?: number
}

/**
 * Creates a worker that runs its steps only while this node is the leader. The next leader
 * continues the work, so each step must be safe to run twice. With `slowsWhenIdle`, every applied
 * command counts as activity.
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
    onError: (err) => log.debug({ worker: init.name, err }, `could not ${task}; retrying`),
    follow(worker) {
      const ends = follow?.(worker) ?? []
      if (everyMs === undefined) ends.push(metadata.onChange(() => worker.wake()))
      if (init.slowsWhenIdle) ends.push(metadata.onApplied(() => worker.noteChange()))
      if (wakeOn.length > 0) ends.push(metadata.onApplied(() => worker.wake(), wakeOn))
      return ends
    },
  })
}
