/**
 * Manages the folder `chunks/`, which splits the chunk log into volumes: LevelDB databases of
 * bounded size, each holding one range of sequence numbers. A single database doesn't scale to
 * terabytes, because LevelDB lists its folder after every flush while holding its lock. See
 * docs/internals/store.md#volumes.
 *
 * Only the last volume accepts appends and stays open. Opening a database writes to the disk, so
 * the other volumes stay closed and are read directly from their tables. To list or delete records,
 * they are opened one at a time and closed again shortly afterwards.
 *
 * A volume with a corrupt or missing file is repaired as soon as LevelDB would have to open or read
 * that file. A repaired volume accepts no more appends, because LevelDB would delete a missing
 * table that reappears while the volume is open.
 *
 * A volume that is missing or can't be repaired is marked as corrupt, and nothing in it is deleted.
 * The list of volumes is saved with each index checkpoint, so that startup notices a missing volume
 * without opening any of the others.
 */
import { mkdir } from 'node:fs/promises'
import { DpsError, SerialQueue, syncFolder, toDpsError } from '../../base/index.js'
import {
  deleteLostFiles,
  type LevelDb,
  OpenTables,
  retryLostFiles,
  sweepDeletedLevels,
  wholePage,
} from '../../leveldb/index.js'
import type { Locate } from './carving.js'
import { CHUNK_KEY_BYTES, type SequenceRange, sequenceKey, sequenceOfKey } from './keys.js'
import { CorruptRecordError } from './table-reader.js'
import { Volume } from './volume.js'

/**
 * Size, in bytes, of one volume's range of sequence numbers. A full volume has about 1,400 tables.
 */
export const VOLUME_BYTES = 32 * 1024 ** 3
/** Hint for errors that report a corrupt volume. */
export const REPAIR_HINT = 'stop the node, then run: dps-node verify --repair'
/**
 * How long a volume other than the last one stays open after its last use. The delay avoids
 * repeated opens, which write to the disk.
 */
const CLOSE_AFTER_MS = 2000
const KEYS_AT_ONCE = 1000
/**
 * Maximum number of consecutive repairs of a volume. The first may only fix MANIFEST, so a second
 * one can be needed for the tables.
 */
const REPAIRS_MAX = 2
const ONLY_KEYS = { values: false, fillCache: false }

export interface VolumeSizes {
  /**
   * Size of a volume, in bytes. It must not exceed {@link VOLUME_BYTES}, and may change between
   * restarts.
   */
  volumeBytes: number
  /** Size of LevelDB's write buffer, in bytes, which is also the size of a table. */
  tableBytes: number
}

/**
 * Volume metadata that is saved with each checkpoint. Without it, startup would have to inspect
 * every volume, and could not detect a missing one.
 */
export interface VolumeMetadata {
  /**
   * The first sequence number and the size on disk, in bytes, of each volume. A size of 0 means
   * unknown.
   */
  sizes: [number, number][]
  /** The first sequence number of each corrupt volume. */
  damaged: number[]
}

export interface VolumesStart {
  /**
   * The volume metadata from the last checkpoint. A volume that is listed there but missing from
   * the disk counts as corrupt.
   */
  notes?: VolumeMetadata | undefined
  /**
   * The range that was being cleared at the last checkpoint. Its volumes may legitimately be
   * missing.
   */
  clearing?: SequenceRange | undefined
}

/** A sequence range in which a repair may have lost or recovered records. */
export interface RepairedRange extends SequenceRange {
  hasReturned: boolean
}

/** The callbacks through which a volume repair interacts with the index. */
export interface RepairHooks {
  locate: Locate
  /**
   * Called after a repair with the ranges that may have changed. It must not wait for any operation
   * on the volumes.
   */
  onRepaired(cause: DpsError, ranges: RepairedRange[]): void
}

export interface VolumesComponents extends RepairHooks {
  /** Starts a new volume, so that the current last volume can be closed. */
  endLast(): Promise<void>
}

/**
 * The ordered list of volumes on one disk. It maps sequence numbers to volumes, and opens and
 * repairs them on demand.
 */
export class Volumes {
  readonly #components: VolumesComponents
  readonly #path: string
  readonly #layout: VolumeSizes
  readonly #tables = new OpenTables()
  /**
   * The volumes in ascending order. The array is replaced instead of mutated, so that loops over it
   * can safely `await`.
   */
  #all: readonly Volume[] = []
  /** Serialises all use of LevelDB other than reads and appends. */
  readonly #using = new SerialQueue()
  #closeTimer: NodeJS.Timeout | undefined
  #isClosed = false

  constructor(components: VolumesComponents, path: string, layout: VolumeSizes) {
    this.#components = components
    this.#path = path
    this.#layout = layout
  }

  /** Path of the `chunks/` folder that contains the volumes. */
  get path(): string {
    return this.#path
  }

  /** Size of a table, and of LevelDB's write buffer, in bytes. */
  get tableBytes(): number {
    return this.#layout.tableBytes
  }

  /** The newest volume, which receives all appends. */
  get last(): Volume {
    const last = this.#all.at(-1)
    if (last === undefined) throw new DpsError('UNAVAILABLE', `${this.#path} is not open`)
    return last
  }

  /**
   * Path of the {@link last} volume, or of the `chunks/` folder if the volumes have not been opened
   * yet.
   */
  get lastPath(): string {
    return this.#all.at(-1)?.path ?? this.#path
  }

  /** The volumes that are unusable because they are missing or could not be repaired. */
  get corrupt(): Volume[] {
    return this.#all.filter(({ corruption }) => corruption !== undefined)
  }

  /** The volume sizes and the list of corrupt volumes, to be saved with a checkpoint. */
  get notes(): VolumeMetadata {
    return {
      sizes: this.#all.map(({ first, closedBytes = 0 }) => [first, closedBytes]),
      damaged: this.corrupt.map(({ first }) => first),
    }
  }

  /**
   * Lists the volumes and opens the last one. If it is corrupt, a new volume is started after the
   * highest sequence number that it could contain.
   *
   * @returns the highest key in the last volume, or undefined if that volume is empty
   */
  async open({ notes, clearing }: VolumesStart = {}): Promise<Uint8Array | undefined> {
    await mkdir(this.#path, { recursive: true })
    await sweepDeletedLevels(this.#path)
    const present = new Set(await Volume.list(this.#path))
    const sizes = new Map(notes?.sizes)
    const firsts = [...new Set([...present, ...sizes.keys()])].sort((a, b) => a - b)
    this.#all = firsts.map((first) => this.#volumeAt(first))
    const cleared = clearing === undefined ? [] : this.within(clearing).map(({ volume }) => volume)
    this.#all = this.#all.filter((each) => present.has(each.first) || !cleared.includes(each))
    for (const volume of this.#all) {
      if (present.has(volume.first)) volume.closedBytes = sizes.get(volume.first) || undefined
      else volume.corruption = new DpsError('DATA_LOSS', `${volume.path} is missing`)
    }
    const last = this.#all.at(-1)
    const isOpen = last !== undefined && (await this.#openLast(last))
    if (!isOpen) await this.#create(last === undefined ? 0 : last.first + VOLUME_BYTES)
    for (const volume of this.#all) {
      const isSuspect = notes?.damaged.includes(volume.first) || (volume === last && !isOpen)
      if (isSuspect) await this.#check(volume)
    }
    return this.last.lastKey
  }

  /**
   * Opens the last volume for appending.
   *
   * @returns false if the volume is missing or corrupt
   */
  async #openLast(volume: Volume): Promise<boolean> {
    if (volume.corruption !== undefined) return false
    try {
      await volume.open({ ...this.#layout, createIfMissing: true })
      return true
    } catch (error) {
      if (isCorruption(error)) return false
      const failure = volume.noteFailure(error)
      if (volume.corruption === undefined) throw failure
      return false
    }
  }

  /** Waits for running operations, then closes all volumes and their cached tables. */
  async close(): Promise<void> {
    this.#isClosed = true
    clearTimeout(this.#closeTimer)
    await this.#using.settled()
    for (const volume of this.#all) await volume.close()
    await this.#tables.close()
  }

  #volumeAt(first: number): Volume {
    return new Volume(Volume.pathOf(this.#path, first), first, this.#tables)
  }

  async #create(first: number): Promise<void> {
    const volume = this.#volumeAt(first)
    // Don't create parent folders, because the disk may have been unmounted.
    await mkdir(volume.path)
    await syncFolder(this.#path)
    await volume.open({ ...this.#layout, createIfMissing: true })
    this.#all = [...this.#all, volume]
  }

  /** Returns the volume whose range contains a sequence number, if there is one. */
  of(sequence: number): Volume | undefined {
    if (this.#isClosed) throw closed()
    return this.#all.findLast(({ first }) => first <= sequence)
  }

  /**
   * Checks whether a record with this sequence number must go into a new volume, because the last
   * one is full or corrupt.
   */
  isBeyondLast(sequence: number): boolean {
    const { first, corruption } = this.last
    return this.#startOf(sequence) > first || corruption !== undefined
  }

  #startOf(sequence: number): number {
    return sequence - (sequence % this.#layout.volumeBytes)
  }

  /**
   * Starts a new volume. All records in the current last volume must be durable and flushed to
   * tables.
   *
   * @param free the unused sequence numbers between the last record and the next one, whose
   *   sequence number is `to`
   */
  async begin(free: SequenceRange): Promise<void> {
    const before = this.last
    await this.#create(Math.min(free.to, Math.max(free.from, this.#startOf(free.to))))
    // Reopen the previous volume once to compact its MANIFEST and empty its log. Errors are
    // ignored, because it is readable either way.
    const seal = async () => {
      await before.close()
      await this.#prepare(before)
      await before.close()
      await before.usedBytes()
    }
    this.#using.run(seal).catch(() => {})
  }

  /**
   * Reads a record with {@link Volume.read}, and on failure opens the volume and retries. Opening
   * repairs the volume and flushes its log to a table, which matters because a copy taken while the
   * volume was being written still has records in its log.
   */
  async read(volume: Volume, key: Uint8Array, sizeBytes: number): Promise<Uint8Array | undefined> {
    const wasOpen = volume.isOpen
    try {
      const value = await volume.read(key, sizeBytes)
      if (value !== undefined || wasOpen || volume.corruption !== undefined) return value
    } catch (error) {
      const mayHelp = isCorruption(error) && !(error.cause instanceof CorruptRecordError)
      if (!mayHelp || volume.corruption !== undefined) throw error
    }
    const from = sequenceOfKey(key)
    // If a full disk prevents the open, let that error propagate, because the record's state is
    // then unknown.
    await this.#unlessCorrupt(volume, async () => {}, { from, to: from + 1 })
    return volume.read(key, sizeBytes)
  }

  /**
   * Opens a volume, repairing it if necessary, and runs `work` with its database. Resolves to
   * undefined if the volume was deleted.
   *
   * @param range the sequence range that `work` makes LevelDB read. Its tables are verified first
   */
  use<T>(
    volume: Volume,
    work: (db: LevelDb) => Promise<T>,
    range?: SequenceRange,
  ): Promise<T | undefined> {
    return this.#using.run(async () => {
      if (!this.#all.includes(volume)) return undefined
      await this.#prepare(volume, range)
      try {
        return await work(volume.db)
      } catch (error) {
        const failure = volume.noteFailure(error)
        // Close the volume, because after a failed write LevelDB may acknowledge later writes and
        // then lose them.
        await this.#closeEarlier()
        throw failure
      } finally {
        this.#closeSoon()
      }
    })
  }

  /** Opens a volume and verifies the tables of a range, repairing the volume if it is corrupt. */
  async #prepare(volume: Volume, range?: SequenceRange): Promise<void> {
    for (let repairs = 0; ; repairs++) {
      if (this.#isClosed) throw closed()
      try {
        if (volume !== this.last) {
          await this.#closeEarlier(volume)
          await volume.open({ ...this.#layout, createIfMissing: false })
        }
        if (range !== undefined) await volume.verified.forRange(range)
        return
      } catch (error) {
        if (!isCorruption(error) || repairs === REPAIRS_MAX) throw volume.noteFailure(error)
        await this.#repair(volume, error).catch((failure) => {
          const message = `${error.message}. The repair failed: ${toDpsError(failure).message}`
          throw volume.noteFailure(new DpsError('DATA_LOSS', message, { cause: failure }))
        })
      }
    }
  }

  async #repair(volume: Volume, cause: DpsError): Promise<void> {
    const { endLast, locate, onRepaired } = this.#components
    if (volume === this.last) await endLast()
    const changed = await volume.repair(locate)
    const end = this.#all[this.#all.indexOf(volume) + 1]!.first
    const ranges = changed.map(({ first, last, hasReturned = false }) => ({
      from: first === undefined ? volume.first : sequenceOfKey(first),
      to: last === undefined ? end : sequenceOfKey(last) + 1,
      hasReturned,
    }))
    onRepaired(cause, ranges)
  }

  async #closeEarlier(except?: Volume): Promise<void> {
    for (const volume of this.#all.slice(0, -1)) {
      if (volume.isOpen && volume !== except) await volume.close()
    }
  }

  #closeSoon(): void {
    clearTimeout(this.#closeTimer)
    if (this.#isClosed) return
    const close = () => void this.#using.run(() => this.#closeEarlier()).catch(() => {})
    this.#closeTimer = setTimeout(close, CLOSE_AFTER_MS).unref()
  }

  /** Returns the parts of a sequence range that lie in corrupt volumes. */
  corruptWithin(range: SequenceRange): SequenceRange[] {
    return this.within(range).filter(({ volume }) => volume.corruption !== undefined)
  }

  /** Splits a sequence range by volume, and returns each part together with its volume. */
  within({ from, to }: SequenceRange): (SequenceRange & { volume: Volume })[] {
    return this.#all
      .map((volume, i) => ({
        volume,
        from: Math.max(from, volume.first),
        to: Math.min(to, this.#all[i + 1]?.first ?? to),
      }))
      .filter((part) => part.from < part.to)
  }

  /**
   * Yields batches of record keys in a range of one volume, skipping markers. Stops early if the
   * volume is corrupt.
   *
   * @param options.trustsNewTables skips verification of the tables that were written since the
   *   volume was opened. Such a listing may be incomplete, so nothing may be deleted because it was
   *   not listed
   */
  async *keys(
    volume: Volume,
    { from, to }: SequenceRange,
    { trustsNewTables = false } = {},
  ): AsyncGenerator<Uint8Array[]> {
    while (from < to && volume.corruption === undefined) {
      const isTrusted = trustsNewTables && volume.isWrittenSinceOpen(from)
      // Verify one table at a time, because the caller may need only the first keys. A corrupt
      // MANIFEST is detected by the next call.
      const tableEnd = isTrusted ? to : await volume.verified.endOfTable(from).catch(() => from + 1)
      const step = { from, to: Math.min(to, tableEnd ?? to) }
      const range = { ...ONLY_KEYS, gte: sequenceKey(step.from), lt: sequenceKey(step.to) }
      const list = (db: LevelDb) =>
        wholePage<Uint8Array, Uint8Array>(db, { ...range, limit: KEYS_AT_ONCE })
      const rows = await this.#unlessCorrupt(volume, list, isTrusted ? undefined : step)
      if (rows === undefined) return
      const records = rows.map(([key]) => key).filter((key) => key.length === CHUNK_KEY_BYTES)
      if (records.length > 0) yield records
      from = rows.length < KEYS_AT_ONCE ? step.to : sequenceOfKey(rows.at(-1)![0]) + 1
    }
  }

  /**
   * Deletes a whole volume if all its records are within the given range. The last volume is never
   * deleted.
   *
   * @returns whether the volume was deleted
   */
  async deleteIfWithin(volume: Volume, { from, to }: SequenceRange): Promise<boolean> {
    if (volume === this.last) return false
    for (const outside of [
      { from: 0, to: from },
      { from: to, to: Number.MAX_SAFE_INTEGER },
    ]) {
      for await (const _ of this.keys(volume, outside)) return false
    }
    if (volume.corruption !== undefined) return false
    await this.#using.run(async () => {
      if (!this.#all.includes(volume)) return
      await volume.delete()
      this.#all = this.#all.filter((each) => each !== volume)
      await syncFolder(this.#path)
    })
    return true
  }

  /**
   * Opens every volume and repairs the corrupt ones. It also retries the files that earlier repairs
   * set aside.
   */
  async check(): Promise<void> {
    for (const volume of this.#all) {
      if (volume !== this.last && volume.corruption === undefined) {
        await this.#using.run(async () => {
          await volume.close()
          if (!(await retryLostFiles(volume.path))) return
          await this.#repair(volume, new DpsError('DATA_LOSS', `${volume.path} was corrupt`))
        })
      }
      await this.#check(volume)
    }
  }

  async #check(volume: Volume): Promise<void> {
    if (volume.corruption === undefined) await this.#unlessCorrupt(volume, async () => {})
  }

  #unlessCorrupt<T>(
    volume: Volume,
    work: (db: LevelDb) => Promise<T>,
    range?: SequenceRange,
  ): Promise<T | undefined> {
    return this.use(volume, work, range).catch((error) => {
      if (volume.corruption === undefined) throw error
      return undefined
    })
  }

  /** Deletes the corrupt files that repairs have set aside in any volume. */
  deleteLostFiles(): Promise<void> {
    return this.#using.run(async () => {
      for (const { path, corruption } of this.#all) {
        await deleteLostFiles(path).catch((error) => {
          // An unreadable volume must not prevent chunks from being erased in the other volumes.
          if (corruption === undefined) throw error
        })
      }
    })
  }

  /** Abandons a volume whose folder is missing by removing it from the list of volumes. */
  giveUp(volume: Volume): Promise<void> {
    return this.#using.run(async () => {
      this.#all = this.#all.filter((each) => each !== volume)
    })
  }

  /** Measures the size of every volume again, in case a cached size is wrong. */
  async measure(): Promise<void> {
    for (const volume of this.#all) {
      volume.closedBytes = undefined
      await volume.usedBytes()
    }
  }

  /** Returns the total size of all volumes on disk, in bytes. */
  async usedBytes(): Promise<number> {
    let bytes = 0
    for (const volume of this.#all) bytes += await volume.usedBytes()
    return bytes
  }
}

function isCorruption(error: unknown): error is DpsError {
  return error instanceof DpsError && error.code === 'DATA_LOSS'
}

function closed(): DpsError {
  return new DpsError('UNAVAILABLE', 'the chunk store is closed')
}
