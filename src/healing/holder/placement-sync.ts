/**
 * Keeps the contents on this node in line with the placements in the replicated state.
 *
 * The state says which contents are placed on this node, and the store's references keep their
 * chunks. Each change of the state is followed here. At each start, and when the state was
 * replaced as a whole, everything is compared, so that a crash in between neither loses chunks
 * nor leaves unneeded ones.
 *
 * A content is only dropped after a linearizable read has confirmed that the cluster doesn't want
 * it any more. Nothing at all is freed until the first comparison is complete. When this node
 * leaves a cluster, it keeps the contents that the cluster placed here, because only a person knows whether they
 * have other copies.
 */

import type { CID } from 'multiformats/cid'
import {
  type AbortOptions,
  DpsError,
  delay,
  PacedWorker,
  type Part,
  raceSignal,
  systemTime,
  toDpsError,
} from '../../base/index.js'
import { cidOfBytes } from '../../content/index.js'
import {
  contentsOfExtents,
  contentsPlacedOn,
  type Getter,
  isPlacedOn,
  isPublic,
  type MetadataClient,
  PlacementChanges,
  transactions,
} from '../../metadata/index.js'
import type { Log } from '../../observability/index.js'
import type { Lease, References } from '../../store/index.js'
import type { LocalPlacements } from '../../write/index.js'
import { PUT_PURPOSE, REWRITE_PURPOSE, type TransactionName } from '../../write/index.js'
import { claimFormerContents } from './former-contents.js'
import {
  type AddedListener,
  PlacedContents,
  type PlacedContentsComponents,
} from './placed-contents.js'

/** Number of contents that are written together, in one synced write. */
const BATCH = 512
const RETRY_MS_MIN = 100
const RETRY_MS_MAX = 10_000
/** Interval for checking whether a running import has ended. */
const IMPORT_POLL_MS = 500

export interface PlacementSyncComponents extends PlacedContentsComponents {
  metadata: Pick<MetadataClient, 'read' | 'execute' | 'onApplied' | 'status'>
  references: PlacedContentsComponents['references'] &
    Pick<
      References,
      'placed' | 'placedBy' | 'setPlacedBy' | 'releaseFormer' | 'keepEverything' | 'suspendedLeases'
    >
  /** True while contents are imported into another cluster, which doesn't list them yet. */
  importing?: () => boolean
}

export interface PlacementSyncInit {
  /** Id of this node, as the state names holders. */
  peerId: string
  /** Reads the state only when a caller waits for it. @default false */
  lazy?: boolean
}

interface Abandoned {
  transaction: TransactionName | undefined
  lease: Lease
}

export class PlacementSync implements Part, LocalPlacements {
  readonly serviceId = 'placement-sync'
  readonly #components: PlacementSyncComponents
  readonly #placed: PlacedContents
  readonly #peerId: string
  readonly #lazy: boolean
  readonly #log: Log
  readonly #stopping = new AbortController()
  #stopListening: () => void = () => {}
  /** Changes of this node's placements that were not processed yet. */
  readonly #changes: PlacementChanges
  /** True when everything must be compared with the state. */
  #compare = true
  #allowFreeing: (() => void) | undefined
  #abandoned: Abandoned[] = []
  /** Contents that puts have placed since the current comparison began. */
  readonly #placedMeanwhile = new Set<string>()
  /** Contents that a put is placing now. It also looks whether their placement has changed since. */
  readonly #placing = new Set<string>()
  /** Transactions of an earlier process that must be closed; undefined until they are known. */
  #oldTransactions: number[] | undefined
  /** True while a step runs on work that was already taken from the fields above. */
  #busy = true
  readonly #worker: PacedWorker
  #waiting: (() => void)[] = []

  constructor(components: PlacementSyncComponents, { peerId, lazy = false }: PlacementSyncInit) {
    const log = components.log.child({ component: 'files', service_id: this.serviceId })
    this.#components = components
    const { references, store, network } = components
    this.#placed = new PlacedContents({ references, store, network, log })
    this.#log = log
    this.#peerId = peerId
    this.#changes = new PlacementChanges(peerId)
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
    this.#stopListening = this.#components.metadata.onApplied((keys, state) =>
      this.#onApplied(keys, state),
    )
    if (!this.#lazy) this.#worker.start()
  }

  async stop(): Promise<void> {
    this.#stopListening()
    this.#stopping.abort(new DpsError('CANCELLED', 'the node is stopping'))
    await this.#worker.stop()
    this.#notifyWaiting()
  }

  ready(options: AbortOptions = {}): Promise<void> {
    return this.#until(() => this.#oldTransactions !== undefined, options)
  }

  /** Resolves when this node keeps exactly the contents that the state places on it. */
  settled(options: AbortOptions = {}): Promise<void> {
    return this.#until(() => this.#isIdle(), options)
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
    try {
      await this.#place(cids, lease, index, isComplete)
    } catch (error) {
      // They may have been skipped meanwhile.
      for (const { bytes } of cids) this.#changes.addContent(bytes)
      throw error
    } finally {
      for (const key of keys) this.#placing.delete(key)
    }
    if (this.#isIdle()) this.#notifyWaiting()
    else this.#worker.wake()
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

  abandon(transaction: TransactionName | undefined, lease: Lease): void {
    this.#abandoned.push({ transaction, lease })
    this.#worker.wake()
  }

  /**
   * Reports contents that the cluster has placed here, and those that have become complete. Returns a function that
   * removes the listener.
   */
  onAdded(listener: AddedListener): () => void {
    return this.#placed.onAdded(listener)
  }

  #onApplied(keys: readonly string[] | 'all', state: Getter): void {
    if (keys === 'all') {
      this.#compare = true
      this.#keepEverything()
    } else {
      this.#changes.add(keys, state)
    }
    if (!this.#isIdle()) this.#worker.wake()
  }

  #keepEverything(): void {
    this.#allowFreeing ??= this.#components.references.keepEverything()
  }

  #isIdle(): boolean {
    return !this.#busy && !this.#compare && this.#changes.isEmpty && this.#abandoned.length === 0
  }

  async #until(condition: () => boolean, { signal }: AbortOptions): Promise<void> {
    while (!condition()) {
      this.#stopping.signal.throwIfAborted()
      this.#worker.start()
      const changed = new Promise<void>((resolve) => this.#waiting.push(resolve))
      await raceSignal(changed, signal)
    }
  }

  #notifyWaiting(): void {
    for (const resolve of this.#waiting.splice(0)) resolve()
  }

  async #work(options: { signal: AbortSignal }): Promise<number | undefined> {
    this.#busy = true
    await this.#step(options)
    this.#busy = false
    this.#notifyWaiting()
    return this.#isIdle() ? undefined : 0
  }

  async #step(options: { signal: AbortSignal }): Promise<void> {
    if (this.#oldTransactions === undefined) await this.#findOldTransactions(options)
    else if (this.#oldTransactions.length > 0)
      await this.#endOldTransactions(this.#oldTransactions, options)
    else if (this.#compare) await this.#compareAll(options)
    else if (!this.#changes.isEmpty) await this.#applyChanges(options)
    else if (this.#abandoned.length > 0) await this.#endAbandoned(options)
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
    const transactionIds = own.slice(0, BATCH)
    const close = { type: 'closeTransactions' as const, transactionIds, expiredOnly: false }
    await this.#components.metadata.execute(close, options)
    this.#oldTransactions = own.slice(BATCH)
  }

  /** Compares what the state lists with what is kept on disk, in both directions. */
  async #compareAll(options: { signal: AbortSignal }): Promise<void> {
    const { metadata, references } = this.#components
    // Reset before the state is read, so that later changes cause another comparison.
    this.#compare = false
    this.#placedMeanwhile.clear()
    try {
      const view = await metadata.read(options)
      const { clusterId } = metadata.status()
      for await (const fileIds of contentsPlacedOn(view, this.#peerId, options)) {
        const own = fileIds.filter((fileId) => isPlacedOn(view, this.#peerId, fileId))
        await this.#placed.place(view, own.map(cidOfBytes), options)
      }
      const extra = new Batch((cids) => this.#drop(cids, options))
      for await (const { cid } of references.placed(options)) {
        if (!isPlacedOn(view, this.#peerId, cid.bytes)) await extra.add(cid)
      }
      await this.#eachIncomplete(async (cid) => {
        if (!isPlacedOn(view, this.#peerId, cid.bytes)) await extra.add(cid)
      })
      await extra.flush()
      // Skipped when this node has moved to another cluster meanwhile.
      if (!this.#compare) await this.#adoptPlacements(clusterId, options)
    } catch (error) {
      this.#compare = true
      throw error
    }
    await this.#releaseLeases()
    // Skipped when the state was replaced meanwhile.
    if (this.#compare) return
    this.#allowFreeing?.()
    this.#allowFreeing = undefined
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
  async #adoptPlacements(clusterId: string, options: AbortOptions): Promise<void> {
    const { references } = this.#components
    if ((await references.placedBy()) === clusterId) return
    const components = { ...this.#components, placed: this.#placed }
    await claimFormerContents(components, this.#peerId, options)
    await references.releaseFormer({ of: clusterId })
    await references.setPlacedBy(clusterId)
  }

  /**
   * Releases leases of puts of an earlier process. Their transactions are closed, and committed
   * contents are kept by now.
   */
  async #releaseLeases(): Promise<void> {
    for (const lease of this.#components.references.suspendedLeases()) {
      if ([PUT_PURPOSE, REWRITE_PURPOSE].includes(lease.purpose)) await lease.release()
    }
  }

  async #applyChanges(options: { signal: AbortSignal }): Promise<void> {
    const { extents, contents, end } = this.#changes.take()
    this.#placedMeanwhile.clear()
    try {
      const view = await this.#components.metadata.read(options)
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
    } catch (error) {
      end(false)
      throw error
    }
  }

  /** Drops contents, but reads the state again first and keeps those that it lists. */
  async #drop(cids: readonly CID[], options: { signal: AbortSignal }): Promise<void> {
    const { metadata, references, importing } = this.#components
    while (importing?.()) await delay(IMPORT_POLL_MS, options)
    const placedBy = (await references.placedBy()) ?? ''
    const view = await metadata.read(options)
    // Read after the view, so that it is never older.
    const hasLeft = placedBy !== '' && placedBy !== metadata.status().clusterId
    const isGone = (cid: CID) =>
      !isPlacedOn(view, this.#peerId, cid.bytes) && !this.#placedMeanwhile.has(keyOf(cid))
    // Checked and dropped without an `await` in between, so that a put can't place them between
    // the two.
    const gone = cids.filter(isGone)
    await this.#placed.unplace(gone, hasLeft ? { former: placedBy } : {})
  }

  async #endAbandoned(options: { signal: AbortSignal }): Promise<void> {
    const [first] = this.#abandoned
    if (first === undefined) return
    const { transaction, lease } = first
    if (transaction !== undefined) {
      const { transactionId, clusterId } = transaction
      const close = {
        type: 'closeTransactions' as const,
        transactionIds: [transactionId],
        expiredOnly: false,
      }
      await this.#components.metadata.execute(close, { ...options, clusterId }).catch((error) => {
        // This node has left that cluster, so the transaction can't commit anything more.
        if (toDpsError(error).code !== 'ABORTED') throw error
      })
      // This read makes sure that all changes which the transaction committed are known here.
      await this.#components.metadata.read(options)
      if (!this.#changes.isEmpty) await this.#applyChanges(options)
    }
    await lease.release()
    this.#abandoned.shift()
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
