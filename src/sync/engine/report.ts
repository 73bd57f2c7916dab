/**
 * Types for the results of a sync pass, and for the user's answers. Paths are relative to the
 * pair's folder.
 */
import type { Side, SyncAction, SyncTree } from '../plan/index.js'

/**
 * The reason why a pair is paused until the cause is resolved or the user answers. See
 * {@link needsPlanConfirmation} for the halts that let other changes continue.
 */
export type Halt =
  | {
      /**
       * The kind of mismatch that has stopped the pair.
       *
       * - `marker-missing`: the local folder is missing, or is a different folder
       * - `folder-missing`: the remote folder is missing, or is a different folder
       * - `other-cluster`: the node belongs to a different cluster than before
       * - `set-back`: the cluster was rolled back, and has lost changes that this pair has seen
       * - `long-away`: the cluster cannot rule out a rollback, because the pair has not synced for
       *   over 400 days
       */
      cause: 'marker-missing' | 'folder-missing' | 'other-cluster' | 'set-back' | 'long-away'
    }
  | {
      /** The local folder or the pair's database was restored from a backup. */
      cause: 'restored'
      part: 'folder' | 'database'
    }
  | {
      /**
       * Sync would upload entries that this computer used to ignore, because of a change on another
       * computer, a move of an unselected folder, or the loss of this computer's settings.
       */
      cause: 'unignored'
      entries: number
      examples: string[]
      /** The patterns that used to ignore the entries. */
      patterns: string[]
      /** Patterns to add to the pair's settings to keep ignoring the entries. */
      keeping: string[]
    }
  | MassChange

/**
 * A request to confirm a large number of removals and replacements, or any removal after a disk may
 * have dropped out. Its size is bounded regardless of the number of changes.
 */
export interface MassChange {
  cause: 'mass-change'
  /** Uniquely identifies this set of changes in this pair. At most 80 characters long. */
  id: string
  /** The side that would change. */
  side: Side
  removed: number
  replaced: number
  /**
   * Number of affected files that now look encrypted, under either their old or a new name. Only
   * about 1,000 files are examined.
   */
  encrypted: number
  examples: string[]
  /**
   * At most 100 paths that together cover all changes: the files themselves or, if there are too
   * many, their folders.
   */
  places: ChangedPlace[]
  /**
   * Opaque data from which any computer's engine can recognise these changes. At most 161,000
   * base64 characters.
   */
  fingerprints: string
  /**
   * Number of files that sync has already removed or replaced on this side in the last ten minutes.
   */
  synced: number
  /**
   * Set if the local file system has shrunk or changed, which suggests that the missing files are
   * on a disk that is not mounted.
   */
  hasDiskChanged?: true
}

export interface ChangedPlace {
  /** Path of the file or folder, or '' for the pair's folder itself. */
  path: string
  isFolder: boolean
  removed: number
  replaced: number
}

/**
 * The user's answer to a halt.
 *
 * - `merge` keeps the files of both sides, and resolves only a halt with the given cause.
 * - `apply` allows the mass change with the given id, and has no effect if the set of changes is no
 *   longer the same.
 * - `accept` treats a restore like any other change.
 * - `unignore` allows uploading what the given patterns used to ignore.
 */
export type SyncAnswer = { id: string } & (
  | { choice: 'merge'; cause: Halt['cause'] }
  | { choice: 'apply'; question: string }
  | { choice: 'accept' }
  | { choice: 'unignore'; patterns: string[] }
)

/**
 * Checks whether a halt only asks the user to confirm part of a plan. In that case the rest of the
 * plan continues, and the report describes the pair as usual.
 */
export function needsPlanConfirmation({ cause }: Halt): boolean {
  return cause === 'mass-change' || cause === 'unignored'
}

/**
 * Converts a choice given to `sync resume` into an answer to the halt. `apply` becomes `merge`
 * unless the halt is about a plan or a restore.
 *
 * @param id a unique id, which must differ from those of earlier answers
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
  /**
   * Number of items that still differ, excluding items that are blocked until the user intervenes.
   */
  pending: number
  /**
   * In a one-way pair, the number of files that were changed or removed on the receiving side. Sync
   * does not revert these changes.
   */
  diverged: number
  problems: SyncProblem[]
  /** The paths of conflict copies. */
  conflicts: string[]
  /** Number of changes made by this sync pass. */
  changes: number
  /**
   * True if files were still being written or moved. The next pass finishes the work as part of the
   * same `undo` step.
   */
  isSettling: boolean
  /**
   * Time, in milliseconds, after which another sync pass is needed even if nothing changes.
   * Undefined if none is needed.
   */
  retryInMs: number | undefined
}

/** One change made by a sync pass, in the form shown to the user. */
export interface PlannedStep {
  action: SyncAction['type']
  /** The side that changes. */
  side: Side
  path: string
  /** Destination path. Set only for `move` and `conflict`. */
  to?: string
  isFolder: boolean
}

/** Describes an action for display, with its items resolved to paths. */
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
