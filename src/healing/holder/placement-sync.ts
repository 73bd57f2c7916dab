/**
 * Keeps the contents on this node in line with the placements in the replicated state.
 *
 * The state says which contents are placed on this node, and the store's references keep their
 * chunks. Each change of the state is followed here. At each start, and when the state was
 * replaced as a whole, the changes since the saved position are followed first, so that a crash in
 * between neither loses chunks nor leaves unneeded ones. If the state doesn't have that position,
 * everything is compared. Besides, all placements are checked in the background, a few at a time.
 *
 * A content is only dropped after a linearizable read has confirmed that the cluster doesn't want
 * it any more. Nothing at all is freed until the first comparison is complete. When this node
 * leaves a cluster, it keeps the contents that the cluster placed here, because only a person knows whether they
 * have other copies.
 */

import type { CID } from 'multiformats/cid'
import {
  type AbortOptions,
  DISK_REST_MS,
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
  isPublic,
  type MetadataClient,
  namespaceTotals,
  PlacementChanges,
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
} from './placed-contents.js'
import { PlacementCheck } from './placement-check.js'

/** Number of contents that are written together, in one synced write. */
const BATCH = 512
/** Changes wait this long for further ones, unless somebody waits for them. Leases protect their chunks meanwhile. */
const GATHER_MS = 100
/** Each step ends with a synced write. So while steps find this many changes, the wait doubles, up to the limit. */
const STREAM_CHANGES = 4
const GATHER_MS_MAX = 800
const RETRY_MS_MIN = 100
const RETRY_MS_MAX = 10_000
/** Interval for checking whether a running import has ended. */
const IMPORT_POLL_MS = 500
/** Steps of the background check at each wake-up of the disks. A round through a million files takes ten days. */
const CHECK_STEPS = 100
const CHECK_SHARE = 0.05
/** With so few contents, the first step of the check is part of the start. It costs next to nothing. */
const CHECKED_AT_START_MAX = 100
/** The background check begins when the start is long over. */
const CHECK_FIRST_MS = 10 * 60_000

export interface PlacementSyncComponents extends PlacedContentsComponents {
  metadata: Pick<MetadataClient, 'read' | 'execute' | 'onApplied' | 'status'>
  references: PlacedContentsComponents['references'] &
    Pick<References, 'placed' | 'placedBy' | 'setPlacedBy' | 'releaseFormer' | 'keepEverything'>
  /** Stores how far the state was followed and checked. It must be in the database of the references. */
  table: Pick<Table, 'get' | 'put' | 'del'>
  /** True while contents are imported into another cluster, which doesn't list them yet. */
  importing?: () => boolean
}

export interface PlacementSyncInit {
  /** Id of this node, as the state names holders. */
  peerId: string
  /** Reads the state only when a caller waits for it. @default false */
  lazy?: boolean
}

interface EndedWrite {
  lease: Lease
  /** Set if it may still be open. */
  transaction: TransactionName | undefined
}

export class PlacementSync implements Part, LocalPlacements {
  readonly serviceId = 'placement-sync'
  readonly #components: PlacementSyncComponents
  readonly #placed: PlacedContents
  readonly #peerId: string
  readonly #lazy: boolean
  readonly #stopping = new AbortController()
  #stopListening: () => void = () => {}
  /** Changes of this node's placements that were not processed yet. */
  readonly #changes: PlacementChanges
  readonly #position: FollowedPosition
  readonly #check: PlacementCheck
  /** True when changes of the state may have been missed. */
  #compare = true
  #allowFreeing: (() => void) | undefined
  #ended: EndedWrite[] = []
  /** What was passed to `placeSoon`. */
  #committed: { cids: readonly CID[]; lease: Lease; index: number; endHold(): void }[] = []
  /** Contents that puts have placed since the current comparison began. */
  readonly #placedMeanwhile = new Set<string>()
  /** Contents that a put is placing now. It also looks whether their placement has changed since. */
  readonly #placing = new Set<string>()
  /** Transactions of an earlier process that must be closed; undefined until they are known. */
  #oldTransactions: number[] | undefined
  /** True while a step runs on work that was already taken from the fields above. */
  #busy = true
  /** The number of steps that have begun, and that of the last one that followed all changes. */
  #steps = 0
  #followedStep = 0
  readonly #worker: PacedWorker
  readonly #checker: PacedWorker
  #checkSteps = 0
  #gatherMs = GATHER_MS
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

  /** True until the disk was compared with the state, after the start and in a new cluster. */
  get isComparing(): boolean {
    return !this.#lazy && this.#allowFreeing !== undefined
  }

  /**
   * Compares in the background, because waiting for a quorum must not delay the start of the
   * node.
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

  async stop(): Promise<void> {
    this.#stopListening()
    this.#stopping.abort(new DpsError('CANCELLED', 'the node is stopping'))
    await Promise.all([this.#worker.stop(), this.#checker.stop()])
    // After a failure, the next start does it.
    await this.#placeCommitted().catch(() => {})
    this.#notifyWaiting()
  }

  ready(options: AbortOptions = {}): Promise<void> {
    return this.#until(() => this.#oldTransactions !== undefined, options)
  }

  /** Resolves when this node keeps exactly the contents that the state places on it. */
  settled(options: AbortOptions = {}): Promise<void> {
    return this.#until(() => this.#isIdle(), options)
  }

  /** Resolves when this node has followed the changes that were applied before the call. Later ones don't delay it. */
  caughtUp(options: AbortOptions = {}): Promise<void> {
    const begun = this.#steps
    return this.#until(() => this.#isIdle() || this.#followedStep > begun, options)
  }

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
      // They may have been skipped meanwhile.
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
    const { metadata } = this.#components
    const before = await metadata.read({ stale: true })
    await this.#placed.record(before, cids, { ...(lease && { lease }), isComplete })
    const view = await metadata.read({ stale: true })
    // No second check is needed if the state still says the same now, because later changes are
    // reported later.
    for (const cid of cids) {
      const isPlaced = isPlacedOn(view, this.#peerId, cid.bytes)
      const isSame = isPublic(view, cid) === isPublic(before, cid)
      if (isPlaced && isSame) this.#changes.deleteContent(cid.bytes)
      // The placement has changed since the commit. That change may have been handled before the
      // content was kept here, so it is handled again.
      else if (view.appliedIndex >= index) this.#changes.addContent(cid.bytes)
    }
    // The cluster may have been waiting for this node to fetch the same bytes.
    if (isComplete) this.#placed.reportComplete(view, cids)
  }

  placeSoon(cids: readonly CID[], lease: Lease, index: number): void {
    if (cids.length === 0) return
    this.#committed.push({ cids, lease, index, endHold: this.#holdPosition() })
    for (const cid of cids) this.#placing.add(keyOf(cid))
    this.#wakeSoon()
  }

  release(lease: Lease, transaction?: TransactionName): void {
    this.#ended.push({ lease, transaction })
    this.#wakeSoon()
  }

  /** After the loss of a disk, the chunks of these contents must be looked for like those of any other. */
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
    // A running step may have taken what the put has left, and may still fail.
    return () => end(!this.#changes.isEmpty || this.#busy)
  }

  #wakeSoon(): void {
    if (this.#isUrgent()) this.#worker.wake()
    else this.#worker.wakeWithin(this.#gatherMs)
  }

  #isUrgent(): boolean {
    return this.#compare || this.#waiting.length > 0
  }

  /**
   * Calls the listener with contents that the cluster has placed here, and with those that have become complete.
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
      this.#position.doubt()
    } else {
      this.#changes.add(keys, state)
      if (!this.#compare) this.#position.hear(state)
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
    const isStream = found >= STREAM_CHANGES && found < BATCH && !this.#isUrgent()
    this.#gatherMs = isStream ? Math.min(2 * this.#gatherMs, GATHER_MS_MAX) : GATHER_MS
    await this.#step(options)
    if (!this.#compare) await this.#position.save()
    this.#busy = false
    this.#notifyWaiting()
    // After a stream, one more step finds that it has ended.
    if (this.#isIdle() && !isStream) return undefined
    return this.#compare ? 0 : this.#gatherMs
  }

  async #step(options: { signal: AbortSignal }): Promise<void> {
    // Taken first, so that this step handles all that these writes have committed.
    const ended = this.#ended.slice(0, BATCH)
    // Also before a comparison, because this node may have left the cluster that placed them.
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

  /** Closes transactions of an earlier process. After that, they can't commit anything more. */
  async #endOldTransactions(
    own: readonly number[],
    options: { signal: AbortSignal },
  ): Promise<void> {
    await closeTransactions(this.#components.metadata, own, options)
    this.#oldTransactions = []
  }

  /** Finds out what has changed while the state was not followed. */
  async #catchUp(options: { signal: AbortSignal }): Promise<void> {
    const { metadata, references } = this.#components
    // Reset before the state is read, so that later changes cause another comparison.
    this.#compare = false
    this.#placedMeanwhile.clear()
    try {
      await this.#position.load()
      const placedBy = await references.placedBy()
      const view = await metadata.read(options)
      const { clusterId } = metadata.status()
      const keys = placedBy === clusterId ? this.#position.keysSince(view) : undefined
      this.#position.hear(view)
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
    // Skipped when the state was replaced meanwhile.
    if (this.#compare) return
    this.#allowFreeing?.()
    this.#allowFreeing = undefined
  }

  /** Compares what the state lists with what is kept on disk, in both directions. */
  async #compareAll(
    view: View,
    clusterId: string,
    options: { signal: AbortSignal },
  ): Promise<void> {
    const { references } = this.#components
    const noteFollowed = this.#position.begin()
    // The files that the state has forgotten may be the only copies of newer work, so a person must release them.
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
    // Skipped when this node has moved to another cluster meanwhile.
    if (!this.#compare) await this.#adoptPlacements(view, clusterId, options)
    if (!this.#compare) noteFollowed()
  }

  /** Treats the next contents of the check as changed. @returns whether its round has ended */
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
    return untilMultipleOf(DISK_REST_MS, systemTime.clock)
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
   * Notes that this cluster made all current placements. If this node was a member before and
   * left, the placements it kept from then are released, because the cluster decides about them
   * again.
   */
  async #adoptPlacements(view: View, clusterId: string, options: AbortOptions): Promise<void> {
    const { references } = this.#components
    if ((await references.placedBy()) === clusterId) return
    await view.checkFiles?.()
    const components = { ...this.#components, placed: this.#placed }
    await claimFormerContents(components, this.#peerId, options)
    await references.releaseFormer({ of: clusterId })
    await references.setPlacedBy(clusterId)
  }

  async #follow(ended: readonly EndedWrite[], options: { signal: AbortSignal }): Promise<void> {
    await this.#applyChanges(options)
    const open = ended.flatMap(({ transaction }) => transaction ?? [])
    if (open.length > 0) {
      await this.#close(open, options)
      await this.#applyChanges(options)
      // A commit of theirs may have been reported meanwhile, and its contents were skipped above.
      await this.#placeCommitted()
    }
    await Promise.all(ended.map(({ lease }) => lease.release()))
    this.#ended.splice(0, ended.length)
    this.#followedStep = this.#steps
  }

  /** After a failure, the contents are among the changes. */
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
      // It has the changes. Before anything is dropped, the cluster is asked.
      const view = await this.#components.metadata.read({ ...options, stale: true })
      const placed = new Batch((cids) => {
        const others = cids.filter((cid) => !this.#placing.has(keyOf(cid)))
        return this.#placed.place(view, others, options)
      })
      const gone = new Batch((cids) => this.#drop(cids, options))
      const look = async (fileIds: readonly Uint8Array[]) => {
        for (const fileId of fileIds) {
          await (isPlacedOn(view, this.#peerId, fileId) ? placed : gone).add(cidOfBytes(fileId))
        }
      }
      await look(contents)
      for await (const fileIds of contentsOfExtents(view, extents, options)) await look(fileIds)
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
   * Drops contents, but reads the state again first and keeps those that it lists.
   *
   * @param options.keeps keeps their chunks like those of a former cluster
   */
  async #drop(
    cids: readonly CID[],
    { keeps = false, ...options }: { signal: AbortSignal; keeps?: boolean },
  ): Promise<void> {
    const { metadata, references, importing } = this.#components
    while (importing?.()) await delay(IMPORT_POLL_MS, options)
    const placedBy = (await references.placedBy()) ?? ''
    const view = await metadata.read(options)
    // Read after the view, so that it is never older.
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
    // Checked and dropped without an `await` in between, so that a put can't place them between
    // the two.
    const gone = unwanted.filter(isGoneIn(view))
    await this.#placed.unplace(
      gone,
      hasLeft || (keeps && placedBy !== '') ? { former: placedBy } : {},
    )
  }

  /** Afterwards, all changes that these transactions have committed are known here. */
  async #close(open: readonly TransactionName[], options: { signal: AbortSignal }): Promise<void> {
    const { metadata } = this.#components
    const { clusterId } = metadata.status()
    // Those of a cluster that this node has left can't commit anything more.
    const own = open.filter((transaction) => transaction.clusterId === clusterId)
    const ids = own.map(({ transactionId }) => transactionId)
    await closeTransactions(metadata, ids, { ...options, clusterId })
    await metadata.read(options)
  }
}

/** Collects CIDs and passes them on in batches. */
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
