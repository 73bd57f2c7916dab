/**
 * Ensures that only one process uses a data directory. LevelDB has locks of its own, but they are
 * lost when any code in the process opens and closes the lock file, and they don't say who holds
 * them.
 *
 * The file names the process that holds the lock. If that process is gone (or its id belongs to
 * another process by now), the lock is replaced. If two processes replace it at the same time,
 * only one of them can create the link, and the other one fails.
 */
import { closeSync, constants, openSync } from 'node:fs'
import { type FileHandle, link, open, readFile, rename, rm, writeFile } from 'node:fs/promises'
import { DpsError, isAlive, isCorruptionError, startTimeOf } from '../../base/index.js'

const EXIT_IN_USE = 11
const TRIES_MAX = 10

interface Holder {
  pid: number
  /** Start time of the process as the system reports it. Empty where the system doesn't. */
  started: string
}

/**
 * Locks held by this process. The process id in the file can't tell two users in one process
 * apart.
 */
const held = new Set<string>()

export class LockFile {
  readonly #path: string
  /** Whether the last process that held the lock ended without releasing it. */
  readonly wasLeft: boolean
  readonly #sign: FileHandle | undefined
  #released = false

  private constructor(path: string, wasLeft: boolean, sign: FileHandle | undefined) {
    this.#path = path
    this.#sign = sign
    this.wasLeft = wasLeft
  }

  /** @throws FAILED_PRECONDITION, exit 11, naming the process that holds the lock. */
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
   * Id of the living process that holds the lock; undefined when there is none, or when it is
   * this process.
   */
  static async holder(path: string): Promise<number | undefined> {
    const holder = parse(await readFile(path, 'utf8').catch(() => ''))
    return holder !== undefined && holdsLock(path, holder) ? holder.pid : undefined
  }

  async release(): Promise<void> {
    if (this.#released) return
    this.#released = true
    await rm(this.#path, { force: true })
    await this.#sign?.close()
    held.delete(this.#path)
  }
}

/** @returns true if it has replaced the lock of a process that doesn't exist any more */
async function take(path: string, what: string): Promise<boolean> {
  let wasLeft = false
  const mine = `${path}.${process.pid}`
  const self: Holder = { pid: process.pid, started: startTimeOf(process.pid) ?? '' }
  try {
    await writeFile(mine, `${JSON.stringify(self)}\n`, { mode: 0o600 }).catch(async (error) => {
      // The disk may be full. Reading the lock needs no space, so a holder can still be reported.
      const holder = parse(await readFile(path, 'utf8').catch(() => ''))
      throw holder !== undefined && holdsLock(path, holder) ? inUse(what, holder.pid) : error
    })
    for (let tries = 0; tries < TRIES_MAX; tries++) {
      if (await linkOrCopy(mine, path)) return wasLeft
      // A corrupt lock names no holder, and would otherwise block every start.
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

/** @returns false when the file exists already. */
async function linkOrCopy(from: string, to: string): Promise<boolean> {
  try {
    await link(from, to).catch(async (error: NodeJS.ErrnoException) => {
      if (error.code === 'EEXIST') throw error
      // For file systems without hard links. The new file is empty for a moment.
      await writeFile(to, await readFile(from), { flag: 'wx', mode: 0o600 })
    })
    return true
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'EEXIST') return false
    throw error
  }
}

/**
 * Removes the stale lock. If another process has replaced it meanwhile, its new lock is put back.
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

/** Flags of libuv for Windows, for which Node.js has no names: no sharing, and delete on close. */
const O_EXLOCK = 0x1000_0000
const O_TEMPORARY = 0x40

/**
 * Windows soon gives the id of a dead process to another one, and Node.js can't read start times there. So the holder
 * keeps a file open that nobody else can open meanwhile. The system closes and deletes it when the process ends.
 */
async function openSignOfLife(path: string): Promise<FileHandle | undefined> {
  if (process.platform !== 'win32') return undefined
  const flags = constants.O_CREAT | constants.O_WRONLY | O_EXLOCK | O_TEMPORARY
  return await open(`${path}.${process.pid}.alive`, flags)
}

function hasSignOfLife(path: string, pid: number): boolean {
  try {
    closeSync(openSync(`${path}.${pid}.alive`, 'r'))
    // A power cut has left the file.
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
    hint: 'stop it with: dps-node stop, or choose another with: --data-dir DIR',
  })
}
