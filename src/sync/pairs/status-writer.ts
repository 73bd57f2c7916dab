import type { WallClock } from '../../base/index.js'
import { ActivityLog } from './activity-log.js'
import type { PairFiles } from './pair-files.js'
import type { SyncStatus } from './status.js'

/** Changes the status file of a pair, and notes in its log what is new. */
export class StatusWriter {
  readonly log: ActivityLog
  readonly #files: PairFiles
  readonly #id: string
  readonly #clock: WallClock

  constructor(files: PairFiles, id: string, clock: WallClock) {
    this.log = new ActivityLog(files, id)
    this.#files = files
    this.#id = id
    this.#clock = clock
  }

  /** @returns the new status, also if the disk has no room for it */
  change(change: (before: SyncStatus) => SyncStatus): SyncStatus {
    const before = this.#files.readStatus(this.#id)
    const changed = change(before)
    const progressAtMs = changed.progress && Date.now()
    const status = { ...changed, pid: process.pid, progressAtMs }
    // A device that is offline leaves its disk alone.
    if (JSON.stringify(status) !== JSON.stringify(before)) this.#files.writeStatus(this.#id, status)
    this.log.addStatus(before, status, this.#clock.now())
    this.log.flush()
    return status
  }
}
