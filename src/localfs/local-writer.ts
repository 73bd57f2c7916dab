/**
 * The single code path through which the CLI and the library save local files, folders and
 * symlinks. A file gets its final name only after it is completely written, nothing is written
 * through a symlink, and everything is durable before a command reports "saved".
 */

import { randomBytes } from 'node:crypto'
import { chmodSync, closeSync, fsync, lstatSync, openSync, type Stats, utimesSync } from 'node:fs'
import { mkdir, readlink, rm, symlink } from 'node:fs/promises'
import { basename, dirname, join, sep } from 'node:path'
import { promisify } from 'node:util'
import { DpsError, renamePathSync, syncFolder, toDpsError, withPath } from '../base/index.js'
import { localPath, nameOfBytes } from '../content/index.js'
import { type FetchedSymlink, staysInside } from './symlinks.js'

/** Permission bits and modification time of a file in the namespace. */
export interface FileAttributes {
  mode: number
  mtimeNs: bigint
}

/**
 * Initial owner-only modes for new folders and files. They are used until the final mode is
 * applied, because that mode may be private.
 */
export const NEW_FOLDER_MODE = 0o700
export const NEW_FILE_MODE = 0o600

/**
 * Mask of the mode bits that are restored. It excludes the set-id and sticky bits, which only the
 * owner of this machine should set.
 */
const PERMISSIONS = 0o777
/**
 * Maximum number of concurrent fsync calls. File systems batch concurrent syncs, but each one keeps
 * a file descriptor open.
 */
const SYNCS_AT_ONCE = 64

/**
 * Durably saves files, folders and symlinks below `root`. Paths are given as lists of names
 * relative to `root`. Call {@link finish} or {@link abandon} when done.
 */
export class LocalWriter {
  readonly #root: string
  /** Folders that {@link finish} must finalize and sync, with children before their parents. */
  readonly #folders: {
    path: string
    attributes?: FileAttributes | undefined
    onlyIfChanged?: boolean
  }[] = []
  /** The folders in which this writer has created or replaced an entry. */
  readonly #changed = new Set<string>()
  /** Background fsync calls, oldest first. */
  readonly #syncs: Promise<void>[] = []
  #syncFailure: { error: unknown } | undefined

  constructor(root: string) {
    this.#root = root
  }

  /** Returns the local path for a list of names below the root. */
  pathOf(names: readonly string[]): string {
    return join(this.#root, ...names)
  }

  /**
   * Creates a folder unless it already exists.
   *
   * @param isPrivate creates the folder with owner-only access, because its real mode is applied
   *   later
   * @returns whether the folder was created
   * @throws ALREADY_EXISTS if something else has this name. That includes a symlink to a folder,
   *   because it could point anywhere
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

  /**
   * Registers a folder for {@link finish} to sync. If you pass attributes, register its subfolders
   * first. Attributes are applied last, because adding entries changes a folder's modification
   * time.
   */
  endFolder(names: readonly string[], attributes?: FileAttributes): void {
    this.#folders.push({ path: this.pathOf(names), attributes })
  }

  /**
   * Registers a folder that already existed, like {@link endFolder}. The folder is synced only if
   * this writer changes its entries.
   */
  endExistingFolder(names: readonly string[]): void {
    this.#folders.push({ path: this.pathOf(names), onlyIfChanged: true })
  }

  /**
   * Keeps an existing file that already has the right content, and corrects its attributes if they
   * differ.
   *
   * @param stats the file's stats, which must have passed {@link mayKeep}
   */
  async keep(names: readonly string[], stats: Stats, attributes?: FileAttributes): Promise<void> {
    if (attributes === undefined || hasAttributes(stats, attributes)) return
    const path = this.pathOf(names)
    // Open the file first, because the new mode may not allow opening it.
    const file = openSync(localPath(path), 'r')
    try {
      restoreAttributes(path, attributes)
    } finally {
      await this.#inBackground(syncFile(file).finally(() => closeSync(file)))
    }
  }

  /**
   * Applies the attributes to a completely written file and renames it to its final name. An
   * existing file with that name is replaced, but only after the new file is durable.
   *
   * @param written the file's current path, in the same folder. It may already be the final path
   * @param syncsFirst syncs the file before the rename even if it replaces nothing. Commit many
   *   such files concurrently
   * @param beforeRename runs immediately before each rename attempt, and may throw to prevent it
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
    // Open the file first, because the new mode may not allow opening it.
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
   * Creates a symlink. Call this only after all files have been written. An existing file or
   * symlink is replaced only if `replaces` is set.
   *
   * @returns the reason why the symlink was not created, or undefined on success
   */
  async makeLink(
    link: FetchedSymlink,
    { replaces = false, mayLeadOut = false },
  ): Promise<string | undefined> {
    const path = this.pathOf(link.path)
    const stats = statOf(path)
    if (stats !== undefined && (!replaces || stats.isDirectory())) return inTheWay().message
    if (!mayLeadOut && !(await staysInside(this.#root, link))) {
      return `the symlink may point outside the folder: ${link.target}`
    }
    if (stats?.isSymbolicLink() && (await hasTarget(path, link.target))) return undefined
    if (stats !== undefined) await rm(localPath(path))
    this.#changed.add(dirname(path))
    try {
      await symlink(localPath(link.target), localPath(path))
      return undefined
    } catch (error) {
      // Windows requires a privilege for symlinks.
      if (isUnsupported(error)) return 'this system does not allow creating symlinks'
      throw error
    }
  }

  /**
   * Applies the folders' attributes and waits until everything is durable.
   * @throws if a file could not be written
   */
  async finish(): Promise<void> {
    for (const { path, attributes, onlyIfChanged } of this.#folders.splice(0)) {
      if (onlyIfChanged && !this.#changed.has(path)) continue
      if (attributes !== undefined) restoreAttributes(path, attributes)
      await this.#inBackground(syncFolder(localPath(path)))
    }
    await this.abandon()
    if (this.#syncFailure !== undefined) throw this.#syncFailure.error
  }

  /** Waits until all files are closed, without finalizing the folders or reporting fsync errors. */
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
 * Saves a single file atomically, so that it appears either completely or not at all.
 *
 * @param options.temporary the temporary path to pass to `write`. If it is given, the caller must
 *   delete that file after a failure
 * @param write creates the file at the given path
 * @throws ALREADY_EXISTS if `path` exists at the time of the rename, unless `force` is set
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
    throw new DpsError('ALREADY_EXISTS', `${path} already exists`, {
      hint: 'overwrite it with: --force',
    })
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

/** Returns the `lstat` result for a path, or undefined if nothing exists there. */
export function statOf(path: string): Stats | undefined {
  return lstatSync(localPath(path), { throwIfNoEntry: false })
}

/**
 * Checks whether an existing file can be kept instead of being rewritten, assuming that its content
 * is the same. A file whose attributes need correcting cannot be kept if it has a different owner,
 * or if it has other hard links (in a backup, for example), because they would change too.
 */
export function mayKeep(stats: Stats, sizeBytes: number, attributes?: FileAttributes): boolean {
  if (!stats.isFile() || stats.size !== sizeBytes) return false
  if (attributes === undefined || hasAttributes(stats, attributes)) return true
  const user = process.getuid?.() ?? 0
  return stats.nlink === 1 && (user === 0 || stats.uid === user)
}

/**
 * Checks whether a file already has these attributes. Times are set as floating point numbers, so
 * they may be off by a microsecond. On Windows, only the write permission is compared.
 */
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

/** Returns the ALREADY_EXISTS error for a name that is taken by another entry. */
export function inTheWay(): DpsError {
  return new DpsError('ALREADY_EXISTS', 'another file or folder with this name is in the way')
}

/** Calls fsync, ignoring EINVAL and ENOTSUP from file systems that do not support it. */
async function syncFile(file: number): Promise<void> {
  await promisify(fsync)(file).catch((error) => {
    if (error.code !== 'EINVAL' && !isUnsupported(error)) throw error
  })
}

/**
 * Sets a file's mode and modification time. Errors from file systems without permissions, such as
 * FAT, are ignored because the content matters more.
 */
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

/**
 * Checks whether an error means that the file system or the operating system does not permit or
 * support the call.
 */
function isUnsupported(error: unknown): boolean {
  const { code = '', syscall } = error as NodeJS.ErrnoException
  return syscall !== undefined && ['EPERM', 'ENOTSUP', 'ENOSYS'].includes(code)
}

/**
 * Returns a unique temporary path in the same folder as `path`. Its `.dps-part` suffix identifies
 * leftovers after a crash.
 */
export function temporaryBeside(path: string, tag = randomBytes(6).toString('hex')): string {
  return join(dirname(path), `.${stemOf(path)}.${tag}.dps-part`)
}

/**
 * Returns the name at the end of a path, truncated to leave space for a suffix, because most file
 * systems limit names to 255 bytes.
 */
export function stemOf(path: string): string {
  return Buffer.from(basename(path))
    .subarray(0, 200)
    .toString()
    .replace(/\uFFFD+$/, '')
}

/**
 * Converts a local file system error into a DpsError with exit code 1, and returns other errors
 * unchanged. The same error codes map to other exit codes when they come from the node.
 */
export function localError(path: string, error: unknown): unknown {
  if (!(error instanceof Error) || !('syscall' in error)) return error
  const { code, message } = toDpsError(error)
  const isFull = ['ENOSPC', 'EDQUOT'].includes((error as NodeJS.ErrnoException).code ?? '')
  return new DpsError(code, withPath(message, path), {
    cause: error,
    ...(isFull && {
      hint: 'free up space on that disk and run the command again, or write to another disk',
    }),
    exitCode: 1,
  })
}
