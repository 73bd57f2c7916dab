/**
 * The namespace in the replicated state: a tree of directories in which files refer to contents.
 *
 * Sizes are in bytes. Times of files are nanoseconds since the epoch, as in POSIX. Times of leases are
 * milliseconds of the leader's clock.
 */
import type { NamespaceEntry, PastVersion, PutContent } from '../../wire/state/types.js'

/**
 * Names a file, symlink or directory for its whole life: through renames, new contents, and the trash. A cluster never
 * gives the same id to two of them.
 */
export type NamespaceId = number

/** Entries refer to their directory by id, so a rename changes only one key. */
export type DirectoryId = NamespaceId

/** What a file or symlink passes on to the entry that gives it a new content. */
export interface EntryIdentity {
  id: NamespaceId
  /** True if the entry may not be where it was created. Only then does the state have a record of its position. */
  hasMoved?: boolean
}

export const ROOT_DIRECTORY: DirectoryId = 0

/** The `user.*` attributes of an entry, by name. */
export type UserAttributes = ReadonlyMap<string, Uint8Array>

export type FileEntry = Extract<NamespaceEntry, { kind: 'file' }>

export type SymlinkEntry = Extract<NamespaceEntry, { kind: 'symlink' }>

/**
 * Peer id of the node that makes a change. The state machine replaces it by `device <id>` or `user <id>` if one of
 * these has asked for the change. If it is given, replaced and removed entries become past versions.
 * If it is undefined, they are dropped at once.
 */
export type Author = string | undefined

/**
 * The version that the entry must have for a change to be made, or 0 if there must be no entry. Otherwise the
 * change fails with ABORTED, or with ALREADY_EXISTS if 0 was expected. Undefined means no check.
 *
 * The version of a directory covers everything below it. Changes there only stop its removal: a directory that is
 * moved or gets other attributes must itself be unchanged since that version.
 */
export type Expected = number | undefined

export type PutFile = Extract<PutContent, { kind: 'file' }>

export interface NumberedVersion extends PastVersion {
  /** Restores and drops name a past version by this number. */
  number: number
}
