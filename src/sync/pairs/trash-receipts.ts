/**
 * A receipt says that the drive had the bytes of a file in the local trash. Each folder of the trash has a file with one
 * receipt in each line. It is not synced to the disk: a file without a receipt only stays longer.
 */
import { appendFileSync, mkdirSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { type AbortOptions, yieldEvery } from '../../base/index.js'
import { RECEIPTS, type SyncDisk, TRASH, type TrashReceipt, trashTimeOf } from '../engine/index.js'

/** What a file takes beside its bytes, at most: the rest of its last block, a folder, and a file of receipts. */
const OVERHEAD_BYTES = 12 * 1024

type Disk = Pick<SyncDisk, 'stat' | 'names'>

/** False if the path, or a folder above it, is a symlink. That may lead to files which sync must not touch. */
export function isRealFolder(disk: Disk, path: string): boolean {
  const names = path.split('/')
  return names.every((_, at) => disk.stat(names.slice(0, at + 1).join('/'))?.kind === 'folder')
}

interface Amount {
  files: number
  sizeBytes: number
}

interface Folder extends Amount {
  /** How many of its files have a newer version in the trash. */
  earlier: number
  /** The receipts that were not taken yet, by path, the oldest first. Only in memory once the folder has had its turn. */
  left?: Map<string, TrashReceipt>
}

/** The files with receipts. The user may have deleted some since they were counted. */
class Tally implements Amount {
  files = 0
  sizeBytes = 0
  /** By the names in the trash, the one with the oldest last receipt first. */
  readonly folders = new Map<string, Folder>()
  /** The folder with the newest version, by the path that a file had before it came to the trash. */
  readonly #newest = new Map<string, Folder>()

  /** Counts the newest version of a file. */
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

export class TrashReceipts {
  readonly #path: string
  readonly #disk: Disk
  #tally = new Tally()
  /** Receipts for which the disk had no room, by folder. Their files are needed most to make room. */
  readonly #unwritten = new Map<string, TrashReceipt[]>()
  isCounted = false

  constructor(root: string, disk: Disk) {
    this.#path = join(root, RECEIPTS)
    this.#disk = disk
  }

  get folders(): number {
    return this.#tally.folders.size
  }

  /** The sum of the sizes of the files with receipts. */
  get sizeBytes(): number {
    return this.#tally.sizeBytes
  }

  /** The space that they take at most. */
  get bytes(): number {
    return takenBytes(this.#tally)
  }

  bytesIn(isWanted: (name: string) => boolean): number {
    return [...this.#tally.folders].reduce(
      (sum, [name, folder]) => sum + (isWanted(name) ? takenBytes(folder) : 0),
      0,
    )
  }

  add(receipt: TrashReceipt): void {
    const name = folderOf(receipt)
    if (!this.#append(name, receipt)) {
      if (!this.#unwritten.has(name)) this.#unwritten.set(name, [])
      this.#unwritten.get(name)!.push(receipt)
    }
    this.#tally.add(receipt)
  }

  /** Reads all receipts, and deletes those whose files are gone. */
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
   * Yields the receipts of the wanted folders: first those of files that have a newer version in the trash, then the
   * others, both from the oldest on. Each one is used up when the caller asks for the next.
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

  /** @returns false if the disk is full, or something else is in the place of the file */
  #append(name: string, receipt: TrashReceipt): boolean {
    try {
      if (!this.#disk.stat(RECEIPTS)) mkdirSync(this.#path, { mode: 0o700 })
      const kind = this.#disk.stat(`${RECEIPTS}/${name}`)?.kind ?? 'file'
      if (kind !== 'file' || !isRealFolder(this.#disk, RECEIPTS)) return false
      // The line before may be incomplete.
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

  /** The last receipt for each path in one folder of the trash. */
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

/** None for a damaged line. */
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
