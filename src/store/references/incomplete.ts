/**
 * Tracks incomplete objects: those that must be stored on this node but have, or may have, missing
 * chunks.
 */
import type { CID } from 'multiformats/cid'
import { cidOfBytes } from '../../content/index.js'
import { wholePage } from '../../leveldb/index.js'
import type { ChunkStore } from '../chunks/chunk-store.js'
import type { MetaDb } from './meta.js'
import type { MetaBatch } from './reference-counts.js'

const EMPTY = new Uint8Array(0)
const ADDED_TOGETHER = 10_000
const NEXT_SEQUENCE = 'next-sequence'
const DISK_SEQUENCES = 'disk-sequences'

type Sequences = Pick<ChunkStore, 'nextSequence' | 'diskSequences'>

/** Persistent set of the objects that this node must hold but that may be missing chunks. */
export class IncompleteContents {
  readonly #meta: MetaDb
  /** The set of incomplete objects. Keys are CIDs in binary form, and values are empty. */
  readonly #rows: ReturnType<typeof rowsOf>
  readonly #disk: ReturnType<typeof diskOf>
  readonly #onLoss = new Set<() => void>()
  /**
   * False while the table is empty, which is the usual case, so that lookups and deletions can be
   * skipped.
   */
  #hasAny = false

  constructor(meta: MetaDb) {
    this.#meta = meta
    this.#rows = rowsOf(meta)
    this.#disk = diskOf(meta)
  }

  /** Checks whether the table has any rows. Call it before any other method. */
  async load(): Promise<void> {
    this.#hasAny = (await this.#rows.keys({ limit: 1 }).all()).length > 0
  }

  /** Adds a write to `batch` that marks an object as incomplete. */
  put(batch: MetaBatch, cid: CID): void {
    this.#hasAny = true
    batch.put(cid.bytes, EMPTY, { sublevel: this.#rows })
  }

  /** Adds a write to `batch` that clears an object's incomplete mark. */
  delete(batch: MetaBatch, cid: CID): void {
    if (this.#hasAny) batch.del(cid.bytes, { sublevel: this.#rows })
  }

  /**
   * Marks objects as incomplete. The write is synced, because the next startup may not check these
   * objects again.
   */
  async add(cids: readonly CID[]): Promise<void> {
    const batch = this.#meta.batch()
    for (const cid of cids) this.put(batch, cid)
    await batch.write({ sync: true })
  }

  /**
   * Returns up to `limit` incomplete objects after the CID `after`, in byte order of their CIDs.
   */
  async list({ limit, after }: { limit: number; after?: CID }): Promise<CID[]> {
    const range = after === undefined ? {} : { gt: after.bytes }
    const rows = await wholePage<Uint8Array, Uint8Array>(this.#rows, { limit, ...range })
    return rows.map(([key]) => cidOfBytes(key))
  }

  /** Checks whether each object is marked as incomplete. */
  async includes(cids: readonly CID[]): Promise<boolean[]> {
    if (!this.#hasAny) return cids.map(() => false)
    const rows = await this.#rows.getMany(cids.map(({ bytes }) => bytes))
    return rows.map((row) => row !== undefined)
  }

  /**
   * Records the chunk store's sequence numbers in a batch that changes what this node must
   * store. See {@link checkDisk}.
   */
  noteSequence(batch: MetaBatch, { nextSequence, diskSequences }: Sequences): void {
    const options = { sublevel: this.#disk }
    batch.put(NEXT_SEQUENCE, String(nextSequence), options)
    if (diskSequences) batch.put(DISK_SEQUENCES, JSON.stringify(diskSequences), options)
  }

  /**
   * Marks all `placed` objects as incomplete if a disk has been rolled back. Sequence numbers only
   * increase, so one that is below the recorded one means that a disk was replaced, emptied or
   * restored from a backup.
   */
  async checkDisk(store: Sequences, placed: AsyncIterable<{ cid: CID }>): Promise<void> {
    const { nextSequence, diskSequences = {} } = store
    const before = Number((await this.#disk.get(NEXT_SEQUENCE)) ?? 0)
    const byDisk = JSON.parse((await this.#disk.get(DISK_SEQUENCES)) ?? '{}')
    const isOlder = Object.entries(diskSequences).some(([id, now]) => now < (byDisk[id] ?? 0))
    if (nextSequence >= before && !isOlder) return
    await this.addAll(placed)
  }

  /**
   * Registers a listener that is called when a disk is lost while the node is running. Returns a
   * function that removes the listener.
   */
  onLoss(listener: () => void): () => void {
    this.#onLoss.add(listener)
    return () => void this.#onLoss.delete(listener)
  }

  /**
   * Marks all given objects as incomplete and notifies the loss listeners. The writes are synced,
   * because the loss of a disk is detected only once.
   */
  async addAll(placed: AsyncIterable<{ cid: CID }>): Promise<void> {
    let cids: CID[] = []
    for await (const { cid } of placed) {
      if (cids.push(cid) < ADDED_TOGETHER) continue
      await this.add(cids)
      cids = []
    }
    await this.add(cids)
    const options = { sublevel: this.#disk }
    await this.#meta
      .batch()
      .del(NEXT_SEQUENCE, options)
      .del(DISK_SEQUENCES, options)
      .write({ sync: true })
    for (const listener of this.#onLoss) listener()
  }
}

function rowsOf(meta: MetaDb) {
  return meta.sublevel<Uint8Array, Uint8Array>('incomplete', {
    keyEncoding: 'view',
    valueEncoding: 'view',
  })
}

function diskOf(meta: MetaDb) {
  return meta.sublevel<string, string>('refs-flags', { keyEncoding: 'utf8', valueEncoding: 'utf8' })
}
