/**
 * Keeps the names that this node has published, follows, or stores copies of.
 *
 * The book has the newest known order of each name. However that order arrives, the same steps
 * follow: fetch its content, retire the other versions, and tell the peers that keep the name.
 * See docs/internals/network.md#names.
 */
import {
  type AbortOptions,
  type Clock,
  checkNameLabel,
  HOUR_MS,
  Limit,
  MINUTE_MS,
  PacedWorker,
  RunningOperations,
  SerialQueue,
  systemTime,
} from '../../base/index.js'
import { type Digest, digestKey, digestOf, formatCid } from '../../content/index.js'
import type { NameStatus } from '../../ingest/index.js'
import type { Call, CallClient, Discovery, Host } from '../../network/index.js'
import type { Log } from '../../observability/index.js'
import { type CopyOrder, nameKey, type PublicationName, signOrder } from './codec.js'
import { ORDER_MS } from './holder.js'
import { NameGossip } from './name-gossip.js'
import { type NameTerms, type NameWish, sequenceAfter, termsOfMove } from './name-plan.js'
import { endOfName, type NameResolver } from './name-resolver.js'
import { idOfName, type NameRecord, type OrderBook } from './order-book.js'

/** How long a publisher asks other peers for its newest order before it signs the next one. */
const ASK_FIRST_MS = 3_000
/** While the publisher is not connected, the pause between searches doubles within these bounds. */
const SEARCH_MIN_MS = 5_000
const SEARCH_MAX_MS = 10 * MINUTE_MS
const SEARCHES_AT_ONCE = 4
/** Maximum number of names that a newly connected peer other than their publisher is asked for. */
const GREETED_NAMES_MAX = 64
/** Bounds a contest between two running nodes that have the same key. */
const REASSERTIONS_MAX = 3

export interface NamesComponents {
  book: OrderBook
  /** Undefined if this node runs without a network. It can then only end and list names. */
  swarm:
    | {
        host: Pick<Host, 'isConnected' | 'onConnect' | 'onDisconnect'>
        discovery: Pick<Discovery, 'provideLater' | 'forget'>
        resolver: Pick<NameResolver, 'resolve'>
      }
    | undefined
  calls: Pick<CallClient, 'call'> | undefined
  sign(bytes: Uint8Array): Uint8Array | Promise<Uint8Array>
  peerId: string
  clock: Pick<Clock, 'now'>
  log: Log
}

/** The state of one name in this run of the node. Its times are monotonic. */
class NameProgress {
  /** Serialises the changes to the name's pins. */
  readonly queue = new SerialQueue()
  updateMs = 0
  isUpdating = false
  searchMs = 0
  searches = 0
  /** What a person has last asked for. Any order that turns up afterwards was signed before it. */
  intent: { terms: NameTerms; sequence: number; reassertions: number } | undefined
  /** The order that the other peers were last told about. */
  told: CopyOrder | undefined
}

/** Moves and ends this node's names, and keeps the names of others up to date. */
export class Names {
  readonly #components: NamesComponents
  readonly #gossip: NameGossip | undefined
  readonly #worker: PacedWorker
  readonly #running = new RunningOperations()
  readonly #searches = new Limit(SEARCHES_AT_ONCE)
  readonly #progress = new Map<string, NameProgress>()
  /** The digests of the announced keys. Undefined until the book has been loaded. */
  #keys: Set<string> | undefined

  constructor(components: NamesComponents) {
    const { book, calls, swarm, log } = components
    this.#components = components
    const isKept = (record: NameRecord) => !record.isUnpinned
    this.#gossip = calls && new NameGossip({ book, calls, isKept, onOffer: () => {} })
    this.#worker = new PacedWorker({ ...systemTime, log }, async () => this.#step(), {
      name: 'names',
      isBestEffort: true,
      follow: () => [
        swarm!.host.onConnect((peerId) => this.#background((it) => this.#greet(peerId, it))),
        swarm!.host.onDisconnect((peerId) => this.#onDisconnect(peerId)),
      ],
    })
    book.onName = (record) => this.#updateIn(record, 0)
  }

  /** Starts keeping the names up to date. The book must have been loaded. */
  start(): void {
    this.#keys = new Set(this.#kept().map(({ order }) => keyText(order)))
    if (this.#components.swarm !== undefined) this.#worker.start()
  }

  /** Cancels running searches and updates. */
  async stop(): Promise<void> {
    await this.#worker.stop()
    await this.#running.stop()
  }

  /** Checks whether a digest may be the key of a name that this node announces. */
  announces(digest: Digest): boolean {
    return this.#keys?.has(digestKey(digest)) ?? true
  }

  /** Responds to `resolve-name`. */
  async answer(call: Call): Promise<{ payload: Uint8Array }> {
    return { payload: await this.#gossip!.answer(call) }
  }

  /**
   * Moves one of this node's names, after asking other peers for its newest order.
   *
   * @param pin pins the content, which must be stored, for this many milliseconds or 0 for ever
   * @throws INVALID_ARGUMENT if the label is not valid
   */
  publish(
    wish: NameWish,
    pin: (ttlMs: number) => Promise<void>,
    options: AbortOptions = {},
  ): Promise<NameStatus> {
    const { book, peerId: publisher, clock } = this.#components
    checkNameLabel(wish.label)
    const name = { publisher, label: wish.label }
    const progress = this.#progressOf(name)
    return this.#running.run(options.signal, (signal) =>
      progress.queue.run(async () => {
        const found = await this.#resolve(name, { signal, timeoutMs: ASK_FIRST_MS })
        const own = book.name(name)?.order
        const previous = (found?.order?.sequence ?? 0) > (own?.sequence ?? 0) ? found!.order : own
        const nowMs = clock.now()
        const terms = termsOfMove(previous, wish, { nowMs, orderMs: ORDER_MS })
        await pin(terms.isTtl ? terms.expiresAtMs - nowMs : 0)
        const record = await this.#assert(terms, previous)
        await this.#announce(record)
        this.#background((signal) => this.#meet(record, found?.peerIds ?? [], signal))
        return { ...this.#statusOf(record), isUnchanged: terms.version === previous?.version }
      }),
    )
  }

  /**
   * Extends the order of one of this node's names. The sequence rises only by one, so that a node
   * that was restored from a backup can't overrule a later version by renewing an old one.
   */
  async renew(order: CopyOrder): Promise<void> {
    const { book, clock, sign } = this.#components
    await this.#progressOf(order).queue.run(async () => {
      if (book.name(order)?.order.sequence !== order.sequence) return
      const terms = { ...order, sequence: order.sequence + 1, expiresAtMs: clock.now() + ORDER_MS }
      const { intent } = this.#progressOf(order)
      if (intent !== undefined) intent.sequence = terms.sequence
      await book.put(await signOrder(terms, sign))
    })
  }

  /** Signs and stores what a person has asked for. */
  async #assert(terms: NameTerms, previous?: CopyOrder, reassertions = 0): Promise<NameRecord> {
    const { book, peerId: publisher, clock, sign } = this.#components
    const sequence = sequenceAfter(previous, clock.now())
    const order = await signOrder({ ...terms, publisher, sequence }, sign)
    this.#progressOf(order).intent = { terms, sequence, reassertions }
    await book.put(order)
    return book.name(order)!
  }

  #statusOf({ order }: NameRecord): NameStatus {
    const { publisher, label = '', version = 0, publishedAtMs = 0, copies } = order
    const endsAtMs = order.isTtl ? order.expiresAtMs : 0
    return { publisher, label, cid: formatCid(order.cid), version, publishedAtMs, copies, endsAtMs }
  }

  #step(): number | undefined {
    let dueMs = Infinity
    for (const record of this.#kept()) {
      const progress = this.#progressOf(record.order)
      if (!progress.isUpdating && progress.updateMs <= performance.now()) {
        Object.assign(progress, { updateMs: Infinity, isUpdating: true })
        this.#background(async (signal) => {
          await progress.queue
            .run(() => this.#update(record, signal))
            .catch((error) => {
              this.#updateIn(record, MINUTE_MS)
              throw error
            })
            .finally(() => {
              progress.isUpdating = false
            })
        })
      }
      if (progress.searchMs <= performance.now()) {
        progress.searchMs = Infinity
        this.#background((signal) => this.#searches.run(() => this.#search(record, signal)))
      }
      dueMs = Math.min(dueMs, progress.searchMs, progress.isUpdating ? Infinity : progress.updateMs)
    }
    return dueMs === Infinity ? undefined : Math.max(1, dueMs - performance.now())
  }

  async #update(record: NameRecord, signal: AbortSignal): Promise<void> {
    signal.throwIfAborted()
    const progress = this.#progressOf(record.order)
    const { intent } = progress
    if (intent !== undefined && record.order.sequence > intent.sequence) {
      progress.intent = undefined
      if (intent.reassertions < REASSERTIONS_MAX)
        await this.#assert(intent.terms, record.order, intent.reassertions + 1)
    }
    await this.#announce(record)
    const { order } = record
    if (progress.told === order) return
    progress.told = order
    this.#background((signal) => this.#exchange(record, this.#gossip!.peersOf(record), signal))
  }

  async #announce({ order }: NameRecord): Promise<void> {
    this.#keys?.add(keyText(order))
    await this.#components.swarm?.discovery.provideLater([nameKey(nameOf(order))])
  }

  /** Asks the publisher, the providers and the connected peers for a newer order. */
  async #search(record: NameRecord, signal: AbortSignal): Promise<void> {
    const { book, swarm, peerId, clock } = this.#components
    const progress = this.#progressOf(record.order)
    try {
      const found = (await this.#resolve(nameOf(record.order), { signal }))!
      await book.putName(found.order!)
      await this.#meet(record, found.peerIds, signal)
    } finally {
      const { order } = record
      const isInformed = order.publisher === peerId || swarm!.host.isConnected(order.publisher)
      const pauseMs = Math.min(SEARCH_MAX_MS, SEARCH_MIN_MS * 2 ** progress.searches++)
      const isUrgent = !isInformed && endOfName(order, clock.now()) === undefined
      progress.searchMs = performance.now() + (isUrgent ? pauseMs : HOUR_MS)
    }
  }

  async #resolve(name: PublicationName, options: AbortOptions & { timeoutMs?: number }) {
    const { book, swarm } = this.#components
    const record = book.name(name)
    const holders = [...(book.versions(name)[0]?.holders.keys() ?? [])]
    const others = [...holders, ...((record && this.#gossip?.peersOf(record)) ?? [])]
    const peers = [
      ...(record?.follow?.peers ?? []),
      ...others.map((peerId) => ({ peerId, addrs: [] })),
    ]
    return await swarm?.resolver.resolve(name, { ...options, peers, known: record?.order })
  }

  /** Starts passing updates between this node and those of the peers that it doesn't do so with yet. */
  async #meet(record: NameRecord, peerIds: string[], signal: AbortSignal): Promise<void> {
    const { host } = this.#components.swarm!
    const isNew = (peerId: string) =>
      host.isConnected(peerId) && !this.#gossip!.keeps(peerId, record)
    await this.#exchange(
      record,
      [...new Set([record.order.publisher, ...peerIds])].filter(isNew),
      signal,
    )
  }

  async #exchange(record: NameRecord, peerIds: string[], signal: AbortSignal): Promise<void> {
    await Promise.all(peerIds.map((peerId) => this.#gossip!.exchange(peerId, record, signal)))
  }

  /** Exchanges orders with a peer that has just connected. */
  async #greet(peerId: string, signal: AbortSignal): Promise<void> {
    const foreign = this.#kept().filter(({ order }) => order.publisher !== this.#components.peerId)
    const its = foreign.filter(({ order }) => order.publisher === peerId)
    const others = foreign.filter(({ order }) => order.publisher !== peerId)
    for (const record of [...its, ...others.slice(0, GREETED_NAMES_MAX)])
      if (!(await this.#gossip!.exchange(peerId, record, signal))) return
  }

  #onDisconnect(peerId: string): void {
    this.#gossip!.forget(peerId)
    for (const { order } of this.#kept()) {
      const progress = this.#progressOf(order)
      if (order.publisher !== peerId || progress.searchMs === Infinity) continue
      progress.searches = 0
      progress.searchMs = Math.min(progress.searchMs, performance.now() + SEARCH_MIN_MS)
      this.#worker.wakeWithin(SEARCH_MIN_MS)
    }
  }

  /** Makes the next update of a name due within `inMs`. It never postpones one. */
  #updateIn({ order }: NameRecord, inMs: number): void {
    const progress = this.#progressOf(order)
    progress.updateMs = Math.min(progress.updateMs, performance.now() + inMs)
    this.#worker.wakeWithin(0)
  }

  #background(work: (signal: AbortSignal) => Promise<void>): void {
    if (this.#components.swarm === undefined) return
    void this.#running
      .run(undefined, work)
      .catch((err) => {
        if (!this.#running.signal.aborted)
          this.#components.log.warn({ err }, 'could not update a name')
      })
      .then(() => this.#worker.wakeWithin(0))
  }

  #kept(): NameRecord[] {
    return this.#components.book.names().filter(({ isUnpinned }) => !isUnpinned)
  }

  #progressOf(name: Pick<CopyOrder, 'publisher' | 'label'>): NameProgress {
    const progress = this.#progress.get(idOfName(name)) ?? new NameProgress()
    this.#progress.set(idOfName(name), progress)
    return progress
  }
}

function nameOf({ publisher, label = '' }: CopyOrder): PublicationName {
  return { publisher, label }
}

function keyText(order: CopyOrder): string {
  return digestKey(digestOf(nameKey(nameOf(order))))
}
