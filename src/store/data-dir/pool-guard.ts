/**
 * Prevents a data directory or disk from being used while a disk in its underlying pool is missing.
 * The pool stays mounted in that case, so the databases look corrupt, and repairing them would
 * delete files that are needed once the missing disk returns.
 *
 * The guard uses two kinds of evidence. Both accept a folder that was moved, copied or drained with
 * all its files:
 *
 * - Every mergerfs branch that holds part of the folder gets a witness: an empty file with a unique
 *   name. A record that lists all witnesses is stored on every branch, so a missing witness reveals
 *   a missing branch.
 * - Other files are missing, and the folder is on a pool, or on a file system that has shrunk or
 *   has no record.
 *
 * On a local file system, nothing is recorded or rejected, so automatic repair needs no user
 * intervention there. See docs/how-to/disks.md#file-systems.
 */
import { randomUUID } from 'node:crypto'
import { mkdir, readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { DpsError, SerialQueue, shellWord, syncFolder, writeFileDurably } from '../../base/index.js'
import {
  branchPathsOf,
  type DiskLayout,
  mayHaveLostDisk,
  maySpanDisks,
  readLayout,
} from '../../fs-layout/index.js'
import { guardDatabases } from '../../leveldb/index.js'
import { type FolderKind, missingFiles, namesIn } from './missing-files.js'
import { mountOf } from './mount-of.js'

/** Name of the subfolder that contains the pool record and the witness files. */
export const POOL_FOLDER = 'dps-pool'
const RECORD = 'layout.json'
/**
 * Matches witness file names: `<generation>.<id>.witness`. A new generation starts when the folder
 * is created and whenever a loss is accepted.
 */
const WITNESS = /^([\w-]+)\.[\w-]+\.witness$/
/**
 * Matches the mount types of pool file systems. A pool's reported size may not reveal a missing
 * disk, because the pool then includes the file system underneath that disk's mount point.
 */
const POOL_TYPE = /^fuse\.(mergerfs|shfs|unionfs|mhddfs)/

interface PoolRecord {
  layout: DiskLayout
  witnesses: string[]
  /** The {@link FolderKind.essentials} that were present when the record was written. */
  entries: string[]
  /** Missing files whose loss the user has accepted, and that may not have been repaired yet. */
  accepted: string[]
}

export interface PoolGuardInit {
  folder: string
  kind: FolderKind
  /** Path of the data directory, which is used in the error hint. */
  dataDir: string
  /**
   * True on a device, which has no `verify --repair` command and therefore gets a different hint.
   */
  isDevice?: boolean
  /** Accepts the currently missing files as permanently lost. Later losses are not covered. */
  acceptsLoss?: boolean
}

/**
 * Guards a folder on a pooled file system, and blocks opening or repairing its databases while part
 * of the pool is missing.
 */
export class PoolGuard {
  readonly #init: PoolGuardInit
  readonly #path: string
  readonly #checks = new SerialQueue()
  #record: PoolRecord | undefined
  #accepted: string[] = []
  #warning: string | undefined
  #release: (() => void) | undefined

  private constructor(init: PoolGuardInit, record: PoolRecord | undefined) {
    this.#init = init
    this.#path = join(init.folder, POOL_FOLDER)
    this.#record = record
  }

  /**
   * Checks, without modifying anything, that no part of a folder is missing, and creates a guard
   * for it.
   *
   * @returns undefined if the folder is on a local file system and needs no guard
   * @throws UNAVAILABLE if part of the folder is missing, or FAILED_PRECONDITION if it mixes two
   *   generations
   */
  static async inspect(init: PoolGuardInit): Promise<PoolGuard | undefined> {
    // An unreadable folder is reported elsewhere.
    const names = await namesIn(join(init.folder, POOL_FOLDER)).catch(() => [])
    if (names.length === 0 && (await isLocal(init.folder))) return undefined
    const guard = new PoolGuard(init, await readRecord(join(init.folder, POOL_FOLDER, RECORD)))
    await guard.#inspect()
    return guard
  }

  async #inspect(): Promise<void> {
    const { folder, acceptsLoss } = this.#init
    const layout = await readLayout(folder)
    const isPool = POOL_TYPE.test(await mountTypeOf(folder)) || layout.branches.length > 0
    // If the record is missing, it may be on the missing disk.
    const isSuspect = isPool || this.#record === undefined
    const missing = await this.#findMissing(layout, isSuspect)
    const unexpected = this.#unaccepted(missing)
    if (unexpected.length > 0 && !acceptsLoss) throw this.#missingPartError(unexpected, layout)
    if (unexpected.length > 0)
      this.#warning = `accepted the loss of part of ${folder} (${unexpected[0]} is missing)`
    this.#accepted = missing
  }

  /** A warning to log if {@link inspect} accepted a new loss. */
  get warning(): string | undefined {
    return this.#warning
  }

  /**
   * Records the pool layout and guards the folder's databases until {@link stop}. Only the process
   * that holds the data directory's lock may call it.
   */
  async start(): Promise<void> {
    const { folder } = this.#init
    if (await isLocal(folder)) return await removeRecord(this.#path).catch(() => {})
    if (this.#warning !== undefined) {
      await removeRecord(this.#path)
      this.#record = undefined
    }
    // Force the save, because a restore or rebalance can leave a branch without a witness even
    // though the layout is unchanged.
    await this.#save(await readLayout(folder), { force: true })
    this.#release = guardDatabases(folder, async () => {
      const problem = await this.problem()
      if (problem !== undefined) throw problem
    })
  }

  /**
   * Rechecks a folder that is in use, and records any additional disks that it has spread to.
   *
   * @returns the error that {@link inspect} would throw, if any. I/O errors are ignored and left to
   *   the code that handles failing disks
   */
  problem(): Promise<DpsError | undefined> {
    const check = async () => {
      if (this.#release === undefined) return
      const layout = await readLayout(this.#init.folder)
      const missing = this.#unaccepted(await this.#findMissing(layout, false))
      if (missing.length > 0) throw this.#missingPartError(missing, layout)
      await this.#save(layout)
    }
    return this.#checks.run(check).then(
      () => undefined,
      (error) => (error instanceof DpsError ? error : undefined),
    )
  }

  /**
   * Stops guarding the databases. It first records the layout one last time, unless part of the
   * folder is missing.
   */
  async stop(): Promise<void> {
    await this.problem()
    this.#release?.()
    this.#release = undefined
  }

  /**
   * Returns the relative paths of all missing files, including witness files.
   *
   * @param isSuspect checks the databases for missing files even if the layout has not shrunk
   */
  async #findMissing(layout: DiskLayout, isSuspect: boolean): Promise<string[]> {
    const { folder, kind } = this.#init
    const record = this.#record
    const present = await witnessesIn(this.#path)
    if (new Set(present.map(generationOf)).size > 1) throw mixedGenerationsError(folder)
    const witnesses = (record?.witnesses ?? [])
      .filter((name) => !present.includes(name))
      .map((name) => `${POOL_FOLDER}/${name}`)
    // Return early, because a disk that stays missing is checked every few seconds and the check
    // must be cheap.
    if (witnesses.length > 0 && !this.#init.acceptsLoss) return witnesses
    const hasShrunk = record !== undefined && mayHaveLostDisk(record.layout, layout)
    if (!hasShrunk && !isSuspect) return witnesses
    const expected = hasShrunk ? record.entries : []
    return [...witnesses, ...(await missingFiles(folder, kind, expected))]
  }

  #unaccepted(missing: string[]): string[] {
    return missing.filter((path) => !this.#record?.accepted.includes(path))
  }

  /**
   * Writes the witness files and the pool record. Unless forced, it writes only if something has
   * changed, so that idle disks can spin down. A full or read-only pool keeps its old record.
   */
  async #save(layout: DiskLayout, { force = false } = {}): Promise<void> {
    const { folder, kind } = this.#init
    const names = await namesIn(folder)
    const entries = [kind.marker, ...kind.essentials].filter((name) => names.includes(name))
    const before = this.#record
    const isCurrent =
      before !== undefined &&
      !mayHaveLostDisk(before.layout, layout) &&
      !mayHaveLostDisk(layout, before.layout) &&
      String([before.entries, before.accepted]) === String([entries, this.#accepted])
    if (isCurrent && !force) return
    const branches = (await branchPathsOf(folder)).map((branch) => join(branch, POOL_FOLDER))
    const [witness] = await witnessesIn(this.#path)
    const generation = witness === undefined ? randomUUID() : generationOf(witness)
    // Inside a container, the pool is visible but its branches are not, so fall back to the pool
    // itself.
    const places = await whereItWorks(branches, (path) => addWitness(path, generation))
    if (places.length === 0)
      places.push(...(await whereItWorks([this.#path], (path) => addWitness(path, generation))))
    const witnesses = [
      ...new Set([...(before?.witnesses ?? []), ...(await witnessesIn(this.#path))]),
    ]
    const record = { layout, witnesses, entries, accepted: this.#accepted }
    const text = `${JSON.stringify(record)}\n`
    await whereItWorks(places, (path) => writeFileDurably(join(path, RECORD), text))
    this.#record = record
  }

  #missingPartError(missing: string[], layout: DiskLayout): DpsError {
    const { folder, dataDir, isDevice } = this.#init
    const branches = this.#record?.layout.branches ?? []
    const gone = branches.filter((branch) => !layout.branches.includes(branch))
    const evidence =
      gone.length > 0 ? `it was also in ${gone.join(', ')}` : `${missing[0]} is missing`
    const remedy = isDevice
      ? `delete the folder ${this.#path}`
      : `stop the node and accept the loss: dps-node verify --repair --force --data-dir ${shellWord(dataDir)}`
    return new DpsError(
      'UNAVAILABLE',
      `part of ${folder} is missing, probably because a disk in its pool is not mounted (${evidence}). The folder won't be used or repaired until this is resolved`,
      {
        hint: `remount all disks in the pool. If, and only if, the files are permanently lost, ${remedy}`,
      },
    )
  }
}

async function isLocal(folder: string): Promise<boolean> {
  // `fuseblk` is FUSE on a single disk, such as exFAT or NTFS.
  return !maySpanDisks(await readLayout(folder)) || (await mountTypeOf(folder)) === 'fuseblk'
}

async function mountTypeOf(folder: string): Promise<string> {
  return (await mountOf(folder).catch(() => undefined))?.type ?? ''
}

/** Reads a pool record. Returns undefined if it is missing or corrupt. */
async function readRecord(path: string): Promise<PoolRecord | undefined> {
  try {
    const record: PoolRecord = JSON.parse(await readFile(path, 'utf8'))
    const { layout, witnesses, entries, accepted } = record
    return [layout.branches, witnesses, entries, accepted].every(Array.isArray) ? record : undefined
  } catch {
    return undefined
  }
}

/**
 * Deletes the pool record and the witness files. The record is deleted first, so that a crash can't
 * leave a record that lists deleted witness files.
 */
async function removeRecord(path: string): Promise<void> {
  await rm(join(path, RECORD), { force: true })
  await syncFolder(path).catch(() => {})
  await rm(path, { recursive: true, force: true })
}

async function witnessesIn(path: string): Promise<string[]> {
  return (await namesIn(path)).filter((name) => WITNESS.test(name))
}

function generationOf(witness: string): string {
  return WITNESS.exec(witness)![1]!
}

async function addWitness(path: string, generation: string): Promise<void> {
  if ((await witnessesIn(path)).length > 0) return
  await mkdir(path, { mode: 0o700 }).catch((error: NodeJS.ErrnoException) => {
    if (error.code !== 'EEXIST') throw error
  })
  await writeFileDurably(join(path, `${generation}.${randomUUID()}.witness`), '')
  await syncFolder(join(path, '..'))
}

/** Runs `work` for each path, and returns the paths for which it succeeded. */
async function whereItWorks(
  paths: string[],
  work: (path: string) => Promise<void>,
): Promise<string[]> {
  const results = await Promise.allSettled(paths.map(work))
  return paths.filter((_, at) => results[at]!.status === 'fulfilled')
}

function mixedGenerationsError(folder: string): DpsError {
  return new DpsError(
    'FAILED_PRECONDITION',
    `${folder} contains a mix of two different versions, because it was recreated or repaired while a disk in its pool was missing. The folder won't be used or repaired until this is resolved`,
    {
      hint: `on the pool's individual disks, rename the folders of the version that you don't want to keep. Folders belong to the same version if the file names in their ${POOL_FOLDER} subfolder have the same prefix`,
    },
  )
}
