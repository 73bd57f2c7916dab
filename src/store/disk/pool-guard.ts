/**
 * Refuses a data directory or a disk while a disk of the pool below it is missing. A pool stays mounted then, and its
 * databases look corrupt. Repairing them would delete the files that the returning disk needs.
 *
 * There are two kinds of evidence, and both pass a folder that was moved, copied or drained with all its files:
 *
 * - Each branch of mergerfs that has a part of the folder gets a witness, which is an empty file with a unique name. The
 *   record lists all witnesses, and is on every branch.
 * - Other files are missing, and the folder is on a pool, or on a file system that has shrunk or has no record.
 *
 * Nothing is recorded or refused on a local file system, so self-repair there needs no attention. See
 * docs/internals/corner-cases.md#pools-below-data-directories-and-disks.
 */
import { randomUUID } from 'node:crypto'
import { mkdir, readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { DpsError, SerialQueue, shellWord, syncFolder, writeFileDurably } from '../../base/index.js'
import {
  branchPathsOf,
  type DiskLayout,
  hasLostPart,
  mayHaveParts,
  readLayout,
} from '../../filesystem/index.js'
import { guardDatabases } from '../../leveldb/index.js'
import { type FolderKind, missingFiles, namesIn } from './missing-files.js'
import { mountOf } from './mount-of.js'

/** The folder with the record and the witnesses. */
export const POOL_FOLDER = 'dps-pool'
const RECORD = 'layout.json'
/** The name is `<generation>.<id>.witness`. A new generation begins with a new folder, and when a loss is accepted. */
const WITNESS = /^([\w-]+)\.[\w-]+\.witness$/
/** Types in the mount table. The size of these pools may hide a loss, because it includes whatever is below an unmounted disk. */
const POOL_TYPE = /^fuse\.(mergerfs|shfs|unionfs|mhddfs)/

interface PoolRecord {
  layout: DiskLayout
  witnesses: string[]
  /** The {@link FolderKind.essentials} that the folder had. */
  entries: string[]
  /** The missing files whose loss was accepted, and that may not be repaired yet. */
  accepted: string[]
}

export interface PoolGuardInit {
  folder: string
  kind: FolderKind
  /** The data directory, for the hint. */
  dataDir: string
  /** A device has no `verify --repair`, so it gets another hint. */
  isDevice?: boolean
  /** Accepts that the files that are missing now are gone for good. It doesn't cover later losses. */
  acceptsLoss?: boolean
}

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
   * Checks a folder without changing anything.
   *
   * @returns undefined if the folder needs no guard, because it is on a local file system
   * @throws UNAVAILABLE if a part of it is missing, FAILED_PRECONDITION if it mixes two generations
   */
  static async inspect(init: PoolGuardInit): Promise<PoolGuard | undefined> {
    // Other code reports a folder that can't be read.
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
    // A missing record may be on the missing disk.
    const isSuspect = isPool || this.#record === undefined
    const missing = await this.#findMissing(layout, isSuspect)
    const unexpected = this.#unaccepted(missing)
    if (unexpected.length > 0 && !acceptsLoss) throw this.#missingPartError(unexpected, layout)
    if (unexpected.length > 0)
      this.#warning = `accepted the loss of a part of ${folder} (${unexpected[0]} is gone)`
    this.#accepted = missing
  }

  /** A warning for the log if {@link inspect} has accepted a new loss. */
  get warning(): string | undefined {
    return this.#warning
  }

  /** Records the layout, and guards the databases until {@link stop}. Only the process that has locked the data directory may call it. */
  async start(): Promise<void> {
    const { folder } = this.#init
    if (await isLocal(folder)) return await removeRecord(this.#path).catch(() => {})
    if (this.#warning !== undefined) {
      await removeRecord(this.#path)
      this.#record = undefined
    }
    // A restore or a rebalance can leave a branch without a witness, although the layout is the same.
    await this.#save(await readLayout(folder), { force: true })
    this.#release = guardDatabases(folder, async () => {
      const problem = await this.problem()
      if (problem !== undefined) throw problem
    })
  }

  /**
   * Checks a folder that is in use, and records the disks that it has spread to.
   *
   * @returns the error that {@link inspect} would throw. I/O errors are left to the code that handles failing disks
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

  /** Records the layout once more, unless a part is missing. */
  async stop(): Promise<void> {
    await this.problem()
    this.#release?.()
    this.#release = undefined
  }

  /** @param isSuspect searches the databases even if the layout has not shrunk */
  async #findMissing(layout: DiskLayout, isSuspect: boolean): Promise<string[]> {
    const { folder, kind } = this.#init
    const record = this.#record
    const present = await witnessesIn(this.#path)
    if (new Set(present.map(generationOf)).size > 1) throw mixedGenerationsError(folder)
    const witnesses = (record?.witnesses ?? [])
      .filter((name) => !present.includes(name))
      .map((name) => `${POOL_FOLDER}/${name}`)
    // A disk that stays away is checked every few seconds, so that must be cheap.
    if (witnesses.length > 0 && !this.#init.acceptsLoss) return witnesses
    const hasShrunk = record !== undefined && hasLostPart(record.layout, layout)
    if (!hasShrunk && !isSuspect) return witnesses
    const expected = hasShrunk ? record.entries : []
    return [...witnesses, ...(await missingFiles(folder, kind, expected))]
  }

  #unaccepted(missing: string[]): string[] {
    return missing.filter((path) => !this.#record?.accepted.includes(path))
  }

  /** Unless forced, writes only if something has changed, so that idle disks can sleep. A full or read-only pool keeps its old record. */
  async #save(layout: DiskLayout, { force = false } = {}): Promise<void> {
    const { folder, kind } = this.#init
    const names = await namesIn(folder)
    const entries = [kind.marker, ...kind.essentials].filter((name) => names.includes(name))
    const before = this.#record
    const isCurrent =
      before !== undefined &&
      !hasLostPart(before.layout, layout) &&
      !hasLostPart(layout, before.layout) &&
      String([before.entries, before.accepted]) === String([entries, this.#accepted])
    if (isCurrent && !force) return
    const branches = (await branchPathsOf(folder)).map((branch) => join(branch, POOL_FOLDER))
    const [witness] = await witnessesIn(this.#path)
    const generation = witness === undefined ? randomUUID() : generationOf(witness)
    // A container sees the pool, but not its branches.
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
    const evidence = gone.length > 0 ? `it was also in ${gone.join(', ')}` : `${missing[0]} is gone`
    const remedy = isDevice
      ? `delete the folder ${this.#path}`
      : `stop the node, and accept the loss: dps-node verify --repair --force --data-dir ${shellWord(dataDir)}`
    return new DpsError(
      'UNAVAILABLE',
      `a part of ${folder} is missing, probably with a disk of its pool (${evidence}). It is not used or repaired in this state`,
      {
        hint: `mount all disks of the pool again. Only if those files are gone for good, ${remedy}`,
      },
    )
  }
}

async function isLocal(folder: string): Promise<boolean> {
  // `fuseblk` is FUSE on a single disk, such as exFAT or NTFS.
  return !mayHaveParts(await readLayout(folder)) || (await mountTypeOf(folder)) === 'fuseblk'
}

async function mountTypeOf(folder: string): Promise<string> {
  return (await mountOf(folder).catch(() => undefined))?.type ?? ''
}

/** Returns undefined if the record is missing or corrupt. */
async function readRecord(path: string): Promise<PoolRecord | undefined> {
  try {
    const record: PoolRecord = JSON.parse(await readFile(path, 'utf8'))
    const { layout, witnesses, entries, accepted } = record
    return [layout.branches, witnesses, entries, accepted].every(Array.isArray) ? record : undefined
  } catch {
    return undefined
  }
}

/** Deletes the record before the witnesses, because a crash must not leave a list of witnesses that are gone. */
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

/** Returns the paths for which the work has succeeded. */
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
    `${folder} mixes two different versions of itself, because it was created again or repaired while a disk of its pool was missing. It is not used or repaired in this state`,
    {
      hint: `on the pool's own disks, rename the folders of the version that you don't want. Folders belong together if the names in their ${POOL_FOLDER} begin alike`,
    },
  )
}
