/**
 * Keeps the wanted number of copies of publications on independent peers, without a cluster.
 *
 * A publisher signs an order with the CID, the number of copies and an expiry, and renews it while
 * the content is pinned. The publisher and every holder regularly survey the copies with storage
 * proofs, and replace lost ones as `planCopies` decides. Orders travel with these checks, so a renewal
 * or a withdrawal reaches every holder that is online at the same time as one that knows it.
 *
 * Copies are offered only to the peers that the publisher has chosen (`chosen-peers.ts`). A copy that
 * has never been made is made as soon as a willing one connects. The publisher also counts the copies
 * that it can't reach, if a friend has checked them (`second-hand.ts`).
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
  raceSignal,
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
import type { PinInfo, PinStatus } from '../../read/index.js'
import type { Pin } from '../../store/index.js'
import type { PinIntegrity } from '../pin-integrity.js'
import { Arrivals } from './arrivals.js'
import { ChosenPeers, type ChosenPeersComponents } from './chosen-peers.js'
import {
  type CopyOrder,
  decodeCheck,
  decodeOrder,
  encodeAnswer,
  LIST_ORDERS,
  type OrderTerms,
  RESOLVE_NAME,
} from './codec.js'
import { CopyHolder, type CopyHolderComponents, type KeepCopy, ORDER_MS } from './holder.js'
import { KeptNames, type KeptNamesComponents } from './names.js'
import { OrderBook, type OrderRecord, type SecondHandCopy } from './order-book.js'
import { OwnOrders } from './own-orders.js'
import { statusOf } from './pin-status.js'
import { type CopyFacts, planCopies, provenCopies } from './plan.js'
import { OrderRecovery, type OrderRecoveryComponents } from './recovery.js'
import { SECOND_HAND_GRACES, secondHandCopies } from './second-hand.js'
import { SilentPeers } from './silent-peers.js'
import {
  COPIES_PROTOCOL,
  CopySurvey,
  METHOD,
  type SurveyComponents,
  type SurveyedPeer,
} from './survey.js'
import { holdersForTicket } from './ticket-holders.js'
import { type WithdrawalReport, watchWithdrawal } from './withdrawal-report.js'

/** A holder that has not proven its copy for this long is no longer asked. */
const FORGET_HOLDER_MS = ORDER_MS
/** Lets the node connect to its peers before the first survey. */
const START_MS = MINUTE_MS
/** A transfer may take this long, plus its time at the lowest expected speed, and at most a day. */
const TRANSFER_MS = 10 * MINUTE_MS
const TRANSFER_BYTES_PER_MS = 20
/** While first copies are missing, the connected peers are asked again after pauses within these bounds. */
const FIRST_RETRY_MIN_MS = 10_000
const FIRST_RETRY_MAX_MS = 10 * MINUTE_MS
/** A silent peer delays every lookup in the DHT, so surveys make none for this long after a timeout. */
const SLOW_DHT_PAUSE_MS = MINUTE_MS
const FAILED_PEERS_MAX = 1_000
/** Each check may read several chunks. */
const IN_FLIGHT_PER_PEER_MAX = 4
const COPY_PROBLEMS = [
  'published-copies-missing',
  'published-copies-pending',
  'published-copies-unverified',
  'published-copies-second-hand',
] as const

export interface CopyKeeperComponents
  extends Omit<CopyHolderComponents, 'book' | 'clock' | 'integrity'>,
    Pick<OrderRecoveryComponents, 'keepFrom'>,
    Pick<ChosenPeersComponents, 'friends'>,
    Pick<KeptNamesComponents, 'pinAdd'> {
  integrity: Pick<PinIntegrity, 'isIntact' | 'isIncomplete' | 'doubt' | 'heal' | 'onChange'>
  /** The table of orders. Its `put` must be durable. */
  table: Pick<Table, 'put' | 'del' | 'iterator'>
  /** Undefined if this node runs without a network. It can then only withdraw orders. */
  swarm:
    | (Pick<SurveyComponents, 'discovery' | 'reputation'> &
        KeptNamesComponents['swarm'] & { host: Host; client: ChunkClient })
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
  /** If set, the copies are made for the order that `KeptNames.publish` has signed. It includes the secret. */
  label?: string | undefined
  /** The peers that the person has named. If there are none, the earlier ones remain. */
  friends?: readonly string[] | undefined
}

/** Whom a survey checks besides the known holders. */
interface SurveyScope {
  arrived: Iterable<string>
  /** Whether it searches for other peers if there are too few copies. */
  searches: boolean
}

/** The state of one order in this run of the node. */
interface Progress {
  /** Monotonic time of the next survey. */
  dueMs: number
  /** Monotonic time before which no transfer is tried again, and the number of failed repairs. */
  retryMs: number
  failures: number
  /** Peers that have arrived since. They are checked at once, without a search for others. */
  arrived?: Set<string> | undefined
  /** The peers that have proven their copy in the last survey. */
  proven?: Set<string>
  /** When each known holder was first missed after it had proven its copy, by the cluster's clock. */
  lostAtMs?: Map<string, number>
  /** The last repair that was started in the background. It never rejects. */
  repair?: Promise<unknown>
  /** Whether a person is waiting for the copies. */
  isIssuing?: boolean
}

/** Issues and withdraws orders, repairs their copies, and serves the checks of other peers. */
export class CopyKeeper implements Part {
  readonly serviceId = 'copy-keeper'
  readonly names: KeptNames
  readonly #components: CopyKeeperComponents
  readonly #graceMs: number
  readonly #log: Log
  readonly #book: OrderBook
  readonly #chosen: ChosenPeers
  readonly #own: OwnOrders
  readonly #holder: CopyHolder
  readonly #stopWatchingPins: () => void
  readonly #calls: CallClient | undefined
  readonly #silent: SilentPeers | undefined
  readonly #arrivals: Arrivals | undefined
  readonly #recovery: OrderRecovery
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
  /** Monotonic time of the first survey of the stored orders. */
  #startMs = 0
  /** Monotonic time before which surveys don't search the DHT. */
  #nextLookupMs = 0
  /** When the connected peers are next asked for first copies, and the pause before that. */
  #sweep = { dueMs: 0, pauseMs: 0 }
  #unsubscribe: (() => void) | undefined

  /** @param init.graceMs how long there may be too few copies before they are replaced */
  constructor(components: CopyKeeperComponents, { graceMs }: { graceMs: number }) {
    this.#components = components
    this.#graceMs = graceMs
    const log = components.log.child({ component: 'files', service_id: this.serviceId })
    this.#log = log
    this.#book = new OrderBook(components.table)
    this.#chosen = new ChosenPeers({ ...components, book: this.#book })
    this.#own = new OwnOrders({ ...components, book: this.#book, chosen: this.#chosen, log })
    this.#stopWatchingPins = components.integrity.onChange((cid) => {
      for (const record of this.#book.list(cid)) this.#recheck(record)
    })
    this.#holder = new CopyHolder({ ...components, book: this.#book })
    const streams = components.swarm?.host
    const init = {
      protocol: COPIES_PROTOCOL,
      maxBodyBytes: 0,
      maxInFlightPerPeer: IN_FLIGHT_PER_PEER_MAX,
    }
    const handlers = {
      [METHOD.checkCopy]: (call: Call) => this.#answer(call),
      [LIST_ORDERS]: async (call: Call) => this.#recovery.answer(call),
      [RESOLVE_NAME]: (call: Call) => this.names.answer(call),
    }
    this.#calls = streams && new CallClient({ streams, log }, init)
    const visit = (peerId: string, signal: AbortSignal) => this.#visit(peerId, signal)
    this.#arrivals = streams && new Arrivals({ host: streams, visit })
    const onReturn = (peerId: string) => this.#arrivals?.add(peerId)
    this.#silent =
      streams &&
      new SilentPeers({ calls: this.#calls!, host: streams, onReturn }, { roundMs: graceMs / 2 })
    this.#recovery = new OrderRecovery({
      ...components,
      book: this.#book,
      calls: this.#calls!,
      isConnected: (peerId) => streams?.isConnected(peerId) === true,
      own: this.#own,
      onChange: (record) => this.#recheck(record),
      log,
    })
    this.names = new KeptNames(
      {
        ...components,
        book: this.#book,
        own: this.#own,
        chosen: this.#chosen,
        holder: this.#holder,
        calls: this.#calls,
        onVersion: (record) => this.#schedule(record, Math.min(START_MS, graceMs / 2)),
        log,
      },
      { graceMs },
    )
    this.#server = streams && new CallServer({ streams, log }, { ...init, handlers })
    this.#worker = new PacedWorker({ ...systemTime, log }, (signal) => this.#step(signal), {
      name: this.serviceId,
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
    const host = this.#components.swarm?.host
    if (host === undefined) return
    const delayMs = Math.min(START_MS, this.#graceMs / 2)
    this.#startMs = performance.now() + delayMs
    this.#sweep = { dueMs: this.#startMs, pauseMs: delayMs }
    this.#worker.start(delayMs)
    this.#unsubscribe = host.onConnect((peerId) => this.#silent!.forget(peerId))
    this.#arrivals!.start()
  }

  /** Cancels running repairs, and stops serving checks. */
  async stop(): Promise<void> {
    this.#stopWatchingPins()
    await this.names.stop()
    this.#unsubscribe?.()
    await Promise.all([this.#arrivals?.stop(), this.#worker.stop(), this.#running.stop()])
    await this.#recovery.stop()
    await this.#server?.stop()
    await this.#calls?.stop()
  }

  /**
   * Orders copies of content that this node has published, replacing its earlier order, and makes the
   * missing ones now.
   *
   * @returns the holders, and if there are too few, the reason for each other chosen peer that
   *   is connected or was named
   */
  issue(
    { ttlMs, label, friends, ...wish }: CopyWish,
    options: AbortOptions = {},
  ): Promise<CopyResult[]> {
    return this.#running.run(options.signal, async (signal) => {
      const expiresAtMs = this.#components.clock.now() + (ttlMs || ORDER_MS)
      const record = label
        ? this.#book.get({ ...wish, label, publisher: this.#components.peerId })
        : await this.#decide({ ...wish, expiresAtMs, isTtl: ttlMs > 0 }, friends)
      if (record === undefined || this.#calls === undefined) return []
      const progress = this.#progressOf(record)
      Object.assign(progress, { dueMs: performance.now() + this.#graceMs / 2, isIssuing: true })
      try {
        // Otherwise both would make the missing copies, each on other peers.
        if (progress.repair) await raceSignal(progress.repair, signal)
        return await this.#makeAll(record, friends ?? [], signal)
      } finally {
        progress.isIssuing = false
        this.#sweepSoon()
        this.#worker.wakeWithin(progress.arrived ? 0 : this.#graceMs / 2)
      }
    })
  }

  async #makeAll(
    record: OrderRecord,
    named: readonly string[],
    signal: AbortSignal,
  ): Promise<CopyResult[]> {
    // A person has asked for the copies now, so none of them waits for a grace period.
    record.madeCopies = 0
    await this.#updateFriends(record, signal)
    const survey = await this.#survey(record, signal, { arrived: named, searches: true })
    const { missing, targets } = planCopies(this.#factsOf(record, survey, Infinity))
    const failed = await this.#copy(record, survey, { missing, targets, signal })
    const isShort = record.shortSinceMs !== undefined
    const vouched = this.#vouched(record).map((copy) => this.#reportedCopy(record, copy))
    const checked = survey.peers.flatMap(
      ({ peerId, state, error = failed.get(peerId) }): CopyResult[] => {
        if (vouched.some((copy) => copy.peerId === peerId)) return []
        const copy = this.#copyOn(peerId, record.holders.get(peerId))
        if (state === 'holds') return [copy]
        return isShort && error ? [{ ...copy, error: error.message, code: error.code }] : []
      },
    )
    return [...checked, ...vouched]
  }

  /**
   * Sends a name's new version to the holders of the previous one. They need only the changes, and no
   * other peer should get a copy in their place.
   */
  async #updateFriends(record: OrderRecord, signal: AbortSignal): Promise<void> {
    const { host } = this.#components.swarm!
    const friends = (record.order.label && this.#book.name(record.order)?.friends) || []
    const update = (peerId: string) =>
      this.#replicate(peerId, record.order, signal).then(
        () => record.holders.set(peerId, 0),
        // The survey finds out why.
        () => signal.throwIfAborted(),
      )
    await Promise.all(
      friends.filter((id) => host.isConnected(id) && !record.holders.get(id)).map(update),
    )
  }

  #replicate(peerId: string, { cid, sizeBytes, bytes: order }: CopyOrder, signal: AbortSignal) {
    const { host, client } = this.#components.swarm!
    const from = { peerId: host.peerId, addrs: host.addrs() }
    const timeoutMs = Math.ceil(Math.min(DAY_MS, TRANSFER_MS + sizeBytes / TRANSFER_BYTES_PER_MS))
    return client.replicate(peerId, cid, from, { order, signal, timeoutMs })
  }

  /**
   * Ends the copies of a CID that this node has published. Returns false if it had ordered none. Call
   * it before removing the pin: its end is recorded even then, in case this node has forgotten an order.
   */
  async withdraw(cid: CID): Promise<boolean> {
    const { references, peerId: publisher, clock } = this.#components
    const pin = await references.pinOf(cid)
    const none = { cid, copies: 0, sizeBytes: 0, expiresAtMs: 0, isTtl: false }
    const order = this.#book.get({ cid, publisher })?.order ?? none
    // Without a --ttl, the holders keep their copies even after the order has expired.
    const isOver = order.copies === 0 || (order.isTtl && order.expiresAtMs <= clock.now())
    if (isOver && pin === undefined) return false
    const decisionsMs = pin
      ? [pin.createdAt, pin.askedAt || pin.createdAt].sort((a, b) => a - b)
      : []
    try {
      const record = await this.#decide({ ...this.#own.endOf(order), decisionsMs })
      this.#schedule(record, record.holders.size > 0 ? 0 : this.#graceMs / 2)
    } catch (err) {
      // A precaution must not keep a person from freeing space.
      if (order.copies > 0) throw err
      this.#log.warn({ err, cid: formatCid(cid) }, 'could not record the removal of a pin')
    }
    return order.copies > 0
  }

  /** Calls {@link watchWithdrawal} for this node's own orders of a CID. */
  watchWithdrawal(cid: CID): (options: AbortOptions) => Promise<WithdrawalReport> {
    const isOwn = ({ order }: OrderRecord) => order.publisher === this.#components.peerId
    const newSurvey = this.#calls && this.#newSurvey.bind(this)
    return watchWithdrawal(this.#book.list(cid).filter(isOwn), newSurvey)
  }

  /** Lists the publications that this node has learned back, and has not pinned again yet. */
  restoring(): AsyncIterable<PinInfo> {
    return this.#recovery.unpinned()
  }

  /** Explains why this node has a pin. */
  statusOf(pin: Pin): PinStatus {
    const { peerId: self, clock } = this.#components
    return statusOf(pin, this.#book, {
      self,
      nowMs: clock.now(),
      secondHandOf: (record) => this.#vouched(record).length,
    })
  }

  /** Returns the wanted number of copies of a CID, and the other peers with a proven or reported copy. */
  describe(cid: CID): { copiesWanted: number; holders: CopyResult[] } {
    const orders = this.#book.list(cid).filter(({ order }) => this.#holder.isActive(order))
    const newestLast = orders.flatMap(({ holders }) => [...holders]).sort((a, b) => a[1] - b[1])
    const holders = new Map(
      newestLast.map(([peerId, atMs]) => [peerId, this.#copyOn(peerId, atMs)]),
    )
    for (const record of orders)
      for (const copy of this.#secondHand(record))
        holders.set(copy.peerId, this.#reportedCopy(record, copy))
    return {
      copiesWanted: Math.max(0, ...orders.map(({ order }) => order.copies)),
      holders: [...holders.values()],
    }
  }

  /** Returns a few holders of a CID whose addresses are known, the connected ones first. */
  reachableHolders(cid: CID): HolderOfRoot[] {
    const host = this.#components.swarm?.host
    const { holders } = this.describe(cid)
    return host === undefined || holders.length === 0 ? [] : holdersForTicket(cid, holders, host)
  }

  /**
   * Stores a copy at another peer's request. See `CopyHolder.store` for the errors.
   *
   * @param request.order the encoded `SignedOrder`
   */
  async store<T>(
    { order: bytes, ...request }: { cid: CID; by: string; order: Uint8Array; signal: AbortSignal },
    keep: (pin: Parameters<KeepCopy<T>>[0], signal: AbortSignal) => Promise<T>,
  ): Promise<T> {
    await this.#components.swarm?.host.refuseOldPeer(request.by, request)
    const order = decodeOrder(bytes)
    const store = (signal: AbortSignal) =>
      this.#holder.store(
        { ...request, order, signal },
        (pin) => keep(pin, signal),
        (order, signal) => this.#newSurvey(order, [request.by], signal),
      )
    const { signal } = request
    const kept = await (order.label ? this.names.receive(order, signal, store) : store(signal))
    const record = this.#book.get(order)
    // Learn about the other holders soon, while the requester is still there.
    if (record !== undefined) this.#schedule(record, Math.min(START_MS, this.#graceMs / 2))
    return kept
  }

  /**
   * Reports this node's own publications that have too few copies, or enough only second hand, and
   * names that are out of date.
   */
  facts(): Fact[] {
    const own = this.#book.list().filter(({ order }) => order.publisher === this.#components.peerId)
    const found = own.flatMap((record) => this.#shortageOf(record) ?? [])
    const facts = COPY_PROBLEMS.flatMap((code): Fact[] => {
      const some = found.filter((each) => each.code === code)
      const [worst] = some.sort((a, b) => a.confirmed - b.confirmed)
      return worst === undefined ? [] : [{ ...worst, count: some.length }]
    })
    return [...facts, ...this.names.facts()]
  }

  /** Describes how an order of this node falls short of the wanted number of proven copies. */
  #shortageOf(record: OrderRecord) {
    const { order, shortSinceMs, holders } = record
    if (!this.#holder.isActive(order) || this.#book.isSuperseded(order)) return undefined
    const proven = record.provenCopies ?? Math.min(holders.size, order.copies - 1)
    const confirmed = proven + this.#vouched(record).length
    const counts = { cid: formatCid(order.cid), wanted: order.copies, confirmed }
    const needed = this.#secondHand(record).slice(0, Math.max(0, order.copies - proven))
    const reported = needed.length > 0 &&
      proven + needed.length === order.copies && {
        ...counts,
        secondHand: needed.length,
        witness: needed.at(-1)!.witness,
      }
    if (!this.#isShort(record))
      return reported ? { code: 'published-copies-second-hand' as const, ...reported } : undefined
    const shortForMs = this.#components.clock.now() - (shortSinceMs ?? Infinity)
    const isLate = this.#firstCopies(record) > 0 || shortForMs >= this.#graceMs
    if (!isLate || this.#progressOf(record).isIssuing)
      return { code: 'published-copies-pending' as const, ...counts }
    if (reported && confirmed < order.copies)
      return { code: 'published-copies-unverified' as const, ...reported }
    return { code: 'published-copies-missing' as const, ...counts }
  }

  /** Returns the reported copies of an order that have not expired, those of friends first. */
  #secondHand({ secondHand = [] }: OrderRecord): SecondHandCopy[] {
    const nowMs = this.#components.clock.now()
    const lifetimeMs = SECOND_HAND_GRACES * this.#graceMs
    // A clock that was turned back must not extend a report indefinitely.
    return secondHand.filter(({ provenAtMs }) => Math.abs(nowMs - provenAtMs) <= lifetimeMs)
  }

  /** Returns the reported copies that count, because the witness is a friend. */
  #vouched(record: OrderRecord): SecondHandCopy[] {
    return this.#secondHand(record).filter(({ witness }) => this.#components.isAllowed(witness))
  }

  /** Lists the holders that have proven a copy in this node's last survey, for the publisher. */
  #witnessed(record: OrderRecord) {
    const nowMs = this.#components.clock.now()
    return [...(this.#progress.get(record)?.proven ?? [])].flatMap((peerId) => {
      const ageMs = Math.ceil(nowMs - (record.holders.get(peerId) ?? 0))
      return peerId === record.order.publisher || ageMs < 0 ? [] : { peerId, ageMs }
    })
  }

  /** Checks whether an order is in force, and had too few copies when they were last counted. */
  #isShort(record: OrderRecord): boolean {
    const { order, shortSinceMs } = record
    if (!this.#holder.isActive(order) || this.#book.isSuperseded(order)) return false
    return shortSinceMs !== undefined || this.#firstCopies(record) > 0
  }

  /** Counts the wanted copies that have never been made. A holder knows that only from the publisher. */
  #firstCopies({ order, holders, madeCopies }: OrderRecord): number {
    const assumed = order.publisher === this.#components.peerId ? holders.size : order.copies
    return Math.max(0, order.copies - (madeCopies ?? assumed))
  }

  async #answer({ peer, payload, signal }: Call): Promise<{ payload: Uint8Array }> {
    const { order, challenge, firstCopies } = decodeCheck(payload)
    const isOwn = order.publisher === this.#components.peerId
    if (isOwn) await this.#recovery.learn(order)
    const answer = await this.#holder.answer(order, challenge, { signal })
    const record = this.#book.get(order)
    // The caller may have completed or repaired its copy.
    if (isOwn && record && this.#isShort(record) && challenge.ranges.length > 0)
      this.#arrivals!.add(peer)
    const isTold = peer === order.publisher && record?.order.sequence === order.sequence
    if (isTold && firstCopies !== this.#firstCopies(record)) {
      record.madeCopies = firstCopies > 0 ? Math.max(0, order.copies - firstCopies) : undefined
      this.#sweepSoon()
      await this.#book.save(record)
    }
    if (record && peer === order.publisher && answer.state === 'holds')
      answer.witnessed = this.#witnessed(record)
    return { payload: encodeAnswer(answer) }
  }

  /** Learns this node's orders back from a connected peer, and finds the orders that it matters to. */
  async #visit(peerId: string, signal: AbortSignal): Promise<void> {
    const listed = this.#recovery.ask(peerId, signal).then(() => this.names.greet(peerId, signal))
    await listed.catch(() => {})
    const { swarm, peerId: self } = this.#components
    const refused = new Set<string>()
    for (const record of this.#book.list()) {
      const { order, holders } = record
      const { publisher } = order
      if (holders.has(peerId) || publisher === peerId) {
        const isOwed = publisher === self && (order.copies === 0 || record.isRestoring)
        const isMissed = this.#isShort(record) && !this.#progressOf(record).proven?.has(peerId)
        if (isOwed || isMissed || this.#components.integrity.isIncomplete(order.cid))
          this.#recheck(record, peerId)
        continue
      }
      const isInTurn = publisher === self || !swarm!.host.isConnected(publisher)
      if (!isInTurn || refused.has(publisher) || !this.#needsFirstCopies(record)) continue
      if (!this.#chosen.includes(order, peerId)) continue
      try {
        await this.#newSurvey(order, [], signal).requireWilling(peerId)
        this.#recheck(record, peerId)
      } catch (error) {
        signal.throwIfAborted()
        const { code } = toDpsError(error)
        if (code === 'UNIMPLEMENTED') throw error
        // An unwilling peer costs one call, however many publications there are.
        if (code === 'PERMISSION_DENIED') refused.add(publisher)
      }
    }
    await listed
  }

  #needsFirstCopies(record: OrderRecord): boolean {
    return this.#firstCopies(record) > 0 && this.#isShort(record)
  }

  #decide(
    terms: Omit<OrderTerms, 'publisher' | 'sequence'>,
    friends?: readonly string[],
  ): Promise<OrderRecord> {
    return this.#own.decide(terms, { state: { isRestoring: undefined }, friends })
  }

  async #step(signal: AbortSignal): Promise<number | undefined> {
    for (const record of this.#book.list()) {
      const progress = this.#progressOf(record)
      const isDue = progress.dueMs <= performance.now()
      if (!isDue && !this.#hasArrivals(record)) continue
      if (isDue) progress.dueMs = performance.now() + this.#graceMs / 2
      const { arrived = new Set<string>() } = progress
      progress.arrived = undefined
      await this.#maintain(record, { arrived, searches: isDue, signal }).catch((err) => {
        signal.throwIfAborted()
        this.#log.warn({ err, cid: formatCid(record.order.cid) }, 'could not check the copies')
      })
    }
    const [next] = this.#waiting
    if (next !== undefined && this.#copying.size === 0) {
      this.#waiting.delete(next)
      return 0
    }
    if (this.#sweep.dueMs <= performance.now()) {
      const isNeeded = this.#book.list().some((record) => this.#needsFirstCopies(record))
      const pauseMs = Math.min(FIRST_RETRY_MAX_MS, 2 * this.#sweep.pauseMs)
      this.#sweep = { dueMs: isNeeded ? performance.now() + pauseMs : Infinity, pauseMs }
      if (isNeeded) this.#arrivals!.sweep()
    }
    const soonest = (ms: number, record: OrderRecord) =>
      Math.min(ms, this.#progressOf(record).dueMs)
    const dueMs = this.#book.list().reduce(soonest, this.#sweep.dueMs)
    return dueMs === Infinity ? undefined : Math.max(0, dueMs - performance.now())
  }

  #hasArrivals(record: OrderRecord): boolean {
    const { arrived, isIssuing } = this.#progressOf(record)
    const isBusy = isIssuing || this.#waiting.has(record) || this.#copying.has(record)
    return !isBusy && arrived !== undefined
  }

  async #maintain(
    record: OrderRecord,
    scope: SurveyScope & { signal: AbortSignal },
  ): Promise<void> {
    const { references, clock, isAllowed, peerId } = this.#components
    const { signal } = scope
    if (record.isRestoring) await this.#recovery.restore(record)
    const { cid, publisher, copies, isTtl } = record.order
    const isOwn = publisher === peerId
    const isPinned = (await references.pinOf(cid)) !== undefined
    if ((await this.#holder.recordOf(record.order)) === undefined) return
    if (this.#book.isSuperseded(record.order)) return
    if (isOwn && copies === 0) return await this.#spreadWithdrawal(record, signal)
    if (this.#copying.has(record)) return
    const mayRenew = isOwn && !isTtl
    if (!isPinned) {
      // Nothing is known about the copies of content that this node doesn't have.
      Object.assign(record, { shortSinceMs: undefined, secondHand: undefined, madeCopies: copies })
      if (mayRenew && record.isRestoring) await this.#renewWithoutContent(record, signal)
      return
    }
    const isIntact = await this.#components.integrity.isIntact(cid, { signal })
    if (!isIntact) this.#components.integrity.heal(cid)
    if (!(isOwn || isAllowed(publisher))) return
    if (!mayRenew && !this.#holder.isActive(record.order))
      return await this.#askPublisher(record, signal)
    // The survey forgets a holder that has lost its copy.
    if (isOwn) await this.#own.nameHolders(record.order)
    const survey = await this.#survey(record, signal, scope)
    // A node that was restored from a backup must first have a chance to learn of its own withdrawal.
    const isInformed = record.holders.size === 0 || survey.holders.length > 0
    const { order } = record
    // A renewal is followed by a full survey, which the arrival of one peer must not cause.
    const isRenewable = isOwn && isInformed && scope.searches
    if (isRenewable && (await this.#own.renew(order))) return this.#schedule(record, 0)
    if (record.shortSinceMs === undefined || !this.#holder.isActive(order) || !isIntact) return
    const plan = planCopies(this.#factsOf(record, survey, clock.now() - record.shortSinceMs))
    const progress = this.#progressOf(record)
    const isPaused = performance.now() < progress.retryMs
    // The failures of some peers don't hold up a first copy on a new one.
    const isNew = (peerId: string) => this.#firstCopies(record) > 0 && !this.#failures.has(peerId)
    const targets = isPaused ? plan.targets.filter(isNew) : plan.targets
    if (targets.length === 0) return
    if (this.#copying.size > 0 || progress.isIssuing || survey.order.sequence !== order.sequence) {
      this.#waiting.add(record)
      for (const peerId of targets) this.#noteArrival(record, peerId)
    } else {
      const repair = (signal: AbortSignal) =>
        this.#copy(record, survey, { missing: plan.missing, targets, signal })
      progress.repair = this.#running.run(signal, repair).catch(() => {})
    }
  }

  /** Keeps the holders repairing a publication that this node could not fetch back yet. */
  async #renewWithoutContent(record: OrderRecord, signal: AbortSignal): Promise<void> {
    await this.#own.renew(record.order)
    const survey = this.#newSurvey(record.order, record.holders.keys(), signal)
    await survey.showOrder([...record.holders.keys()])
    await this.#recovery.learn(survey.order)
  }

  /** Asks for news of an expired order, because its publisher may have forgotten this holder. */
  async #askPublisher({ order }: OrderRecord, signal: AbortSignal): Promise<void> {
    if (order.copies === 0 || order.isTtl) return
    const survey = this.#newSurvey(order, [], signal)
    await survey.showOrder([order.publisher])
    await this.#holder.adopt(survey.order)
  }

  /** Shows a withdrawal to each holder until it has seen it. */
  async #spreadWithdrawal(record: OrderRecord, signal: AbortSignal): Promise<void> {
    if (record.holders.size === 0) return
    const survey = this.#newSurvey(record.order, record.holders.keys(), signal)
    const told = await survey.showOrder([...record.holders.keys()])
    // A restored node may not know that it has published the content again.
    await this.#recovery.learn(survey.order)
    if (record.order.copies > 0) return
    for (const peerId of told) record.holders.delete(peerId)
    await this.#book.save(record)
  }

  #newSurvey(order: CopyOrder, knownHolders: Iterable<string>, signal: AbortSignal): CopySurvey {
    const { store, swarm } = this.#components
    return new CopySurvey({ ...swarm!, store, calls: this.#silent!, chosen: this.#chosen }, order, {
      knownHolders,
      signal,
    })
  }

  /** Checks the known holders, searches for more if they are too few, and records the result. */
  async #survey(
    record: OrderRecord,
    signal: AbortSignal,
    { arrived, searches }: SurveyScope,
  ): Promise<CopySurvey> {
    const survey = this.#newSurvey(record.order, record.holders.keys(), signal)
    survey.firstCopies = this.#progressOf(record).isIssuing ? 0 : this.#firstCopies(record)
    await survey.checkKnown(arrived)
    if (searches && provenCopies(this.#factsOf(record, survey, 0)) < survey.order.copies)
      await survey.search({ usesDht: performance.now() >= this.#nextLookupMs })
    if (survey.isDhtSlow)
      this.#nextLookupMs = performance.now() + Math.min(SLOW_DHT_PAUSE_MS, this.#graceMs / 2)
    if (survey.order.publisher === this.#components.peerId) await this.#recovery.learn(survey.order)
    else await this.#holder.adopt(survey.order)
    await this.#note(record, survey)
    return survey
  }

  async #note(record: OrderRecord, survey: CopySurvey): Promise<void> {
    const nowMs = this.#components.clock.now()
    const { holders } = record
    const firstCopies = this.#firstCopies(record)
    for (const { peerId, state } of survey.peers) {
      if (state === 'holds') holders.set(peerId, nowMs)
      else if (state === 'accepts') holders.delete(peerId)
    }
    for (const [peerId, atMs] of holders)
      if (nowMs - atMs > FORGET_HOLDER_MS) holders.delete(peerId)
    const proven = provenCopies(this.#factsOf(record, survey, 0))
    this.#noteSecondHand(record, survey)
    const counted = proven + this.#vouched(record).length
    const isShort = counted < record.order.copies
    // The minimum handles a clock that was turned back.
    record.shortSinceMs = isShort ? Math.min(nowMs, record.shortSinceMs ?? nowMs) : undefined
    record.provenCopies = proven
    const { copies } = record.order
    record.madeCopies = Math.min(copies, Math.max(counted, copies - firstCopies))
    const progress = this.#progressOf(record)
    progress.proven = new Set(survey.holders)
    if (!isShort) progress.failures = 0
    await this.#book.save(record)
  }

  /** Replaces the reported copies of this node's own order with those from a survey. */
  #noteSecondHand(record: OrderRecord, survey: CopySurvey): void {
    const { peerId: self, clock, isAllowed } = this.#components
    if (record.order.publisher !== self) return
    const nowMs = clock.now()
    const progress = this.#progressOf(record)
    const lost = [
      ...(progress.lostAtMs ?? []),
      ...[...(progress.proven ?? [])].map((id) => [id, nowMs] as const),
    ]
    const { holders } = survey
    const lostAtMs = new Map(lost.filter(([id]) => record.holders.has(id) && !holders.includes(id)))
    progress.lostAtMs = lostAtMs
    const copies = secondHandCopies(survey.peers, { self, nowMs, lostAtMs, isAllowed })
    record.secondHand = copies.length > 0 ? copies : undefined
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
    const { order } = record
    const { cid } = order
    const failed = new Map<string, DpsError>()
    const left = [...targets]
    let isWasted = false
    const makeOne = async () => {
      for (let peerId = left.shift(); peerId !== undefined; peerId = left.shift()) {
        try {
          await this.#replicate(peerId, order, signal)
          const { state } = await survey.check(peerId, { hasCopied: true })
          if (state === 'holds') {
            record.madeCopies = record.order.copies - this.#firstCopies(record) + 1
            return this.#log.info({ cid: formatCid(cid), peer: peerId }, 'a peer has stored a copy')
          }
        } catch (error) {
          signal.throwIfAborted()
          failed.set(peerId, toDpsError(error))
        }
        isWasted = true
        this.#failures.set(peerId, (this.#failures.get(peerId) ?? 0) + 1)
      }
    }
    const hadFirstCopies = this.#firstCopies(record) > 0
    survey.firstCopies = 0
    this.#copying.add(record)
    try {
      await Promise.all(Array.from({ length: missing }, makeOne))
      await this.#note(record, survey)
      // The holders make the remaining first copies if this node goes offline.
      survey.firstCopies = this.#firstCopies(record)
      if (hadFirstCopies) await survey.showOrder(survey.holders)
    } finally {
      this.#copying.delete(record)
      this.#worker.wake()
    }
    if (record.shortSinceMs !== undefined && isWasted) {
      const progress = this.#progressOf(record)
      const baseMs = Math.min(this.#graceMs, survey.firstCopies > 0 ? FIRST_RETRY_MIN_MS : Infinity)
      progress.retryMs = performance.now() + Math.min(DAY_MS, baseMs * 2 ** progress.failures++)
    }
    return failed
  }

  #factsOf(record: OrderRecord, survey: CopySurvey, shortForMs: number): CopyFacts {
    const friends = this.#book.name(record.order)?.friends ?? []
    // A peer that merely knows the order is checked, but is not offered a copy.
    const counts = ({ peerId, state }: SurveyedPeer) =>
      state !== 'accepts' || this.#chosen.includes(record.order, peerId)
    const peers = survey.peers.filter(counts).map((peer) => {
      const hadPrevious = friends.includes(peer.peerId)
      return { ...peer, hadPrevious, failures: this.#failures.peek(peer.peerId) ?? 0 }
    })
    const secondHand = this.#vouched(record).length
    const state = { peers, shortForMs, secondHand, firstCopies: this.#firstCopies(record) }
    return { ...record.order, ...state, self: this.#components.peerId, graceMs: this.#graceMs }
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

  #reportedCopy(
    { holders }: OrderRecord,
    { peerId, witness, provenAtMs }: SecondHandCopy,
  ): CopyResult {
    return { ...this.#copyOn(peerId, holders.get(peerId)), witness, witnessedAtMs: provenAtMs }
  }

  /** Makes the next survey due within `inMs`. It never postpones one. */
  #schedule(record: OrderRecord, inMs: number): void {
    const { dueMs = Infinity } = this.#progress.get(record) ?? {}
    this.#progressOf(record).dueMs = Math.min(dueMs, performance.now() + inMs)
    this.#worker.wakeWithin(inMs)
  }

  /** Checks the known holders, and a peer that has arrived, without waiting for the next survey. */
  #recheck(record: OrderRecord, peerId?: string): void {
    this.#noteArrival(record, peerId)
    this.#worker.wakeWithin(0)
  }

  #noteArrival(record: OrderRecord, peerId: string | undefined): void {
    const progress = this.#progressOf(record)
    progress.arrived ??= new Set()
    if (peerId !== undefined) progress.arrived.add(peerId)
  }

  /** Asks the connected peers for the missing first copies again soon, if there are any by then. */
  #sweepSoon(): void {
    const dueMs = Math.min(this.#sweep.dueMs, performance.now() + FIRST_RETRY_MIN_MS)
    this.#sweep = { dueMs, pauseMs: FIRST_RETRY_MIN_MS }
    this.#worker.wakeWithin(FIRST_RETRY_MIN_MS)
  }

  #progressOf(record: OrderRecord): Progress {
    const progress = this.#progress.get(record) ?? { dueMs: this.#startMs, retryMs: 0, failures: 0 }
    this.#progress.set(record, progress)
    return progress
  }
}
