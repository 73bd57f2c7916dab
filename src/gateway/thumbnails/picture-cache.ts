/** Everything that a node derives from pictures and videos, by their CID. The node can make all of it again. */

import { LRUCache } from 'lru-cache'
import { HOUR_MS, type Table } from '../../base/index.js'

export type ThumbnailTable = Pick<Table, 'get' | 'put' | 'del' | 'iterator'>

/** About 400 MB, 200 MB and 20 MB. Beyond this, the last ones by CID are removed; CIDs are random. */
const KEPT_MAX = { thumbnail: 20_000, preview: 400, taken: 200_000 }
/** The records of a kind are counted each time when this share of the maximum was added. */
const CHECK_SHARE = 1 / 20
const FAILURES_MAX = 10_000

type Kind = keyof typeof KEPT_MAX

const keyOf = (kind: string, cid: string) => (kind === 'thumbnail' ? cid : `${cid}/${kind}`)
const kindOf = (key: string) => key.split('/')[1] ?? 'thumbnail'

/** Removes the thumbnail, the preview and the capture time of a content. `cid` is in text form. */
export async function forgetPicture(table: ThumbnailTable, cid: string): Promise<void> {
  for (const kind of Object.keys(KEPT_MAX)) await table.del(keyOf(kind, cid))
}

export interface PictureCacheInit {
  table: ThumbnailTable
  /** Whether the disk of the table has room. If not, nothing is added. */
  hasRoom(): Promise<boolean>
  isPurged?: ((cid: string) => Promise<boolean>) | undefined
}

export class PictureCache {
  readonly #init: PictureCacheInit
  readonly #added = { thumbnail: 0, preview: 0, taken: 0 }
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

  /** `get` then returns no bytes, but only for an hour: a decoder also fails if the machine is busy or short of memory. */
  noteFailure(kind: Kind, cid: string): void {
    this.#failures.set(keyOf(kind, cid), new Uint8Array())
  }

  async put(kind: Kind, cid: string, value: Uint8Array): Promise<void> {
    if (!(await this.#init.hasRoom())) return
    await this.#init.table.put(keyOf(kind, cid), value)
    // A purge that came while the record was being made has not seen it.
    if (await this.#init.isPurged?.(cid)) await forgetPicture(this.#init.table, cid)
    // The first record causes a count too, because the number of older ones is unknown.
    if (this.#added[kind]++ % (KEPT_MAX[kind] * CHECK_SHARE) === 0) await this.#evict(kind)
  }

  async #evict(kind: Kind): Promise<void> {
    const { table } = this.#init
    let count = 0
    for await (const [key] of table.iterator({ values: false })) {
      if (kindOf(key) === kind && ++count > KEPT_MAX[kind]) await table.del(key)
    }
  }
}
