/**
 * The cache of everything that a node derives from images and videos, keyed by CID. All of it can
 * be regenerated.
 */

import { LRUCache } from 'lru-cache'
import { HOUR_MS, SerialQueue, type Table, type TableOp } from '../../base/index.js'

export type ThumbnailTable = Pick<Table, 'get' | 'getMany' | 'put' | 'del' | 'batch' | 'iterator'>

/**
 * Size limit, in bytes, for each kind of record: about 20,000 thumbnails, 400 previews and 200,000
 * capture times. Beyond the limit, the oldest records are evicted.
 */
const BYTES_MAX = { thumbnail: 400_000_000, preview: 200_000_000, taken: 40_000_000 }
/**
 * Maximum fraction of the disk that the whole cache may use. On a small disk, the limits are scaled
 * down accordingly.
 */
const DISK_SHARE_MAX = 0.1
const ALL_BYTES_MAX = Object.values(BYTES_MAX).reduce((sum, bytes) => sum + bytes)
/**
 * Overhead, in bytes, of a record in addition to its value: its key and its entry in the eviction
 * queue.
 */
const RECORD_BYTES = 180
const FAILURES_MAX = 10_000

type Kind = keyof typeof BYTES_MAX

const keyOf = (kind: string, cid: string) => (kind === 'thumbnail' ? cid : `${cid}/${kind}`)
/**
 * Returns the key of an entry in the eviction queue for one kind of record. A record's position in
 * the queue is the total size of all records added before it.
 */
const placeKey = (kind: Kind, place: number) => `~${kind}/${place.toString(16).padStart(14, '0')}`
/** Returns the key under which the queue position for the next record is stored. */
const endKey = (kind: Kind) => `~${kind}`

/**
 * Removes the cached thumbnail, preview and capture time of a file. `cid` is the file's CID in text
 * form.
 */
export async function forgetPicture(table: ThumbnailTable, cid: string): Promise<void> {
  for (const kind of Object.keys(BYTES_MAX)) await table.del(keyOf(kind, cid))
}

export interface PictureCacheInit {
  table: ThumbnailTable
  /**
   * Checks whether the table's disk has enough free space. If not, nothing is added to the cache.
   */
  hasFreeSpace(): Promise<boolean>
  /**
   * Returns the total size of the table's disk.
   * @default unlimited
   */
  diskBytes?(): Promise<number>
  isPurged?: ((cid: string) => Promise<boolean>) | undefined
  /**
   * Size limit, in bytes, for each kind of record.
   * @default 400 MB of thumbnails, 200 MB of previews and 40 MB of capture times
   */
  bytesMax?: Record<Kind, number>
}

/**
 * A persistent, size-limited FIFO cache of thumbnails, previews and capture times. Decoding
 * failures are only cached in memory.
 */
export class PictureCache {
  readonly #init: PictureCacheInit
  readonly #adding = new SerialQueue()
  /**
   * For each kind of record, a lower bound on the queue position of the oldest one. Eviction starts
   * there, so that it doesn't rescan deleted keys.
   */
  readonly #firsts = { thumbnail: 0, preview: 0, taken: 0 }
  readonly #failures = new LRUCache<string, Uint8Array>({
    maxSize: FAILURES_MAX,
    sizeCalculation: () => 1,
    ttl: HOUR_MS,
  })

  constructor(init: PictureCacheInit) {
    this.#init = init
  }

  /**
   * Returns the cached record for a CID, or the placeholder of a recent failure. Returns undefined
   * if there is neither.
   */
  async get(kind: Kind, cid: string): Promise<Uint8Array | undefined> {
    return this.#failures.get(keyOf(kind, cid)) ?? (await this.#init.table.get(keyOf(kind, cid)))
  }

  /** Looks up several records as {@link get} does, and returns them in the order of `cids`. */
  async getMany(kind: Kind, cids: readonly string[]): Promise<(Uint8Array | undefined)[]> {
    const keys = cids.map((cid) => keyOf(kind, cid))
    const values = await this.#init.table.getMany(keys)
    return keys.map((key, index) => this.#failures.get(key) ?? values[index])
  }

  /**
   * Records a decoding failure, so that `get` returns `value` for the next hour. Failures are not
   * permanent, because a decoder can also fail when the machine is busy or low on memory.
   */
  recordFailure(kind: Kind, cid: string, value = new Uint8Array()): void {
    this.#failures.set(keyOf(kind, cid), value)
  }

  /** Checks whether `get` returns the placeholder of a recent failure. */
  hasFailed(kind: Kind, cid: string): boolean {
    return this.#failures.has(keyOf(kind, cid))
  }

  /**
   * Adds a record, evicting the oldest ones if necessary. It does nothing if the disk is low on
   * space.
   */
  async put(kind: Kind, cid: string, value: Uint8Array): Promise<void> {
    if (!(await this.#init.hasFreeSpace())) return
    await this.#adding.run(() => this.#add(kind, cid, value))
    // A purge that ran while the record was being generated could not remove it.
    if (await this.#init.isPurged?.(cid)) await forgetPicture(this.#init.table, cid)
  }

  /** Adds a record and evicts the ones that it displaces, in a single atomic batch. */
  async #add(kind: Kind, cid: string, value: Uint8Array): Promise<void> {
    const { table, bytesMax = BYTES_MAX } = this.#init
    const place = Number(Buffer.from((await table.get(endKey(kind))) ?? []).toString())
    const end = place + value.length + RECORD_BYTES
    const diskBytes = (await this.#init.diskBytes?.()) ?? Number.POSITIVE_INFINITY
    const share = Math.min(1, (DISK_SHARE_MAX * diskBytes) / ALL_BYTES_MAX)
    const first = Math.max(0, end - Math.floor(share * bytesMax[kind]))
    const operations: TableOp[] = []
    const displaced = { gte: placeKey(kind, this.#firsts[kind]), lt: placeKey(kind, first) }
    for await (const [key, oldCid] of table.iterator(displaced)) {
      const oldKey = keyOf(kind, Buffer.from(oldCid).toString())
      operations.push({ type: 'del', key }, { type: 'del', key: oldKey })
    }
    await table.batch([
      ...operations,
      { type: 'put', key: keyOf(kind, cid), value },
      { type: 'put', key: placeKey(kind, place), value: Buffer.from(cid) },
      { type: 'put', key: endKey(kind), value: Buffer.from(String(end)) },
    ])
    this.#firsts[kind] = Math.min(first, place)
  }
}
