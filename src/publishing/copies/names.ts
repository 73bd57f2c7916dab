/**
 * Keeps the names that this node has published, follows, or stores copies of.
 *
 * The book has the newest known order of each name. However that order arrives, the same steps
 * follow: fetch its content, retire the other versions, and tell the peers that keep the name.
 * See docs/internals/network.md#names.
 */
import type { CID } from 'multiformats/cid'
import {
  type AbortOptions,
  checkNameLabel,
  DAY_MS,
  DpsError,
  delay,
  HOUR_MS,
  isNameLabel,
  joinLabel,
  Limit,
  MINUTE_MS,
  PacedWorker,
  RunningOperations,
  splitLabel,
  streamEvents,
  systemTime,
  toDpsError,
} from '../../base/index.js'
import { type Digest, digestKey, digestOf, formatCid } from '../../content/index.js'
import type { PeerAddress } from '../../exchange/index.js'
import type { Fact } from '../../health/index.js'
import type { NameStatus } from '../../ingest/index.js'
import type { Call, CallClient, Discovery, Host } from '../../network/index.js'
import type { FetchEvent, NamePin, PinState } from '../../read/index.js'
import type { PinClaim } from '../../store/index.js'
import type { ChosenPeers } from './chosen-peers.js'
import { type CopyOrder, nameKey, nameOf, type PublicationName } from './codec.js'
import { claimOf, ORDER_MS } from './holder.js'
import { NameGossip } from './name-gossip.js'
import {
  defaultLimitBytes,
  type NameTerms,
  type NameWish,
  searchPauseMs,
  termsOfMove,
} from './name-plan.js'
import { moved, NameProgress } from './name-progress.js'
import {
  endOfName,
  type NameResolution,
  type NameResolver,
  type ResolveNameOptions,
} from './name-resolver.js'
import { NameVersions, type NameVersionsComponents } from './name-versions.js'
import { idOfName, type NameRecord, type OrderRecord } from './order-book.js'
import type { OwnOrders } from './own-orders.js'
import { RecentReaders } from './recent-readers.js'

/** How long a publisher asks other peers for its newest order before it signs the next one. */
const ASK_FIRST_MS = 3_000
/** The same if no peer is connected, which is enough for a node that has just started. */
const ASK_ALONE_MS = 1_000
/** How soon a name is searched for after its publisher has disconnected. */
const DISCONNECTED_MS = 5_000
const SEARCHES_AT_ONCE = 4
/** Maximum number of names that a newly connected peer other than their publisher is asked for. */
const GREETED_NAMES_MAX = 64
const TICKET_PEERS_MAX = 8
const FETCHES_AT_ONCE = 4
/** The first pause after a failed update. It doubles, up to an hour or a day. */
const RETRY_MS = { unreachable: 5_000, refused: MINUTE_MS }
/** The pause after a failed update if a peer has offered the version meanwhile. */
const OFFERED_MS = 1_000
const UNREACHABLE_CODES = ['NOT_FOUND', 'UNAVAILABLE', 'DEADLINE_EXCEEDED']
const READERS = { beginMs: 10_000, idleMs: MINUTE_MS }

/** A name as `pin ls` lists it. */
export interface ListedName {
  /** The claimant of its pins. See `idOfName`. */
  id: string
  /** The version that this node serves, or the newest one if it serves none. */
  cid: CID
  /** The CIDs of all versions that this node keeps. */
  versions: string[]
  state: PinState
  named: NamePin
}

/** What a person has asked for with `pin add NAMED-TICKET`. */
export interface FollowRequest extends PublicationName {
  /** The ticket's peers. */
  peers: PeerAddress[]
  /** The name of the pins. The default is the label. */
  name: string
  /** Maximum size of one version, or 0 for the earlier limit or the default. */
  sizeBytesMax: number
  /** Maximum number of entries in one version, or 0 for the default. */
  maxEntries: number
  /** How long to search for the name, and then for its content, or 0 for the default. */
  timeoutMs: number
}

export interface KeptNamesComponents extends Omit<NameVersionsComponents, 'readers' | 'pinAdd'> {
  /** Fetches and pins a version. `peerIds` know the name, so they may be asked for its CID. */
  pinAdd(
    version: { cid: CID; peerIds: string[] },
    pin: Parameters<NameVersionsComponents['pinAdd']>[1],
    signal: AbortSignal,
  ): ReturnType<NameVersionsComponents['pinAdd']>
  /** Undefined if this node runs without a network. It can then only end and list names. */
  swarm:
    | {
        host: Pick<Host, 'peers' | 'isConnected' | 'onDisconnect'>
        discovery: Pick<Discovery, 'provideLater' | 'forget'>
        resolver: Pick<NameResolver, 'resolve'>
      }
    | undefined
  calls: Pick<CallClient, 'call'> | undefined
  own: Pick<OwnOrders, 'decide' | 'endOf' | 'admit' | 'secretAfter' | 'concealEnd'>
  chosen: Pick<ChosenPeers, 'includes'>
  /** Called with the record of the newest version whenever it may be new. */
  onVersion(record: OrderRecord): void
}

/** Moves and ends this node's names, and keeps the names of others up to date. */
export class KeptNames {
  readonly #components: KeptNamesComponents
  readonly #gossip: NameGossip | undefined
  readonly #worker: PacedWorker
  readonly #running = new RunningOperations()
  readonly #searches = new Limit(SEARCHES_AT_ONCE)
  readonly #fetches = new Limit(FETCHES_AT_ONCE)
  readonly #readers: RecentReaders
  readonly #versions: NameVersions
  readonly #progress = new Map<string, NameProgress>()
  /** The digests of the announced keys. Undefined until the book has been loaded. */
  #keys: Set<string> | undefined

  /** @param init.graceMs the keeper's grace period, which also bounds the wait for idle readers */
  constructor(components: KeptNamesComponents, { graceMs }: { graceMs: number }) {
    const { book, calls, swarm, peerId, log } = components
    this.#components = components
    const isKept = (record: NameRecord) => !record.isUnpinned
    const servedOf = (name: PublicationName) => this.servedOf(name)
    const onOffer = (record: NameRecord) => this.#onOffer(record)
    const adopt = (order: CopyOrder) => this.#adopt(order)
    this.#gossip =
      calls && new NameGossip({ book, peerId, adopt, calls, isKept, servedOf, onOffer })
    this.#readers = new RecentReaders({
      beginMs: Math.min(READERS.beginMs, graceMs),
      idleMs: Math.min(READERS.idleMs, graceMs),
    })
    this.#versions = new NameVersions({
      ...components,
      readers: this.#readers,
      pinAdd: (order, pin, signal) =>
        components.pinAdd({ cid: order.cid, peerIds: this.#sourcesOf(order) }, pin, signal),
    })
    this.#worker = new PacedWorker({ ...systemTime, log }, async () => this.#step(), {
      name: 'names',
      isBestEffort: true,
      follow: () => [swarm!.host.onDisconnect((peerId) => this.#onDisconnect(peerId))],
    })
    book.onName = (record) => {
      const progress = this.#progressOf(record.order)
      const { transfer, searchMs } = progress
      // A name that had ended may have started again.
      if (searchMs !== Infinity) progress.searchMs = Math.min(searchMs, performance.now() + HOUR_MS)
      if (!transfer?.cid.equals(record.order.cid) || !this.#wants(record)) transfer?.abort(moved())
      this.#updateIn(record, 0)
      const version = book.get(record.order)
      if (version !== undefined) components.onVersion(version)
    }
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

  /** Records that a peer has asked for blocks, which may belong to a version that has been replaced. */
  noteRead(peerId: string): void {
    if (this.#progress.size > 0) this.#readers.note(peerId, performance.now())
  }

  /**
   * Exchanges orders with a peer that has just connected.
   *
   * @throws the errors of `NameGossip.exchange`
   */
  async greet(peerId: string, signal: AbortSignal): Promise<void> {
    const foreign = this.#kept().filter(({ order }) => order.publisher !== this.#components.peerId)
    const its = foreign.filter(({ order }) => order.publisher === peerId)
    const others = foreign.filter(({ order }) => order.publisher !== peerId)
    for (const record of [...its, ...others.slice(0, GREETED_NAMES_MAX)])
      await this.#gossip!.exchange(peerId, record, signal)
  }

  /** Returns the newest order that this node has of a name that it keeps or has kept. */
  orderOf(name: PublicationName): CopyOrder | undefined {
    return this.#components.book.name(name)?.order
  }

  /** Returns the order of the version of a name whose content this node serves. */
  async servedOf(name: PublicationName): Promise<CopyOrder | undefined> {
    const record = this.#components.book.name(name)
    return record && (await this.#versions.served(record))?.order
  }

  /** Responds to `resolve-name`. */
  async answer(call: Call): Promise<{ payload: Uint8Array }> {
    return { payload: await this.#gossip!.answer(call) }
  }

  /**
   * Moves one of this node's names, after asking other peers for its newest order.
   *
   * @param wish its label has no secret
   * @param pin pins the content, which must be stored
   * @throws INVALID_ARGUMENT if the label is not valid
   */
  publish(
    { friends, ...wish }: NameWish,
    pin: (claim: PinClaim) => Promise<unknown>,
    options: AbortOptions = {},
  ): Promise<NameStatus> {
    const { book, peerId: publisher, clock } = this.#components
    checkNameLabel(wish.label)
    const move = async (signal: AbortSignal): Promise<NameStatus> => {
      const { name, found } = await this.#ownName(wish.label, signal)
      const status = await this.#progressOf(name).interrupting(async () => {
        signal.throwIfAborted()
        const own = book.name(name)?.order
        const previous = (found?.order?.sequence ?? 0) > (own?.sequence ?? 0) ? found!.order : own
        // The name may have ended while the peers were asked.
        if (this.#hasEnded(previous)) return undefined
        const terms = termsOfMove(
          previous,
          { ...wish, label: name.label },
          { nowMs: clock.now(), orderMs: ORDER_MS },
        )
        await pin(claimOf({ ...terms, publisher }))
        const record = await this.#decide(terms, { found: found?.order, friends })
        await this.#announce(record)
        this.#background((signal) => this.#meet(record, found?.peerIds ?? [], signal))
        const isUnchanged = terms.version === previous?.version
        return { ...statusOf(record.order), ...splitLabel(name.label), isUnchanged }
      })
      return status ?? (await move(signal))
    }
    return this.#running.run(options.signal, move)
  }

  /**
   * Returns the name that a person on this node means by a label, and what other peers know of it.
   * Each name that has ended is followed by one with another secret, so that its tickets stay dead.
   * A name without a secret comes first if there is one, because its tickets must keep working.
   */
  async #ownName(label: string, signal: AbortSignal) {
    const { book, own, peerId: publisher } = this.#components
    for (let name = { publisher, label }; ; ) {
      const secret = await own.secretAfter(name.label)
      const next = { publisher, label: joinLabel({ label, secret }) }
      const known = this.orderOf(name)
      const isPossible = known === undefined ? name.label !== label : !this.#hasEnded(known)
      if (isPossible && this.orderOf(next) === undefined) {
        const found = await this.#askFirst(name, signal)
        const shown = found?.order
        // This node may have been restored from a backup that is older than the end.
        if (shown && this.#hasEnded(shown)) await own.admit(shown, () => book.putName(shown))
        if (!this.#hasEnded(this.orderOf(name))) return { name, found }
      }
      name = next
    }
  }

  #hasEnded(order: CopyOrder | undefined): boolean {
    return order !== undefined && endOfName(order, this.#components.clock.now()) !== undefined
  }

  /**
   * Starts following a name, and yields the events of fetching its newest version. If that fails, a
   * name that was not followed before is not followed afterwards.
   *
   * @throws NOT_FOUND if no peer knows the name, or if it has ended
   * @throws RESOURCE_EXHAUSTED if the newest version exceeds the limit
   * @throws the errors of `FilesService.pinAdd`
   */
  follow(request: FollowRequest, options: AbortOptions = {}): AsyncIterable<FetchEvent> {
    const { book, swarm, peerId } = this.#components
    const { publisher, label, timeoutMs } = request
    const peers = request.peers.slice(0, TICKET_PEERS_MAX)
    const name = { publisher, label }
    const follow = async (push: (event: FetchEvent) => unknown, signal: AbortSignal) => {
      if (publisher === peerId)
        throw new DpsError(
          'INVALID_ARGUMENT',
          `this node publishes ${splitLabel(label).label} itself`,
        )
      if (swarm === undefined)
        throw new DpsError(
          'UNAVAILABLE',
          'following a name requires a running node that connects to other peers',
          { reason: 'NODE_NOT_RUNNING', hint: 'start one with: dps-node' },
        )
      const found = (await this.#resolve(name, { signal, peers, ...(timeoutMs && { timeoutMs }) }))!
      if (found.order === undefined) throw unknown(found.publisher)
      await this.#progressOf(name).interrupting(async () => {
        const isNew = book.name(name) === undefined
        const record = await book.putName(found.order!, { isUnpinned: true })
        const { isUnpinned, follow: earlier } = record
        const chosen = request.sizeBytesMax || earlier?.sizeBytesMax
        const sizeBytesMax = chosen ?? defaultLimitBytes(record.order)
        const follow = { sizeBytesMax, maxEntries: request.maxEntries, peers, name: request.name }
        try {
          Object.assign(record, { follow, isUnpinned: undefined })
          await book.saveName(record)
          await this.#takeNewest(record, { signal, timeoutMs }, (event) => {
            // The publisher must not be able to raise the limit by overstating the size.
            if (event.type === 'summary') follow.sizeBytesMax = chosen ?? defaultLimitBytes(event)
            push(event)
          })
          await book.saveName(record)
        } catch (error) {
          if (earlier === undefined) Object.assign(record, { follow: undefined, isUnpinned })
          if (record.isUnpinned) await this.#release(record)
          await (isNew ? book.deleteName(record) : book.saveName(record))
          throw error
        } finally {
          this.#progressOf(name).failure = undefined
          this.#updateIn(record, 0)
        }
        this.#background((signal) => this.#meet(record, found.peerIds, signal))
      })
    }
    return streamEvents<FetchEvent>(follow, options.signal, this.#running)
  }

  /** Takes the newest version, and starts again if the name moves meanwhile. */
  async #takeNewest(
    record: NameRecord,
    { signal, timeoutMs }: { signal: AbortSignal; timeoutMs: number },
    onEvent: (event: FetchEvent) => unknown,
  ) {
    for (;;) {
      const { order } = record
      if (endOfName(order, this.#components.clock.now()) !== undefined)
        throw new DpsError('NOT_FOUND', 'this name has ended, so there is nothing to follow')
      try {
        return await this.#progressOf(order).transferring(order.cid, signal, (signal) =>
          this.#versions.take(record, { signal, timeoutMs, onEvent }),
        )
      } catch (error) {
        if (signal.aborted || record.order === order) throw error
      }
    }
  }

  /**
   * Returns the listed name that a person means.
   *
   * @param name without a publisher, it means the only name with that label. Without a secret, it
   *   means the name that has none if this node knows one, and otherwise any
   * @throws NOT_FOUND if this node doesn't keep the name, and INVALID_ARGUMENT if it is ambiguous
   */
  async find(name: PublicationName, options: AbortOptions = {}): Promise<NameRecord> {
    const { book, own, peerId } = this.#components
    const { publisher } = name
    const { label, secret } = splitLabel(name.label)
    const isExact = secret !== '' || book.name(name) !== undefined
    const isMeant = ({ order }: NameRecord) =>
      (isExact ? order.label === name.label : splitLabel(order.label).label === label) &&
      (publisher || order.publisher) === order.publisher
    const matching = () => this.#listed().filter(isMeant)
    if (matching().length === 0 && (publisher || peerId) === peerId) {
      // This node may have been restored from a backup that is older than the name.
      const ask = (signal: AbortSignal) => this.#ownName(label, signal)
      const order = (await this.#running.run(options.signal, ask)).found?.order
      if (order !== undefined) await own.admit(order, () => book.putName(order))
    }
    const [record, other] = matching()
    if (record === undefined) {
      throw new DpsError(
        'NOT_FOUND',
        `this node neither publishes nor follows the name ${JSON.stringify(label)}`,
        {
          hint: 'to list the pins, run: dps-node pin ls',
        },
      )
    }
    if (other !== undefined) {
      throw new DpsError(
        'INVALID_ARGUMENT',
        `several names have the label ${JSON.stringify(label)}`,
        {
          hint: 'use the ticket or the CID of the one that you mean. To list them, run: dps-node pin ls',
        },
      )
    }
    return record
  }

  /** Like {@link unpin}, for every name that is listed with this CID or leads to it. */
  async unpinAt(cid: CID): Promise<NamePin[]> {
    const unpinned: NamePin[] = []
    for (const record of this.#listed()) {
      const isAt =
        record.order.cid.equals(cid) ||
        (this.#components.book.get({ ...record.order, cid }) &&
          (await this.#versions.served(record))?.order.cid.equals(cid))
      if (isAt) unpinned.push(await this.unpin(record))
    }
    return unpinned
  }

  /** Ends this node's name or stops following another one, and unpins all of its versions. */
  unpin(record: NameRecord): Promise<NamePin> {
    const { book, own, peerId } = this.#components
    return this.#progressOf(record.order).interrupting(async () => {
      const { order } = record
      const { named } = await this.#describe(record)
      if (order.publisher === peerId) {
        await this.#decide(own.endOf(order))
        await this.#versions.endAll(record)
        // The search shows the end to every peer that it finds, and overrules any newer order.
        this.#progressOf(order).searchMs = 0
      } else {
        Object.assign(record, { follow: undefined, isUnpinned: true })
        await book.saveName(record)
        await this.#release(record)
      }
      return named
    })
  }

  async #release(record: NameRecord): Promise<void> {
    await this.#versions.dropAll(record)
    this.#keys?.delete(keyText(record.order))
    await this.#components.swarm?.discovery.forget([nameKey(nameOf(record.order))])
  }

  /**
   * Runs a transfer that another peer has asked for. It takes turns with this node's own updates of
   * the name, so that the two never fetch the same version at once.
   */
  async receive<T>(
    order: CopyOrder,
    signal: AbortSignal,
    store: (signal: AbortSignal) => Promise<T>,
  ): Promise<T> {
    const { book } = this.#components
    const record = order.label ? book.name(order) : undefined
    if (record === undefined || record.isUnpinned) return await store(signal)
    await this.#adopt(order)
    return await this.#progressOf(order).queue.run(async () => {
      signal.throwIfAborted()
      if (record.follow !== undefined) await this.#update(record, signal)
      return await this.#progressOf(order)
        .transferring(order.cid, signal, store)
        .finally(() => this.#updateIn(record, 0))
    })
  }

  /** Lists the names that this node publishes, follows or keeps a copy of, without using the network. */
  async *pins(): AsyncGenerator<ListedName> {
    for (const record of this.#listed()) yield await this.#describe(record)
  }

  async #describe(record: NameRecord): Promise<ListedName> {
    const { book, peerId, clock } = this.#components
    const { order, follow } = record
    const served = (await this.#versions.served(record))?.order
    const problem = this.#failureOf(record)?.error.message ?? ''
    const isCurrent = served?.cid.equals(order.cid)
    const pending = problem === '' ? 'updating' : 'failed'
    const isEnded = endOfName(order, clock.now()) !== undefined
    const named: NamePin = {
      newest: statusOf(order),
      isOwn: order.publisher === peerId,
      state: isEnded ? 'ended' : isCurrent ? 'current' : pending,
      version: served ? served.version || 1 : 0,
      problem: isEnded || isCurrent ? '' : problem,
      sizeBytesMax: follow?.sizeBytesMax ?? 0,
    }
    const state = named.isOwn ? 'published' : follow ? 'following' : 'copy'
    const versions = book.versions(order).map(({ order }) => formatCid(order.cid))
    return { id: idOfName(order), cid: (served ?? order).cid, versions, state, named }
  }

  /** Reports the names whose newest version this node could not take. */
  facts(): Fact[] {
    const failed = this.#kept().filter((record) => this.#wants(record) && this.#failureOf(record))
    const [first] = failed
    if (first === undefined) return []
    const { label: untrusted, version } = statusOf(first.order)
    const label = isNameLabel(untrusted) ? untrusted : 'with an invalid label'
    const { message: reason, code } = this.#failureOf(first)!.error
    const isTooLarge = code === 'RESOURCE_EXHAUSTED'
    const isOwn = first.order.publisher === this.#components.peerId
    const count = failed.length
    return [{ code: 'name-not-updated', count, label, version, reason, isTooLarge, isOwn }]
  }

  /** Stores the order of a kept name that a peer has shown, unless this node knows a later one. */
  async #adopt(order: CopyOrder): Promise<void> {
    const { book, own } = this.#components
    await own.admit(order, () => book.updateName(order))
  }

  /** Signs and stores what a person has asked for, above an order that another peer may have. */
  async #decide(
    terms: NameTerms,
    options: { found?: CopyOrder | undefined; friends?: NameWish['friends'] } = {},
  ): Promise<NameRecord> {
    const { book, own, chosen, peerId: publisher } = this.#components
    const name = { ...terms, publisher }
    const record = book.name(name)
    const [last] = book.versions(name)
    const holders = [...(last?.holders.keys() ?? [])].filter((id) =>
      chosen.includes(last!.order, id),
    )
    if (record !== undefined && holders.length > 0) record.friends = holders
    const isMove = terms.copies > 0 && record?.order.cid.equals(terms.cid) === false
    // The friends count as unproven holders, so that no other peer gets a copy in their place.
    const unproven = {
      holders: new Map<string, number>(record?.friends?.map((peerId) => [peerId, 0] as const)),
      madeCopies: undefined,
      provenCopies: undefined,
      secondHand: undefined,
    }
    await own.decide(terms, { ...options, state: isMove ? unproven : {} })
    return book.name(name)!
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

  /** Brings the pins in line with the newest order, and tells the other peers. */
  async #update(record: NameRecord, signal: AbortSignal): Promise<void> {
    const { book, own, peerId, clock } = this.#components
    signal.throwIfAborted()
    if (record.isUnpinned) return
    const progress = this.#progressOf(record.order)
    await this.#announce(record)
    const { order } = record
    if (this.#wants(record)) {
      await this.#take(record, signal)
      this.#updateIn(record, (await this.#versions.retireOld(record)) - performance.now())
      if (order.isTtl) this.#updateIn(record, order.expiresAtMs - clock.now())
    } else {
      await this.#versions.endAll(record)
      // An expired version is served until the clock is confirmed, and the name may not have ended.
      const isServed = (await this.#versions.served(record)) !== undefined
      if (isServed) this.#updateIn(record, MINUTE_MS)
      else if (this.#hasEnded(order)) await own.concealEnd(order)
      // A friend forgets a name as it forgets any other order.
      const isFriend = order.publisher !== peerId && record.follow === undefined
      if (isFriend && this.#isOld(order) && !isServed) {
        await this.#release(record)
        this.#progress.delete(idOfName(order))
        return await book.deleteName(record)
      }
    }
    const state = `${order.sequence} ${this.#failureOf(record) === undefined}`
    if (progress.told === state) return
    progress.told = state
    this.#background((signal) => this.#exchange(record, this.#gossip!.peersOf(record), signal))
  }

  /** Checks whether this node should have the content of a name's newest order. */
  #wants({ order, follow, isUnpinned }: NameRecord): boolean {
    const { peerId, clock } = this.#components
    if (isUnpinned || endOfName(order, clock.now()) !== undefined) return false
    return order.publisher === peerId || follow !== undefined || order.copies > 0
  }

  /** Takes the newest version unless it is too early to try again, and records a failure. */
  async #take(record: NameRecord, signal: AbortSignal): Promise<void> {
    const { order } = record
    const progress = this.#progressOf(order)
    const { count = 0, retryMs = 0 } = this.#failureOf(record) ?? {}
    const isHere = (await this.#versions.served(record))?.order.cid.equals(order.cid)
    if (!isHere && retryMs > performance.now())
      return this.#updateIn(record, retryMs - performance.now())
    let transfer: NameProgress['transfer']
    try {
      await this.#progressOf(order).transferring(order.cid, signal, (signal) => {
        transfer = progress.transfer
        const take = () => this.#versions.take(record, { signal })
        return isHere ? take() : inTurn(this.#fetches, signal, take)
      })
      progress.failure = undefined
    } catch (caught) {
      signal.throwIfAborted()
      const error = toDpsError(caught)
      if (error.code === 'CANCELLED' || !record.order.cid.equals(order.cid))
        return this.#updateIn(record, OFFERED_MS)
      const pauseMs = !UNREACHABLE_CODES.includes(error.code)
        ? Math.min(DAY_MS, RETRY_MS.refused * 2 ** count)
        : transfer?.isOffered
          ? OFFERED_MS
          : Math.min(HOUR_MS, RETRY_MS.unreachable * 2 ** count)
      const atMs = performance.now()
      progress.failure = { cid: order.cid, error, count: count + 1, atMs, retryMs: atMs + pauseMs }
      const fields = { err: error, label: statusOf(order).label, publisher: order.publisher }
      this.#components.log[count === 0 ? 'warn' : 'debug'](
        fields,
        'could not take the newest version of a name',
      )
      this.#updateIn(record, pauseMs)
    }
  }

  #failureOf({ order }: NameRecord): NameProgress['failure'] {
    const { failure } = this.#progressOf(order)
    return failure?.cid.equals(order.cid) ? failure : undefined
  }

  #onOffer(record: NameRecord): void {
    const { transfer } = this.#progressOf(record.order)
    if (transfer !== undefined) transfer.isOffered = true
    const failure = this.#failureOf(record)
    if (failure === undefined || !UNREACHABLE_CODES.includes(failure.error.code)) return
    failure.retryMs = Math.min(failure.retryMs, failure.atMs + OFFERED_MS)
    this.#updateIn(record, failure.retryMs - performance.now())
  }

  async #announce({ order }: NameRecord): Promise<void> {
    this.#keys?.add(keyText(order))
    await this.#components.swarm?.discovery.provideLater([nameKey(nameOf(order))])
  }

  /** Asks the publisher, the providers and the connected peers for a newer order. */
  async #search(record: NameRecord, signal: AbortSignal): Promise<void> {
    const { swarm, peerId, clock } = this.#components
    const progress = this.#progressOf(record.order)
    const isEnded = () => endOfName(record.order, clock.now()) !== undefined
    try {
      // Only a follower waits for a name to start again, which a publisher of 0.5.0 allows.
      if (isEnded() && this.#isOld(record.order) && record.follow === undefined) return
      const found = (await this.#resolve(nameOf(record.order), { signal }))!
      await this.#adopt(found.order!)
      await this.#meet(record, found.peerIds, signal)
    } finally {
      // The clock may have been corrected, or an order may have expired.
      this.#updateIn(record, 0)
      const { order } = record
      const isInformed = order.publisher === peerId || swarm!.host.isConnected(order.publisher)
      const state = { isEnded: isEnded(), isInformed, searches: progress.searches++ }
      progress.searchMs = performance.now() + searchPauseMs(state)
    }
  }

  /** Checks whether an order expired so long ago that other peers no longer need to hear of it. */
  #isOld({ expiresAtMs }: CopyOrder): boolean {
    return expiresAtMs + ORDER_MS < this.#components.clock.now()
  }

  #askFirst(name: PublicationName, signal: AbortSignal) {
    const isAlone = this.#components.swarm?.host.peers().length === 0
    return this.#resolve(name, { signal, timeoutMs: isAlone ? ASK_ALONE_MS : ASK_FIRST_MS })
  }

  async #resolve(name: PublicationName, options: ResolveNameOptions) {
    const { book, swarm } = this.#components
    const record = book.name(name)
    const holders = book.versions(name)[0]?.holders.keys() ?? []
    const others = [...holders, ...((record && this.#gossip?.peersOf(record)) ?? [])]
    const peers = [
      ...(options.peers ?? record?.follow?.peers ?? []),
      ...others.map((peerId) => ({ peerId, addrs: [] })),
    ]
    const found = await swarm?.resolver.resolve(name, { ...options, peers, known: record?.order })
    if (found?.order !== undefined) this.#progressOf(name).shownBy = found.peerIds
    return found
  }

  /** Lists the peers that have shown a name's order, those of its ticket, and its publisher. */
  #sourcesOf(order: CopyOrder): string[] {
    const record = this.#components.book.name(order)
    return [
      ...((record && this.#gossip?.peersOf(record)) ?? []),
      ...this.#progressOf(order).shownBy,
      ...(record?.follow?.peers ?? []).map(({ peerId }) => peerId),
      order.publisher,
    ]
  }

  /** Starts passing updates between this node and those of the peers that it doesn't do so with yet. */
  async #meet(record: NameRecord, peerIds: string[], signal: AbortSignal): Promise<void> {
    const isNew = (peerId: string) => !this.#gossip!.keeps(peerId, record)
    await this.#exchange(
      record,
      [...new Set([record.order.publisher, ...peerIds])].filter(isNew),
      signal,
    )
  }

  async #exchange(record: NameRecord, peerIds: string[], signal: AbortSignal): Promise<void> {
    const { host } = this.#components.swarm!
    const exchange = async (peerId: string) => {
      if (host.isConnected(peerId)) await this.#gossip!.exchange(peerId, record, signal)
      else this.#gossip!.forget(peerId)
    }
    // A peer that misses an update finds it with its next search.
    const again = async (peerId: string) => {
      await delay(RETRY_MS.unreachable, { signal })
      if (this.#gossip!.keeps(peerId, record)) await exchange(peerId)
    }
    await Promise.allSettled(peerIds.map((peerId) => exchange(peerId).catch(() => again(peerId))))
  }

  #onDisconnect(peerId: string): void {
    this.#gossip!.forget(peerId)
    for (const { order } of this.#kept()) {
      const progress = this.#progressOf(order)
      if (order.publisher !== peerId || progress.searchMs === Infinity) continue
      progress.searches = 0
      progress.searchMs = Math.min(progress.searchMs, performance.now() + DISCONNECTED_MS)
      this.#worker.wakeWithin(DISCONNECTED_MS)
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

  /** An ended name is still served, but matters to the owner of this node only if it is followed. */
  #listed(): NameRecord[] {
    return this.#kept().filter((record) => record.follow !== undefined || this.#wants(record))
  }

  #progressOf(name: Pick<CopyOrder, 'publisher' | 'label'>): NameProgress {
    const progress = this.#progress.get(idOfName(name)) ?? new NameProgress()
    this.#progress.set(idOfName(name), progress)
    return progress
  }
}

function statusOf(order: CopyOrder): NameStatus {
  const { publisher, version = 0, publishedAtMs = 0, copies } = order
  const { label, secret } = splitLabel(order.label)
  const endsAtMs = order.isTtl && !order.isEnded ? order.expiresAtMs : 0
  return {
    publisher,
    label,
    cid: formatCid(order.cid),
    version,
    publishedAtMs,
    copies,
    endsAtMs,
    isUnchanged: false,
    secret: '',
    isGuessable: secret === '',
  }
}

/** Waits for a slot and runs `work`. An abort ends the wait at once, but not the work. */
function inTurn(limit: Limit, signal: AbortSignal, work: () => Promise<void>): Promise<void> {
  return new Promise((resolve, reject) => {
    const onAbort = () => reject(signal.reason)
    signal.addEventListener('abort', onAbort, { once: true })
    const run = () => {
      signal.removeEventListener('abort', onAbort)
      signal.throwIfAborted()
      return work()
    }
    limit.run(run).then(resolve, reject)
  })
}

function unknown(publisher: NameResolution['publisher']): DpsError {
  const why = publisher === 'unreachable' ? 'is not responding' : 'does not know it'
  return new DpsError(
    'NOT_FOUND',
    `found no version of this name: its publisher ${why}, and no other peer has one`,
  )
}

function keyText(order: CopyOrder): string {
  return digestKey(digestOf(nameKey(nameOf(order))))
}
