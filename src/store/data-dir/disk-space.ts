/**
 * Manages the free space of a disk, so that a full disk rejects writes but remains recoverable.
 *
 * LevelDB needs free space even to open a database or to delete data. Two mechanisms provide it:
 *
 * - Puts must leave a reserve unused, which lets a reclaim copy the live records of a region. A
 *   rewrite that frees space may borrow a part of it.
 * - A ballast file holds space that other programs can't take. It is shrunk when the databases need
 *   that space, for example to open after a crash, and grown again once there is enough free space.
 *
 * Both scale with the size of the disk, and a very small disk gets no ballast. Writes that are
 * still queued for LevelDB count as used, because the file system doesn't report them yet.
 */
import { existsSync } from 'node:fs'
import { open, rm, stat, truncate } from 'node:fs/promises'
import { join } from 'node:path'
import {
  DiskFullError,
  DpsError,
  diskScale,
  fileSystemSpace,
  humanBytes,
} from '../../base/index.js'
import { fileBytes } from '../../leveldb/index.js'

/**
 * Free space, in bytes, reserved on a large disk for LevelDB's overhead: the logs and tables of
 * both memtables, the copies made by a reclaim, and metadata growth.
 */
const RESERVE_BYTES = 1024 * 1024 * 1024
/**
 * Free space, in bytes, reserved on a small disk. Together with the smallest ballast, it is enough
 * to copy the live records of any region that is worth reclaiming.
 */
const SMALL_RESERVE_BYTES = 32 * 1024 * 1024
/**
 * Size, in bytes, of the ballast file on a large disk. It covers opening after a crash, which
 * flushes both log files to tables: 64 MiB, plus the logs of the index.
 */
export const BALLAST_BYTES = 96 * 1024 * 1024
/**
 * Delay before the ballast file is written, so that commands that open the store only briefly don't
 * write it.
 */
const BALLAST_DELAY_MS = 10_000
/**
 * Free space, in bytes, below which the ballast is written immediately, because another program
 * could fill the disk during the delay.
 */
const BALLAST_AT_ONCE_BYTES = 1024 * 1024 * 1024
/**
 * Size, in bytes, of the ballast file on a small disk. With the smallest write buffers, it is
 * enough to reopen the store and the cluster metadata.
 */
const SMALL_BALLAST_BYTES = 48 * 1024 * 1024
/**
 * Disk size, in bytes, below which no ballast file is created, because it would leave no space for
 * files.
 */
const TINY_DISK_BYTES = 0.75 * BALLAST_BYTES
/** Interval between attempts to grow a shrunken ballast file back to its full size. */
const BALLAST_EVERY_MS = 60_000
/**
 * Free space, in bytes, needed to open the databases, in addition to the space for flushing their
 * log files to tables.
 */
const OPENING_BYTES = 4 * 1024 * 1024
/** Free space, in bytes, below which the databases may be unable to record a deletion. */
export const TIGHT_BYTES = 16 * 1024 * 1024
/**
 * Fraction of the capacity that cached chunks must leave free for writes, because reads can fill a
 * disk faster than garbage collection frees it.
 */
const HEADROOM_SHARE = 0.25
const HEADROOM_BYTES_MAX = 1024 * 1024 * 1024
/** Bytes by which a rewrite that frees space may exceed a configured capacity: one extent. */
const OVERDRAFT_BYTES = 64 * 1024 * 1024
const UNPIN = 'add a disk, or remove pins; to list them, run: dps-node pin ls'
const CHECK_EVERY_BYTES = 32 * 1024 * 1024
const CHECK_EVERY_MS = 500
const USED_EVERY_MS = 2000
/**
 * Interval between size measurements of idle databases. After this long without writes, their
 * compactions have finished and their size is stable.
 */
const USED_IDLE_MS = 60_000

/**
 * Returns the reserve and the ballast size for a disk of the given size. The write buffers scale
 * the same way; see `memoryFor`.
 */
export function keptBack(diskBytes: number): { reserveBytes: number; ballastBytes: number } {
  const scaled = (small: number, large: number) =>
    small + Math.floor((diskScale(diskBytes) * (large - small)) / 2 ** 20) * 2 ** 20
  return {
    reserveBytes: scaled(SMALL_RESERVE_BYTES, RESERVE_BYTES),
    ballastBytes: diskBytes < TINY_DISK_BYTES ? 0 : scaled(SMALL_BALLAST_BYTES, BALLAST_BYTES),
  }
}

/**
 * Returns the total size, in bytes, of the file system that contains `path`. If the size is
 * unknown, the result is larger than any disk.
 */
export function diskBytesOf(path: string): Promise<number> {
  return fileSystemSpace(path).then(
    ({ totalBytes }) => totalBytes,
    () => Number.POSITIVE_INFINITY,
  )
}

/**
 * Creates the error for a folder that has no configured capacity and whose file system doesn't
 * report its size.
 *
 * @param hint tells the user how to set the capacity of this folder
 */
export function unknownSizeError(path: string, hint: string): DpsError {
  const what = `the free space in ${path} is unknown because its file system doesn't report a usable size`
  return new DpsError('FAILED_PRECONDITION', `${what}, so no files will be stored there`, { hint })
}

/** Says how much of a disk a put may use. See `ChunkPutOptions`. */
export interface SpaceCheck {
  isCache?: boolean | undefined
  reserveShare?: number | undefined
}

/** What a store must leave to another store on the same disk. */
export interface SharedSpace {
  /** Free space, in bytes, that puts must leave unused in addition to the reserve. */
  keptBytes: number
  /** Maximum total size of the chunks, in bytes. 0 means that only the disk size limits it. */
  capacityBytes: number
}

export interface DiskSpaceInit {
  path: string
  /** Set if the disk is shared. It replaces `capacityBytes`. */
  shared?: ((diskBytes: number) => SharedSpace) | undefined
  /**
   * Free space, in bytes, that puts must leave unused. If undefined, it is derived from the size of
   * the disk.
   */
  reserveBytes: number | undefined
  /** Maximum total size of the chunks, in bytes. 0 means that only the disk size limits it. */
  capacityBytes: number
  /** Maximum size of the ballast file, in bytes. */
  ballastBytes: number
}

/**
 * Tracks the free space of one disk, rejects writes that would exceed its capacity or use its
 * reserve, and maintains its ballast file.
 */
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
  /** Target size of the ballast file on this disk, as of the last call of {@link freeBytes}. */
  #ballastBytes = 0
  /**
   * Number of bytes by which the ballast file is below its target size. Puts leave this much free,
   * so that the file can be refilled.
   */
  #owedBytes = 0
  /** Free space, in bytes, that a running reclaim has reserved. */
  #heldBytes = 0
  /** Bytes that are queued for LevelDB and not yet reflected in the file system's free space. */
  #queuedBytes = 0
  #sinceUsedBytes = 0

  constructor(init: DiskSpaceInit) {
    this.#init = init
  }

  /**
   * Checks that there is enough space to write another `bytes` bytes.
   *
   * @param storedBytes returns the total size of all chunks. It is called only if a capacity is set
   * @throws RESOURCE_EXHAUSTED if the write would exceed the capacity or use the reserve
   */
  async checkSpace(
    bytes: number,
    storedBytes: () => number,
    { isCache = false, reserveShare = 0 }: SpaceCheck = {},
  ): Promise<void> {
    const { path } = this.#init
    const { capacityBytes } = this
    const headroomOf = (totalBytes: number) =>
      isCache ? Math.min(HEADROOM_BYTES_MAX, HEADROOM_SHARE * totalBytes) : 0
    this.#writtenAtMs = performance.now()
    const used = capacityBytes === 0 ? 0 : storedBytes()
    const limitBytes =
      capacityBytes + (reserveShare > 0 ? OVERDRAFT_BYTES : -headroomOf(capacityBytes))
    if (capacityBytes > 0 && used + bytes > limitBytes) {
      throw new DiskFullError(
        `the store in ${path} is full: its capacity is ${humanBytes(capacityBytes)}`,
        {
          hint: this.#init.shared ? UNPIN : 'increase store.capacity, or run: dps-node gc',
        },
      )
    }
    const aged = performance.now() - this.#checkedAtMs > CHECK_EVERY_MS
    if (aged || this.#sinceCheckBytes > CHECK_EVERY_BYTES) await this.freeBytes()
    if (this.hasUnknownSize) {
      throw new DiskFullError(`the free space in ${path} is unknown`, {
        hint: 'to see how to set its capacity, run: dps-node status',
      })
    }
    this.#sinceCheckBytes += bytes
    const { reserveBytes } = this
    if (this.#freeBytes - this.#sinceCheckBytes >= reserveBytes + headroomOf(this.#diskBytes))
      return
    if (reserveShare > 0 && (await this.#borrow(bytes, reserveShare))) return
    // Force a new measurement on the next call, so that freed space is noticed immediately.
    this.#checkedAtMs = Number.NEGATIVE_INFINITY
    throw new DiskFullError(
      `the disk holding ${path} is full: ${megabytes(this.#freeBytes)} free, of which ` +
        `${megabytes(reserveBytes)} is reserved${this.#init.shared ? ' for the drive' : ''}`,
      { hint: this.#init.shared ? UNPIN : 'free up space on that disk, or run: dps-node gc' },
    )
  }

  /**
   * Lets a put that has already been counted use a share of the reserve and the ballast, and shrinks
   * the ballast if the databases would otherwise be short of space.
   *
   * @returns false if the share is used up, or if a running reclaim needs the space
   */
  async #borrow(bytes: number, share: number): Promise<boolean> {
    const keptBytes =
      this.reserveBytes - this.#owedBytes + (this.#hadBallast ? this.#ballastBytes : 0)
    const leftBytes = () => this.#freeBytes - this.#sinceCheckBytes
    if (this.#heldBytes > 0 || leftBytes() < this.reserveBytes - share * keptBytes) return false
    if (leftBytes() >= TIGHT_BYTES) return true
    await this.freeUpSpace(TIGHT_BYTES + this.#sinceCheckBytes)
    await this.freeBytes()
    this.#sinceCheckBytes += bytes
    return leftBytes() >= TIGHT_BYTES / 2
  }

  /**
   * True if the file system doesn't report its size and no capacity is configured, as of the last
   * call of {@link freeBytes}.
   */
  get hasUnknownSize(): boolean {
    return !this.#isSizeKnown && this.capacityBytes === 0
  }

  /** Maximum total size of the chunks, in bytes. 0 means that only the disk size limits it. */
  get capacityBytes(): number {
    return (this.#init.shared?.(this.#diskBytes) ?? this.#init).capacityBytes
  }

  /**
   * Free space, in bytes, that puts must leave unused, as of the last call of {@link freeBytes}.
   */
  get reserveBytes(): number {
    const { reserveBytes = keptBack(this.#diskBytes).reserveBytes } = this.#init
    const keptBytes = this.#init.shared?.(this.#diskBytes).keptBytes ?? 0
    return Math.max(reserveBytes, this.#heldBytes) + this.#owedBytes + keptBytes
  }

  /**
   * Counts bytes as used while they are queued for LevelDB. Call it again with the negated number
   * once they have been written.
   */
  noteQueued(bytes: number): void {
    this.#queuedBytes += bytes
    this.#sinceUsedBytes += Math.max(0, -bytes)
  }

  /**
   * Measures and returns the file system's free space, in bytes, and refreshes the cached space
   * figures.
   *
   * @throws UNAVAILABLE if the disk is missing or failing
   */
  async freeBytes(): Promise<number> {
    const { path } = this.#init
    const queuedBytes = this.#queuedBytes
    const { totalBytes, freeBytes, isKnown } = await fileSystemSpace(path).catch((cause) => {
      throw new DpsError('UNAVAILABLE', `the disk holding ${path} is missing or failing`, { cause })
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

  /** Invalidates the cached measurements. Call it after the database files have shrunk. */
  noteReclaim(): void {
    this.#writtenAtMs = performance.now()
    this.#checkedAtMs = Number.NEGATIVE_INFINITY
    this.#used = undefined
  }

  /**
   * Returns the disk space in use, caching the result of `measure`. The value can be up to two
   * seconds old (a minute if the disk is idle), and too low by up to 1% of the disk size.
   */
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

  /**
   * Checks whether there is enough free space to reopen the databases at these paths, shrinking the
   * ballast file first if necessary.
   */
  async ensureSpaceToReopen(paths: readonly string[]): Promise<boolean> {
    let bytes = OPENING_BYTES
    for (const path of paths) bytes += await fileBytes(path, (name) => name.endsWith('.log'))
    await this.freeUpSpace(bytes + TIGHT_BYTES)
    return (await this.freeBytes()) >= bytes
  }

  /**
   * Starts a background task that writes the ballast file whenever it is missing or incomplete and
   * there is enough free space.
   */
  async keepBallast(): Promise<void> {
    const isTight = (await this.freeBytes()) < BALLAST_AT_ONCE_BYTES
    this.#writeBallastAfter(isTight ? 0 : BALLAST_DELAY_MS)
  }

  /**
   * Grows the ballast file back towards its full size, as far as free space allows. Call it after
   * work that may have used the ballast's space. Never rejects.
   */
  async refillBallast(): Promise<void> {
    if (this.#hadBallast) await this.#writeBallastInTurn()
  }

  /**
   * Runs work that depends on the current free space. The ballast file is not refilled while it
   * runs, so `work` must not wait for a refill.
   *
   * @param work receives a function that acts like {@link releaseBallast} and also reserves that
   *   much space from puts until its next call
   */
  withoutRefill<T>(work: (hold: (bytes: number) => Promise<unknown>) => Promise<T>): Promise<T> {
    const hold = (bytes: number) => {
      this.#heldBytes = bytes
      return this.freeUpSpace(bytes)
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
    // The disk may have been emptied or removed in the meantime.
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

  /**
   * Shrinks the ballast file until `neededBytes` are free. By default, the file is deleted.
   *
   * @returns whether any space was freed
   */
  async freeUpSpace(neededBytes = Number.POSITIVE_INFINITY): Promise<boolean> {
    this.#checkedAtMs = Number.NEGATIVE_INFINITY
    return releaseBallast(this.#init.path, neededBytes)
  }

  /** Stops maintaining the ballast file, and waits for any write in progress. */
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
 * Shrinks a disk's ballast file until `neededBytes` are free or the file is gone. It releases only
 * what is needed, because the program that filled the disk may consume the freed space too.
 *
 * @param neededBytes defaults to enough space to take the lock and open `meta/` and the store
 * @returns whether any space was freed
 */
export async function releaseBallast(
  diskPath: string,
  neededBytes = BALLAST_BYTES,
): Promise<boolean> {
  const path = ballastOf(diskPath)
  const [space, stats] = await Promise.all([fileSystemSpace(diskPath), stat(path)]).catch(() => [])
  if (space === undefined || stats === undefined) return false
  const lackingBytes = neededBytes - space.freeBytes
  if (lackingBytes <= 0 || stats.size === 0) return false
  if (lackingBytes >= stats.size) await rm(path, { force: true })
  // Copy-on-write file systems may need free space even to truncate a file.
  else await truncate(path, stats.size - lackingBytes).catch(() => rm(path, { force: true }))
  return true
}

function megabytes(bytes: number): string {
  return `${Math.floor(bytes / 1_000_000)} MB`
}
