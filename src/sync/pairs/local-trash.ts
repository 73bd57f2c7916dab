/**
 * Limits the size of a pair's local trash. Files are kept for 30 days, and a file is deleted sooner
 * only if the drive is known to have received its content. See
 * docs/internals/modules.md#the-local-trash.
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
/**
 * Maximum total size of the trashed files that the drive is known to have received, as a fraction
 * of the disk's free space.
 */
const FREE_SHARE = 1 / 2
/**
 * Fraction of the free space to which the trash shrinks once it exceeds its limit, so that the
 * drive is not queried again for every new file.
 */
const SHRUNK_SHARE = 1 / 3
/**
 * Maximum total size of the trashed files that are older than an hour and that the drive is known
 * to have received, as a fraction of the disk's free space.
 */
const OLD_SHARE = 1 / 10
/**
 * Maximum number of folders in the trash. It exceeds the number of minutes in 30 days, so it is
 * reached only if a file is replaced several times a minute.
 */
const FOLDERS_MAX = 50_000
/** Tolerance, in milliseconds, for comparing file times, because FAT rounds them to two seconds. */
const TIME_STEP_MS = 2_000

type Remote = Pick<ApiRemote, 'lost' | 'check' | 'isIntact'>

/**
 * Prunes a pair's local trash, which has one folder per minute. Its methods may run concurrently
 * with a pass.
 */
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

  /**
   * Records that the drive has received a trashed file's content, which allows the file to be
   * deleted early.
   */
  addReceipt(receipt: TrashReceipt): void {
    this.#receipts.add(receipt)
  }

  /**
   * Deletes trashed files that the drive is known to have received, until the trash is within its
   * limit and `neededBytes` are free, or no such files remain. Rejects only if it is aborted.
   */
  async freeUpSpace(neededBytes: number, options: AbortOptions): Promise<void> {
    const receipts = this.#receipts
    const shrink = async () => {
      if (!receipts.isCounted) await receipts.count(options)
      if (receipts.bytes === 0) return
      const isFull = receipts.bytes > FREE_SHARE * this.#local.disk.freeBytes()
      const share = isFull ? SHRUNK_SHARE : FREE_SHARE
      const isTooMuch = (roomBytes: number) => {
        // Delete nothing for a file that would not fit anyway.
        const isInTheWay = roomBytes < neededBytes && roomBytes + receipts.sizeBytes >= neededBytes
        return isInTheWay || receipts.bytes > share * roomBytes
      }
      await this.#dropWhile(isTooMuch, () => true, options)
    }
    await this.#queue.run(shrink).catch(() => options.signal?.throwIfAborted())
  }

  /**
   * Scans the whole trash, and deletes files that are older than 30 days and files with receipts
   * that exceed the limits. Possible last copies are rescued first, and nothing is deleted while
   * the drive has unreadable data.
   *
   * @throws if the drive cannot report what it has lost, in which case nothing is deleted
   */
  prune(nowMs: number, options: AbortOptions = {}): Promise<void> {
    return this.#queue.run(async () => {
      const { disk } = this.#local
      const receipts = this.#receipts
      if (!isRealFolder(disk, TRASH)) return await receipts.count(options)
      await this.#rescueLastCopies(options)
      // The age of a folder that was created while the clock was unset is unknown.
      const expired = [...disk.names(TRASH)].filter(
        (name) => nowMs - trashTimeOf(name) > KEPT_MS && trashTimeOf(name) >= EARLIEST_MS,
      )
      // The list of lost files omits files that have moved out of this folder, and losses that
      // other nodes have not reported.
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

  /**
   * Returns a sync problem for each file that was rescued from the trash. A file is reported until
   * the user moves or deletes it.
   */
  async rescued(options: AbortOptions): Promise<SyncProblem[]> {
    const reason =
      'it was removed or replaced, but the drive may not have a copy of this version: move it back, or delete it'
    const problems: SyncProblem[] = []
    for await (const { path } of this.#files(RESCUED, options)) problems.push({ path, reason })
    return problems
  }

  /**
   * Deletes files with receipts from the selected folders, in the order of
   * {@link TrashReceipts.take}, for as long as `isTooMuch` holds. Deletes nothing while the drive
   * has unreadable data, because its list of lost files may be incomplete.
   *
   * @param isTooMuch receives the disk's free space in bytes
   * @throws if the drive does not respond
   */
  async #dropWhile(
    isTooMuch: (roomBytes: number) => boolean,
    isWanted: (name: string) => boolean,
    options: AbortOptions,
  ): Promise<void> {
    const { disk } = this.#local
    // Some file systems report freed space with a delay.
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
      // The drive has since been rolled back or replaced, and may never have had this content.
      if (!checked.isInPast) continue
      try {
        if (isOpen(receipt.path)) continue
        if (await this.#drop(receipt, options)) expectedBytes += receipt.sizeBytes
      } catch {
        // A file that cannot be read or deleted must not block the others.
        options.signal?.throwIfAborted()
      }
    }
  }

  /**
   * Deletes a file if it still matches its receipt, and rescues it if its content differs. Returns
   * whether it was deleted.
   */
  async #drop({ path, content }: TrashReceipt, options: AbortOptions): Promise<boolean> {
    const { disk } = this.#local
    const stat = disk.stat(path)
    if (stat?.kind !== 'file' || !isRealFolder(disk, posix.dirname(path))) return false
    if ((await this.#local.hash(path, stat, options)) !== content) {
      await this.#rescue(path)
      return false
    }
    this.#local.expect(path, stat)
    removeFromTrash(disk, path, () => disk.unlink(path))
    return true
  }

  /**
   * Rescues the trashed files whose content the drive has lost, and those that a program has
   * modified in the trash.
   */
  async #rescueLastCopies(options: AbortOptions): Promise<void> {
    const lost = await this.#remote.lost(options)
    const sizes = new Set(lost.map(({ sizeBytes }) => sizeBytes))
    // If the hash is unknown, match by size.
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
    removeFromTrash(disk, path, () => disk.rename(path, to))
  }

  async *#files(top: string, options: AbortOptions) {
    for await (const entry of entriesBelow(this.#local.disk, top, options))
      if (entry.stat.kind === 'file') yield entry
  }
}

/**
 * Recursively yields all entries below `top` except folders, each with the `stat` of its parent.
 * Symlinks are not followed.
 */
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

/** Lists a folder, or returns an empty list if another process has just removed it. */
function namesIn(disk: SyncDisk, folder: string): string[] {
  try {
    return disk.names(folder)
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return []
    throw error
  }
}

/**
 * Removes a file from the trash by calling `removeFile`, and deletes the parent folders that become
 * empty. The remaining folders keep their modification times, which {@link isWrittenInTrash} relies
 * on.
 */
export function removeFromTrash(disk: SyncDisk, path: string, removeFile: () => void): void {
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

/** Returns the folders between a path and the trash root, innermost first. */
function foldersAbove(path: string): string[] {
  const folder = posix.dirname(path)
  return folder.length > TRASH.length ? [folder, ...foldersAbove(folder)] : []
}

/**
 * Checks whether a file was modified after it was moved to the trash.
 * @param folder the parent's `stat`, whose modification time is when its last file arrived
 */
function isWrittenInTrash({ mtimeMs, ctimeMs }: DiskStat, folder: DiskStat): boolean {
  // A write sets both mtime and ctime, whereas the move to the trash sets only ctime. File systems
  // that store a single time, such as exFAT, have no fractional milliseconds.
  if (mtimeMs === ctimeMs && !Number.isInteger(mtimeMs)) return true
  return Math.min(mtimeMs, ctimeMs) > folder.mtimeMs + TIME_STEP_MS
}
