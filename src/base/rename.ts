/**
 * Renames files and folders in situations where a plain rename(2) is not enough:
 *
 * - On Windows, virus scanners and indexers briefly open new files, which makes a rename fail. The
 *   rename is retried.
 * - A rename can fail with EXDEV even though both paths have the same device number: between the
 *   disks of a mergerfs pool, between project quotas, and for a folder in a lower layer of
 *   overlayfs. The entry is then moved by copying, as mv(1) does.
 *
 * In both cases, the target appears atomically. The source is deleted only once its copy is
 * durable, so a crash can leave both behind. A crash can also leave a partially deleted source
 * folder, so folders are copied only if the caller opts in.
 *
 * The algorithm is written once, as a generator that yields its slow steps, and is driven by either
 * the synchronous or the asynchronous API.
 */
import fs from 'node:fs'
import { basename, dirname, sep } from 'node:path'
import { promisify } from 'node:util'
import { DpsError } from './errors.js'

/** Error codes that Windows reports when another program has the file open. */
const BLOCKED = ['EPERM', 'EBUSY', 'EACCES']
/**
 * Delays between rename attempts, five seconds in total. Retries are limited because permanent
 * failures have the same error codes.
 */
const RETRY_DELAYS_MS = [10, 20, 40, 80, 150, 300, 400, 1000, 1000, 1000, 1000]
/** Error codes that mean the file system doesn't support modes, timestamps or `fsync`. */
const UNSUPPORTED = ['EINVAL', 'ENOTSUP', 'ENOSYS', 'EPERM', 'EISDIR']
const PIECE_BYTES = 1024 * 1024
const UNFINISHED_COPY = /^\.dps-move-[0-9a-f]{8}$/

type Path = string | Buffer

export interface RenameOptions {
  /**
   * Allows a folder to be moved by copying. Set it only if the caller can tolerate a crash leaving
   * part of the source next to the complete target.
   * @default a folder fails with EXDEV
   */
  mayCopyFolder?: boolean
  /**
   * Called before every attempt except the first, so that the caller can repeat checks that may
   * have become stale. It may throw to abort the rename.
   */
  beforeRetry?: (() => void) | undefined
  /**
   * Called for each entry that is moved by copying, once before it is read and again before the
   * copy is renamed into place. It may throw to abort the move.
   */
  checkSource?(path: string): void
  /**
   * Applies the original's permissions to its copy. `mode` is undefined for a symlink.
   * @default sets only the mode
   */
  copyAccess?(from: string, to: string, mode: number | undefined): void
  /** Called regularly while {@link renamePathSync} blocks the event loop. */
  onProgress?: (() => void) | undefined
  /**
   * The platform whose retry rules apply.
   * @default that of this process
   */
  platform?: NodeJS.Platform
}

/** A slow operation with both a blocking and an asynchronous implementation. */
interface Step<T = unknown> {
  sync(): T
  async(): Promise<T>
}

type Steps<T = void> = Generator<Step, T, unknown>

/** The path and stats of a source entry at the time it was copied. */
interface Original {
  path: Buffer
  stats: fs.BigIntStats
}

/**
 * Renames a file, symlink or folder, replacing an existing target wherever rename(2) would.
 *
 * @throws the underlying system error, or ABORTED if the source changes while it is being copied
 */
export async function renamePath(from: Path, to: Path, options: RenameOptions = {}): Promise<void> {
  const steps = renameSteps(from, to, options)
  for (let next = steps.next(); !next.done; ) {
    next = await next.value.async().then(
      (result) => steps.next(result),
      (error) => steps.throw(error),
    )
  }
}

/**
 * Synchronous version of {@link renamePath}, for callers that must check a file and rename it
 * without yielding to the event loop.
 */
export function renamePathSync(from: Path, to: Path, options: RenameOptions = {}): void {
  const steps = renameSteps(from, to, options)
  for (let next = steps.next(); !next.done; options.onProgress?.()) {
    let result: unknown
    try {
      result = next.value.sync()
    } catch (error) {
      next = steps.throw(error)
      continue
    }
    next = steps.next(result)
  }
}

/**
 * Checks whether `name` is a temporary copy left behind by a move that crashed. The next move to
 * the same target deletes it.
 */
export function isUnfinishedMove(name: string): boolean {
  return UNFINISHED_COPY.test(name)
}

function* renameSteps(from: Path, to: Path, options: RenameOptions): Steps {
  try {
    yield* renameWithRetries(from, to, options)
  } catch (error) {
    if (codeOf(error) !== 'EXDEV') throw error
    if (!options.mayCopyFolder && fs.lstatSync(from).isDirectory()) throw error
    yield* moveByCopying(Buffer.from(from), Buffer.from(to), options)
  }
}

function* renameWithRetries(from: Path, to: Path, options: RenameOptions): Steps {
  const { platform = process.platform, beforeRetry } = options
  for (let attempt = 0; ; attempt++) {
    try {
      yield { sync: () => fs.renameSync(from, to), async: () => fs.promises.rename(from, to) }
      return
    } catch (error) {
      const delayMs = RETRY_DELAYS_MS[attempt]
      const isBlocked = platform === 'win32' && BLOCKED.includes(codeOf(error))
      if (!isBlocked || delayMs === undefined) throw error
      yield pause(delayMs)
      beforeRetry?.()
    }
  }
}

function* moveByCopying(from: Buffer, to: Buffer, options: RenameOptions): Steps {
  const folder = partOf(to, dirname)
  // Loaded lazily, because every command loads this module.
  const { createHash } = process.getBuiltinModule('node:crypto')
  const tag = createHash('sha256').update(partOf(to, basename)).digest('hex').slice(0, 8)
  const copy = childOf(folder, Buffer.from(`.dps-move-${tag}`))
  const discardCopy = () => fs.rmSync(copy, { recursive: true, force: true })
  const originals: Original[] = []
  discardCopy()
  try {
    yield* copyEntry(from, copy, originals, options)
    for (const original of originals) {
      options.checkSource?.(String(original.path))
      if (!isUnchanged(original))
        throw new DpsError('ABORTED', `${original.path} changed while it was being moved`)
    }
    options.beforeRetry?.()
    yield* renameWithRetries(copy, to, options)
  } catch (error) {
    discardCopy()
    throw error
  }
  yield* flushFolder(folder)
  for (const original of originals) {
    if (original.stats.isDirectory()) fs.rmdirSync(original.path)
    else if (isUnchanged(original)) fs.unlinkSync(original.path)
    options.onProgress?.()
  }
}

/**
 * Copies an entry recursively and durably.
 * @param originals receives every copied entry, with children before their folders
 */
function* copyEntry(
  from: Buffer,
  to: Buffer,
  originals: Original[],
  options: RenameOptions,
): Steps {
  const { checkSource, copyAccess } = options
  checkSource?.(String(from))
  const stats = fs.lstatSync(from, { bigint: true })
  const copyAttributes = () => {
    // Drop the setuid and setgid bits of files, because the copy may have a different owner.
    const mask = stats.isDirectory() ? 0o7777 : 0o777
    const mode = stats.isSymbolicLink() ? undefined : Number(stats.mode) & mask
    if (copyAccess) copyAccess(String(from), String(to), mode)
    else if (mode !== undefined) ifSupported(() => fs.chmodSync(to, mode))
    ifSupported(() => fs.lutimesSync(to, timeOf(stats.atimeNs), timeOf(stats.mtimeNs)))
  }
  if (stats.isFile()) yield* copyFile(from, to, copyAttributes)
  else if (stats.isDirectory()) {
    // Fail early if the folder is not writable, because its entries couldn't be deleted afterwards.
    fs.accessSync(from, fs.constants.W_OK)
    fs.mkdirSync(to, 0o700)
    for (const name of fs.readdirSync(from, 'buffer'))
      yield* copyEntry(childOf(from, name), childOf(to, name), originals, options)
    copyAttributes()
    yield* flushFolder(to)
  } else if (stats.isSymbolicLink()) {
    fs.symlinkSync(fs.readlinkSync(from, 'buffer'), to)
    copyAttributes()
  } else {
    const message = `${from} can't be moved to another disk, because it is a socket, a pipe or a device`
    throw new DpsError('FAILED_PRECONDITION', message)
  }
  originals.push({ path: from, stats })
}

/**
 * Copies a regular file and flushes it to disk. Unlike `fs.copyFile`, it reports progress and keeps
 * the copy private until `copyAttributes` has run.
 */
function* copyFile(from: Buffer, to: Buffer, copyAttributes: () => void): Steps {
  const { O_RDONLY, O_NOFOLLOW = 0, O_NONBLOCK = 0 } = fs.constants
  const source = fs.openSync(from, O_RDONLY | O_NOFOLLOW | O_NONBLOCK)
  let target: number | undefined
  try {
    target = fs.openSync(to, 'wx', 0o600)
    const buffer = Buffer.allocUnsafe(Math.min(PIECE_BYTES, fs.fstatSync(source).size + 1))
    let copiedBytes: number
    do copiedBytes = (yield copyPiece(source, target, buffer)) as number
    while (copiedBytes > 0)
    copyAttributes()
    yield* flush(target)
  } finally {
    fs.closeSync(source)
    if (target !== undefined) fs.closeSync(target)
  }
}

/** Returns a step that copies the next block of a file and reports the number of bytes copied. */
function copyPiece(source: number, target: number, buffer: Buffer): Step<number> {
  return {
    sync() {
      const length = fs.readSync(source, buffer)
      fs.writeFileSync(target, buffer.subarray(0, length))
      return length
    },
    async async() {
      const { bytesRead } = await promisify(fs.read)(source, buffer, 0, buffer.length, null)
      await promisify(fs.writeFile)(target, buffer.subarray(0, bytesRead))
      return bytesRead
    },
  }
}

function* flushFolder(path: Buffer): Steps {
  const fd = fs.openSync(path, 'r')
  try {
    yield* flush(fd)
  } finally {
    fs.closeSync(fd)
  }
}

function* flush(fd: number): Steps {
  try {
    yield { sync: () => fs.fsyncSync(fd), async: () => promisify(fs.fsync)(fd) }
  } catch (error) {
    if (!UNSUPPORTED.includes(codeOf(error))) throw error
  }
}

function pause(delayMs: number): Step {
  return {
    sync: () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, delayMs),
    async: () => new Promise((resolve) => setTimeout(resolve, delayMs)),
  }
}

/**
 * Checks whether an entry still has the same inode, size and mtime. The ctime is ignored, because
 * it also changes when another hard link to the file is deleted.
 */
function isUnchanged({ path, stats }: Original): boolean {
  const now = fs.lstatSync(path, { bigint: true, throwIfNoEntry: false })
  return now?.ino === stats.ino && now.size === stats.size && now.mtimeNs === stats.mtimeNs
}

/**
 * Converts a nanosecond timestamp into an argument for `lutimes`. Node.js 20 truncates to
 * microseconds, so the result targets the middle of a microsecond. Times before 1970 become a
 * `Date`, because Node.js treats a negative number as "now".
 */
function timeOf(timeNs: bigint): number | Date {
  return timeNs < 0n ? new Date(Number(timeNs / 1_000_000n)) : (Number(timeNs / 1000n) + 0.5) / 1e6
}

/** Applies a `node:path` function to a path that may not be valid UTF-8. */
function partOf(path: Buffer, select: (path: string) => string): Buffer {
  return Buffer.from(select(path.toString('latin1')), 'latin1')
}

function childOf(folder: Buffer, name: Buffer): Buffer {
  return Buffer.concat([folder, Buffer.from(sep), name])
}

function ifSupported(call: () => void): void {
  try {
    call()
  } catch (error) {
    if (!UNSUPPORTED.includes(codeOf(error))) throw error
  }
}

function codeOf(error: unknown): string {
  return (error as NodeJS.ErrnoException).code ?? ''
}
