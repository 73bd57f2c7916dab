/** Looks after `.dps-sync` in the local folder of a pair: its marker and its trash. */
import { mkdirSync } from 'node:fs'
import { lstat, mkdir, readdir, rm, rmdir, statfs } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import {
  type AbortOptions,
  DAY_MS,
  EARLIEST_MS,
  HOUR_MS,
  systemClock,
  yieldEvery,
} from '../../base/index.js'
import { FolderDisk } from '../adapters/index.js'
import {
  type DiskStat,
  INCOMING,
  LocalFolder,
  MARKER,
  RESCUED,
  REVISION,
  STATE_FOLDER,
  type SyncProblem,
  type SyncRemote,
  TRASH,
  trashTimeOf,
} from '../engine/index.js'
import type { SyncPair } from './pair-files.js'

const KEPT_MS = 30 * DAY_MS
/** What is older than an hour may take this share of the free space. */
const FREE_SHARE = 0.1
/** FAT rounds times to two seconds. */
const TIME_STEP_MS = 2_000

type LocalSide = Pick<SyncPair, 'id' | 'local'>

/**
 * Creates the local folder if necessary, and writes the pair's marker into it.
 *
 * @returns whether the folder had a marker already
 */
export async function claimFolder({ id, local }: LocalSide): Promise<boolean> {
  mkdirSync(local, { recursive: true })
  const folder = new LocalFolder(new FolderDisk(local), systemClock)
  const before = await folder.marker().catch(() => '')
  await folder.setMarker(id)
  return before !== ''
}

/** Takes away the marker, if it is that of the pair. @returns the path of the trash if that has files, which stay */
export async function releaseFolder({ id, local }: LocalSide): Promise<string | undefined> {
  const marker = await new LocalFolder(new FolderDisk(local), systemClock).marker().catch(() => '')
  if (!marker.startsWith(id)) return undefined
  for (const path of [MARKER, REVISION, INCOMING])
    await rm(join(local, path), { recursive: true, force: true })
  try {
    await rmdir(join(local, TRASH))
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ENOENT') return join(local, TRASH)
  }
  await rmdir(join(local, STATE_FOLDER)).catch(() => {})
  return undefined
}

/** The local trash of a pair. It has one folder for each minute. */
export class LocalTrash {
  readonly #root: string
  readonly #path: string
  readonly #local: LocalFolder
  readonly #remote: Pick<SyncRemote, 'lost'>
  /** By name, for folders that no longer change. */
  readonly #sizesBytes = new Map<string, number>()

  constructor(local: string, remote: Pick<SyncRemote, 'lost'>) {
    this.#root = local
    this.#path = join(local, TRASH)
    this.#local = new LocalFolder(new FolderDisk(local), systemClock)
    this.#remote = remote
  }

  /**
   * Moves the files that may be the last copy of their bytes to `rescued`: those that the drive has lost, and those that a
   * program has written to in the trash.
   */
  async #rescue(options: AbortOptions): Promise<void> {
    const { disk } = this.#local
    const lost = await this.#remote.lost(options)
    const sizes = new Set(lost.map(({ sizeBytes }) => sizeBytes))
    // Without a hash, the size has to do.
    const contents = new Set(lost.map(({ content, sizeBytes }) => content ?? sizeBytes))
    const isLost = async (path: string, stat: DiskStat) =>
      contents.has(stat.sizeBytes) ||
      (sizes.has(stat.sizeBytes) && contents.has(await this.#local.hash(path, stat, options)))
    for await (const { path, stat, folder } of this.#files(TRASH, options)) {
      if (!isWrittenInTrash(stat, folder) && !(await isLost(path, stat))) continue
      let to = RESCUED + path.slice(TRASH.length)
      while (disk.stat(to)) to += '~'
      await mkdir(dirname(join(this.#root, to)), { recursive: true, mode: 0o700 })
      disk.rename(path, to)
      this.#sizesBytes.clear()
    }
  }

  /** Names each rescued file, until the user has moved or deleted it. */
  async rescued(options: AbortOptions): Promise<SyncProblem[]> {
    const reason =
      'it was removed or replaced, but the drive may lack these bytes: move it back, or delete it'
    const problems: SyncProblem[] = []
    for await (const { path } of this.#files(RESCUED, options)) problems.push({ path, reason })
    return problems
  }

  /**
   * Deletes what is older than 30 days, and the oldest while it takes too much room. The last hour always stays.
   *
   * @throws if the drive can't say what it has lost. Nothing is deleted then
   */
  async prune(nowMs: number, options: AbortOptions = {}): Promise<void> {
    if (!(await lstat(this.#path).catch(() => undefined))?.isDirectory()) return
    await this.#rescue(options)
    const { bavail, bsize } = await statfs(this.#path)
    let roomBytes = FREE_SHARE * bavail * bsize
    for (const name of (await readdir(this.#path)).sort().reverse()) {
      const ageMs = nowMs - trashTimeOf(name)
      if (!(ageMs > HOUR_MS)) continue
      const path = join(this.#path, name)
      // A folder from a time when the clock was not set has no age.
      const isExpired = ageMs > KEPT_MS && trashTimeOf(name) >= EARLIEST_MS
      if (!isExpired && roomBytes >= 0) {
        const sizeBytes = this.#sizesBytes.get(name) ?? (await this.#sizeOf(name, options))
        this.#sizesBytes.set(name, sizeBytes)
        roomBytes -= sizeBytes
        if (roomBytes >= 0) continue
      }
      options.signal?.throwIfAborted()
      await rm(path, { recursive: true, force: true })
      this.#sizesBytes.delete(name)
    }
  }

  async #sizeOf(name: string, options: AbortOptions): Promise<number> {
    let sizeBytes = 0
    for await (const { stat } of this.#files(`${TRASH}/${name}`, options))
      sizeBytes += stat.sizeBytes
    return sizeBytes
  }

  async *#files(top: string, { signal }: AbortOptions) {
    const { disk } = this.#local
    const turn = yieldEvery(200)
    const folders = [top]
    for (const above of folders) {
      const folder = disk.stat(above)
      if (folder?.kind !== 'folder') continue
      for (const path of disk.names(above).map((name) => `${above}/${name}`)) {
        await turn()
        signal?.throwIfAborted()
        const stat = disk.stat(path)
        if (stat?.kind === 'file') yield { path, stat, folder }
        else folders.push(path)
      }
    }
  }
}

/** @param folder has the time at which its last file arrived */
function isWrittenInTrash({ mtimeMs, ctimeMs }: DiskStat, folder: DiskStat): boolean {
  // A write sets both times, and the move to the trash only one.
  // File systems that keep only one time, like exFAT, have no fractions of milliseconds.
  if (mtimeMs === ctimeMs && !Number.isInteger(mtimeMs)) return true
  return Math.min(mtimeMs, ctimeMs) > folder.mtimeMs + TIME_STEP_MS
}
