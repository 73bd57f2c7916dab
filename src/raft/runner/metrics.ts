import type { Metrics } from '../../observability/index.js'

/** Callbacks that record the runner's metrics. They do nothing if there is no registry. */
export interface RunnerMetrics {
  saved(ms: number): void
  applied(ms: number, entries: number): void
  leaderChanged(): void
  installed(): void
}

/** Histogram buckets, in seconds, ranging from a write to a fast SSD to a stalled disk. */
const DISK_SECONDS = [0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 10]

const NOTHING: RunnerMetrics = {
  saved: () => {},
  applied: () => {},
  leaderChanged: () => {},
  installed: () => {},
}

/**
 * Registers the runner's metrics and returns the callbacks that update them. Returns no-ops if
 * `metrics` is undefined.
 */
export function runnerMetrics(
  metrics: Pick<Metrics, 'histogram' | 'counter'> | undefined,
): RunnerMetrics {
  if (metrics === undefined) return NOTHING
  const save = metrics
    .histogram({
      name: 'dps_raft_save_seconds',
      help: 'Time to write a batch of log entries to disk.',
      buckets: DISK_SECONDS,
    })
    .labels()
  const apply = metrics
    .histogram({
      name: 'dps_raft_apply_seconds',
      help: 'Time to apply a batch of committed entries.',
      buckets: DISK_SECONDS,
    })
    .labels()
  const entries = metrics.counter({
    name: 'dps_raft_applied_entries_total',
    help: 'Number of applied log entries.',
  })
  const leaders = metrics.counter({
    name: 'dps_raft_leader_changes_total',
    help: 'Number of times that the known leader changed or was lost.',
  })
  const installs = metrics.counter({
    name: 'dps_raft_snapshots_installed_total',
    help: 'Number of snapshots from a leader that this replica has installed.',
  })
  return {
    saved: (ms) => save.observe(ms / 1000),
    applied: (ms, count) => {
      apply.observe(ms / 1000)
      entries.inc(count)
    },
    leaderChanged: () => leaders.inc(),
    installed: () => installs.inc(),
  }
}
