/**
 * Parameters and results of the namespace. Sizes are in bytes, file times in nanoseconds since
 * the epoch.
 */
import type { CID } from 'multiformats/cid'
import type { DpsError } from '../../base/index.js'
import type { Notice, PublishOptions, PublishProgress } from '../../ingest/index.js'
import type { Attributes, EpochPosition, ScopeOptions } from '../../metadata/index.js'
import type { CallOptions, ContentHandle } from '../../read/index.js'

export type PathKind = 'file' | 'directory' | 'symlink'

/** One entry of the namespace. */
export interface PathInfo {
  /** Path from the root, without a slash at the end. */
  path: string
  /** Last part of the path; empty for the root. */
  name: string
  kind: PathKind
  /** Stays the same through renames and new contents. */
  id: number
  attributes: Attributes
  /** The change time, as in stat(2). */
  ctimeNs: bigint
  /** Grows with every change of the entry, or below a directory. A mutation can require a certain version. */
  version: number
  /** Size of a file. 0 for a directory, unless its size was asked for. */
  sizeBytes: number
  /** True if a directory holds more than `sizeBytes`, because a limit ended the count. */
  sizeIsPartial?: boolean
  /** Only for a file. */
  cid?: CID
  /** The SHA-256 of the whole file (32 bytes), if it is known. */
  sha256?: Uint8Array
  /** The SHA-1 of the whole file (20 bytes), if it is known. */
  sha1?: Uint8Array
  /** Only in listings of a sealed state: the path that the entry has now, unless it was removed. */
  currentPath?: string
  /** Target of a symlink. */
  target?: string
  /** Number of entries of a directory. */
  entries?: number
  /** When the entry will be removed. Undefined: never. */
  expiresAtMs?: number
  /** Only for objects of S3: their metadata, tags, checksum and lock. An encoded `ObjectDetails`. */
  details?: Uint8Array
  /** Where a file is. Undefined unless it was asked for. */
  copies?: FileHolders
}

export interface FileHolders {
  /** Peer ids of the nodes that have the content. */
  holders: string[]
  /** Peer ids of the nodes that are still fetching it, or a part of it. */
  pendingHolders: string[]
  /** Set for a cold file: the name of the vault that has it. */
  vault?: string
}

/** The author of a file's content, as far as it is known. */
export interface PutAuthor {
  /** Peer id of the node, `device <id>` or `user <id>`. */
  putBy?: string
  /** The person, device, token, key or link. */
  putActor?: string
}

export interface PathStat extends PathInfo, FileHolders, PutAuthor {
  /** The policy of the file, or the one that new files in the folder get. */
  policy: string
  /** The path to which the policy was applied: the file itself, or a folder. Undefined if there is none. */
  policyFrom?: string
  /** Set for a file of a sealed state whose content was purged or deleted: says why it can't be read. */
  notKept?: string
}

export interface ReadPathOptions extends CallOptions {
  /** Reads this node's own replica, which may be behind. @default false */
  stale?: boolean
  /** The height of a block: reads the state that this block has sealed. @default 0: the current state */
  at?: number
}

export interface ListPathOptions extends ReadPathOptions, ScopeOptions {
  /** The id that the entry at the path must have during the whole listing. ABORTED otherwise. */
  id?: number
  /** Only entries after this name. */
  after?: string
  /** The largest number of entries, of all pages together. @default no limit */
  limit?: number
  /** Only entries with a higher version. */
  changedSince?: number
  /** Adds up the files below each directory. In a sealed state, only within limits. */
  folderSizes?: boolean
  /** In the top folder, also lists the buckets that S3 clients have made, with their sizes and paths like `s3://photos`. */
  buckets?: boolean
  /** Adds the nodes that have each file. */
  copies?: boolean
}

/** The version that a mutation requires; 0: the path must not exist. */
export interface ExpectedVersion {
  version?: number
}

export interface RepeatedPut {
  /** Set for a further attempt: where the cluster was before the first one. Entries that have changed since are not replaced. */
  since?: LogPosition | undefined
}

export interface PutOptions
  extends Pick<PublishOptions, 'chunkSizeBytes' | 'chunker' | 'forceRead' | 'total'>,
    ExpectedVersion {
  /** Name of a policy. Without one, or with `default`, the file gets the policy of its folder. */
  policy?: string
  /** Name of the new entry when the path is a directory. @default the source's name */
  name?: string
  /** Attributes that replace those of the source. */
  attributes?: Partial<Attributes>
  /** Milliseconds after which the new entry expires. A folder that exists already stays as it is. */
  ttlMs?: number
}

/** The share link through which a guest uploads, and its limit. */
export interface LinkLimit {
  id: string
  /** 0: no limit. */
  limitBytes: number
}

export interface PutFileOptions extends PutOptions {
  /** True if the path is that of the file itself, even if it ends with a slash or names a folder. */
  exactly?: boolean
  /** True if the caller has just read the cluster's state, so that the copy of this node is new enough. */
  hasRead?: boolean
  /** Creates missing folders of the path. Needs `exactly`. */
  parents?: boolean
  /** Returns the {@link PathInfo.details} of the file. Called after the last byte was read. */
  details?: () => Uint8Array
  /** Returns the sha2-256 of all bytes, if the source computes it anyway. Called after the last byte was read. */
  sha256?: (() => Uint8Array) | undefined
  /** Returns the SHA-1 of all bytes, which the entry then keeps. Called after the last byte was read. */
  sha1?: (() => Uint8Array) | undefined
  /** The link through which a guest sends the file. */
  link?: LinkLimit
  /** True for a later part of a larger file. Like that file's later extents, it may go to any nodes, and not to this one. */
  isContinuation?: boolean
  /** Called with the number of bytes that were just read. */
  onRead?: (sizeBytes: number) => void
}

export type PutEvent = PublishProgress | PutAdded | PutSummary | Notice

/** One entry, reported when the whole cluster can see it. */
export interface PutAdded {
  type: 'added'
  /** Current path. It differs from the requested one when a folder was renamed during the put. */
  path: string
  kind: PathKind
  /** CID of a file, else empty. */
  cid: string
  sizeBytes: number
  /** Number of the file's chunks. */
  chunks: number
  /** Number of the file's bytes that were not stored before. */
  newBytes: number
  version: number
  replaced: boolean
  /** True if the entry had this content and these attributes already. */
  unchanged?: boolean
  /** True if the file has only got another date, policy or expiry. That can't be undone. */
  updated?: boolean
}

export interface PutSummary {
  type: 'summary'
  /** Path of the new file or folder. */
  path: string
  /** The number of this change, by which it can be undone. */
  change: number
  files: number
  directories: number
  symlinks: number
  sizeBytes: number
  newBytes: number
  /** Number of entries that could not be put. Each one was reported by a notice. */
  failed: number
  /** Number of nodes that must fail before a file can't be read: its copies, or its spare slices plus 1. If it differs between files, the smallest number. */
  copies: number
  /** The same number, once all holders have their parts. */
  copiesWanted: number
  /** The erasure code of the files, like `4+2`. Small files have whole copies at first. */
  erasureCode?: string
  /** Number of nodes in the cluster. */
  members: number
}

/**
 * An entry that was replaced or removed. It can be restored at least until `keptUntilMs`, unless the trash is
 * emptied.
 */
export interface PastEntry extends PutAuthor {
  /** Identifies the past version, for example to restore it. */
  number: number
  /** The id of the entry, as in {@link PathInfo.id}. */
  id: number
  /** The path that its file has now, or had last. */
  path: string
  /** Where this version was, if its file has been moved since. */
  formerPath?: string
  kind: PathKind
  /** 0 for folders. */
  sizeBytes: number
  cid?: CID
  mtimeNs?: bigint
  /** Whether another entry took its place. Otherwise it was removed. */
  isReplaced: boolean
  /** The number of the change that ended it. */
  change: number
  endedAtMs: number
  /** Peer id of the node that replaced or removed it. */
  endedBy: string
  /** The person, device, token, key or link that replaced or removed it. */
  endedActor?: string
  keptUntilMs: number
  /** The latest time until which the history may keep its content longer. 0 if it doesn't. */
  historyUntilMs: number
}

/** The result of undoing the change of one entry. */
export interface UndoneEntry {
  path: string
  /** The kind of change that was undone. */
  change: 'replaced' | 'removed' | 'added' | 'moved'
  /** The time of the change. */
  changedAtMs: number
  /** The path to which the change moved the entry. */
  movedTo?: string
  /** Set if it was not undone. */
  error?: DpsError
}

/** A handle on the content that the path had when it was opened. */
export type OpenPath = ContentHandle & { info: PathInfo & { cid: CID } }

/** A point in the past of a cluster. */
export interface LogPosition extends EpochPosition {
  clusterId: string
}

/** Sent with each change of a sync pass. */
export interface SyncPass {
  /** Names the pass. A caller's changes with the same name are one change for `undo`. Empty: only those of one call. */
  pass: string
  /** The latest position that the client has seen. ABORTED unless it is in the past of the cluster. */
  seen?: LogPosition | undefined
}

/** `protos/dps/api/v1/sync.proto` describes the fields. */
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

/** An entry as a change has left it. A removed one has the version 0. */
export interface SyncOutcome {
  id: number
  version: number
  cid?: CID
}

export interface AppliedChanges {
  /** In the order of the changes. */
  outcomes: (SyncOutcome | DpsError)[]
  /** Includes these changes. */
  position: LogPosition
  /** The number by which the pass can be undone. 0 while it has none. */
  change: number
}

/** Names one version of a file. A read fails with ABORTED if the path has another id or version by now. */
export interface FileVersion {
  path: string
  id: number
  version: number
}
