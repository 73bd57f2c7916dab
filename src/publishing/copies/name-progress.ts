/** Lets the transfers of a name and a person's commands for it take turns. */
import type { CID } from 'multiformats/cid'
import { childController, DpsError, SerialQueue } from '../../base/index.js'

/** The state of one name in this run of the node. Its times are monotonic. */
export class NameProgress {
  /** The peers that had the newest order in the last search. */
  shownBy: string[] = []
  /** Serialises the changes to the name's pins. */
  readonly queue = new SerialQueue()
  updateMs = 0
  isUpdating = false
  waitingCommands = 0
  searchMs = 0
  searches = 0
  /** The state that the other peers were last told about. */
  told = ''
  /** The running transfer. It is aborted if the name moves elsewhere or ends. */
  transfer: { cid: CID; abort(reason: DpsError): void; isOffered: boolean } | undefined
  /** Why the version with this CID could not be taken, and when to try again. */
  failure: { cid: CID; error: DpsError; count: number; atMs: number; retryMs: number } | undefined

  /** Runs a transfer of a version, which a person's command may abort. */
  async transferring<T>(
    cid: CID,
    outer: AbortSignal,
    work: (signal: AbortSignal) => Promise<T>,
  ): Promise<T> {
    const controller = childController(outer)
    this.transfer = {
      cid,
      abort: (reason) => controller.abort(reason),
      isOffered: false,
    }
    try {
      if (this.waitingCommands > 0) throw moved()
      return await work(controller.signal)
    } finally {
      this.transfer = undefined
      controller.dispose()
    }
  }

  /** Runs a person's command for a name, without waiting for a transfer to finish. */
  interrupting<T>(work: () => Promise<T>): Promise<T> {
    this.waitingCommands++
    this.transfer?.abort(moved())
    return this.queue.run(() => {
      this.waitingCommands--
      return work()
    })
  }
}

/** Returns the reason with which a transfer is aborted. */
export function moved(): DpsError {
  return new DpsError('CANCELLED', 'the name has been changed or unpinned meanwhile')
}
