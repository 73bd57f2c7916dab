/** Contents that must be on this node, and of which chunks are or may be missing on its disk. */
import type { CID } from 'multiformats/cid'
import { cidOfBytes } from '../../content/index.js'
import { wholePage } from '../../leveldb/index.js'
import type { MetaDb } from './meta.js'
import type { MetaBatch } from './reference-counts.js'

const EMPTY = new Uint8Array(0)
const ADDED_TOGETHER = 10_000
const NEXT_SEQUENCE = 'next-sequence'

export class IncompleteContents {
  readonly #meta: MetaDb
  /** Keys are CIDs in binary form. The values are empty. */
  readonly #rows: ReturnType<typeof rowsOf>
  readonly #disk: ReturnType<typeof diskOf>
  readonly #onLoss = new Set<() => void>()
  /** False while the table is empty, which is the usual case: then nothing is deleted from it. */
  #hasAny = false

  constructor(meta: MetaDb) {
    this.#meta = meta
    this.#rows = rowsOf(meta)
    this.#disk = diskOf(meta)
  }

  /** Call it before all other methods. */
  async load(): Promise<void> {
    this.#hasAny = (await this.#rows.keys({ limit: 1 }).all()).length > 0
  }

  put(batch: MetaBatch, cid: CID): void {
    this.#hasAny = true
    batch.put(cid.bytes, EMPTY, { sublevel: this.#rows })
  }

  delete(batch: MetaBatch, cid: CID): void {
    if (this.#hasAny) batch.del(cid.bytes, { sublevel: this.#rows })
  }

  /** Synced, because the next start may not look at these contents again. */
  async add(cids: readonly CID[]): Promise<void> {
    const batch = this.#meta.batch()
    for (const cid of cids) this.put(batch, cid)
    await batch.write({ sync: true })
  }

  /** Lists the first `limit` contents after `after`, in byte order of their CIDs. */
  async list({ limit, after }: { limit: number; after?: CID }): Promise<CID[]> {
    const range = after === undefined ? {} : { gt: after.bytes }
    const rows = await wholePage<Uint8Array, Uint8Array>(this.#rows, { limit, ...range })
    return rows.map(([key]) => cidOfBytes(key))
  }

  async includes(cids: readonly CID[]): Promise<boolean[]> {
    if (!this.#hasAny) return cids.map(() => false)
    const rows = await this.#rows.getMany(cids.map(({ bytes }) => bytes))
    return rows.map((row) => row !== undefined)
  }

  /** Adds the position of the chunk store to a batch that changes what must be on the disk. */
  noteSequence(batch: MetaBatch, nextSequence: number): void {
    batch.put(NEXT_SEQUENCE, String(nextSequence), { sublevel: this.#disk })
  }

  /**
   * Sequences only grow. So if the next one is smaller than the noted one, the disk was replaced,
   * emptied or restored from a copy, and each of the `placed` contents may be incomplete.
   */
  async checkDisk(nextSequence: number, placed: AsyncIterable<{ cid: CID }>): Promise<void> {
    const before = Number((await this.#disk.get(NEXT_SEQUENCE)) ?? 0)
    if (nextSequence >= before) return
    await this.addAll(placed)
  }

  /**
   * The listener is called when a disk was lost while the node runs. Returns a function that removes it.
   */
  onLoss(listener: () => void): () => void {
    this.#onLoss.add(listener)
    return () => void this.#onLoss.delete(listener)
  }

  /** Adds contents durably, because the loss of a disk is noticed only once. */
  async addAll(placed: AsyncIterable<{ cid: CID }>): Promise<void> {
    let cids: CID[] = []
    for await (const { cid } of placed) {
      if (cids.push(cid) < ADDED_TOGETHER) continue
      await this.add(cids)
      cids = []
    }
    await this.add(cids)
    await this.#meta.batch().del(NEXT_SEQUENCE, { sublevel: this.#disk }).write({ sync: true })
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
