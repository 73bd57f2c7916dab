/**
 * Stores trash receipts, which record that the drive has received the content of a file in the
 * local trash. Each trash folder has a file with one receipt per line. These files are not fsynced,
 * because losing a receipt only means that a file is kept longer.
 */
import { appendFileSync, mkdirSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { type AbortOptions, yieldEvery } from '../../base/index.js'
import { RECEIPTS, type SyncDisk, TRASH, type TrashReceipt, trashTimeOf } from '../engine/index.js'

/**
 * Maximum disk overhead of a trashed file, in bytes: the rest of its last block, a folder and a
 * receipts file.
 */
const OVERHEAD_BYTES = 12 * 1024

type Disk = Pick<SyncDisk, 'stat' | 'names'>

/**
 * Checks that a path and all of its ancestors are folders rather than symlinks, which could lead to
 * files that sync must not touch.
 */
export function isRealFolder(disk: Disk, path: string): boolean {
  const names = path.split('/')
  return names.every((_, at) => disk.stat(names.slice(0, at + 1).join('/'))?.kind === 'folder')
}

interface Amount {
  files: number
  sizeBytes: number
}

interface Folder extends Amount {
  /** Number of files in this folder that have a newer version in the trash. */
  earlier: number
  /**
   * The folder's remaining receipts, keyed by path, oldest first. They are not loaded until `take`
   * reaches this folder.
   */
  left?: Map<string, TrashReceipt>
}

/**
 * Running totals of the trashed files that have receipts. The user may have deleted some of them
 * since they were counted.
 */
class Tally implements Amount {
  files = 0
  sizeBytes = 0
  /**
   * Totals per trash folder, keyed by name and ordered by the time of their last receipt, oldest
   * first.
   */
  readonly folders = new Map<string, Folder>()
  /** Maps each original path to the trash folder that holds its newest version. */
  readonly #newest = new Map<string, Folder>()

  /** Adds a file to the totals as the newest version of its path. */
  add(receipt: TrashReceipt): void {
    const name = folderOf(receipt)
    const folder = this.folders.get(name) ?? { files: 0, sizeBytes: 0, earlier: 0 }
    this.moveToEnd(name, folder)
    folder.left?.set(receipt.path, receipt)
    this.#change(folder, 1, receipt.sizeBytes)
    const before = this.#newest.get(formerPathOf(receipt))
    if (before && before !== folder) before.earlier++
    this.#newest.set(formerPathOf(receipt), folder)
  }

  moveToEnd(name: string, folder = this.folders.get(name)!): void {
    this.folders.delete(name)
    this.folders.set(name, folder)
  }

  isEarlier(folder: Folder, receipt: TrashReceipt): boolean {
    return (this.#newest.get(formerPathOf(receipt)) ?? folder) !== folder
  }

  remove(folder: Folder, receipt: TrashReceipt): void {
    if (this.isEarlier(folder, receipt)) folder.earlier--
    else this.#newest.delete(formerPathOf(receipt))
    folder.left?.delete(receipt.path)
    this.#change(folder, -1, -receipt.sizeBytes)
  }

  removeFolder(name: string, folder: Folder): void {
    this.#change(folder, -folder.files, -folder.sizeBytes)
    this.folders.delete(name)
  }

  #change(folder: Folder, files: number, sizeBytes: number): void {
    for (const amount of [folder, this]) {
      amount.files += files
      amount.sizeBytes += sizeBytes
    }
  }
}

/**
 * Stores and counts the receipts of a pair's local trash, and chooses the order in which files are
 * deleted early.
 */
export class TrashReceipts {
  readonly #path: string
  readonly #disk: Disk
  #tally = new Tally()
  /**
   * Receipts that could not be written because the disk was full, keyed by folder. They are kept in
   * memory, because that is when their files most need to be deleted.
   */
  readonly #unwritten = new Map<string, TrashReceipt[]>()
  isCounted = false

  constructor(root: string, disk: Disk) {
    this.#path = join(root, RECEIPTS)
    this.#disk = disk
  }

  /** Number of trash folders that contain files with receipts. */
  get folders(): number {
    return this.#tally.folders.size
  }

  /** Total size, in bytes, of the trashed files that have receipts. */
  get sizeBytes(): number {
    return this.#tally.sizeBytes
  }

  /**
   * Upper bound on the disk space, in bytes, used by trashed files that have receipts, including
   * overhead.
   */
  get bytes(): number {
    return takenBytes(this.#tally)
  }

  /**
   * Returns an upper bound on the disk space, in bytes, used by files with receipts in the selected
   * trash folders.
   */
  bytesIn(isWanted: (name: string) => boolean): number {
    return [...this.#tally.folders].reduce(
      (sum, [name, folder]) => sum + (isWanted(name) ? takenBytes(folder) : 0),
      0,
    )
  }

  /** Appends a receipt to its folder's file, or keeps it in memory if that fails. */
  add(receipt: TrashReceipt): void {
    const name = folderOf(receipt)
    if (!this.#append(name, receipt)) {
      if (!this.#unwritten.has(name)) this.#unwritten.set(name, [])
      this.#unwritten.get(name)!.push(receipt)
    }
    this.#tally.add(receipt)
  }

  /**
   * Recomputes the totals from all receipts, and deletes the receipt files of trash folders that
   * are now empty.
   */
  async count({ signal }: AbortOptions): Promise<void> {
    const disk = this.#disk
    const turn = yieldEvery(200)
    const written = isRealFolder(disk, RECEIPTS) ? disk.names(RECEIPTS) : []
    const names = [...new Set([...written, ...this.#unwritten.keys()])]
      .map((name) => ({
        name,
        timeMs: trashTimeOf(name),
        number: Number(name.split('Z-')[1] ?? 1),
      }))
      .filter(({ timeMs }) => !Number.isNaN(timeMs))
      .sort((a, b) => a.timeMs - b.timeMs || a.number - b.number)
    const tally = new Tally()
    const found: { name: string; atMs: number }[] = []
    for (const { name } of names) {
      await turn()
      for (const receipt of this.read(name)) {
        await turn()
        signal?.throwIfAborted()
        if (disk.stat(receipt.path)) tally.add(receipt)
      }
      const atMs = disk.stat(`${RECEIPTS}/${name}`)?.mtimeMs ?? Number.MAX_VALUE
      if (tally.folders.has(name)) found.push({ name, atMs })
      else this.#delete(name)
    }
    for (const { name } of found.sort((a, b) => a.atMs - b.atMs)) tally.moveToEnd(name)
    this.#tally = tally
    this.isCounted = true
  }

  /**
   * Yields the receipts of the selected folders in deletion order: first files that have a newer
   * version in the trash, then the rest, each group oldest first. A receipt is consumed when the
   * caller requests the next one.
   */
  *take(isWanted: (name: string) => boolean): Generator<TrashReceipt> {
    const tally = this.#tally
    for (const isOnlyEarlier of [true, false]) {
      for (const [name, folder] of tally.folders) {
        if ((isOnlyEarlier && folder.earlier <= 0) || !isWanted(name)) continue
        folder.left ??= byPath(this.read(name).filter(({ path }) => this.#disk.stat(path)))
        for (const receipt of folder.left.values()) {
          if (isOnlyEarlier && !tally.isEarlier(folder, receipt)) continue
          yield receipt
          tally.remove(folder, receipt)
        }
        if (folder.left.size > 0) continue
        tally.removeFolder(name, folder)
        this.#delete(name)
      }
    }
  }

  /**
   * Appends a receipt to the receipts file of a trash folder.
   * @returns false if the disk is full, or something other than a regular file is at that path
   */
  #append(name: string, receipt: TrashReceipt): boolean {
    try {
      if (!this.#disk.stat(RECEIPTS)) mkdirSync(this.#path, { mode: 0o700 })
      const kind = this.#disk.stat(`${RECEIPTS}/${name}`)?.kind ?? 'file'
      if (kind !== 'file' || !isRealFolder(this.#disk, RECEIPTS)) return false
      // Start with a newline, because the previous line may be incomplete.
      appendFileSync(join(this.#path, name), `\n${JSON.stringify(receipt)}`, { mode: 0o600 })
      return true
    } catch {
      return false
    }
  }

  #hasFile(name: string): boolean {
    const disk = this.#disk
    return disk.stat(`${RECEIPTS}/${name}`)?.kind === 'file' && isRealFolder(disk, RECEIPTS)
  }

  #delete(name: string): void {
    this.#unwritten.delete(name)
    if (this.#hasFile(name)) rmSync(join(this.#path, name), { force: true })
  }

  /** Returns the latest receipt for each path in one trash folder. */
  read(name: string): TrashReceipt[] {
    const text = this.#hasFile(name) ? readFileSync(join(this.#path, name), 'utf8') : ''
    const all = [...text.split('\n').flatMap(receiptIn), ...(this.#unwritten.get(name) ?? [])]
    return [...byPath(all).values()].filter((receipt) => folderOf(receipt) === name)
  }
}

function takenBytes({ files, sizeBytes }: Amount): number {
  return sizeBytes + files * OVERHEAD_BYTES
}

function byPath(receipts: readonly TrashReceipt[]): Map<string, TrashReceipt> {
  return new Map(receipts.map((receipt) => [receipt.path, receipt]))
}

function formerPathOf({ path }: TrashReceipt): string {
  return path.slice(path.indexOf('/', TRASH.length + 1) + 1)
}

function folderOf({ path }: TrashReceipt): string {
  return path.slice(TRASH.length + 1, path.indexOf('/', TRASH.length + 1))
}

/** Parses one line into a list with a single receipt, or an empty list if the line is corrupt. */
function receiptIn(line: string): TrashReceipt[] {
  if (line === '') return []
  try {
    const receipt: TrashReceipt = JSON.parse(line)
    const { path, sizeBytes, position } = receipt
    const isInTrash = path.startsWith(`${TRASH}/`) && !path.split('/').includes('..')
    return isInTrash && Number.isSafeInteger(sizeBytes) && position.epoch ? [receipt] : []
  } catch {
    return []
  }
}
