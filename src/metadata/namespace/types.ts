/**
 * Types for the namespace in the replicated state: a directory tree whose files refer to content
 * records.
 *
 * Sizes are in bytes. File timestamps are nanoseconds since the epoch, as in POSIX. Lease times are
 * milliseconds on the leader's clock.
 */
import type { NamespaceEntry, PastVersion, PutContent } from '../../wire/state/types.js'

/**
 * The permanent id of a file, symlink or directory. It is preserved when the entry is renamed,
 * modified, or restored from the trash. A cluster never reuses an id.
 */
export type NamespaceId = number

/**
 * The id of a directory. Entries refer to their parent by id, so renaming a directory changes only
 * one key.
 */
export type DirectoryId = NamespaceId

/** The identity that a file or symlink keeps when it is overwritten with new content. */
export interface EntryIdentity {
  id: NamespaceId
  /**
   * True if the entry may have moved since it was created. The state records an entry's location
   * only in that case.
   */
  hasMoved?: boolean
}

export const ROOT_DIRECTORY: DirectoryId = 0

/** The `user.*` attributes of an entry, by name. */
export type UserAttributes = ReadonlyMap<string, Uint8Array>

export type FileEntry = Extract<NamespaceEntry, { kind: 'file' }>

export type SymlinkEntry = Extract<NamespaceEntry, { kind: 'symlink' }>

/**
 * The peer id of the node that makes a change. The state machine replaces it with `device <id>` or
 * `user <id>` if a device or user requested the change. With an author, replaced and removed
 * entries become past versions. Without one, they are deleted immediately.
 */
export type Author = string | undefined

/**
 * A compare-and-swap precondition: the version that an entry must have, or 0 if the entry must not
 * exist. On a mismatch, the change fails with ABORTED, or with ALREADY_EXISTS if 0 was expected.
 * Undefined disables the check.
 *
 * A directory's version covers everything below it, but changes below it only block its removal. To
 * move a directory or change its attributes, only the directory itself must be unchanged since that
 * version.
 */
export type Expected = number | undefined

export type PutFile = Extract<PutContent, { kind: 'file' }>

export interface NumberedVersion extends PastVersion {
  /** The sequence number that identifies this past version when restoring or dropping it. */
  number: number
}
