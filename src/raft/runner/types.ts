import type { AbortOptions, DpsError, MonotonicClock, Random, Timers } from '../../base/index.js'
import type { Log, Metrics } from '../../observability/index.js'
import type { Configuration, NodeId } from '../core/configuration.js'
import type { RaftInit } from '../core/settings.js'
import type { RaftStatus } from '../core/status.js'
import type { Entry, SnapshotMeta } from '../core/types.js'
import type { LogStore } from '../log/log-store.js'
import type { StateMachine } from '../state-machine.js'
import type { Transport } from '../transport/transport.js'

/** Keeps entries after they have left the log, so that the state can be rebuilt from them. */
export interface LogArchive {
  /** Called at the start, with the log that the replica continues. */
  open(log: { snapshot: SnapshotMeta; entries: readonly Entry[] }): Promise<void>
  /**
   * Called before a compaction, which waits for it. Resolves when the entries are durable outside of the log.
   *
   * @param entries applied and contiguous. Earlier calls may have had some of them
   */
  keep(entries: readonly Entry[]): Promise<void>
}

/**
 * The runner opens and closes the log and the state machine, and starts and stops the transport.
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
  /** The configuration at index 0. The same on every member, including those that joined later. */
  boot: Configuration
  /**
   * Length of a tick. An election starts after `electionTicks` to twice as many; heartbeats are
   * sent every `heartbeatTicks`.
   */
  tickMs: number
  /**
   * Size of the log that is kept for followers that are behind, in memory and on disk. @default 8
   * MiB
   */
  keepLogBytes?: number
  /**
   * The same limit while a snapshot is being sent, and until its receiver has the entries after it,
   * and while the archive fails.
   * @default 64 MiB
   */
  holdLogBytesMax?: number
  /**
   * Most bytes that are committed but not applied yet; above this, nothing more is accepted.
   * @default 64 MiB
   */
  applyBacklogBytesMax?: number
  /**
   * Time for a majority to confirm a read; after that it fails with UNAVAILABLE. @default 10,000
   */
  readTimeoutMs?: number
  /** Time that a stopping leader has to hand over. @default one election timeout, at least 500 */
  handOverMs?: number
  /**
   * A leader whose disk hasn't answered for this long hands over to another member. @default 10,000
   */
  stuckDiskMs?: number
  /**
   * An interrupted snapshot transfer that isn't resumed within this time is given up. @default
   * 60,000
   */
  snapshotIdleMs?: number
}

export type RunnerState = 'new' | 'running' | 'stopping' | 'stopped' | 'failed'

export interface RunnerStatus extends RaftStatus {
  state: RunnerState
  /** The reason in state `failed`. The replica then acknowledges nothing any more. */
  failure: DpsError | undefined
  /**
   * Milliseconds since each other member was last heard of. Members that were never heard of are
   * missing.
   */
  heardMs: Map<NodeId, number>
  /** The index up to which the state machine's data survives power loss. */
  durableIndex: number
  /** For how many milliseconds the oldest unfinished write to the log or the state has been running. */
  diskStalledMs: number
  timings: RunnerTimings
}

/** Durations in milliseconds, each for the last one that finished. */
export interface RunnerTimings {
  /** Writing one batch to the disk. */
  saveMs: number
  /** Applying one batch of committed entries. */
  applyMs: number
  /**
   * The greatest delay of a tick, which shows how long the event loop was busy. Halves with each
   * tick.
   */
  tickLagMs: number
}

export interface ProposeResult {
  index: number
  term: number
  /** The state machine's answer. */
  result: Uint8Array
}

/** Limits how long a caller waits. Much cheaper for each call than an AbortSignal. */
export interface CallerDeadline {
  /** Calls `giveUp` with the reason when the deadline passes. That has no effect on a settled call. */
  onPassed(giveUp: (reason: unknown) => void): void
}

export interface ProposeOptions extends AbortOptions {
  deadline?: CallerDeadline
}
