/**
 * Keeps this node's local placements in sync with the placements in the replicated state.
 *
 * The state says which objects are placed on this node, and the store's references protect their
 * chunks. This service follows every change to the state and updates the references in batches,
 * because each step ends with a synced write. At startup, and whenever the whole state is replaced,
 * it first replays the changes since its saved position, so a crash between the two updates neither
 * loses chunks nor leaks unneeded ones. If the state does not contain that position, it compares
 * everything. A slow background check of all placements catches whatever following the changes
 * cannot.
 *
 * These rules protect against data loss:
 *
 * - An object is dropped only after a linearizable read has confirmed that the cluster no longer
 *   places it on this node.
 * - Nothing at all is garbage-collected until the first comparison has finished.
 * - The lease of a finished write is released only after its transaction is closed and its commits
 *   have been recorded locally. Transactions left open by an earlier process are closed first.
 * - If this node leaves a cluster, or the state is rolled back, the objects that are no longer
 *   placed here stay on disk, because only the user knows whether other copies exist.
 */

import type { CID } from 'multiformats/cid'
import {
  type AbortOptions,
  DISK_IDLE_INTERVAL_MS,
  DpsError,
  delay,
  PacedWorker,
  type Part,
  raceSignal,
  systemTime,
  type Table,
  untilMultipleOf,
} from '../../base/index.js'
import { cidOfBytes } from '../../content/index.js'
import {
  closeTransactions,
  contentsOfExtents,
  contentsPlacedOn,
  type Getter,
  isPlacedOn,
  type MetadataClient,
  namespaceTotals,
  PlacementChanges,
  PREFIX,
  readCluster,
  transactionOf,
  transactions,
  type View,
} from '../../metadata/index.js'
import type { Lease, References } from '../../store/index.js'
import type { LocalPlacements, TransactionName } from '../../write/index.js'
import { FollowedPosition } from './followed-position.js'
import { claimFormerContents } from './former-contents.js'
import {
  type AddedListener,
  PlacedContents,
  type PlacedContentsComponents,
  roleOf,
} from './placed-contents.js'
import { PlacementCheck } from './placement-check.js'

/** Maximum number of objects recorded in one synced write. */
const BATCH = 512
/**
 * Delay for batching placement changes, which is skipped if a caller is waiting for them. Leases
 * protect the affected chunks in the meantime.
 */
const GATHER_MS = 100
/**
 * Minimum number of changes per sync step that counts as a continuous stream. During a stream, the
 * batching delay doubles up to `GATHER_MS_MAX`, because each step ends with a synced write. A
 * single change counts too if a write has stored its data here, because it may be a whole bundle.
 */
const STREAM_CHANGES = 4
const GATHER_MS_MAX = 3_200
/** Pause that ends a stream. The bundles of an import are up to a second apart on slow disks. */
const STREAM_PAUSE_MS = 1_500
const RETRY_MS_MIN = 100
const RETRY_MS_MAX = 10_000
/** Interval at which a running import is polled for completion. */
const IMPORT_POLL_MS = 500
/**
 * Number of batches that the background placement check processes each time the disks wake up. At
 * this rate, checking a million files takes ten days.
 */
const CHECK_STEPS = 100
const CHECK_SHARE = 0.05
/**
 * Maximum number of objects in the cluster for which the first batch of the background check runs
 * during startup. At this size, it costs almost nothing.
 */
const CHECKED_AT_START_MAX = 100
/** Delay before the background check begins, so that it does not slow down startup. */
const CHECK_FIRST_MS = 10 * 60_000

export interface PlacementSyncComponents extends PlacedContentsComponents {
  metadata: Pick<MetadataClient, 'read' | 'execute' | 'onApplied' | 'status'>
  references: PlacedContentsComponents['references'] &
    Pick<References, 'placed' | 'placedBy' | 'setPlacedBy' | 'releaseFormer' | 'keepEverything'>
  /**
   * Table that persists the progress of placement sync and of the background check. It must be in
   * the same database as the references.
   */
  table: Pick<Table, 'get' | 'put' | 'del'>
  /**
   * Returns true while objects are being imported into another cluster, which does not list them
   * yet.
   */
  importing?: () => boolean
  /**
   * Resolves once the data that a former state of this node still needs is held. It is called before
   * anything is dropped after startup, or after the state was replaced.
   */
  reviewFormerStates?: (options: AbortOptions) => Promise<unknown>
}

export interface PlacementSyncInit {
  /** Peer id under which the state lists this node as a holder. */
  peerId: string
  /**
   * If true, the state is read only when a caller is waiting for it.
   * @default false
   */
  lazy?: boolean
}

interface EndedWrite {
  lease: Lease
  /** The write's transaction, if it may still be open. */
  transaction: TransactionName | undefined
}

/**
 * Service that mirrors the cluster's placements for this node into the local references, and
 * releases the leases of finished writes.
 */
export class PlacementSync implements Part, LocalPlacements {
  readonly serviceId = 'placement-sync'
  readonly #components: PlacementSyncComponents
  readonly #placed: PlacedContents
  readonly #peerId: string
  readonly #lazy: boolean
  readonly #stopping = new AbortController()
  #stopListening: () => void = () => {}
  /** Changes to this node's placements that have not been processed yet. */
  readonly #changes: PlacementChanges
  readonly #position: FollowedPosition
  readonly #check: PlacementCheck
  /**
   * True if changes to the replicated state may have been missed, in which case the disk must be
   * compared with it.
   */
  #compare = true
  #allowFreeing: (() => void) | undefined
  #ended: EndedWrite[] = []
  /** Placements queued by `placeSoon` that have not been recorded yet. */
  #committed: { cids: readonly CID[]; lease: Lease; index: number; endHold(): void }[] = []
  /** Objects that puts have placed since the current comparison started. */
  readonly #placedMeanwhile = new Set<string>()
  /**
   * Objects that a put is currently placing. The put itself checks whether their placement has
   * changed in the meantime.
   */
  readonly #placing = new Set<string>()
  /**
   * Transactions left open by an earlier process, which must be closed. Undefined until they have
   * been looked up.
   */
  #oldTransactions: number[] | undefined
  /** True while a sync step is processing work that it has already removed from the queues. */
  #busy = true
  /**
   * Number of sync steps started so far. `#followedStep` is the number of the last step that
   * processed all changes.
   */
  #steps = 0
  #followedStep = 0
  readonly #worker: PacedWorker
  readonly #checker: PacedWorker
  #checkSteps = 0
  #gatherMs = GATHER_MS
  /** Monotonic time at which the current stream ends, unless more changes arrive. */
  #streamEndMs = 0
  /** Whether the running step has recorded objects that a write had stored here. */
  #foundWrites = false
  #waiting: (() => void)[] = []

  constructor(components: PlacementSyncComponents, { peerId, lazy = false }: PlacementSyncInit) {
    const log = components.log.child({ component: 'files', service_id: this.serviceId })
    this.#components = components
    const { references, store, network } = components
    this.#placed = new PlacedContents({ references, store, network, log })
    this.#peerId = peerId
    this.#changes = new PlacementChanges(peerId)
    this.#position = new FollowedPosition(components.table)
    this.#check = new PlacementCheck(components, peerId)
    this.#lazy = lazy
    const context = { ...systemTime, log }
    this.#worker = new PacedWorker(context, (signal) => this.#work({ signal }), {
      name: 'placement-sync',
      retryMinMs: RETRY_MS_MIN,
      retryMaxMs: RETRY_MS_MAX,
      onError: (err, { retryMs }) =>
        log.debug(
          { err, wait_ms: retryMs },
          'could not compare the stored files with the cluster state',
        ),
    })
    this.#checker = new PacedWorker(context, (signal) => this.#checkSome({ signal }), {
      name: 'placement-check',
      delayMs: CHECK_FIRST_MS,
      share: CHECK_SHARE,
      retryMinMs: CHECK_FIRST_MS,
      onError: (err) => log.debug({ err }, 'could not check the placements'),
    })
  }

  /**
   * True after startup or after joining a new cluster, until the disk has been compared with the
   * replicated state.
   */
  get isComparing(): boolean {
    return !this.#lazy && this.#allowFreeing !== undefined
  }

  /**
   * Starts following the state. The initial comparison runs in the background, because waiting for
   * a quorum must not delay node startup.
   */
  async start(): Promise<void> {
    this.#keepEverything()
    const { metadata, references } = this.#components
    const offApplied = metadata.onApplied((keys, state) => this.#onApplied(keys, state))
    const offLoss = references.incomplete.onLoss(() => this.#doubtCommitted())
    this.#stopListening = () => {
      offApplied()
      offLoss()
    }
    if (this.#lazy) return
    this.#worker.start()
    this.#checker.start()
  }

  /** Stops following the state, and records any committed placements that are still queued. */
  async stop(): Promise<void> {
    this.#stopListening()
    this.#stopping.abort(new DpsError('CANCELLED', 'the node is stopping'))
    await Promise.all([this.#worker.stop(), this.#checker.stop()])
    // If this fails, the placements are recorded on the next startup.
    await this.#placeCommitted().catch(() => {})
    this.#notifyWaiting()
  }

  /**
   * Resolves once it is safe for a put to open a transaction. Before that, the transaction could be
   * mistaken for one left open by an earlier process.
   */
  ready(options: AbortOptions = {}): Promise<void> {
    return this.#until(() => this.#oldTransactions !== undefined, options)
  }

  /** Resolves once the local placements match the placements in the replicated state. */
  settled(options: AbortOptions = {}): Promise<void> {
    return this.#until(() => this.#isIdle(), options)
  }

  /**
   * Resolves once this node has processed the changes that were applied before the call. Later
   * changes do not delay it.
   */
  caughtUp(options: AbortOptions = {}): Promise<void> {
    const begun = this.#steps
    return this.#until(() => this.#isIdle() || this.#followedStep > begun, options)
  }

  /**
   * Records that the objects of a committed put are placed on this node. Afterwards, the put's
   * lease is no longer needed.
   *
   * @param index the log index of the commit
   */
  async place(
    cids: readonly CID[],
    lease: Lease | undefined,
    index: number,
    { isComplete = true }: { isComplete?: boolean } = {},
  ): Promise<void> {
    for (const cid of cids) this.#placedMeanwhile.add(keyOf(cid))
    const keys = lease === undefined ? [] : cids.map(keyOf)
    for (const key of keys) this.#placing.add(key)
    const endHold = this.#holdPosition()
    try {
      await this.#place(cids, lease, index, isComplete)
    } catch (error) {
      // Changes to these objects may have been skipped in the meantime, so they are queued again.
      for (const { bytes } of cids) this.#changes.addContent(bytes)
      throw error
    } finally {
      for (const key of keys) this.#placing.delete(key)
      endHold()
    }
    if (this.#isIdle()) this.#notifyWaiting()
    else this.#wakeSoon()
  }

  async #place(
    cids: readonly CID[],
    lease: Lease | undefined,
    index: number,
    isComplete: boolean,
  ): Promise<void> {
    const view = await this.#components.metadata.read({ stale: true })
    // The view is live, so a policy that changes during the write shows in it afterwards.
    const recorded = cids.map((cid) => roleOf(view, cid))
    await this.#placed.record(view, cids, { ...(lease && { lease }), isComplete })
    // No second check is needed if the state is still the same now, because any later change is
    // reported separately.
    for (const [at, cid] of cids.entries()) {
      const isPlaced = isPlacedOn(view, this.#peerId, cid.bytes)
      if (isPlaced && roleOf(view, cid) === recorded[at]) this.#changes.deleteContent(cid.bytes)
      // The placement has changed since the commit. That change may have been processed before the
      // object was recorded here, so it is processed again.
      else if (view.appliedIndex >= index) this.#changes.addContent(cid.bytes)
    }
    // The cluster may have been waiting for this node to fetch the same data.
    if (isComplete) this.#placed.reportComplete(view, cids)
  }

  /**
   * Like {@link place}, but queues the complete objects so that they are recorded shortly
   * afterwards, batched with others.
   */
  placeSoon(cids: readonly CID[], lease: Lease, index: number): void {
    if (cids.length === 0) return
    this.#committed.push({ cids, lease, index, endHold: this.#holdPosition() })
    for (const cid of cids) this.#placing.add(keyOf(cid))
    this.#wakeSoon()
  }

  /**
   * Releases the lease of a finished write as soon as its committed objects no longer depend on the
   * lease for protection.
   *
   * @param transaction the write's transaction, which is closed first
   */
  release(lease: Lease, transaction?: TransactionName): void {
    this.#ended.push({ lease, transaction })
    this.#wakeSoon()
  }

  /**
   * Turns the queued placements into ordinary changes. After a disk is lost, their chunks can no
   * longer be assumed to be present and have to be looked up.
   */
  #doubtCommitted(): void {
    for (const { cids, endHold } of this.#committed.splice(0)) {
      for (const cid of cids) {
        this.#placing.delete(keyOf(cid))
        this.#changes.addContent(cid.bytes)
      }
      endHold()
    }
  }

  #holdPosition(): () => void {
    const end = this.#position.hold()
    // A running step may have taken over the work that the put left behind, and that step can still
    // fail.
    return () => end(!this.#changes.isEmpty || this.#busy)
  }

  #wakeSoon(): void {
    if (this.#isUrgent()) this.#worker.wake()
    else this.#worker.wakeWithin(this.#delayMs())
  }

  #delayMs(): number {
    if (systemTime.clock.monotonicMs() > this.#streamEndMs) this.#gatherMs = GATHER_MS
    return this.#gatherMs
  }

  #isUrgent(): boolean {
    return this.#compare || this.#waiting.length > 0
  }

  /**
   * Registers a listener for objects that the cluster has placed on this node and for objects that
   * have become complete.
   *
   * @returns a function that removes the listener
   */
  onAdded(listener: AddedListener): () => void {
    return this.#placed.onAdded(listener)
  }

  #onApplied(keys: readonly string[] | 'all', state: Getter): void {
    if (keys === 'all') {
      this.#compare = true
      this.#keepEverything()
      this.#position.invalidate()
    } else {
      this.#changes.add(keys, state)
      // The end of public access must not wait for a stream of other changes.
      if (keys.some((key) => key.startsWith(PREFIX.publicFiles))) this.#streamEndMs = 0
      if (!this.#compare) this.#position.observe(state)
    }
    if (!this.#isIdle() || this.#position.isBehind) this.#wakeSoon()
  }

  #keepEverything(): void {
    this.#allowFreeing ??= this.#components.references.keepEverything()
  }

  #isIdle(): boolean {
    const hasWork = !this.#changes.isEmpty || this.#committed.length + this.#ended.length > 0
    return !this.#busy && !this.#compare && !hasWork
  }

  async #until(condition: () => boolean, { signal }: AbortOptions): Promise<void> {
    while (!condition()) {
      this.#stopping.signal.throwIfAborted()
      this.#worker.start()
      this.#worker.wake()
      const changed = new Promise<void>((resolve) => this.#waiting.push(resolve))
      await raceSignal(changed, signal)
    }
  }

  #notifyWaiting(): void {
    for (const resolve of this.#waiting.splice(0)) resolve()
  }

  async #work(options: { signal: AbortSignal }): Promise<number | undefined> {
    this.#busy = true
    this.#steps++
    const found = Math.max(this.#changes.size, this.#ended.length, this.#committed.length)
    const isHurried = found >= BATCH || this.#isUrgent()
    const gatheredMs = this.#gatherMs
    const extendStream = () => {
      if (isHurried) return
      this.#gatherMs = Math.min(2 * gatheredMs, GATHER_MS_MAX)
      this.#streamEndMs = systemTime.clock.monotonicMs() + this.#gatherMs + STREAM_PAUSE_MS
    }
    if (isHurried) this.#gatherMs = GATHER_MS
    if (found >= STREAM_CHANGES) extendStream()
    this.#foundWrites = false
    await this.#step(options)
    if (this.#foundWrites) extendStream()
    if (!this.#compare) await this.#position.save()
    this.#busy = false
    this.#notifyWaiting()
    if (this.#isIdle()) return undefined
    return this.#compare ? 0 : this.#delayMs()
  }

  async #step(options: { signal: AbortSignal }): Promise<void> {
    // The finished writes are taken first, so that this step processes everything that they have
    // committed.
    const ended = this.#ended.slice(0, BATCH)
    // This also has to precede a comparison, because this node may have left the cluster that
    // placed these objects.
    await this.#placeCommitted()
    if (this.#oldTransactions === undefined) await this.#findOldTransactions(options)
    else if (this.#oldTransactions.length > 0)
      await this.#endOldTransactions(this.#oldTransactions, options)
    else if (this.#compare) await this.#catchUp(options)
    else await this.#follow(ended, options)
  }

  async #findOldTransactions(options: { signal: AbortSignal }): Promise<void> {
    const view = await this.#components.metadata.read(options)
    const own: number[] = []
    for await (const { transactionId, holder } of transactions(view, options)) {
      if (holder === this.#peerId) own.push(transactionId)
    }
    this.#oldTransactions = own
  }

  /**
   * Closes the transactions left open by an earlier process, so that they cannot commit anything
   * else.
   */
  async #endOldTransactions(
    own: readonly number[],
    options: { signal: AbortSignal },
  ): Promise<void> {
    await closeTransactions(this.#components.metadata, own, options)
    this.#oldTransactions = []
  }

  /**
   * Catches up with the changes that were made while this service was not following the replicated
   * state.
   */
  async #catchUp(options: { signal: AbortSignal }): Promise<void> {
    const { metadata, references } = this.#components
    // The flag is reset before the state is read, so that a later replacement triggers another
    // comparison.
    this.#compare = false
    this.#placedMeanwhile.clear()
    try {
      await this.#components.reviewFormerStates?.(options)
      await this.#position.load()
      const placedBy = await references.placedBy()
      const view = await metadata.read(options)
      const { clusterId } = metadata.status()
      const keys = placedBy === clusterId ? this.#position.keysSince(view) : undefined
      this.#position.observe(view)
      if (keys === undefined) await this.#compareAll(view, clusterId, options)
      else {
        this.#changes.add(keys, view)
        if (namespaceTotals(view).contents <= CHECKED_AT_START_MAX)
          await this.#addChecked(view, options)
        await this.#applyChanges(options)
      }
    } catch (error) {
      this.#compare = true
      throw error
    }
    // Freeing stays blocked if the state was replaced again in the meantime.
    if (this.#compare) return
    this.#allowFreeing?.()
    this.#allowFreeing = undefined
  }

  /** Reconciles the placements in the state with those recorded on disk, in both directions. */
  async #compareAll(
    view: View,
    clusterId: string,
    options: { signal: AbortSignal },
  ): Promise<void> {
    const { references } = this.#components
    const noteFollowed = this.#position.begin()
    // Files that a rolled-back state no longer lists may be the only copies of newer work, so only
    // the user may release them.
    const keeps = await this.#position.forget(view)
    for await (const fileIds of contentsPlacedOn(view, this.#peerId, options)) {
      const own = fileIds.filter((fileId) => isPlacedOn(view, this.#peerId, fileId))
      await this.#placed.place(view, own.map(cidOfBytes), options)
    }
    const extra = new Batch((cids) => this.#drop(cids, { ...options, keeps }))
    for await (const { cid } of references.placed(options)) {
      if (!isPlacedOn(view, this.#peerId, cid.bytes)) await extra.add(cid)
    }
    await this.#eachIncomplete(async (cid) => {
      if (!isPlacedOn(view, this.#peerId, cid.bytes)) await extra.add(cid)
    })
    await extra.flush()
    // These steps are skipped if this node has moved to another cluster in the meantime.
    if (!this.#compare) await this.#adoptPlacements(view, clusterId, options)
    if (!this.#compare) noteFollowed()
  }

  /**
   * Queues the next batch of the background check as if those objects had changed.
   * @returns whether the check has finished a round
   */
  async #addChecked(view: View, options: AbortOptions): Promise<boolean> {
    const { fileIds, isEnd } = await this.#check.next(view, options)
    for (const fileId of fileIds) this.#changes.addContent(fileId)
    return isEnd
  }

  async #checkSome(options: { signal: AbortSignal }): Promise<number> {
    const { metadata } = this.#components
    if (this.#allowFreeing !== undefined) return CHECK_FIRST_MS
    const isEnd = await this.#addChecked(await metadata.read({ ...options, stale: true }), options)
    await this.caughtUp(options)
    if (!isEnd && ++this.#checkSteps % CHECK_STEPS !== 0) return 0
    return untilMultipleOf(DISK_IDLE_INTERVAL_MS, systemTime.clock)
  }

  async #eachIncomplete(work: (cid: CID) => Promise<void>): Promise<void> {
    const { references } = this.#components
    let after: CID | undefined
    do {
      const cids = await references.incomplete.list({ limit: BATCH, ...(after && { after }) })
      for (const cid of cids) await work(cid)
      after = cids.at(-1)
    } while (after !== undefined)
  }

  /**
   * Records that all current placements belong to this cluster. If this node is rejoining the
   * cluster, the placements left over from its earlier membership are released, because the cluster
   * manages them again.
   */
  async #adoptPlacements(view: View, clusterId: string, options: AbortOptions): Promise<void> {
    const { references } = this.#components
    if ((await references.placedBy()) === clusterId) return
    await view.checkFiles?.()
    for (const of of readCluster(view)?.formerIds ?? []) await this.claimFormer(of, options)
    await references.releaseFormer({ of: clusterId })
    await references.setPlacedBy(clusterId)
  }

  /** Offers the drive the objects that a former cluster had placed here. */
  claimFormer(clusterId: string, options: AbortOptions): Promise<void> {
    const components = { ...this.#components, placed: this.#placed }
    return claimFormerContents(components, this.#peerId, { ...options, of: clusterId })
  }

  async #follow(ended: readonly EndedWrite[], options: { signal: AbortSignal }): Promise<void> {
    await this.#applyChanges(options)
    const open = ended.flatMap(({ transaction }) => transaction ?? [])
    if (open.length > 0) {
      await this.#close(open, options)
      await this.#applyChanges(options)
      // One of these transactions may have reported a commit in the meantime, in which case its
      // objects were skipped above.
      await this.#placeCommitted()
    }
    await Promise.all(ended.map(({ lease }) => lease.release()))
    this.#ended.splice(0, ended.length)
    this.#followedStep = this.#steps
  }

  /**
   * Records the placements queued by `placeSoon`. On failure, their objects are queued as ordinary
   * changes.
   */
  async #placeCommitted(): Promise<void> {
    const committed = this.#committed.splice(0)
    const last = committed.at(-1)
    if (last === undefined) return
    const index = committed.reduce((most, each) => Math.max(most, each.index), 0)
    const cids = committed.flatMap(({ cids }) => cids)
    try {
      await this.place(cids, last.lease, index)
    } finally {
      for (const { endHold } of committed) endHold()
    }
  }

  async #applyChanges(options: { signal: AbortSignal }): Promise<void> {
    const noteFollowed = this.#position.begin()
    if (this.#changes.isEmpty) return noteFollowed()
    const { extents, contents, end } = this.#changes.take()
    this.#placedMeanwhile.clear()
    try {
      // A stale read is enough, because the local replica already has these changes. A linearizable
      // read follows before anything is dropped.
      const view = await this.#components.metadata.read({ ...options, stale: true })
      const placed = new Batch(async (cids) => {
        const others = cids.filter((cid) => !this.#placing.has(keyOf(cid)))
        if (await this.#placed.place(view, others, options)) this.#foundWrites = true
      })
      // The holder of a slice also sees the changes of the extent's files, which it never records.
      const gone = new Batch(async (cids) => {
        const recorded = await this.#placed.recordedAmong(cids)
        if (recorded.length > 0) await this.#drop(recorded, options)
      })
      const classify = async (fileIds: readonly Uint8Array[]) => {
        for (const fileId of fileIds) {
          await (isPlacedOn(view, this.#peerId, fileId) ? placed : gone).add(cidOfBytes(fileId))
        }
      }
      await classify(contents)
      for await (const fileIds of contentsOfExtents(view, extents, options)) await classify(fileIds)
      await placed.flush()
      await gone.flush()
      end(true)
      if (!this.#compare) noteFollowed()
    } catch (error) {
      end(false)
      throw error
    }
  }

  /**
   * Removes the local placements of the given objects, unless a fresh linearizable read shows that
   * they are still placed on this node.
   *
   * @param options.keeps retains their chunks, as if they had been placed by a former cluster
   */
  async #drop(
    cids: readonly CID[],
    { keeps = false, ...options }: { signal: AbortSignal; keeps?: boolean },
  ): Promise<void> {
    const { metadata, references, importing } = this.#components
    while (importing?.()) await delay(IMPORT_POLL_MS, options)
    const placedBy = (await references.placedBy()) ?? ''
    const view = await metadata.read(options)
    // The cluster id is read after the view, so that it is never older than the view.
    const hasLeft = placedBy !== '' && placedBy !== metadata.status().clusterId
    const keys: string[] = []
    const noting: Getter = {
      get(key) {
        keys.push(key)
        return view.get(key)
      },
    }
    const isGoneIn = (state: Getter) => (cid: CID) =>
      !isPlacedOn(state, this.#peerId, cid.bytes) && !this.#placedMeanwhile.has(keyOf(cid))
    const unwanted = cids.filter(isGoneIn(noting))
    if (unwanted.length > 0) {
      await view.checkFiles?.(keys)
      await this.#position.beforeDropping(view)
    }
    // There must be no `await` between this check and the drop, or a put could place the objects in
    // between.
    const gone = unwanted.filter(isGoneIn(view))
    await this.#placed.unplace(
      gone,
      hasLeft || (keeps && placedBy !== '') ? { former: placedBy } : {},
    )
  }

  /**
   * Closes the given transactions, and waits until all changes that they committed are visible on
   * this node.
   */
  async #close(open: readonly TransactionName[], options: { signal: AbortSignal }): Promise<void> {
    const { metadata } = this.#components
    const { clusterId } = metadata.status()
    // Transactions from a cluster that this node has left can no longer commit anything.
    const own = open.filter((transaction) => transaction.clusterId === clusterId)
    // Usually the commit has already closed the transaction, and another command would cost a flush.
    const view = await metadata.read({ ...options, stale: true })
    const ids = own
      .map(({ transactionId }) => transactionId)
      .filter((id) => view.appliedIndex < id || transactionOf(view, id) !== undefined)
    await closeTransactions(metadata, ids, { ...options, clusterId })
    await metadata.read(options)
  }
}

/** Collects CIDs and passes them to a callback in batches. */
class Batch {
  readonly #work: (cids: readonly CID[]) => Promise<void>
  #cids: CID[] = []

  constructor(work: (cids: readonly CID[]) => Promise<void>) {
    this.#work = work
  }

  async add(cid: CID): Promise<void> {
    this.#cids.push(cid)
    if (this.#cids.length === BATCH) await this.flush()
  }

  async flush(): Promise<void> {
    const cids = this.#cids
    this.#cids = []
    if (cids.length > 0) await this.#work(cids)
  }
}

function keyOf(cid: CID): string {
  return Buffer.from(cid.bytes).toString('latin1')
}
