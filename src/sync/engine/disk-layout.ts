/**
 * Notices that the storage below a local folder has lost a part. The marker proves only that one disk is there, but a pool
 * or a network share can consist of several, and stays mounted when one of them drops out. Its files then look deleted.
 *
 * A change of the layout alone is never a question. It leads to a full scan, and if files are missing then, `LossGuard`
 * asks about every removal until none is missing any more. Any change may also uncover outdated copies of files, as when
 * a disk returns. The pair treats those like a restore.
 */
import type { MonotonicClock } from '../../base/index.js'
import type { DiskLayout, SyncDisk } from './ports.js'
import type { KnownLayout, PairState } from './state.js'
import { mayBeOutdatedCopy } from './step-back.js'

/** A smaller change of the size, as a fraction, is not a disk. It shows that the size fluctuates, as on a share of ZFS. */
const DISK_SHARE_MIN = 0.01
/** A size that fluctuates must fall by this fraction between two scans. */
const FLUCTUATING_SHARE_MIN = 0.2
/** FUSE caches entries for a second by default, so a scan right after a change may still find the files of a lost disk. */
const RESCAN_AFTER_MS = 2_000

/** Whether `after` may lack a disk that `before` has. */
function hasLostPart(before: DiskLayout, after: DiskLayout, fluctuates = false): boolean {
  const share = fluctuates ? FLUCTUATING_SHARE_MIN : DISK_SHARE_MIN
  // A disk that is mounted again replaces the size of the file system below its mount point, which may be larger.
  const hasComparableSize = after.blocks > 0 && after.branches.length <= before.branches.length
  return (
    after.type !== before.type ||
    before.branches.some((branch) => !after.branches.includes(branch)) ||
    (hasComparableSize && after.blocks < before.blocks * (1 - share))
  )
}

export class LayoutWatch {
  readonly #state: PairState
  readonly #disk: Pick<SyncDisk, 'layout'>
  readonly #clock: MonotonicClock
  /** When the second full scan after a change is due. */
  #rescanAtMs: number | undefined

  constructor(state: PairState, disk: Pick<SyncDisk, 'layout'>, clock: MonotonicClock) {
    this.#state = state
    this.#disk = disk
    this.#clock = clock
  }

  /** Reads the layout. Call it before a pass and after each scan. @returns whether all folders must be listed again */
  needsFullScan(): boolean {
    const { facts, tree } = this.#state
    const now = this.#disk.layout()
    const before: KnownLayout = facts.layout ?? now
    const hasLost = hasLostPart(before, now, before.fluctuates)
    // The order of the branches decides which copy of a file is visible.
    const hasChanged =
      hasLost ||
      hasLostPart(now, before, before.fluctuates) ||
      now.branches.some((branch, at) => branch !== before.branches[at])
    const fluctuates = before.fluctuates === true || (!hasChanged && now.blocks !== before.blocks)
    if (!facts.layout || hasChanged || (fluctuates && !before.fluctuates))
      tree.unsaved.add(tree.root)
    const isSuspect = before.isSuspect === true || hasLost
    facts.layout = { ...now, fluctuates, isSuspect, isNew: before.isNew === true || hasChanged }
    const isDue = this.rescanInMs() === 0
    if (isDue) this.#rescanAtMs = undefined
    if (hasChanged) this.#rescanAtMs = this.#clock.monotonicMs() + RESCAN_AFTER_MS
    return hasChanged || isDue
  }

  /** Ends the suspicions that no file supports. Call it after a scan that has left no folder for later. */
  noteCompleteScan(): void {
    const { facts, tree } = this.#state
    if (this.#rescanAtMs !== undefined) return
    if (facts.layout?.isNew && ![...tree.unsettled].some(mayBeOutdatedCopy)) {
      facts.layout.isNew = false
      tree.unsaved.add(tree.root)
    }
    if (!facts.layout?.isSuspect) return
    for (const { base, local, remote } of tree.unsettled) if (base && remote && !local) return
    for (const item of tree.incomplete) {
      const isUnreadable = item.folder!.unreadable !== undefined && tree.has(item, 'local')
      if (isUnreadable && tree.children(item, 'local').some(({ base }) => base)) return
    }
    facts.layout.isSuspect = false
    tree.unsaved.add(tree.root)
  }

  /** Milliseconds until a scan can show the effect of the last change. Undefined if none is needed. */
  rescanInMs(): number | undefined {
    if (this.#rescanAtMs === undefined) return undefined
    return Math.max(0, this.#rescanAtMs - this.#clock.monotonicMs())
  }
}
