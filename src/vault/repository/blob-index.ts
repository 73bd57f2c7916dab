/**
 * Says which packs a vault has, and in which of them a blob is. It is a cache of the listing and of the tables, on the
 * disk, because 4 TB have 250,000 packs and 16 million blobs. Whatever is lost is read from the vault again.
 *
 * | key | value |
 * |---|---|
 * | `b` digest | for each copy: u32 number of the pack, and the fields of `BlobPosition` as u32 |
 * | `c` | `Counters` as JSON |
 * | `k` name | the number of the pack, as text |
 * | `m` number | `IndexedPack` as JSON |
 * | `n` name | one of the `IndexNotes`, as JSON |
 * | `o` name | the versions of the pack in the store, as JSON |
 * | `p` digest | a page of a state that is being read |
 * | `s` | see `Scratch` |
 * | `t` name | nothing. The pack is a tree pack |
 */
import { LRUCache } from 'lru-cache'
import { type DpsError, SerialQueue, yieldEvery } from '../../base/index.js'
import type { NewPage, PageName, PageSource } from '../../chain/index.js'
import type { Digest } from '../../content/index.js'
import type { ObjectEnvelope } from '../format/envelope.js'
import { type BlobPosition, type BlobTable, type PackKind, positionsIn } from '../format/pack.js'
import { bytesOfVersions, type StoredVersion } from '../stores/store.js'
import { CheckedDb, type DbChange, TURN_LOOKUPS } from './checked-db.js'
import { Scratch } from './scratch.js'

export interface IndexedPack extends ObjectEnvelope {
  /** Never reused, so the rows of a removed pack need not be deleted at once. */
  number: number
  kind: PackKind
  blobs: number
  /** Set if the end of the pack was damaged. Each full listing then reads its table again, and so finds it damaged. */
  isSalvaged?: boolean
}

export interface BlobCopy extends BlobPosition {
  pack: IndexedPack
}

interface Counters {
  nextNumber: number
  /** The packs whose tables are in the index. */
  packs: number
  /** All versions of all packs, also of retired and unreadable ones. */
  storedBytes: number
}

/** What this node remembers about the vault from one task to the next. */
export interface IndexNotes {
  /** The name of a snapshot that this node has compared with the packs. Absent if a pack has vanished since. */
  verified: string
  /** Nothing needs the retired objects up to `last`, although these packs are damaged. Absent after a loss. */
  reviewed: { last: string; damaged: string[] }
  /** Set once all packs at this location are known. `shard` is the folder of packs that was listed last. */
  listing: { location: string; shard: number }
  /** The cluster's time of the last prune that has surveyed the vault, and the number of tree packs after it. */
  surveyed: { atMs: number; treePacks: number }
  /** The snapshots of this node, the oldest first. `replacedBytes` is a running sum of what each has made unnecessary. */
  snapshots: { id: string; timeMs: number; replacedBytes: number }[]
  /** Stands for the snapshots and catalogs of others at the last review of lost branches. */
  branches: string
}

const COPY_FIELDS = [
  'row',
  'frameOffset',
  'frameStoredBytes',
  'framePlainBytes',
  'offset',
  'sizeBytes',
] as const
const COPY_BYTES = 4 + 4 * COPY_FIELDS.length
const CACHED_RECORDS = 4096
const NO_COUNTERS: Counters = { nextNumber: 0, packs: 0, storedBytes: 0 }

/** Methods throw the errors of {@link CheckedDb}. */
export class BlobIndex {
  readonly scratch: Scratch
  readonly #db: CheckedDb
  /** Has the rows `p` and `s`. It may be `#db`. */
  readonly #temporary: CheckedDb
  /** The values in JSON that were used last, by their keys. */
  readonly #records = new LRUCache<string, { value: unknown }>({
    maxSize: CACHED_RECORDS,
    sizeCalculation: () => 1,
  })
  readonly #changes = new SerialQueue()

  private constructor(db: CheckedDb, temporary: CheckedDb, scratchBytes: number | undefined) {
    this.#db = db
    this.#temporary = temporary
    this.scratch = new Scratch(temporary, scratchBytes)
  }

  /**
   * Replaces a damaged index by an empty one.
   *
   * @param scratchBytes the memory of {@link scratch}
   * @param temporaryPath another folder for the pages and {@link scratch}. Then `path` gets no names of files
   * @throws RESOURCE_EXHAUSTED if the disk is full
   */
  static async open(path: string, scratchBytes?: number, temporaryPath = path): Promise<BlobIndex> {
    const db = await CheckedDb.open(path)
    const temporary = temporaryPath === path ? db : await CheckedDb.open(temporaryPath)
    const index = new BlobIndex(db, temporary, scratchBytes)
    await index.dropTemporary()
    return index
  }

  /** After a failure of the database, the index must be opened anew. */
  get failure(): DpsError | undefined {
    return this.#db.failure ?? this.#temporary.failure
  }

  get counters(): Readonly<Counters> {
    return this.#record<Counters>('c') ?? NO_COUNTERS
  }

  /** Counts the packs again, which corrects the counters after a power cut. */
  recount(): Promise<void> {
    return this.#changes.run(async () => {
      const counters = { ...this.counters, packs: 0, storedBytes: 0 }
      for await (const _ of this.#db.rows('k')) counters.packs++
      for await (const [, value] of this.#db.rows('o'))
        counters.storedBytes += bytesOfVersions(JSON.parse(value.toString()))
      await this.#write([['c', counters]])
    })
  }

  /** Undefined unless its table is in the index. */
  pack(name: string): IndexedPack | undefined {
    const number = this.#record<number>(`k${name}`)
    return number === undefined ? undefined : this.#record(`m${number}`)
  }

  /** The names that begin with the prefix, of the packs whose tables are in the index. Sorted. */
  indexedPacks(prefix: string): Promise<string[]> {
    return this.#names(`k${prefix}`)
  }

  /** The last names of all indexed packs, the highest first. */
  lastPacks(limit: number): Promise<string[]> {
    return this.#names('k', { reverse: true, limit })
  }

  treePacks(): Promise<string[]> {
    return this.#names('t')
  }

  /** Like {@link indexedPacks}, for the packs that the store has. */
  storedPacks(prefix: string): Promise<string[]> {
    return this.#names(`o${prefix}`)
  }

  versionsOf(name: string): readonly StoredVersion[] {
    return this.#record(`o${name}`) ?? []
  }

  /** @param changes by the name of the pack. No versions mean that the store lacks it */
  setVersions(changes: ReadonlyMap<string, readonly StoredVersion[]>): Promise<void> {
    return this.#changes.run(async () => {
      if (changes.size === 0) return
      const counters = { ...this.counters }
      const records: [string, unknown][] = [['c', counters]]
      for (const [name, versions] of changes) {
        counters.storedBytes += bytesOfVersions(versions) - bytesOfVersions(this.versionsOf(name))
        records.push([`o${name}`, versions.length > 0 ? versions : undefined])
      }
      await this.#write(records)
    })
  }

  /** The copy that was indexed last is first. */
  copiesOf(digest: Digest): BlobCopy[] {
    return this.#decode(this.#db.get(keyOf('b', digest)))
  }

  /** Adds a pack, or writes its rows again. */
  add(envelope: ObjectEnvelope & Pick<IndexedPack, 'isSalvaged'>, table: BlobTable): Promise<void> {
    return this.#changes.run(async () => {
      const { name } = envelope
      const positions = [...positionsIn(table)]
      const counters = { ...this.counters }
      const known = this.pack(name)
      if (known === undefined) counters.packs++
      const number = known?.number ?? counters.nextNumber++
      const pack = { ...envelope, number, kind: table.kind, blobs: positions.length }
      const rows: DbChange[] = table.kind === 'tree' ? [[keyOf('t', name), Buffer.alloc(0)]] : []
      const turn = yieldEvery(TURN_LOOKUPS)
      for (const [digest, position] of positions) {
        const others = this.copiesOf(digest).filter((copy) => copy.pack.number !== number)
        rows.push([keyOf('b', digest), encodeCopies([{ pack, ...position }, ...others])])
        await turn()
      }
      const records = { c: counters, [`k${name}`]: number, [`m${number}`]: pack }
      await this.#write(Object.entries(records), rows)
    })
  }

  /** Forgets the tables of these packs. Other names are ignored. */
  remove(names: readonly string[]): Promise<void> {
    return this.#changes.run(async () => {
      const counters = { ...this.counters }
      const records: [string, unknown][] = []
      for (const name of new Set(names)) {
        const number = this.#record<number>(`k${name}`)
        if (number === undefined) continue
        counters.packs--
        for (const key of [`k${name}`, `m${number}`, `t${name}`]) records.push([key, undefined])
      }
      if (records.length > 0) await this.#write([...records, ['c', counters]])
    })
  }

  /** Deletes the rows of blobs whose packs were all removed. */
  sweep(): Promise<void> {
    return this.#changes.run(async () => {
      const dead: DbChange[] = []
      for await (const [key, value] of this.#db.rows('b')) {
        if (this.#decode(value).length === 0) dead.push([key, undefined])
        if (dead.length === TURN_LOOKUPS) await this.#db.write(dead.splice(0))
      }
      await this.#db.write(dead)
    })
  }

  note<K extends keyof IndexNotes>(name: K): IndexNotes[K] | undefined {
    return this.#record(`n${name}`)
  }

  setNote<K extends keyof IndexNotes>(name: K, value: IndexNotes[K] | undefined): Promise<void> {
    return this.#changes.run(async () => {
      if (this.note(name) !== value) await this.#write([[`n${name}`, value]])
    })
  }

  /** Trees are read synchronously, so their pages are fetched beforehand and kept here. */
  readonly pages: PageSource = { get: (name) => this.#temporary.get(pageKey(name)) }

  keepPages(pages: readonly NewPage[]): Promise<void> {
    return this.#temporary.write(pages.map(({ name, bytes }) => [pageKey(name), bytes]))
  }

  /** Drops the kept pages, and the tables of {@link scratch}. */
  async dropTemporary(): Promise<void> {
    await this.#temporary.clear('p')
    await this.scratch.clear()
  }

  async close(): Promise<void> {
    await this.#changes.close()
    for (const db of new Set([this.#db, this.#temporary])) await db.close()
  }

  #decode(value: Buffer | undefined): BlobCopy[] {
    const copies: BlobCopy[] = []
    for (let at = 0; value !== undefined && at < value.length; at += COPY_BYTES) {
      const copy = { pack: this.#record(`m${value.readUInt32BE(at)}`) } as BlobCopy
      for (const [n, field] of COPY_FIELDS.entries())
        copy[field] = value.readUInt32BE(at + 4 + 4 * n)
      if (copy.pack !== undefined) copies.push(copy)
    }
    return copies
  }

  async #names(prefix: string, options: Parameters<CheckedDb['rows']>[1] = {}): Promise<string[]> {
    const names: string[] = []
    for await (const [key] of this.#db.rows(prefix, options)) names.push(key.toString('latin1', 1))
    return names
  }

  #record<T>(key: string): T | undefined {
    let cached = this.#records.get(key)
    if (cached === undefined) {
      const bytes = this.#db.get(Buffer.from(key))
      cached = { value: bytes && JSON.parse(bytes.toString()) }
      this.#records.set(key, cached)
    }
    return cached.value as T | undefined
  }

  /** @param records values for JSON. Undefined deletes one */
  async #write(records: readonly [string, unknown][], rows: DbChange[] = []): Promise<void> {
    for (const [key, value] of records)
      rows.push([keyOf(key), value === undefined ? value : Buffer.from(JSON.stringify(value))])
    await this.#db.write(rows)
    for (const [key, value] of records) this.#records.set(key, { value })
  }
}

function keyOf(letter: string, rest: Uint8Array | string = ''): Buffer {
  return Buffer.concat([Buffer.from(letter), typeof rest === 'string' ? Buffer.from(rest) : rest])
}

function pageKey(name: PageName): Buffer {
  return keyOf('p', Buffer.from(name, 'hex'))
}

function encodeCopies(copies: readonly BlobCopy[]): Buffer {
  const value = Buffer.allocUnsafe(copies.length * COPY_BYTES)
  let at = 0
  for (const copy of copies) {
    at = value.writeUInt32BE(copy.pack.number, at)
    for (const field of COPY_FIELDS) at = value.writeUInt32BE(copy[field], at)
  }
  return value
}
