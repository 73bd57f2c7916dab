/** The holder's side of orders for copies: admits and stores copies, and proves that it has them. */
import type { CID } from 'multiformats/cid'
import {
  type AbortOptions,
  type Clock,
  DAY_MS,
  DpsError,
  delay,
  HOUR_MS,
  toDpsError,
} from '../../base/index.js'
import { formatCid } from '../../content/index.js'
import { type Challenge, encodeProofs, prove } from '../../healing/index.js'
import type { FetchPin } from '../../read/index.js'
import {
  type ChunkStore,
  claimsOf,
  copyName,
  type PinClaim,
  type References,
} from '../../store/index.js'
import type { PinIntegrity } from '../pin-integrity.js'
import { hasPeerList, listsPeer } from './chosen-peers.js'
import type { CopyAnswer, CopyOrder } from './codec.js'
import { idOfName, keyOf, type NameRecord, type OrderBook, type OrderRecord } from './order-book.js'
import { CopySpace, type CopySpaceComponents, type SpaceReservation } from './space.js'
import type { CopySurvey } from './survey.js'

/** Lifetime of an order without a `--ttl`. */
export const ORDER_MS = 30 * DAY_MS
/** How far the publisher's clock may be ahead. */
const CLOCK_AHEAD_MS = 25 * HOUR_MS
/** How long after its expiry a publisher keeps a withdrawal for the holders that were offline. */
const OWED_MS = 365 * DAY_MS
/** A publisher may choose an expiry that is no valid date, which would break the list of pins. */
const DATE_MS_MAX = Date.UTC(9999, 0)
const PUBLIC_WAIT_MS = 5_000
const TIE_ROUNDS_MAX = 6
const TIE_PAUSE_MS = 2_000

export interface CopyHolderComponents extends Omit<CopySpaceComponents, 'orderedBy'> {
  book: OrderBook
  integrity: Pick<PinIntegrity, 'isIntact' | 'doubt'>
  store: CopySpaceComponents['store'] & Pick<ChunkStore, 'quarantine'>
  references: CopySpaceComponents['references'] &
    Pick<References, 'pin' | 'pinOf' | 'endPin' | 'assignClaims' | 'arePublic' | 'isPublicNow'>
  clock: Pick<Clock, 'now'>
  /** Checks whether this node stores copies for a publisher. */
  isAllowed(publisher: string): boolean
  peerId: string
}

/** Fetches and pins the content from the requesting peer. */
export type KeepCopy<T> = (pin: Partial<FetchPin>) => Promise<T>

/** Decides which copies this node stores for other publishers, and responds to checks. */
export class CopyHolder {
  readonly #components: CopyHolderComponents
  /** The newest orders of the content that is being fetched, by key. */
  readonly #fetching = new Map<string, { order: CopyOrder }>()
  readonly #space: CopySpace

  constructor(components: CopyHolderComponents) {
    this.#components = components
    const orderedBy = (publisher: string, without?: string) =>
      components.book
        .list()
        .filter(({ order }) => order.publisher === publisher && !this.#isOver(order))
        .filter(({ order }) => without === undefined || order.label !== without)
        .map(({ order }) => order)
    this.#space = new CopySpace({ ...components, orderedBy })
  }

  /**
   * Brings the pins in line with the orders, after a crash between the two writes, and migrates pins
   * without claims. Call it once the book is loaded.
   */
  async start(): Promise<void> {
    const { book, peerId } = this.#components
    for (const { order } of book.list()) {
      if (order.publisher === peerId || order.label) continue
      await this.#assignClaims(order.cid)
      await this.#endIfWithdrawn(order)
    }
  }

  /** Migrates a pin without claims. Such a pin is named after the publisher if it began as a copy. */
  async #assignClaims(cid: CID): Promise<void> {
    const { book, references, peerId } = this.#components
    const pin = await references.pinOf(cid)
    if (pin === undefined || pin.claims !== undefined) return
    const orders = book
      .list(cid)
      .flatMap(({ order }) => (order.publisher === peerId || order.label ? [] : order))
    const isCopy = orders.some(({ publisher }) => pin.name === copyName(publisher))
    const [own] = claimsOf(pin) as [PinClaim]
    const claims = orders.flatMap((order) =>
      isCopy || !this.#isOver(order) ? { ...own, by: order.publisher } : [],
    )
    // A copy can't have outlasted its --ttl unless somebody else wanted it.
    const outlasts = (order: CopyOrder) => order.isTtl && own.expiresAt === undefined
    const isOwn = !isCopy || orders.every(outlasts)
    if (claims.length > 0) await references.assignClaims(cid, isOwn ? [own, ...claims] : claims)
  }

  /**
   * Responds to a check, and adopts the order if it replaces one that this node keeps. The response to an
   * order that ends a publication is `holds` only if this node still serves it for another reason.
   *
   * @throws DATA_LOSS if this node knows that its copy is damaged
   * @throws the errors of {@link store} if this node neither has a copy nor would store one
   */
  async answer(shown: CopyOrder, challenge: Challenge, options: AbortOptions): Promise<CopyAnswer> {
    const { store, references, integrity } = this.#components
    // A follower may leave at any time, so it doesn't count as one of the wanted copies.
    if (shown.label && shown.publisher !== this.#components.peerId) this.#requireAllowed(shown)
    const arriving = this.#fetching.get(keyOf(shown))
    if (arriving && shown.sequence > arriving.order.sequence) arriving.order = shown
    const record = (await this.recordOf(shown)) && (await this.adopt(shown))
    const order = record && record.order.sequence > shown.sequence ? record.order : undefined
    const holds =
      record !== undefined &&
      (shown.isEnded && order === undefined
        ? await references.isPublicNow(shown.cid, options)
        : await this.#holds(record))
    if (holds) {
      // A proof for any other block would reveal that this node has it.
      const digests = challenge.ranges.map(({ digest }) => digest)
      const arePublic = await references.arePublic(digests, { ...options, waitMs: PUBLIC_WAIT_MS })
      if (arePublic.includes(false)) throw new DpsError('NOT_FOUND', 'a block is not stored here')
      const proofs = await prove(store, challenge, options)
      if (proofs.some(({ length }) => length === 0)) await integrity.doubt(shown.cid, digests)
      if (digests.length === 0 || (await integrity.isIntact(shown.cid, options)))
        return { state: 'holds', order, proofs: encodeProofs(proofs) }
      if (order === undefined)
        throw new DpsError('DATA_LOSS', 'its copy is damaged, and waits for a repair')
    }
    // The caller needs the newer order even from a peer without a copy, such as a publisher that has
    // withdrawn it.
    if (order !== undefined) return { state: 'accepts', order }
    if (this.#fetching.has(keyOf(shown))) return { state: 'fetching' }
    await this.#admit(shown)
    // A version may take the space of the ones that it replaces, as in `store`.
    const freeBytes = await this.#space.offer({ ...shown, replaces: shown.label })
    return { state: 'accepts', freeBytes }
  }

  /**
   * Returns the record of an order. It is deleted instead once the order has expired and the content
   * is no longer pinned. Until then it counts towards the quota, and can be renewed.
   */
  async recordOf(order: CopyOrder): Promise<OrderRecord | undefined> {
    const { book, references, clock, peerId } = this.#components
    const record = book.get(order)
    // The versions of a name are deleted by `KeptNames`.
    if (record === undefined || order.label) return record
    const untilMs =
      order.publisher === peerId ? keptUntilMs(record.order) : record.order.expiresAtMs
    if (untilMs > clock.now()) return record
    if ((await references.pinOf(order.cid)) !== undefined) return record
    await book.delete(record)
    return undefined
  }

  /** Stores an order unless a newer one is known, and extends or ends the pin of its content to match. */
  async adopt(order: CopyOrder): Promise<OrderRecord> {
    const { book, references, isAllowed, peerId } = this.#components
    if (order.publisher === peerId) return await book.put(order)
    if (order.label) {
      // `KeptNames` manages the pins of a name, but the response must already reflect an end.
      const record = await book.put(order)
      await this.#endIfWithdrawn(book.name(order)!.order)
      return record
    }
    const known = book.get(order)
    // A --ttl applies even if it ran out while this node was offline.
    const isWanted = this.isActive(order) || (order.copies > 0 && order.isTtl)
    const isRenewal = order.sequence > (known?.order.sequence ?? 0) && isWanted
    // What is published again after its end must be admitted like a new copy.
    if (
      isRenewal &&
      known !== undefined &&
      this.#isOver(known.order) &&
      !(await this.#holds(known))
    )
      return known
    const pin = isRenewal && isAllowed(order.publisher) && (await references.pinOf(order.cid))
    const claim = claimOf(order)
    const isSame = ({ by, expiresAt }: PinClaim) => by === claim.by && expiresAt === claim.expiresAt
    if (pin && !claimsOf(pin).some(isSame)) await references.pin(order.cid, { claim })
    const record = await book.put(order)
    await this.#endIfWithdrawn(record.order)
    return record
  }

  async #endIfWithdrawn(order: CopyOrder): Promise<void> {
    if (order.isEnded) await this.#components.references.endPin(order.cid, claimOf(order).by)
  }

  /** Checks whether this node keeps a copy under this order. */
  async #holds({ order }: OrderRecord): Promise<boolean> {
    const pin = order.isEnded ? undefined : await this.#components.references.pinOf(order.cid)
    // A pin expires only by a confirmed clock, so it may outlast the order.
    const isClaimed = pin?.expiresAt === order.expiresAtMs
    return pin !== undefined && (isClaimed || !this.#isOver(order))
  }

  /** Checks whether the publisher wants its content to be served no longer. */
  #isOver({ isEnded, isTtl, expiresAtMs }: CopyOrder): boolean {
    return isEnded === true || (isTtl && expiresAtMs <= this.#components.clock.now())
  }

  /** Checks whether an order has neither expired nor been withdrawn. */
  isActive({ copies, expiresAtMs }: CopyOrder): boolean {
    return copies > 0 && expiresAtMs > this.#components.clock.now()
  }

  /**
   * Stores a copy for an order.
   *
   * @param request.newSurvey starts a survey. Unless the publisher itself asks, the copy is kept only
   *   if too few others can prove theirs, so that replaying an order spreads nothing
   * @throws PERMISSION_DENIED if this node keeps nothing for the publisher or has unpinned this, or
   *   if another peer asks and the publisher has not chosen this node
   * @throws RESOURCE_EXHAUSTED if the disk or the publisher's quota is too small
   * @throws FAILED_PRECONDITION if the order has expired, or has been replaced
   * @throws ALREADY_EXISTS if the copy is already on its way, or is not needed
   */
  async store<T>(
    request: { cid: CID; by: string; order: CopyOrder; signal: AbortSignal },
    keep: KeepCopy<T>,
    newSurvey: (order: CopyOrder, signal: AbortSignal) => CopySurvey,
  ): Promise<T> {
    const { order } = request
    try {
      return await this.#store(request, keep, newSurvey)
    } catch (error) {
      // A name must be able to move even if the quota has no space for two versions.
      const isUpdate = order.label && this.#components.book.versions(order).length > 0
      if (!isUpdate || toDpsError(error).code !== 'RESOURCE_EXHAUSTED') throw error
      return await this.#store({ ...request, replaces: order.label }, keep, newSurvey)
    }
  }

  /** Like {@link store}, for a version of a name that this node fetches without being asked. */
  storeVersion<T>(order: CopyOrder, keep: KeepCopy<T>, signal: AbortSignal): Promise<T> {
    const request = { cid: order.cid, by: order.publisher, order, signal }
    return this.store(request, keep, () => {
      throw new DpsError('INTERNAL', 'only a repair needs a survey')
    })
  }

  /** Releases a publisher's oldest ended copies until the rest fit into its quota. */
  trim(publisher: string): Promise<void> {
    return this.#space.trim(publisher)
  }

  async #store<T>(
    {
      replaces,
      ...request
    }: Parameters<CopyHolder['store']>[0] & { replaces?: string | undefined },
    keep: KeepCopy<T>,
    newSurvey: (order: CopyOrder, signal: AbortSignal) => CopySurvey,
  ): Promise<T> {
    const { book, references } = this.#components
    const { cid, by, order, signal } = request
    if (!order.cid.equals(cid))
      throw new DpsError('INVALID_ARGUMENT', 'the order is for another CID')
    const isRepair = by !== order.publisher
    // A holder of 0.5.0 ignores the list.
    if (isRepair && hasPeerList(order) && !listsPeer(order, this.#components.peerId))
      throw new DpsError('PERMISSION_DENIED', 'the publisher has not chosen this node')
    const isPinned = (await references.pinOf(cid)) !== undefined
    const known = book.get(order)
    if ((isRepair && known && (await this.#holds(known))) || this.#fetching.has(keyOf(order)))
      throw new DpsError('ALREADY_EXISTS', 'this node already has a copy, or is fetching one')
    const arriving = { order }
    this.#fetching.set(keyOf(order), arriving)
    let guard: SpaceReservation | undefined
    try {
      await this.#admit(order)
      guard = await this.#space.reserve({ ...order, replaces })
      if (isRepair) {
        const survey = newSurvey(order, signal)
        await survey.showOrder()
        if (!this.isActive(survey.order)) throw unneeded()
      }
      const approve: FetchPin['approve'] = async () => {
        await this.#admit(arriving.order)
        await guard!.confirm()
        if (isRepair) await this.#requireShortage(() => newSurvey(order, signal), signal)
        // A version without a record would never be retired, so the record is written first.
        if (order.label && book.name(order) !== undefined) await book.put(order)
      }
      const pin = { claim: claimOf(order), sizeBytesMax: order.sizeBytes, guard, approve }
      const kept = await keep(isPinned ? pin : { ...pin, name: copyName(order.publisher) })
      await book.put(order)
      // A withdrawal may have arrived during the transfer.
      await this.adopt(arriving.order)
      await this.#space.trim(order.publisher)
      // The sender checks the copy next, and only public blocks are proven.
      await references.isPublicNow(cid, { signal })
      return kept
    } finally {
      guard?.release()
      this.#fetching.delete(keyOf(order))
    }
  }

  /**
   * Checks that too few other peers prove a copy. Peers that are finishing one at the same time go in
   * the order of their ids, but are not awaited for long, because anyone can claim that.
   */
  async #requireShortage(newSurvey: () => CopySurvey, signal: AbortSignal): Promise<void> {
    for (let round = 1; ; round++) {
      const survey = newSurvey()
      await Promise.all([survey.checkKnown(), survey.search()])
      const { order } = survey
      const others = survey.peers.filter(({ peerId }) => peerId !== order.publisher)
      const held = others.filter(({ state }) => state === 'holds').length
      if (!this.isActive(order) || held >= order.copies) throw unneeded()
      const { peerId: self } = this.#components
      const ahead = others.filter(
        ({ peerId, state }) => state === 'fetching' && peerId < self,
      ).length
      if (held + ahead < order.copies || round === TIE_ROUNDS_MAX) return
      await delay(TIE_PAUSE_MS * round, { signal })
    }
  }

  #requireAllowed({ publisher }: CopyOrder): void {
    const { isAllowed, peerId } = this.#components
    if (publisher !== peerId && isAllowed(publisher)) return
    throw new DpsError('PERMISSION_DENIED', `this node keeps no copies for ${publisher}`, {
      hint: 'add the peer id to exchange.allow on the other node',
    })
  }

  /** A name that this node already keeps moves even after its order has expired. */
  #admitVersion(order: CopyOrder, { order: known, isUnpinned }: NameRecord): void {
    if (isUnpinned)
      throw new DpsError('PERMISSION_DENIED', 'the owner of this node has unpinned this name')
    const newest = known.sequence >= order.sequence ? known : order
    if (!newest.cid.equals(order.cid) || newest.copies === 0 || this.#isOver(newest))
      throw new DpsError('FAILED_PRECONDITION', 'the order has expired or been replaced')
  }

  /** Checks whether this node would store a copy if it had the space. */
  async #admit(order: CopyOrder): Promise<void> {
    const { book, references, clock } = this.#components
    const { cid } = order
    this.#requireAllowed(order)
    const name = order.label ? book.name(order) : undefined
    if (name !== undefined) return this.#admitVersion(order, name)
    const known = (await this.recordOf(order))?.order
    if (!this.isActive(order) || order.sequence < (known?.sequence ?? 0))
      throw new DpsError('FAILED_PRECONDITION', 'the order has expired or been replaced')
    if (!order.isTtl && order.expiresAtMs > clock.now() + ORDER_MS + CLOCK_AHEAD_MS)
      throw new DpsError(
        'FAILED_PRECONDITION',
        'the clock of the publisher or of this node is wrong',
      )
    const isPinned = (await references.pinOf(cid)) !== undefined
    if (known !== undefined && !this.#isOver(known) && !isPinned)
      throw new DpsError(
        'PERMISSION_DENIED',
        `the owner of this node has unpinned ${formatCid(cid)}`,
      )
  }
}

/** Returns the time until which a publisher keeps an order without a label in any case. */
export function keptUntilMs({ expiresAtMs, isEnded, sizeBytes }: CopyOrder): number {
  // Every `pin rm` leaves a withdrawal. One that had no order to end has no size, and is owed to nobody.
  return expiresAtMs + (isEnded && sizeBytes > 0 ? OWED_MS : 0)
}

/** Returns the claim under which the content of an order is pinned. Each name has its own. */
export function claimOf(
  order: Pick<CopyOrder, 'publisher' | 'label' | 'isTtl' | 'expiresAtMs'>,
): PinClaim {
  const { publisher, label, isTtl, expiresAtMs } = order
  return {
    by: label ? idOfName(order) : publisher,
    ...(isTtl && { expiresAt: Math.min(expiresAtMs, DATE_MS_MAX) }),
  }
}

function unneeded(): DpsError {
  return new DpsError('ALREADY_EXISTS', 'the publisher wants no additional copy')
}
