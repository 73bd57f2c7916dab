/**
 * Manages a node's data directory: its layout, its format version, and the lock that keeps out a
 * second process.
 *
 * The file `version.json` identifies a folder as a data directory, and records its format and
 * feature level. Opening checks the format and the underlying pool before it writes anything, so a
 * directory from an incompatible build, or one with a missing disk, is left untouched. It then
 * takes the lock and probes the file system.
 *
 * A new data directory is created only in a folder that has no unrelated files. If data exists but
 * the version file is missing, the directory is reported as corrupt instead of being initialised
 * again. For the same reason, erasing deletes the version file after all other data, so that an
 * interrupted erase can be run again.
 */
import { chmod, mkdir, readdir, rm, stat } from 'node:fs/promises'
import { basename, dirname, join, resolve } from 'node:path'
import {
  checkVersionFile,
  DpsError,
  FORMAT,
  OWN_STAMP,
  otherDisks,
  refuseNewerData,
  shellWord,
  toDpsError,
  versionFileOf,
  writeCommand,
} from '../../base/index.js'
import { checkDiskFormat, diskIdOf, eraseDisk } from './disk-list.js'
import { releaseBallast } from './disk-space.js'
import { exposureByOwner, PROBE_FOLDER, probeFileSystem } from './file-system-probe.js'
import { LockFile } from './lock-file.js'
import { DATA_DIRECTORY } from './missing-files.js'
import { POOL_FOLDER, PoolGuard, type PoolGuardInit } from './pool-guard.js'
import { makePrivate } from './private-folder.js'

const EXIT_NO_DATA_DIR = 10

/**
 * The absolute paths of the files and folders in a data directory. See
 * docs/internals/formats.md#data-directory.
 */
export interface DataDirPaths {
  root: string
  config: string
  version: string
  lock: string
  identity: string
  /**
   * File with the address and token of the node's API. It exists only while the node is running,
   * and only its owner can read it.
   */
  api: string
  disk: string
  /** File that lists the node's disks. It exists only if the node has disks other than `disk`. */
  disks: string
  /**
   * File that lists the protected disks, each of which runs its own cluster member.
   */
  protectedDisks: string
  meta: string
  dht: string
  /** Folder with this node's replica of the cluster metadata. */
  raft: string
  /** File with the keys that encrypt the stored history. */
  historyKeys: string
  /** Folder with the vault indexes, which are only caches. */
  vaults: string
  /** Folder with the log files of this node's mount points. */
  mounts: string
  /** Folder with this node's audit log. */
  audit: string
  /** Folder with the relays that this machine uses, and the households that it relays for. */
  relay: string
  /** Folder with the newest order of each name that this node has resolved. */
  seenNames: string
  /** Empty file that exists until the node has first listened, and allows it to pick free ports. */
  firstStart: string
  /** File with the log of a node that was started with `--background`. */
  log: string
}

/** Name of the data directory in the folder of a protected disk. */
export const MEMBER_FOLDER = 'member'

/** A data directory that this process has locked. */
export class DataDir {
  readonly paths: DataDirPaths
  /** A warning to log if `version.json` or its copy was corrupt. */
  readonly warning: string | undefined
  /**
   * A warning that is set if the directory can't be made private, which means that other users can
   * access it.
   */
  readonly exposure: DpsError | undefined
  /**
   * The guard for a directory on a file system that can lose some of its disks, such as a pool.
   * Undefined on other file systems.
   */
  readonly pool: PoolGuard | undefined
  readonly #lock: LockFile

  private constructor(
    paths: DataDirPaths,
    lock: LockFile,
    { warning, exposure, pool }: Pick<DataDir, 'warning' | 'exposure' | 'pool'>,
  ) {
    this.pool = pool
    this.exposure = exposure
    this.paths = paths
    this.warning = warning
    this.#lock = lock
  }

  /**
   * Returns the absolute paths of the files and folders in a data directory, without accessing the
   * disk.
   */
  static pathsOf(path: string): DataDirPaths {
    const root = resolve(path)
    return {
      root,
      config: join(root, 'config.toml'),
      version: join(root, 'version.json'),
      lock: join(root, 'lock'),
      identity: join(root, 'identity.key'),
      api: join(root, 'api.json'),
      disk: join(root, 'disk'),
      disks: join(root, 'disks.json'),
      protectedDisks: join(root, 'disks.json.protected'),
      meta: join(root, 'meta'),
      dht: join(root, 'dht'),
      raft: join(root, 'raft'),
      historyKeys: join(root, 'history.keys'),
      vaults: join(root, 'vaults'),
      mounts: join(root, 'mounts'),
      audit: join(root, 'audit'),
      relay: join(root, 'relay'),
      seenNames: join(root, 'seen-names'),
      firstStart: join(root, 'first-start'),
      log: join(root, 'background.log'),
    }
  }

  /** Checks whether a data directory of any format version exists at `path`. */
  static async exists(path: string): Promise<boolean> {
    return versionFileOf(path).exists()
  }

  /**
   * Opens a data directory, creating it if requested, and locks it for this process until
   * {@link close}.
   *
   * @param options.acceptsLoss opens the directory even if a disk in its pool is missing
   * @throws UNAVAILABLE if a disk in the directory's pool is missing
   * @throws FAILED_PRECONDITION, without modifying anything, if there is no data directory (exit
   *   code 10), another process is using it (exit code 11), it has a different format, the folder
   *   contains unrelated files, or its file system can't hold databases or keep a new directory
   *   private
   * @throws DATA_LOSS if the version file is corrupt and has no intact copy
   */
  static async open(
    path: string,
    { create, ...poolOptions }: { create: boolean } & PoolOptions,
  ): Promise<DataDir> {
    const paths = DataDir.pathsOf(path)
    await DataDir.checkFormat(path)
    let pool = await inspectPool(paths, poolOptions)
    if (!(await DataDir.exists(path))) {
      const hasLostFiles = pool?.warning !== undefined
      if (!create && !hasLostFiles) {
        throw new DpsError('FAILED_PRECONDITION', `no data directory at ${paths.root}`, {
          exitCode: EXIT_NO_DATA_DIR,
          hint: 'create one with: dps-node init',
        })
      }
      // If the version file is missing but data exists, the directory is corrupt, not new.
      if (hasLostFiles || (await stat(paths.disk).catch(() => undefined))) {
        throw new DpsError(
          'DATA_LOSS',
          `${paths.version} is missing, but the directory contains data`,
          {
            hint: versionHint(paths),
          },
        )
      }
      await refuseForeignFolder(paths.root)
      await makeRoot(paths.root)
      pool ??= await inspectPool(paths, poolOptions)
    }
    const lock = await takeLock(paths)
    try {
      await releaseBallast(paths.disk)
      await makePrivate(paths.root)
      const probed = await probeFileSystem(paths.root)
      // Existing data must keep opening, but new keys never go where others can read them.
      if (probed.exposure && !(await DataDir.exists(path))) throw refusalOf(probed.exposure)
      const exposure = probed.exposure ?? (await exposureByOwner(paths.root))
      const warning = await checkVersion(paths, create)
      await pool?.start()
      return new DataDir(paths, lock, { warning, exposure, pool })
    } catch (error) {
      await lock.release()
      throw error
    }
  }

  /**
   * Checks, without modifying anything, that this build supports the directory's format version and
   * feature level. It also checks the disk marker, in case the version file was lost or edited.
   *
   * @param path a data directory or a single disk
   * @throws FAILED_PRECONDITION with the reason OTHER_FORMAT
   */
  static async checkFormat(path: string): Promise<void> {
    const { root, disk } = DataDir.pathsOf(path)
    const version = await versionFileOf(root)
      .read()
      .catch(() => undefined)
    refuseNewerData(root, checkVersionFile(version?.value, root))
    await checkDiskFormat(disk)
    await checkDiskFormat(root)
  }

  /**
   * Checks, without modifying anything, that no disk in the directory's pool is missing.
   *
   * @throws the same errors as `PoolGuard.inspect`
   */
  static async checkPool(path: string): Promise<void> {
    await inspectPool(DataDir.pathsOf(path), {})
  }

  /**
   * Raises the feature level in the version file, so that builds with a lower level refuse to open
   * the directory. The level is never lowered.
   */
  static async raiseLevel(path: string, level: number): Promise<void> {
    const { root } = DataDir.pathsOf(path)
    const { value } = await versionFileOf(root).read()
    if (checkVersionFile(value, root) < level) await writeVersion(root, level)
  }

  /**
   * Returns the id of the process that holds the directory's lock, or undefined if the lock is free
   * or held by this process.
   */
  static processUsing(path: string): Promise<number | undefined> {
    return LockFile.holder(DataDir.pathsOf(path).lock)
  }

  /**
   * Whether the previous process that used the directory exited uncleanly, because it was killed or
   * lost power.
   */
  get wasUnclean(): boolean {
    return this.#lock.wasLeft
  }

  /** Stops the pool guard and releases the lock. */
  async close(): Promise<void> {
    await this.pool?.stop()
    await this.#lock.release()
  }

  /**
   * Deletes the data that a node has stored in the directory. The settings and unrelated files are
   * kept. The identity is deleted only if `identity` is true. An interrupted call can be repeated.
   *
   * @throws FAILED_PRECONDITION if the directory has a different format, or another process is
   *   using it (exit code 11)
   */
  static async erase(path: string, { identity }: { identity: boolean }): Promise<void> {
    const paths = DataDir.pathsOf(path)
    await DataDir.checkFormat(path)
    const lock = await takeLock(paths)
    try {
      await eraseOtherDisks(paths)
      // Delete the version file last, because without it the remaining data would look like a
      // corrupt directory.
      for (const data of [
        POOL_FOLDER,
        paths.disk,
        paths.disks,
        paths.meta,
        paths.dht,
        paths.raft,
        paths.historyKeys,
        paths.vaults,
        paths.mounts,
        paths.audit,
        paths.seenNames,
        paths.log,
        paths.api,
        PROBE_FOLDER,
        paths.version,
      ]) {
        const name = basename(data)
        // Go in reverse order, so that `<name>.copy` is deleted before the original.
        for (const found of (await readdir(paths.root)).sort().reverse()) {
          // Earlier states of a replica are stored next to it as `raft.<something>`.
          if (found !== name && !found.startsWith(`${name}.`)) continue
          await rm(join(paths.root, found), { recursive: true, force: true })
        }
      }
      // The drive's relays go with it, but not the households that rely on this machine.
      for (const file of ['drive.json.copy', 'drive.json'])
        await rm(join(paths.relay, file), { force: true })
      if (!identity) return
      for (const file of [paths.firstStart, `${paths.identity}.copy`, paths.identity])
        await rm(file, { force: true })
    } finally {
      await lock.release()
    }
  }
}

/**
 * Matches the names that a folder may contain and still be initialised as a data directory: a
 * prepared `config.toml` or identity, the sync configuration, relays, leftovers from an interrupted first
 * start, and `lost+found` on a freshly formatted disk.
 */
const EXPECTED =
  /^(background\.log|config\.toml|first-start|identity\.key|lock|relay|sync|version\.json|lost\+found)(\.|$)/

type PoolOptions = Pick<PoolGuardInit, 'acceptsLoss' | 'isDevice'>

function inspectPool({ root }: DataDirPaths, options: PoolOptions): Promise<PoolGuard | undefined> {
  return PoolGuard.inspect({ folder: root, kind: DATA_DIRECTORY, dataDir: root, ...options })
}

/**
 * Erases the node's additional disks. Disks that are not mounted are skipped and keep their files.
 */
async function eraseOtherDisks({ root }: DataDirPaths): Promise<void> {
  for (const { id, path } of await otherDisks(root)) {
    if ((await diskIdOf(path)) === id) await eraseDisk(path)
  }
}

async function refuseForeignFolder(path: string): Promise<void> {
  // If the folder is missing or unreadable, the following mkdir reports the problem.
  const names = await readdir(path).catch(() => [])
  const foreign = names.find(
    (name) => !EXPECTED.test(name) && ![PROBE_FOLDER, POOL_FOLDER].includes(name),
  )
  if (foreign === undefined) return
  const what = `${path} is not a data directory and is not empty: it contains ${JSON.stringify(foreign)}`
  throw new DpsError('FAILED_PRECONDITION', what, {
    hint: 'choose an empty or new folder with: --data-dir DIR',
  })
}

function refusalOf({ message, hint }: DpsError): DpsError {
  return new DpsError('FAILED_PRECONDITION', `${message}. No data directory was created`, {
    hint: `${hint}. Or choose another --data-dir, and store only files here: dps-node disk add FOLDER`,
  })
}

async function makeRoot(path: string): Promise<void> {
  try {
    await makeFolders(path)
    await chmod(path, 0o700).catch(unlessUnsupported)
  } catch (error) {
    const why = WHY_NO_FOLDER[(error as NodeJS.ErrnoException).code ?? '']
    if (why === undefined) throw error
    throw new DpsError('FAILED_PRECONDITION', `can't create a folder at ${path}: ${why}`, {
      cause: error,
      hint: 'choose a different location with: --data-dir DIR',
    })
  }
}

/**
 * Ignores the errors that `chmod` returns on FAT, on some network drives, and for another user's
 * folder, and rethrows all others. `open` later checks whether the directory is private.
 */
function unlessUnsupported(error: NodeJS.ErrnoException): void {
  if (!['EPERM', 'ENOSYS', 'ENOTSUP'].includes(error.code ?? '')) throw error
}

const IN_THE_WAY = 'a file or a broken symlink is in the way'
const WHY_NO_FOLDER: Readonly<Record<string, string>> = {
  EEXIST: IN_THE_WAY,
  ENOTDIR: IN_THE_WAY,
  EROFS: 'its file system is read-only',
  // The parents exist at this point, so the file system itself is rejecting the folder.
  ENOENT: "its file system doesn't allow new folders",
}

/**
 * Creates a folder and its parents. It avoids mkdir's `recursive` option, which has been seen to
 * hang.
 */
async function makeFolders(path: string, { again = false } = {}): Promise<void> {
  try {
    await mkdir(path, { mode: 0o700 })
  } catch (error) {
    if (await isFolder(path)) return
    const isMissingParent = (error as NodeJS.ErrnoException).code === 'ENOENT'
    if (!isMissingParent || again || dirname(path) === path) throw error
    await makeFolders(dirname(path))
    await makeFolders(path, { again: true })
  }
}

async function isFolder(path: string): Promise<boolean> {
  return stat(path).then(
    (stats) => stats.isDirectory(),
    () => false,
  )
}

/**
 * Acquires the directory's lock. If the disk is full, it shrinks or deletes the ballast file and
 * retries.
 */
async function takeLock(paths: DataDirPaths): Promise<LockFile> {
  try {
    return await LockFile.take(paths.lock, paths.root)
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'EROFS') {
      throw new DpsError('FAILED_PRECONDITION', `${paths.root} is on a read-only file system`, {
        cause: error,
        hint: `remount it read-write, or copy its files out with: dps-node salvage ${shellWord(paths.root)} --to OUT`,
      })
    }
    if (toDpsError(error).code !== 'RESOURCE_EXHAUSTED') throw error
    if (await releaseBallast(paths.disk)) return await LockFile.take(paths.lock, paths.root)
    throw new DpsError('RESOURCE_EXHAUSTED', `the disk holding ${paths.root} is full`, {
      cause: error,
      hint: 'free up space on that disk, then try again',
    })
  }
}

function writeVersion(root: string, level?: number): Promise<void> {
  const stamp = { dataFormat: FORMAT, commit: OWN_STAMP.commit, level }
  return versionFileOf(root).write(`${JSON.stringify(stamp)}\n`)
}

/**
 * Creates the version file, or repairs it from its copy.
 *
 * @returns a warning if the file or its copy was corrupt
 */
async function checkVersion(paths: DataDirPaths, create: boolean): Promise<string | undefined> {
  const file = versionFileOf(paths.root)
  const { value, isCorrupt, repair } = await file.read()
  if (value !== undefined) return await repair()
  if (isCorrupt || !create) throw file.corruptError(versionHint(paths))
  // `reset --identity` in release 0.2.0 leaves the identity's copy behind. Delete it so that the
  // old identity isn't restored.
  if (!(await stat(paths.identity).catch(() => undefined)))
    await rm(`${paths.identity}.copy`, { force: true })
  await writeVersion(paths.root)
  return undefined
}

function versionHint({ version }: DataDirPaths): string {
  return `check that all of the directory's disks are mounted, then recreate the file with: ${writeCommand(version, JSON.stringify({ dataFormat: FORMAT }))}`
}
