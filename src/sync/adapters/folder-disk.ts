/** The local folder of a pair, in the file system of this machine. */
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
import { allMountPoints, readLayoutSync } from '../../filesystem/index.js'
import { openFiles } from '../../localfs/index.js'
import {
  changedMeanwhile,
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

/** For so few bytes, the way to another thread takes longer than the call itself. */
const SYNCHRONOUS_BYTES = 64 * 1024
const WRITE_BYTES = 1024 * 1024
/** On a slow line, pieces wait at most about this long for others, so that a crash loses little. */
const GATHER_MS = 1_000
/** The lists of open files and mounts are used for this long, because making them takes longer than copying a small file. */
const COPY_CHECK_MS = 250
/** Errors that mean that a file system or a kind of entry doesn't support `fsync`, not that data was lost. */
const NO_FSYNC = ['EINVAL', 'ENOTSUP', 'ENOSYS', 'EPERM', 'EISDIR', 'EBADF', 'EROFS']
/** Also for a file that is read-only, that another program has locked, or that has just been renamed. */
const NO_FILE_FSYNC = [...NO_FSYNC, 'EACCES', 'EBUSY', 'ENOENT']
/** FAT has no symlinks, and Windows allows them only to some users. */
const NO_SYMLINKS = ['ENOSYS', 'ENOTSUP', 'EPERM']

type Track = <T>(call: Promise<T>) => Promise<T>

export class FolderDisk implements SyncDisk {
  readonly #root: string
  readonly #platform: NodeJS.Platform
  readonly watch: (path: string) => void
  readonly #onStat: (() => void) | undefined
  /** Calls that run in another thread. */
  readonly #running = new Set<Promise<unknown>>()
  /** Set once an inode number has exceeded 53 bits, as on NTFS. Until then, the faster `stat` with plain numbers is exact. */
  #hasLargeInodes = false

  /**
   * @param options.platform decides which names are forbidden, how files are flushed, and whether renames are retried
   * @param options.onStat shows that the disk answers, while a long listing blocks the event loop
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

  /** Resolves when the disk has answered, also with an error. If it hangs, this may block the whole process. */
  async answers(): Promise<void> {
    try {
      // Unlike `stat`, this call is not answered from a cache.
      this.freeBytes()
      if (this.#running.size > 0) await Promise.race(this.#running)
    } catch {
      // The next pass finds the error too.
    }
  }

  readonly #track: Track = (call) => {
    this.#running.add(call)
    return call.finally(() => this.#running.delete(call))
  }

  #at(path: string): string | Buffer {
    return path === '' ? this.#root : localPath(`${this.#root}/${path}`)
  }

  stat(path: string): DiskStat | undefined {
    this.#onStat?.()
    try {
      // The folder of the pair may be a symlink to its new place.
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

  names(path: string): string[] {
    const names = fs.readdirSync(this.#at(path))
    if (!names.some((name) => name.includes('\ufffd'))) return names
    return fs.readdirSync(this.#at(path), 'buffer').map(nameOfBytes)
  }

  readLink(path: string): string {
    return nameOfBytes(fs.readlinkSync(this.#at(path), 'buffer'))
  }

  open(path: string): DiskFile {
    // A named pipe may have taken the place of the file.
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
        // Another file may get the number of the descriptor.
        if (calls.size === 0) fs.closeSync(fd)
        else void Promise.allSettled(calls).then(() => fs.close(fd, () => {}))
      },
    }
  }

  /** @param fd open for reading, which is enough except on Windows: `FlushFileBuffers` needs write access */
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

  async write(path: string, pieces: Pieces, options: WriteOptions): Promise<void> {
    const { mode, mtimeMs, keptBytes } = options
    const flags = keptBytes === undefined ? 'wx' : O_WRONLY | O_NOFOLLOW | O_NONBLOCK
    const fd = fs.openSync(this.#at(path), flags, mode)
    try {
      if (keptBytes !== undefined) await this.#track(ftruncate(fd, keptBytes))
      const watch = new WriteWatch(fd)
      await writePieces(fd, pieces, { offset: keptBytes ?? 0, watch, track: this.#track })
      if (watch.isDisturbed(this.#at(path)))
        throw new DpsError('ABORTED', 'another program has changed its unfinished download')
      fs.futimesSync(fd, new Date(), timeOf(mtimeMs))
      await this.#track(fsync(fd))
    } finally {
      fs.closeSync(fd)
    }
  }

  setAttributes(path: string, { mode, mtimeMs }: { mode?: number; mtimeMs?: number }): void {
    if (mode !== undefined) fs.chmodSync(this.#at(path), mode)
    if (mtimeMs !== undefined) fs.lutimesSync(this.#at(path), new Date(), timeOf(mtimeMs))
  }

  copyAccess(from: string, to: string, mode: number | undefined): void {
    copyAccess(`${this.#root}/${from}`, `${this.#root}/${to}`, mode)
  }

  copyOwner(folder: string, to: string): void {
    if (process.geteuid?.() !== 0) return
    const fd = fs.openSync(this.#at(folder), O_RDONLY | O_NONBLOCK)
    try {
      // If a user swaps the folder for a symlink now, no entry of another folder must become that user's.
      const isInside = process.platform === 'linux' && dirname(to) === (folder || '.')
      const path = isInside ? localPath(`/proc/self/fd/${fd}/${basename(to)}`) : this.#at(to)
      setOwner(path, fs.fstatSync(fd))
    } finally {
      fs.closeSync(fd)
    }
  }

  mkdir(path: string, mode: number): void {
    fs.mkdirSync(this.#at(path), mode)
  }

  symlink(target: string, path: string): void {
    // Windows would log in to that machine with the user's account.
    if (this.#platform === 'win32' && /^(?:[/\\]{2}|[/\\]\?\?)/.test(target))
      throw new DpsError('FAILED_PRECONDITION', 'its target is on another machine, or a device')
    try {
      // Without a type, Node.js looks at the target.
      fs.symlinkSync(target, this.#at(path), 'file')
    } catch (cause) {
      if (!NO_SYMLINKS.includes((cause as NodeJS.ErrnoException).code ?? '')) throw cause
      throw new DpsError('FAILED_PRECONDITION', "symlinks can't be made in this folder", { cause })
    }
  }

  link(from: string, to: string): void {
    fs.linkSync(this.#at(from), this.#at(to))
  }

  rename(from: string, to: string): void {
    // The time of a folder in the trash tells when its last file arrived, but a rename on exfat-fuse doesn't set it.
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
          if (now && !(before && isSameStamp(now, before))) throw changedMeanwhile()
        }
      },
    })
  }

  /** Returns a check for the entries that are moved by copying. Unlike a rename, that would lose later writes and empty a mount. */
  #copyCheck(): (absolutePath: string) => void {
    let known: { isOpen(path: string): boolean; mounts: ReadonlySet<string>; atMs: number }
    return (absolutePath) => {
      if (!known || performance.now() - known.atMs > COPY_CHECK_MS)
        known = { isOpen: this.openFiles(), mounts: this.mountPoints(), atMs: performance.now() }
      const path = absolutePath.slice(this.#root.length + 1)
      if (known.mounts.has(path))
        throw new DpsError('FAILED_PRECONDITION', `${path} is a mount point, and can't be moved`)
      if (known.isOpen(path)) throw STILL_OPEN
    }
  }

  unlink(path: string): void {
    fs.unlinkSync(this.#at(path))
  }

  rmdir(path: string): void {
    fs.rmdirSync(this.#at(path))
  }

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

  freeBytes(): number {
    const { freeBytes, isKnown } = fileSystemSpaceSync(this.#root)
    return isKnown ? freeBytes : Number.POSITIVE_INFINITY
  }

  layout(): DiskLayout {
    return readLayoutSync(this.#root)
  }

  openFiles(): (path: string) => boolean {
    const isOpen = openFiles({ forWriting: true })
    return (path) => isOpen(basename(path), this.stat(path)?.inode ?? -1)
  }

  mountPoints(): ReadonlySet<string> {
    const prefix = `${fs.realpathSync(this.#root)}/`
    const below = allMountPoints().filter((path) => path.startsWith(prefix))
    return new Set(below.map((path) => path.slice(prefix.length)))
  }

  nameProblem(name: string): string | undefined {
    return fileNameProblem(name, this.#platform)
  }
}

/** Node.js passes on seconds as a double, and cuts it off. Without a little more, half of all times lose a millisecond. */
function timeOf(timeMs: number): number | Date {
  // Node.js takes a negative number for "now".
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

/** The next pieces arrive while the earlier ones are written. No write is running when it ends. */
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
    writing = watch.own(() => track(writeAll(fd, all, range))).then(() => all.forEach(doneWith))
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
  // A disk that fills up takes a part, and fails only at the next call.
  if (written === sizeBytes) return
  const rest = { offset: offset + written, sizeBytes: sizeBytes - written }
  await writeAll(fd, [Buffer.concat(pieces).subarray(written)], rest)
}
