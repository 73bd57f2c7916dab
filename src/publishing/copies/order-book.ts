/** Stores the orders that this node has issued or keeps a copy for, in `meta/`. */
import type { CID } from 'multiformats/cid'
import { SerialQueue, type Table } from '../../base/index.js'
import { digestOf, formatCid } from '../../content/index.js'
import type { PeerAddress } from '../../exchange/index.js'
import type { Log } from '../../observability/index.js'
import { type CopyOrder, decodeOrder, nameKey, nameOf, type PublicationName } from './codec.js'
import { knowsDecision } from './decisions.js'

/** A copy that another holder has checked. */
export interface SecondHandCopy {
  peerId: string
  /** The holder that has reported it. */
  witness: string
  /** When it was proven to the witness, in milliseconds since the epoch. */
  provenAtMs: number
}

/** An order, and what this node knows about its copies. */
export interface OrderRecord {
  order: CopyOrder
  /**
   * The other peers that have proven a copy, with the time of their last proof in milliseconds.
   * It is 0 for a peer that has only listed the order.
   */
  holders: Map<string, number>
  /** Since when there have been too few copies, in milliseconds since the epoch. */
  shortSinceMs: number | undefined
  /** Number of copies that were proven in the last survey. */
  provenCopies?: number | undefined
  /** For an order of this node, the other copies that holders reported in the last survey. */
  secondHand?: SecondHandCopy[] | undefined
  /** How many of the wanted copies have existed at some time. Only these get a grace period. */
  madeCopies?: number | undefined
  /** Set while this node's pin doesn't match an order of its own that it has learned back. */
  isRestoring?: true | undefined
}

interface OrderRow {
  order: string
  decidedAtMs?: number | undefined
  holders: [string, number][]
  shortSinceMs?: number | undefined
}

/** The newest known order of a name, whose content may be missing here. */
export interface NameRecord {
  order: CopyOrder
  /** Set if a person has asked this node to follow the name. */
  follow?:
    | { sizeBytesMax: number; maxEntries?: number; peers: PeerAddress[]; name: string }
    | undefined
  /** For a name of this node, the holders of the last version that had any. */
  friends?: string[] | undefined
  /** Whether the owner of this node has unpinned the name. Its order still prevents a rollback. */
  isUnpinned?: boolean | undefined
}

type OrderId = Pick<CopyOrder, 'cid' | 'publisher' | 'label'>

const NAME_ROW = 'name '

/**
 * The orders, all of which are also held in memory. There is one for each CID, publisher and label.
 * A name has one for each version that this node keeps, and also a {@link NameRecord}.
 */
export class OrderBook {
  readonly #table: Pick<Table, 'put' | 'del' | 'iterator'>
  /** The records by CID, and then by key. */
  readonly #records = new Map<string, Map<string, OrderRecord>>()
  readonly #names = new Map<string, NameRecord>()
  /** The names by the digest of their key, in hex. */
  readonly #namesByKey = new Map<string, PublicationName>()
  /** The records of named orders, by name. */
  readonly #versions = new Map<string, Set<OrderRecord>>()
  /** The records of orders and of names, by publisher. */
  readonly #published = new Map<string, Set<OrderRecord | NameRecord>>()
  readonly #writes = new SerialQueue()
  /** Called when a name has a newer order, or another version has been stored. */
  onName: (record: NameRecord) => void = () => {}

  /** @param table its `put` must be durable */
  constructor(table: Pick<Table, 'put' | 'del' | 'iterator'>) {
    this.#table = table
  }

  /** Reads all orders. A corrupt row is skipped, which ends only this node's part in its repairs. */
  async load(log: Log): Promise<void> {
    const misplaced: { key: string; order: CopyOrder }[] = []
    for await (const [key, value] of this.#table.iterator({})) {
      try {
        const { decidedAtMs, ...row } = JSON.parse(Buffer.from(value).toString()) as OrderRow
        const order = decodeOrder(Buffer.from(row.order, 'base64'))
        // In a row that 0.4.0 stored, this field may belong to an earlier order.
        if (decidedAtMs && knowsDecision(order, decidedAtMs)) order.decidedAtMs = decidedAtMs
        if (key.startsWith(NAME_ROW)) {
          const { follow, friends, isUnpinned } = row as Omit<NameRecord, 'order'>
          this.#indexName({ order, follow, friends, isUnpinned })
          continue
        }
        // A row that 0.4.0 stored has no label in its key.
        if (key !== keyOf(order)) misplaced.push({ key, order })
        if (order.sequence < (this.get(order)?.order.sequence ?? 0)) continue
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
    try {
      for (const { key, order } of misplaced) {
        await this.save(this.get(order)!)
        await this.#table.del(key)
      }
      for (const { order } of this.list()) if (order.label) await this.putName(order)
    } catch (err) {
      log.warn({ err }, 'could not update the orders of names')
    }
  }

  /** Returns the record for this CID, publisher and label, even if its order has expired. */
  get(id: OrderId): OrderRecord | undefined {
    return this.#records.get(formatCid(id.cid))?.get(keyOf(id))
  }

  /** Lists the records of one CID, or all of them. */
  list(cid?: CID): OrderRecord[] {
    const groups = cid ? [this.#records.get(formatCid(cid))] : [...this.#records.values()]
    return groups.flatMap((group) => [...(group?.values() ?? [])])
  }

  /** Lists the orders of one publisher, including the newest of each name. */
  ordersOf(publisher: string): CopyOrder[] {
    // A name may have moved to a version that this node doesn't have.
    const isListed = (record: OrderRecord | NameRecord) =>
      (this.get(record.order) ?? record) === record
    return [...(this.#published.get(publisher) ?? [])].filter(isListed).map(({ order }) => order)
  }

  /** Durably stores an order along with `state`, unless a newer one is known. Returns its record. */
  async put(order: CopyOrder, state?: Partial<OrderRecord>): Promise<OrderRecord> {
    const known = this.get(order)
    if (known !== undefined && known.order.sequence >= order.sequence) return known
    const record = known ?? { order, holders: new Map(), shortSinceMs: undefined }
    Object.assign(record, state, { order })
    this.#index(record)
    await Promise.all([order.label && this.#moveName(order), this.save(record)])
    if (order.label) this.onName(this.name(order)!)
    return record
  }

  /** Returns the record of a name, or undefined if this node has never kept it. */
  name(name: Pick<OrderId, 'publisher' | 'label'>): NameRecord | undefined {
    return this.#names.get(idOfName(name))
  }

  /** Returns the name whose key has this digest, if this node has a record of it. */
  nameAt(key: Uint8Array): PublicationName | undefined {
    return this.#namesByKey.get(Buffer.from(key).toString('hex'))
  }

  /** Lists the records of all names. */
  names(): NameRecord[] {
    return [...this.#names.values()]
  }

  /** Lists the records of the versions of a name, newest first. */
  versions(name: Pick<OrderId, 'publisher' | 'label'>): OrderRecord[] {
    const versions = [...(this.#versions.get(idOfName(name)) ?? [])]
    return versions.sort((a, b) => b.order.sequence - a.order.sequence)
  }

  /** Checks whether an order is a version of a name that has since moved to another CID. */
  isSuperseded(order: CopyOrder): boolean {
    const newest = this.name(order)?.order
    return (
      newest !== undefined && newest.sequence >= order.sequence && !newest.cid.equals(order.cid)
    )
  }

  /**
   * Durably stores the order of a name without a version, unless a newer one is known.
   *
   * @param init the state of the name if it is new
   */
  async putName(order: CopyOrder, init: Omit<NameRecord, 'order'> = {}): Promise<NameRecord> {
    if (await this.#moveName(order, init)) this.onName(this.name(order)!)
    return this.name(order)!
  }

  /** Like {@link putName}, for an order from a peer. A name that has been forgotten stays so. */
  async updateName(order: CopyOrder): Promise<void> {
    if (this.name(order) !== undefined) await this.putName(order)
  }

  /** Durably stores the current state of a name. */
  saveName(record: NameRecord): Promise<void> {
    return this.#writes.run(async () => {
      if (this.name(record.order) !== record) return
      const row = { ...record, ...columnsOf(record.order) }
      await this.#table.put(NAME_ROW + idOfName(record.order), Buffer.from(JSON.stringify(row)))
    })
  }

  /** Forgets a name that has no versions left. */
  deleteName({ order }: NameRecord): Promise<void> {
    removeFrom(this.#published, order.publisher, this.name(order))
    this.#names.delete(idOfName(order))
    this.#namesByKey.delete(hexKeyOf(order))
    return this.#writes.run(() => this.#table.del(NAME_ROW + idOfName(order)))
  }

  async #moveName(order: CopyOrder, init = {}): Promise<boolean> {
    const known = this.name(order)
    if (known !== undefined && known.order.sequence >= order.sequence) return false
    const record = Object.assign(known ?? { ...init }, { order })
    this.#indexName(record)
    await this.saveName(record)
    return true
  }

  /** Durably stores the current state of a record. */
  save(record: OrderRecord): Promise<void> {
    return this.#writes.run(async () => {
      const { order, holders } = record
      if (this.get(order) !== record) return
      const row: OrderRow = { ...record, ...columnsOf(order), holders: [...holders] }
      await this.#table.put(keyOf(order), Buffer.from(JSON.stringify(row)))
    })
  }

  /** Forgets an order. Its content stays pinned. */
  delete({ order }: OrderRecord): Promise<void> {
    this.#unindex(order)
    const group = this.#records.get(formatCid(order.cid))
    group?.delete(keyOf(order))
    if (group?.size === 0) this.#records.delete(formatCid(order.cid))
    return this.#writes.run(() => this.#table.del(keyOf(order)))
  }

  #index(record: OrderRecord): void {
    const { order } = record
    this.#unindex(order)
    const key = formatCid(order.cid)
    const group = this.#records.get(key) ?? new Map()
    this.#records.set(key, group.set(keyOf(order), record))
    addTo(this.#published, order.publisher, record)
    if (order.label) addTo(this.#versions, idOfName(order), record)
  }

  #indexName(record: NameRecord): void {
    this.#names.set(idOfName(record.order), record)
    this.#namesByKey.set(hexKeyOf(record.order), nameOf(record.order))
    addTo(this.#published, record.order.publisher, record)
  }

  #unindex(order: CopyOrder): void {
    removeFrom(this.#published, order.publisher, this.get(order))
    removeFrom(this.#versions, idOfName(order), this.get(order))
  }
}

function addTo<T>(index: Map<string, Set<T>>, key: string, value: T): void {
  index.set(key, (index.get(key) ?? new Set<T>()).add(value))
}

function removeFrom<T>(index: Map<string, Set<T>>, key: string, value: T | undefined): void {
  const values = index.get(key)
  if (value !== undefined) values?.delete(value)
  if (values?.size === 0) index.delete(key)
}

function hexKeyOf(order: CopyOrder): string {
  return Buffer.from(digestOf(nameKey(nameOf(order)))).toString('hex')
}

function columnsOf({ bytes, decidedAtMs }: CopyOrder): Pick<OrderRow, 'order' | 'decidedAtMs'> {
  return { order: Buffer.from(bytes).toString('base64'), decidedAtMs }
}

/** Returns the key that identifies an order and all of its renewals. */
export function keyOf({ cid, publisher, label }: OrderId): string {
  return `${formatCid(cid)} ${publisher}${label ? ` ${label}` : ''}`
}

/** Returns the key that identifies a name. */
export function idOfName({ publisher, label = '' }: Pick<OrderId, 'publisher' | 'label'>): string {
  return `${publisher} ${label}`
}
