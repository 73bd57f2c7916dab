import type { Raft } from '../core/raft.js'
import type { SnapshotMeta } from '../core/types.js'
import type { StateMachine } from '../state-machine.js'
import type { SnapshotSender } from './snapshots.js'
import type { LogArchive } from './types.js'

export interface CompactorComponents {
  raft: Raft
  machine: Pick<StateMachine, 'durableIndex'>
  sender: Pick<SnapshotSender, 'limitCompaction'>
  archive?: Pick<LogArchive, 'keep'> | undefined
  /** Asks the runner to call {@link Compactor.due} again. */
  wake(): void
}

export interface CompactorInit {
  keepLogBytes: number
  holdLogBytesMax: number
}

/** A prefix of the log that may be discarded: all entries up to `through`. */
export interface Compaction {
  meta: SnapshotMeta
  through: number
}

/**
 * Decides when and how far to compact the log. The state machine's own data serves as the Raft
 * snapshot. An entry may be discarded once its effect is durable in that data, and the entry itself
 * has been archived.
 */
export class Compactor {
  readonly #components: CompactorComponents
  readonly #init: CompactorInit
  /**
   * The snapshot for the planned compaction. It is set while the compaction waits for the state
   * machine to become durable up to the snapshot's index.
   */
  #planned: SnapshotMeta | undefined
  /** Progress of archiving the entries of the planned compaction. */
  #archiving: 'running' | 'done' | 'failed' = 'done'
  /**
   * Log size, in bytes, at which to try compacting again, so that a log that can't shrink isn't
   * checked constantly.
   */
  #nextBytes: number

  constructor(components: CompactorComponents, init: CompactorInit) {
    this.#components = components
    this.#init = init
    this.#nextBytes = 2 * init.keepLogBytes
  }

  /**
   * Returns the compaction that is due, if any. Call this after every change to the log or the
   * state.
   */
  due(): Compaction | undefined {
    const { raft, machine } = this.#components
    if (this.#planned === undefined) {
      if (raft.logBytes < this.#nextBytes || raft.installing !== undefined) return undefined
      this.#planned = raft.snapshotMeta()
      this.#archive()
    }
    const meta = this.#planned
    if (machine.durableIndex < meta.index || this.#archiving === 'running') return undefined
    this.#planned = undefined
    const through = this.#through(meta)
    const gains = through >= raft.firstIndex
    const { keepLogBytes } = this.#init
    // Measure the next threshold from the current size, whatever the reason for keeping the
    // entries.
    this.#nextBytes = keepLogBytes + (gains ? keepLogBytes : raft.logBytes)
    return gains ? { meta, through } : undefined
  }

  #archive(): void {
    const { raft, archive, wake } = this.#components
    if (archive === undefined) return
    const end = (outcome: 'done' | 'failed') => () => {
      this.#archiving = outcome
      wake()
    }
    this.#archiving = 'running'
    archive.keep(raft.appliedEntries()).then(end('done'), end('failed'))
  }

  #through(meta: SnapshotMeta): number {
    const { raft, sender } = this.#components
    const { keepLogBytes, holdLogBytesMax } = this.#init
    const through = Math.min(meta.index, raft.indexBefore(keepLogBytes))
    // The log is held in memory, so compaction can't wait forever for a member or for the archive.
    if (raft.logBytes >= holdLogBytesMax) return through
    return this.#archiving === 'failed' ? 0 : sender.limitCompaction(through, raft.status())
  }
}
