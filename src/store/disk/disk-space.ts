/** Watches the free disk space: puts leave a reserve, and a ballast file can be deleted in need. */
import { existsSync } from 'node:fs'
import { open, rm, stat, truncate } from 'node:fs/promises'
import { join } from 'node:path'
import { DiskFullError, DpsError, diskScale, fileSystemSpace } from '../../base/index.js'
import { fileBytes } from '../../leveldb/index.js'

/**
 * Space that LevelDB may need besides the records: the logs of both memtables and their tables,
 * the copies of a reclaim, and the growth of the metadata.
 */
const RESERVE_BYTES = 1024 * 1024 * 1024
/** Together with the smallest ballast, this is enough to copy the live records of any region that is worth a reclaim. */
const SMALL_RESERVE_BYTES = 32 * 1024 * 1024
/**
 * Opening writes both log files of an interrupted run as tables: 64 MiB, plus those of the index.
 */
export const BALLAST_BYTES = 96 * 1024 * 1024
/**
 * Delay before the ballast is written, so that a command which opens the store only briefly
 * writes none.
 */
const BALLAST_DELAY_MS = 10_000
/** With less free space, another program can fill the disk during this delay, so the ballast is written at once. */
const BALLAST_AT_ONCE_BYTES = 1024 * 1024 * 1024
/** With the smallest write buffers, this is enough to open the store and the cluster's metadata again. */
const SMALL_BALLAST_BYTES = 48 * 1024 * 1024
/** Disks below this size get none, because it would leave no room for files. */
const TINY_DISK_BYTES = 0.75 * BALLAST_BYTES
/** A ballast file that was shrunk grows again within this time after there is room. */
const BALLAST_EVERY_MS = 60_000
/** Opening writes the log files as tables, and needs this much besides. */
const OPENING_BYTES = 4 * 1024 * 1024
/** With less free space, the databases may not be able to record that something is deleted. */
export const TIGHT_BYTES = 16 * 1024 * 1024
/** The cache leaves this share of the capacity for writes, because reads can fill a disk faster than garbage is collected. */
const HEADROOM_SHARE = 0.25
const HEADROOM_BYTES_MAX = 1024 * 1024 * 1024
const CHECK_EVERY_BYTES = 32 * 1024 * 1024
const CHECK_EVERY_MS = 500
const USED_EVERY_MS = 2000
/** Databases that were not written for this long have ended their compactions, so their size is measured only this often. */
const USED_IDLE_MS = 60_000

/** What a disk of this size keeps back. The write buffers shrink by the same scale; see `memoryFor`. */
function keptBack(diskBytes: number): { reserveBytes: number; ballastBytes: number } {
  const scaled = (small: number, large: number) =>
    small + Math.floor((diskScale(diskBytes) * (large - small)) / 2 ** 20) * 2 ** 20
  return {
    reserveBytes: scaled(SMALL_RESERVE_BYTES, RESERVE_BYTES),
    ballastBytes: diskBytes < TINY_DISK_BYTES ? 0 : scaled(SMALL_BALLAST_BYTES, BALLAST_BYTES),
  }
}

/** The size of the file system that has this path. Larger than any disk if it is not known. */
export function diskBytesOf(path: string): Promise<number> {
  return fileSystemSpace(path).then(
    ({ totalBytes }) => totalBytes,
    () => Number.POSITIVE_INFINITY,
  )
}

/**
 * Returns the error for a folder whose file system doesn't report its size, and that has no capacity set.
 *
 * @param remedy how to set the capacity of this folder
 */
export function unknownSizeError(path: string, hint: string): DpsError {
  const what = `the free space in ${path} is not known, because its file system reports no usable size`
  return new DpsError('FAILED_PRECONDITION', `${what}, so no files are stored there`, { hint })
}

export interface DiskSpaceInit {
  path: string
  /** Undefined: by the size of the disk. */
  reserveBytes: number | undefined
  /** Largest total size of the chunks; 0: limited only by the disk. */
  capacityBytes: number
  /** The ballast is at most this large. */
  ballastBytes: number
}

export class DiskSpace {
  readonly #init: DiskSpaceInit
  #freeBytes = 0
  #diskBytes = 0
  #isSizeKnown = true
  #checkedAtMs = Number.NEGATIVE_INFINITY
  #sinceCheckBytes = 0
  #used: { atMs: number; bytes: Promise<number> } | undefined
  #writtenAtMs = performance.now()
  #ballast: NodeJS.Timeout | undefined
  #writing: Promise<void> = Promise.resolve()
  #stopped = false
  #hadBallast = false
  /** The full size of the ballast on this disk, as of the last call of {@link freeBytes}. */
  #ballastBytes = 0
  /** The part of the ballast file that is missing. Puts leave this space, so that it can be written again. */
  #owedBytes = 0
  /** The free space that a running reclaim counts on. */
  #heldBytes = 0
  /** Bytes that wait for LevelDB, so that the file system doesn't know them yet. */
  #queuedBytes = 0
  #sinceUsedBytes = 0

  constructor(init: DiskSpaceInit) {
    this.#init = init
  }

  /**
   * Checks that `bytes` more can be written.
   * @param storedBytes returns the size of all chunks; called only when a capacity is set.
   * @throws RESOURCE_EXHAUSTED when the write would exceed the capacity or use the reserve.
   */
  async checkSpace(
    bytes: number,
    storedBytes: () => number,
    { isCache = false } = {},
  ): Promise<void> {
    const { capacityBytes } = this.#init
    const headroomOf = (totalBytes: number) =>
      isCache ? Math.min(HEADROOM_BYTES_MAX, HEADROOM_SHARE * totalBytes) : 0
    this.#writtenAtMs = performance.now()
    const used = capacityBytes === 0 ? 0 : storedBytes()
    if (capacityBytes > 0 && used + bytes > capacityBytes - headroomOf(capacityBytes)) {
      throw new DiskFullError(`the store is full: ${used} of ${capacityBytes} bytes are used`, {
        hint: 'raise store.capacity, or run: dps-node gc',
      })
    }
    const aged = performance.now() - this.#checkedAtMs > CHECK_EVERY_MS
    if (aged || this.#sinceCheckBytes > CHECK_EVERY_BYTES) await this.freeBytes()
    if (this.isUnmeasured) {
      throw new DiskFullError(`the free space in ${this.#init.path} is not known`, {
        hint: 'see how to set its capacity: dps-node status',
      })
    }
    this.#sinceCheckBytes += bytes
    const { path } = this.#init
    const { reserveBytes } = this
    if (this.#freeBytes - this.#sinceCheckBytes >= reserveBytes + headroomOf(this.#diskBytes))
      return
    // Forces a new measurement at the next call, so that space freed now is noticed at once.
    this.#checkedAtMs = Number.NEGATIVE_INFINITY
    throw new DiskFullError(
      `the disk of ${path} is full: ${megabytes(this.#freeBytes)} free, of which ` +
        `${megabytes(reserveBytes)} are kept in reserve`,
      { hint: 'free space on that disk, or run: dps-node gc' },
    )
  }

  /** True if neither the file system nor a capacity says how much fits, as of the last call of {@link freeBytes}. */
  get isUnmeasured(): boolean {
    return !this.#isSizeKnown && this.#init.capacityBytes === 0
  }

  /** The free space that puts don't use, as of the last call of {@link freeBytes}. */
  get reserveBytes(): number {
    const { reserveBytes = keptBack(this.#diskBytes).reserveBytes } = this.#init
    return Math.max(reserveBytes, this.#heldBytes) + this.#owedBytes
  }

  /** Counts bytes as used while they wait for LevelDB. Call it with the negative number when they are written. */
  noteQueued(bytes: number): void {
    this.#queuedBytes += bytes
    this.#sinceUsedBytes += Math.max(0, -bytes)
  }

  async freeBytes(): Promise<number> {
    const { path } = this.#init
    const queuedBytes = this.#queuedBytes
    const { totalBytes, freeBytes, isKnown } = await fileSystemSpace(path).catch((cause) => {
      throw new DpsError('UNAVAILABLE', `the disk of ${path} is missing or fails`, { cause })
    })
    this.#ballastBytes = Math.min(this.#init.ballastBytes, keptBack(totalBytes).ballastBytes)
    if (this.#hadBallast)
      this.#owedBytes = Math.max(0, this.#ballastBytes - (await this.#ballastSize()))
    this.#diskBytes = totalBytes
    this.#freeBytes = freeBytes
    this.#isSizeKnown = isKnown
    this.#checkedAtMs = performance.now()
    this.#sinceCheckBytes = Math.max(queuedBytes, this.#queuedBytes)
    return this.#freeBytes
  }

  /** Call it when the files have become smaller. */
  noteReclaim(): void {
    this.#writtenAtMs = performance.now()
    this.#checkedAtMs = Number.NEGATIVE_INFINITY
    this.#used = undefined
  }

  /** The result of `measure`. It may be two seconds old, or a minute if nothing is written, and lack 1 % of the disk. */
  async usedBytes(measure: () => Promise<number>): Promise<number> {
    const now = performance.now()
    const everyMs = now - this.#writtenAtMs > USED_IDLE_MS ? USED_IDLE_MS : USED_EVERY_MS
    const hasGrown = this.#sinceUsedBytes > this.#diskBytes / 100
    if (this.#used === undefined || now - this.#used.atMs > everyMs || hasGrown) {
      this.#sinceUsedBytes = 0
      this.#used = { atMs: now, bytes: measure() }
    }
    return this.#used.bytes
  }

  /** Whether the databases at these paths can be opened again. Shrinks the ballast file if that is needed. */
  async makeRoomToReopen(paths: readonly string[]): Promise<boolean> {
    let bytes = OPENING_BYTES
    for (const path of paths) bytes += await fileBytes(path, (name) => name.endsWith('.log'))
    await this.makeRoom(bytes + TIGHT_BYTES)
    return (await this.freeBytes()) >= bytes
  }

  /** Writes the ballast file in the background, whenever it is missing and there is enough free space. */
  async keepBallast(): Promise<void> {
    const isTight = (await this.freeBytes()) < BALLAST_AT_ONCE_BYTES
    this.#writeBallastAfter(isTight ? 0 : BALLAST_DELAY_MS)
  }

  /** Writes the missing part of the ballast file again, as far as there is room. Call it after work that may have used its space. Never fails. */
  async refillBallast(): Promise<void> {
    if (this.#hadBallast) await this.#writeBallastInTurn()
  }

  /**
   * Runs work that counts on the free space. The ballast doesn't grow meanwhile, so `work` must not wait for that.
   *
   * @param work gets a function like {@link makeRoom}. Puts leave that much free until its next call
   */
  withoutRefill<T>(work: (hold: (bytes: number) => Promise<unknown>) => Promise<T>): Promise<T> {
    const hold = (bytes: number) => {
      this.#heldBytes = bytes
      return this.makeRoom(bytes)
    }
    const done = this.#writing
      .then(() => work(hold))
      .finally(() => {
        this.#heldBytes = 0
      })
    this.#writing = Promise.allSettled([done]).then(() => {})
    return done
  }

  #writeBallastAfter(delayMs: number): void {
    if (this.#init.ballastBytes === 0 || this.#stopped) return
    this.#ballast = setTimeout(() => {
      void this.#writeBallastInTurn().then(() => this.#writeBallastAfter(BALLAST_EVERY_MS))
    }, delayMs)
    this.#ballast.unref()
  }

  #writeBallastInTurn(): Promise<void> {
    this.#writing = this.#writing.then(() => this.#writeBallast()).catch(() => {})
    return this.#writing
  }

  async #writeBallast(): Promise<void> {
    const path = this.#ballastPath
    const sizeBytes = await this.#ballastSize()
    this.#hadBallast ||= sizeBytes > 0
    // The disk may have been emptied or removed meanwhile.
    if (!existsSync(join(this.#init.path, 'chunks'))) return
    const freeBytes = await this.freeBytes()
    const bytes = Math.min(this.#ballastBytes - sizeBytes, freeBytes - this.#ballastBytes / 2)
    if (bytes <= 0) return
    const file = await open(path, 'a', 0o600)
    try {
      const block = Buffer.alloc(1024 * 1024, 'ballast ')
      for (let at = 0; at < bytes && !this.#stopped; at += block.length) {
        await file.write(block, 0, Math.min(block.length, bytes - at))
      }
    } finally {
      await file.close()
    }
    this.#hadBallast = true
  }

  async #ballastSize(): Promise<number> {
    return (await stat(this.#ballastPath).catch(() => undefined))?.size ?? 0
  }

  /** Shrinks the ballast file until so many bytes are free. By default it is deleted. @returns whether there is more space now */
  async makeRoom(neededBytes = Number.POSITIVE_INFINITY): Promise<boolean> {
    this.#checkedAtMs = Number.NEGATIVE_INFINITY
    return makeRoom(this.#init.path, neededBytes)
  }

  async stop(): Promise<void> {
    this.#stopped = true
    clearTimeout(this.#ballast)
    await this.#writing
  }

  get #ballastPath(): string {
    return ballastOf(this.#init.path)
  }
}

function ballastOf(diskPath: string): string {
  return join(diskPath, 'ballast')
}

/**
 * Shrinks the ballast file until so many bytes are free, or it is gone. The rest stays, because the program that has
 * filled the disk may take the new space too.
 *
 * @param neededBytes by default enough to open all databases: the lock, `meta/` and the store
 * @returns whether there is more space now
 */
export async function makeRoom(diskPath: string, neededBytes = BALLAST_BYTES): Promise<boolean> {
  const path = ballastOf(diskPath)
  const [space, stats] = await Promise.all([fileSystemSpace(diskPath), stat(path)]).catch(() => [])
  if (space === undefined || stats === undefined) return false
  const lackingBytes = neededBytes - space.freeBytes
  if (lackingBytes <= 0 || stats.size === 0) return false
  if (lackingBytes >= stats.size) await rm(path, { force: true })
  // File systems that copy on write may need space even to shorten a file.
  else await truncate(path, stats.size - lackingBytes).catch(() => rm(path, { force: true }))
  return true
}

function megabytes(bytes: number): string {
  return `${Math.floor(bytes / 1_000_000)} MB`
}
