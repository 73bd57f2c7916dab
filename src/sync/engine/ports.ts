/**
 * Interfaces through which the engine accesses the outside world. The simulator replaces all of
 * them.
 */
import type { AbortOptions, DpsError } from '../../base/index.js'
import type { DiskLayout } from '../../fs-layout/index.js'
import type { InodeNumber } from '../plan/index.js'
import type { ChangedPlace } from './report.js'

export type { DiskLayout }

/** The result of lstat(2). Times are in milliseconds since the epoch, and may be fractional. */
export interface DiskStat {
  kind: 'file' | 'symlink' | 'folder' | 'other'
  device: number
  inode: InodeNumber
  /** Size of a regular file in bytes, or 0 for any other kind of entry. */
  sizeBytes: number
  /** Permission bits. */
  mode: number
  mtimeMs: number
  ctimeMs: number
  /** Creation time, or 0 if the file system does not record it. */
  birthtimeMs: number
}

export interface DiskFile {
  stat(): DiskStat
  /** Reads `length` bytes at `offset`. Returns fewer bytes only at the end of the file. */
  read(offset: number, length: number): Promise<Uint8Array>
  /**
   * Makes the file's content and attributes durable, regardless of which program wrote them. Does
   * nothing if the system does not support this.
   */
  flush(): Promise<void>
  close(): void
}

export type Pieces = AsyncIterable<Uint8Array> | Iterable<Uint8Array>

export interface WriteOptions {
  mode: number
  mtimeMs: number
  /**
   * Number of bytes to keep from an existing file. If set, the file keeps its mode, and the new
   * data is appended after these bytes.
   */
  keptBytes?: number | undefined
}

/** Local data that a download can reuse. */
export interface DownloadSources {
  /** The local version that the download replaces. */
  old: DiskFile | undefined
  /**
   * The partial file left by an earlier download. It may be corrupt or belong to another version.
   */
  part: DiskFile | undefined
  /**
   * Receives the leading chunks of `part`, in order, for as long as they match the digests of the
   * remote file's chunks.
   */
  onKept(bytes: Uint8Array): void
}

/**
 * Access to a pair's local folder. Paths are relative to that folder and use `/` as the separator.
 * No method follows a symlink in the last path component. Errors carry the system's error `code`.
 *
 * Most methods are synchronous, to minimise the time between checking a file and changing it.
 */
export interface SyncDisk {
  /** Returns the status of an entry, or undefined if it does not exist. */
  stat(path: string): DiskStat | undefined
  names(path: string): string[]
  readLink(path: string): string
  open(path: string): DiskFile
  /**
   * Creates a file and makes its content and attributes durable, but not its directory entry. If
   * `pieces` throws, the data received so far is kept.
   *
   * @throws ABORTED if another program appears to have modified the file during the write
   */
  write(path: string, pieces: Pieces, options: WriteOptions): Promise<void>
  setAttributes(path: string, attributes: { mode?: number; mtimeMs?: number }): void
  /**
   * Gives a new file or symlink the owner, group, extended attributes and ACL of the entry that it
   * replaces, and then sets its mode. This method is absent if the disk has no concept of owners.
   *
   * @param mode undefined unless both entries are regular files
   */
  copyAccess?(from: string, to: string, mode: number | undefined): void
  /**
   * Gives a new entry the owner and group of its destination folder, if this process runs as root.
   */
  copyOwner?(folder: string, to: string): void
  mkdir(path: string, mode: number): void
  symlink(target: string, path: string): void
  link(from: string, to: string): void
  /**
   * Renames an entry. Between the disks of a pool, the entry is copied and deleted, which changes
   * its inode numbers.
   * @throws ABORTED if either path changes during the operation
   */
  rename(from: string, to: string): void
  unlink(path: string): void
  rmdir(path: string): void
  /** Makes a folder's directory entries durable. */
  syncFolder(path: string): Promise<void>
  freeBytes(): number
  layout(): DiskLayout
  /**
   * Finds the files that programs have open for writing, if the operating system reports them. This
   * takes several milliseconds.
   *
   * @returns a predicate that checks whether the file at a path is open for writing
   */
  openFiles(): (path: string) => boolean
  /** Returns the mount points inside the folder, if the operating system reports them. */
  mountPoints(): ReadonlySet<string>
  /**
   * Returns the reason why this system forbids a file name, or undefined if the name is allowed.
   */
  nameProblem(name: string): string | undefined
  /**
   * Starts watching a folder that is about to be listed, so that later changes to it can be
   * reported.
   */
  watch(path: string): void
}

/** A position in the log of one cluster: a log index with its epoch. */
export interface ClusterPosition {
  clusterId: string
  index: number
  epoch: string
}

export interface RemoteEntry {
  id: number
  version: number
  name: string
  kind: 'file' | 'symlink' | 'folder'
  /**
   * The base64 SHA-256 of a file, the target of a symlink, or '' for a folder. Undefined if the
   * cluster does not know the hash.
   */
  content: string | undefined
  cid: string
  sizeBytes: number
  mode: number
  mtimeMs: number
  /** Number of children, if the entry is a folder. */
  entries: number
}

/**
 * Identifies a remote entry as it was last seen. A call fails with ABORTED if the path now holds a
 * different entry or version.
 */
export interface RemoteVersion {
  path: string
  id: number
  version: number
}

/** A file, or an earlier version of a file, whose content the cluster has lost. */
export interface LostFile extends Pick<RemoteEntry, 'id' | 'content' | 'sizeBytes'> {
  /** The file's current version number, or 0 if an earlier version was lost. */
  version: number
}

/** A change to apply to the remote folder. See `SyncChange` in `protos/dps/api/v1/sync.proto`. */
export interface RemoteChange {
  kind: 'mkdir' | 'file' | 'symlink' | 'attributes' | 'move' | 'remove'
  path: string
  parentId: number
  /**
   * Id of the entry that must be at the path, unless `version` is 0. The version alone is
   * ambiguous, because a folder has the same version as the file that last changed in it.
   */
  id: number
  /** Expected version of the entry. 0 means that nothing may exist at the path. */
  version: number
  data?: Uint8Array
  target?: string
  mode?: number
  mtimeMs?: number
  to?: string
  toParentId?: number
}

export type ChangeOutcome = { id: number; version: number; cid: string } | DpsError

export interface ChangeOptions extends AbortOptions {
  /** Id of the sync pass. All changes with the same id form a single `undo` step. */
  pass: string
  /**
   * The last log position that the pair has seen. Changes are applied only if it is part of the
   * cluster's history.
   */
  seen: ClusterPosition
}

export interface RemoteOutcomes {
  outcomes: ChangeOutcome[]
  position: ClusterPosition
}

/**
 * The user's answer to a `MassChange`, which applies to all computers. `id` and `fingerprints` are
 * copied from the question.
 */
export interface MassChangeDecision {
  id: string
  choice: 'apply' | 'merge'
  /**
   * The paths and counts that were shown to the user, relative to the folder of the pair that reads
   * the decision.
   */
  places: ChangedPlace[]
  fingerprints: string
}

/**
 * Access to a pair's remote folder. Paths are relative to that folder. See
 * protos/dps/api/v1/sync.proto.
 */
export interface SyncRemote {
  /** Maximum total size, in bytes, of the small files in one call. */
  readonly batchBytes: number
  /**
   * Returns the remote folder, the current log position, and whether `seen` is part of this
   * cluster's history.
   */
  check(
    seen: ClusterPosition | undefined,
    options: AbortOptions,
  ): Promise<{
    position: ClusterPosition
    isInPast: boolean
    /** True if `seen` is too old for the cluster to verify. */
    isForgotten?: boolean
    sharedIndex: number
    folder: RemoteEntry | undefined
  }>
  /** Creates the pair's remote folder and any missing parents. */
  createFolder(options: AbortOptions): Promise<void>
  /**
   * Lists the entries of a remote folder.
   * @param changedSince omits entries with this or a lower version
   */
  list(folder: RemoteVersion, changedSince: number, options: AbortOptions): Promise<RemoteEntry[]>
  apply(changes: readonly RemoteChange[], options: ChangeOptions): Promise<RemoteOutcomes>
  /**
   * Uploads a large file, and stores nothing if `pieces` throws. Sends only the chunks that are
   * missing from `replaced` and from earlier attempts.
   */
  upload(
    change: RemoteChange,
    source: { pieces: Pieces; sizeBytes: number; replaced: RemoteVersion | undefined },
    options: ChangeOptions,
  ): Promise<RemoteOutcomes>
  /**
   * Reads several small files completely. Returns the content or the error for each file, in the
   * order of `files`.
   */
  read(files: readonly RemoteVersion[], options: AbortOptions): Promise<(Uint8Array | DpsError)[]>
  /**
   * Verifies the partial download `part`, and returns the rest of the file after its valid prefix.
   * Fetches only the chunks that are missing from `old`.
   */
  download(file: RemoteVersion, sources: DownloadSources, options: AbortOptions): Promise<Pieces>
  /** Checks whether a local file has the same content as a remote file, without downloading it. */
  isEqual(file: RemoteVersion, local: DiskFile, options: AbortOptions): Promise<boolean>
  /**
   * Asks the cluster to read and hash the first `sizeBytes` of a file.
   * @returns the SHA-256 in base64
   * @throws DATA_LOSS if the content is lost
   */
  hash(file: RemoteVersion, sizeBytes: number, options: AbortOptions): Promise<string>
  /**
   * Lists the files in this folder that the cluster is known to have lost. The list may be
   * incomplete.
   */
  lost(options: AbortOptions): Promise<LostFile[]>
  /**
   * Returns the user's decisions about mass changes in this folder, its ancestors or its
   * descendants, oldest first. Decisions with a `known` id may be omitted.
   */
  decisions(known: readonly string[], options: AbortOptions): Promise<MassChangeDecision[]>
}

/** Records that the content of a file in the local trash was stored in the drive. */
export interface TrashReceipt {
  /** Path of the file in the trash, relative to the local folder. */
  path: string
  /** SHA-256 of the file, in base64. */
  content: string
  sizeBytes: number
  /** A log position by which the drive had received the content. */
  position: ClusterPosition
}

/** Limits the size of the local trash. Only files with a receipt are deleted before they expire. */
export interface SyncTrash {
  addReceipt(receipt: TrashReceipt): void
  /**
   * Deletes trashed files until the trash is within its limit and `neededBytes` are free, or no
   * more files may be deleted. Rejects only if it is aborted.
   */
  freeUpSpace(neededBytes: number, options: AbortOptions): Promise<void>
}

/** A pair's database, as a key-value store of strings. */
export interface RecordStore {
  get(key: string): Promise<string | undefined>
  /** Yields all records, one page at a time. */
  records(): AsyncIterable<[key: string, value: string][]>
  /**
   * Writes the records atomically and durably. An undefined value deletes its key. `records` is
   * consumed synchronously, before the call returns.
   */
  write(records: Iterable<[key: string, value: string | undefined]>): Promise<void>
  clear(): Promise<void>
}
