/**
 * Fetches the missing data of the objects that the cluster has placed on this node.
 *
 * `PlacementSync` compares the replicated state with the disk and records which objects are
 * incomplete, either because this node has just become a holder or because its disk was replaced or
 * corrupted. This worker pages through that list and fetches the missing chunks from other members,
 * starting within each page with the objects that have the fewest sources. A slice that no member
 * can send is reconstructed from the other slices. Once a minute, the worker also replaces chunks
 * that reads have found to be corrupt.
 *
 * The worker maintains these invariants:
 *
 * - An object is recorded as complete, and its extent confirmed to the cluster, only after a store
 *   barrier has made its chunks durable. A lease protects the chunks until then.
 * - If a confirmed copy turns out to be incomplete, the worker withdraws the confirmation, so that
 *   the cluster stops counting the copy.
 * - Private objects are never requested from peers outside the cluster.
 *
 * The worker runs at full speed unless user requests become slow. It has no progress of its own to
 * persist, because after a crash it finds the chunks that are already stored. Objects that no peer
 * can currently send are reported as problems. They are retried with exponential backoff, and
 * immediately when a member connects or the object is stored again.
 */
import type { CID } from 'multiformats/cid'
import {
  type AbortOptions,
  batches,
  DiskFullError,
  DpsError,
  forEachConcurrently,
  PacedWorker,
  type Part,
  RunningOperations,
  systemTime,
  toDpsError,
} from '../../base/index.js'
import {
  cidOf,
  type Digest,
  digestKey,
  digestOf,
  formatCid,
  type HashPool,
  SlabPool,
} from '../../content/index.js'
import type { Fact } from '../../health/index.js'
import { SLAB_BYTES } from '../../ingest/index.js'
import {
  contentKey,
  contentOf,
  isLastHolder,
  isOnlyPast,
  isPlacedOn,
  isPublic,
  isSlice,
  type KeyText,
  type Metadata,
  namespaceTotals,
  pathsOf,
  sliceSourcesOf,
  type View,
} from '../../metadata/index.js'
import type { Log, UserDelays } from '../../observability/index.js'
import { Fetcher, type FilesNetwork, type Missing, missingOf } from '../../read/index.js'
import type { ChunkStore, Lease, References } from '../../store/index.js'
import {
  CATCH_UP_STALL_MS,
  CATCH_UP_WINDOW_BYTES,
  catchUpBytes,
  catchUpSession,
  LARGE_FILE_BYTES,
} from './catch-up.js'
import { Confirmations } from './confirmations.js'
import type { PlacementSync } from './placement-sync.js'
import { rebuildSlice } from './rebuild-slice.js'
import { type IrreparableChunks, Remains } from './remains.js'
import { SliceCheck } from './slice-check.js'

/**
 * Number of objects that are looked up and requested as one batch. Each member is queried once per
 * batch.
 */
const PAGE = 256
/**
 * Number of objects looked up concurrently on the local disk, so that their lookups can share
 * database calls.
 */
const LOOKUPS_AT_ONCE = 64
/** Number of corrupt chunks that are fetched concurrently. Their sizes are unknown. */
const REPLACED_AT_ONCE = CATCH_UP_WINDOW_BYTES / LARGE_FILE_BYTES
/**
 * Memory budget for fetching large files, as a number of 4 MiB slabs. This worker has its own pool,
 * so that it never delays user downloads.
 */
const SLABS = 6
const LEASE_TTL_MS = 3600 * 1000
const RETRY_MS_MIN = 5_000
const RETRY_MS_MAX = 10 * 60 * 1000
/** Delay before retrying the confirmation of an extent that changed concurrently. */
const CONFIRM_AGAIN_MS = 1_000
/** Interval between checks for corrupt chunks and for extents that have become complete. */
const CHECK_MS = 60_000
/**
 * Maximum number of objects whose failed fetches are remembered. Objects beyond this limit are
 * retried on every worker step, without backoff.
 */
const FAILURES_MAX = 10_000

export interface HolderFetchComponents {
  metadata: Pick<Metadata, 'read' | 'execute' | 'onApplied'>
  placementSync: Pick<PlacementSync, 'place' | 'onAdded'>
  references: Pick<
    References,
    | 'areComplete'
    | 'incomplete'
    | 'placements'
    | 'openLease'
    | 'leaseWithId'
    | 'suspendedLeases'
    | 'pin'
    | 'arePublic'
    | 'changes'
    | 'settle'
    | 'areReferenced'
  >
  store: Pick<ChunkStore, 'put' | 'barrier' | 'has' | 'get' | 'stats' | 'corruptChunks'>
  hashes: HashPool
  /** Called with the number of bytes fetched to complete one of the cluster's files. */
  onStored?(bytes: number): void
  network: FilesNetwork
  userDelays?: Pick<UserDelays, 'throttle'>
  log: Log
}

/** Maximum number of incomplete files that are reported individually. */
const NAMED_MAX = 3
/**
 * Maximum namespace size, in files, for which the paths of incomplete files are looked up. Above
 * it, they are reported by CID, because finding a path requires reading all entries.
 */
const SEARCHED_FILES_MAX = 20_000

interface Incomplete {
  cid: CID
  missing: Missing
}

interface Failure extends Incomplete {
  /**
   * Paths of the object in the namespace. Undefined until they are looked up, which happens only
   * for the few reported failures.
   */
  paths?: string[]
  /** True if the paths were not looked up because the namespace is too large. */
  isUnsearched?: boolean
  attempts: number
  /** Monotonic time of the next retry. The fetch is retried earlier if a member connects. */
  againAtMs: number
}

interface Page {
  view: View
  lease: Lease
  signal: AbortSignal
  /** Objects that are complete but have not been recorded as complete yet. */
  complete: CID[]
  /** Promise chain that records the completed objects, one batch at a time. */
  noting: Promise<void>
}

/**
 * Service that fetches or reconstructs whatever is missing from this node's copies, and confirms
 * them to the cluster.
 */
export class HolderFetch implements Part {
  readonly serviceId = 'holder-fetch'
  readonly #components: HolderFetchComponents
  readonly #peerId: string
  readonly #log: Log
  readonly #fetcher: Fetcher
  readonly #slabs = new SlabPool({ slabBytes: SLAB_BYTES, slabs: SLABS })
  readonly #running = new RunningOperations()
  readonly #worker: PacedWorker
  /** Failed fetches, indexed by the object's key in the replicated state. */
  readonly #failures = new Map<KeyText, Failure>()
  /** True if the last fetch failed because the disk is full. */
  #lacksRoom = false
  readonly #confirmations: Confirmations
  readonly #sliceCheck: SliceCheck
  readonly #remains: Remains
  /** Number of failed fetches so far. */
  #failedCount = 0
  /** Monotonic time of the next check for corrupt chunks. */
  #corruptAtMs = Number.NEGATIVE_INFINITY
  /**
   * Number of consecutive checks in which no member had a replacement for a corrupt chunk, keyed by
   * the chunk's digest.
   */
  #unreplaced = new Map<string, number>()
  #onUnreplaced = () => {}

  constructor(given: HolderFetchComponents, { peerId }: { peerId: string }) {
    const components = { ...given, store: restingStore(given) }
    this.#components = components
    this.#peerId = peerId
    this.#confirmations = new Confirmations(components, peerId)
    this.#sliceCheck = new SliceCheck(components, peerId)
    this.#remains = new Remains(components)
    this.#log = components.log.child({ component: 'files', service_id: this.serviceId })
    this.#fetcher = new Fetcher({ ...components, slabs: this.#slabs, running: this.#running })
    const context = { ...systemTime, log: this.#log }
    this.#worker = new PacedWorker(context, (signal) => this.#step(signal), {
      name: 'holder-fetch',
      follow: () => [
        components.metadata.onApplied((keys) => {
          if (keys !== 'all' && this.#failures.size > 0) this.#retryChanged(keys)
        }),
        components.references.incomplete.onLoss(() => this.#worker.wake()),
        components.placementSync.onAdded((view, complete, isAll) => {
          this.#confirmations.add(view, complete)
          if (!isAll || this.#confirmations.isWaiting) this.#worker.wake()
        }),
        components.network.onMember(() => {
          for (const failure of this.#failures.values()) failure.againAtMs = 0
          this.#worker.wake()
        }),
      ],
      retryMinMs: RETRY_MS_MIN,
      retryMaxMs: RETRY_MS_MAX,
      onError: (err) => this.#log.warn({ err }, 'could not scan for incomplete files'),
    })
  }

  /** Starts fetching incomplete objects in the background. */
  async start(): Promise<void> {
    this.#worker.start()
  }

  /** Stops the worker, cancels running fetches and releases their buffers. */
  async stop(): Promise<void> {
    await this.#worker.stop()
    await this.#running.stop()
    this.#slabs.close()
  }

  /** Looks for incomplete objects right away. */
  wake(): void {
    this.#worker.wake()
  }

  /**
   * Sets the listener that is called, at most once per chunk, when a corrupt chunk has been
   * unavailable from all members for a minute.
   */
  onUnreplaced(listener: () => void): void {
    this.#onUnreplaced = listener
  }

  /**
   * Reports the files that should be on this node but that no peer could send during the last
   * attempt. Those that only deleted files and earlier versions need are left out.
   */
  facts({ isAlone = false } = {}): Fact[] {
    const all = [...this.#failures.values()]
    void this.#remains.refresh(
      all.map(({ cid }) => cid),
      [...this.#unreplaced.keys()],
      this.#failedCount,
    )
    if (this.#lacksRoom && all.length > 0)
      return [{ code: 'no-space-for-copies', count: all.length }]
    const reported = this.#reported()
    const count = reported.length
    const named = reported.slice(0, NAMED_MAX)
    const examples = named.flatMap(({ cid, missing, paths, isUnsearched = false }) => {
      // The failure is reported shortly, once its paths have been looked up.
      if (paths === undefined) return []
      return { name: paths[0] ?? formatCid(cid), missing: missingText(missing), isUnsearched }
    })
    const isKnown = examples.length > 0 || count > NAMED_MAX
    return isKnown ? [{ code: 'files-incomplete', count, examples, isAlone }] : []
  }

  #reported(): Failure[] {
    return [...this.#failures.values()].filter(({ cid }) => !this.#remains.isPast(cid))
  }

  /** Implements `VerifierComponents.isPending`. Returns false if the state can't be read. */
  async isPending(cid: CID, options: AbortOptions = {}): Promise<boolean> {
    const { metadata, references } = this.#components
    const [isIncomplete] = await references.incomplete.includes([cid])
    if (!isIncomplete) return false
    const view = await metadata.read({ ...options, stale: true }).catch(() => undefined)
    // A state that was rolled back or rebuilt may not know the object, which proves nothing.
    if (view === undefined || contentOf(view, cid.bytes) === undefined) return false
    return !this.#confirmations.isCounted(view, cid.bytes)
  }

  /** See {@link Remains.chunks}. */
  get irreparableChunks(): IrreparableChunks {
    return this.#remains.chunks
  }

  /**
   * Returns the ids of the objects that this node has lost while being their last holder. Objects
   * that no current file references are listed under `past`. The replicated state does not show
   * these losses, because a last holder stays confirmed so that the other files in its extent still
   * get replicated.
   */
  async lostContents(): Promise<{ current: Uint8Array[]; past: Uint8Array[] }> {
    const found = { current: [] as Uint8Array[], past: [] as Uint8Array[] }
    if (this.#failures.size === 0) return found
    const view = await this.#components.metadata.read({ stale: true }).catch(() => undefined)
    if (view === undefined) return found
    const lost = [...this.#failures.values()].filter(({ cid }) =>
      isLastHolder(view, this.#peerId, cid.bytes),
    )
    const returned = await this.#returned(lost).catch(() => new Set<Failure>())
    for (const { cid } of lost.filter((each) => !returned.has(each))) {
      const policies = contentOf(view, cid.bytes)?.policies.map(({ policy }) => policy) ?? []
      found[isOnlyPast(policies) ? 'past' : 'current'].push(cid.bytes)
    }
    return found
  }

  /**
   * Finds the objects that have been stored again since their last failed fetch, and schedules them
   * for an immediate retry. To stay cheap, it examines only objects for which a previously missing
   * block is now present.
   */
  async #returned(failures: readonly Failure[]): Promise<Set<Failure>> {
    const { store } = this.#components
    const returned = new Set<Failure>()
    if (failures.length === 0) return returned
    const here = await store.has(
      failures.map(({ cid, missing }) => missing.example ?? digestOf(cid)),
    )
    for (const failure of failures.filter((_, i) => here[i])) {
      const missing = await missingOf(failure.cid, store)
      if (missing !== undefined) failure.missing = missing
      else {
        failure.againAtMs = 0
        returned.add(failure)
      }
    }
    if (returned.size > 0) this.#worker.wake()
    return returned
  }

  /**
   * Reconstructs the missing chunks of a slice immediately. No peer has these chunks, so requesting
   * them would only time out.
   *
   * @returns false if the object is not a slice
   * @throws DATA_LOSS or UNAVAILABLE if too few of the other slices are readable
   */
  async repairSlice(
    cid: CID,
    { signal = this.#running.signal }: AbortOptions = {},
  ): Promise<boolean> {
    const { metadata, references } = this.#components
    const view = await metadata.read({ stale: true, signal })
    if (!isSlice(view, cid.bytes)) return false
    const lease = await references.openLease({ ttlMs: LEASE_TTL_MS, purpose: 'placement' })
    try {
      if (await rebuildSlice(this.#components, view, cid, { lease, signal })) return true
      throw new DpsError('UNAVAILABLE', "none of the extent's other slices can be read right now")
    } finally {
      await lease.release()
    }
  }

  /**
   * Retries the failed fetches of objects whose records have changed. The object may have been
   * stored again on another node, which will not keep its chunks for long.
   */
  #retryChanged(keys: readonly KeyText[]): void {
    for (const key of keys) {
      const failure = this.#failures.get(key)
      if (failure === undefined) continue
      failure.againAtMs = 0
      this.#worker.wake()
    }
  }

  async #step(signal: AbortSignal): Promise<number> {
    const startedMs = systemTime.clock.monotonicMs()
    if (startedMs >= this.#corruptAtMs) {
      this.#confirmations.requeueIncomplete()
      await this.#replaceCorrupt(signal)
      this.#corruptAtMs = startedMs + CHECK_MS
    }
    const { references } = this.#components
    /** Keys of the failed objects that are still listed as incomplete on this node. */
    const left = new Set<string>()
    let after: CID | undefined
    while (true) {
      const cids = await references.incomplete.list({ limit: PAGE, ...(after && { after }) })
      after = cids.at(-1)
      if (after === undefined) break
      const due = cids.filter((cid) => this.#isDue(cid))
      await this.#completeAll(due, signal)
      for (const key of cids.map(keyOf)) if (this.#failures.has(key)) left.add(key)
    }
    await this.#confirmations.send({ signal })
    let nextAtMs = this.#corruptAtMs
    for (const [key, { againAtMs }] of this.#failures) {
      if (!left.has(key)) this.#failures.delete(key)
      else nextAtMs = Math.min(nextAtMs, againAtMs)
    }
    const waitMs = Math.max(RETRY_MS_MIN, nextAtMs - systemTime.clock.monotonicMs())
    return this.#confirmations.isWaiting ? CONFIRM_AGAIN_MS : waitMs
  }

  #isDue(cid: CID): boolean {
    const failure = this.#failures.get(keyOf(cid))
    return failure === undefined || failure.againAtMs <= systemTime.clock.monotonicMs()
  }

  async #completeAll(cids: readonly CID[], signal: AbortSignal): Promise<void> {
    if (cids.length === 0) return
    const { metadata, references, network } = this.#components
    const view = await metadata.read({ stale: true, signal })
    const lease = await references.openLease({ ttlMs: LEASE_TTL_MS, purpose: 'placement' })
    const page: Page = { view, lease, signal, complete: [], noting: Promise.resolve() }
    try {
      const lacking: { cid: CID; missing: Missing }[] = []
      // If the local replica does not place an object on this node, either the object was released
      // or the replica is lagging.
      const placed = cids.filter((cid) => isPlacedOn(view, this.#peerId, cid.bytes))
      await forEachConcurrently(LOOKUPS_AT_ONCE, placed, async (cid) => {
        const missing = await missingOf(cid, this.#components.store, { lease, signal })
        if (missing === undefined) this.#completed(cid, page)
        else lacking.push({ cid, missing })
      })
      const lost = lacking.map(({ cid }) => cid)
      // The withdrawal fails without a quorum, but the files can still be fetched.
      const withdrawn = this.#confirmations.withdraw(view, lost, { signal }).catch((err) => {
        this.#log.debug({ err }, 'could not report that files are incomplete on this node')
      })
      const members = await network.membersWith(lost, { signal })
      // Objects with the fewest copies are fetched first.
      const order = lacking
        .map((each, i) => ({ ...each, from: sourcesOf(view, each.cid, members[i]!) }))
        .filter(({ cid }) => !this.#confirmations.isLeaving(view, cid))
        .sort((a, b) => a.from.length - b.from.length)
      await forEachConcurrently(
        CATCH_UP_WINDOW_BYTES,
        order,
        (each) => this.#complete(each, page),
        // Without a source, it takes a search or a reconstruction.
        ({ cid, from }) => (from.length === 0 ? LARGE_FILE_BYTES : catchUpBytes(view, cid)),
      )
      await page.noting
      await withdrawn
      await this.#confirmations.send({ signal })
      await this.#findPaths(signal)
    } finally {
      await page.noting.catch(() => {})
      await lease.release()
    }
  }

  async #complete(
    { cid, missing, from: [first] }: Incomplete & { from: string[] },
    page: Page,
  ): Promise<void> {
    const { view, signal, lease } = page
    const mayBeFound = first !== undefined || isPublic(view, cid)
    if ((mayBeFound && (await this.#fetch(cid, first, page))) || (await this.#rebuild(cid, page))) {
      this.#completed(cid, page)
      return
    }
    const { store, placementSync } = this.#components
    const left = mayBeFound ? await missingOf(cid, store, { lease, signal }) : undefined
    if (await this.#copyFromPins(cid, left ?? missing, page)) {
      this.#completed(cid, page)
      return
    }
    // Keep the chunks that have arrived, so that the next attempt can resume from them.
    if (left?.isRoot === false) {
      await placementSync.place([cid], lease, view.appliedIndex, { isComplete: false })
    }
    this.#failed(cid, left ?? missing)
  }

  /**
   * Stores the missing chunks that this node can read although they don't count as its copy, which
   * are those in its pin stores.
   * @returns whether the object is now complete
   */
  async #copyFromPins(cid: CID, { example }: Missing, { lease, signal }: Page): Promise<boolean> {
    const { store } = this.#components
    const copy = async (digest: Digest) => {
      const chunk = await store.get(digest, { signal })
      if (chunk !== undefined) await store.put([{ digest, ...chunk }], { lease, signal })
      return chunk !== undefined
    }
    try {
      if (example === undefined || !(await copy(example))) return false
      const digests: Digest[] = []
      await missingOf(cid, store, { lease, signal, onMissing: (digest) => digests.push(digest) })
      for (const digest of digests) await copy(digest)
      return (await missingOf(cid, store, { lease, signal })) === undefined
    } catch (error) {
      signal.throwIfAborted()
      this.#log.debug({ err: toDpsError(error) }, 'could not copy a file from the pin stores')
      return false
    }
  }

  /**
   * Fetches the missing chunks of an object from peers.
   * @returns whether the object is now complete
   */
  async #fetch(cid: CID, from: string | undefined, page: Page): Promise<boolean> {
    const { view, signal, lease } = page
    const session = this.#components.network.openSession(cid, {
      ...catchUpSession(view, cid),
      ...(from !== undefined && { from }),
    })
    try {
      const fetchedBytes = await this.#fetcher.complete(cid, session, { lease, signal })
      this.#components.onStored?.(fetchedBytes)
      this.#lacksRoom = false
      this.#log.info(
        { cid: formatCid(cid), peers: session.peers() },
        'fetched the missing parts of a file',
      )
      return true
    } catch (error) {
      signal.throwIfAborted()
      this.#lacksRoom = error instanceof DiskFullError
      this.#log.debug(
        { cid: formatCid(cid), err: toDpsError(error) },
        'could not fetch the missing parts of a file',
      )
      return false
    } finally {
      session.close()
    }
  }

  /**
   * Reconstructs a slice that cannot be fetched from any node. Returns false if reconstruction
   * fails or the object is not a slice.
   */
  async #rebuild(cid: CID, { view, lease, signal }: Page): Promise<boolean> {
    try {
      const isRebuilt = await rebuildSlice(this.#components, view, cid, { lease, signal })
      if (isRebuilt) this.#log.info({ cid: formatCid(cid) }, 'reconstructed a lost slice')
      return isRebuilt
    } catch (error) {
      signal.throwIfAborted()
      const fields = { cid: formatCid(cid), err: toDpsError(error) }
      this.#log.debug(fields, 'could not reconstruct a lost slice')
      return false
    }
  }

  /**
   * Queues an object to be recorded as complete. Objects that finish while a batch is being
   * recorded go into the next batch.
   */
  #completed(cid: CID, page: Page): void {
    page.complete.push(cid)
    page.noting = page.noting.then(() => this.#noteComplete(page))
    // A failure is reported at the end of the page, where this promise is awaited.
    page.noting.catch(() => {})
  }

  async #noteComplete({ complete, view, lease, signal }: Page): Promise<void> {
    const cids = complete.splice(0)
    if (cids.length === 0) return
    const { store, placementSync } = this.#components
    await store.barrier({ signal })
    await placementSync.place(cids, lease, view.appliedIndex)
    for (const cid of cids) this.#failures.delete(keyOf(cid))
  }

  #failed(cid: CID, missing: Missing): void {
    this.#failedCount++
    const key = keyOf(cid)
    const before = this.#failures.get(key)
    const attempts = (before?.attempts ?? 0) + 1
    if (attempts === 1 && this.#failures.size >= FAILURES_MAX) return
    const waitMs = Math.min(RETRY_MS_MAX, RETRY_MS_MIN * 2 ** (attempts - 1))
    const againAtMs = systemTime.clock.monotonicMs() + waitMs
    this.#failures.set(key, { ...before, cid, missing, attempts, againAtMs })
  }

  /** Looks up one path for each failed file that is reported individually. */
  async #findPaths(signal: AbortSignal): Promise<void> {
    const failures = this.#reported().slice(0, NAMED_MAX)
    if (failures.every(({ paths }) => paths !== undefined)) return
    const view = await this.#components.metadata.read({ stale: true, signal })
    const cids = failures.map(({ cid }) => cid)
    const isLarge = namespaceTotals(view).files > SEARCHED_FILES_MAX
    const paths = isLarge ? undefined : await pathsOf(view, cids, { signal, limit: 1 })
    for (const failure of failures) {
      failure.paths = paths?.get(formatCid(failure.cid)) ?? []
      failure.isUnsearched = isLarge
    }
  }

  /** Fetches replacements from other members for the chunks that reads have found to be corrupt. */
  async #replaceCorrupt(signal: AbortSignal): Promise<void> {
    const { store, network } = this.#components
    const unreplaced = new Map<string, number>()
    let isReplaced = false
    for await (const chunks of batches(store.corruptChunks({ signal }), PAGE)) {
      const cids = chunks.map(({ kind, digest }) => cidOf(kind, digest))
      const members = await network.membersWith(cids, { signal })
      await forEachConcurrently(REPLACED_AT_ONCE, [...cids.entries()], async ([i, cid]) => {
        const [from] = members[i]!
        const key = digestKey(digestOf(cid))
        if (from === undefined) unreplaced.set(key, (this.#unreplaced.get(key) ?? 0) + 1)
        else if (await this.#replace(cid, from, signal)) isReplaced = true
      })
    }
    // Without a barrier, a power cut could undo the repair.
    if (isReplaced) await store.barrier({ signal })
    this.#unreplaced = unreplaced
    // The listener waits for the second check, because the members may not have been connected yet
    // during the first.
    if ([...unreplaced.values()].includes(2)) this.#onUnreplaced()
    if (unreplaced.size > 0) await this.#noteCorruptSlices(signal)
  }

  /** Fetches one corrupt chunk again, and returns whether that succeeded. */
  async #replace(cid: CID, from: string, signal: AbortSignal): Promise<boolean> {
    signal.throwIfAborted()
    const options = { timeoutMs: CATCH_UP_STALL_MS, membersOnly: true, from }
    const session = this.#components.network.openSession(cid, options)
    try {
      await this.#fetcher.loadBlock(cid, session, undefined, { signal })
      this.#log.info({ cid: formatCid(cid), peers: session.peers() }, 'replaced a damaged chunk')
      return true
    } catch (error) {
      signal.throwIfAborted()
      this.#log.debug({ err: toDpsError(error) }, 'could not replace a damaged chunk')
      return false
    } finally {
      session.close()
    }
  }

  /**
   * Marks corrupt slices as incomplete, so that this node reconstructs them. They cannot be
   * fetched, because no other node has their chunks.
   */
  async #noteCorruptSlices(signal: AbortSignal): Promise<void> {
    const { metadata, placementSync } = this.#components
    const view = await metadata.read({ stale: true, signal })
    const slices = await this.#sliceCheck.next(view, { signal })
    await placementSync.place(slices, undefined, view.appliedIndex, { isComplete: false })
  }
}

/**
 * Returns the members from which an object can be fetched.
 *
 * @param members the members that have its root block. A node that has lost a slice may still have
 *   that block.
 */
function sourcesOf(view: View, { bytes }: CID, members: string[]): string[] {
  if (!isSlice(view, bytes)) return members
  return sliceSourcesOf(view, bytes).filter((peerId) => members.includes(peerId))
}

/**
 * Wraps the store so that each put pauses while user requests are slow. This throttles the whole
 * worker, because it stores each piece before fetching more. The puts don't wait for offloading to
 * free up space, because the worker's lease would keep the offloaded data from being collected.
 */
function restingStore({
  store,
  userDelays,
}: HolderFetchComponents): HolderFetchComponents['store'] {
  return {
    put: async (chunks, options) => {
      const stored = await store.put(chunks, { ...options, isBackground: true })
      await userDelays?.throttle(options)
      return stored
    },
    barrier: (options) => store.barrier(options),
    has: (digests, options) => store.has(digests, options),
    get: (digest, options) => store.get(digest, options),
    stats: (options) => store.stats(options),
    corruptChunks: (options) => store.corruptChunks(options),
  }
}

function keyOf({ bytes }: CID): KeyText {
  return contentKey(bytes)
}

function missingText({ chunks, sizeBytes, isAll, isRoot }: Missing): string {
  if (isRoot) return 'it'
  const what = `${chunks} of its chunks (${(sizeBytes / 1e6).toFixed(1)} MB)`
  return isAll ? what : 'its list of chunks'
}
