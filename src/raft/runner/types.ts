import type { AbortOptions, DpsError, MonotonicClock, Random, Timers } from '../../base/index.js'
import type { Log, Metrics } from '../../observability/index.js'
import type { Configuration, NodeId } from '../core/configuration.js'
import type { RaftInit } from '../core/settings.js'
import type { RaftStatus } from '../core/status.js'
import type { Entry, SnapshotMeta } from '../core/types.js'
import type { LogStore } from '../log/log-store.js'
import type { StateMachine } from '../state-machine.js'
import type { Transport } from '../transport/transport.js'

/**
 * Retains entries after they have been compacted out of the log, so that the state can be rebuilt
 * from them.
 */
export interface LogArchive {
  /** Opens the archive on startup, given the log from which the replica resumes. */
  open(log: { snapshot: SnapshotMeta; entries: readonly Entry[] }): Promise<void>
  /**
   * Archives entries, and resolves once they are durable outside the log. Called before each
   * compaction, which waits for it.
   *
   * @param entries consecutive applied entries. They may overlap with those of earlier calls
   */
  keep(entries: readonly Entry[]): Promise<void>
}

/**
 * The runner's dependencies. The runner opens and closes the log and the state machine, and starts
 * and stops the transport.
 */
export interface RunnerComponents {
  log: LogStore
  machine: StateMachine
  archive?: LogArchive
  transport: Transport
  clock: MonotonicClock
  timers: Timers
  random: Random
  logger: Log
  metrics?: Pick<Metrics, 'histogram' | 'counter'>
}

export interface RunnerInit extends Omit<RaftInit, 'id' | 'start' | 'random'> {
  id: NodeId
  /**
   * The configuration at index 0. It is the same on every member, including those that joined
   * later.
   */
  boot: Configuration
  /**
   * Duration of one tick, in milliseconds. An election starts after between one and two times
   * `electionTicks`, and heartbeats are sent every `heartbeatTicks`.
   */
  tickMs: number
  /**
   * Total size, in bytes, of the log entries to retain in memory and on disk for lagging followers.
   * @default 8 MiB
   */
  keepLogBytes?: number
  /**
   * Maximum log size, in bytes, up to which compaction may be held back. That happens while a
   * snapshot is being sent, until its receiver has the entries after it, and while archiving fails.
   * @default 64 MiB
   */
  holdLogBytesMax?: number
  /**
   * Maximum total size, in bytes, of the entries that are committed but not yet applied. Above this
   * limit, no new entries are accepted.
   * @default 64 MiB
   */
  applyBacklogBytesMax?: number
  /**
   * Time, in milliseconds, for a majority to confirm a read before it fails with UNAVAILABLE.
   * @default 10,000
   */
  readTimeoutMs?: number
  /**
   * Time, in milliseconds, that a stopping leader waits for its leadership transfer.
   * @default one election timeout, at least 500
   */
  handOverMs?: number
  /**
   * Time, in milliseconds, after which a leader with an unresponsive disk transfers leadership to
   * another member.
   * @default 10,000
   */
  stuckDiskMs?: number
  /**
   * Time, in milliseconds, after which an interrupted snapshot transfer is abandoned if it has not
   * been resumed.
   * @default 60,000
   */
  snapshotIdleMs?: number
}

export type RunnerState = 'new' | 'running' | 'stopping' | 'stopped' | 'failed'

export interface RunnerStatus extends RaftStatus {
  state: RunnerState
  /**
   * The error that stopped the replica, if `state` is `failed`. The replica then no longer
   * acknowledges anything.
   */
  failure: DpsError | undefined
  /**
   * Milliseconds since the last message from each other member. Members that have never been heard
   * from are omitted.
   */
  heardMs: Map<NodeId, number>
  /** The index up to which the state machine's data survives power loss. */
  durableIndex: number
  /**
   * Time, in milliseconds, that the oldest unfinished write to the log or the state machine has
   * been running.
   */
  diskStalledMs: number
  timings: RunnerTimings
}

/** Durations, in milliseconds, of the most recently completed operations. */
export interface RunnerTimings {
  /** Time taken to write the last batch to disk. */
  saveMs: number
  /** Time taken to apply the last batch of committed entries. */
  applyMs: number
  /**
   * The largest recent delay of a tick, in milliseconds. It shows how long the event loop was busy.
   * It decays by half with each tick.
   */
  tickLagMs: number
}

export interface ProposeResult {
  index: number
  term: number
  /** The result that the state machine returned for the command. */
  result: Uint8Array
}

/**
 * A deadline that limits how long a caller waits. It is much cheaper per call than an AbortSignal.
 */
export interface CallerDeadline {
  /**
   * Registers `giveUp` to be called with the reason when the deadline passes. This has no effect on
   * a call that has already settled.
   */
  onExpired(giveUp: (reason: unknown) => void): void
}

export interface ProposeOptions extends AbortOptions {
  deadline?: CallerDeadline
}
