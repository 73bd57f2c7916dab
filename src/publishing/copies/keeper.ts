/**
 * Keeps the wanted number of copies of publications on independent peers, without a cluster.
 *
 * A publisher signs an order with the CID, the number of copies and an expiry, and renews it while
 * the content is pinned. The publisher and every holder regularly survey the copies with storage
 * proofs, and replace lost ones as `planCopies` decides. Orders travel with these checks, so a renewal
 * or a withdrawal reaches every holder that is online at the same time as one that knows it.
 *
 * Traffic is bounded: a node runs one repair at a time, and backs off while transfers fail. Nothing
 * here deletes a copy. See docs/internals/network.md#copies-on-independent-peers.
 */
import { LRUCache } from 'lru-cache'
import type { CID } from 'multiformats/cid'
import {
  type AbortOptions,
  type Clock,
  DAY_MS,
  type DpsError,
  MINUTE_MS,
  PacedWorker,
  type Part,
  RunningOperations,
  systemTime,
  type Table,
  toDpsError,
} from '../../base/index.js'
import { formatCid } from '../../content/index.js'
import type { ChunkClient } from '../../exchange/index.js'
import type { Fact } from '../../health/index.js'
import type { CopyResult, HolderOfRoot } from '../../ingest/index.js'
import { type Call, CallClient, CallServer, type Host } from '../../network/index.js'
import type { Log } from '../../observability/index.js'
import {
  type CopyOrder,
  decodeCheck,
  decodeOrder,
  encodeAnswer,
  type OrderTerms,
  RESOLVE_NAME,
  signOrder,
} from './codec.js'
import { CopyHolder, type CopyHolderComponents, type KeepCopy, ORDER_MS } from './holder.js'
import { Names, type NamesComponents } from './names.js'
import { OrderBook, type OrderRecord } from './order-book.js'
import { type CopyFacts, type PeerFinding, planCopies, provenCopies } from './plan.js'
import { COPIES_PROTOCOL, CopySurvey, METHOD, type SurveyComponents } from './survey.js'

/** Age at which the publisher renews an order. */
const RENEW_MS = DAY_MS
/** A holder that has not proven its copy for this long is no longer asked. */
const FORGET_HOLDER_MS = ORDER_MS
/** Lets the node connect to its peers before the first survey. */
const START_MS = MINUTE_MS
/** A transfer may take this long, plus its time at the lowest expected speed, and at most a day. */
const TRANSFER_MS = 10 * MINUTE_MS
const TRANSFER_BYTES_PER_MS = 20
const TICKET_HOLDERS_MAX = 3
const FAILED_PEERS_MAX = 1_000
/** Each check may read several chunks. */
const IN_FLIGHT_PER_PEER_MAX = 4

export interface CopyKeeperComponents extends Omit<CopyHolderComponents, 'book' | 'clock'> {
  /** The table of orders. Its `put` must be durable. */
  table: Pick<Table, 'put' | 'del' | 'iterator'>
  /** Undefined if this node runs without a network. It can then only withdraw orders. */
  swarm:
    | (Pick<SurveyComponents, 'discovery' | 'reputation'> &
        NamesComponents['swarm'] & { host: Host; client: ChunkClient })
    | undefined
  /** Signs with this node's key. */
  sign(bytes: Uint8Array): Uint8Array | Promise<Uint8Array>
  clock: Pick<Clock, 'now'>
  log: Log
}

/** What a person has asked for with `publish --replicate`. */
export interface CopyWish extends Pick<OrderTerms, 'cid' | 'copies' | 'sizeBytes'> {
  /** Lifetime of the copies in milliseconds, or 0 to keep them. */
  ttlMs: number
  /** If set, the copies are made for the order that `Names.publish` has signed. */
  label?: string | undefined
}

/** The state of one order in this run of the node. */
interface Progress {
  /** Monotonic time of the next survey. */
  dueMs: number
  /** Monotonic time before which no transfer is tried again, and the number of failed repairs. */
  retryMs: number
  failures: number
  /** Number of proven copies, if there are too few although a repair was due. */
  shortAt?: number | undefined
}

/** Issues and withdraws orders, repairs their copies, and serves the checks of other peers. */
export class CopyKeeper implements Part {
  readonly serviceId = 'copy-keeper'
  readonly names: Names
  readonly #components: CopyKeeperComponents
  readonly #graceMs: number
  readonly #log: Log
  readonly #book: OrderBook
  readonly #holder: CopyHolder
  readonly #calls: CallClient | undefined
  readonly #server: CallServer | undefined
  readonly #worker: PacedWorker
  readonly #progress = new WeakMap<OrderRecord, Progress>()
  readonly #running = new RunningOperations()
  /** The orders for which this node is sending copies. */
  readonly #copying = new Set<OrderRecord>()
  /** The orders whose repair is due, and waits for the running one. */
  readonly #waiting = new Set<OrderRecord>()
  /** How often each peer was asked for a copy in vain. Such a peer can't stay ahead of the others. */
  readonly #failures = new LRUCache<string, number>({ max: FAILED_PEERS_MAX })

  /** @param init.graceMs how long there may be too few copies before they are replaced */
  constructor(components: CopyKeeperComponents, { graceMs }: { graceMs: number }) {
    this.#components = components
    this.#graceMs = graceMs
    const log = components.log.child({ component: 'files', service_id: this.serviceId })
    this.#log = log
    this.#book = new OrderBook(components.table)
    this.#holder = new CopyHolder({ ...components, book: this.#book })
    const streams = components.swarm?.host
    const init = {
      protocol: COPIES_PROTOCOL,
      maxBodyBytes: 0,
      maxInFlightPerPeer: IN_FLIGHT_PER_PEER_MAX,
    }
    const handlers = {
      [METHOD.checkCopy]: (call: Call) => this.#answer(call),
      [RESOLVE_NAME]: (call: Call) => this.names.answer(call),
    }
    this.#calls = streams && new CallClient({ streams, log }, init)
    this.names = new Names({ ...components, book: this.#book, calls: this.#calls, log })
    this.#server = streams && new CallServer({ streams, log }, { ...init, handlers })
    this.#worker = new PacedWorker({ ...systemTime, log }, (signal) => this.#step(signal), {
      name: this.serviceId,
      delayMs: Math.min(START_MS, graceMs / 2),
      retryMinMs: graceMs / 2,
      isBestEffort: true,
    })
  }

  /** Loads the orders and, if there is a network, starts serving checks and making repairs. */
  async start(): Promise<void> {
    await this.#book.load(this.#log)
    await this.#holder.start().catch((err) => this.#log.warn({ err }, 'could not update the pins'))
    await this.#calls?.start()
    await this.#server?.start()
    this.names.start()
    if (this.#calls !== undefined) this.#worker.start()
  }

  /** Cancels running repairs, and stops serving checks. */
  async stop(): Promise<void> {
    await this.names.stop()
    await this.#worker.stop()
    await this.#running.stop()
    await this.#server?.stop()
    await this.#calls?.stop()
  }

  /**
   * Orders copies of content that this node has published, replacing its earlier order, and makes the
   * missing ones now.
   *
   * @returns the holders, and if there are too few, the reason for each other peer
   */
  issue({ ttlMs, label, ...wish }: CopyWish, options: AbortOptions = {}): Promise<CopyResult[]> {
    return this.#running.run(options.signal, async (signal) => {
      const expiresAtMs = this.#components.clock.now() + (ttlMs || ORDER_MS)
      const record = label
        ? this.#book.get({ ...wish, label, publisher: this.#components.peerId })
        : await this.#sign({ ...wish, expiresAtMs, isTtl: ttlMs > 0 })
      if (record === undefined || this.#calls === undefined) return []
      this.#schedule(record, this.#graceMs / 2)
      const survey = await this.#survey(record, signal)
      const { missing, targets } = planCopies(this.#factsOf(record, survey, Infinity))
      const failed = await this.#copy(record, survey, { missing, targets, signal })
      const isShort = this.#progressOf(record).shortAt !== undefined
      return survey.peers.flatMap(({ peerId, state, error = failed.get(peerId) }): CopyResult[] => {
        const copy = this.#copyOn(peerId, record.holders.get(peerId))
        if (state === 'holds') return [copy]
        return isShort && error ? [{ ...copy, error: error.message, code: error.code }] : []
      })
    })
  }

  /** Ends the repairs of a CID that this node has published. Returns false if there were none. */
  async withdraw(cid: CID): Promise<boolean> {
    const record = this.#book.get({ cid, publisher: this.#components.peerId })
    if (record === undefined || record.order.copies === 0) return false
    const { isTtl, expiresAtMs } = record.order
    const nowMs = this.#components.clock.now()
    // Without a --ttl, the holders keep their copies even after the order has expired.
    if (isTtl && expiresAtMs <= nowMs) return false
    const ending = {
      copies: 0,
      isEnded: true,
      expiresAtMs: Math.max(expiresAtMs, nowMs + ORDER_MS),
    }
    await this.#sign({ ...record.order, ...ending })
    this.#progressOf(record).shortAt = undefined
    this.#schedule(record, 0)
    return true
  }

  /** Returns the wanted number of copies of a CID, and the other peers that have proven theirs. */
  describe(cid: CID): { copiesWanted: number; holders: CopyResult[] } {
    const orders = this.#book.list(cid).filter(({ order }) => this.#holder.isActive(order))
    const newestLast = orders.flatMap(({ holders }) => [...holders]).sort((a, b) => a[1] - b[1])
    return {
      copiesWanted: Math.max(0, ...orders.map(({ order }) => order.copies)),
      holders: [...new Map(newestLast)].map(([peerId, atMs]) => this.#copyOn(peerId, atMs)),
    }
  }

  /** Returns a few holders of a CID whose addresses are known, the connected ones first. */
  reachableHolders(cid: CID): HolderOfRoot[] {
    const host = this.#components.swarm?.host
    const { holders } = this.describe(cid)
    if (host === undefined || holders.length === 0) return []
    const [peers, known] = [host.peers(), host.known()]
    return holders
      .sort((a, b) => Number(b.where !== '') - Number(a.where !== ''))
      .map(({ peerId }) => {
        const isIt = (peer: { peerId: string }) => peer.peerId === peerId
        const peer = peers.find(isIt)
        // The remote port of an inbound connection is not one that the peer listens on.
        const dialled =
          peer?.direction === 'outbound' ? [peer.addr.replace(`/p2p/${peerId}`, '')] : []
        const others = [...host.addrsFor(peerId, host.peerId), ...(known.find(isIt)?.addrs ?? [])]
        return { cid: formatCid(cid), peerId, addrs: [...new Set([...dialled, ...others])] }
      })
      .filter(({ addrs }) => addrs.length > 0)
      .slice(0, TICKET_HOLDERS_MAX)
  }

  /**
   * Stores a copy at another peer's request. See `CopyHolder.store` for the errors.
   *
   * @param request.order the encoded `SignedOrder`, if the request has one
   */
  async store<T>(
    {
      order: bytes,
      ...request
    }: { cid: CID; by: string; order: Uint8Array | undefined; signal: AbortSignal },
    keep: KeepCopy<T>,
  ): Promise<T> {
    const order = bytes && decodeOrder(bytes)
    const kept = await this.#holder.store({ ...request, order }, keep, (order, signal) =>
      this.#newSurvey(order, [request.by], signal),
    )
    const record = order && this.#book.get(order)
    // Learn about the other holders soon, while the requester is still there.
    if (record !== undefined) this.#schedule(record, Math.min(START_MS, this.#graceMs / 2))
    return kept
  }

  /** Reports this node's own publications that have too few copies. */
  facts(): Fact[] {
    const short = this.#book.list().flatMap((record) => {
      const { cid, copies, publisher } = record.order
      const { shortAt } = this.#progressOf(record)
      const isOwn = publisher === this.#components.peerId && this.#holder.isActive(record.order)
      return isOwn && shortAt !== undefined && !this.#book.isSuperseded(record.order)
        ? [{ cid: formatCid(cid), copies, shortAt }]
        : []
    })
    const [worst] = short.sort((a, b) => a.shortAt - b.shortAt)
    if (worst === undefined) return []
    const { cid, copies: wanted, shortAt: confirmed } = worst
    return [{ code: 'published-copies-missing', count: short.length, cid, wanted, confirmed }]
  }

  async #answer({ payload, signal }: Call): Promise<{ payload: Uint8Array }> {
    const { order, challenge } = decodeCheck(payload)
    return { payload: encodeAnswer(await this.#holder.answer(order, challenge, { signal })) }
  }

  /** Signs and stores a new order of this node. */
  async #sign(wanted: Omit<OrderTerms, 'publisher' | 'sequence'>): Promise<OrderRecord> {
    const { peerId: publisher, clock, sign } = this.#components
    const { cid, copies, sizeBytes, expiresAtMs, isTtl, isEnded = false } = wanted
    // The time keeps the sequence rising even if the data directory was restored from a backup.
    const sequence = Math.max(
      clock.now(),
      (this.#book.get({ cid, publisher })?.order.sequence ?? 0) + 1,
    )
    const terms = { cid, publisher, sequence, copies, sizeBytes, expiresAtMs, isTtl, isEnded }
    return await this.#book.put(await signOrder(terms, sign))
  }

  async #step(signal: AbortSignal): Promise<number | undefined> {
    for (const record of this.#book.list()) {
      const progress = this.#progressOf(record)
      if (progress.dueMs > performance.now()) continue
      progress.dueMs = performance.now() + this.#graceMs / 2
      await this.#maintain(record, signal).catch((err) => {
        signal.throwIfAborted()
        this.#log.warn({ err, cid: formatCid(record.order.cid) }, 'could not check the copies')
      })
    }
    const [next] = this.#waiting
    if (next !== undefined && this.#copying.size === 0) {
      this.#waiting.delete(next)
      this.#progressOf(next).dueMs = 0
      return 0
    }
    const soonest = (ms: number, record: OrderRecord) =>
      Math.min(ms, this.#progressOf(record).dueMs)
    const dueMs = this.#book.list().reduce(soonest, Infinity)
    return dueMs === Infinity ? undefined : Math.max(0, dueMs - performance.now())
  }

  async #maintain(record: OrderRecord, signal: AbortSignal): Promise<void> {
    const { references, clock, isAllowed, peerId } = this.#components
    const { cid, publisher, copies, isTtl } = record.order
    const isOwn = publisher === peerId
    const isPinned = (await references.pinOf(cid)) !== undefined
    const progress = this.#progressOf(record)
    if ((await this.#holder.recordOf(record.order)) === undefined) return
    if (this.#book.isSuperseded(record.order)) return
    if (isOwn && copies === 0) return await this.#spreadWithdrawal(record, signal)
    if (!isPinned) progress.shortAt = undefined
    const mayRenew = isOwn && !isTtl
    const takesPart = isOwn || isAllowed(publisher)
    if (!isPinned || !takesPart || this.#copying.has(record)) return
    if (!mayRenew && !this.#holder.isActive(record.order)) return
    const survey = await this.#survey(record, signal)
    // A node that was restored from a backup must first have a chance to learn of its own withdrawal.
    const isInformed =
      record.holders.size === 0 || survey.peers.some(({ state }) => state === 'holds')
    const { order } = record
    const leftMs = order.expiresAtMs - clock.now()
    const isRenewalDue = leftMs < ORDER_MS - RENEW_MS || leftMs > ORDER_MS + RENEW_MS
    if (isOwn && order.copies > 0 && !order.isTtl && isRenewalDue && isInformed) {
      if (order.label) await this.names.renew(order)
      else await this.#sign({ ...order, expiresAtMs: clock.now() + ORDER_MS })
      return this.#schedule(record, 0)
    }
    if (record.shortSinceMs === undefined || !this.#holder.isActive(order)) return
    const facts = this.#factsOf(record, survey, clock.now() - record.shortSinceMs)
    const { missing, targets } = planCopies(facts)
    if (targets.length === 0 || performance.now() < progress.retryMs) {
      if (missing > 0 && facts.shortForMs >= this.#graceMs) progress.shortAt = provenCopies(facts)
    } else if (this.#copying.size > 0) this.#waiting.add(record)
    else {
      const repair = (signal: AbortSignal) =>
        this.#copy(record, survey, { missing, targets, signal })
      this.#running.run(signal, repair).catch(() => {})
    }
  }

  /** Shows a withdrawal to each holder until it has seen it. */
  async #spreadWithdrawal(record: OrderRecord, signal: AbortSignal): Promise<void> {
    if (record.holders.size === 0) return
    const survey = this.#newSurvey(record.order, record.holders.keys(), signal)
    for (const peerId of await survey.showOrder([...record.holders.keys()]))
      record.holders.delete(peerId)
    await this.#book.save(record)
  }

  #newSurvey(order: CopyOrder, knownHolders: Iterable<string>, signal: AbortSignal): CopySurvey {
    const { store, swarm } = this.#components
    return new CopySurvey({ ...swarm!, store, calls: this.#calls! }, order, {
      knownHolders,
      signal,
    })
  }

  /** Checks the known holders, searches for more if they are too few, and records the result. */
  async #survey(record: OrderRecord, signal: AbortSignal): Promise<CopySurvey> {
    const survey = this.#newSurvey(record.order, record.holders.keys(), signal)
    await survey.checkKnown()
    if (provenCopies(this.#factsOf(record, survey, 0)) < survey.order.copies) await survey.search()
    await this.#holder.adopt(survey.order)
    await this.#note(record, survey)
    return survey
  }

  async #note(record: OrderRecord, survey: CopySurvey): Promise<void> {
    const nowMs = this.#components.clock.now()
    const { holders } = record
    for (const { peerId, state } of survey.peers) {
      if (state === 'holds') holders.set(peerId, nowMs)
      else if (state === 'accepts') holders.delete(peerId)
    }
    for (const [peerId, atMs] of holders)
      if (nowMs - atMs > FORGET_HOLDER_MS) holders.delete(peerId)
    const proven = provenCopies(this.#factsOf(record, survey, 0))
    const isShort = proven < record.order.copies
    // The minimum handles a clock that was turned back.
    record.shortSinceMs = isShort ? Math.min(nowMs, record.shortSinceMs ?? nowMs) : undefined
    if (!isShort) Object.assign(this.#progressOf(record), { shortAt: undefined, failures: 0 })
    await this.#book.save(record)
  }

  /**
   * Asks the targets in turn to store a copy, until `missing` of them have proven one.
   *
   * @returns the error of each target that failed
   */
  async #copy(
    record: OrderRecord,
    survey: CopySurvey,
    { missing, targets, signal }: { missing: number; targets: string[]; signal: AbortSignal },
  ) {
    const { host, client } = this.#components.swarm!
    const { cid, sizeBytes, bytes: order } = record.order
    const from = { peerId: host.peerId, addrs: host.addrs() }
    const timeoutMs = Math.ceil(Math.min(DAY_MS, TRANSFER_MS + sizeBytes / TRANSFER_BYTES_PER_MS))
    const failed = new Map<string, DpsError>()
    const left = [...targets]
    const makeOne = async () => {
      for (let peerId = left.shift(); peerId !== undefined; peerId = left.shift()) {
        try {
          await client.replicate(peerId, cid, from, { order, signal, timeoutMs })
          const { state } = await survey.check(peerId, { hasCopied: true })
          if (state === 'holds')
            return this.#log.info({ cid: formatCid(cid), peer: peerId }, 'a peer has stored a copy')
        } catch (error) {
          signal.throwIfAborted()
          failed.set(peerId, toDpsError(error))
        }
        this.#failures.set(peerId, (this.#failures.get(peerId) ?? 0) + 1)
      }
    }
    this.#copying.add(record)
    try {
      await Promise.all(Array.from({ length: missing }, makeOne))
      await this.#note(record, survey)
    } finally {
      this.#copying.delete(record)
      this.#worker.wake()
    }
    if (record.shortSinceMs !== undefined) {
      const progress = this.#progressOf(record)
      progress.shortAt = provenCopies(this.#factsOf(record, survey, 0))
      const isWasted = ({ peerId, state }: PeerFinding) =>
        targets.includes(peerId) && state !== 'holds' && state !== 'legacy'
      if (survey.peers.some(isWasted)) {
        const pauseMs = Math.min(DAY_MS, this.#graceMs * 2 ** progress.failures++)
        progress.retryMs = performance.now() + pauseMs
      }
    }
    return failed
  }

  #factsOf({ order }: OrderRecord, survey: CopySurvey, shortForMs: number): CopyFacts {
    const peers = survey.peers.map((peer) => {
      return { ...peer, failures: this.#failures.peek(peer.peerId) ?? 0 }
    })
    return { ...order, self: this.#components.peerId, peers, shortForMs, graceMs: this.#graceMs }
  }

  #copyOn(peerId: string, confirmedAtMs: number | undefined): CopyResult {
    const connected = this.#components.swarm?.host.peers().find((peer) => peer.peerId === peerId)
    return {
      peerId,
      where: connected?.addr ?? '',
      error: '',
      ...(confirmedAtMs && { confirmedAtMs }),
    }
  }

  /** Makes the next survey due within `inMs`. It never postpones one. */
  #schedule(record: OrderRecord, inMs: number): void {
    const { dueMs = Infinity } = this.#progress.get(record) ?? {}
    this.#progressOf(record).dueMs = Math.min(dueMs, performance.now() + inMs)
    this.#worker.wakeWithin(inMs)
  }

  #progressOf(record: OrderRecord): Progress {
    const progress = this.#progress.get(record) ?? { dueMs: 0, retryMs: 0, failures: 0 }
    this.#progress.set(record, progress)
    return progress
  }
}
