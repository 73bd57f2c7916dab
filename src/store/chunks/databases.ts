/**
 * Opens a disk's log and index: after a clean stop, after a crash, without an index, on a full
 * disk, or on a read-only one. Opens them again after an I/O error.
 */
import { randomUUID } from 'node:crypto'
import { mkdir, rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import {
  type AbortOptions,
  DpsError,
  memoryFor,
  renamePath,
  SerialQueue,
} from '../../base/index.js'
import { finishReplacing, replaceLevel, salvageLevel, scanLevel } from '../../leveldb/index.js'
import type { Log } from '../../observability/index.js'
import {
  checkDiskFormat,
  diskIdOf,
  lostMarkerError,
  markerFileOf,
  writeMarker,
} from '../disk/disk-list.js'
import { BALLAST_BYTES, type DiskSpace, diskBytesOf } from '../disk/disk-space.js'
import { makePrivate } from '../disk/private-folder.js'
import { ChunkIndex, type IndexEntry, type IndexState, REBUILD_SUFFIX } from './chunk-index.js'
import { ChunkLog, type SharedSequence } from './chunk-log.js'
import { recordBytes, recordOfKey, type SequenceRange } from './keys.js'
import { isReadOnly, linkDisk, ReadOnlyError } from './read-only.js'
import type { RepairedRange, VolumeSizes } from './volumes.js'

/**
 * Shortest time between two attempts to reopen. An attempt is made only when a caller needs the
 * store.
 */
const REOPEN_EVERY_MS = 1000

export interface DatabasesComponents {
  log: Log
  space: DiskSpace
  /** Called after the databases are open again, before they are used. */
  reopened(): Promise<void>
  /** Called when a corrupt volume was repaired, and the chunks that this has cost are in quarantine. */
  onRepaired(cause: DpsError, lostChunks: number): void
}

export interface DatabasesInit {
  path: string
  repair: boolean
  sequence: SharedSequence | undefined
  layout: Partial<VolumeSizes> | undefined
  scratch: string | undefined
}

export class Databases {
  readonly #components: DatabasesComponents
  readonly #path: string
  readonly #init: DatabasesInit
  #log: ChunkLog
  #index: ChunkIndex
  /** Set while the disk is read-only: the folder where the databases were opened instead. */
  #copy: string | undefined
  #opened = false
  #closed = false
  #checkpoint = 0
  #diskBytes = Number.POSITIVE_INFINITY
  #failure: unknown
  /** The id in `disk.json`. */
  #marker: string | undefined
  #reopening: Promise<void> | undefined
  #lastAttemptMs = Number.NEGATIVE_INFINITY
  /** Part of each checkpoint until it is cleared. */
  #clearingRange: SequenceRange | undefined
  #clearing: Promise<void> = Promise.resolve()
  /** The repairs of volumes whose changed ranges were not yet compared with the index. */
  readonly #repaired: { cause: DpsError; ranges: RepairedRange[] }[] = []
  readonly #comparing = new SerialQueue()
  #losses = 0

  constructor(components: DatabasesComponents, init: DatabasesInit) {
    this.#components = components
    this.#path = init.path
    this.#init = init
    this.#log = this.#newLog()
    this.#index = this.#newIndex()
  }

  #newLog(): ChunkLog {
    const { sequence, layout } = this.#init
    const tableBytes = memoryFor('chunkWrites', this.#diskBytes)
    return new ChunkLog(
      this.#chunksPath,
      sequence,
      { tableBytes, ...layout },
      {
        locate: async (digest) =>
          ((await this.#index.find([digest]))[0] ?? this.#index.findQuarantined(digest))?.sequence,
        onRepaired: (cause, ranges) => {
          this.#repaired.push({ cause, ranges })
          if (this.#opened) this.checkRepairs().catch((error) => this.reportFailure(error))
        },
      },
    )
  }

  #newIndex(): ChunkIndex {
    return new ChunkIndex(this.#indexPath, {
      bufferBytes: memoryFor('indexWrites', this.#diskBytes),
      verifiesAll: this.#init.repair,
      // Opening the store again rebuilds the index.
      onDamage: (error) => this.#opened && this.reportFailure(error),
    })
  }

  get log(): ChunkLog {
    return this.#log
  }

  get index(): ChunkIndex {
    return this.#index
  }

  get nextSequence(): number {
    return this.#log.nextSequence
  }

  /** Grows whenever records may have been lost, so that the node must check which files are still complete. */
  get losses(): number {
    return this.#losses + this.#log.volumes.damaged.length
  }

  /** True if {@link writable} would resolve at once. */
  get isHealthy(): boolean {
    return this.#opened && this.#failure === undefined
  }

  async open(): Promise<void> {
    await this.#checkMarker()
    await makePrivate(this.#path)
    const { scratch } = this.#init
    await this.#removeCopy()
    this.#diskBytes = await diskBytesOf(this.#path)
    this.#renew()
    if (scratch !== undefined && (await isReadOnly(this.#path))) return this.#openCopy(scratch)
    // Recovery writes to the disk. When the disk is full, deleting the ballast file makes space
    // for that.
    const { space } = this.#components
    await space.makeRoom(BALLAST_BYTES)
    try {
      await this.#openBoth(0)
    } catch (error) {
      const full = error instanceof DpsError && error.code === 'RESOURCE_EXHAUSTED'
      if (!full || !(await space.makeRoom())) throw error
      await this.#openBoth(0)
    }
    this.#opened = true
  }

  /** Opening LevelDB writes, so the databases are opened in a copy with links to their tables. */
  async #openCopy(scratch: string): Promise<void> {
    await linkDisk(this.#path, scratch)
    this.#copy = scratch
    this.#renew()
    await this.#openBoth(0)
    this.#failure = new ReadOnlyError(this.#path)
    this.#opened = true
  }

  async #removeCopy(): Promise<void> {
    this.#copy = undefined
    const { scratch } = this.#init
    if (scratch !== undefined) await rm(scratch, { recursive: true, force: true })
  }

  /** @throws UNAVAILABLE if only a copy is open: records that a reclaim moves there would be lost */
  checkFreeing(): void {
    if (this.#copy !== undefined) throw new ReadOnlyError(this.#path)
  }

  #renew(): void {
    this.#log = this.#newLog()
    this.#index = this.#newIndex()
  }

  /** The folders of the databases that write log files. */
  get writtenPaths(): string[] {
    return [this.#log.volumes.lastPath, this.#indexPath]
  }

  /** Resolves when the store can be written; rejects with the reason when it can't. */
  async writable(): Promise<void> {
    await this.readable()
    if (this.#failure !== undefined) throw this.#unavailable()
  }

  /** Like {@link writable}, but also resolves after a failed write, as long as reading works. */
  async readable(): Promise<void> {
    if (this.#failure !== undefined) this.#reopenSoon()
    if (this.#reopening !== undefined) await this.#reopening
    if (this.#opened) return
    if (this.#failure !== undefined) throw this.#unavailable()
    throw new DpsError('UNAVAILABLE', 'the chunk store is not open')
  }

  /**
   * Call it after a failed write. The open LevelDB handle must not be used for writing any more,
   * because it can accept synced writes and lose them. The databases are closed and opened again
   * when the disk has space.
   */
  reportFailure(error?: unknown): void {
    const cause = error ?? this.#log.failure
    if (cause === undefined || this.#closed || this.#failure !== undefined) return
    this.#failure = cause
    this.#components.log.error({ err: cause }, 'the disk failed: the store closes and opens again')
  }

  /** Returns why nothing can be written at the moment. Also triggers an attempt to reopen. */
  problem(): DpsError | undefined {
    if (this.#failure !== undefined && !this.#closed) this.#reopenSoon()
    return this.#failure === undefined ? undefined : this.#unavailable()
  }

  #unavailable(): DpsError {
    const cause = this.#failure
    if (cause instanceof ReadOnlyError) return cause
    if (cause instanceof DpsError && cause.code === 'RESOURCE_EXHAUSTED') return cause
    return new DpsError('UNAVAILABLE', 'the chunk store failed and is not open again yet', {
      cause,
      hint: `check the disk of ${this.#path}, then try again`,
    })
  }

  #reopenSoon(): void {
    const now = performance.now()
    if (this.#reopening !== undefined || now - this.#lastAttemptMs < REOPEN_EVERY_MS) return
    this.#lastAttemptMs = now
    this.#reopening = this.#reopen()
      .catch((error) => {
        this.#failure = error
      })
      .finally(() => {
        this.#reopening = undefined
      })
  }

  async #reopen(): Promise<void> {
    const { space, log } = this.#components
    // Opening would create new databases, on whatever disk this folder is on now.
    if ((await diskIdOf(this.#path)) !== this.#marker) {
      throw new DpsError('UNAVAILABLE', `the disk of ${this.#path} is missing`)
    }
    // It can be read for as long as its databases stay open.
    if (await isReadOnly(this.#path)) throw new ReadOnlyError(this.#path)
    // Recovery writes to the disk, so without free space it would only fail again.
    if (!(await space.makeRoomToReopen(this.writtenPaths))) return
    const { nextSequence } = this.#log
    this.#opened = false
    await this.#log.close().catch(() => {})
    await this.#index.close().catch(() => {})
    await this.#removeCopy()
    this.#renew()
    await this.#openBoth(nextSequence)
    await this.#components.reopened()
    this.#opened = true
    this.#failure = undefined
    log.warn('the store is open again')
  }

  async #openBoth(nextSequence: number): Promise<void> {
    try {
      const state = await this.#openIndex()
      const end = await this.#log.open({ notes: state?.volumes, clearing: state?.clearing })
      const used = Math.max(nextSequence, state?.nextSequence ?? 0)
      this.#log.nextSequence = Math.max(this.#log.nextSequence, used)
      const isLogOlder = this.#isIndexBeyond(end, state?.clearing)
      if (isLogOlder) await this.#quarantineFrom(end)
      await this.#recover(state)
      await this.checkRepairs()
      if (isLogOlder) {
        // Otherwise the next start would read the whole index again.
        await this.checkpoint(this.#checkpoint)
        await this.#index.lowerNewest(Math.max(0, end - 1))
      }
    } catch (error) {
      await this.#index.close().catch(() => {})
      await this.#log.close().catch(() => {})
      this.#renew()
      throw error
    }
  }

  /** Rebuilds an index that is corrupt or missing. A corrupt one is kept under another name. */
  async #openIndex(): Promise<IndexState | undefined> {
    const flag = `${this.#indexPath}${REBUILD_SUFFIX}`
    await finishReplacing(this.#indexPath, this.#salvagedPath)
    if (await exists(flag)) await this.#moveIndexAside()
    await rm(flag, { force: true })
    for (const recover of [() => this.#salvageIndex(), () => this.#moveIndexAside()]) {
      try {
        return await this.#index.open()
      } catch (error) {
        if (!(error instanceof DpsError) || error.code !== 'DATA_LOSS') throw error
        this.#components.log.warn({ err: error }, 'the index is corrupt and is being rebuilt')
        await this.#index.close()
        await recover()
        await rm(flag, { force: true })
        this.#index = this.#newIndex()
      }
    }
    return this.#index.open()
  }

  /**
   * Rebuilding the index reads all volumes. That is not necessary while its tables are intact, for example after a power
   * cut has left a hole in its log: an older state of the index catches up from its checkpoint.
   */
  async #salvageIndex(): Promise<void> {
    const [path, salvaged] = [this.#indexPath, this.#salvagedPath]
    if ((await scanLevel(path)).faults.length > 0) {
      const { ranges } = await salvageLevel(path, salvaged, { stopsAtGap: true })
      if (ranges.length === 0) return replaceLevel(path, salvaged, `${path}.broken`)
    }
    await this.#moveIndexAside()
  }

  async #moveIndexAside(): Promise<void> {
    const aside = `${this.#indexPath}.broken`
    for (const each of [this.#salvagedPath, aside]) await rm(each, { recursive: true, force: true })
    if (await exists(this.#indexPath)) await renamePath(this.#indexPath, aside)
  }

  /**
   * Whether the index may list chunks behind the end of the log. It does if the last volume is older than the index, for
   * example in a backup that was made while the node ran.
   *
   * @param clearing the range in which an interrupted reclaim may have deleted the last records
   */
  #isIndexBeyond(end: number, clearing: SequenceRange | undefined): boolean {
    const { newest } = this.#index
    if (newest === undefined || newest < end) return false
    return clearing === undefined || end < clearing.from || newest >= clearing.to
  }

  /**
   * Brings the index up to date after repairs of volumes: quarantines the chunks whose records are lost, so that they don't
   * count as stored, and adds those that are back.
   */
  checkRepairs(): Promise<void> {
    return this.#comparing.run(async () => {
      const repairs = this.#repaired.slice()
      if (repairs.length === 0) return
      const ranges = repairs.flatMap(({ ranges }) => ranges)
      let lostChunks = 0
      for (const range of ranges) if (range.hasReturned) await this.#indexRecords(range)
      for await (const entries of this.#index.list()) {
        for (const { digest, at } of entries) {
          if (!ranges.some(({ from, to }) => at.sequence >= from && at.sequence < to)) continue
          const bytes = await this.#log.read(digest, at).catch((error) => {
            if (error.code !== 'DATA_LOSS') throw error
          })
          if (bytes) continue
          await this.#index.quarantine(digest, at, 'its record was in a corrupt file')
          lostChunks++
        }
      }
      await this.checkpoint(this.#checkpoint)
      this.#repaired.splice(0, repairs.length)
      this.#losses++
      for (const { cause } of repairs) this.#components.onRepaired(cause, lostChunks)
    })
  }

  /** Quarantines the chunks behind the end of the log, so that they don't count as stored. */
  async #quarantineFrom(end: number): Promise<void> {
    const reason = `its record is missing: ${this.#log.volumes.lastPath} is older than the index`
    this.#losses++
    for await (const entries of this.#index.list()) {
      for (const { digest, at } of entries) {
        if (at.sequence >= end) await this.#index.quarantine(digest, at, reason)
      }
    }
    // No reclaim clears the range of a quarantined record, so new records must begin behind it.
    const last = this.#index.quarantinedRecords().at(-1)
    if (last !== undefined) this.#log.skipTo(last.sequence + recordBytes(last.sizeBytes))
  }

  /**
   * Adds records that were written after the last checkpoint. A crash leaves some without an index entry, and so does
   * an index from a backup.
   */
  async #recover(state: IndexState | undefined): Promise<void> {
    this.#checkpoint = state?.checkpoint ?? 0
    const clearing = state?.clearing
    this.#clearingRange = clearing
    let found = await this.#recoverVolumes(state)
    const { volumes } = this.#log
    // Rebuilding the index of a large disk takes hours, so it continues after a restart.
    for (const { from, to } of volumes.within({ from: this.#checkpoint, to: volumes.last.first })) {
      found += await this.#indexRecords({ from, to })
      await this.checkpoint(to)
    }
    found += await this.#indexRecords({ from: this.#checkpoint })
    const part = this.#state(this.nextSequence)
    if (found > 0) {
      this.#components.log.info({ records: found }, 'added records to the index again')
      await this.#index.checkpoint(part)
    } else {
      await this.#index.save(part)
    }
    this.#checkpoint = part.checkpoint
    if (clearing !== undefined && this.#copy === undefined) this.#finishClearing(clearing)
  }

  /**
   * Indexes the volumes that were damaged and are not any more, because their records may have been left out. So are
   * those of a volume that the index doesn't know, for example one that was given up and has been put back.
   *
   * @returns the number of records
   */
  async #recoverVolumes(state: IndexState | undefined): Promise<number> {
    const { volumes } = this.#log
    if (this.#init.repair) await volumes.check()
    const damaged = [...new Set([...(state?.volumes.damaged ?? []), ...volumes.notes.damaged])]
    const known = new Set(state?.volumes.sizes.map(([first]) => first))
    // Saved first, so that they are indexed also if the process ends after the repair.
    if (this.#init.repair && state !== undefined) {
      await this.#index.save({ ...state, volumes: { ...state.volumes, damaged } })
    }
    let found = 0
    for (const { volume, ...range } of volumes.within({ from: 0, to: this.nextSequence })) {
      const wasDamaged = damaged.includes(volume.first)
      // The caller indexes all that follows the checkpoint.
      if (!wasDamaged && (known.has(volume.first) || volume.first >= this.#checkpoint)) continue
      if (this.#init.repair && !(await exists(volume.path))) {
        this.#components.log.warn({ path: volume.path }, 'giving up a missing volume')
        await this.#forgetRecords(range)
        await volumes.giveUp(volume)
      }
      found += await this.#indexRecords(range)
    }
    return found
  }

  async #indexRecords({ from, to }: { from: number; to?: number }): Promise<number> {
    const isKept = this.keptRecords()
    let found = 0
    for await (const keys of this.#log.keysFrom(from, to)) {
      if (this.#closed && this.#reopening !== undefined)
        throw new DpsError('CANCELLED', 'the chunk store is closing')
      const entries = keys.flatMap((key) => recordOfKey(key) ?? []).filter(isKept)
      await this.#index.add(entries)
      found += entries.length
    }
    return found
  }

  /** Returns a filter that leaves out the records of an unfinished {@link clear}. They must not be indexed again. */
  keptRecords(): (record: IndexEntry) => boolean {
    const { from = 0, to = 0 } = this.#clearingRange ?? {}
    return ({ at }) => at.sequence < from || at.sequence >= to
  }

  /** Removes the entries of a volume that is given up, so that its chunks don't count as stored. */
  async #forgetRecords({ from, to }: SequenceRange): Promise<void> {
    for await (const entries of this.#index.list()) {
      await this.#index.remove(entries.filter(({ at }) => at.sequence >= from && at.sequence < to))
    }
    await this.checkpoint(this.#checkpoint)
  }

  #state(checkpoint: number) {
    const { nextSequence } = this
    const [volumes, clearing] = [this.#log.volumes.notes, this.#clearingRange]
    return { checkpoint, nextSequence, volumes, ...(clearing && { clearing }) }
  }

  /**
   * Finishes a reclaim that was interrupted after it had moved all live records: only the
   * deletion is left.
   */
  #finishClearing(range: SequenceRange): void {
    const log = this.#log
    this.#clearing = (async () => {
      await log.clear(range)
      if (this.#clearingRange === range) this.#clearingRange = undefined
      await this.#index.save(this.#state(this.#checkpoint))
    })().catch((error) => {
      this.#components.log.warn({ err: error }, 'could not finish an interrupted reclaim')
    })
  }

  /** Saves that every record below `checkpoint` is durable in the log and in the index. */
  async checkpoint(checkpoint: number): Promise<void> {
    this.#checkpoint = checkpoint
    await this.#index.checkpoint(this.#state(checkpoint))
  }

  /** Deletes a range without live records, after a {@link checkpoint}. If that is interrupted, the next start finishes it. */
  async clear(range: SequenceRange, checkpoint: number, options: AbortOptions): Promise<void> {
    await this.#clearing
    this.#clearingRange = range
    await this.checkpoint(checkpoint)
    await this.#log.clear(range, options)
    this.#clearingRange = undefined
  }

  async close({ checkpoint }: { checkpoint: number }): Promise<void> {
    this.#closed = true
    await this.#reopening
    if (!this.#opened) return
    this.#opened = false
    await this.#clearing
    await this.#comparing.settled()
    const clean = this.#failure === undefined && this.#log.failure === undefined
    try {
      if (clean) await this.#index.checkpoint(this.#state(checkpoint), { isLast: true })
    } finally {
      await this.#log.close()
      await this.#index.close()
      await this.#removeCopy()
    }
  }

  /** Checks and repairs `disk.json`, which marks a directory as a disk of dps-node, or creates it for a new disk. */
  async #checkMarker(): Promise<void> {
    await mkdir(this.#path, { recursive: true, mode: 0o700 })
    await checkDiskFormat(this.#path)
    const { value, isCorrupt, repair } = await markerFileOf(this.#path).read()
    const id = value?.id ?? randomUUID()
    this.#marker = id
    if (value === undefined) {
      if (isCorrupt || (await exists(this.#chunksPath))) throw lostMarkerError(this.#path, { id })
      await writeMarker(this.#path, { id })
    }
    const warning = await repair()
    if (warning !== undefined) this.#components.log.warn(warning)
  }

  get #chunksPath(): string {
    return join(this.#copy ?? this.#path, 'chunks')
  }

  get #salvagedPath(): string {
    return `${this.#indexPath}.salvaged`
  }

  get #indexPath(): string {
    return join(this.#copy ?? this.#path, 'index')
  }
}

function exists(path: string): Promise<boolean> {
  return stat(path).then(
    () => true,
    () => false,
  )
}
