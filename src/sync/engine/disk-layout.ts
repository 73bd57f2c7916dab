/**
 * Notices that the storage below a local folder has lost a part. The marker proves only that one disk is there, but a pool
 * or a network share can consist of several, and stays mounted when one of them drops out. Its files then look deleted.
 *
 * A change of the layout alone is never a question. It leads to a full scan, and if files are missing then, `LossGuard`
 * asks about every removal until none is missing any more. Any change may also uncover outdated copies of files, as when
 * a disk returns. The pair treats those like a restore.
 */
import type { MonotonicClock } from '../../base/index.js'
import { hasLostPart } from '../../filesystem/index.js'
import type { SyncDisk } from './ports.js'
import type { KnownLayout, PairState } from './state.js'
import { mayBeOutdatedCopy } from './step-back.js'

/** FUSE caches entries for a second by default, so a scan right after a change may still find the files of a lost disk. */
const RESCAN_AFTER_MS = 2_000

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
