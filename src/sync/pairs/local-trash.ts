/**
 * Keeps the local trash of a pair within its bounds. Files stay for 30 days. One goes sooner only if the drive is known to
 * have got its bytes: see docs/decisions/0130-everything-that-grows-has-a-bound.md.
 */
import { mkdir, rm } from 'node:fs/promises'
import { dirname, join, posix } from 'node:path'
import {
  type AbortOptions,
  DAY_MS,
  EARLIEST_MS,
  HOUR_MS,
  SerialQueue,
  systemClock,
  yieldEvery,
} from '../../base/index.js'
import { type ApiRemote, FolderDisk } from '../adapters/index.js'
import {
  type DiskStat,
  LocalFolder,
  RESCUED,
  type SyncDisk,
  type SyncProblem,
  type SyncTrash,
  TRASH,
  type TrashReceipt,
  trashTimeOf,
} from '../engine/index.js'
import { isRealFolder, TrashReceipts } from './trash-receipts.js'

const KEPT_MS = 30 * DAY_MS
/** Files with receipts may take this share of the free space. */
const FREE_SHARE = 1 / 2
/** They then shrink to this share, so that the drive isn't asked again for each new file. */
const SHRUNK_SHARE = 1 / 3
/** The share for those that are older than an hour. */
const OLD_SHARE = 1 / 10
/** More than 30 days have minutes. Only a file that is replaced several times a minute makes further folders. */
const FOLDERS_MAX = 50_000
/** FAT rounds times to two seconds. */
const TIME_STEP_MS = 2_000

type Remote = Pick<ApiRemote, 'lost' | 'check' | 'isIntact'>

/** It has one folder for each minute. Its methods may overlap with a pass. */
export class LocalTrash implements SyncTrash {
  readonly #root: string
  readonly #local: LocalFolder
  readonly #remote: Remote
  readonly #receipts: TrashReceipts
  readonly #foldersMax: number
  readonly #queue = new SerialQueue()

  constructor(local: string, remote: Remote, { foldersMax = FOLDERS_MAX } = {}) {
    this.#root = local
    this.#local = new LocalFolder(new FolderDisk(local), systemClock)
    this.#remote = remote
    this.#receipts = new TrashReceipts(local, this.#local.disk)
    this.#foldersMax = foldersMax
  }

  addReceipt(receipt: TrashReceipt): void {
    this.#receipts.add(receipt)
  }

  async makeRoom(neededBytes: number, options: AbortOptions): Promise<void> {
    const receipts = this.#receipts
    const shrink = async () => {
      if (!receipts.isCounted) await receipts.count(options)
      if (receipts.bytes === 0) return
      const isFull = receipts.bytes > FREE_SHARE * this.#local.disk.freeBytes()
      const share = isFull ? SHRUNK_SHARE : FREE_SHARE
      const isTooMuch = (roomBytes: number) => {
        // Nothing goes for a file that would not fit anyway.
        const isInTheWay = roomBytes < neededBytes && roomBytes + receipts.sizeBytes >= neededBytes
        return isInTheWay || receipts.bytes > share * roomBytes
      }
      await this.#dropWhile(isTooMuch, () => true, options)
    }
    await this.#queue.run(shrink).catch(() => options.signal?.throwIfAborted())
  }

  /**
   * Reads the whole trash. Deletes what is older than 30 days, and files with receipts while they are too many, unless the drive can't read all that it has.
   *
   * @throws if the drive can't say what it has lost. Nothing is deleted then
   */
  prune(nowMs: number, options: AbortOptions = {}): Promise<void> {
    return this.#queue.run(async () => {
      const { disk } = this.#local
      const receipts = this.#receipts
      if (!isRealFolder(disk, TRASH)) return await receipts.count(options)
      await this.#rescueLastCopies(options)
      // A folder from a time when the clock was not set has no age.
      const expired = [...disk.names(TRASH)].filter(
        (name) => nowMs - trashTimeOf(name) > KEPT_MS && trashTimeOf(name) >= EARLIEST_MS,
      )
      // The list of losses lacks what has moved out of this folder, and what other nodes have not reported.
      const mayExpire = expired.length > 0 && (await this.#remote.isIntact(options))
      for (const name of mayExpire ? expired : []) {
        options.signal?.throwIfAborted()
        await rm(join(this.#root, TRASH, name), { recursive: true, force: true })
      }
      await receipts.count(options)
      const hasTooManyFolders = () => receipts.folders > this.#foldersMax
      await this.#dropWhile(hasTooManyFolders, () => true, options)
      const isOld = (name: string) => nowMs - trashTimeOf(name) > HOUR_MS
      const youngBytes = receipts.bytes - receipts.bytesIn(isOld)
      const isTooMuch = (roomBytes: number) => receipts.bytes - youngBytes > OLD_SHARE * roomBytes
      await this.#dropWhile(isTooMuch, isOld, options)
    })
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
   * Deletes files with receipts in the wanted folders, in the order of {@link TrashReceipts.take}. Deletes nothing while
   * the drive can't read all that it has, because its list of losses may be incomplete.
   *
   * @param isTooMuch gets the free bytes of the disk
   * @throws if the drive doesn't answer
   */
  async #dropWhile(
    isTooMuch: (roomBytes: number) => boolean,
    isWanted: (name: string) => boolean,
    options: AbortOptions,
  ): Promise<void> {
    const { disk } = this.#local
    // Some file systems show freed space only later.
    let expectedBytes = disk.freeBytes()
    if (!isTooMuch(expectedBytes) || !(await this.#remote.isIntact(options))) return
    const isOpen = disk.openFiles()
    const turn = yieldEvery(200)
    let checked = { position: '', isInPast: false }
    for (const receipt of this.#receipts.take(isWanted)) {
      await turn()
      options.signal?.throwIfAborted()
      if (!isTooMuch(Math.max(expectedBytes, disk.freeBytes()))) return
      const position = JSON.stringify(receipt.position)
      if (position !== checked.position) {
        const { isInPast } = await this.#remote.check(receipt.position, options)
        checked = { position, isInPast }
      }
      // The drive was set back or replaced since then, and may never have had these bytes.
      if (!checked.isInPast) continue
      try {
        if (isOpen(receipt.path)) continue
        if (await this.#drop(receipt, options)) expectedBytes += receipt.sizeBytes
      } catch {
        // One file that can't be read or deleted must not keep the others.
        options.signal?.throwIfAborted()
      }
    }
  }

  /** Deletes the file if it still has the bytes of its receipt. */
  async #drop({ path, content }: TrashReceipt, options: AbortOptions): Promise<boolean> {
    const { disk } = this.#local
    const stat = disk.stat(path)
    if (stat?.kind !== 'file' || !isRealFolder(disk, posix.dirname(path))) return false
    if ((await this.#local.hash(path, stat, options)) !== content) {
      await this.#rescue(path)
      return false
    }
    this.#local.expect(path, stat)
    takeAway(disk, path, () => disk.unlink(path))
    return true
  }

  /** Rescues the files that the drive has lost, and those that a program has written to in the trash. */
  async #rescueLastCopies(options: AbortOptions): Promise<void> {
    const lost = await this.#remote.lost(options)
    const sizes = new Set(lost.map(({ sizeBytes }) => sizeBytes))
    // Without a hash, the size has to do.
    const contents = new Set(lost.map(({ content, sizeBytes }) => content ?? sizeBytes))
    const isLost = async (path: string, stat: DiskStat) =>
      contents.has(stat.sizeBytes) ||
      (sizes.has(stat.sizeBytes) && contents.has(await this.#local.hash(path, stat, options)))
    for await (const { path, stat, folder } of this.#files(TRASH, options))
      if (isWrittenInTrash(stat, folder) || (await isLost(path, stat))) await this.#rescue(path)
  }

  async #rescue(path: string): Promise<void> {
    const { disk } = this.#local
    let to = RESCUED + path.slice(TRASH.length)
    while (disk.stat(to)) to += '~'
    await mkdir(dirname(join(this.#root, to)), { recursive: true, mode: 0o700 })
    takeAway(disk, path, () => disk.rename(path, to))
  }

  async *#files(top: string, options: AbortOptions) {
    for await (const entry of entriesBelow(this.#local.disk, top, options))
      if (entry.stat.kind === 'file') yield entry
  }
}

/** Yields all but folders, each with the `stat` of its folder. It follows no symlink. */
export async function* entriesBelow(disk: SyncDisk, top: string, { signal }: AbortOptions) {
  const turn = yieldEvery(200)
  const folders = [top]
  for (const above of folders) {
    const folder = disk.stat(above)
    if (folder?.kind !== 'folder') continue
    for (const path of namesIn(disk, above).map((name) => `${above}/${name}`)) {
      await turn()
      signal?.throwIfAborted()
      const stat = disk.stat(path)
      if (stat?.kind === 'folder') folders.push(path)
      else if (stat) yield { path, stat, folder }
    }
  }
}

/** Another process may just have removed the folder. */
function namesIn(disk: SyncDisk, folder: string): string[] {
  try {
    return disk.names(folder)
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return []
    throw error
  }
}

/** Removes the folders that become empty. The others keep their times, which {@link isWrittenInTrash} needs. */
export function takeAway(disk: SyncDisk, path: string, removeFile: () => void): void {
  const folders = foldersAbove(path).map((folder) => ({ folder, ...disk.stat(folder)! }))
  removeFile()
  for (const { folder, mtimeMs } of folders) {
    try {
      disk.rmdir(folder)
    } catch {
      disk.setAttributes(folder, { mtimeMs })
      return
    }
  }
}

/** The folders between a path and the trash, the nearest first. */
function foldersAbove(path: string): string[] {
  const folder = posix.dirname(path)
  return folder.length > TRASH.length ? [folder, ...foldersAbove(folder)] : []
}

/** @param folder has the time at which its last file arrived */
function isWrittenInTrash({ mtimeMs, ctimeMs }: DiskStat, folder: DiskStat): boolean {
  // A write sets both times, and the move to the trash only one.
  // File systems that keep only one time, like exFAT, have no fractions of milliseconds.
  if (mtimeMs === ctimeMs && !Number.isInteger(mtimeMs)) return true
  return Math.min(mtimeMs, ctimeMs) > folder.mtimeMs + TIME_STEP_MS
}
