/** An open file together with its location in the namespace. */
import { DpsError, type Party, type SerialQueue } from '../../base/index.js'
import type { Attributes, Caller, DirectoryId, LockedFile } from '../../metadata/index.js'
import type { OpenFile } from './open-file.js'
import type { CommitSeries } from './series.js'

/**
 * The location of an entry, as a parent directory ID and a name. Unlike a path, it does not change
 * when an ancestor folder is moved.
 */
export interface EntryPlace {
  readonly directoryId: DirectoryId
  readonly name: string
}

export interface HeldLock {
  readonly file: LockedFile
  readonly owner: string
  /** The handle through which the lock was acquired. Closing that handle releases the lock. */
  readonly handle: number
  /**
   * The caller that acquired the lock. The lock is released if that caller loses write access to
   * the file.
   */
  readonly caller: Caller | undefined
  /**
   * The party whose limit the lock counts against. `ranges` is the number of byte ranges that are
   * charged to it.
   */
  readonly party: Party
  readonly ranges: number
}

export interface NamedFile {
  readonly id: number
  readonly file: OpenFile
  /** The file's location, or undefined once the file has been removed or replaced. */
  place: EntryPlace | undefined
  path: string
  /** The path that the file had before it was removed or replaced. */
  formerPath?: string
  /** The caller that last modified the file. A commit checks this caller's permissions. */
  caller?: Caller | undefined
  /** Serializes all operations that modify this file's namespace entry. */
  readonly commits: SerialQueue
  /** Tracks which of the file's commits may replace each other. */
  readonly series: CommitSeries
  /** The locks acquired on the file through this node, by kind and owner. */
  readonly locks: Map<string, HeldLock>
  /** The nearest ancestor folder that had a quota when the file was last opened. */
  quotaFolder: DirectoryId | undefined
  /**
   * The `user.*` extended attributes of a new file. They are applied to its entry after the first
   * commit.
   */
  userAttributes?: Attributes['user'] | undefined
  /**
   * True if the file was opened with an expected version. It then has a single handle, and a commit
   * succeeds only if nobody else has changed the entry.
   */
  readonly isConditional?: boolean
  /**
   * True while all clients that have opened the file for writing keep their changes until they are
   * committed. They may have committed them through another node since.
   */
  isReplayed?: boolean
  /** The name under which the file is locked if it has never had a namespace entry. */
  lockName?: string
  /**
   * The mapping claim, which is set while a client of this node may memory-map the file. `isLost`
   * means that another machine may have held the claim in the meantime.
   */
  claim?: { handle: number; caller: Caller | undefined; isLost?: boolean } | undefined
  /**
   * What the file has lost, if anything: a lock or some writes. The file must then be reopened,
   * because its content may be inconsistent.
   */
  lost?: 'lock' | 'writes'
}

/**
 * Checks that an open file has not lost a lock or any writes.
 *
 * @throws FAILED_PRECONDITION if the file must be reopened
 */
export function checkNotLost({ lost }: NamedFile): void {
  if (lost === undefined) return
  const message =
    lost === 'lock' ? 'the lock on this file was lost' : 'some writes to this file were lost'
  throw new DpsError('FAILED_PRECONDITION', message, { hint: 'open the file again' })
}

/** Marks a file's changes so far as ready to commit. See {@link OpenFile.finish}. */
export function finish({ file, series }: NamedFile): void {
  if (file.isUnfinished) series.noteFinished()
  file.finish()
}
