import type { WallClock } from '../../base/index.js'
import { ActivityLog } from './activity-log.js'
import type { PairFiles } from './pair-files.js'
import type { SyncStatus } from './status.js'

/**
 * Updates a pair's status file, and records new problems and state transitions in its activity log.
 */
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

  /**
   * Applies `change` to the saved status and writes the result. Returns the new status, even if the
   * disk is too full to save it.
   */
  change(change: (before: SyncStatus) => SyncStatus): SyncStatus {
    const before = this.#files.readStatus(this.#id)
    const changed = change(before)
    const progressAtMs = changed.progress && Date.now()
    const status = { ...changed, pid: process.pid, progressAtMs }
    // Skip unchanged writes, so that an offline device does not keep its disk busy.
    if (JSON.stringify(status) !== JSON.stringify(before)) this.#files.writeStatus(this.#id, status)
    this.log.addStatus(before, status, this.#clock.now())
    this.log.flush()
    return status
  }
}
