/** What the last pass of a pair has found. Paths are relative to the folder of the pair. */
import { plural, toDpsError } from '../../base/index.js'
import {
  type Halt,
  needsPlanConfirmation,
  type PassProgress,
  type PassReport,
  reasonOf,
  type SyncProblem,
} from '../engine/index.js'

/** The most problems and conflict copies that a status names. */
const NAMED_MAX = 1000

export interface SyncStatus {
  /**
   * `incomplete`: synced except for its problems and diverged files, or changes are noticed late. `asking`: waits for an answer about a mass change,
   * a restore or ignored files. `stopped`: by another halt, or by an error.
   */
  state: 'synced' | 'incomplete' | 'syncing' | 'offline' | 'asking' | 'stopped'
  /** Why it is not synced, or a warning. May be empty. */
  message: string
  halt?: Halt | undefined
  /** Only during a pass. */
  progress?: PassProgress | undefined
  /** When `progress` was written, in milliseconds since the epoch. A pass writes it each second. */
  progressAtMs?: number | undefined
  /** Number of synced files and symlinks. */
  files: number
  /** Number of items that still differ. */
  pending: number
  /** Of a one-way pair: the files that were changed or removed on the side that receives, and stay so. */
  diverged: number
  problemCount: number
  /** The first 1,000 of `problemCount`. */
  problems: SyncProblem[]
  conflictCount: number
  /** The paths of conflict copies: the first 1,000 of `conflictCount`. */
  conflicts: string[]
  /** When a pass last left nothing to try again, in milliseconds since the epoch. 0: never. */
  syncedAtMs: number
  /** The process that has written this. */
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

export function isAtRest({ state }: SyncStatus): boolean {
  return state === 'synced' || state === 'incomplete'
}

/** A pair at rest is `syncing` again, until a pass has checked it. */
export function doubted(status: SyncStatus): SyncStatus {
  return isAtRest(status) ? { ...status, state: 'syncing' } : status
}

/** @param halt what the pair asks while the rest goes on */
export function statusDuring(before: SyncStatus, progress: PassProgress, halt?: Halt): SyncStatus {
  const pending = progress.totalItems - progress.doneItems
  const [state, message] = halt
    ? (['asking', haltMessage(halt)] as const)
    : (['syncing', ''] as const)
  return { ...before, state, message, halt, progress, pending }
}

export function statusAfter(before: SyncStatus, report: PassReport, nowMs: number): SyncStatus {
  const { halt, files, pending, diverged, problems, conflicts, isSettling } = report
  const ended = { ...before, halt, progress: undefined, message: halt ? haltMessage(halt) : '' }
  if (halt?.cause === 'restored') return { ...ended, state: 'asking' }
  if (halt && !needsPlanConfirmation(halt)) return { ...ended, state: 'stopped' }
  const isComplete = problems.length === 0 && pending === 0 && diverged === 0
  const state = halt ? 'asking' : isSettling ? 'syncing' : isComplete ? 'synced' : 'incomplete'
  // Some problems are for good, for example a socket in the folder.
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

export function statusAfterError(before: SyncStatus, error: unknown): SyncStatus {
  const { code } = toDpsError(error)
  const isOffline = ['UNAVAILABLE', 'DEADLINE_EXCEEDED', 'CANCELLED'].includes(code)
  const state = isOffline ? 'offline' : 'stopped'
  return { ...before, state, message: reasonOf(error), halt: undefined, progress: undefined }
}

/** The cause of a halt as a clause for people, in lower case and without a full stop. */
export function haltMessage(halt: Halt): string {
  switch (halt.cause) {
    case 'marker-missing':
      return 'the local folder is missing, or is not the one that was synced'
    case 'folder-missing':
      return 'the folder in the drive is missing, or is not the one that was synced'
    case 'other-cluster':
      return 'this is another drive than the one that was synced'
    case 'set-back':
      return 'the drive was set back to an earlier state'
    case 'long-away':
      return 'the last sync was over a year ago, and the drive cannot tell whether it was restored from a backup since then'
    case 'restored':
      return halt.part === 'folder'
        ? 'the local folder was restored from a backup, or an outdated disk has returned, and the drive may have newer files'
        : 'the data directory of this computer was restored from a backup, and is older than the local folder'
    case 'unignored':
      return `sync would upload ${plural(halt.entries, 'entry', 'entries')} that this computer has ignored until now`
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
