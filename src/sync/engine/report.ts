/** What the engine tells about a pass, and what a user can answer. Paths are relative to the folder of the pair. */
import type { Side, SyncAction, SyncTree } from '../plan/index.js'

/** Why a pair waits until the cause is gone or the user has answered. See {@link needsPlanConfirmation} for what goes on. */
export type Halt =
  | {
      /**
       * - `marker-missing`: the local folder is gone, or is another one
       * - `folder-missing`: the same in the cluster
       * - `set-back`: the cluster has lost changes that this pair has seen
       * - `long-away`: the cluster can't tell whether it has, because the pair was not synced for over 400 days
       */
      cause: 'marker-missing' | 'folder-missing' | 'other-cluster' | 'set-back' | 'long-away'
    }
  | {
      /** The local folder, or the database of the pair, comes from a backup. */
      cause: 'restored'
      part: 'folder' | 'database'
    }
  | {
      /** After a change from elsewhere or a loss of the settings, sync would upload entries that this computer has ignored. */
      cause: 'unignored'
      entries: number
      examples: string[]
      /** The patterns that have ignored them. */
      patterns: string[]
      /** With these patterns in its settings, the pair goes on ignoring them. */
      keeping: string[]
    }
  | MassChange

/** The question about very many removals and replacements, or about any removal after a disk may have dropped out. Its size is bounded, however many they are. */
export interface MassChange {
  cause: 'mass-change'
  /** Names exactly these changes of this pair, in at most 80 characters. */
  id: string
  /** The side that would change. */
  side: Side
  removed: number
  replaced: number
  /** How many of them look encrypted now, in their places or under new names. Only about 1,000 are examined. */
  encrypted: number
  examples: string[]
  /** At most 100, which have all changes: the files, or else their folders. */
  places: ChangedPlace[]
  /** By these, each computer recognises the changes. At most 161,000 characters of base64 that only the engine reads. */
  fingerprints: string
  /** The files that sync has already removed or replaced on this side, in the last ten minutes. */
  synced: number
  /** Set if the local file system has shrunk or changed, so that the missing files may be on a disk that is not mounted. */
  hasDiskChanged?: true
}

export interface ChangedPlace {
  /** '' for the folder of the pair. */
  path: string
  isFolder: boolean
  removed: number
  replaced: number
}

/**
 * `merge` keeps the files of both sides, and ends only a halt with this cause. `apply` allows the mass change with this id,
 * and nothing if that has changed since. `accept` takes a restore for a change like others. `unignore` allows the upload of what these
 * patterns have ignored.
 */
export type SyncAnswer = { id: string } & (
  | { choice: 'merge'; cause: Halt['cause'] }
  | { choice: 'apply'; question: string }
  | { choice: 'accept' }
  | { choice: 'unignore'; patterns: string[] }
)

/** Whether the halt asks the user to confirm a part of a plan. The rest of the plan goes on, and the report describes the pair. */
export function needsPlanConfirmation({ cause }: Halt): boolean {
  return cause === 'mass-change' || cause === 'unignored'
}

/**
 * The answer that `sync resume` gives. `apply` becomes `merge` unless the halt is about a plan or a restore.
 *
 * @param id must differ from those of earlier answers
 */
export function answerTo(halt: Halt, choice: 'merge' | 'apply', id: string): SyncAnswer {
  if (choice === 'apply' && halt.cause === 'restored') return { id, choice: 'accept' }
  if (choice === 'apply' && halt.cause === 'mass-change') return { id, choice, question: halt.id }
  if (choice === 'apply' && halt.cause === 'unignored')
    return { id, choice: 'unignore', patterns: halt.patterns }
  return { id, choice: 'merge', cause: halt.cause }
}

export interface SyncProblem {
  path: string
  reason: string
}

export interface PassProgress {
  doneItems: number
  totalItems: number
  doneBytes: number
  totalBytes: number
}

export interface PassReport {
  halt: Halt | undefined
  /** Number of files and symlinks that have been synced. */
  files: number
  /** Number of items that still differ, and are not among the obstacles. */
  pending: number
  /** Of a one-way pair: the number of files that were changed or removed on the side that receives, and stay so. */
  diverged: number
  problems: SyncProblem[]
  /** The paths of conflict copies. */
  conflicts: string[]
  /** Number of changes that this pass has made. */
  changes: number
  /** True if files were still being written or moved. The next pass finishes the work, and belongs to the same `undo`. */
  isSettling: boolean
  /** Milliseconds until another pass is needed even if nothing changes. */
  retryInMs: number | undefined
}

/** One change of a pass, as it is shown to the user. */
export interface PlannedStep {
  action: SyncAction['type']
  /** The side that changes. */
  side: Side
  path: string
  /** Only for `move` and `conflict`. */
  to?: string
  isFolder: boolean
}

export function stepOf(tree: SyncTree, action: SyncAction): PlannedStep {
  const { type, item, side } = action
  const { parent, name } = (item[side] ?? item.local ?? item.remote)!
  const step = {
    action: type,
    side,
    path: tree.pathAt(parent, name, side),
    isFolder: !!item.folder,
  }
  return 'to' in action
    ? { ...step, to: tree.pathAt(action.to.parent, action.to.name, side) }
    : step
}
