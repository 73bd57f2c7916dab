/** Stores the orders that this node has issued or keeps a copy for, in `meta/`. */
import type { CID } from 'multiformats/cid'
import { SerialQueue, type Table } from '../../base/index.js'
import { formatCid } from '../../content/index.js'
import type { Log } from '../../observability/index.js'
import { type CopyOrder, decodeOrder } from './codec.js'

/** An order, and what this node knows about its copies. */
export interface OrderRecord {
  order: CopyOrder
  /** The other peers that have proven a copy, with the time of their last proof in milliseconds. */
  holders: Map<string, number>
  /** Since when there have been too few copies, in milliseconds since the epoch. */
  shortSinceMs: number | undefined
  /** What the copy on this node counts towards its publisher's quota, in bytes. */
  chargedBytes: number
}

interface OrderRow {
  order: string
  holders: [string, number][]
  shortSinceMs?: number | undefined
  chargedBytes: number
}

/** The orders, all of which are also held in memory. There is one for each CID and publisher. */
export class OrderBook {
  readonly #table: Pick<Table, 'put' | 'del' | 'iterator'>
  /** The records by CID, and then by publisher. */
  readonly #records = new Map<string, Map<string, OrderRecord>>()
  readonly #writes = new SerialQueue()

  /** @param table its `put` must be durable */
  constructor(table: Pick<Table, 'put' | 'del' | 'iterator'>) {
    this.#table = table
  }

  /** Reads all orders. A corrupt row is skipped, which ends only this node's part in its repairs. */
  async load(log: Log): Promise<void> {
    for await (const [key, value] of this.#table.iterator({})) {
      try {
        const row = JSON.parse(Buffer.from(value).toString()) as OrderRow
        const order = decodeOrder(Buffer.from(row.order, 'base64'))
        this.#index({
          ...row,
          order,
          holders: new Map(row.holders),
          shortSinceMs: row.shortSinceMs,
        })
      } catch (err) {
        log.warn({ err, key }, 'skipped a corrupt order for copies')
      }
    }
  }

  /** Returns the record for this CID and publisher, even if its order has expired. */
  get({ cid, publisher }: Pick<CopyOrder, 'cid' | 'publisher'>): OrderRecord | undefined {
    return this.#records.get(formatCid(cid))?.get(publisher)
  }

  /** Lists the records of one CID, or all of them. */
  list(cid?: CID): OrderRecord[] {
    const groups = cid ? [this.#records.get(formatCid(cid))] : [...this.#records.values()]
    return groups.flatMap((group) => [...(group?.values() ?? [])])
  }

  /** Durably stores an order, unless a newer one is known. Returns its record. */
  async put(order: CopyOrder): Promise<OrderRecord> {
    const known = this.get(order)
    if (known !== undefined && known.order.sequence >= order.sequence) return known
    const record = known ?? { order, holders: new Map(), shortSinceMs: undefined, chargedBytes: 0 }
    record.order = order
    this.#index(record)
    await this.save(record)
    return record
  }

  /** Durably stores the current state of a record. */
  save(record: OrderRecord): Promise<void> {
    return this.#writes.run(async () => {
      const { order, holders } = record
      if (this.get(order) !== record) return
      const text = Buffer.from(order.bytes).toString('base64')
      const row: OrderRow = { ...record, order: text, holders: [...holders] }
      await this.#table.put(keyOf(order), Buffer.from(JSON.stringify(row)))
    })
  }

  /** Forgets an order. Its content stays pinned. */
  delete({ order }: OrderRecord): Promise<void> {
    const group = this.#records.get(formatCid(order.cid))
    group?.delete(order.publisher)
    if (group?.size === 0) this.#records.delete(formatCid(order.cid))
    return this.#writes.run(() => this.#table.del(keyOf(order)))
  }

  #index(record: OrderRecord): void {
    const key = formatCid(record.order.cid)
    const group = this.#records.get(key) ?? new Map()
    this.#records.set(key, group.set(record.order.publisher, record))
  }
}

/** Returns the key that identifies an order and all of its renewals. */
export function keyOf({ cid, publisher }: Pick<CopyOrder, 'cid' | 'publisher'>): string {
  return `${formatCid(cid)} ${publisher}`
}
