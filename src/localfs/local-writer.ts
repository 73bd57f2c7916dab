/**
 * The one way in which commands and the library save files, folders and symlinks on this machine. A file gets its final name only when it
 * is written, nothing is written through a symlink, and everything is on the disk before a command says "saved".
 */

import { randomBytes } from 'node:crypto'
import { chmodSync, closeSync, fsync, lstatSync, openSync, type Stats, utimesSync } from 'node:fs'
import { mkdir, readlink, rm, symlink } from 'node:fs/promises'
import { basename, dirname, join, sep } from 'node:path'
import { promisify } from 'node:util'
import { DpsError, renamePathSync, syncFolder, toDpsError, withPath } from '../base/index.js'
import { localPath, nameOfBytes } from '../content/index.js'
import { type FetchedSymlink, staysInside } from './symlinks.js'

/** Attributes of a file in the namespace. */
export interface FileAttributes {
  mode: number
  mtimeNs: bigint
}

/** The modes of new files and folders until they get their own, which may be private. */
export const NEW_FOLDER_MODE = 0o700
export const NEW_FILE_MODE = 0o600

/** Without set-id and sticky bits, which only the owner of this machine should set. */
const PERMISSIONS = 0o777
/** A file system writes files together if they wait together. Each one keeps a descriptor open. */
const SYNCS_AT_ONCE = 64

/** Paths are lists of names below `root`. Call {@link finish} or {@link abandon} at the end. */
export class LocalWriter {
  readonly #root: string
  /** Children before their parents. */
  readonly #folders: {
    path: string
    attributes?: FileAttributes | undefined
    onlyIfChanged?: boolean
  }[] = []
  /** The folders in which this writer has created or replaced an entry. */
  readonly #changed = new Set<string>()
  /** The oldest first. */
  readonly #syncs: Promise<void>[] = []
  #syncFailure: { error: unknown } | undefined

  constructor(root: string) {
    this.#root = root
  }

  pathOf(names: readonly string[]): string {
    return join(this.#root, ...names)
  }

  /**
   * @param isPrivate true if the folder gets its own mode later
   * @returns whether the folder is new
   * @throws ALREADY_EXISTS if something else has its name. Also a symlink to a folder, because it may lead anywhere
   */
  async makeFolder(
    names: readonly string[],
    { isPrivate }: { isPrivate: boolean },
  ): Promise<boolean> {
    const path = this.pathOf(names)
    const stats = statOf(path)
    if (stats?.isDirectory()) return false
    if (stats !== undefined) throw inTheWay()
    await mkdir(localPath(path), isPrivate ? { mode: NEW_FOLDER_MODE } : {})
    this.#changed.add(dirname(path))
    return true
  }

  /** Notes a folder for {@link finish}. With attributes, call it after its subfolders: they are set last, because new entries change the time. */
  endFolder(names: readonly string[], attributes?: FileAttributes): void {
    this.#folders.push({ path: this.pathOf(names), attributes })
  }

  /** Like {@link endFolder}, for a folder that existed before. It is synced only if this writer changes its entries. */
  endExistingFolder(names: readonly string[]): void {
    this.#folders.push({ path: this.pathOf(names), onlyIfChanged: true })
  }

  /**
   * Keeps an existing file that has the right bytes, and corrects its attributes if they differ.
   *
   * @param stats of the file, which {@link mayKeep} has accepted
   */
  async keep(names: readonly string[], stats: Stats, attributes?: FileAttributes): Promise<void> {
    if (attributes === undefined || hasAttributes(stats, attributes)) return
    const path = this.pathOf(names)
    // Opened first, because the new mode may forbid it.
    const file = openSync(localPath(path), 'r')
    try {
      restoreAttributes(path, attributes)
    } finally {
      await this.#inBackground(syncFile(file).finally(() => closeSync(file)))
    }
  }

  /**
   * Gives a completely written file its attributes and its name. A file that has this name is replaced, but only
   * after the new one is on the disk.
   *
   * @param written its path now, in the same folder. It may be the final one
   * @param syncsFirst also a new file gets its name only after it is on the disk. Commit many such files at once
   * @param beforeRename runs right before each attempt to rename, and may throw to prevent it
   */
  async commit(
    written: string,
    names: readonly string[],
    {
      attributes,
      syncsFirst,
      beforeRename,
    }: { attributes?: FileAttributes | undefined; syncsFirst?: boolean; beforeRename?(): void },
  ): Promise<void> {
    const path = this.pathOf(names)
    // Opened first, because the new mode may forbid it.
    const file = openSync(localPath(written), 'r+')
    try {
      if (attributes !== undefined) restoreAttributes(written, attributes)
      if (written !== path) {
        if (syncsFirst || statOf(path) !== undefined) await syncFile(file)
        beforeRename?.()
        renamePathSync(localPath(written), localPath(path), { beforeRetry: beforeRename })
        this.#changed.add(dirname(path))
      }
    } catch (error) {
      closeSync(file)
      throw error
    }
    if (syncsFirst && written !== path) closeSync(file)
    else await this.#inBackground(syncFile(file).finally(() => closeSync(file)))
  }

  /**
   * Make symlinks after all files. It replaces a file or symlink only with `replaces`.
   *
   * @returns why the symlink was not made; undefined if it was
   */
  async makeLink(
    link: FetchedSymlink,
    { replaces = false, mayLeadOut = false },
  ): Promise<string | undefined> {
    const path = this.pathOf(link.path)
    const stats = statOf(path)
    if (stats !== undefined && (!replaces || stats.isDirectory())) return inTheWay().message
    if (!mayLeadOut && !(await staysInside(this.#root, link))) {
      return `the symlink may lead out of the folder: ${link.target}`
    }
    if (stats?.isSymbolicLink() && (await hasTarget(path, link.target))) return undefined
    if (stats !== undefined) await rm(localPath(path))
    this.#changed.add(dirname(path))
    try {
      await symlink(localPath(link.target), localPath(path))
      return undefined
    } catch (error) {
      // Windows requires a privilege for symlinks.
      if (isUnsupported(error)) return 'this system refuses to make symlinks'
      throw error
    }
  }

  /** Gives the folders their attributes, and waits until everything is on the disk. @throws if a file could not be written */
  async finish(): Promise<void> {
    for (const { path, attributes, onlyIfChanged } of this.#folders.splice(0)) {
      if (onlyIfChanged && !this.#changed.has(path)) continue
      if (attributes !== undefined) restoreAttributes(path, attributes)
      await this.#inBackground(syncFolder(localPath(path)))
    }
    await this.abandon()
    if (this.#syncFailure !== undefined) throw this.#syncFailure.error
  }

  /** Waits until all files are closed. */
  async abandon(): Promise<void> {
    await Promise.all(this.#syncs.splice(0))
  }

  async #inBackground(sync: Promise<void>): Promise<void> {
    const noted = sync.catch((error) => {
      this.#syncFailure ??= { error }
    })
    if (this.#syncs.push(noted) > SYNCS_AT_ONCE) await this.#syncs.shift()
  }
}

/**
 * Saves one file. It appears completely or not at all.
 *
 * @param options.temporary the path for `write`. If it is given, the caller deletes the file after a failure
 * @param write creates the file at the given path
 * @throws ALREADY_EXISTS if `path` exists by then, unless `force` is set
 */
export async function saveFile(
  path: string,
  options: { force: boolean; attributes?: FileAttributes | undefined; temporary?: string },
  write: (temporary: string) => Promise<void>,
): Promise<void> {
  const { force, attributes, temporary = temporaryBeside(path) } = options
  const writer = new LocalWriter(dirname(path))
  const beforeRename = () => {
    if (force || statOf(path) === undefined) return
    throw new DpsError('ALREADY_EXISTS', `${path} exists`, { hint: 'overwrite it with: --force' })
  }
  try {
    await write(temporary)
    await writer.commit(temporary, [basename(path)], { attributes, syncsFirst: true, beforeRename })
    writer.endFolder([])
    await writer.finish()
  } catch (error) {
    if (options.temporary === undefined) await rm(localPath(temporary), { force: true })
    throw localError(path, error)
  }
}

export function statOf(path: string): Stats | undefined {
  return lstatSync(localPath(path), { throwIfNoEntry: false })
}

/**
 * Whether an existing entry could stay in the place of a new file, if it has the same bytes. Its attributes can't be
 * corrected if it has another owner, or if that would also change other hard links, such as those of a backup.
 */
export function mayKeep(stats: Stats, sizeBytes: number, attributes?: FileAttributes): boolean {
  if (!stats.isFile() || stats.size !== sizeBytes) return false
  if (attributes === undefined || hasAttributes(stats, attributes)) return true
  const user = process.getuid?.() ?? 0
  return stats.nlink === 1 && (user === 0 || stats.uid === user)
}

/** Times are set as floating point numbers, so they may be off by a microsecond. Windows has no modes to compare. */
function hasAttributes(stats: Stats, { mode, mtimeNs }: FileAttributes): boolean {
  const compared = process.platform === 'win32' ? 0o200 : 0o7777
  return (
    (stats.mode & compared) === (mode & PERMISSIONS & compared) &&
    Math.abs(stats.mtimeMs - Number(mtimeNs) / 1e6) < 0.01
  )
}

async function hasTarget(path: string, target: string): Promise<boolean> {
  const bytes = await readlink(localPath(path), { encoding: 'buffer' })
  return nameOfBytes(bytes).replaceAll(sep, '/') === target
}

export function inTheWay(): DpsError {
  return new DpsError('ALREADY_EXISTS', 'something else with this name is in the way')
}

/** Some file systems can't sync. They answer EINVAL or ENOTSUP. */
async function syncFile(file: number): Promise<void> {
  await promisify(fsync)(file).catch((error) => {
    if (error.code !== 'EINVAL' && !isUnsupported(error)) throw error
  })
}

/** Some file systems, such as FAT, have no permissions. That is no error, because the bytes matter more. */
function restoreAttributes(path: string, { mode, mtimeNs }: FileAttributes): void {
  const ifSupported = (call: () => void) => {
    try {
      call()
    } catch (error) {
      if (!isUnsupported(error)) throw error
    }
  }
  ifSupported(() => chmodSync(localPath(path), mode & PERMISSIONS))
  const seconds = Number(mtimeNs) / 1e9
  // Node interprets a negative number as the current time.
  const time = seconds < 0 ? new Date(seconds * 1000) : seconds
  ifSupported(() => utimesSync(localPath(path), time, time))
}

/** Whether the file system, or the system, refuses this kind of call. */
function isUnsupported(error: unknown): boolean {
  const { code = '', syscall } = error as NodeJS.ErrnoException
  return syscall !== undefined && ['EPERM', 'ENOTSUP', 'ENOSYS'].includes(code)
}

/** Returns a unique name in the folder of `path`. After a crash, leftovers are recognised by their ending. */
export function temporaryBeside(path: string, tag = randomBytes(6).toString('hex')): string {
  // Shortened to leave room for the tag, because most file systems allow 255 bytes.
  const stem = Buffer.from(basename(path))
    .subarray(0, 200)
    .toString()
    .replace(/\uFFFD+$/, '')
  return join(dirname(path), `.${stem}.${tag}.dps-part`)
}

/** Gives errors of the local file system exit code 1. In an answer of the node, their codes have others. */
export function localError(path: string, error: unknown): unknown {
  if (!(error instanceof Error) || !('syscall' in error)) return error
  const { code, message } = toDpsError(error)
  const isFull = ['ENOSPC', 'EDQUOT'].includes((error as NodeJS.ErrnoException).code ?? '')
  return new DpsError(code, withPath(message, path), {
    cause: error,
    ...(isFull && {
      hint: 'free space on that disk and repeat the command, or write to another disk',
    }),
    exitCode: 1,
  })
}
