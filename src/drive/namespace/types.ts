/**
 * Parameter and result types of the namespace. Sizes are in bytes, and file timestamps are in
 * nanoseconds since the epoch.
 */
import type { CID } from 'multiformats/cid'
import type { DpsError } from '../../base/index.js'
import type { Notice, PublishOptions, PublishProgress } from '../../ingest/index.js'
import type {
  Attributes,
  CallerOptions,
  Detour,
  EpochPosition,
  PosixAttributes,
  ScopeOptions,
} from '../../metadata/index.js'
import type { CallOptions, ContentHandle } from '../../read/index.js'

export type PathKind = 'file' | 'directory' | 'symlink'

/** Describes one file, directory or symbolic link in the namespace. */
export interface PathInfo {
  /** Absolute path, without a trailing slash. */
  path: string
  /** Last component of the path, or an empty string for the root. */
  name: string
  kind: PathKind
  /**
   * Stable entry ID, which does not change when the entry is renamed or its content is modified.
   */
  id: number
  attributes: Attributes
  /** Time of the last status change, as in stat(2). */
  ctimeNs: bigint
  /**
   * Version number, which increases whenever the entry, or anything under a directory, changes. A
   * write can be made conditional on it.
   */
  version: number
  /** Size of a file in bytes. For a directory it is 0, unless folder sizes were requested. */
  sizeBytes: number
  /**
   * True if `sizeBytes` is only a lower bound for a directory's size, because counting stopped at a
   * limit.
   */
  sizeIsPartial?: boolean
  /** CID of the file's content. Set only for files. */
  cid?: CID
  /** The SHA-256 of the whole file (32 bytes), if it is known. */
  sha256?: Uint8Array
  /** The SHA-1 of the whole file (20 bytes), if it is known. */
  sha1?: Uint8Array
  /**
   * The entry's current path, unless it has been removed. Set only in listings of a sealed state.
   */
  currentPath?: string
  /** True if a file's storage policy, or the one that a folder passes on, is public. */
  hasPublicPolicy?: boolean
  /** Target of a symbolic link. */
  target?: string
  /** Number of entries in a directory. */
  entries?: number
  /**
   * Time at which the entry expires, in milliseconds since the epoch, or undefined if it never
   * expires.
   */
  expiresAtMs?: number
  /**
   * An encoded `ObjectDetails` with the metadata, tags, checksum and lock of an S3 object. Set only
   * for S3 objects.
   */
  details?: Uint8Array
  /** The nodes that store the file. Set only if requested with the `copies` option. */
  copies?: FileHolders
}

export interface FileHolders {
  /** Peer IDs of the nodes that store the file. */
  holders: string[]
  /** Peer IDs of the nodes that are still fetching all or part of the file. */
  pendingHolders: string[]
  /** Name of the vault that stores the file. Set only for a file in cold storage. */
  vault?: string
}

/** Identifies who wrote a file's content, if that was recorded. */
export interface PutAuthor {
  /** The author of the write: a node's peer ID, `device <id>` or `user <id>`. */
  putBy?: string
  /** The user, device, token, access key or link that made the write. */
  putActor?: string
}

export interface PathStat extends PathInfo, FileHolders, PutAuthor {
  /** The storage policy of the file. For a folder, the policy that its new files inherit. */
  policy: string
  /**
   * Path on which the policy was set, which is either the file itself or a folder. Undefined if no
   * policy was set.
   */
  policyFrom?: string
  /**
   * Explains why the file cannot be read. Set for a file in a sealed state whose data has been
   * purged or deleted.
   */
  notKept?: string
  /** Whether files that are replaced in a folder are kept. Set only for current folders. */
  keepsVersions?: boolean
}

export interface ReadPathOptions extends CallOptions {
  /**
   * Reads from the local replica, which may be out of date.
   *
   * @default false
   */
  stale?: boolean
  /**
   * Reads the state that was sealed in the history block at this height.
   *
   * @default 0 (the current state)
   */
  at?: number
}

export interface ListPathOptions extends ReadPathOptions, ScopeOptions {
  /**
   * Expected ID of the listed entry. The listing fails with ABORTED if the entry has a different ID
   * at any point.
   */
  id?: number
  /** Lists only entries whose names sort after this one. */
  after?: string
  /**
   * Maximum total number of entries across all pages.
   *
   * @default no limit
   */
  limit?: number
  /** Lists only entries whose version is greater than this. */
  changedSince?: number
  /**
   * Computes the total size of the files under each directory. In a sealed state the computation is
   * limited, so sizes may be partial.
   */
  folderSizes?: boolean
  /**
   * When listing the root, also includes the buckets created by S3 clients, with their sizes and
   * with paths such as `s3://photos`.
   */
  buckets?: boolean
  /** Includes the nodes that store each file. */
  copies?: boolean
}

/**
 * Precondition for a write: the expected version of the entry. Version 0 means that the path must
 * not exist.
 */
export interface ExpectedVersion {
  version?: number
}

export interface RepeatedPut {
  /**
   * The cluster's log position before the first attempt. Set it on a retry, so that entries that
   * have changed since then are not replaced.
   */
  since?: LogPosition | undefined
}

export interface PutOptions
  extends Pick<PublishOptions, 'chunkSizeBytes' | 'chunker' | 'forceRead' | 'total'>,
    ExpectedVersion {
  /**
   * Name of the storage policy. If it is omitted or `default`, the file inherits the policy of its
   * folder. It keeps the own policy of a file that it replaces if that is stronger, or if the
   * folder is public.
   */
  policy?: string
  /**
   * Name of the new entry if the destination path is a directory.
   *
   * @default the source's name
   */
  name?: string
  /** Attributes that override those of the source. */
  attributes?: Partial<Attributes>
  /** Time to live of the new entry, in milliseconds. An existing folder is left unchanged. */
  ttlMs?: number
}

/** The share link through which a guest is uploading, with its size limit. */
export interface LinkLimit {
  id: string
  /** The link's upload limit in bytes; 0 means no limit. */
  limitBytes: number
}

/** Another destination for a file whose bytes have been received. See `PutFileOptions.divert`. */
export interface Diversion extends CallerOptions {
  /** The exact path of the file. */
  path: string
  /** Replaces the options of the put that describe the entry. */
  options: PutOptions
}

export interface PutFileOptions extends PutOptions {
  /**
   * Treats the path as the exact path of the file, even if it ends with a slash or refers to a
   * folder.
   */
  exactly?: boolean
  /**
   * Whether to skip the linearizable read. Set it if the caller has just made one, so that the
   * local replica is recent enough.
   */
  hasRead?: boolean
  /** Creates any missing parent folders. Requires `exactly`. */
  parents?: boolean
  /** Returns the file's {@link PathInfo.details}. Called after the last byte has been read. */
  details?: () => Uint8Array
  /**
   * Returns the SHA-256 of the whole file, for a source that computes it anyway. Called after the
   * last byte has been read.
   */
  sha256?: (() => Uint8Array) | undefined
  /**
   * Returns the SHA-1 of the whole file, to be stored in its entry. Called after the last byte has
   * been read.
   */
  sha1?: (() => Uint8Array) | undefined
  /**
   * Called between the last byte and the commit. If it returns another destination, the file is
   * committed there instead.
   */
  divert?: (cid: CID) => Promise<Diversion | undefined>
  /** The share link through which a guest is uploading the file. */
  link?: LinkLimit
  /**
   * True if the data is a later part of a larger file. Like the later extents of any file, it may
   * be placed on any nodes, which need not include this one.
   */
  isContinuation?: boolean
  /** Progress callback, called with the number of bytes just read. */
  onRead?: (sizeBytes: number) => void
}

export type PutEvent = PublishProgress | PutAdded | PutSummary | Notice

/** Event for one entry of a put, emitted once the entry is visible to the whole cluster. */
export interface PutAdded {
  type: 'added'
  /**
   * The entry's current path. It differs from the requested path if a parent folder was renamed
   * during the put.
   */
  path: string
  kind: PathKind
  /** CID of the file, or an empty string for a directory or symbolic link. */
  cid: string
  sizeBytes: number
  /** Number of chunks in the file. */
  chunks: number
  /** Number of the file's bytes that were not already stored. */
  newBytes: number
  version: number
  replaced: boolean
  /** True if the entry already had this content and these attributes. */
  unchanged?: boolean
  /**
   * True if only the file's modification time, policy or expiry changed. These updates cannot be
   * undone.
   */
  updated?: boolean
  /** See `Committed.keptPolicy`. */
  keptPolicy?: boolean
}

export interface PutSummary {
  type: 'summary'
  /** Path of the new file or folder. */
  path: string
  /** The change number, for use with `undo`. */
  change: number
  files: number
  directories: number
  symlinks: number
  sizeBytes: number
  newBytes: number
  /** Number of entries that could not be stored. Each of them was reported in a notice. */
  failed: number
  /**
   * Number of nodes that would have to fail to make a file unreadable: its number of copies, or its
   * number of redundant slices plus 1. For several files, this is the lowest value among them.
   */
  copies: number
  /** The value that `copies` will reach once all holders have received their data. */
  copiesWanted: number
  /**
   * The erasure code used for the files, such as `4+2`. Small files are initially stored as whole
   * copies.
   */
  erasureCode?: string
  /** Number of nodes in the cluster. */
  members: number
}

/**
 * An entry that was replaced or removed. It can be restored until at least `keptUntilMs`, unless
 * the trash is emptied.
 */
export interface PastEntry extends PutAuthor {
  /** Number that identifies this past version, for example when restoring it. */
  number: number
  /** The ID of the entry, as in {@link PathInfo.id}. */
  id: number
  /** The current path of the version's file, or its last path if the file was removed. */
  path: string
  /** The path at which this version was stored, if the file has been moved since. */
  formerPath?: string
  kind: PathKind
  /** Size of the file in bytes, or 0 for a folder or symbolic link. */
  sizeBytes: number
  cid?: CID
  mtimeNs?: bigint
  /** True if the entry was replaced by another one, false if it was removed. */
  isReplaced: boolean
  /** Number of the change that replaced or removed the entry. */
  change: number
  endedAtMs: number
  /** Peer ID of the node that replaced or removed the entry. */
  endedBy: string
  /** The user, device, token, access key or link that replaced or removed the entry. */
  endedActor?: string
  keptUntilMs: number
  /**
   * Latest time until which the history may retain the data beyond `keptUntilMs`, or 0 if the
   * history does not retain it.
   */
  historyUntilMs: number
}

/** The result of undoing the change to one entry. */
export interface UndoneEntry {
  path: string
  /** The kind of change that was undone. */
  change: 'replaced' | 'removed' | 'added' | 'moved'
  /** Time of the original change, in milliseconds since the epoch. */
  changedAtMs: number
  /** The path to which the original change had moved the entry. */
  movedTo?: string
  /** Set if a shared namesake of the entry's folder was avoided. */
  detour?: Detour
  /** The reason why the change could not be undone. Unset on success. */
  error?: DpsError
}

/** A read handle on a file. It keeps reading the version that was current when it was opened. */
export type OpenPath = ContentHandle & { info: PathInfo & { cid: CID } }

/** A position in the log of a specific cluster. */
export interface LogPosition extends EpochPosition {
  clusterId: string
}

/** Identifies the sync pass that a request belongs to. It is sent with every change. */
export interface SyncPass {
  /**
   * Name of the sync pass. All changes that a caller makes under the same name form one change for
   * `undo`. If the name is empty, each call is a separate change.
   */
  pass: string
  /**
   * The latest log position that the client has seen. The call fails with ABORTED if this position
   * is not part of the cluster's history.
   */
  seen?: LogPosition | undefined
}

/**
 * One change requested by a sync client. The fields are documented in
 * `protos/dps/api/v1/sync.proto`.
 */
export interface SyncChange {
  kind: 'mkdir' | 'file' | 'symlink' | 'attributes' | 'move' | 'remove'
  path: string
  parentId: number
  id?: number | undefined
  version: number
  data?: Uint8Array
  target?: string
  mode?: number | undefined
  mtimeNs?: bigint | undefined
  to?: string
  toParentId?: number
}

/** The state of an entry after a change was applied. A removed entry has version 0. */
export interface SyncOutcome {
  id: number
  version: number
  cid?: CID
}

/** One entry of an uploaded folder. See `PutEntry` in `protos/dps/api/v1/sync.proto`. */
export interface BatchEntry {
  kind: 'file' | 'directory' | 'symlink'
  path: string
  attributes: PosixAttributes
  version?: number | undefined
  ttlMs?: number | undefined
  data: Uint8Array
  cid?: string | undefined
  target: string
  restores: boolean
}

/** The options that all entries of a batch share. */
export interface BatchOptions
  extends Pick<PutOptions, 'policy' | 'chunkSizeBytes' | 'chunker'>,
    RepeatedPut {
  /** Whether the caller may read the files that it replaces. */
  mayRead: boolean
}

export type BatchOutcome = { added: PutAdded } | { needsData: true }

/** How many copies of a put's files exist, and how many should. */
export type Redundancy = Pick<PutSummary, 'copies' | 'copiesWanted' | 'erasureCode' | 'members'>

export interface AppliedChanges<Outcome = SyncOutcome> {
  /** The result or error of each change, in request order. */
  outcomes: (Outcome | DpsError)[]
  /** A log position that includes these changes. */
  position: LogPosition
  /**
   * The change number with which the sync pass can be undone, or 0 if none has been assigned yet.
   */
  change: number
}

/**
 * Identifies one version of a file. A read fails with ABORTED if the path now has a different ID or
 * version.
 */
export interface FileVersion {
  path: string
  id: number
  version: number
}
