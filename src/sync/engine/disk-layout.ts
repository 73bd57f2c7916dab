/**
 * Detects that the storage under a local folder has lost a disk. The marker only proves that one
 * disk is present, but a pool or a network share can span several disks and stays mounted when one
 * of them drops out. The files on that disk then appear to be deleted.
 *
 * A layout change alone never prompts the user. It triggers a full scan, and if files are then
 * missing, `LossGuard` requires confirmation for every removal until no file is missing any more.
 * Any layout change may also expose outdated copies of files, for example when a disk comes back.
 * The pair treats those like a restore from a backup.
 */
import type { MonotonicClock } from '../../base/index.js'
import { mayHaveLostDisk } from '../../fs-layout/index.js'
import type { SyncDisk } from './ports.js'
import { mayBeOutdatedCopy } from './restore-detection.js'
import type { KnownLayout, PairState } from './state.js'

/**
 * Delay, in milliseconds, before the second scan after the disk layout has changed. FUSE caches
 * entries for one second by default, so an immediate scan may still find the files of a lost disk.
 */
const RESCAN_AFTER_MS = 2_000

/**
 * Tracks the storage layout of a pair's local folder, and records in the pair's state when a disk
 * may have been lost or has come back.
 */
export class LayoutWatch {
  readonly #state: PairState
  readonly #disk: Pick<SyncDisk, 'layout'>
  readonly #clock: MonotonicClock
  /** Monotonic time at which the second full scan after a layout change is due. */
  #rescanAtMs: number | undefined

  constructor(state: PairState, disk: Pick<SyncDisk, 'layout'>, clock: MonotonicClock) {
    this.#state = state
    this.#disk = disk
    this.#clock = clock
  }

  /**
   * Reads the layout and records any change. Call it before a pass and after each scan.
   * @returns whether all folders must be rescanned
   */
  needsFullScan(): boolean {
    const { facts, tree } = this.#state
    const now = this.#disk.layout()
    const before: KnownLayout = facts.layout ?? now
    const hasLost = mayHaveLostDisk(before, now, before.fluctuates)
    // The order of the branches decides which copy of a file is visible.
    const hasChanged =
      hasLost ||
      mayHaveLostDisk(now, before, before.fluctuates) ||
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

  /**
   * Clears the `isNew` flag if no file is outdated, and the `isSuspect` flag if no file is missing.
   * Call it after a scan that left no folder pending.
   */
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

  /**
   * Returns the milliseconds until a scan can reveal the effect of the last layout change, or
   * undefined if no rescan is needed.
   */
  rescanInMs(): number | undefined {
    if (this.#rescanAtMs === undefined) return undefined
    return Math.max(0, this.#rescanAtMs - this.#clock.monotonicMs())
  }
}
