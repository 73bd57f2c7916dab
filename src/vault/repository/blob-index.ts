/**
 * A local index of a vault's packs, and of the location of each blob in them. It caches the store's
 * listing and the pack tables. It is kept on disk, because a 4 TB vault has 250,000 packs and 16
 * million blobs. If it is lost, it is rebuilt from the vault.
 *
 * | key | value |
 * |---|---|
 * | `b` digest | for each copy: the pack number and the fields of `BlobPosition`, each as u32 |
 * | `c` | `Counters` as JSON |
 * | `k` name | the pack number, as text |
 * | `m` number | `IndexedPack` as JSON |
 * | `n` name | one of the `IndexNotes`, as JSON |
 * | `o` name | the versions of the pack in the store, as JSON |
 * | `p` digest | a page of a state that is being read |
 * | `s` | see `Scratch` |
 * | `t` name | empty; marks the pack as a tree pack |
 */
import { LRUCache } from 'lru-cache'
import { type DpsError, SerialQueue, yieldEvery } from '../../base/index.js'
import type { Digest } from '../../content/index.js'
import type { NewPage, PageName, PageSource } from '../../signed-history/index.js'
import type { ObjectEnvelope } from '../format/envelope.js'
import { type BlobPosition, type BlobTable, type PackKind, positionsIn } from '../format/pack.js'
import { bytesOfVersions, type StoredVersion } from '../stores/store.js'
import { CheckedDb, type DbChange, TURN_LOOKUPS } from './checked-db.js'
import { Scratch } from './scratch.js'

export interface IndexedPack extends ObjectEnvelope {
  /**
   * The pack's number in the index. Numbers are never reused, so the rows of a removed pack can be
   * deleted later.
   */
  number: number
  kind: PackKind
  blobs: number
  /**
   * True if the end of the pack is corrupt. Every full listing then rereads the pack's table, so
   * that the corruption is detected again.
   */
  isSalvaged?: boolean
}

export interface BlobCopy extends BlobPosition {
  pack: IndexedPack
}

interface Counters {
  nextNumber: number
  /** The number of packs whose tables are in the index. */
  packs: number
  /**
   * The total size in bytes of all versions of all packs, including retired and unreadable ones.
   */
  storedBytes: number
}

/** Information about a vault that this node persists between tasks. */
export interface IndexNotes {
  /**
   * The name of the last snapshot that this node verified against the packs. It is cleared when a
   * pack is lost.
   */
  verified: string
  /**
   * Records that no retired object up to `last` is needed, even though the packs in `damaged` are
   * corrupt. It is cleared when a loss is detected.
   */
  reviewed: { last: string; damaged: string[] }
  /**
   * Set once all packs at `location` have been listed. `shard` is the pack subfolder that was
   * listed most recently.
   */
  listing: { location: string; shard: number }
  /**
   * The cluster time of the last prune that surveyed the vault, and the number of tree packs after
   * it.
   */
  surveyed: { atMs: number; treePacks: number }
  /**
   * The snapshots that this node created, oldest first. `replacedBytes` is a running total of the
   * data that each snapshot made obsolete.
   */
  snapshots: { id: string; timeMs: number; replacedBytes: number }[]
  /**
   * A fingerprint of the foreign snapshots and catalogs at the last review of diverged branches.
   */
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

/**
 * Maps blob digests to their locations in a vault's packs. Its methods throw the errors of
 * {@link CheckedDb}.
 */
export class BlobIndex {
  readonly scratch: Scratch
  readonly #db: CheckedDb
  /** The database for the temporary rows (`p` and `s`). It may be the same as `#db`. */
  readonly #temporary: CheckedDb
  /** A cache of recently used JSON records, by database key. */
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
   * Opens or creates the index at `path`. A corrupt index is replaced with an empty one.
   *
   * @param scratchBytes the memory budget of {@link scratch}
   * @param temporaryPath a separate folder for the pages and {@link scratch}. If it is given, no
   *   file names are written to `path`.
   * @throws RESOURCE_EXHAUSTED if the disk is full
   */
  static async open(path: string, scratchBytes?: number, temporaryPath = path): Promise<BlobIndex> {
    const db = await CheckedDb.open(path)
    const temporary = temporaryPath === path ? db : await CheckedDb.open(temporaryPath)
    const index = new BlobIndex(db, temporary, scratchBytes)
    await index.dropTemporary()
    return index
  }

  /**
   * The error with which the database failed, if any. After a failure, the index must be reopened.
   */
  get failure(): DpsError | undefined {
    return this.#db.failure ?? this.#temporary.failure
  }

  /** The number of indexed packs, their total stored size, and the next unused pack number. */
  get counters(): Readonly<Counters> {
    return this.#record<Counters>('c') ?? NO_COUNTERS
  }

  /** Recomputes the counters from the rows, which corrects them after a power failure. */
  recount(): Promise<void> {
    return this.#changes.run(async () => {
      const counters = { ...this.counters, packs: 0, storedBytes: 0 }
      for await (const _ of this.#db.rows('k')) counters.packs++
      for await (const [, value] of this.#db.rows('o'))
        counters.storedBytes += bytesOfVersions(JSON.parse(value.toString()))
      await this.#write([['c', counters]])
    })
  }

  /** Returns the pack with this name, or undefined if its table is not in the index. */
  pack(name: string): IndexedPack | undefined {
    const number = this.#record<number>(`k${name}`)
    return number === undefined ? undefined : this.#record(`m${number}`)
  }

  /** Returns the sorted names of the indexed packs that start with `prefix`. */
  indexedPacks(prefix: string): Promise<string[]> {
    return this.#names(`k${prefix}`)
  }

  /** Returns the last `limit` names of the indexed packs, in descending order. */
  lastPacks(limit: number): Promise<string[]> {
    return this.#names('k', { reverse: true, limit })
  }

  /** Returns the sorted names of all indexed tree packs. */
  treePacks(): Promise<string[]> {
    return this.#names('t')
  }

  /**
   * Returns the sorted names of the stored packs that start with `prefix`. Unlike
   * {@link indexedPacks}, it includes packs whose tables are not in the index.
   */
  storedPacks(prefix: string): Promise<string[]> {
    return this.#names(`o${prefix}`)
  }

  /** Returns the known versions of a pack in the store, or an empty array if there are none. */
  versionsOf(name: string): readonly StoredVersion[] {
    return this.#record(`o${name}`) ?? []
  }

  /**
   * Records which versions of some packs are in the store, and updates the total size.
   *
   * @param changes the versions, keyed by pack name. An empty list means that the store doesn't
   *   have the pack.
   */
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

  /** Returns all known copies of a blob, with the most recently indexed one first. */
  copiesOf(digest: Digest): BlobCopy[] {
    return this.#decode(this.#db.get(keyOf('b', digest)))
  }

  /**
   * Adds a pack and its blobs to the index. If the pack is already indexed, its rows are rewritten.
   */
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

  /** Removes the tables of these packs from the index. Unknown names are ignored. */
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

  /** Deletes the rows of blobs that are no longer in any indexed pack. */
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

  /** Returns one of the {@link IndexNotes}, or undefined if it is not set. */
  note<K extends keyof IndexNotes>(name: K): IndexNotes[K] | undefined {
    return this.#record(`n${name}`)
  }

  /** Stores one of the {@link IndexNotes}. Passing undefined deletes it. */
  setNote<K extends keyof IndexNotes>(name: K, value: IndexNotes[K] | undefined): Promise<void> {
    return this.#changes.run(async () => {
      if (this.note(name) !== value) await this.#write([[`n${name}`, value]])
    })
  }

  /**
   * The metadata pages that {@link keepPages} has stored. Trees are read synchronously, so their
   * pages must be downloaded in advance.
   */
  readonly pages: PageSource = { get: (name) => this.#temporary.get(pageKey(name)) }

  /**
   * Stores downloaded metadata pages, so that {@link pages} can return them until
   * {@link dropTemporary} is called.
   */
  keepPages(pages: readonly NewPage[]): Promise<void> {
    return this.#temporary.write(pages.map(({ name, bytes }) => [pageKey(name), bytes]))
  }

  /** Deletes the stored pages and all {@link scratch} tables. */
  async dropTemporary(): Promise<void> {
    await this.#temporary.clear('p')
    await this.scratch.clear()
  }

  /** Waits for pending changes, and closes the databases. */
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

  /**
   * Writes JSON records and raw rows in one atomic batch.
   *
   * @param records keys with their values. An undefined value deletes the record.
   */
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
