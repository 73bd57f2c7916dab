/**
 * A receipt says that the drive had the bytes of a file in the local trash. Each folder of the trash has a file with one
 * receipt in each line. It is not synced to the disk: a file without a receipt only stays longer.
 */
import { appendFileSync, mkdirSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { type AbortOptions, yieldEvery } from '../../base/index.js'
import { RECEIPTS, type SyncDisk, TRASH, type TrashReceipt } from '../engine/index.js'

/** What a file takes beside its bytes, at most: the rest of its last block, a folder, and a file of receipts. */
const OVERHEAD_BYTES = 12 * 1024

export function takenBytes({ sizeBytes }: TrashReceipt): number {
  return sizeBytes + OVERHEAD_BYTES
}

interface Folder {
  bytes: number
  /** The receipts that were not taken yet, the newest first. Only in memory once the folder has had its turn. */
  left?: TrashReceipt[]
}

export class TrashReceipts {
  readonly #path: string
  readonly #disk: Pick<SyncDisk, 'stat' | 'names'>
  /** By the names in the trash, the one with the oldest last receipt first. */
  #folders = new Map<string, Folder>()
  /** Receipts for which the disk had no room, by folder. Their files are needed most to make room. */
  readonly #unwritten = new Map<string, TrashReceipt[]>()
  /** The space that the files with receipts take. The user may have deleted some since the last `count`. */
  bytes = 0
  isCounted = false

  constructor(root: string, disk: Pick<SyncDisk, 'stat' | 'names'>) {
    this.#path = join(root, RECEIPTS)
    this.#disk = disk
  }

  get folders(): number {
    return this.#folders.size
  }

  bytesIn(isWanted: (name: string) => boolean): number {
    return [...this.#folders].reduce(
      (sum, [name, { bytes }]) => sum + (isWanted(name) ? bytes : 0),
      0,
    )
  }

  add(receipt: TrashReceipt): void {
    const name = folderOf(receipt)
    try {
      mkdirSync(this.#path, { recursive: true, mode: 0o700 })
      // The line before may be incomplete.
      appendFileSync(join(this.#path, name), `\n${JSON.stringify(receipt)}`, { mode: 0o600 })
    } catch {
      if (!this.#unwritten.has(name)) this.#unwritten.set(name, [])
      this.#unwritten.get(name)!.push(receipt)
    }
    const folder = this.#folders.get(name) ?? { bytes: 0 }
    this.#folders.delete(name)
    this.#folders.set(name, folder)
    folder.left?.unshift(receipt)
    folder.bytes += takenBytes(receipt)
    this.bytes += takenBytes(receipt)
  }

  /** Reads all receipts, and deletes those whose files are gone. */
  async count({ signal }: AbortOptions): Promise<void> {
    const disk = this.#disk
    const turn = yieldEvery(200)
    const written = disk.stat(RECEIPTS) ? disk.names(RECEIPTS) : []
    const found: { name: string; bytes: number; atMs: number }[] = []
    for (const name of new Set([...written.sort(), ...this.#unwritten.keys()])) {
      await turn()
      let bytes = 0
      for (const receipt of this.#read(name)) {
        await turn()
        signal?.throwIfAborted()
        if (disk.stat(receipt.path)) bytes += takenBytes(receipt)
      }
      const atMs = disk.stat(`${RECEIPTS}/${name}`)?.mtimeMs ?? Number.MAX_VALUE
      if (bytes > 0) found.push({ name, bytes, atMs })
      else this.#delete(name)
    }
    found.sort((a, b) => a.atMs - b.atMs)
    this.#folders = new Map(found.map(({ name, bytes }) => [name, { bytes }]))
    this.bytes = this.bytesIn(() => true)
    this.isCounted = true
  }

  /** Yields the receipts of the wanted folders, the oldest first. Each one is used up when the caller asks for the next. */
  *take(isWanted: (name: string) => boolean): Generator<TrashReceipt> {
    for (const [name, folder] of this.#folders) {
      if (!isWanted(name)) continue
      folder.left ??= this.#read(name)
        .filter(({ path }) => this.#disk.stat(path))
        .reverse()
      for (let receipt = folder.left.at(-1); receipt; receipt = folder.left.at(-1)) {
        yield receipt
        folder.left.pop()
        folder.bytes -= takenBytes(receipt)
        this.bytes -= takenBytes(receipt)
      }
      this.bytes -= folder.bytes
      this.#folders.delete(name)
      this.#delete(name)
    }
  }

  #delete(name: string): void {
    this.#unwritten.delete(name)
    rmSync(join(this.#path, name), { force: true })
  }

  /** The last receipt for each path. */
  #read(name: string): TrashReceipt[] {
    const isThere = this.#disk.stat(`${RECEIPTS}/${name}`)?.kind === 'file'
    const lines = isThere ? readFileSync(join(this.#path, name), 'utf8').split('\n') : []
    const all = [...lines.flatMap(receiptIn), ...(this.#unwritten.get(name) ?? [])]
    return [...new Map(all.map((receipt) => [receipt.path, receipt])).values()]
  }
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
