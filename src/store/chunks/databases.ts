/**
 * Manages the life cycle of a disk's chunk log and index: opening, crash recovery, and reopening
 * after an I/O error.
 *
 * The log is the source of truth, and every open reconciles the index with it:
 *
 * - Records written after the last checkpoint are added to the index again.
 * - A corrupt index is salvaged if its tables are intact. Otherwise it is rebuilt from the log, as
 *   is a missing index. A rebuild saves a checkpoint after each volume, so it resumes after a
 *   restart.
 * - Entries whose records are gone, because a volume was repaired or is older than the index, are
 *   quarantined so that they don't count as stored.
 * - An interrupted reclaim is finished in the background.
 *
 * Opening LevelDB writes to the disk. On a full disk, the ballast file is shrunk to free up space
 * first. A read-only disk is opened through a scratch copy that links to its tables, and rejects
 * writes.
 *
 * After a failed write, LevelDB may acknowledge later writes and then lose them. Writes are
 * therefore rejected until both databases have been reopened, while reads continue. Reopening is
 * attempted on demand, at most once a second, and only if `disk.json` shows that the same disk is
 * still mounted.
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
} from '../data-dir/disk-list.js'
import { BALLAST_BYTES, type DiskSpace, diskBytesOf } from '../data-dir/disk-space.js'
import { makePrivate } from '../data-dir/private-folder.js'
import { ChunkIndex, type IndexEntry, type IndexState, REBUILD_SUFFIX } from './chunk-index.js'
import { ChunkLog, type SharedSequence } from './chunk-log.js'
import { recordBytes, recordOfKey, type SequenceRange } from './keys.js'
import { isReadOnly, linkDisk, ReadOnlyError } from './read-only.js'
import type { RepairedRange, VolumeSizes } from './volumes.js'

/**
 * Minimum interval between attempts to reopen the databases. An attempt is made only when a caller
 * needs the store.
 */
const REOPEN_EVERY_MS = 1000

export interface DatabasesComponents {
  log: Log
  space: DiskSpace
  /** Called after the databases have been reopened and before they are used. */
  reopened(): Promise<void>
  /**
   * Called after a corrupt volume has been repaired and the chunks that it lost have been
   * quarantined.
   */
  onRepaired(cause: DpsError, lostChunks: number): void
}

export interface DatabasesInit {
  path: string
  repair: boolean
  sequence: SharedSequence | undefined
  layout: Partial<VolumeSizes> | undefined
  scratch: string | undefined
}

/**
 * Owns the chunk log and the index of one disk. It opens and recovers them, and reopens them after
 * a failure.
 */
export class Databases {
  readonly #components: DatabasesComponents
  readonly #path: string
  readonly #init: DatabasesInit
  #log: ChunkLog
  #index: ChunkIndex
  /**
   * The scratch folder in which the databases were opened because the disk is read-only. Undefined
   * otherwise.
   */
  #copy: string | undefined
  #opened = false
  #closed = false
  #checkpoint = 0
  #diskBytes = Number.POSITIVE_INFINITY
  #failure: unknown
  /** The disk id that was read from `disk.json` when the store was opened. */
  #marker: string | undefined
  #reopening: Promise<void> | undefined
  #lastAttemptMs = Number.NEGATIVE_INFINITY
  /**
   * The range of the chunk log that is being cleared. It is saved with every checkpoint until
   * clearing has finished.
   */
  #clearingRange: SequenceRange | undefined
  #clearing: Promise<void> = Promise.resolve()
  /** Volume repairs whose changed ranges have not been reconciled with the index yet. */
  readonly #repaired: { cause: DpsError; ranges: RepairedRange[] }[] = []
  readonly #comparing = new SerialQueue()
  #losses = 0
  /** The next sequence number as of the index's last checkpoint before it was opened. */
  #openedSequence = 0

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
      // Reporting a failure reopens the store, which rebuilds the index.
      onCorruption: (error) => this.#opened && this.reportFailure(error),
    })
  }

  /** The current chunk log. Don't keep a reference to it, because reopening replaces it. */
  get log(): ChunkLog {
    return this.#log
  }

  /** The current index. Don't keep a reference to it, because reopening replaces it. */
  get index(): ChunkIndex {
    return this.#index
  }

  /** The sequence number that the next record will get. */
  get nextSequence(): number {
    return this.#log.nextSequence
  }

  /**
   * The highest sequence number that this disk knows without the other disks. The index keeps it
   * when the log's last records are cleared.
   */
  get ownSequence(): number {
    return Math.max(this.#openedSequence, this.#log.lastWritten)
  }

  /**
   * A counter that increases whenever records may have been lost. When it does, the node checks
   * which files are still complete.
   */
  get losses(): number {
    return this.#losses + this.#log.volumes.corrupt.length
  }

  /**
   * Whether the databases are open and have not failed, so that {@link writable} would resolve
   * immediately.
   */
  get isHealthy(): boolean {
    return this.#opened && this.#failure === undefined
  }

  /**
   * Opens the log and the index, creating them on a new disk, and recovers from any earlier crash.
   */
  async open(): Promise<void> {
    await this.#checkMarker()
    await makePrivate(this.#path)
    const { scratch } = this.#init
    await this.#removeCopy()
    this.#diskBytes = await diskBytesOf(this.#path)
    this.#renew()
    if (scratch !== undefined && (await isReadOnly(this.#path))) return this.#openCopy(scratch)
    // Recovery writes to the disk, so on a full disk, shrink the ballast file to free up space for
    // it.
    const { space } = this.#components
    await space.freeUpSpace(BALLAST_BYTES)
    try {
      await this.#openBoth(0)
    } catch (error) {
      const full = error instanceof DpsError && error.code === 'RESOURCE_EXHAUSTED'
      if (!full || !(await space.freeUpSpace())) throw error
      await this.#openBoth(0)
    }
    this.#opened = true
  }

  /**
   * Opens a read-only disk. Because opening LevelDB writes, the databases are opened in a scratch
   * copy that links to their tables.
   */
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

  /**
   * Checks that chunks may be deleted and space reclaimed.
   *
   * @throws UNAVAILABLE if only a scratch copy is open, because records that a reclaim moved there
   *   would be lost
   */
  checkFreeing(): void {
    if (this.#copy !== undefined) throw new ReadOnlyError(this.#path)
  }

  #renew(): void {
    this.#log = this.#newLog()
    this.#index = this.#newIndex()
  }

  /**
   * The folders of the databases that currently write LevelDB log files: the last volume and the
   * index.
   */
  get writtenPaths(): string[] {
    return [this.#log.volumes.lastPath, this.#indexPath]
  }

  /**
   * Resolves if the store is writable, and otherwise rejects with the reason. It first waits for
   * any reopen in progress.
   */
  async writable(): Promise<void> {
    await this.readable()
    if (this.#failure !== undefined) throw this.#unavailable()
  }

  /**
   * Resolves if the store is readable. Unlike {@link writable}, it also resolves after a failed
   * write, as long as the databases are still open.
   */
  async readable(): Promise<void> {
    if (this.#failure !== undefined) this.#reopenSoon()
    if (this.#reopening !== undefined) await this.#reopening
    if (this.#opened) return
    if (this.#failure !== undefined) throw this.#unavailable()
    throw new DpsError('UNAVAILABLE', 'the chunk store is not open')
  }

  /**
   * Marks the store as failed after a write error. The open LevelDB handle must not be written to
   * again, because it can acknowledge synced writes and then lose them. The databases are reopened
   * once the disk has free space.
   */
  reportFailure(error?: unknown): void {
    const cause = error ?? this.#log.failure
    if (cause === undefined || this.#closed || this.#failure !== undefined) return
    this.#failure = cause
    this.#components.log.error({ err: cause }, 'disk error; the chunk store will be reopened')
  }

  /**
   * Returns the error that currently prevents writes, if any. Calling it also triggers an attempt
   * to reopen the databases.
   */
  problem(): DpsError | undefined {
    if (this.#failure !== undefined && !this.#closed) this.#reopenSoon()
    return this.#failure === undefined ? undefined : this.#unavailable()
  }

  #unavailable(): DpsError {
    const cause = this.#failure
    if (cause instanceof ReadOnlyError) return cause
    if (cause instanceof DpsError && cause.code === 'RESOURCE_EXHAUSTED') return cause
    return new DpsError('UNAVAILABLE', 'the chunk store failed and has not been reopened yet', {
      cause,
      hint: `check the disk holding ${this.#path}, then try again`,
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
    // If the disk is gone, opening would create new databases on whatever disk the folder is on
    // now.
    if ((await diskIdOf(this.#path)) !== this.#marker) {
      throw new DpsError('UNAVAILABLE', `the disk holding ${this.#path} is missing`)
    }
    // Don't close the databases of a read-only disk, because it stays readable only while they are
    // open.
    if (await isReadOnly(this.#path)) throw new ReadOnlyError(this.#path)
    // Recovery writes to the disk, so it would fail again without free space.
    if (!(await space.ensureSpaceToReopen(this.writtenPaths))) return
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
    log.warn('reopened the chunk store')
  }

  async #openBoth(nextSequence: number): Promise<void> {
    try {
      const state = await this.#openIndex()
      const end = await this.#log.open({ notes: state?.volumes, clearing: state?.clearing })
      this.#openedSequence = state?.nextSequence ?? 0
      const used = Math.max(nextSequence, state?.nextSequence ?? 0)
      this.#log.nextSequence = Math.max(this.#log.nextSequence, used)
      const isLogOlder = this.#isIndexBeyond(end, state?.clearing)
      if (isLogOlder) await this.#quarantineFrom(end)
      await this.#recover(state)
      await this.checkRepairs()
      if (isLogOlder) {
        // Save the result, or the next startup would scan the whole index again.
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

  /**
   * Opens the index. A corrupt index is moved aside and then salvaged or replaced with an empty
   * one, which recovery fills from the log.
   */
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
   * Salvages a corrupt index if its tables are intact, for example after a power failure left a
   * hole in its log, and moves it aside otherwise. A salvaged index is an older state that catches
   * up from its checkpoint, whereas a full rebuild has to read all volumes.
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
   * Checks whether the index may have entries past the end of the log. This happens if the last
   * volume is older than the index, for example in a backup that was taken while the node was
   * running.
   *
   * @param clearing the range in which an interrupted reclaim may have deleted the last records
   */
  #isIndexBeyond(end: number, clearing: SequenceRange | undefined): boolean {
    const { newest } = this.#index
    if (newest === undefined || newest < end) return false
    return clearing === undefined || end < clearing.from || newest >= clearing.to
  }

  /**
   * Reconciles the index with repaired volumes. Chunks whose records were lost are quarantined, so
   * that they don't count as stored, and recovered records are indexed again.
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
          // A reader may have found and reported it since it was listed.
          if (await this.#index.quarantine(digest, at, 'its record was in a corrupt file'))
            lostChunks++
        }
      }
      await this.checkpoint(this.#checkpoint)
      this.#repaired.splice(0, repairs.length)
      this.#losses++
      for (const { cause } of repairs) this.#components.onRepaired(cause, lostChunks)
    })
  }

  /**
   * Quarantines the chunks whose entries point past the end of the log, so that they don't count as
   * stored.
   */
  async #quarantineFrom(end: number): Promise<void> {
    const reason = `its record is missing: ${this.#log.volumes.lastPath} is older than the index`
    this.#losses++
    for await (const entries of this.#index.list()) {
      for (const { digest, at } of entries) {
        if (at.sequence >= end) await this.#index.quarantine(digest, at, reason)
      }
    }
    // A reclaim never clears the range of a quarantined record, so new records must start after it.
    const last = this.#index.quarantinedRecords().at(-1)
    if (last !== undefined) this.#log.skipTo(last.sequence + recordBytes(last.sizeBytes))
  }

  /**
   * Indexes the records that were written after the last checkpoint. Their entries can be missing
   * after a crash, or if the index was restored from a backup.
   */
  async #recover(state: IndexState | undefined): Promise<void> {
    this.#checkpoint = state?.checkpoint ?? 0
    const clearing = state?.clearing
    this.#clearingRange = clearing
    let found = await this.#recoverVolumes(state)
    const { volumes } = this.#log
    // Rebuilding the index of a large disk takes hours, so checkpoint after each volume to allow
    // resuming after a restart.
    for (const { from, to } of volumes.within({ from: this.#checkpoint, to: volumes.last.first })) {
      found += await this.#indexRecords({ from, to })
      await this.checkpoint(to)
    }
    found += await this.#indexRecords({ from: this.#checkpoint })
    const part = this.#state(this.nextSequence)
    if (found > 0) {
      this.#components.log.info({ records: found }, 'recovered index entries from the chunk log')
      await this.#index.checkpoint(part)
    } else {
      await this.#index.save(part)
    }
    this.#checkpoint = part.checkpoint
    if (clearing !== undefined && this.#copy === undefined) this.#finishClearing(clearing)
  }

  /**
   * Indexes volumes whose records may be missing from the index: volumes that were corrupt and have
   * recovered, and volumes that the index doesn't know about, such as one that was abandoned and
   * later put back.
   *
   * @returns the number of records that were found
   */
  async #recoverVolumes(state: IndexState | undefined): Promise<number> {
    const { volumes } = this.#log
    if (this.#init.repair) await volumes.check()
    const damaged = [...new Set([...(state?.volumes.damaged ?? []), ...volumes.notes.damaged])]
    const known = new Set(state?.volumes.sizes.map(([first]) => first))
    // Save the list first, so that these volumes are still indexed if the process exits after the
    // repair.
    if (this.#init.repair && state !== undefined) {
      await this.#index.save({ ...state, volumes: { ...state.volumes, damaged } })
    }
    let found = 0
    for (const { volume, ...range } of volumes.within({ from: 0, to: this.nextSequence })) {
      const wasCorrupt = damaged.includes(volume.first)
      // The caller indexes everything after the checkpoint.
      if (!wasCorrupt && (known.has(volume.first) || volume.first >= this.#checkpoint)) continue
      if (this.#init.repair && !(await exists(volume.path))) {
        this.#components.log.warn({ path: volume.path }, 'giving up on a missing volume')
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

  /**
   * Returns a filter that excludes the records of an unfinished {@link clear}, because they must
   * not be indexed again.
   */
  keptRecords(): (record: IndexEntry) => boolean {
    const { from = 0, to = 0 } = this.#clearingRange ?? {}
    return ({ at }) => at.sequence < from || at.sequence >= to
  }

  /** Removes the index entries of an abandoned volume, so that its chunks don't count as stored. */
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
   * Finishes an interrupted reclaim in the background. The reclaim has already moved all live
   * records, so only the deletion remains.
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

  /**
   * Saves a checkpoint, which records that every record below the sequence number `checkpoint` is
   * durable in both the log and the index.
   */
  async checkpoint(checkpoint: number): Promise<void> {
    this.#checkpoint = checkpoint
    await this.#index.checkpoint(this.#state(checkpoint))
  }

  /**
   * Saves a {@link checkpoint}, then deletes a range that has no live records. If the deletion is
   * interrupted, the next startup finishes it.
   */
  async clear(range: SequenceRange, checkpoint: number, options: AbortOptions): Promise<void> {
    await this.#clearing
    this.#clearingRange = range
    await this.checkpoint(checkpoint)
    await this.#log.clear(range, options)
    this.#clearingRange = undefined
  }

  /**
   * Waits for background work and closes both databases. Saves a final checkpoint first, unless a
   * write has failed.
   */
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

  /**
   * Verifies and repairs `disk.json`, the marker that identifies a folder as a dps-node disk.
   * Creates the marker if the disk is new.
   */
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
