/** An open file with its place in the namespace. */
import { DpsError, type Party, type SerialQueue } from '../../base/index.js'
import type { Attributes, Caller, DirectoryId, LockedFile } from '../../metadata/index.js'
import type { OpenFile } from './open-file.js'

/** The place of an entry. It stays the same when a folder above is moved. */
export interface EntryPlace {
  readonly directoryId: DirectoryId
  readonly name: string
}

export interface HeldLock {
  readonly file: LockedFile
  readonly owner: string
  /** The handle with which it was made. It ends with this. */
  readonly handle: number
  /** Who has made it. It ends when they may no longer write the file. */
  readonly caller: Caller | undefined
  /** The party for which its ranges count, and their number. */
  readonly party: Party
  readonly ranges: number
}

export interface NamedFile {
  readonly id: number
  readonly file: OpenFile
  /** Undefined after the file was removed or replaced. */
  place: EntryPlace | undefined
  path: string
  /** The path that it had before it was removed or replaced. */
  formerPath?: string
  /** Who has changed it last. A commit checks their rights. */
  caller?: Caller | undefined
  /** Runs everything that changes the entry of this file, one after another. */
  readonly commits: SerialQueue
  /** The locks that were made through this node, by kind and owner. */
  readonly locks: Map<string, HeldLock>
  /** The nearest folder above that had a quota when the file was last opened. */
  quotaFolder: DirectoryId | undefined
  /** The `user.*` attributes of a new file. Its entry gets them after its first commit. */
  userAttributes?: Attributes['user'] | undefined
  /** True if its one handle was opened with a version. It commits only onto the version that it knows. */
  readonly isConditional?: boolean
  /** What its locks are made on if it has never had an entry. */
  lockName?: string
  /** Set while a client of this node may map it into memory. `isLost`: another machine may have had the claim since. */
  claim?: { handle: number; caller: Caller | undefined; isLost?: boolean } | undefined
  /** What was lost. Then the file must be opened again, because its content may be a mixture. */
  lost?: 'lock' | 'writes'
}

/** @throws FAILED_PRECONDITION if the file must be opened again */
export function checkWhole({ lost }: NamedFile): void {
  if (lost === undefined) return
  const message = lost === 'lock' ? 'the lock on this file is lost' : 'writes to this file are lost'
  throw new DpsError('FAILED_PRECONDITION', message, { hint: 'open the file again' })
}
