/** A node's data directory: its layout, its format version, and a lock against a second process. */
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
import { makeRoom } from './disk-space.js'
import { exposureByOwner, PROBE_FOLDER, probeFileSystem } from './file-system-probe.js'
import { LockFile } from './lock-file.js'
import { DATA_DIRECTORY } from './missing-files.js'
import { POOL_FOLDER, PoolGuard, type PoolGuardInit } from './pool-guard.js'
import { makePrivate } from './private-folder.js'

const EXIT_NO_DATA_DIR = 10

/** The absolute paths of the files and folders in a data directory. See docs/internals/formats.md#data-directory. */
export interface DataDirPaths {
  root: string
  config: string
  version: string
  lock: string
  identity: string
  /** Exists while a node runs: the address and the token of its API. Only the owner can read it. */
  api: string
  disk: string
  /** Lists the disks of the node if it has others than `disk`. */
  disks: string
  /** Lists the disks that have members of their own. `reset` of release 0.2.0 also deletes a file with this name. */
  protectedDisks: string
  meta: string
  dht: string
  /** This node's replica of its cluster's metadata. */
  raft: string
  /** The keys with which the stored history is encrypted. */
  historyKeys: string
  /** The indexes of vaults. They are caches. */
  vaults: string
  /** Logs of the folders at which the cluster is mounted. */
  mounts: string
  /** The audit log of this node. */
  audit: string
}

/** A data directory that this process has locked. */
export class DataDir {
  readonly paths: DataDirPaths
  /** For the log, if `version.json` or its copy was corrupt. */
  readonly warning: string | undefined
  /** A warning if the file system can't keep the directory from other users. */
  readonly exposure: DpsError | undefined
  /** Set if the directory is on a file system that can lose a part, such as a pool. */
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
    }
  }

  /** Whether there is a data directory, of any version. */
  static async exists(path: string): Promise<boolean> {
    return versionFileOf(path).exists()
  }

  /**
   * Locks the directory for this process until {@link close}.
   *
   * @param options.acceptsLoss opens it even if a disk of its pool is missing
   * @throws UNAVAILABLE when a disk of its pool is missing; FAILED_PRECONDITION when there is no data directory (exit 10), when another process
   * uses it (exit 11), when it has another format, when the folder holds other files, or when its file system
   * can't hold databases (in these cases nothing is touched); DATA_LOSS when its version file is corrupt and has no intact copy.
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
      // If the version file is missing but data exists, the directory is damaged, not new.
      if (hasLostFiles || (await stat(paths.disk).catch(() => undefined))) {
        throw new DpsError(
          'DATA_LOSS',
          `${paths.version} is missing, although there is data beside it`,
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
      await makeRoom(paths.disk)
      await makePrivate(paths.root)
      const probed = await probeFileSystem(paths.root)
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
   * Checks the format version and the feature level without changing anything. It also reads the marker of the disk, in case the version file
   * was lost or edited.
   *
   * @param path a data directory, or a single disk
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

  /** Checks without changing anything that no disk of the directory's pool is missing. @throws as `PoolGuard.inspect` */
  static async checkPool(path: string): Promise<void> {
    await inspectPool(DataDir.pathsOf(path), {})
  }

  /** From now on, programs of a lower feature level refuse the directory. The level never falls. */
  static async raiseLevel(path: string, level: number): Promise<void> {
    const { root } = DataDir.pathsOf(path)
    const { value } = await versionFileOf(root).read()
    if (checkVersionFile(value, root) < level) await writeVersion(root, level)
  }

  /** Process id of another process that uses the directory. */
  static processUsing(path: string): Promise<number | undefined> {
    return LockFile.holder(DataDir.pathsOf(path).lock)
  }

  /** Whether the last process that used the directory was killed, or lost its power. */
  get wasUnclean(): boolean {
    return this.#lock.wasLeft
  }

  async close(): Promise<void> {
    await this.pool?.stop()
    await this.#lock.release()
  }

  /**
   * Deletes the data that a node stored here. Settings stay, and so does the identity unless
   * `identity` is set. Nothing else in the directory is touched. If it was interrupted, call it
   * again.
   *
   * @throws FAILED_PRECONDITION, when the directory has another format, or another process uses it (exit 11)
   */
  static async erase(path: string, { identity }: { identity: boolean }): Promise<void> {
    const paths = DataDir.pathsOf(path)
    await DataDir.checkFormat(path)
    const lock = await takeLock(paths)
    try {
      await eraseOtherDisks(paths)
      // The version file is deleted last: without it, the rest would look like a damaged
      // directory.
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
        paths.api,
        PROBE_FOLDER,
        paths.version,
      ]) {
        const name = basename(data)
        // In reverse order, so that `<name>.copy` is deleted before its file.
        for (const found of (await readdir(paths.root)).sort().reverse()) {
          // Earlier states of a replica are stored beside it, as `raft.<something>`.
          if (found !== name && !found.startsWith(`${name}.`)) continue
          await rm(join(paths.root, found), { recursive: true, force: true })
        }
      }
      if (!identity) return
      for (const key of [`${paths.identity}.copy`, paths.identity]) await rm(key, { force: true })
    } finally {
      await lock.release()
    }
  }
}

/**
 * Names that a folder may contain and still become a data directory: a prepared `config.toml` or
 * identity, folders to sync, leftovers of an interrupted first start, and what a freshly formatted disk has.
 */
const EXPECTED = /^(config\.toml|identity\.key|lock|sync|version\.json|lost\+found)(\.|$)/

type PoolOptions = Pick<PoolGuardInit, 'acceptsLoss' | 'isDevice'>

function inspectPool({ root }: DataDirPaths, options: PoolOptions): Promise<PoolGuard | undefined> {
  return PoolGuard.inspect({ folder: root, kind: DATA_DIRECTORY, dataDir: root, ...options })
}

/** A disk that isn't mounted keeps its files. */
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
  const what = `${path} is not a data directory and not empty: it contains ${JSON.stringify(foreign)}`
  throw new DpsError('FAILED_PRECONDITION', what, {
    hint: 'choose an empty or a new folder with: --data-dir DIR',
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
      hint: 'choose another with: --data-dir DIR',
    })
  }
}

/** FAT and some network drives reject `chmod`, as does a folder of another user. `open` then reports that the directory is not private. */
function unlessUnsupported(error: NodeJS.ErrnoException): void {
  if (!['EPERM', 'ENOSYS', 'ENOTSUP'].includes(error.code ?? '')) throw error
}

const IN_THE_WAY = 'a file or a dangling link is in the way'
const WHY_NO_FOLDER: Readonly<Record<string, string>> = {
  EEXIST: IN_THE_WAY,
  ENOTDIR: IN_THE_WAY,
  EROFS: 'its file system is read-only',
  // The parents exist by then, so the file system itself refuses the folder.
  ENOENT: 'its file system allows no new folders',
}

/** Creates a folder and its parents. mkdir's `recursive` option is not used, because it has hung. */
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

/** Takes the lock. On a full disk it deletes the ballast file first, if there is one. */
async function takeLock(paths: DataDirPaths): Promise<LockFile> {
  try {
    return await LockFile.take(paths.lock, paths.root)
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'EROFS') {
      throw new DpsError('FAILED_PRECONDITION', `${paths.root} is on a read-only file system`, {
        cause: error,
        hint: `mount it for writing, or copy its files out with: dps-node salvage ${shellWord(paths.root)} --to OUT`,
      })
    }
    if (toDpsError(error).code !== 'RESOURCE_EXHAUSTED') throw error
    if (await makeRoom(paths.disk)) return await LockFile.take(paths.lock, paths.root)
    throw new DpsError('RESOURCE_EXHAUSTED', `the disk of ${paths.root} is full`, {
      cause: error,
      hint: 'free space on that disk, then try again',
    })
  }
}

function writeVersion(root: string, level?: number): Promise<void> {
  const stamp = { dataFormat: FORMAT, commit: OWN_STAMP.commit, level }
  return versionFileOf(root).write(`${JSON.stringify(stamp)}\n`)
}

/** Creates or repairs the version file. @returns a warning if it was corrupt */
async function checkVersion(paths: DataDirPaths, create: boolean): Promise<string | undefined> {
  const file = versionFileOf(paths.root)
  const { value, isCorrupt, repair } = await file.read()
  if (value !== undefined) return await repair()
  if (isCorrupt || !create) throw file.corruptError(versionHint(paths))
  // `reset --identity` of release 0.2.0 leaves the copy behind, which must not bring the old identity back.
  if (!(await stat(paths.identity).catch(() => undefined)))
    await rm(`${paths.identity}.copy`, { force: true })
  await writeVersion(paths.root)
  return undefined
}

function versionHint({ version }: DataDirPaths): string {
  return `check that all of its disks are mounted, then create it again with: ${writeCommand(version, JSON.stringify({ dataFormat: FORMAT }))}`
}
