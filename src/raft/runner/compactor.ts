import type { Raft } from '../core/raft.js'
import type { SnapshotMeta } from '../core/types.js'
import type { StateMachine } from '../state-machine.js'
import type { SnapshotSender } from './snapshots.js'

export interface CompactorComponents {
  raft: Raft
  machine: Pick<StateMachine, 'durableIndex'>
  sender: Pick<SnapshotSender, 'limitCompaction'>
}

export interface CompactorInit {
  keepLogBytes: number
  holdLogBytesMax: number
}

/** A part of the log that may be removed: all entries up to `through`. */
export interface Compaction {
  meta: SnapshotMeta
  through: number
}

/**
 * Decides how much of the log to keep. The state machine's own data serves as the snapshot, so no
 * snapshot is written: the log may drop every entry whose effect is durable in that data.
 */
export class Compactor {
  readonly #components: CompactorComponents
  readonly #init: CompactorInit
  /** Set while a compaction waits for the state machine to become durable up to there. */
  #planned: SnapshotMeta | undefined
  /**
   * Log size at which to check again, so that a log that can't shrink isn't checked all the time.
   */
  #nextBytes: number

  constructor(components: CompactorComponents, init: CompactorInit) {
    this.#components = components
    this.#init = init
    this.#nextBytes = 2 * init.keepLogBytes
  }

  /**
   * Returns the compaction that is due, if any. Call it after every change of the log or the state.
   */
  due(): Compaction | undefined {
    const { raft, machine } = this.#components
    if (this.#planned === undefined) {
      if (raft.logBytes < this.#nextBytes || raft.installing !== undefined) return undefined
      this.#planned = raft.snapshotMeta()
    }
    const meta = this.#planned
    if (machine.durableIndex < meta.index) return undefined
    this.#planned = undefined
    const through = this.#through(meta)
    const gains = through >= raft.firstIndex
    const { keepLogBytes } = this.#init
    // The next check counts growth from the current size, whatever the reason for keeping entries.
    this.#nextBytes = keepLogBytes + (gains ? keepLogBytes : raft.logBytes)
    return gains ? { meta, through } : undefined
  }

  #through(meta: SnapshotMeta): number {
    const { raft, sender } = this.#components
    const { keepLogBytes, holdLogBytesMax } = this.#init
    const through = Math.min(meta.index, raft.indexBefore(keepLogBytes))
    return raft.logBytes < holdLogBytesMax
      ? sender.limitCompaction(through, raft.status())
      : through
  }
}
