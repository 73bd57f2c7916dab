/** Fetches the newest version of a name, and lets go of the others. */
import { type Clock, DpsError, humanBytes, splitLabel } from '../../base/index.js'
import { formatCid } from '../../content/index.js'
import type { Log } from '../../observability/index.js'
import type { FetchEvent, FetchPin } from '../../read/index.js'
import { type ChunkStore, claimsOf, type References } from '../../store/index.js'
import { BlockTally } from './block-tally.js'
import type { CopyOrder } from './codec.js'
import { type CopyHolder, claimOf } from './holder.js'
import { endOfName } from './name-resolver.js'
import { idOfName, type NameRecord, type OrderBook, type OrderRecord } from './order-book.js'
import type { RecentReaders } from './recent-readers.js'

/** Number of ended versions that a follower or a friend keeps, if it has the space. */
const ENDED_VERSIONS_MAX = 3
/** All versions of a name may together take this many times the limit for one. */
const LIMITS_IN_TOTAL = 2
/** A limit is meant for the files, so their manifests get this much on top of it. */
const MANIFEST_BYTES = 64 * 1024
const MANIFEST_SHARE = 0.1

export interface NameVersionsComponents {
  book: OrderBook
  holder: Pick<CopyHolder, 'storeVersion' | 'trim'>
  readers: Pick<RecentReaders, 'neededUntil'>
  store: Pick<ChunkStore, 'get' | 'info'>
  references: Pick<References, 'pin' | 'pinOf' | 'endPin' | 'endedPins' | 'dropEnded'>
  /** Fetches and pins content as `pin add` does, which includes its privacy check. */
  pinAdd(
    order: CopyOrder,
    pin: Partial<FetchPin> & { maxEntries?: number; timeoutMs?: number },
    signal: AbortSignal,
  ): AsyncIterable<FetchEvent>
  quotaBytes: number
  peerId: string
  clock: Pick<Clock, 'now'>
  log: Log
}

/** Manages the pins of the versions of names. The calls for one name must not overlap. */
export class NameVersions {
  readonly #components: NameVersionsComponents
  /** The monotonic time at which each version was found to be replaced. */
  readonly #replacedMs = new WeakMap<CopyOrder, number>()
  /** The limit and the versions that last fitted into it, so that an idle node reads no manifests. */
  readonly #fitting = new WeakMap<NameRecord, string>()

  constructor(components: NameVersionsComponents) {
    this.#components = components
  }

  /** Returns the newest version that this node serves under a name. */
  async served({ order }: NameRecord): Promise<OrderRecord | undefined> {
    for (const version of this.#components.book.versions(order))
      if (await this.#isClaimed(version.order)) return version
    return undefined
  }

  /**
   * Makes sure that the content of a name's newest order is pinned under that order.
   *
   * @throws RESOURCE_EXHAUSTED if it exceeds the limit, the quota or the disk
   * @throws the errors of `FilesService.pinAdd`
   */
  async take(
    { order, follow }: NameRecord,
    options: { signal: AbortSignal; timeoutMs?: number; onEvent?: (event: FetchEvent) => unknown },
  ): Promise<void> {
    const { signal, timeoutMs, onEvent } = options
    const { book, holder, references, pinAdd, peerId } = this.#components
    const claim = claimOf(order)
    const keep = async (pin: Partial<FetchPin>) => {
      const entries = follow?.maxEntries && { maxEntries: follow.maxEntries }
      const request = { ...pin, ...entries, ...(timeoutMs && { timeoutMs }) }
      for await (const event of pinAdd(order, request, signal)) onEvent?.(event)
    }
    const pin = await references.pinOf(order.cid)
    const own = pin && claimsOf(pin).find(({ by }) => by === claim.by)
    if (own !== undefined && onEvent === undefined) {
      if (own.expiresAt !== claim.expiresAt) await references.pin(order.cid, { claim })
    } else if (follow === undefined && order.publisher !== peerId)
      await holder.storeVersion(order, keep, signal)
    else {
      const limitBytes = follow?.sizeBytesMax ?? Infinity
      if (order.sizeBytes > limitBytes) throw tooLarge(humanBytes(order.sizeBytes), limitBytes)
      const name = pin ? '' : follow?.name || splitLabel(order.label).label
      // A pin without a record would never be retired, so the record is written first.
      const approve = async () => void (await book.put(order))
      const limits = { sizeBytesMax: order.sizeBytes, guard: guardOf(limitBytes) }
      await keep({ name, claim, approve, ...limits })
    }
    await book.put(order)
  }

  /**
   * Ends the versions that a complete newer one has replaced, once no peer may be fetching them.
   *
   * @returns the monotonic time at which to call it again, or Infinity
   */
  async retireOld(record: NameRecord): Promise<number> {
    const { book, readers } = this.#components
    const served = await this.served(record)
    if (this.#isLearned(record.order)) return Infinity
    const older = book.versions(record.order).filter((version) => version !== served)
    let againMs = Infinity
    for (const { order } of older) {
      if (!(await this.#isClaimed(order))) continue
      if (!this.#replacedMs.has(order)) this.#replacedMs.set(order, performance.now())
      const untilMs = readers.neededUntil(this.#replacedMs.get(order)!)
      if (untilMs > performance.now()) againMs = Math.min(againMs, untilMs)
      else await this.#end(order)
    }
    if (older.length > 0) await this.#trim(record)
    return againMs
  }

  /** Stops serving all versions of a name at once. A follower or a friend keeps their chunks. */
  async endAll(record: NameRecord): Promise<void> {
    const { book, references, clock } = this.#components
    const hasExpired = endOfName(record.order, clock.now()) === 'expired'
    for (const { order } of book.versions(record.order)) {
      // A pin with this end expires by itself, but only once the clock is confirmed.
      const pin = hasExpired ? await references.pinOf(order.cid) : undefined
      if (pin?.expiresAt !== record.order.expiresAtMs) await this.#end(order)
    }
    // The keeper must see the end too.
    if (book.get(record.order)) await book.put(record.order)
    if (!this.#isLearned(record.order)) await this.#trim(record)
  }

  /** Releases all versions of a name, and forgets their orders. */
  async dropAll({ order }: NameRecord): Promise<void> {
    for (const version of this.#components.book.versions(order))
      await this.#drop(version, 'the name was unpinned')
  }

  async #end({ cid, ...name }: CopyOrder): Promise<void> {
    const { book, references } = this.#components
    const wasClaimed = await references.endPin(cid, idOfName(name))
    // A person who has moved or ended the name on this machine has the files themselves.
    if (wasClaimed && book.name(name)?.order.decidedAtMs !== undefined)
      await references.dropEnded([cid])
  }

  /** Checks whether this node has learned its own order from a peer, which never releases anything. */
  #isLearned({ publisher, decidedAtMs }: CopyOrder): boolean {
    return publisher === this.#components.peerId && decidedAtMs === undefined
  }

  /** Forgets the old versions that are gone, and releases the oldest if there are too many. */
  async #trim(record: NameRecord): Promise<void> {
    const { book, holder, store, references, quotaBytes, peerId } = this.#components
    const { order: newest, follow } = record
    const isFriend = follow === undefined && newest.publisher !== peerId
    if (isFriend) await holder.trim(newest.publisher)
    const ended = new Set<string>()
    for await (const pin of references.endedPins())
      if (claimsOf(pin)[0]!.by === idOfName(newest)) ended.add(formatCid(pin.cid))
    const kept: OrderRecord[] = []
    let endedCount = 0
    for (const version of book.versions(newest)) {
      const { cid } = version.order
      if (await this.#isClaimed(version.order)) kept.push(version)
      else if (!ended.has(formatCid(cid))) {
        // The keeper still shows the newest order to its holders.
        if (!cid.equals(newest.cid)) await book.delete(version)
      } else if (++endedCount <= ENDED_VERSIONS_MAX) kept.push(version)
      else await this.#drop(version, 'there are newer versions')
    }
    const limitBytes = follow?.sizeBytesMax ?? ((isFriend && quotaBytes) || Infinity)
    const totalBytesMax = LIMITS_IN_TOTAL * withManifests(limitBytes)
    const declaredBytes = kept.reduce((sum, { order }) => sum + order.sizeBytes, 0)
    if (
      limitBytes === Infinity ||
      (declaredBytes <= limitBytes && kept.length <= ENDED_VERSIONS_MAX + 1)
    )
      return
    const state = () => `${limitBytes} ${kept.map(({ order }) => formatCid(order.cid))}`
    if (this.#fitting.get(record) === state()) return
    const tally = new BlockTally(store)
    while (
      kept.length > 1 &&
      (await tally.count(kept.map(({ order }) => order.cid))) > totalBytesMax
    )
      await this.#drop(kept.pop()!, 'the newer versions need its space')
    this.#fitting.set(record, state())
  }

  async #drop(version: OrderRecord, reason: string): Promise<void> {
    const { book, references, log } = this.#components
    const { cid } = version.order
    const { label } = splitLabel(version.order.label)
    await this.#end(version.order)
    if ((await references.dropEnded([cid])).length > 0)
      log.info({ cid: formatCid(cid), label, reason }, 'released a version of a name')
    await book.delete(version)
  }

  async #isClaimed(order: CopyOrder): Promise<boolean> {
    const pin = await this.#components.references.pinOf(order.cid)
    return pin !== undefined && claimsOf(pin).some(({ by }) => by === idOfName(order))
  }
}

function withManifests(limitBytes: number): number {
  return limitBytes * (1 + MANIFEST_SHARE) + MANIFEST_BYTES
}

/** Stops a transfer that exceeds the limit although its declared size doesn't. */
function guardOf(limitBytes: number): FetchPin['guard'] {
  let fetchedBytes = 0
  return {
    inspect: async () => {},
    onFetched: async (_, bytes) => {
      fetchedBytes += bytes
      if (fetchedBytes > withManifests(limitBytes))
        throw tooLarge('more than its declared size', limitBytes)
    },
  }
}

function tooLarge(size: string, limitBytes: number): DpsError {
  return new DpsError(
    'RESOURCE_EXHAUSTED',
    `it needs ${size}, but the limit for this name is ${humanBytes(limitBytes)}`,
    { hint: 'to raise the limit, run: dps-node pin add TICKET --max-size 10GB' },
  )
}
