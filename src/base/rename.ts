/**
 * Renames files and folders where a plain rename(2) is not enough:
 *
 * - On Windows, a virus scanner or an indexer opens new files for a moment, and a rename fails meanwhile. It is retried.
 * - A rename can fail with EXDEV although both paths have the same device number: between the disks of a mergerfs pool,
 *   between project quotas, and for a folder in a lower layer of overlayfs. The entry is then moved by copying, like mv(1).
 *
 * In both cases, the target appears completely or not at all. The source is deleted only when its copy is durable, so a
 * crash can leave both. It can also leave a part of a source folder, so folders are copied only for callers that allow it.
 * The algorithm is written once, as a generator of its slow steps, which either API then runs.
 */
import fs from 'node:fs'
import { basename, dirname, sep } from 'node:path'
import { promisify } from 'node:util'
import { DpsError } from './errors.js'

/** Windows reports a file that another program has open with any of these codes. */
const BLOCKED = ['EPERM', 'EBUSY', 'EACCES']
/** The pauses between attempts, five seconds in total. The same codes also report permanent refusals. */
const RETRY_DELAYS_MS = [10, 20, 40, 80, 150, 300, 400, 1000, 1000, 1000, 1000]
/** The codes with which a file system says that it has no modes, times or `fsync`. */
const UNSUPPORTED = ['EINVAL', 'ENOTSUP', 'ENOSYS', 'EPERM', 'EISDIR']
const PIECE_BYTES = 1024 * 1024
const UNFINISHED_COPY = /^\.dps-move-[0-9a-f]{8}$/

type Path = string | Buffer

export interface RenameOptions {
  /** Set it only if a crash may leave a part of the source beside the complete target. @default a folder fails with EXDEV */
  mayCopyFolder?: boolean
  /** Runs before each attempt except the first, because time has passed since the caller's checks. It may throw. */
  beforeRetry?: (() => void) | undefined
  /** Runs for each entry that is moved by copying, before it is read and again before the copy gets its name. It may throw. */
  checkSource?(path: string): void
  /** Gives a copy the access rights of its original. `mode` is undefined for a symlink. @default sets only the mode */
  copyAccess?(from: string, to: string, mode: number | undefined): void
  /** Called regularly while {@link renamePathSync} blocks the event loop. */
  onProgress?: (() => void) | undefined
  /** @default that of this process */
  platform?: NodeJS.Platform
}

/** A slow operation, in its blocking and its asynchronous form. */
interface Step<T = unknown> {
  sync(): T
  async(): Promise<T>
}

type Steps<T = void> = Generator<Step, T, unknown>

/** An entry as it was when it was copied. */
interface Original {
  path: Buffer
  stats: fs.BigIntStats
}

/**
 * Renames a file, symlink or folder, and replaces what rename(2) would replace.
 *
 * @throws the error of the system; ABORTED if the source changes while it is copied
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

/** Like {@link renamePath}, for callers that must check a file and rename it without a pause in between. */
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

/** Whether a name is that of a copy which a crash has left. The next move to the same target deletes it. */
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
  // Loaded only now, because every command loads this module.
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
        throw new DpsError('ABORTED', `${original.path} has changed while it was being moved`)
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

/** Copies an entry durably, with everything below it. @param originals gets each entry, children before their folders */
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
    // A file must not keep its set-id bits, because its copy may have another owner.
    const mask = stats.isDirectory() ? 0o7777 : 0o777
    const mode = stats.isSymbolicLink() ? undefined : Number(stats.mode) & mask
    if (copyAccess) copyAccess(String(from), String(to), mode)
    else if (mode !== undefined) ifSupported(() => fs.chmodSync(to, mode))
    ifSupported(() => fs.lutimesSync(to, timeOf(stats.atimeNs), timeOf(stats.mtimeNs)))
  }
  if (stats.isFile()) yield* copyFile(from, to, copyAttributes)
  else if (stats.isDirectory()) {
    // Otherwise its entries couldn't be deleted afterwards.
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

/** Unlike `fs.copyFile`, it reports progress, and keeps the copy private until `copyAttributes` has run. */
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

/** Copies the next bytes of a file, and returns their number. */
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

/** Ignores the ctime, which also changes when another hard link of the file is deleted. */
function isUnchanged({ path, stats }: Original): boolean {
  const now = fs.lstatSync(path, { bigint: true, throwIfNoEntry: false })
  return now?.ino === stats.ino && now.size === stats.size && now.mtimeNs === stats.mtimeNs
}

/** Node.js 20 truncates a time to microseconds, so this aims at the middle of one. It takes a negative number for "now". */
function timeOf(timeNs: bigint): number | Date {
  return timeNs < 0n ? new Date(Number(timeNs / 1_000_000n)) : (Number(timeNs / 1000n) + 0.5) / 1e6
}

/** Applies a function of `node:path` to a path that need not be UTF-8. */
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
