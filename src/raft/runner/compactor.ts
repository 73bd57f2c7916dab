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
  /** Makes the runner call {@link Compactor.due} again. */
  wake(): void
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
 * Decides how much of the log to keep. The state machine's own data serves as Raft's snapshot. The log may drop an entry once
 * its effect is durable in that data, and the archive has the entry itself.
 */
export class Compactor {
  readonly #components: CompactorComponents
  readonly #init: CompactorInit
  /** Set while a compaction waits for the state machine to become durable up to there. */
  #planned: SnapshotMeta | undefined
  /** Whether the archive has the entries of the planned compaction. */
  #archiving: 'running' | 'done' | 'failed' = 'done'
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
      this.#archive()
    }
    const meta = this.#planned
    if (machine.durableIndex < meta.index || this.#archiving === 'running') return undefined
    this.#planned = undefined
    const through = this.#through(meta)
    const gains = through >= raft.firstIndex
    const { keepLogBytes } = this.#init
    // The next check counts growth from the current size, whatever the reason for keeping entries.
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
    // The log is in memory, so it can't wait for ever for a member or for the archive.
    if (raft.logBytes >= holdLogBytesMax) return through
    return this.#archiving === 'failed' ? 0 : sender.limitCompaction(through, raft.status())
  }
}
