/**
 * Records why each chunk is kept and who may read it: pins, placements, shared copies and leases.
 * The garbage collector may free a chunk only if nothing here keeps it.
 *
 * A change to a root is written in one synced batch together with a request to update its reference
 * counts, so a crash can't separate the two. The counts are updated later, by
 * {@link References.settle}, because that requires reading manifests. Root changes and counting
 * rounds share one serial queue.
 *
 * Because the counts lag behind the roots, they are not enough to justify a deletion. A sweep (one
 * run of the collector) therefore checks each chunk again, synchronously, in the same event loop
 * turn in which it marks the chunk for deletion. See {@link Sweep}. Between storing its chunks and
 * having its root counted, an operation is protected by its lease. If a root is added without a
 * lease, nothing is freed until that root has been counted.
 *
 * When in doubt, chunks are kept. Nothing is freed while `meta/` is corrupt, while a referenced
 * manifest is unreadable, or while a caller of {@link References.keepEverything} is active.
 */
import type { CID } from 'multiformats/cid'
import {
  type AbortOptions,
  type Clock,
  type DpsError,
  EARLIEST_MS,
  isWrongDate,
  type Part,
  SerialQueue,
  systemClock,
} from '../../base/index.js'
import { cidOf, DIGEST_BYTES, type Digest, digestKey, digestOf } from '../../content/index.js'
import { BOTH_COPIES } from '../../leveldb/index.js'
import { type Log, silentLog } from '../../observability/index.js'
import type { ChunkInfo, ChunkStore } from '../chunks/chunk-store.js'
import type { Lease } from '../lease.js'
import { Blockers } from './callers.js'
import type { HeldContents } from './held-contents.js'
import { IncompleteContents } from './incomplete.js'
import { type LeaseInit, Leases } from './leases.js'
import { type MetaDb, textTable } from './meta.js'
import type { PinOptions, PlaceOptions, ReleaseOptions, UnplaceOptions } from './options.js'
import { claimedBy, claimsOf, copyName, ENDED_AT, OWNER, type PinClaim } from './pin-claims.js'
import { PublicContents } from './public-contents.js'
import { Readers } from './readers.js'
import { type MetaBatch, ReferenceCounts, ROUND_ITEMS_MAX } from './reference-counts.js'
import {
  isFile,
  type KeptRoot,
  type KeptRootsOptions,
  type Pin,
  type PinRow,
  type Placement,
  Roots,
  rootDigest,
} from './roots.js'
import type { Sweep } from './sweep.js'
import { Uncollected } from './uncollected.js'
import { UnreferencedChunks } from './unreferenced.js'

export interface ReferencesComponents {
  meta: MetaDb
  store: Pick<
    ChunkStore,
    'get' | 'info' | 'nextSequence' | 'diskSequences' | 'listStored' | 'stats'
  >
  /**
   * Returns false while any of the store's disks is unavailable or failing.
   * @default always true
   */
  hasAllDisks?(): boolean
  clock?: Clock
  log?: Log
}

export interface ReferencesInit {
  /**
   * Whether this node serves other peers. Reference counts for public chunks are maintained only if
   * it does.
   * @default false
   */
  serves?: boolean
}

/**
 * Maximum number of new references that a garbage collection sweep tracks. Once the limit is
 * reached, the sweep stops freeing chunks.
 */
const NEW_REFERENCES_MAX = 100_000
/** Pause before due pins are checked again, if the clock is in doubt or the disk is full. */
const EXPIRY_RETRY_MS = 1_000
/**
 * Key ranges of the short-lived rows (leases and pending count updates) that also protect chunks.
 * These rows are not mirrored, so their tables are verified instead.
 */
const NOT_MIRRORED = ['!lease', '!refs-work!'].map((prefix) => ({
  gte: Buffer.from(prefix),
  lt: Buffer.from(prefix + '\xff'.repeat(DIGEST_BYTES), 'latin1'),
}))

/**
 * Manages the roots, reference counts and leases that determine which chunks garbage collection
 * must keep.
 */
export class References implements Part {
  readonly serviceId = 'references'
  /**
   * Placed objects that have, or may have, missing chunks. An object with no stored chunks yet is
   * listed only here, and is not kept until {@link References.place} is called for it.
   */
  readonly incomplete: IncompleteContents
  /** Tracks the stored chunks that have no references. */
  readonly unreferenced: UnreferencedChunks
  readonly #meta: MetaDb
  readonly #store: ReferencesComponents['store']
  readonly #clock: Clock
  readonly #log: Log
  readonly #serves: boolean
  readonly #roots: Roots
  readonly #public: PublicContents
  readonly #flags: ReturnType<typeof textTable>
  readonly uncollected: Uncollected
  readonly #leases: Leases
  readonly #counts: ReferenceCounts
  /**
   * Number of changes to the roots so far. `#settledChanges` is the last change that the counts
   * include.
   */
  #changes = 1
  #settledChanges = 0
  /**
   * The value of `#changes` after the last pin that was added without a lease. `#pinsWithoutLease`
   * is the number of these pins that are still being written.
   */
  #lastPinWithoutLease = 0
  #pinsWithoutLease = 0
  #unreadable: DpsError[] = []
  /** Serialises changes to the roots and counting rounds. */
  readonly #changing = new SerialQueue()
  readonly #settling = new SerialQueue()
  /** The callers that are currently preventing all chunks from being freed. */
  readonly #keepers = new Blockers()
  readonly #formerKeepers = new Blockers()
  // When the last reader finishes, its object must be recounted.
  readonly #readers = new Readers(() => this.#changes++)
  readonly #newReferences = new Set<string>()
  readonly #onShare = new Set<(cid: CID) => Promise<void>>()
  readonly #onPrivate = new Set<(digests: readonly Digest[]) => void>()
  readonly #onUnpin = new Set<Parameters<References['onUnpin']>[0]>()
  /** No pin expires before this time, in milliseconds since the epoch. */
  #nextExpiryMs = 0
  /** Both clocks at the last attempt to remove due pins that has left some behind. */
  #expiryTried: { nowMs: number; monotonicMs: number } | undefined
  #expiring: Promise<void> | undefined
  #sweeps = 0

  constructor(
    {
      meta,
      store,
      hasAllDisks = () => true,
      clock = systemClock,
      log = silentLog,
    }: ReferencesComponents,
    { serves = false }: ReferencesInit = {},
  ) {
    this.#meta = meta
    this.#store = store
    this.#clock = clock
    this.#log = log
    this.#serves = serves
    const roots = new Roots(meta, clock)
    this.#roots = roots
    this.#flags = textTable(meta, 'refs-flags')
    this.incomplete = new IncompleteContents(meta)
    this.#leases = new Leases(meta, clock, () => store.nextSequence)
    this.uncollected = new Uncollected(() => store.nextSequence)
    this.#public = new PublicContents(meta, store, {
      areRoots: (digests) => roots.arePublic(digests),
      roots: () => roots.allPublic(),
      onReleased: (digests) => {
        for (const listener of this.#onPrivate) listener(digests)
      },
      exclusive: (work) => this.#changing.run(work),
      log,
    })
    this.unreferenced = new UnreferencedChunks({
      meta,
      store,
      hasAllDisks,
      settle: (options) => this.settleOrThrow(options),
      areReferenced: (digests) => this.areReferenced(digests),
      exclusive: (work) => this.#changing.run(work),
    })
    this.#counts = new ReferenceCounts(meta, store, {
      name: 'refs',
      sync: true,
      areRoots: (digests) => roots.areKept(digests),
      isRead: (key) => this.#readers.keepUnreferenced(key),
      exclusive: (work) => this.#changing.run(work),
      rowsFor: (released, referenced) => this.unreferenced.rowsFor(released, referenced),
      onReferenced: (key) => {
        if (this.#sweeps > 0) this.#newReferences.add(key)
      },
    })
  }

  /**
   * Loads the saved state, checks for a rolled-back disk, and resumes any pending recount. Call it
   * after the chunk store has started.
   */
  async start(): Promise<void> {
    await this.#leases.load()
    await this.#roots.load()
    await this.incomplete.load()
    await this.unreferenced.load()
    await this.incomplete.checkDisk(this.#store, this.placed())
    if ((await this.#flags.get(RECOUNT)) !== undefined) await this.#recount()
    if (this.#serves) this.#public.start()
  }

  /** Stops background counting and waits for pending changes to finish. */
  async stop(): Promise<void> {
    await this.#public.stop()
    await this.#expiring
    await this.#settling.settled()
    await this.#changing.settled()
  }

  /**
   * Pins a CID, and resolves once the pin is durable. Pinning it again keeps the creation time and
   * the later of the two expiry times, and replaces the name if a new one is given.
   *
   * @returns the existing pin if it lasts longer than the requested lifetime
   */
  async pin(cid: CID, options: PinOptions = {}): Promise<Pin | undefined> {
    const { name = '', ttlMs = 0, lease, isIntended, signal } = options
    signal?.throwIfAborted()
    return this.#addRoots(lease, async () => {
      const now = this.#clock.now()
      const before = await this.pinOf(cid)
      const earlier = before === undefined ? [] : this.#liveClaims(before)
      const wanted = options.claim ?? { by: OWNER, ...(ttlMs !== 0 && { expiresAt: now + ttlMs }) }
      const endOf = ({ expiresAt = Infinity }: Pick<PinClaim, 'expiresAt'>) => expiresAt
      const own = options.claim ? undefined : earlier.find(({ by }) => by === OWNER)
      const claim = own !== undefined && endOf(own) > endOf(wanted) ? own : wanted
      const createdAt = before?.createdAt ?? now
      const askedBefore = before?.askedAt ?? createdAt
      const restoredAt = own === undefined ? 0 : askedBefore
      const askedAt = options.claim ? askedBefore : options.isRestored ? restoredAt : now
      const row: PinRow = {
        name: name || (before?.name ?? ''),
        createdAt,
        ...(askedAt !== createdAt && { askedAt }),
        ...((isIntended || before?.isIntended) && { isIntended: true }),
        ...claimedBy([...earlier.filter(({ by }) => by !== claim.by), claim]),
      }
      await this.#setPin(cid, withTrueName(row, before))
      return endOf(row) > endOf(wanted) ? before : undefined
    })
  }

  #liveClaims(pin: Pin): PinClaim[] {
    const { createdAt } = pin
    return claimsOf(pin).filter((claim) => !this.#roots.isExpired({ ...claim, createdAt }))
  }

  /**
   * Removes one party's claim to a pin, and resolves once that is durable. If nobody else wants the pin,
   * it is ended: it is no longer public, but keeps its chunks until {@link dropEnded} is called.
   *
   * @returns whether the party had a claim
   */
  endPin(cid: CID, by: string): Promise<boolean> {
    return this.#change(async () => {
      const pin = await this.pinOf(cid)
      if (pin === undefined || !claimsOf(pin).some((claim) => claim.by === by)) return false
      const { cid: _, claims: __, expiresAt: ___, ...rest } = pin
      const others = this.#liveClaims(pin).filter((claim) => claim.by !== by)
      const claims = others.length > 0 ? others : [{ by, expiresAt: ENDED_AT }]
      await this.#setPin(cid, withTrueName({ ...rest, ...claimedBy(claims) }, pin))
      return true
    })
  }

  /** Records who wants a pin that was stored without claims. */
  assignClaims(cid: CID, claims: PinClaim[]): Promise<void> {
    return this.#change(async () => {
      const row = await this.#roots.pinRow(cid)
      if (row !== undefined && row.claims === undefined) await this.#setPin(cid, { ...row, claims })
    })
  }

  /** Lists the pins that {@link endPin} has ended, and whose chunks are still kept. */
  async *endedPins(): AsyncGenerator<Pin> {
    for await (const cid of this.#roots.endedPins()) {
      const row = await this.#roots.pinRow(cid)
      if (row?.expiresAt === ENDED_AT) yield { cid, ...row }
    }
  }

  /** Returns the bytes that {@link dropEnded} would free. */
  async endedBytes(): Promise<number> {
    const release = this.#counts.simulateReleases()
    let bytes = 0
    for await (const cid of this.#roots.endedPins()) {
      if (bytes === 0) await this.settle()
      bytes += await release(digestOf(cid))
    }
    return bytes
  }

  /**
   * Releases the chunks of ended pins to the garbage collector.
   *
   * @param cids the pins to release. The default is all ended pins
   * @returns the CIDs of the released pins
   */
  async dropEnded(
    cids: AsyncIterable<CID> | Iterable<CID> = this.#roots.endedPins(),
  ): Promise<CID[]> {
    const dropped: CID[] = []
    for await (const cid of cids) {
      await this.#change(async () => {
        if ((await this.#roots.pinRow(cid))?.expiresAt !== ENDED_AT) return
        await this.#setPin(cid, undefined)
        dropped.push(cid)
      })
    }
    return dropped
  }

  /**
   * Registers a listener that is called whenever a pin has been removed or ended, or has expired.
   *
   * @returns a function that removes the listener
   */
  onUnpin(listener: (cid: CID) => void): () => void {
    this.#onUnpin.add(listener)
    return () => void this.#onUnpin.delete(listener)
  }

  #addRoots<T>(lease: Lease | undefined, work: () => Promise<T>): Promise<T> {
    const hasNoLease = lease === undefined
    if (hasNoLease) this.#pinsWithoutLease++
    return this.#change(work).finally(() => {
      if (!hasNoLease) return
      this.#pinsWithoutLease--
      this.#lastPinWithoutLease = this.#changes
    })
  }

  /**
   * Removes a pin, and resolves once the change is durable. It also stops sharing a fetched copy,
   * so that peers outside the cluster can read it only if it is reachable from another public root.
   *
   * @returns whether the CID had a pin, which may be an ended one
   */
  unpin(cid: CID, { signal }: AbortOptions = {}): Promise<boolean> {
    signal?.throwIfAborted()
    return this.#change(async () => {
      const before = await this.#roots.pinRow(cid)
      await this.#setPin(cid, undefined)
      return (
        before !== undefined && (before.expiresAt === ENDED_AT || !this.#roots.isExpired(before))
      )
    })
  }

  /**
   * Writes or removes a pin, and updates the file count.
   *
   * @param row undefined removes the pin. That, like ending it, also stops sharing the object
   */
  async #setPin(cid: CID, row: PinRow | undefined): Promise<void> {
    const before = await this.#roots.pinRow(cid)
    const [placement] = await this.placements([cid])
    const files = isFile(placement) ? 0 : Number(row !== undefined) - Number(before !== undefined)
    const isRemoval = row === undefined || row.expiresAt === ENDED_AT
    const set = (batch: MetaBatch) => {
      this.#roots.setPin(batch, cid, before, row)
      if (isRemoval) this.#roots.deleteShared(batch, cid)
    }
    if (!isRemoval) this.#nextExpiryMs = Math.min(this.#nextExpiryMs, row.expiresAt ?? Infinity)
    await this.#write([cid], set, { files, isRemoval })
    // It may have been hidden as overdue.
    if (!isRemoval) this.#expiryTried = undefined
    if (!isRemoval) return
    for (const listener of this.#onUnpin) listener(cid)
  }

  /** Lists the unexpired pins, sorted by the string form of their CIDs. */
  pins(options: AbortOptions = {}): AsyncGenerator<Pin> {
    return this.#roots.pins(options)
  }

  /** Returns the pin of a CID, or undefined if it is not pinned or its pin has expired. */
  async pinOf(cid: CID, { signal }: AbortOptions = {}): Promise<Pin | undefined> {
    signal?.throwIfAborted()
    return this.#roots.pinOf(cid)
  }

  /** Lists every root that must be complete on this node. Used for verification. */
  keptRoots(options: KeptRootsOptions = {}): AsyncGenerator<KeptRoot> {
    return this.#roots.keptRoots(options)
  }

  /** Returns the entries that {@link keptRoots} would list for the given CIDs. */
  keptAmong(cids: readonly CID[]): Promise<KeptRoot[]> {
    return this.#roots.keptAmong(cids)
  }

  /**
   * Lists the CIDs to announce, which are the pins and public placements. It doesn't read the
   * private placements.
   */
  announcedRoots(options: AbortOptions = {}): AsyncGenerator<CID> {
    return this.#roots.announced(options)
  }

  /**
   * Allows peers outside the cluster to read these fetched copies, and resolves once the change is
   * durable. Garbage collection may still free them.
   */
  async share(cids: readonly CID[], { signal }: AbortOptions = {}): Promise<void> {
    signal?.throwIfAborted()
    if (cids.length === 0) return
    await this.#change(() =>
      this.#write(cids, (batch, cid) => this.#roots.putShared(batch, cid), { isUrgent: false }),
    )
    await Promise.all([...this.#onShare].flatMap((listener) => cids.map(listener)))
  }

  /**
   * Registers a listener that {@link share} calls and awaits for each shared CID.
   *
   * @returns a function that removes the listener
   */
  onShare(listener: (cid: CID) => Promise<void>): () => void {
    this.#onShare.add(listener)
    return () => void this.#onShare.delete(listener)
  }

  /** Stops sharing all fetched copies. Call it before garbage collection frees them. */
  async endShares(options: AbortOptions = {}): Promise<void> {
    for await (const cids of this.#roots.shared(options)) await this.#endShares(cids)
  }

  /** Stops sharing the fetched copies whose root block is one of these chunks. */
  async endSharesOf(chunks: readonly Pick<ChunkInfo, 'kind' | 'digest'>[]): Promise<void> {
    const cids = chunks.map(({ kind, digest }) => cidOf(kind, digest))
    const isShared = await this.#roots.areShared(cids)
    await this.#endShares(cids.filter((_, i) => isShared[i]))
  }

  async #endShares(cids: readonly CID[]): Promise<void> {
    const remove = (batch: MetaBatch, cid: CID) => this.#roots.deleteShared(batch, cid)
    if (cids.length > 0) await this.#change(() => this.#write(cids, remove))
  }

  /** Checks whether a CID is itself a public root, and not merely reachable from one. */
  async isPublicRoot(cid: CID): Promise<boolean> {
    await this.expireDue()
    const [isPublic = false] = await this.#roots.arePublic([digestOf(cid)])
    return isPublic
  }

  /**
   * Checks whether peers outside the cluster may read each chunk.
   *
   * @param options.waitMs how long to wait for recent changes to be counted. A chunk that is not
   *   known to be public by then is treated as private
   */
  async arePublic(
    digests: readonly Digest[],
    options: AbortOptions & { waitMs: number },
  ): Promise<boolean[]> {
    await this.expireDue()
    return this.#public.includes(digests, options)
  }

  /**
   * Returns the digest of the public block that has this discovery key, if there is one. It waits like
   * {@link arePublic}.
   */
  async findPublic(
    key: Uint8Array,
    options: AbortOptions & { waitMs: number },
  ): Promise<Digest | undefined> {
    await this.expireDue()
    return this.#public.find(key, options)
  }

  /**
   * Registers a listener for the blocks that stop being public. That takes effect shortly afterwards.
   *
   * @returns a function that removes the listener
   */
  onPrivate(listener: (digests: readonly Digest[]) => void): () => void {
    this.#onPrivate.add(listener)
    return () => void this.#onPrivate.delete(listener)
  }

  /** Checks without waiting whether each chunk is public. In doubt, it counts as public. */
  async mayBePublic(digests: readonly Digest[]): Promise<boolean[]> {
    await this.expireDue()
    const wasExact = this.#public.isExact
    const isPublic = await this.#public.includes(digests, { waitMs: 0 })
    return isPublic.map((is) => is || !wasExact)
  }

  /**
   * Checks whether peers outside the cluster may read a CID, after counting all recent changes.
   * Unlike {@link arePublic}, it waits for as long as that takes.
   */
  async isPublicNow(cid: CID, options: AbortOptions = {}): Promise<boolean> {
    await this.expireDue()
    await this.#public.settle(options)
    return (await this.arePublic([digestOf(cid)], { ...options, waitMs: 0 }))[0]!
  }

  /**
   * Records that the cluster has placed objects on this node, so that they are kept. Resolves once
   * the placements are durable. Idempotent.
   *
   * @returns `werePublic` lists the objects that were already placed here as public
   */
  async place(
    cids: readonly CID[],
    { lease, isPublic = false, isSegment = false, isComplete, signal }: PlaceOptions = {},
  ): Promise<{ werePublic: CID[] }> {
    signal?.throwIfAborted()
    if (cids.length === 0) return { werePublic: [] }
    return this.#addRoots(lease, async () => {
      const before = await this.placements(cids)
      const werePublic = cids.filter((_, i) => before[i]?.isPublic)
      // Most objects are private and stay private, in which case the public counts don't change.
      const changesPublic = isPublic || werePublic.length > 0
      const put = (batch: MetaBatch, cid: CID) => {
        this.#roots.putPlaced(batch, cid, { isPublic, isSegment })
        if (changesPublic) this.#roots.notePublic(batch, cid, isPublic)
        if (isComplete === true) this.incomplete.delete(batch, cid)
        if (isComplete === false) this.incomplete.put(batch, cid)
      }
      const isPinned = await this.#roots.arePinned(cids)
      const changed = countDistinct(cids, (i) => !isPinned[i] && isFile(before[i]) === isSegment)
      await this.#write(cids, put, { changesPublic, files: isSegment ? -changed : changed })
      return { werePublic }
    })
  }

  /** Removes the placements of objects that the cluster no longer assigns to this node. */
  async unplace(cids: readonly CID[], { former, signal }: UnplaceOptions = {}): Promise<void> {
    signal?.throwIfAborted()
    if (cids.length === 0) return
    await this.#change(async () => {
      const before = await this.placements(cids)
      // Retain only objects that were actually placed here, because counting can't read manifests
      // that were never stored.
      const wasPlaced = new Set(cids.filter((_, i) => before[i] !== undefined))
      const changesPublic = before.some((placement) => placement?.isPublic)
      const remove = (batch: MetaBatch, cid: CID) => {
        this.#roots.deletePlaced(batch, cid)
        if (changesPublic) this.#roots.notePublic(batch, cid, false)
        this.incomplete.delete(batch, cid)
        if (former !== undefined && wasPlaced.has(cid)) this.#roots.former.put(batch, cid, former)
      }
      const isPinned = await this.#roots.arePinned(cids)
      const removed = countDistinct(cids, (i) => !isPinned[i] && isFile(before[i]))
      await this.#write(cids, remove, { changesPublic, files: -removed })
    })
  }

  /**
   * Modifies roots and requests their recount in a single synced write.
   *
   * @param options.files the amount by which the file count changes
   */
  async #write(
    cids: readonly CID[],
    into: (batch: MetaBatch, cid: CID) => void,
    { changesPublic = true, files = 0, isUrgent = true, isRemoval = false } = {},
  ): Promise<void> {
    // Read the count every time, because a failed write may still have reached the disk.
    const before = files === 0 ? 0 : await this.#roots.files()
    const batch = this.#meta.batch()
    if (files !== 0) this.#roots.setFiles(batch, before + files)
    for (const cid of cids) {
      const root = rootDigest(cid)
      this.#counts.requestCount(batch, root)
      if (changesPublic) this.#public.requestCount(batch, root)
      into(batch, cid)
    }
    this.incomplete.noteSequence(batch, this.#store)
    await batch.write({ sync: true })
    if (changesPublic) this.#public.changed({ isUrgent, isRemoval })
  }

  /**
   * Lists the objects that former clusters placed on this node. If `of` is given, lists only those
   * of that cluster.
   */
  former(options: AbortOptions & { of?: string } = {}): AsyncGenerator<CID[]> {
    return this.#roots.former.list(options)
  }

  /**
   * Releases the objects that former clusters placed on this node. If `of` is given, releases only
   * those of that cluster. While a caller of {@link keepFormer} is active, `select` is still called,
   * but nothing is released.
   */
  releaseFormer({
    select = async (cids) => cids,
    ...options
  }: ReleaseOptions & { of?: string } = {}): Promise<void> {
    const unlessKept = async (cids: CID[]) => {
      const selected = await select(cids)
      return this.keepsFormer ? [] : selected
    }
    return this.#release(this.#roots.former, { ...options, select: unlessKept })
  }

  /** Retains objects as if the given former cluster had placed them. Their roots must be stored. */
  async holdFormer(cids: readonly CID[], clusterId: string): Promise<void> {
    if (cids.length === 0) return
    const hold = (batch: MetaBatch, cid: CID) => this.#roots.former.put(batch, cid, clusterId)
    await this.#change(() => this.#write(cids, hold, { changesPublic: false }))
  }

  /** Prevents the objects of former clusters from being released until the result is called. */
  keepFormer(): () => void {
    return this.#formerKeepers.add()
  }

  /** True while a caller of {@link keepFormer} is active. */
  get keepsFormer(): boolean {
    return !this.#formerKeepers.areNone
  }

  async #release(
    from: HeldContents,
    { select = async (cids) => cids, ...options }: ReleaseOptions & { of?: string },
  ): Promise<void> {
    const release = (batch: MetaBatch, cid: CID) => from.delete(batch, cid)
    for await (const listed of from.list(options)) {
      const cids = await select(listed)
      if (cids.length > 0) {
        await this.#change(() => this.#write(cids, release, { changesPublic: false }))
      }
    }
  }

  /**
   * Retains files that belong to kept folders, which the user wants to have on this node. All their
   * chunks must already be stored.
   */
  keep(cids: readonly CID[], lease: Lease): Promise<void> {
    const put = (batch: MetaBatch, cid: CID) => this.#roots.kept.put(batch, cid, '')
    return this.#addRoots(lease, () => this.#write(cids, put, { changesPublic: false }))
  }

  /** Checks whether each file is retained by {@link keep}. */
  async areKept(cids: readonly CID[]): Promise<boolean[]> {
    const notes = await this.#roots.kept.notesOf(cids)
    return cids.map((_, i) => notes[i] !== undefined)
  }

  /** Releases files that were retained by {@link keep}. `options.select` chooses which ones. */
  releaseKept(options: ReleaseOptions): Promise<void> {
    return this.#release(this.#roots.kept, options)
  }

  /** Returns the saved id of the cluster that made the current placements, if any. */
  placedBy(): Promise<string | undefined> {
    return this.#flags.get(PLACED_BY)
  }

  /** Durably saves the id of the cluster that made the current placements. */
  async setPlacedBy(clusterId: string): Promise<void> {
    await this.#meta
      .batch()
      .put(PLACED_BY, clusterId, { sublevel: this.#flags })
      .write({ sync: true })
  }

  /**
   * Lists the objects that are placed on this node at the time of the call, in byte order of their
   * CIDs.
   */
  placed(
    options: AbortOptions & { after?: CID } = {},
  ): AsyncGenerator<{ cid: CID; isPublic: boolean }> {
    return this.#roots.placed(options)
  }

  /**
   * Returns the placement of each object on this node, or undefined for an object that is not
   * placed here.
   */
  placements(cids: readonly CID[]): Promise<(Placement | undefined)[]> {
    return this.#roots.placements(cids)
  }

  /** Checks whether each object is placed on this node and has all its chunks stored. */
  async areComplete(cids: readonly CID[]): Promise<boolean[]> {
    const placed = await this.#roots.arePlaced(cids)
    return (await this.incomplete.includes(cids)).map(
      (isIncomplete, i) => !isIncomplete && placed[i]!,
    )
  }

  /**
   * Returns the number of files that are pinned or placed on this node, excluding segments. A file
   * that is both counts once.
   */
  async countKeptRoots({ signal }: AbortOptions = {}): Promise<number> {
    let files = await this.#roots.files()
    for (const cids of [this.#roots.endedPins(), this.#roots.duePins()]) {
      for await (const cid of cids) {
        signal?.throwIfAborted()
        const [pin, [placement]] = await Promise.all([this.pinOf(cid), this.placements([cid])])
        if (pin === undefined && !isFile(placement)) files--
      }
    }
    return Math.max(0, files)
  }

  /**
   * Corrects the counter that {@link countKeptRoots} reads. It scans all pins and placements, so it
   * is meant for scrubbing.
   */
  async recountKeptRoots(options: AbortOptions = {}): Promise<void> {
    // Block changes only while counting the pins. The placements are counted from a snapshot taken
    // at the same moment.
    const { rest, placed } = await this.#changing.run(async () => ({
      rest: (await this.#roots.files()) - (await this.#roots.countOnlyPinned(options)),
      placed: this.#roots.countPlaced(),
    }))
    const files = (await placed) - rest
    if (files === 0) return
    await this.#changing.run(() => this.#write([], () => {}, { changesPublic: false, files }))
  }

  /** Prevents all chunks from being freed until the returned function is called. */
  keepEverything(): () => void {
    return this.#keepers.add()
  }

  /**
   * True while a caller of {@link keepEverything} is blocking garbage collection because it doesn't
   * know yet what must be kept.
   */
  get keepsEverything(): boolean {
    return !this.#keepers.areNone
  }

  /**
   * Checks whether this node is known to have all chunks of every object that the cluster has
   * placed on it.
   */
  async isComplete(): Promise<boolean> {
    return this.#keepers.areNone && (await this.incomplete.list({ limit: 1 })).length === 0
  }

  /**
   * Keeps the stored chunks of an object until the returned function is called, even if its pin is
   * removed in the meantime, so that a reader can finish.
   */
  read(cid: CID): () => void {
    return this.#readers.begin(digestKey(digestOf(cid)))
  }

  /**
   * Brings the reference counts up to date with the roots. It is cheap if nothing has changed.
   *
   * @returns an error for each referenced manifest that can't be read. Nothing is freed while there
   *   are any
   */
  settle(options: AbortOptions = {}): Promise<DpsError[]> {
    const isSettled = this.#settledChanges === this.#changes
    if (isSettled && this.#unreadable.length === 0) return Promise.resolve([])
    return this.#settling.run(async () => {
      const changes = this.#changes
      // The counts are unreliable while this runs, because a recount deletes them first.
      this.#settledChanges = 0
      // Update the public counts first, while the manifests that are about to be freed are still
      // readable.
      await this.#public.settle(options)
      this.#unreadable = await this.#counts.settle(options)
      if (this.#counts.needsRecount && this.#unreadable.length === 0) {
        await this.#recount()
        this.#unreadable = await this.#counts.settle(options)
      }
      this.#settledChanges = changes
      return this.#unreadable
    })
  }

  /**
   * Updates the reference counts for one batch of a few hundred changed roots, so that a caller can
   * split a long {@link settle} into steps and pause between them. Don't call it during a sweep.
   *
   * @param after the cursor returned by the previous call
   * @returns the cursor for the next call, or undefined if little work is left. Call `settle` to
   *   finish the remainder
   */
  settleSome(after?: Digest): Promise<Digest | undefined> {
    return this.#settling.run(async () => {
      if (this.#settledChanges === this.#changes || this.#counts.needsRecount) return undefined
      return (await this.#counts.nextRound(after, ROUND_ITEMS_MAX))?.last
    })
  }

  /**
   * Brings the reference counts up to date like {@link settle}, but throws instead of returning
   * errors.
   *
   * @throws DATA_LOSS if a referenced manifest can't be read
   */
  async settleOrThrow(options: AbortOptions = {}): Promise<void> {
    const [unreadable] = await this.settle(options)
    if (unreadable !== undefined) throw unreadable
  }

  /**
   * Lists the kept objects that {@link areReferenced} may miss because {@link settle} failed to
   * count them.
   */
  uncounted(): Promise<CID[]> {
    return this.#counts.uncounted()
  }

  /**
   * Sets a durable flag that makes the next startup rebuild the reference counts from the roots.
   */
  requestRecount(): Promise<void> {
    return this.#meta.batch().put(RECOUNT, '1', { sublevel: this.#flags }).write({ sync: true })
  }

  /**
   * Rebuilds all reference counts from the roots. If it is interrupted, the next settle or startup
   * runs it again.
   */
  async #recount(): Promise<void> {
    const flag = { sublevel: this.#flags }
    await this.requestRecount()
    await this.#counts.recount(this.#roots.allKeptRoots(), async () => {
      // We can't tell which chunks have lost their last reference, so rescan the whole log.
      await this.unreferenced.resetScan()
      await this.#meta.batch().del(RECOUNT, flag).write({ sync: true })
    })
  }

  /**
   * Checks whether each digest is referenced, according to the counts as of the last
   * {@link settle}.
   */
  areReferenced(digests: readonly Digest[]): Promise<boolean[]> {
    return this.#counts.areReferenced(digests)
  }

  /**
   * Cross-checks the reference counts against the pins, placements and kept files, and returns the
   * digests that are roots but are missing from the counts. The result is meaningful only while
   * {@link Sweep.mayFree} allows a deletion.
   */
  overlookedRoots(digests: readonly Digest[]): Promise<Digest[]> {
    return this.#counts.overlookedRoots(digests)
  }

  /**
   * Verifies the few tables in which comparing a row with its mirror could miss corruption. Call it
   * before a sweep frees its first chunk.
   *
   * @throws DATA_LOSS if `meta/` is corrupt, or UNAVAILABLE if it can't be verified
   */
  checkIntact(): Promise<void> {
    return this.#meta.scrub({ spans: [BOTH_COPIES, ...NOT_MIRRORED] })
  }

  /**
   * Starts a dry run of {@link unplace} that calculates how much space it would free. Call
   * {@link settle} first.
   *
   * @returns a function that simulates unplacing one more object and returns the additional bytes
   *   freed. Pass each object at most once
   */
  simulateUnplace(): (cid: CID) => Promise<number> {
    const release = this.#counts.simulateReleases()
    return async (cid) => ((await this.#roots.isOnlyPlaced(cid)) ? release(digestOf(cid)) : 0)
  }

  /**
   * Opens a lease that protects the chunks that are stored or looked up with it. It expires `ttlMs`
   * after its last use.
   */
  openLease(init: LeaseInit, options: AbortOptions = {}): Promise<Lease> {
    options.signal?.throwIfAborted()
    return this.#leases.open(init)
  }

  /** Returns a lease that protects the chunk, if there is one. */
  leaseOf(chunk: ChunkInfo): Lease | undefined {
    return this.#leases.leaseOf(chunk)
  }

  /** Returns the lease with this id, or undefined if it has been released or has expired. */
  leaseWithId(id: string): Lease | undefined {
    return this.#leases.withId(id)
  }

  /** A counter that increases with every change to the pins and placements. */
  get changes(): number {
    return this.#changes
  }

  /**
   * Returns the suspended leases: those of an earlier process, and those of interrupted operations
   * that may be resumed.
   */
  suspendedLeases(): Lease[] {
    return this.#leases.all().filter(({ isSuspended }) => isSuspended)
  }

  /**
   * Releases the suspended and optional leases with the given purposes. These leases exist only to
   * avoid repeating work.
   */
  async releaseDispensable(purposes: readonly string[]): Promise<void> {
    for (const lease of this.#leases.all()) {
      const isDispensable = lease.isSuspended || lease.isOptional
      if (isDispensable && purposes.includes(lease.purpose)) await lease.release()
    }
  }

  /**
   * Removes expired leases and pins.
   *
   * @returns the number of pins removed
   */
  async expire(options: AbortOptions = {}): Promise<number> {
    await this.#leases.expire()
    return await this.#expirePins(options)
  }

  /**
   * Removes the pins that have expired, so that they are no longer public. It costs nothing unless one
   * is due. Every lookup of public chunks calls it, because timers don't notice a sleep or a clock step.
   * Never rejects.
   */
  expireDue(): Promise<void> | undefined {
    const nowMs = this.#clock.now()
    if (this.#expiring !== undefined || nowMs < this.#nextExpiryMs) return this.#expiring
    const monotonicMs = this.#clock.monotonicMs()
    const tried = this.#expiryTried
    const passedMs = tried && Math.max(nowMs - tried.nowMs, monotonicMs - tried.monotonicMs)
    if ((passedMs ?? Infinity) < EXPIRY_RETRY_MS) return undefined
    const expire = async () => {
      try {
        await this.#expirePins()
      } finally {
        await this.#public.hide(await this.#overdueRoots())
      }
      await this.#changing.run(async () => {
        this.#nextExpiryMs = await this.#roots.nextExpiry()
      })
    }
    this.#expiring = expire()
      .catch((err) => this.#log.debug({ err }, 'could not remove the expired pins'))
      .finally(() => {
        this.#expiryTried = this.#nextExpiryMs <= nowMs ? { nowMs, monotonicMs } : undefined
        this.#expiring = undefined
      })
    return this.#expiring
  }

  /** Returns the expired pins that could not be removed, unless the cluster keeps them public. */
  async #overdueRoots(): Promise<Digest[]> {
    const roots: Digest[] = []
    for await (const cid of this.#roots.duePins()) {
      const [pin, [placement]] = await Promise.all([this.pinOf(cid), this.placements([cid])])
      if (pin === undefined && !placement?.isPublic) roots.push(digestOf(cid))
    }
    return roots
  }

  async #expirePins(options: AbortOptions = {}): Promise<number> {
    for await (const cid of this.#roots.misdatedPins()) await this.#redate(cid)
    let expired = 0
    for await (const cid of this.#roots.duePins()) {
      options.signal?.throwIfAborted()
      if ((await this.pinOf(cid)) !== undefined) continue
      await this.#change(async () => {
        // The pin may have been renewed, ended or removed in the meantime.
        const row = await this.#roots.pinRow(cid)
        if (row === undefined || row.expiresAt === ENDED_AT || !this.#roots.isExpired(row)) return
        await this.#setPin(cid, undefined)
        expired++
      })
    }
    return expired
  }

  /** Restarts the lifetime of a pin that was created while the clock was wrong. */
  #redate(cid: CID): Promise<void> {
    return this.#change(async () => {
      const pin = await this.pinOf(cid)
      const createdAt = this.#clock.now()
      if (pin?.expiresAt === undefined || !isWrongDate(pin.createdAt, createdAt)) return
      const claims = claimsOf(pin).map(({ by, expiresAt = Infinity }) => {
        // Only the owner's times come from this clock, which may have been corrected in between.
        const isRight = by !== OWNER || (pin.createdAt < EARLIEST_MS && expiresAt >= EARLIEST_MS)
        return { by, expiresAt: isRight ? expiresAt : createdAt + expiresAt - pin.createdAt }
      })
      const { cid: _, ...row } = pin
      await this.#setPin(cid, { ...row, createdAt, ...claimedBy(claims) })
    })
  }

  /**
   * Starts a sweep, which is one run of the garbage collector. It takes effect immediately. Call
   * `end` in a `finally` block.
   */
  sweep(): Sweep {
    this.#sweeps++
    this.#leases.beginSweep()
    // This sweep never frees chunks that are stored from now on, because their lease may be
    // released before their pin is counted.
    const firstNewSequence = this.#store.nextSequence
    const changes = this.#changes
    const forget = this.uncollected.beginSweep((range) => this.#leases.overlap(range))
    return {
      mayFree: (chunk) =>
        chunk.sequence < firstNewSequence &&
        this.#keepers.areNone &&
        this.#meta.corruption() === undefined &&
        // Every pin written before the sweep started must have been counted, because its lease may
        // have been released. Later pins are protected by their leases.
        this.#settledChanges >= changes &&
        this.#pinsWithoutLease === 0 &&
        this.#settledChanges >= this.#lastPinWithoutLease &&
        this.#unreadable.length === 0 &&
        this.#newReferences.size < NEW_REFERENCES_MAX &&
        !this.#newReferences.has(digestKey(chunk.digest)) &&
        this.#leases.leaseOf(chunk) === undefined,
      collected: () => {
        if (this.#keepers.areNone) forget()
      },
      end: () => {
        this.#sweeps--
        this.#leases.endSweep()
        if (this.#sweeps === 0) this.#newReferences.clear()
      },
    }
  }

  #change<T>(work: () => Promise<T>): Promise<T> {
    return this.#changing.run(work).finally(() => {
      this.#changes++
    })
  }
}

export const RECOUNT = 'recount'
export const PLACED_BY = 'placed-by'

/** Checks whether this node has ever tracked the placements of a cluster. */
export function wasInCluster(meta: MetaDb): Promise<boolean> {
  return textTable(meta, 'refs-flags').has(PLACED_BY)
}

/** Renames a pin that is named after a publisher who no longer wants it. */
function withTrueName(row: PinRow, before: PinRow | undefined): PinRow {
  const claims = claimsOf(row)
  const isNamesake = ({ by }: PinClaim) => row.name === copyName(by)
  if (!before?.claims?.some(isNamesake) || claims.some(isNamesake)) return row
  const other = claims.find(({ by }) => by !== OWNER)
  return { ...row, name: other === undefined ? '' : copyName(other.by) }
}

function countDistinct(cids: readonly CID[], isCounted: (at: number) => boolean): number {
  const counted = cids.filter((_, i) => isCounted(i))
  return new Set(counted.map(({ bytes }) => Buffer.from(bytes).toString('latin1'))).size
}
