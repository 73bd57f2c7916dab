/**
 * Records why each chunk is kept and who may read it: pins, placements, shared copies and leases.
 *
 * A sweep (one run of the collector) asks once more about each chunk in the same turn in which it
 * marks the chunk for deletion; see {@link Sweep}.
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
import { Callers } from './callers.js'
import type { HeldContents } from './held-contents.js'
import { IncompleteContents } from './incomplete.js'
import { type LeaseInit, Leases } from './leases.js'
import { type MetaDb, textTable } from './meta.js'
import type { PinOptions, PlaceOptions, ReleaseOptions, UnplaceOptions } from './options.js'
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
  store: Pick<ChunkStore, 'get' | 'info' | 'nextSequence' | 'listStored' | 'stats'>
  /** False while a disk of the store is away or fails. @default always true */
  hasAllDisks?(): boolean
  clock?: Clock
  log?: Log
}

export interface ReferencesInit {
  /** Whether this node serves other peers. If so, public chunks are counted. @default false */
  serves?: boolean
}

/** Largest number of new references that a sweep remembers. Beyond it, it frees nothing. */
const NEW_REFERENCES_MAX = 100_000
/** These rows keep chunks too, but only for a short time. So their tables are checked instead. */
const NOT_MIRRORED = ['!lease', '!refs-work!'].map((prefix) => ({
  gte: Buffer.from(prefix),
  lt: Buffer.from(prefix + '\xff'.repeat(DIGEST_BYTES), 'latin1'),
}))

/** The roots, reference counts and leases that decide which chunks garbage collection must keep. */
export class References implements Part {
  readonly serviceId = 'references'
  /**
   * Placed contents of which chunks are or may be missing. Those of which nothing is stored yet are
   * only here: they are not kept before {@link References.place}.
   */
  readonly incomplete: IncompleteContents
  /** The stored chunks that nothing refers to. */
  readonly unreferenced: UnreferencedChunks
  readonly #meta: MetaDb
  readonly #store: ReferencesComponents['store']
  readonly #clock: Clock
  readonly #serves: boolean
  readonly #roots: Roots
  readonly #public: PublicContents
  readonly #flags: ReturnType<typeof textTable>
  readonly uncollected: Uncollected
  readonly #leases: Leases
  readonly #counts: ReferenceCounts
  /** Number of root changes so far. The next field is the last change that the counts include. */
  #changes = 1
  #settledChanges = 0
  /** The change after the last pin without a lease. The next field counts those being written. */
  #lastPinWithoutLease = 0
  #pinsWithoutLease = 0
  #unreadable: DpsError[] = []
  /** Changes and counts roots, one at a time. */
  readonly #changing = new SerialQueue()
  readonly #settling = new SerialQueue()
  /** The callers that currently forbid freeing any chunk. */
  readonly #keepers = new Callers()
  // When a reader ends, its content must be counted again.
  readonly #readers = new Readers(() => this.#changes++)
  readonly #newReferences = new Set<string>()
  readonly #onShare = new Set<(cid: CID) => Promise<void>>()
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

  /** Call it after the store has started. */
  async start(): Promise<void> {
    await this.#leases.load()
    await this.#roots.load()
    await this.incomplete.load()
    await this.unreferenced.load()
    await this.incomplete.checkDisk(this.#store.nextSequence, this.placed())
    if ((await this.#flags.get(RECOUNT)) !== undefined) await this.#recount()
    if (this.#serves) this.#public.start()
  }

  async stop(): Promise<void> {
    await this.#public.stop()
    await this.#settling.settled()
    await this.#changing.settled()
  }

  /**
   * Resolves when the pin is durable. Pinning again keeps the creation time and the later expiry,
   * and replaces the name if a new one is given.
   *
   * @returns the earlier pin when it lasts longer than the requested time.
   */
  async pin(cid: CID, options: PinOptions = {}): Promise<Pin | undefined> {
    const { name = '', ttlMs = 0, lease, signal } = options
    signal?.throwIfAborted()
    return this.#addRoots(lease, async () => {
      const now = this.#clock.now()
      const before = await this.pinOf(cid)
      const row: PinRow = {
        name: name || (before?.name ?? ''),
        createdAt: before?.createdAt ?? now,
      }
      const forEver = ttlMs === 0 || (before !== undefined && before.expiresAt === undefined)
      if (!forEver) row.expiresAt = Math.max(now + ttlMs, before?.expiresAt ?? 0)
      await this.#setPin(cid, row)
      const isLonger = ttlMs !== 0 && (forEver || row.expiresAt! > now + ttlMs)
      return isLonger ? before : undefined
    })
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
   * Resolves when the change is durable. Also ends the sharing of a fetched copy: peers outside
   * of the cluster can then read it only when another public root leads to it.
   *
   * @returns whether it was pinned.
   */
  unpin(cid: CID, { signal }: AbortOptions = {}): Promise<boolean> {
    signal?.throwIfAborted()
    return this.#change(async () => {
      const before = await this.pinOf(cid)
      await this.#setPin(cid, undefined)
      return before !== undefined
    })
  }

  /** @param row undefined removes the pin, and ends the sharing */
  async #setPin(cid: CID, row: PinRow | undefined): Promise<void> {
    const before = await this.#roots.pinRow(cid)
    const [placement] = await this.placements([cid])
    const files = isFile(placement) ? 0 : Number(row !== undefined) - Number(before !== undefined)
    const set = (batch: MetaBatch) => {
      this.#roots.setPin(batch, cid, before, row)
      if (row === undefined) this.#roots.deleteShared(batch, cid)
    }
    await this.#write([cid], set, { files })
  }

  /** Lists pins in the order of the CIDs' text, without expired ones. */
  pins(options: AbortOptions = {}): AsyncGenerator<Pin> {
    return this.#roots.pins(options)
  }

  async pinOf(cid: CID, { signal }: AbortOptions = {}): Promise<Pin | undefined> {
    signal?.throwIfAborted()
    return this.#roots.pinOf(cid)
  }

  /** Lists everything that must be complete on this node, for verification. */
  keptRoots(options: KeptRootsOptions = {}): AsyncGenerator<KeptRoot> {
    return this.#roots.keptRoots(options)
  }

  /** What {@link keptRoots} lists for these contents. */
  keptAmong(cids: readonly CID[]): Promise<KeptRoot[]> {
    return this.#roots.keptAmong(cids)
  }

  /** Lists the pins and the public placements, without reading the private ones. */
  announcedRoots(options: AbortOptions = {}): AsyncGenerator<CID> {
    return this.#roots.announced(options)
  }

  /**
   * Allows peers outside of the cluster to read these fetched copies. The collector may still
   * free them. Resolves when the change is durable.
   */
  async share(cids: readonly CID[], { signal }: AbortOptions = {}): Promise<void> {
    signal?.throwIfAborted()
    if (cids.length === 0) return
    await this.#change(() =>
      this.#write(cids, (batch, cid) => this.#roots.putShared(batch, cid), { isUrgent: false }),
    )
    await Promise.all([...this.#onShare].flatMap((listener) => cids.map(listener)))
  }

  /** {@link share} calls the listener, and waits for it. @returns a function that removes the listener */
  onShare(listener: (cid: CID) => Promise<void>): () => void {
    this.#onShare.add(listener)
    return () => void this.#onShare.delete(listener)
  }

  /** Ends the sharing of all fetched copies, because the collector is about to free them. */
  async endShares(options: AbortOptions = {}): Promise<void> {
    for await (const cids of this.#roots.shared(options)) await this.#endShares(cids)
  }

  /** The same for the copies whose first block is one of these chunks. */
  async endSharesOf(chunks: readonly ChunkInfo[]): Promise<void> {
    const cids = chunks.map(({ kind, digest }) => cidOf(kind, digest))
    const isShared = await this.#roots.areShared(cids)
    await this.#endShares(cids.filter((_, i) => isShared[i]))
  }

  async #endShares(cids: readonly CID[]): Promise<void> {
    const remove = (batch: MetaBatch, cid: CID) => this.#roots.deleteShared(batch, cid)
    if (cids.length > 0) await this.#change(() => this.#write(cids, remove))
  }

  /** Whether the CID is public as a root, not only because a public manifest refers to it. */
  async isPublicRoot(cid: CID): Promise<boolean> {
    const [isPublic = false] = await this.#roots.arePublic([digestOf(cid)])
    return isPublic
  }

  /**
   * Tells for each chunk whether peers outside of the cluster may read it.
   *
   * @param options.waitMs how long to wait for recent changes to be counted. A chunk that is
   * not known to be public by then is treated as private.
   */
  arePublic(
    digests: readonly Digest[],
    options: AbortOptions & { waitMs: number },
  ): Promise<boolean[]> {
    return this.#public.includes(digests, options)
  }

  /**
   * Keeps contents that the cluster placed on this node. Resolves when all of them are durable.
   * Repeating a call is harmless.
   *
   * @returns `werePublic`: those of the contents that were placed here as public before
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
      // Most contents are private and stay private: then the public counts don't change.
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

  /** Ends placements, because the cluster no longer assigns these contents to this node. */
  async unplace(cids: readonly CID[], { former, signal }: UnplaceOptions = {}): Promise<void> {
    signal?.throwIfAborted()
    if (cids.length === 0) return
    await this.#change(async () => {
      const before = await this.placements(cids)
      // Only contents that were placed here may be kept: the counts can't read manifests that
      // were never stored.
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
   * Changes roots and requests their recount, in one synced write.
   *
   * @param options.files the change of the number of files
   */
  async #write(
    cids: readonly CID[],
    into: (batch: MetaBatch, cid: CID) => void,
    { changesPublic = true, files = 0, isUrgent = true } = {},
  ): Promise<void> {
    // Read each time, because a write that has failed may have reached the disk all the same.
    const before = files === 0 ? 0 : await this.#roots.files()
    const batch = this.#meta.batch()
    if (files !== 0) this.#roots.setFiles(batch, before + files)
    for (const cid of cids) {
      const root = rootDigest(cid)
      this.#counts.requestCount(batch, root)
      if (changesPublic) this.#public.requestCount(batch, root)
      into(batch, cid)
    }
    this.incomplete.noteSequence(batch, this.#store.nextSequence)
    await batch.write({ sync: true })
    if (changesPublic) this.#public.changed({ isUrgent })
  }

  /** Lists contents that former clusters placed here: all, or only those of the cluster `of`. */
  former(options: AbortOptions & { of?: string } = {}): AsyncGenerator<CID[]> {
    return this.#roots.former.list(options)
  }

  /**
   * Releases contents that former clusters placed here: of all of them, or only of the cluster
   * `of`.
   */
  releaseFormer(options: ReleaseOptions & { of?: string } = {}): Promise<void> {
    return this.#release(this.#roots.former, options)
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

  /** Keeps files of the folders that a person wants on this node. All of their chunks must be stored. */
  keep(cids: readonly CID[], lease: Lease): Promise<void> {
    const put = (batch: MetaBatch, cid: CID) => this.#roots.kept.put(batch, cid, '')
    return this.#addRoots(lease, () => this.#write(cids, put, { changesPublic: false }))
  }

  /** Whether each of these files is kept by {@link keep}. */
  async areKept(cids: readonly CID[]): Promise<boolean[]> {
    const notes = await this.#roots.kept.notesOf(cids)
    return cids.map((_, i) => notes[i] !== undefined)
  }

  /** Ends {@link keep} for the files that `select` returns. */
  releaseKept(options: ReleaseOptions): Promise<void> {
    return this.#release(this.#roots.kept, options)
  }

  /** Id of the cluster that made the current placements, as last saved. */
  placedBy(): Promise<string | undefined> {
    return this.#flags.get(PLACED_BY)
  }

  async setPlacedBy(clusterId: string): Promise<void> {
    await this.#meta
      .batch()
      .put(PLACED_BY, clusterId, { sublevel: this.#flags })
      .write({ sync: true })
  }

  /** Lists the contents placed here at the time of the call, in byte order of their CIDs. */
  placed(
    options: AbortOptions & { after?: CID } = {},
  ): AsyncGenerator<{ cid: CID; isPublic: boolean }> {
    return this.#roots.placed(options)
  }

  /** Returns the placement of each content on this node, or undefined if it has none. */
  placements(cids: readonly CID[]): Promise<(Placement | undefined)[]> {
    return this.#roots.placements(cids)
  }

  /** Whether each content is placed here, and all of its chunks are stored. */
  async areComplete(cids: readonly CID[]): Promise<boolean[]> {
    const placed = await this.#roots.arePlaced(cids)
    return (await this.incomplete.includes(cids)).map(
      (isIncomplete, i) => !isIncomplete && placed[i]!,
    )
  }

  /** The number of files that are pinned or placed here, without segments. A file that is both counts once. */
  async countKeptRoots({ signal }: AbortOptions = {}): Promise<number> {
    let files = await this.#roots.files()
    for await (const cid of this.#roots.duePins()) {
      signal?.throwIfAborted()
      const [pin, [placement]] = await Promise.all([this.pinOf(cid), this.placements([cid])])
      if (pin === undefined && !isFile(placement)) files--
    }
    return Math.max(0, files)
  }

  /** Corrects the counter behind {@link countKeptRoots}. Reads all pins and placements, so it is for scrubbing. */
  async recountKeptRoots(options: AbortOptions = {}): Promise<void> {
    // Changes wait only for the pins. The placements are counted as they were at that moment.
    const { rest, placed } = await this.#changing.run(async () => ({
      rest: (await this.#roots.files()) - (await this.#roots.countOnlyPinned(options)),
      placed: this.#roots.countPlaced(),
    }))
    const files = (await placed) - rest
    if (files === 0) return
    await this.#changing.run(() => this.#write([], () => {}, { changesPublic: false, files }))
  }

  /** Forbids freeing any chunk until the returned function is called. */
  keepEverything(): () => void {
    return this.#keepers.add()
  }

  /** True while a caller of {@link keepEverything} doesn't know yet what must be kept. */
  get keepsEverything(): boolean {
    return !this.#keepers.areNone
  }

  /** Returns true if this node certainly has all contents that the cluster has placed on it. */
  async isComplete(): Promise<boolean> {
    return this.#keepers.areNone && (await this.incomplete.list({ limit: 1 })).length === 0
  }

  /**
   * Keeps the stored parts of a content until the returned function is called, even if its pin is
   * removed meanwhile, so that a reader can finish.
   */
  read(cid: CID): () => void {
    return this.#readers.begin(digestKey(digestOf(cid)))
  }

  /**
   * Brings the counts up to date with the roots. Cheap when nothing has changed.
   * @returns one error for each referenced manifest that cannot be read. While there are any,
   * nothing is freed.
   */
  settle(options: AbortOptions = {}): Promise<DpsError[]> {
    const isSettled = this.#settledChanges === this.#changes
    if (isSettled && this.#unreadable.length === 0) return Promise.resolve([])
    return this.#settling.run(async () => {
      const changes = this.#changes
      // The counts are unreliable while this runs, because a recount deletes them first.
      this.#settledChanges = 0
      // First the public counts, while the manifests of chunks that are freed next can still be
      // read.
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
   * Counts a few hundred of the changed roots, so that a caller can rest between the parts of a long {@link settle}.
   * Don't call it during a sweep.
   *
   * @param after the result of the previous call
   * @returns undefined if little is left. Only `settle` counts that
   */
  settleSome(after?: Digest): Promise<Digest | undefined> {
    return this.#settling.run(async () => {
      if (this.#settledChanges === this.#changes || this.#counts.needsRecount) return undefined
      return (await this.#counts.nextRound(after, ROUND_ITEMS_MAX))?.last
    })
  }

  /** Like {@link settle}. @throws DATA_LOSS if a referenced manifest can't be read */
  async settleOrThrow(options: AbortOptions = {}): Promise<void> {
    const [unreadable] = await this.settle(options)
    if (unreadable !== undefined) throw unreadable
  }

  /** Lists the contents that are kept, but that {@link areReferenced} may miss because {@link settle} has failed. */
  uncounted(): Promise<CID[]> {
    return this.#counts.uncounted()
  }

  /** Makes the next start rebuild the reference counts from the roots. */
  requestRecount(): Promise<void> {
    return this.#meta.batch().put(RECOUNT, '1', { sublevel: this.#flags }).write({ sync: true })
  }

  /** Counts everything again from the roots. If interrupted, the next settle or start repeats it. */
  async #recount(): Promise<void> {
    const flag = { sublevel: this.#flags }
    await this.requestRecount()
    await this.#counts.recount(this.#roots.allKeptRoots(), async () => {
      // Nobody knows which chunks have lost their last reference.
      await this.unreferenced.readAgain()
      await this.#meta.batch().del(RECOUNT, flag).write({ sync: true })
    })
  }

  /** Whether something refers to each digest, as far as {@link settle} has counted. */
  areReferenced(digests: readonly Digest[]): Promise<boolean[]> {
    return this.#counts.areReferenced(digests)
  }

  /**
   * Cross-checks the reference counts against the pins, placements and kept files. Returns the digests that these keep
   * although the counts have missed them. The result is meaningful only while {@link Sweep.mayFree} allows a deletion.
   */
  overlookedRoots(digests: readonly Digest[]): Promise<Digest[]> {
    return this.#counts.overlookedRoots(digests)
  }

  /**
   * Reads the few tables in which the comparison of two copies can miss damage. Call it before a sweep frees its first chunk.
   *
   * @throws DATA_LOSS if `meta/` is damaged, UNAVAILABLE if it can't be checked
   */
  checkIntact(): Promise<void> {
    return this.#meta.scrub({ spans: [BOTH_COPIES, ...NOT_MIRRORED] })
  }

  /**
   * A dry run of {@link unplace}: calculates the space that it would free. Call {@link settle} first.
   *
   * @returns a function that takes one more content, each only once, and returns the additional bytes that are freed
   */
  simulateUnplace(): (cid: CID) => Promise<number> {
    const release = this.#counts.imagineReleases()
    return async (cid) => ((await this.#roots.isOnlyPlaced(cid)) ? release(digestOf(cid)) : 0)
  }

  /** Opens a lease, which covers the chunks that are stored or found with it. It expires `ttlMs` after its last use. */
  openLease(init: LeaseInit, options: AbortOptions = {}): Promise<Lease> {
    options.signal?.throwIfAborted()
    return this.#leases.open(init)
  }

  /** Returns a lease that protects the chunk, if there is one. */
  leaseOf(chunk: ChunkInfo): Lease | undefined {
    return this.#leases.leaseOf(chunk)
  }

  /** Returns undefined if the lease has ended. */
  leaseWithId(id: string): Lease | undefined {
    return this.#leases.withId(id)
  }

  /** Grows with each change of the pins and placements. */
  get changes(): number {
    return this.#changes
  }

  /** Leases of an earlier process, and of interrupted operations that may be resumed. */
  suspendedLeases(): Lease[] {
    return this.#leases.all().filter(({ isSuspended }) => isSuspended)
  }

  /** Ends the leases with these purposes that only save work: the suspended and the optional ones. */
  async releaseDispensable(purposes: readonly string[]): Promise<void> {
    for (const lease of this.#leases.all()) {
      const isDispensable = lease.isSuspended || lease.isOptional
      if (isDispensable && purposes.includes(lease.purpose)) await lease.release()
    }
  }

  /** Removes expired leases and pins. @returns the number of removed pins. */
  async expire(options: AbortOptions = {}): Promise<number> {
    await this.#leases.expire()
    for await (const cid of this.#roots.misdatedPins()) await this.#redate(cid)
    let expired = 0
    for await (const cid of this.#roots.duePins()) {
      options.signal?.throwIfAborted()
      if ((await this.pinOf(cid)) !== undefined) continue
      await this.#change(async () => {
        // It may have been renewed meanwhile.
        if ((await this.pinOf(cid)) !== undefined) return
        await this.#setPin(cid, undefined)
        expired++
      })
    }
    return expired
  }

  /** Lets the time of a pin begin again, because it was made while the clock was wrong. */
  #redate(cid: CID): Promise<void> {
    return this.#change(async () => {
      const pin = await this.pinOf(cid)
      const createdAt = this.#clock.now()
      if (pin?.expiresAt === undefined || !isWrongDate(pin.createdAt, createdAt)) return
      // It may have been extended after the clock was set.
      const isExtended = pin.createdAt < EARLIEST_MS && pin.expiresAt >= EARLIEST_MS
      const expiresAt = isExtended ? pin.expiresAt : createdAt + pin.expiresAt - pin.createdAt
      const row = { name: pin.name, createdAt, expiresAt }
      await this.#setPin(cid, row)
    })
  }

  /** Begins a run of the collector. Takes effect at once. Call `end` in a `finally` block. */
  sweep(): Sweep {
    this.#sweeps++
    this.#leases.beginSweep()
    // Chunks stored from now on are never freed by this sweep: their lease may end before their
    // pin is counted.
    const firstNewSequence = this.#store.nextSequence
    const changes = this.#changes
    const forget = this.uncollected.beginSweep((range) => this.#leases.overlap(range))
    return {
      mayFree: (chunk) =>
        chunk.sequence < firstNewSequence &&
        this.#keepers.areNone &&
        this.#meta.damage() === undefined &&
        // Every pin written before the sweep began must be counted, because its lease may have
        // ended. Pins written later are protected by their lease.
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

/** Whether this node has ever followed the placements of a cluster. */
export function wasInCluster(meta: MetaDb): Promise<boolean> {
  return textTable(meta, 'refs-flags').has(PLACED_BY)
}

function countDistinct(cids: readonly CID[], isCounted: (at: number) => boolean): number {
  const counted = cids.filter((_, i) => isCounted(i))
  return new Set(counted.map(({ bytes }) => Buffer.from(bytes).toString('latin1'))).size
}
