/**
 * Implements the user's operations on a pair's local trash. A pass may run concurrently, even in
 * another process.
 */
import { posix } from 'node:path'
import { type AbortOptions, DpsError, systemClock } from '../../base/index.js'
import { ApiRemote, FolderDisk, type SyncClient } from '../adapters/index.js'
import {
  type DiskStat,
  isSameStamp,
  LocalFolder,
  RESCUED,
  STATE_FOLDER,
  TRASH,
  trashTimeOf,
} from '../engine/index.js'
import { entriesBelow, removeFromTrash } from './local-trash.js'
import type { SyncPair } from './pair-files.js'
import { isRealFolder, TrashReceipts } from './trash-receipts.js'

/** A file or symlink in the local trash. Paths are relative to the local folder. */
export interface TrashedFile {
  /** Original path of the file. */
  path: string
  /** Current path of the file, in the trash or among the rescued files. */
  place: string
  /** Name of the trash subfolder that contains the file, such as `2026-12-26T1405Z`. */
  version: string
  /**
   * The minute in which the file was trashed, in milliseconds since the epoch. NaN if its folder's
   * name is not a timestamp.
   */
  atMs: number
  stat: DiskStat
  isRescued: boolean
}

/** Lists, restores and deletes the files in a pair's local trash. */
export class TrashContents {
  readonly #pair: SyncPair
  readonly #disk: FolderDisk
  readonly #local: LocalFolder

  private constructor(pair: SyncPair) {
    this.#pair = pair
    this.#disk = new FolderDisk(pair.local)
    this.#local = new LocalFolder(this.#disk, systemClock)
  }

  /**
   * Opens the local trash of a pair.
   * @throws FAILED_PRECONDITION if the folder has no `.dps-sync`, for example because its disk is
   *   not mounted
   */
  static open(pair: SyncPair): TrashContents {
    const contents = new TrashContents(pair)
    if (isRealFolder(contents.#disk, STATE_FOLDER)) return contents
    const message = `${pair.local} is missing, or is not the folder that was synced`
    throw new DpsError('FAILED_PRECONDITION', message, { hint: 'see: dps-node sync status' })
  }

  /** Lists the trashed and rescued files, newest first. */
  async list(options: AbortOptions): Promise<TrashedFile[]> {
    const files: TrashedFile[] = []
    for (const top of [TRASH, RESCUED]) {
      for await (const { path: place, stat } of entriesBelow(this.#disk, top, options)) {
        const [version = '', ...names] = place.slice(top.length + 1).split('/')
        const path = names.join('/') || version
        const atMs = trashTimeOf(version)
        files.push({ path, place, version, atMs, stat, isRescued: top === RESCUED })
      }
    }
    // A file that is trashed twice within a minute goes to the first free numbered folder, so the
    // number does not give the order.
    return files.sort((a, b) => (b.atMs || 0) - (a.atMs || 0) || b.stat.ctimeMs - a.stat.ctimeMs)
  }

  /**
   * Moves a file out of the trash, preserving its owner and attributes. Missing parent folders are
   * created with owner-only access, because the original folders may have restricted access to the
   * file.
   *
   * @throws ALREADY_EXISTS if the destination exists
   * @throws FAILED_PRECONDITION if one of its parents is a symlink or a file
   */
  async restore({ place, stat }: TrashedFile, to: string): Promise<void> {
    const disk = this.#disk
    const names = to.split('/')
    const refusal = (path: string, what: string, code: DpsError['code'] = 'FAILED_PRECONDITION') =>
      new DpsError(code, `${this.#pair.local}/${path} ${what}`, {
        hint: 'move it out of the way, or choose another destination with: --to PATH',
      })
    if (names.some((name) => ['..', STATE_FOLDER].includes(name.toLowerCase())))
      throw refusal(to, 'is not a valid location for a synced file')
    let folder = ''
    for (const name of names.slice(0, -1)) {
      const path = posix.join(folder, name)
      if (disk.stat(path) === undefined) {
        disk.mkdir(path, 0o700)
        disk.copyOwner(folder, path)
      } else if (disk.stat(path)?.kind !== 'folder') throw refusal(path, 'is not a folder')
      folder = path
    }
    if (!isRealFolder(disk, posix.dirname(place))) throw refusal(place, 'has moved')
    const exists = () => refusal(to, 'already exists', 'ALREADY_EXISTS')
    if (disk.stat(to)) throw exists()
    try {
      // Unlike a rename, these calls fail if a program has just taken the name.
      if (stat.kind === 'symlink' && process.platform !== 'linux')
        disk.symlink(disk.readLink(place), to)
      else disk.link(place, to)
    } catch {
      if (disk.stat(to)) throw exists()
      // FAT and many network drives have no hard links.
      return removeFromTrash(disk, place, () => disk.rename(place, to))
    }
    await disk.syncFolder(folder)
    removeFromTrash(disk, place, () => disk.unlink(place))
  }

  /**
   * Finds the trashed files whose content the drive is not known to have received. These are files
   * that have no receipt, have changed since their receipt, or were trashed before the drive was
   * restored. Each file with a receipt is hashed.
   *
   * @returns the matching files, or undefined while the drive has unreadable data
   * @throws if the drive does not respond
   */
  async unsent(
    files: readonly TrashedFile[],
    client: SyncClient,
    options: AbortOptions,
  ): Promise<TrashedFile[] | undefined> {
    const remote = new ApiRemote(client, this.#pair.remote)
    if (!(await remote.isIntact(options))) return undefined
    const written = new TrashReceipts(this.#pair.local, this.#disk)
    const versions = [...new Set(files.map(({ version }) => version))]
    const all = versions.flatMap((version) => written.read(version))
    const receipts = new Map(all.map((receipt) => [receipt.path, receipt]))
    const isOpen = this.#disk.openFiles()
    const pasts = new Map<string, boolean>()
    const isSent = async ({ place, stat }: TrashedFile) => {
      if (stat.sizeBytes === 0) return true
      const receipt = receipts.get(place)
      if (receipt === undefined || isOpen(place)) return false
      const key = JSON.stringify(receipt.position)
      if (!pasts.has(key)) pasts.set(key, (await remote.check(receipt.position, options)).isInPast)
      const content = await this.#local.hash(place, stat, options).catch(() => undefined)
      options.signal?.throwIfAborted()
      return pasts.get(key) && content === receipt.content
    }
    const unsent: TrashedFile[] = []
    for (const file of files) if (!(await isSent(file))) unsent.push(file)
    return unsent
  }

  /**
   * Deletes the given files, except any that have changed since they were listed. Returns the
   * deleted files.
   */
  delete(files: readonly TrashedFile[]): TrashedFile[] {
    const disk = this.#disk
    return files.filter(({ place, stat }) => {
      const now = isRealFolder(disk, posix.dirname(place)) ? disk.stat(place) : undefined
      // Ignore ctime, because deleting another hard link to the file changes it.
      if (!now || !isSameStamp(now, { ...stat, ctimeMs: now.ctimeMs })) return false
      removeFromTrash(disk, place, () => disk.unlink(place))
      return true
    })
  }
}
