/**
 * Defines a pair's status, which reflects its last pass. Paths are relative to the pair's folder.
 */
import { plural, toDpsError } from '../../base/index.js'
import {
  type Halt,
  needsPlanConfirmation,
  type PassProgress,
  type PassReport,
  reasonOf,
  type SyncProblem,
} from '../engine/index.js'

/** Maximum number of entries in each of a status's lists of problems and conflict copies. */
const NAMED_MAX = 1000

export interface SyncStatus {
  /**
   * Overall state of the pair. The less obvious values are:
   *
   * - `incomplete`: synced except for problems and diverged files, or changes are detected with a
   *   delay
   * - `asking`: waiting for an answer about a mass change, a restore or ignored files
   * - `stopped`: stopped by any other halt, or by an error
   */
  state: 'synced' | 'incomplete' | 'syncing' | 'offline' | 'asking' | 'stopped'
  /** Reason why the pair is not synced, or a warning. May be empty. */
  message: string
  halt?: Halt | undefined
  /** Progress of the running sync pass, if any. */
  progress?: PassProgress | undefined
  /**
   * Time at which `progress` was written, in milliseconds since the epoch. A running pass updates
   * it every second.
   */
  progressAtMs?: number | undefined
  /** Number of synced files and symlinks. */
  files: number
  /** Number of items that still differ. */
  pending: number
  /**
   * In a one-way pair, the number of files that were changed or removed on the receiving side. Sync
   * does not revert these changes.
   */
  diverged: number
  problemCount: number
  /** The first 1,000 problems. `problemCount` is the total. */
  problems: SyncProblem[]
  conflictCount: number
  /** Paths of the first 1,000 conflict copies. `conflictCount` is the total. */
  conflicts: string[]
  /**
   * Time at which a sync pass last finished with nothing left to retry, in milliseconds since the
   * epoch, or 0 if none has.
   */
  syncedAtMs: number
  /** Id of the process that wrote this status. */
  pid: number
}

export const NEW_STATUS: SyncStatus = {
  state: 'syncing',
  message: '',
  files: 0,
  pending: 0,
  diverged: 0,
  problemCount: 0,
  problems: [],
  conflictCount: 0,
  conflicts: [],
  syncedAtMs: 0,
  pid: 0,
}

/** Checks whether a pair is idle, that is, `synced` or `incomplete`. */
export function isIdle({ state }: SyncStatus): boolean {
  return state === 'synced' || state === 'incomplete'
}

/**
 * Returns the status with `synced` or `incomplete` replaced by `syncing`. Use it until a sync pass
 * has checked the pair again.
 */
export function asUnverified(status: SyncStatus): SyncStatus {
  return isIdle(status) ? { ...status, state: 'syncing' } : status
}

/**
 * Returns the status to show while a pass is running.
 * @param halt the open question, if the pair is waiting on one while other changes continue
 */
export function statusDuring(before: SyncStatus, progress: PassProgress, halt?: Halt): SyncStatus {
  const pending = progress.totalItems - progress.doneItems
  const [state, message] = halt
    ? (['asking', haltMessage(halt)] as const)
    : (['syncing', ''] as const)
  return { ...before, state, message, halt, progress, pending }
}

/** Returns the status that results from the report of a finished pass. */
export function statusAfter(before: SyncStatus, report: PassReport, nowMs: number): SyncStatus {
  const { halt, files, pending, diverged, problems, conflicts, isSettling } = report
  const ended = { ...before, halt, progress: undefined, message: halt ? haltMessage(halt) : '' }
  if (halt?.cause === 'restored') return { ...ended, state: 'asking' }
  if (halt && !needsPlanConfirmation(halt)) return { ...ended, state: 'stopped' }
  const isComplete = problems.length === 0 && pending === 0 && diverged === 0
  const state = halt ? 'asking' : isSettling ? 'syncing' : isComplete ? 'synced' : 'incomplete'
  // Some problems are permanent, such as a socket in the folder.
  const isDone = !halt && !isSettling && pending === 0 && problems.every(({ path }) => path !== '')
  return {
    ...ended,
    state,
    files,
    pending,
    diverged,
    problemCount: problems.length,
    problems: problems.slice(0, NAMED_MAX),
    conflictCount: conflicts.length,
    conflicts: conflicts.slice(0, NAMED_MAX),
    syncedAtMs: isDone ? nowMs : before.syncedAtMs,
  }
}

/**
 * Returns the status after a failed pass: `offline` for connection errors, timeouts and
 * cancellations, and `stopped` for anything else.
 */
export function statusAfterError(before: SyncStatus, error: unknown): SyncStatus {
  const { code } = toDpsError(error)
  const isOffline = ['UNAVAILABLE', 'DEADLINE_EXCEEDED', 'CANCELLED'].includes(code)
  const state = isOffline ? 'offline' : 'stopped'
  return { ...before, state, message: reasonOf(error), halt: undefined, progress: undefined }
}

/** Describes the cause of a halt for the user, as a lower-case clause without a final period. */
export function haltMessage(halt: Halt): string {
  switch (halt.cause) {
    case 'marker-missing':
      return 'the local folder is missing, or is not the one that was synced'
    case 'folder-missing':
      return 'the folder in the drive is missing, or is not the one that was synced'
    case 'other-cluster':
      return 'this is not the drive that the folder was synced with'
    case 'set-back':
      return 'the drive was rolled back to an earlier state'
    case 'long-away':
      return 'the last sync was over a year ago, and the drive cannot tell whether it was restored from a backup since then'
    case 'restored':
      return halt.part === 'folder'
        ? 'the local folder was restored from a backup, or a disk with outdated files was reconnected; the drive may have newer files'
        : 'the data directory on this computer was restored from a backup and is older than the local folder'
    case 'unignored':
      return `sync would upload ${plural(halt.entries, 'item', 'items')} that this computer has ignored until now`
    case 'mass-change': {
      const { removed, replaced, encrypted, side, hasDiskChanged } = halt
      const what = [removed > 0 && `remove ${removed}`, replaced > 0 && `replace ${replaced}`]
      const where = side === 'local' ? 'on this computer' : 'in the drive'
      const why =
        encrypted > 0 ? `; at least ${plural(encrypted, 'file looks', 'files look')} encrypted` : ''
      const disk = hasDiskChanged
        ? '; a disk may be missing, because the local file system has shrunk or changed'
        : ''
      return `sync would ${what.filter(Boolean).join(' and ')} of the files ${where}${why}${disk}`
    }
  }
}
