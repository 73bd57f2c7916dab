/**
 * The folder `chunks/`: LevelDB databases of bounded size, each with a range of sequences. Only the last one takes
 * appends. The others stay closed, and are read from their tables. To list or delete its records, one of them at a time
 * is opened. See docs/decisions/0125-volumes.md.
 *
 * A volume with a corrupt or missing file is repaired as soon as LevelDB would have to open or read that file. It takes no
 * appends afterwards, because LevelDB would delete a missing table that returns while the volume is open.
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

/** The range of sequences of one volume. It then has about 1,400 tables. */
export const VOLUME_BYTES = 32 * 1024 ** 3
/** For errors about a damaged volume. */
export const REPAIR_HINT = 'stop the node, then run: dps-node verify --repair'
/** An earlier volume stays open this long after its last use, because opening writes to the disk. */
const CLOSE_AFTER_MS = 2000
const KEYS_AT_ONCE = 1000
/** The first repair may only make MANIFEST readable, so that a second one follows for the tables. */
const REPAIRS_MAX = 2
const ONLY_KEYS = { values: false, fillCache: false }

export interface VolumeSizes {
  /** At most {@link VOLUME_BYTES}. It may differ between two starts. */
  volumeBytes: number
  /** LevelDB's write buffer, which is also the size of a table. */
  tableBytes: number
}

/** What a start could only find out by looking into each volume, or not at all. */
export interface VolumeNotes {
  /** For each volume, its first sequence and the bytes of its files. 0 bytes: not known. */
  sizes: [number, number][]
  /** The first sequences of the damaged ones. */
  damaged: number[]
}

export interface VolumesStart {
  /** From the last checkpoint. A volume that is noted and absent counts as damaged. */
  notes?: VolumeNotes | undefined
  /** The range that was being cleared then. Its volumes may be absent. */
  clearing?: SequenceRange | undefined
}

/** Sequences whose records a repair may have lost, or found again. */
export interface RepairedRange extends SequenceRange {
  hasReturned: boolean
}

/** What the repair of a volume needs from the index. */
export interface RepairHooks {
  locate: Locate
  /** Must not wait for any use of the volumes. */
  onRepaired(cause: DpsError, ranges: RepairedRange[]): void
}

export interface VolumesComponents extends RepairHooks {
  /** Begins a new volume, so that the last one can be closed. */
  endLast(): Promise<void>
}

export class Volumes {
  readonly #components: VolumesComponents
  readonly #path: string
  readonly #layout: VolumeSizes
  readonly #tables = new OpenTables()
  /** In ascending order. Replaced, never changed, so that loops may wait. */
  #all: readonly Volume[] = []
  /** All use of LevelDB, except reads and appends. */
  readonly #using = new SerialQueue()
  #closeTimer: NodeJS.Timeout | undefined
  #isClosed = false

  constructor(components: VolumesComponents, path: string, layout: VolumeSizes) {
    this.#components = components
    this.#path = path
    this.#layout = layout
  }

  get path(): string {
    return this.#path
  }

  get tableBytes(): number {
    return this.#layout.tableBytes
  }

  /** The volume that takes appends. */
  get last(): Volume {
    const last = this.#all.at(-1)
    if (last === undefined) throw new DpsError('UNAVAILABLE', `${this.#path} is not open`)
    return last
  }

  /** The folder of {@link last}, also before it is open. */
  get lastPath(): string {
    return this.#all.at(-1)?.path ?? this.#path
  }

  get damaged(): Volume[] {
    return this.#all.filter(({ damage }) => damage !== undefined)
  }

  get notes(): VolumeNotes {
    return {
      sizes: this.#all.map(({ first, closedBytes = 0 }) => [first, closedBytes]),
      damaged: this.damaged.map(({ first }) => first),
    }
  }

  /**
   * Opens the last volume. If it is corrupt, a new one begins after all sequences that it may have.
   *
   * @returns the last key, if the last volume has one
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
      else volume.damage = new DpsError('DATA_LOSS', `${volume.path} is missing`)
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

  /** @returns false if it is missing or corrupt */
  async #openLast(volume: Volume): Promise<boolean> {
    if (volume.damage !== undefined) return false
    try {
      await volume.open({ ...this.#layout, createIfMissing: true })
      return true
    } catch (error) {
      if (isCorruption(error)) return false
      const failure = volume.noteFailure(error)
      if (volume.damage === undefined) throw failure
      return false
    }
  }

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
    // Without its parents: the disk may have been unmounted.
    await mkdir(volume.path)
    await syncFolder(this.#path)
    await volume.open({ ...this.#layout, createIfMissing: true })
    this.#all = [...this.#all, volume]
  }

  /** The volume that has this sequence, if any has it. */
  of(sequence: number): Volume | undefined {
    if (this.#isClosed) throw closed()
    return this.#all.findLast(({ first }) => first <= sequence)
  }

  /** Whether a record with this sequence needs a new volume. */
  isBeyondLast(sequence: number): boolean {
    const { first, damage } = this.last
    return this.#startOf(sequence) > first || damage !== undefined
  }

  #startOf(sequence: number): number {
    return sequence - (sequence % this.#layout.volumeBytes)
  }

  /**
   * Begins a new volume. All records of the last one must be durable, and in its tables.
   *
   * @param free sequences between its last record and the next one, which has the sequence `to`
   */
  async begin(free: SequenceRange): Promise<void> {
    const before = this.last
    await this.#create(Math.min(free.to, Math.max(free.from, this.#startOf(free.to))))
    // Opening it once more shortens its MANIFEST, and empties its log. It can be read without that, too.
    const seal = async () => {
      await before.close()
      await this.#prepare(before)
      await before.close()
      await before.usedBytes()
    }
    this.#using.run(seal).catch(() => {})
  }

  /**
   * Like {@link Volume.read}, but tries again after opening the volume. That repairs it, and turns a log into a table: a
   * copy that was made while the volume was written has records in its log.
   */
  async read(volume: Volume, key: Uint8Array, sizeBytes: number): Promise<Uint8Array | undefined> {
    const wasOpen = volume.isOpen
    try {
      const value = await volume.read(key, sizeBytes)
      if (value !== undefined || wasOpen || volume.damage !== undefined) return value
    } catch (error) {
      const mayHelp = isCorruption(error) && !(error.cause instanceof CorruptRecordError)
      if (!mayHelp || volume.damage !== undefined) throw error
    }
    const from = sequenceOfKey(key)
    // If a full disk keeps it from opening, nothing is known about the record.
    await this.#unlessDamaged(volume, async () => {}, { from, to: from + 1 })
    return volume.read(key, sizeBytes)
  }

  /**
   * Runs `work` with the open database of a volume. Resolves with undefined if the volume was deleted.
   *
   * @param range the sequences whose tables `work` lets LevelDB read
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
        // After a failed write, LevelDB may confirm further ones and lose them.
        await this.#closeEarlier()
        throw failure
      } finally {
        this.#closeSoon()
      }
    })
  }

  /** Opens a volume, and verifies the tables of a range. Repairs what is corrupt. */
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
          const message = `${error.message}. Its repair failed: ${toDpsError(failure).message}`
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

  /** The parts of a range that are in damaged volumes. */
  damagedWithin(range: SequenceRange): SequenceRange[] {
    return this.within(range).filter(({ volume }) => volume.damage !== undefined)
  }

  /** The volumes that have sequences of a range, each with its own part of the range. */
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
   * Lists the keys of the records in a range of a volume, without markers. Ends early if the volume is damaged.
   *
   * @param options.trustsNewTables doesn't verify the tables that were written since the volume was opened. Nothing may be
   * deleted because such a listing has left it out
   */
  async *keys(
    volume: Volume,
    { from, to }: SequenceRange,
    { trustsNewTables = false } = {},
  ): AsyncGenerator<Uint8Array[]> {
    while (from < to && volume.damage === undefined) {
      const isTrusted = trustsNewTables && volume.isWrittenSinceOpen(from)
      // One table at a time, because the caller may need only the first keys. A corrupt MANIFEST shows in the next call.
      const tableEnd = isTrusted ? to : await volume.verified.endOfTable(from).catch(() => from + 1)
      const step = { from, to: Math.min(to, tableEnd ?? to) }
      const range = { ...ONLY_KEYS, gte: sequenceKey(step.from), lt: sequenceKey(step.to) }
      const list = (db: LevelDb) =>
        wholePage<Uint8Array, Uint8Array>(db, { ...range, limit: KEYS_AT_ONCE })
      const rows = await this.#unlessDamaged(volume, list, isTrusted ? undefined : step)
      if (rows === undefined) return
      const records = rows.map(([key]) => key).filter((key) => key.length === CHUNK_KEY_BYTES)
      if (records.length > 0) yield records
      from = rows.length < KEYS_AT_ONCE ? step.to : sequenceOfKey(rows.at(-1)![0]) + 1
    }
  }

  /** Deletes an earlier volume whole if it has no record outside of this range. @returns whether it did */
  async deleteIfWithin(volume: Volume, { from, to }: SequenceRange): Promise<boolean> {
    if (volume === this.last) return false
    for (const outside of [
      { from: 0, to: from },
      { from: to, to: Number.MAX_SAFE_INTEGER },
    ]) {
      for await (const _ of this.keys(volume, outside)) return false
    }
    if (volume.damage !== undefined) return false
    await this.#using.run(async () => {
      if (!this.#all.includes(volume)) return
      await volume.delete()
      this.#all = this.#all.filter((each) => each !== volume)
      await syncFolder(this.#path)
    })
    return true
  }

  /** Opens each volume, and repairs the corrupt ones. Files that earlier repairs have set aside are read once more. */
  async check(): Promise<void> {
    for (const volume of this.#all) {
      if (volume !== this.last && volume.damage === undefined) {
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
    if (volume.damage === undefined) await this.#unlessDamaged(volume, async () => {})
  }

  #unlessDamaged<T>(
    volume: Volume,
    work: (db: LevelDb) => Promise<T>,
    range?: SequenceRange,
  ): Promise<T | undefined> {
    return this.use(volume, work, range).catch((error) => {
      if (volume.damage === undefined) throw error
      return undefined
    })
  }

  /** Deletes the corrupt files that the repairs of all volumes have kept. */
  deleteLostFiles(): Promise<void> {
    return this.#using.run(async () => {
      for (const { path, damage } of this.#all) {
        await deleteLostFiles(path).catch((error) => {
          // An unreadable volume must not block the erasing of chunks in all others.
          if (damage === undefined) throw error
        })
      }
    })
  }

  /** Stops waiting for a volume whose folder is missing. */
  giveUp(volume: Volume): Promise<void> {
    return this.#using.run(async () => {
      this.#all = this.#all.filter((each) => each !== volume)
    })
  }

  /** Looks at each file again, in case a noted size is wrong. */
  async measure(): Promise<void> {
    for (const volume of this.#all) {
      volume.closedBytes = undefined
      await volume.usedBytes()
    }
  }

  /** The size of all files. */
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
