/**
 * The folder `chunks/`: LevelDB databases of bounded size, each with a range of sequences. Only the last one takes
 * appends. The others stay closed, and are read from their tables. To list or delete its records, one of them at a time
 * is opened. See docs/decisions/0125-volumes.md.
 */
import { existsSync } from 'node:fs'
import { mkdir } from 'node:fs/promises'
import { DpsError, SerialQueue, syncFolder } from '../../base/index.js'
import { type LevelDb, OpenTables, repairLevel, wholePage } from '../../leveldb/index.js'
import { AFTER_ALL_CHUNKS, CHUNK_KEY_BYTES, type SequenceRange, sequenceKey } from './keys.js'
import { Volume } from './volume.js'

/** The range of sequences of one volume. It then has about 1,400 tables. */
export const VOLUME_BYTES = 32 * 1024 ** 3
/** For errors about a damaged volume. */
export const REPAIR_HINT = 'stop the node, then run: dps-node verify --repair'
/** An earlier volume stays open this long after its last use, because opening writes to the disk. */
const CLOSE_AFTER_MS = 2000
const KEYS_AT_ONCE = 1000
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

export class Volumes {
  readonly #path: string
  readonly #layout: VolumeSizes
  readonly #tables = new OpenTables()
  /** In ascending order. Replaced, never changed, so that loops may wait. */
  #all: readonly Volume[] = []
  /** All use of LevelDB, except reads and appends. */
  readonly #using = new SerialQueue()
  #closeTimer: NodeJS.Timeout | undefined
  #isClosed = false

  constructor(path: string, layout: VolumeSizes) {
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
   * Opens the last volume. If it is damaged, a new one begins after all sequences that it may have.
   *
   * @returns the last key, if the last volume has one
   */
  async open({ notes, clearing }: VolumesStart = {}): Promise<Uint8Array | undefined> {
    await mkdir(this.#path, { recursive: true })
    await Volume.sweep(this.#path)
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
    const key = last && (await this.#openLast(last))
    if (last === undefined) await this.#create(0)
    else if (last.damage !== undefined) await this.#create(last.first + VOLUME_BYTES)
    for (const volume of this.#all) {
      if (notes?.damaged.includes(volume.first)) await this.#check(volume)
    }
    return key
  }

  async #openLast(volume: Volume): Promise<Uint8Array | undefined> {
    if (volume.damage !== undefined) return undefined
    try {
      await volume.open({ ...this.#layout, createIfMissing: true })
      const range = { ...ONLY_KEYS, lt: AFTER_ALL_CHUNKS, reverse: true, limit: 1 }
      return (await wholePage<Uint8Array, Uint8Array>(volume.db, range))[0]?.[0]
    } catch (error) {
      const failure = volume.noteFailure(error)
      if (volume.damage === undefined) throw failure
      await volume.close()
      return undefined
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
      await this.#openEarlier(before)
      await before.close()
      await before.usedBytes()
    }
    this.#using.run(seal).catch(() => {})
  }

  /**
   * Like {@link Volume.read}. What the tables of a closed volume don't give is asked of LevelDB: a repair compresses
   * tables, and a copy that was made while the volume was written has records in a log file.
   */
  async read(volume: Volume, key: Uint8Array, sizeBytes: number): Promise<Uint8Array | undefined> {
    if (volume.isOpen || volume.damage !== undefined) return volume.read(key, sizeBytes)
    const direct = volume.read(key, sizeBytes)
    const found = await direct.catch(() => undefined)
    if (found !== undefined || volume.damage !== undefined) return direct
    // If a full disk keeps it from opening, nothing is known about the record.
    return (await this.#unlessDamaged(volume, (db) => db.get(key).catch(() => undefined))) ?? direct
  }

  /** Runs `work` with the open database of a volume. Resolves with undefined if the volume was deleted. */
  use<T>(volume: Volume, work: (db: LevelDb) => Promise<T>): Promise<T | undefined> {
    return this.#using.run(async () => {
      if (!this.#all.includes(volume)) return undefined
      if (volume !== this.last) await this.#openEarlier(volume)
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

  async #openEarlier(volume: Volume): Promise<void> {
    if (this.#isClosed) throw closed()
    await this.#closeEarlier(volume)
    await volume.open({ ...this.#layout, createIfMissing: false })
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

  /** Lists the keys of the records in a range of a volume, without markers. Ends early if the volume is damaged. */
  async *keys(volume: Volume, { from, to }: SequenceRange): AsyncGenerator<Uint8Array[]> {
    let start: { gte: Uint8Array } | { gt: Uint8Array } = { gte: sequenceKey(from) }
    const next = async (db: LevelDb): Promise<Uint8Array[]> => {
      const range = { ...ONLY_KEYS, ...start, lt: sequenceKey(to), limit: KEYS_AT_ONCE }
      return (await wholePage<Uint8Array, Uint8Array>(db, range)).map(([key]) => key)
    }
    while (volume.damage === undefined) {
      const keys = await this.#unlessDamaged(volume, next)
      if (keys === undefined) return
      const records = keys.filter((key) => key.length === CHUNK_KEY_BYTES)
      if (records.length > 0) yield records
      if (keys.length < KEYS_AT_ONCE) return
      start = { gt: keys.at(-1)! }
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

  /** Opens each volume, to find those that are damaged. */
  async check(): Promise<void> {
    for (const volume of this.#all) await this.#check(volume)
  }

  async #check(volume: Volume): Promise<void> {
    if (volume.damage === undefined) await this.#unlessDamaged(volume, async () => {})
  }

  #unlessDamaged<T>(volume: Volume, work: (db: LevelDb) => Promise<T>): Promise<T | undefined> {
    return this.use(volume, work).catch((error) => {
      if (volume.damage === undefined) throw error
      return undefined
    })
  }

  /** Rebuilds a damaged volume from its tables. What can't be read is moved to its folder `lost/`. A missing one is given up. */
  repair(volume: Volume): Promise<void> {
    return this.#using.run(async () => {
      await volume.close()
      if (!existsSync(volume.path)) {
        this.#all = this.#all.filter((each) => each !== volume)
        return
      }
      await repairLevel(volume.path)
      await volume.forgetTables()
      volume.damage = undefined
      volume.closedBytes = undefined
      if (volume === this.last) await volume.open({ ...this.#layout, createIfMissing: false })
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

function closed(): DpsError {
  return new DpsError('UNAVAILABLE', 'the chunk store is closed')
}
