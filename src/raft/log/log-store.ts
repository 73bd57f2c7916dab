/**
 * The interface for storing a replica's log and hard state. There are two implementations: LevelDB
 * in a real node, and a simulated disk in the simulator. test/support/log-store-suite.ts tests
 * both.
 */
import type { AbortOptions } from '../../base/index.js'
import type { Configuration } from '../core/configuration.js'
import type { Entry, HardState, SnapshotMeta } from '../core/types.js'

export interface LogContents {
  hardState: HardState
  /**
   * The latest snapshot. Until the first one is taken, it has index 0, term 0 and the boot
   * configuration.
   */
  snapshot: SnapshotMeta
  /**
   * All stored entries, without gaps. If there are any, they include or directly follow the
   * snapshot's index.
   */
  entries: Entry[]
  /** Generation of the state machine's data, as recorded by the last save. Initially 0. */
  generation: number
  /**
   * Whether acknowledged entries may have been lost, in which case the replica must start in
   * `healing` mode. The flag persists across restarts until a batch with `healed` is saved.
   */
  corrupt: boolean
}

/**
 * Additional information salvaged from a corrupt log. Combined with the state machine's data, it
 * may prove that nothing was lost.
 */
export interface LogRemains {
  /**
   * The newest contiguous sequence of intact entries. It may not directly follow the trusted
   * entries.
   */
  tail: Entry[]
  /**
   * Position of the log's last entry, if the log was closed cleanly and has not been written to
   * since.
   */
  closedAt: { index: number; term: number } | undefined
}

export interface LogBatch {
  /**
   * The new hard state, whose term must not decrease. If omitted, the stored hard state is kept.
   */
  hardState?: HardState
  /**
   * Consecutive entries to store. They replace all stored entries at or after the first one's
   * index. That index must be at most one higher than that of the last stored entry (or of
   * `snapshot`, if given).
   */
  entries: readonly Entry[]
  /**
   * A snapshot that replaces the entire log before `entries` are added. It may be older than the
   * stored snapshot, because a replica that has lost its state starts over.
   */
  snapshot?: { meta: SnapshotMeta; generation: number }
  /** Whether this batch, and everything saved before it, must survive power loss. */
  sync: boolean
  /** If true, clears the `corrupt` flag as part of this batch. */
  healed?: boolean
  /**
   * If true, sets the `corrupt` flag, so that the replica starts in `healing` mode until a batch
   * with `healed` is saved.
   */
  corrupt?: boolean
}

export interface LogStore {
  /**
   * Locks the log for this process and reads it. An empty directory yields the initial contents:
   * term 0, no vote and nothing committed. A record that was only partly written before a crash is
   * removed. If earlier records have been lost, the result is marked `corrupt` and contains the
   * entries before the corruption.
   *
   * @throws FAILED_PRECONDITION if another process is using the log, or a newer version wrote it
   * @throws DATA_LOSS if the hard state is missing or corrupt. The replica may have voted, so it
   *   must not come back under the same ID: the node has to rejoin with a new incarnation
   */
  open(boot: Configuration, options?: AbortOptions): Promise<LogContents>
  /**
   * The information that could be salvaged if this `open` detected corruption. Later starts only
   * know that the log is `corrupt`.
   */
  readonly remains?: LogRemains | undefined
  /**
   * Writes one batch atomically. With `sync`, the batch is durable when the promise resolves. Must
   * not be called again until then.
   *
   * After a failure, every later `save` and `compact` rejects with the same error, because LevelDB
   * may then acknowledge synced writes and still lose them. RESOURCE_EXHAUSTED means that the disk
   * is full.
   */
  save(batch: LogBatch): Promise<void>
  /**
   * Durably records the snapshot, then deletes the entries before `through` in small steps between
   * saves. The entry at `through` may be kept. Resolves once the snapshot record is durable; the
   * deletion continues in the background, and resumes after a restart.
   *
   * @param snapshot must be durable in the state machine, and not older than the stored snapshot
   * @param through must not exceed `snapshot.index`
   */
  compact(snapshot: SnapshotMeta, through: number): Promise<void>
  /** Closes the store once the operations in progress have finished. */
  close(): Promise<void>
}
