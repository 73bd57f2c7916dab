/**
 * Stores a replica's log and hard state. There are two implementations: LevelDB in a node, and a
 * simulated disk in the simulator. test/support/log-store-suite.ts tests both.
 */
import type { AbortOptions } from '../../base/index.js'
import type { Configuration } from '../core/configuration.js'
import type { Entry, HardState, SnapshotMeta } from '../core/types.js'

export interface LogContents {
  hardState: HardState
  /** The newest snapshot. Before the first one: index 0, term 0 and the boot configuration. */
  snapshot: SnapshotMeta
  /**
   * All stored entries, contiguous. They include or directly follow the snapshot's index. May be
   * empty.
   */
  entries: Entry[]
  /** Generation of the state machine's data, as last recorded by a save; 0 at first. */
  generation: number
  /**
   * True when acknowledged entries may be lost: the replica must start `healing`. Stays true after
   * restarts until a batch with `healed` is saved.
   */
  damaged: boolean
}

/** What is known about a damaged log besides its contents. Together with the state, it may show that nothing is lost. */
export interface LogRemains {
  /** The newest intact entries, contiguous. There may be a gap between them and the contents. */
  tail: Entry[]
  /** The last entry of the log, if it was closed normally and has not been written since. */
  closedAt: { index: number; term: number } | undefined
}

export interface LogBatch {
  /** Without it, the stored hard state stays. Its term never decreases. */
  hardState?: HardState
  /**
   * Contiguous. The same batch deletes all stored entries from the first one's index on. The first
   * one's index is at most one higher than that of the last stored entry (or of `snapshot`, if
   * given).
   */
  entries: readonly Entry[]
  /**
   * Replaces the whole log before `entries` are added. May be older than the stored snapshot: a
   * replica that lost its state starts again.
   */
  snapshot?: { meta: SnapshotMeta; generation: number }
  /** Whether this batch, and everything saved before it, must survive power loss. */
  sync: boolean
  /** Removes the mark of damage in the same batch. */
  healed?: boolean
  /**
   * Sets the mark of damage: from now on the replica starts `healing`, until a batch with `healed`
   * is saved.
   */
  damaged?: boolean
}

export interface LogStore {
  /**
   * Locks the log for this process and reads it. An empty directory gives the boot contents: term
   * 0, no vote, nothing committed. A record that a crash interrupted is removed. If earlier records
   * are lost, the result is `damaged` and contains the entries before the damage.
   *
   * @throws FAILED_PRECONDITION when another process uses the log, or a newer version wrote it
   * @throws DATA_LOSS when the hard state is lost or damaged. This replica may have voted, so it
   * must not return under the same id: the node has to join again, with a new incarnation
   */
  open(boot: Configuration, options?: AbortOptions): Promise<LogContents>
  /** Set if `open` has just found damage. Later starts only know that the log is `damaged`. */
  readonly remains?: LogRemains | undefined
  /**
   * Writes one batch, completely or not at all. With `sync`, it is durable when the promise
   * resolves. Call it again only after that.
   *
   * After a failure, every later `save` and `compact` rejects with the same error, because LevelDB
   * may then acknowledge synced writes and still lose them. RESOURCE_EXHAUSTED means that the disk
   * is full.
   */
  save(batch: LogBatch): Promise<void>
  /**
   * Records the snapshot durably, then deletes the entries before `through` in small steps between
   * saves; the entry at `through` may stay. Resolves when the record is durable. The deletion
   * continues in the background, and after a restart.
   *
   * @param snapshot must be durable in the state machine, and not older than the stored one
   * @param through at most `snapshot.index`
   */
  compact(snapshot: SnapshotMeta, through: number): Promise<void>
  /** Waits for operations that have started. */
  close(): Promise<void>
}
