/** Everything that a node derives from pictures and videos, by their CID. The node can make all of it again. */

import { LRUCache } from 'lru-cache'
import { HOUR_MS, SerialQueue, type Table, type TableOp } from '../../base/index.js'

export type ThumbnailTable = Pick<Table, 'get' | 'getMany' | 'put' | 'del' | 'batch' | 'iterator'>

/** About 20,000 thumbnails, 400 previews and 200,000 times. Beyond this, those that were made first are removed. */
const BYTES_MAX = { thumbnail: 400_000_000, preview: 200_000_000, taken: 40_000_000 }
/** On a small disk, the limits shrink, so that all kinds together take this share of it. */
const DISK_SHARE_MAX = 0.1
const ALL_BYTES_MAX = Object.values(BYTES_MAX).reduce((sum, bytes) => sum + bytes)
/** What a record takes beside its value: its key, and its place in the queue. */
const RECORD_BYTES = 180
const FAILURES_MAX = 10_000

type Kind = keyof typeof BYTES_MAX

const keyOf = (kind: string, cid: string) => (kind === 'thumbnail' ? cid : `${cid}/${kind}`)
/** Each kind has a queue. The place of a record in it is the sum of the bytes of all records that were made before. */
const placeKey = (kind: Kind, place: number) => `~${kind}/${place.toString(16).padStart(14, '0')}`
/** Has the place of the next record. */
const endKey = (kind: Kind) => `~${kind}`

/** Removes the thumbnail, the preview and the capture time of a content. `cid` is in text form. */
export async function forgetPicture(table: ThumbnailTable, cid: string): Promise<void> {
  for (const kind of Object.keys(BYTES_MAX)) await table.del(keyOf(kind, cid))
}

export interface PictureCacheInit {
  table: ThumbnailTable
  /** Whether the disk of the table has room. If not, nothing is added. */
  hasRoom(): Promise<boolean>
  /** The size of that disk. @default unlimited */
  diskBytes?(): Promise<number>
  isPurged?: ((cid: string) => Promise<boolean>) | undefined
  /** By kind. @default 400 MB of thumbnails, 200 MB of previews and 40 MB of times */
  bytesMax?: Record<Kind, number>
}

export class PictureCache {
  readonly #init: PictureCacheInit
  readonly #adding = new SerialQueue()
  /** No record has a lower place. Saves skipping the deleted keys again. */
  readonly #firsts = { thumbnail: 0, preview: 0, taken: 0 }
  readonly #failures = new LRUCache<string, Uint8Array>({
    maxSize: FAILURES_MAX,
    sizeCalculation: () => 1,
    ttl: HOUR_MS,
  })

  constructor(init: PictureCacheInit) {
    this.#init = init
  }

  async get(kind: Kind, cid: string): Promise<Uint8Array | undefined> {
    return this.#failures.get(keyOf(kind, cid)) ?? (await this.#init.table.get(keyOf(kind, cid)))
  }

  /** Like {@link get}, in the order of `cids`. */
  async getMany(kind: Kind, cids: readonly string[]): Promise<(Uint8Array | undefined)[]> {
    const keys = cids.map((cid) => keyOf(kind, cid))
    const values = await this.#init.table.getMany(keys)
    return keys.map((key, index) => this.#failures.get(key) ?? values[index])
  }

  /** `get` then returns the value, but only for an hour: a decoder also fails if the machine is busy or short of memory. */
  noteFailure(kind: Kind, cid: string, value = new Uint8Array()): void {
    this.#failures.set(keyOf(kind, cid), value)
  }

  async put(kind: Kind, cid: string, value: Uint8Array): Promise<void> {
    if (!(await this.#init.hasRoom())) return
    await this.#adding.run(() => this.#add(kind, cid, value))
    // A purge that came while the record was being made has not seen it.
    if (await this.#init.isPurged?.(cid)) await forgetPicture(this.#init.table, cid)
  }

  /** Adds the record and removes those that it displaces, all or none. */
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
