/** What the engine needs from the outside. The simulator replaces all of it. */
import type { AbortOptions, DpsError } from '../../base/index.js'
import type { DiskLayout } from '../../filesystem/index.js'
import type { InodeNumber } from '../plan/index.js'
import type { ChangedPlace } from './report.js'

export type { DiskLayout }

/** The result of lstat(2). Times are in milliseconds since the epoch, and may have fractions. */
export interface DiskStat {
  kind: 'file' | 'symlink' | 'folder' | 'other'
  device: number
  inode: InodeNumber
  /** 0 unless it is a file. */
  sizeBytes: number
  /** Permission bits. */
  mode: number
  mtimeMs: number
  ctimeMs: number
  /** 0 if the file system doesn't know it. */
  birthtimeMs: number
}

export interface DiskFile {
  stat(): DiskStat
  /** Returns fewer bytes only at the end of the file. */
  read(offset: number, length: number): Promise<Uint8Array>
  /** Makes the file's bytes and attributes durable, whichever program wrote them. Does nothing if the system can't. */
  flush(): Promise<void>
  close(): void
}

export type Pieces = AsyncIterable<Uint8Array> | Iterable<Uint8Array>

export interface WriteOptions {
  mode: number
  mtimeMs: number
  /** If it is given, the file exists. It keeps its mode and this many bytes, and the pieces follow them. */
  keptBytes?: number | undefined
}

/** Local bytes that a download can use. */
export interface DownloadSources {
  /** The version that is replaced. */
  old: DiskFile | undefined
  /** What an earlier download has left. It may be damaged, or from another version. */
  part: DiskFile | undefined
  /** Gets the beginning of `part`, in order, as far as it has the digests of the file's chunks. */
  onKept(bytes: Uint8Array): void
}

/**
 * The local folder of a pair. Paths are relative to it, with `/` between their names. No method follows a symlink at
 * the end of a path. Errors have the `code` of the system.
 *
 * Most methods are synchronous, so that hardly any time passes between checking a file and changing it.
 */
export interface SyncDisk {
  /** Undefined if nothing is there. */
  stat(path: string): DiskStat | undefined
  names(path: string): string[]
  readLink(path: string): string
  open(path: string): DiskFile
  /**
   * Creates a file. Its bytes and attributes are durable afterwards, its name isn't. If `pieces` throws, the earlier ones stay.
   *
   * @throws ABORTED if another program seems to have changed the file meanwhile
   */
  write(path: string, pieces: Pieces, options: WriteOptions): Promise<void>
  setAttributes(path: string, attributes: { mode?: number; mtimeMs?: number }): void
  /**
   * Gives a new file or symlink the owner, group, extended attributes and ACL of the entry that it replaces, and then the
   * mode. Missing if the disk has no owners.
   *
   * @param mode undefined unless both are files
   */
  copyAccess?(from: string, to: string, mode: number | undefined): void
  /** If this process is root, gives a new entry the owner and group of the folder for which it is meant. */
  copyOwner?(folder: string, to: string): void
  mkdir(path: string, mode: number): void
  symlink(target: string, path: string): void
  link(from: string, to: string): void
  /** Between the disks of a pool, it copies and deletes, which gives other inodes. @throws ABORTED if either path changes meanwhile */
  rename(from: string, to: string): void
  unlink(path: string): void
  rmdir(path: string): void
  /** Makes the names in a folder durable. */
  syncFolder(path: string): Promise<void>
  freeBytes(): number
  layout(): DiskLayout
  /**
   * Looks up the files that programs have open for writing, as far as the system tells. That takes milliseconds.
   *
   * @returns whether the file at a path is one of them
   */
  openFiles(): (path: string) => boolean
  /** The paths in the folder at which something is mounted, as far as the system tells. */
  mountPoints(): ReadonlySet<string>
  /** Why this system forbids the name. Undefined if it allows it. */
  nameProblem(name: string): string | undefined
  /** Announces that the folder is listed now, so that its later changes can be reported. */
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
  /** The SHA-256 of a file in base64, the target of a symlink, or '' for a folder. Undefined if the cluster doesn't know it. */
  content: string | undefined
  cid: string
  sizeBytes: number
  mode: number
  mtimeMs: number
  /** The number of a folder's children. */
  entries: number
}

/** An entry as it was last seen. A call fails with ABORTED if the path has another one now. */
export interface RemoteVersion {
  path: string
  id: number
  version: number
}

/** A file or past version whose bytes the cluster has lost. */
export interface LostFile extends Pick<RemoteEntry, 'id' | 'content' | 'sizeBytes'> {
  /** 0 for a past version. */
  version: number
}

/** See `SyncChange` in `protos/dps/api/v1/sync.proto`. */
export interface RemoteChange {
  kind: 'mkdir' | 'file' | 'symlink' | 'attributes' | 'move' | 'remove'
  path: string
  parentId: number
  /**
   * The entry that must be at the path, unless `version` is 0. The version alone doesn't tell: a folder has that of the
   * file that last changed in it.
   */
  id: number
  /** 0: nothing may be there. */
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
  /** All changes with the same text are one `undo`. */
  pass: string
  /** Nothing changes unless this is in the cluster's past. */
  seen: ClusterPosition
}

export interface RemoteOutcomes {
  outcomes: ChangeOutcome[]
  position: ClusterPosition
}

/** A person's answer to a `MassChange`, which holds for all computers. `id` and `fingerprints` are those of the question. */
export interface MassChangeDecision {
  id: string
  choice: 'apply' | 'merge'
  /** As the person has seen them, but relative to the folder of the pair that reads this. */
  places: ChangedPlace[]
  fingerprints: string
}

/** The remote folder of a pair. Paths are relative to it. See protos/dps/api/v1/sync.proto. */
export interface SyncRemote {
  /** The most bytes of small files for one call. */
  readonly batchBytes: number
  /** Returns the remote folder, the current position, and whether `seen` is in the past of this cluster. */
  check(
    seen: ClusterPosition | undefined,
    options: AbortOptions,
  ): Promise<{
    position: ClusterPosition
    isInPast: boolean
    /** True if `seen` is too old to tell. */
    isForgotten?: boolean
    sharedIndex: number
    folder: RemoteEntry | undefined
  }>
  /** Creates the folder of the pair with its parents. */
  createFolder(options: AbortOptions): Promise<void>
  /** @param changedSince leaves out entries with this or a lower version */
  list(folder: RemoteVersion, changedSince: number, options: AbortOptions): Promise<RemoteEntry[]>
  apply(changes: readonly RemoteChange[], options: ChangeOptions): Promise<RemoteOutcomes>
  /** Stores a large file, or nothing if `pieces` throws. Sends only chunks that `replaced` and earlier attempts lack. */
  upload(
    change: RemoteChange,
    source: { pieces: Pieces; sizeBytes: number; replaced: RemoteVersion | undefined },
    options: ChangeOptions,
  ): Promise<RemoteOutcomes>
  /** Reads small files whole. Each has its bytes or its error, in the order of `files`. */
  read(files: readonly RemoteVersion[], options: AbortOptions): Promise<(Uint8Array | DpsError)[]>
  /** Verifies `part`, and returns the bytes of a large file that follow the kept ones. Fetches only chunks that `old` lacks. */
  download(file: RemoteVersion, sources: DownloadSources, options: AbortOptions): Promise<Pieces>
  /** Compares without a download. */
  isEqual(file: RemoteVersion, local: DiskFile, options: AbortOptions): Promise<boolean>
  /** Lets the cluster read the first bytes of a file. @returns their SHA-256 in base64 @throws DATA_LOSS if they are lost */
  hash(file: RemoteVersion, sizeBytes: number, options: AbortOptions): Promise<string>
  /** The losses in this folder that the cluster can name. There may be more. */
  lost(options: AbortOptions): Promise<LostFile[]>
  /** The decisions about folders at, above or below this one, the oldest first. It may leave out those with a `known` id. */
  decisions(known: readonly string[], options: AbortOptions): Promise<MassChangeDecision[]>
}

/** Says that the drive had the bytes of a file which is now in the local trash. */
export interface TrashReceipt {
  /** In the trash, relative to the local folder. */
  path: string
  /** The SHA-256 in base64. */
  content: string
  sizeBytes: number
  /** The drive had got the bytes at this position or before. */
  position: ClusterPosition
}

/** Bounds the local trash. Only files with a receipt go before their time. */
export interface SyncTrash {
  addReceipt(receipt: TrashReceipt): void
  /** Deletes files until the trash is within its bound, and so many bytes are free, as far as possible. Only an abort makes it fail. */
  makeRoom(neededBytes: number, options: AbortOptions): Promise<void>
}

/** The database of a pair: texts by key. */
export interface RecordStore {
  get(key: string): Promise<string | undefined>
  /** All records, in pages. */
  records(): AsyncIterable<[key: string, value: string][]>
  /** Writes all records or none, durably. An undefined value deletes its key. It reads `records` before it returns. */
  write(records: Iterable<[key: string, value: string | undefined]>): Promise<void>
  clear(): Promise<void>
}
