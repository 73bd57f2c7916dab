/**
 * Implements the sync engine's `SyncDisk` port for a folder in this machine's file system.
 *
 * Metadata calls are synchronous, so that as little time as possible passes between the engine
 * checking an entry and changing it. Large reads and writes, and fsync, run on the thread pool. A
 * hung disk can therefore block the whole process, which is why the daemon runs each pair in its
 * own process.
 *
 * Other programs may replace any entry at any time. Files are opened without following symlinks and
 * without blocking on named pipes, and a download fails if another program appears to have written
 * to it.
 *
 * This adapter also hides the differences between platforms and file systems: inode numbers beyond
 * 53 bits, names that are not valid UTF-8, missing support for fsync or symlinks, and pools in
 * which a rename between disks must be done by copying.
 */
import * as fs from 'node:fs'
import { basename, dirname } from 'node:path'
import { promisify } from 'node:util'
import {
  DpsError,
  doneWith,
  fileSystemSpaceSync,
  renamePathSync,
  WriteWatch,
} from '../../base/index.js'
import { fileNameProblem, localPath, nameOfBytes } from '../../content/index.js'
import { allMountPoints, readLayoutSync } from '../../fs-layout/index.js'
import { openFiles } from '../../localfs/index.js'
import {
  concurrentChangeError,
  type DiskFile,
  type DiskLayout,
  type DiskStat,
  isSameStamp,
  type Pieces,
  STILL_OPEN,
  type SyncDisk,
  TRASH,
  type WriteOptions,
} from '../engine/index.js'
import { diskStatOf } from './disk-stat.js'
import { copyAccess, setOwner } from './file-access.js'

const [read, writev, fsync] = [promisify(fs.read), promisify(fs.writev), promisify(fs.fsync)]
const ftruncate = promisify(fs.ftruncate)
const { O_RDONLY, O_WRONLY, O_NOFOLLOW = 0, O_NONBLOCK = 0 } = fs.constants

/**
 * Maximum size, in bytes, of a read or write that is done synchronously. At this size, dispatching
 * to the thread pool costs more than the call itself.
 */
const SYNCHRONOUS_BYTES = 64 * 1024
const WRITE_BYTES = 1024 * 1024
/**
 * Approximate maximum time, in milliseconds, for which downloaded data is buffered before it is
 * written. It limits how much a crash loses on a slow connection.
 */
const GATHER_MS = 1_000
/**
 * Time, in milliseconds, for which the lists of open files and mount points are cached, because
 * building them takes longer than copying a small file.
 */
const COPY_CHECK_MS = 250
/**
 * Error codes indicating that the file system or entry type does not support `fsync`. They do not
 * mean that data was lost.
 */
const NO_FSYNC = ['EINVAL', 'ENOTSUP', 'ENOSYS', 'EPERM', 'EISDIR', 'EBADF', 'EROFS']
/**
 * Error codes to ignore when flushing a file. Besides `NO_FSYNC`, they cover a file that is
 * read-only, is locked by another program, or has just been renamed.
 */
const NO_FILE_FSYNC = [...NO_FSYNC, 'EACCES', 'EBUSY', 'ENOENT']
/**
 * Error codes indicating that symlinks cannot be created. FAT has no symlinks, and Windows allows
 * them only for some users.
 */
const NO_SYMLINKS = ['ENOSYS', 'ENOTSUP', 'EPERM']

type Track = <T>(call: Promise<T>) => Promise<T>

/** Accesses the local folder of a sync pair. All paths are relative to that folder. */
export class FolderDisk implements SyncDisk {
  readonly #root: string
  readonly #platform: NodeJS.Platform
  readonly watch: (path: string) => void
  readonly #onStat: (() => void) | undefined
  /** File system calls that are in flight on the thread pool. */
  readonly #running = new Set<Promise<unknown>>()
  /**
   * Set once an inode number has exceeded 53 bits, as happens on NTFS. Until then, the faster
   * non-bigint `stat` is exact.
   */
  #hasLargeInodes = false

  /**
   * Creates an adapter for the folder at `root`.
   *
   * @param options.platform determines which names are forbidden, how files are flushed, and
   *   whether renames are retried
   * @param options.onStat called for each `stat`, to show that the disk is responding while a long
   *   listing blocks the event loop
   */
  constructor(
    root: string,
    options: { watch?(path: string): void; onStat?(): void; platform?: NodeJS.Platform } = {},
  ) {
    this.#root = root
    this.#platform = options.platform ?? process.platform
    this.watch = options.watch ?? (() => {})
    this.#onStat = options.onStat
  }

  /**
   * Resolves once the disk has responded, even if with an error. If the disk hangs, this may block
   * the whole process.
   */
  async waitUntilResponsive(): Promise<void> {
    try {
      // Unlike `stat`, this call is not served from a cache.
      this.freeBytes()
      if (this.#running.size > 0) await Promise.race(this.#running)
    } catch {
      // The next pass will run into the same error.
    }
  }

  readonly #track: Track = (call) => {
    this.#running.add(call)
    return call.finally(() => this.#running.delete(call))
  }

  #at(path: string): string | Buffer {
    return path === '' ? this.#root : localPath(`${this.#root}/${path}`)
  }

  /**
   * Returns the status of an entry, or undefined if it does not exist. A symlink is followed only
   * if it is the root.
   */
  stat(path: string): DiskStat | undefined {
    this.#onStat?.()
    try {
      // The pair's folder may be a symlink to its new location.
      const stat = path === '' ? fs.statSync : fs.lstatSync
      return this.#exactStat((bigint) => stat(this.#at(path), { bigint, throwIfNoEntry: false }))
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'ENOTDIR') return undefined
      throw error
    }
  }

  #exactStat(
    stat: (bigint: boolean) => fs.Stats | fs.BigIntStats | undefined,
  ): DiskStat | undefined {
    const stats = stat(this.#hasLargeInodes)
    if (stats === undefined) return undefined
    if (this.#hasLargeInodes || Number.isSafeInteger(stats.ino)) return diskStatOf(stats)
    this.#hasLargeInodes = true
    return this.#exactStat(stat)
  }

  /** Lists the names in a folder. Names that are not valid UTF-8 are decoded with `nameOfBytes`. */
  names(path: string): string[] {
    const names = fs.readdirSync(this.#at(path))
    if (!names.some((name) => name.includes('\ufffd'))) return names
    return fs.readdirSync(this.#at(path), 'buffer').map(nameOfBytes)
  }

  /** Returns the target of a symlink. */
  readLink(path: string): string {
    return nameOfBytes(fs.readlinkSync(this.#at(path), 'buffer'))
  }

  /** Opens a file for reading, without following a symlink. The caller must close it. */
  open(path: string): DiskFile {
    // Open without blocking, because a named pipe may have replaced the file.
    const fd = fs.openSync(this.#at(path), O_RDONLY | O_NOFOLLOW | O_NONBLOCK)
    const calls = new Set<Promise<unknown>>()
    const using: Track = (call) => {
      calls.add(call)
      return this.#track(call).finally(() => calls.delete(call))
    }
    return {
      stat: () => this.#exactStat((bigint) => fs.fstatSync(fd, { bigint }))!,
      read: (offset, length) => using(readAt(fd, offset, length)),
      flush: () => using(this.#flush(path, fd)),
      close: () => {
        // Wait for calls in flight, because the descriptor number may be reused for another file.
        if (calls.size === 0) fs.closeSync(fd)
        else void Promise.allSettled(calls).then(() => fs.close(fd, () => {}))
      },
    }
  }

  /**
   * Flushes a file to disk, and ignores errors which mean that it cannot be flushed.
   * @param fd a read-only descriptor. That is sufficient except on Windows, where
   *   `FlushFileBuffers` requires write access
   */
  async #flush(path: string, fd: number): Promise<void> {
    let writable: number | undefined
    try {
      if (this.#platform === 'win32') writable = fs.openSync(this.#at(path), O_WRONLY)
      await fsync(writable ?? fd)
    } catch (error) {
      if (!NO_FILE_FSYNC.includes((error as NodeJS.ErrnoException).code ?? '')) throw error
    } finally {
      if (writable !== undefined) fs.closeSync(writable)
    }
  }

  /**
   * Creates a file, or continues a partial one after `keptBytes`, then sets its modification time
   * and fsyncs it.
   * @throws ABORTED if another program appears to have modified the file during the write
   */
  async write(path: string, pieces: Pieces, options: WriteOptions): Promise<void> {
    const { mode, mtimeMs, keptBytes } = options
    const flags = keptBytes === undefined ? 'wx' : O_WRONLY | O_NOFOLLOW | O_NONBLOCK
    const fd = fs.openSync(this.#at(path), flags, mode)
    try {
      if (keptBytes !== undefined) await this.#track(ftruncate(fd, keptBytes))
      const watch = new WriteWatch(fd)
      await writePieces(fd, pieces, { offset: keptBytes ?? 0, watch, track: this.#track })
      if (watch.isChangedOrReplaced(this.#at(path)))
        throw new DpsError(
          'ABORTED',
          'another program modified the file while it was being downloaded',
        )
      fs.futimesSync(fd, new Date(), timeOf(mtimeMs))
      await this.#track(fsync(fd))
    } finally {
      fs.closeSync(fd)
    }
  }

  /** Sets an entry's mode, modification time, or both. */
  setAttributes(path: string, { mode, mtimeMs }: { mode?: number; mtimeMs?: number }): void {
    if (mode !== undefined) fs.chmodSync(this.#at(path), mode)
    if (mtimeMs !== undefined) fs.lutimesSync(this.#at(path), new Date(), timeOf(mtimeMs))
  }

  /**
   * Copies the owner, group, extended attributes and ACL from one entry to another, and then
   * applies `mode`.
   */
  copyAccess(from: string, to: string, mode: number | undefined): void {
    copyAccess(`${this.#root}/${from}`, `${this.#root}/${to}`, mode)
  }

  /**
   * Copies the owner and group of `folder` to the entry `to`. Does nothing unless this process runs
   * as root.
   */
  copyOwner(folder: string, to: string): void {
    if (process.geteuid?.() !== 0) return
    const fd = fs.openSync(this.#at(folder), O_RDONLY | O_NONBLOCK)
    try {
      // Resolve the path through the descriptor. Otherwise a user could swap the folder for a
      // symlink and gain ownership of an entry in another folder.
      const isInside = process.platform === 'linux' && dirname(to) === (folder || '.')
      const path = isInside ? localPath(`/proc/self/fd/${fd}/${basename(to)}`) : this.#at(to)
      setOwner(path, fs.fstatSync(fd))
    } finally {
      fs.closeSync(fd)
    }
  }

  /** Creates a folder whose parent already exists. */
  mkdir(path: string, mode: number): void {
    fs.mkdirSync(this.#at(path), mode)
  }

  /**
   * Creates a symlink at `path` that points to `target`.
   * @throws FAILED_PRECONDITION if symlinks are not supported here or, on Windows, if the target is
   *   a network or device path
   */
  symlink(target: string, path: string): void {
    // Windows would log in to the remote machine with the user's credentials.
    if (this.#platform === 'win32' && /^(?:[/\\]{2}|[/\\]\?\?)/.test(target))
      throw new DpsError('FAILED_PRECONDITION', 'the symlink points to a network or device path')
    try {
      // Without an explicit type, Node.js would access the target.
      fs.symlinkSync(target, this.#at(path), 'file')
    } catch (cause) {
      if (!NO_SYMLINKS.includes((cause as NodeJS.ErrnoException).code ?? '')) throw cause
      throw new DpsError('FAILED_PRECONDITION', "symlinks can't be created in this folder", {
        cause,
      })
    }
  }

  /** Creates a hard link `to` for the file `from`. */
  link(from: string, to: string): void {
    fs.linkSync(this.#at(from), this.#at(to))
  }

  /**
   * Renames an entry, falling back to copying and deleting it between the disks of a pool.
   * @throws ABORTED if either path has changed before a retry
   */
  rename(from: string, to: string): void {
    // A trash folder's modification time records when its last file arrived, but a rename on
    // exfat-fuse does not update it.
    if (to.startsWith(`${TRASH}/`)) this.setAttributes(dirname(to), { mtimeMs: Date.now() })
    const checked = [from, to].map((path) => ({ path, before: this.stat(path) }))
    renamePathSync(this.#at(from), this.#at(to), {
      platform: this.#platform,
      mayCopyFolder: true,
      onProgress: this.#onStat,
      copyAccess,
      checkSource: this.#copyCheck(),
      beforeRetry: () => {
        for (const { path, before } of checked) {
          const now = this.stat(path)
          if (now && !(before && isSameStamp(now, before))) throw concurrentChangeError()
        }
      },
    })
  }

  /**
   * Returns a function that rejects open files and mount points when a move is done by copying.
   * Unlike a rename, copying would lose later writes and would empty the mounted file system.
   */
  #copyCheck(): (absolutePath: string) => void {
    let known: { isOpen(path: string): boolean; mounts: ReadonlySet<string>; atMs: number }
    return (absolutePath) => {
      if (!known || performance.now() - known.atMs > COPY_CHECK_MS)
        known = { isOpen: this.openFiles(), mounts: this.mountPoints(), atMs: performance.now() }
      const path = absolutePath.slice(this.#root.length + 1)
      if (known.mounts.has(path))
        throw new DpsError('FAILED_PRECONDITION', `${path} is a mount point and can't be moved`)
      if (known.isOpen(path)) throw STILL_OPEN
    }
  }

  /** Deletes a file or symlink. */
  unlink(path: string): void {
    fs.unlinkSync(this.#at(path))
  }

  /** Deletes an empty folder. */
  rmdir(path: string): void {
    fs.rmdirSync(this.#at(path))
  }

  /**
   * Makes a folder's entries durable with fsync. Does nothing if the file system does not support
   * that.
   */
  async syncFolder(path: string): Promise<void> {
    let fd: number | undefined
    try {
      fd = fs.openSync(this.#at(path), O_RDONLY | O_NONBLOCK)
      await this.#track(fsync(fd))
    } catch (error) {
      if (!NO_FSYNC.includes((error as NodeJS.ErrnoException).code ?? '')) throw error
    } finally {
      if (fd !== undefined) fs.closeSync(fd)
    }
  }

  /** Returns the free space of the file system in bytes, or infinity if it is unknown. */
  freeBytes(): number {
    const { freeBytes, isKnown } = fileSystemSpaceSync(this.#root)
    return isKnown ? freeBytes : Number.POSITIVE_INFINITY
  }

  /** Returns the storage layout of the file system that contains the folder. */
  layout(): DiskLayout {
    return readLayoutSync(this.#root)
  }

  /**
   * Takes a snapshot of the files that are open for writing, and returns a predicate that checks a
   * path against it. Detects open files only on Linux.
   */
  openFiles(): (path: string) => boolean {
    const isOpen = openFiles({ forWriting: true })
    return (path) => isOpen(basename(path), this.stat(path)?.inode ?? -1)
  }

  /** Returns the relative paths of all mount points below the folder. */
  mountPoints(): ReadonlySet<string> {
    const prefix = `${fs.realpathSync(this.#root)}/`
    const below = allMountPoints().filter((path) => path.startsWith(prefix))
    return new Set(below.map((path) => path.slice(prefix.length)))
  }

  /**
   * Returns the reason why this platform forbids a file name, or undefined if the name is allowed.
   */
  nameProblem(name: string): string | undefined {
    return fileNameProblem(name, this.#platform)
  }
}

/**
 * Converts milliseconds into a time for `utimes`. Node.js passes seconds as a double and truncates
 * it, so without a small offset half of all times would lose a millisecond.
 */
function timeOf(timeMs: number): number | Date {
  // Node.js interprets a negative number as the current time.
  return timeMs < 0 || timeMs % 1000 === 0 ? new Date(timeMs) : (timeMs + 0.002) / 1000
}

async function readAt(fd: number, offset: number, length: number): Promise<Uint8Array> {
  const bytes = Buffer.allocUnsafe(Math.max(0, length))
  let filled = 0
  while (filled < length) {
    const count =
      length <= SYNCHRONOUS_BYTES
        ? fs.readSync(fd, bytes, filled, length - filled, offset + filled)
        : (await read(fd, bytes, filled, length - filled, offset + filled)).bytesRead
    if (count === 0) break
    filled += count
  }
  return bytes.subarray(0, filled)
}

/**
 * Writes a stream of pieces to a file, receiving the next pieces while earlier ones are being
 * written. No write is in flight when it returns or throws.
 */
async function writePieces(
  fd: number,
  pieces: Pieces,
  { offset, watch, track }: { offset: number; watch: WriteWatch; track: Track },
): Promise<void> {
  let gathered: Uint8Array[] = []
  let [from, to] = [offset, offset]
  let sinceMs = performance.now()
  let writing: Promise<void> | undefined
  const flush = async () => {
    await writing
    const all = gathered
    const range = { offset: from, sizeBytes: to - from }
    writing = watch
      .runOwnWrite(() => track(writeAll(fd, all, range)))
      .then(() => all.forEach(doneWith))
    // The next flush throws the error.
    writing.catch(() => {})
    gathered = []
    from = to
    sinceMs = performance.now()
  }
  try {
    for await (const piece of pieces) {
      gathered.push(piece)
      to += piece.byteLength
      if (to - from >= WRITE_BYTES || performance.now() - sinceMs > GATHER_MS) await flush()
    }
  } finally {
    await flush()
    await writing
  }
}

async function writeAll(
  fd: number,
  pieces: Uint8Array[],
  { offset, sizeBytes }: { offset: number; sizeBytes: number },
): Promise<void> {
  if (sizeBytes === 0) return
  const written =
    sizeBytes <= SYNCHRONOUS_BYTES
      ? fs.writevSync(fd, pieces, offset)
      : (await writev(fd, pieces, offset)).bytesWritten
  // A disk that is filling up accepts a partial write, and only the next call fails.
  if (written === sizeBytes) return
  const rest = { offset: offset + written, sizeBytes: sizeBytes - written }
  await writeAll(fd, [Buffer.concat(pieces).subarray(written)], rest)
}
