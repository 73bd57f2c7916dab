/**
 * The namespace in the replicated state: a tree of directories in which files refer to contents.
 *
 * Sizes are in bytes. Times of files are nanoseconds since the epoch, as in POSIX. Times of leases are
 * milliseconds of the leader's clock.
 */
import type { FileId, PlacedHolder, WrittenContent } from '../contents/index.js'
import type { Refused } from '../machine/index.js'

/**
 * Names a file, symlink or directory for its whole life: through renames, new contents, and the trash. A cluster never
 * gives the same id to two of them.
 */
export type NamespaceId = number

/** Entries refer to their directory by id, so a rename changes only one key. */
export type DirectoryId = NamespaceId

/** The position of an entry. It stays the same when a directory above is moved. */
export interface EntryName {
  readonly directoryId: DirectoryId
  readonly name: string
}

/** What a file or symlink passes on to the entry that gives it a new content. */
export interface EntryIdentity {
  id: NamespaceId
  /** True if the entry may not be where it was created. Only then does the state have a record of its position. */
  hasMoved?: boolean
}

export const ROOT_DIRECTORY: DirectoryId = 0

/** The POSIX attributes that are stored, not computed. */
export interface Attributes {
  /** Only permission bits, at most 0o7777. */
  mode: number
  uid: number
  gid: number
  mtimeNs: bigint
  /** Set by `setUserAttribute` only. A file that is replaced by another one passes them on. */
  user?: UserAttributes
}

/** The `user.*` attributes of an entry, by name. */
export type UserAttributes = ReadonlyMap<string, Uint8Array>

/** The put that brought a content to its path. */
export interface Origin {
  /** Peer id of the node that made the put. */
  by: string
  /** The person, device, token, key or link that asked for it. Missing if the command had no caller. */
  actor?: string
  /** The log index of the put. It stays when the entry is renamed or gets other attributes. */
  index: number
  /** Time of the put, by the leader's clock. */
  timeMs: number
}

export interface FileEntry extends EntryIdentity {
  kind: 'file'
  fileId: FileId
  sizeBytes: number
  /** Of all bytes, if the put knew it. The record of a composed content may get it later. */
  sha256?: Uint8Array
  policy: string
  /** True if the policy is that of the folder. A file with the policy `default` has it because no folder has another. */
  isInherited?: boolean
  /** Missing if the put named no author. */
  origin?: Origin
  /** The headers, tags, checksum and lock of an object of S3, encoded. The state machine reads only the lock. */
  details?: Uint8Array
  attributes: Attributes
  ctimeNs: bigint
  /** The log index of the last change. Two entries with the same name never have the same version. */
  version: number
  /** The cluster's time at which the entry is removed. Undefined: never. */
  expiresAtMs?: number
}

export interface SymlinkEntry extends EntryIdentity {
  kind: 'symlink'
  target: string
  attributes: Attributes
  ctimeNs: bigint
  version: number
  expiresAtMs?: number
}

/** The other fields of a directory are in its own record, so that a rename doesn't change its entries. */
export interface SubdirectoryEntry {
  kind: 'directory'
  directoryId: DirectoryId
  expiresAtMs?: number
}

export type NamespaceEntry = FileEntry | SymlinkEntry | SubdirectoryEntry

export interface DirectoryRecord {
  parentId: DirectoryId
  /** Empty for the root. Invariant: the entry with this name in the parent is this directory. */
  name: string
  /** The number of entries. Invariant: equal to the number of entry keys of this directory. */
  entries: number
  attributes: Attributes
  ctimeNs: bigint
  /** The log index at which the directory itself was last changed or moved. Its entries don't count. */
  version: number
  /** The log index of the last change to it or anything below it. Readers see this as the directory's version. */
  treeVersion: number
  /**
   * True if the directory only came about through a key of S3, and so ends with its last key. A new `version`, for
   * example by a rename or new attributes, makes it an ordinary one.
   */
  isImplicit?: boolean
  /** Set if the folder, or one below it, was moved out of a longer undo window. */
  hold?: FolderHold
}

/** Times before which past versions don't expire, in milliseconds since the epoch. They only ever grow. */
export interface FolderHold {
  /** For the versions below this folder. 0: none. */
  untilMs: number
  /** At least the `untilMs` of this folder and of all folders below it. */
  latestMs: number
}

export interface FolderQuota {
  /** The largest size of all files below the folder together. The other limits follow from it: see `BUDGETS`. */
  limitBytes: number
}

/** Room for a file whose bytes one node keeps until all have arrived. */
export interface Reservation {
  readonly directoryId: DirectoryId
  readonly sizeBytes: number
}

/** A lease for the chunks of a put that isn't committed yet. */
export interface TransactionRecord {
  /** Peer id of the node that receives the bytes. */
  holder: string
  startedAtMs: number
  /** After this time the leader may close the transaction. Commits under a closed transaction are refused. */
  expiresAtMs: number
  /** The log index of its first put. For `undo`, all its puts are one change with this number. */
  change?: number
  /** The segments that it has added for files that are not committed yet. */
  held?: { policy: string; segments: readonly { fileId: FileId; isIndex: boolean }[] }
  /** Counts as an unfinished upload in this folder while the transaction is open. */
  reserved?: Reservation
}

/**
 * An entry that was replaced or removed. It keeps its reference to the content. A removed directory keeps its
 * entries, but they no longer belong to the namespace.
 */
export interface PastVersion {
  entry: NamespaceEntry
  /** The directory and name of the entry. The directory may have been moved or removed since. */
  directoryId: DirectoryId
  name: string
  /** The path when the entry ended. */
  path: string
  /** Whether another entry took its place. Otherwise it was removed. */
  isReplaced: boolean
  /** The id of the entry that took its place, if that is another one. That entry inherits its past versions. */
  heirId?: NamespaceId
  /** Whether a `restore` ended it. Going back step by step skips such versions. */
  isUndone: boolean
  /**
   * The number of the change that ended the entry. All commands of one put, or of one pass of a sync client, have
   * the log index of the first one. Every other command has its own.
   */
  change: number
  /** The log index of the command that ended the entry. */
  untilIndex: number
  /** Time at which the entry ended, by the leader's clock. */
  endedAtMs: number
  /** True if no clock was believed then. The entry may have ended later, so its window is granted a second time. */
  isDateEstimated?: boolean
  /** Peer id of the node that replaced or removed the entry. */
  endedBy: string
  /** Who asked for that, as in {@link Origin}. */
  endedActor?: string | undefined
  /** The undo window that a folder had of its own when the entry ended. Undefined: that of the cluster applies. */
  windowMs?: number
  /** It doesn't expire before this time, whatever its window: the {@link FolderHold} under which it ended. */
  heldUntilMs?: number
  /** True if the version was deleted, and stays only because sealed states need its content. It isn't listed. */
  isHistoryOnly?: boolean
  /** Only for a removed object of S3: the delete markers after that of its removal, the oldest first. Never empty. */
  laterMarkers?: readonly DeleteMarker[]
}

export interface DeleteMarker {
  /** The log index of the deletion, which is the id of the marker. */
  index: number
  timeMs: number
}

/**
 * Peer id of the node that makes a change. The state machine replaces it by `device <id>` or `user <id>` if one of
 * these has asked for the change. If it is given, replaced and removed entries become past versions.
 * If it is undefined, they are dropped at once.
 */
export type Author = string | undefined

/** The number of an earlier change, which `undo` takes back together with this command. */
export type EarlierChange = number

/** Counters for the whole namespace. */
export interface NamespaceTotals {
  nextId: NamespaceId
  /** The number of the next past version. */
  nextNumber: number
  files: number
  directories: number
  symlinks: number
  contents: number
  /** The total size of all contents, each counted once. */
  sizeBytes: number
}

/** A path relative to a directory. Without names it is the directory itself. */
export interface Place {
  directoryId: DirectoryId
  names: readonly string[]
}

/**
 * The version that the entry must have for a change to be made, or 0 if there must be no entry. Otherwise the
 * change fails with ABORTED, or with ALREADY_EXISTS if 0 was expected. Undefined means no check.
 *
 * The version of a directory covers everything below it. Changes there only stop its removal: a directory that is
 * moved or gets other attributes must itself be unchanged since that version.
 */
export type Expected = number | undefined

export interface PutFile {
  kind: 'file'
  fileId: FileId
  sizeBytes: number
  policy: string
  /**
   * Where the blocks are, in case the cluster doesn't have the content. A number is the position of its holders in
   * `placements`. With `nothing`, the item fails unless the cluster has the content. @default 0
   */
  written?: number | WrittenContent | 'nothing'
  /** Of all bytes, if it is known. */
  sha256?: Uint8Array
  /** Makes the file an object of S3. The parents that its item creates are implicit. */
  details?: Uint8Array
}

export type PutContent =
  | PutFile
  | { kind: 'symlink'; target: string }
  /** An existing directory stays. It also keeps its attributes unless `restore` is set. */
  | { kind: 'directory'; restore?: boolean }

export interface PutItem {
  place: Place
  content: PutContent
  attributes: Attributes
  expected?: Expected
  /** Creates missing parent directories. */
  parents?: boolean
  /** The parents that are created end with their last key of S3. See `DirectoryRecord`. */
  hasImplicitParents?: boolean
  /** Milliseconds after which the entry expires. A directory that exists already stays as it is. */
  ttlMs?: number
}

/**
 * Puts the items in the given order. Each item is atomic, and a failed one doesn't affect the others. The
 * holder of the transaction must already have the contents on disk.
 */
export interface PutCommand {
  type: 'put'
  /**
   * Required if there are files. If the transaction is closed, the whole command fails with FAILED_PRECONDITION.
   */
  transactionId?: number
  items: readonly PutItem[]
  /** Closes the transaction together with this command. */
  closes: boolean
  /** Opens the holder's next transaction, for this number of milliseconds. Its next write then needs only one command. */
  nextTtlMs?: number
  /**
   * Sets of holders for the whole copies of new contents. At least one of each set is
   * confirmed. @default only the holder of the transaction
   */
  placements?: readonly (readonly PlacedHolder[])[]
  /**
   * If the cluster has a content already, it stays where it is. One of the new copies is kept if fewer
   * online nodes than this have one. @default 1
   */
  copies?: number
  by?: Author
  change?: EarlierChange
  /** The results name the ids of the entries. */
  reportsIds?: boolean
}

/** The result of changing one entry. */
export interface EntryChange {
  /** The version of the entry after the change, or 0 if there is none. */
  version: number
  /** Only for a put with `reportsIds`. */
  id?: NamespaceId
  /** Set if the entry is a directory. */
  directoryId?: DirectoryId
  /** Whether an entry existed at this place before. */
  replaced: boolean
  /** True if that entry had the same content and attributes. */
  unchanged?: boolean
  /** True if that file has only got another date, policy or expiry. No past version keeps the former ones. */
  updated?: boolean
  /** The final path, relative to the place's directory. Set if the command didn't determine it exactly. */
  names?: readonly string[]
}

/** One result for each item, in the same order. */
export interface PutResult {
  items: readonly (EntryChange | Refused)[]
  /** The log index of a put under a transaction. It is also the number of the next transaction, if the put has opened one. */
  index?: number
}
