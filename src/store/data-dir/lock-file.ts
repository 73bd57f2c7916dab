/**
 * Ensures that only one process uses a data directory at a time. LevelDB has its own locks, but
 * they are lost when any code in the process opens and closes the lock file, and they don't
 * identify their holder.
 *
 * The lock file identifies the process that holds the lock. If that process has exited, or its id
 * has been reused by another process, the lock is stale and is replaced. If two processes race to
 * replace it, only one can create the link, and the other fails.
 */
import { closeSync, constants, openSync } from 'node:fs'
import { type FileHandle, link, open, readFile, rename, rm, writeFile } from 'node:fs/promises'
import { DpsError, isAlive, isCorruptionError, startTimeOf } from '../../base/index.js'

const EXIT_IN_USE = 11
const TRIES_MAX = 10

interface Holder {
  pid: number
  /**
   * Start time of the process as reported by the operating system, or an empty string if it is not
   * available.
   */
  started: string
}

/**
 * Paths of the locks that this process holds. They are tracked here because the process id in the
 * lock file can't distinguish two holders within the same process.
 */
const held = new Set<string>()

/** An exclusive lock between processes, backed by a file that contains the holder's process id. */
export class LockFile {
  readonly #path: string
  /** Whether the previous holder exited without releasing the lock. */
  readonly wasLeft: boolean
  readonly #sign: FileHandle | undefined
  #released = false

  private constructor(path: string, wasLeft: boolean, sign: FileHandle | undefined) {
    this.#path = path
    this.#sign = sign
    this.wasLeft = wasLeft
  }

  /**
   * Acquires the lock, replacing a stale one.
   *
   * @param what the name of the locked resource in the error message
   * @throws FAILED_PRECONDITION (exit code 11) if the lock is held. The message identifies the
   *   holder
   */
  static async take(path: string, what: string): Promise<LockFile> {
    if (held.has(path)) throw inUse(what, process.pid)
    held.add(path)
    let sign: FileHandle | undefined
    try {
      sign = await openSignOfLife(path)
      return new LockFile(path, await take(path, what), sign)
    } catch (error) {
      await sign?.close()
      held.delete(path)
      throw error
    }
  }

  /**
   * Returns the id of the running process that holds the lock, or undefined if the lock is free or
   * held by this process.
   */
  static async holder(path: string): Promise<number | undefined> {
    const holder = parse(await readFile(path, 'utf8').catch(() => ''))
    return holder !== undefined && holdsLock(path, holder) ? holder.pid : undefined
  }

  /** Releases the lock and deletes its file. Idempotent. */
  async release(): Promise<void> {
    if (this.#released) return
    this.#released = true
    await rm(this.#path, { force: true })
    await this.#sign?.close()
    held.delete(this.#path)
  }
}

/**
 * Creates the lock file for this process.
 *
 * @returns true if it replaced a stale lock
 */
async function take(path: string, what: string): Promise<boolean> {
  let wasLeft = false
  const mine = `${path}.${process.pid}`
  const self: Holder = { pid: process.pid, started: startTimeOf(process.pid) ?? '' }
  try {
    await writeFile(mine, `${JSON.stringify(self)}\n`, { mode: 0o600 }).catch(async (error) => {
      // The disk may be full. Reading the lock needs no space, so the holder can still be reported.
      const holder = parse(await readFile(path, 'utf8').catch(() => ''))
      throw holder !== undefined && holdsLock(path, holder) ? inUse(what, holder.pid) : error
    })
    for (let tries = 0; tries < TRIES_MAX; tries++) {
      if (await linkOrCopy(mine, path)) return wasLeft
      // Treat a corrupt lock file as stale, or it would block every startup.
      const text = await readFile(path, 'utf8').catch((error) =>
        isCorruptionError(error) ? '' : undefined,
      )
      if (text === undefined) continue
      const holder = parse(text)
      if (holder !== undefined && holdsLock(path, holder)) throw inUse(what, holder.pid)
      await removeStale(path, text)
      wasLeft = true
    }
  } finally {
    await rm(mine, { force: true })
  }
  throw inUse(what, undefined)
}

/**
 * Creates `to` as a hard link to `from`, or as a copy if that fails.
 *
 * @returns false if `to` already exists
 */
async function linkOrCopy(from: string, to: string): Promise<boolean> {
  try {
    await link(from, to).catch(async (error: NodeJS.ErrnoException) => {
      if (error.code === 'EEXIST') throw error
      // Fall back to a copy on file systems without hard links. The new file is briefly empty.
      await writeFile(to, await readFile(from), { flag: 'wx', mode: 0o600 })
    })
    return true
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'EEXIST') return false
    throw error
  }
}

/**
 * Removes a stale lock. If another process has replaced it in the meantime, that process's lock is
 * restored.
 */
async function removeStale(path: string, text: string): Promise<void> {
  const aside = `${path}.${process.pid}.stale`
  try {
    await rename(path, aside)
  } catch {
    return
  }
  const moved = await readFile(aside, 'utf8').catch(() => text)
  if (moved !== text) await linkOrCopy(aside, path).catch(() => {})
  await rm(aside, { force: true })
}

/**
 * libuv open flags for Windows that Node.js doesn't export: exclusive access, and delete on close.
 */
const O_EXLOCK = 0x1000_0000
const O_TEMPORARY = 0x40

/**
 * On Windows, opens a liveness file with exclusive access for as long as the lock is held. The
 * system closes and deletes the file when the process exits. This is needed because Windows reuses
 * process ids quickly and Node.js can't read process start times there.
 */
async function openSignOfLife(path: string): Promise<FileHandle | undefined> {
  if (process.platform !== 'win32') return undefined
  const flags = constants.O_CREAT | constants.O_WRONLY | O_EXLOCK | O_TEMPORARY
  return await open(`${path}.${process.pid}.alive`, flags)
}

function hasSignOfLife(path: string, pid: number): boolean {
  try {
    closeSync(openSync(`${path}.${pid}.alive`, 'r'))
    // The file could be opened, so it is a leftover from a power failure.
    return false
  } catch (error) {
    return (error as NodeJS.ErrnoException).code !== 'ENOENT'
  }
}

function holdsLock(path: string, { pid, started }: Holder): boolean {
  if (pid === process.pid) return false
  if (process.platform === 'win32') return hasSignOfLife(path, pid)
  if (!isAlive(pid)) return false
  const now = startTimeOf(pid)
  return now === undefined || started === '' || now === started
}

function parse(text: string): Holder | undefined {
  try {
    const { pid, started = '' } = JSON.parse(text) as Partial<Holder>
    if (!Number.isSafeInteger(pid) || pid! <= 0) return undefined
    return { pid: pid!, started: String(started) }
  } catch {
    return undefined
  }
}

function inUse(what: string, pid: number | undefined): DpsError {
  const by = pid === undefined ? 'another process' : `process ${pid}`
  return new DpsError('FAILED_PRECONDITION', `${what} is in use by ${by}`, {
    exitCode: EXIT_IN_USE,
    hint: 'stop it with: dps-node stop, or use a different data directory with: --data-dir DIR',
  })
}
