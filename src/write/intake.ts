/**
 * The intake for small files. Whatever arrives at about the same time, from any protocol and caller,
 * shares the flushes of the disks and of the Raft log:
 *
 * 1. An entry starts a bundle at once, unless a bundle of its storage policy is being stored. It then
 *    joins the next one, which starts when that one is durable, or earlier if it is full.
 * 2. A bundle that is not full lets the next one catch up, if there is one, and both are committed in
 *    the same turn of the event loop. Clients that wait for their responses thereby fall into step.
 *    They would otherwise form two groups that alternate forever, and pay for each flush twice.
 * 3. When such clients return, the first waits for the others, but no longer than a bundle of its own
 *    would take. A client that is alone never waits, unless it is in the middle of a folder upload
 *    (see `SmallPut.expectsMore`).
 * 4. A command has one caller and one number for `undo`, so a bundle needs one for each caller and
 *    change. Commands that are proposed together share a flush of the log.
 *
 * See docs/internals/store.md#the-intake-for-small-files.
 */
import { setMaxListeners } from 'node:events'
import { type AbortOptions, DpsError, memoryFor, raceSignal, toDpsError } from '../base/index.js'
import { cidOfBytes } from '../content/index.js'
import {
  type Caller,
  callerKey,
  EXTENT_BYTES,
  PUT_BYTES_MAX,
  PUT_ITEMS_MAX,
  type PutItem,
  putItemBytesMax,
} from '../metadata/index.js'
import { type RequestIds, sharedRequestIds } from '../observability/index.js'
import type { NewChunk } from '../store/index.js'
import {
  type BundleComponents,
  type BundledFile,
  bytesOf,
  type StoredInBundle,
  storeBundle,
} from './bundles.js'
import { Copies, type CopiesComponents } from './copies.js'
import { ExtentLeases, type ExtentLeasesComponents, uncommittedBytesMax } from './extent-leases.js'
import { SMALL_BYTES } from './extent-writer.js'
import { FairQueue } from './fair-queue.js'
import type { HolderChoice } from './holder-choice.js'
import { type BundleTransaction, IntakeTransactions } from './intake-transactions.js'
import {
  type Committed,
  commitEntries,
  type PutCommandComponents,
  type PutCommandRole,
  type StoredEntry,
} from './put-command.js'
import type { SharedChange } from './shared-change.js'
import {
  checkCluster,
  leaseNameOf,
  type TransactionComponents,
  type WriteTransactions,
} from './transaction.js'
import type { WantedCopies } from './wanted-copies.js'

/** Number of full bundles that fit into the memory, so that some are sent while others are synced. */
const BUNDLES_AT_ONCE = 4
/** Returns the size, in bytes, at which a bundle is full. */
export const bundleBytes = (memoryBytes = memoryFor('smallFiles')): number =>
  memoryBytes / BUNDLES_AT_ONCE
/** Number of entries at which a bundle is full. */
export const BUNDLE_ENTRIES = PUT_ITEMS_MAX / 2
/** Encoded size of the entries at which a bundle is full. The rest of a command is for the holders. */
const BUNDLE_ITEM_BYTES = PUT_BYTES_MAX / 2

/** Limits for waiting until a group of clients has returned. See {@link Wave}. */
const WAVE = {
  /** More clients than this keep the disks busy anyway, and are faster in several groups. */
  clientsMax: 16,
  /** If a bundle is faster than this, its flushes are not worth saving. */
  waitMsMin: 8,
  waitMsMax: 200,
  /** Time after their responses within which the clients are expected back. */
  lifeMs: 1000,
}
/** Maximum size of a file that may pass the puts that wait for free space. See `WaitingPuts`. */
const PASSING_BYTES_MAX = 256 * 1024
/** Pause, in milliseconds, after which the files that a sender was expected to add are given up. */
const MORE_MS = 300
/** A version that no entry ever has. The cluster rejects an item that expects it. */
const IMPOSSIBLE_VERSION = Number.MAX_SAFE_INTEGER

/**
 * An entry for the intake: a folder, a symbolic link, or a file that fits into `SMALL_BYTES` or into
 * its {@link Reservation}.
 */
export interface SmallPut extends RequestIds {
  item: PutItem
  /**
   * All chunks and manifests of a file, in buffers that nobody reuses. Omit them for a file of any
   * size that the cluster already has.
   */
  blocks?: readonly NewChunk[] | undefined
  /** Required for a file. An entry without it never waits for the disks of the holders. */
  wanted: WantedCopies | undefined
  /** Whose permissions the commit checks. Undefined for the node itself and its owner. */
  caller: Caller | undefined
  /**
   * The change for `undo` that the entry belongs to. With `'any'`, it forms one change with those
   * entries of the same caller that happen to be committed with it, which saves commands.
   *
   * @default a change of its own
   */
  change?: SharedChange | 'any' | undefined
  /**
   * Set if the sender is sending more files without waiting for this one. The entry then waits until
   * its bundle is full, an entry without this flag joins it, or nothing has arrived for a moment.
   */
  expectsMore?: boolean | undefined
  /**
   * The cluster in which the put was planned. It fails with ABORTED if this node has moved to another.
   *
   * @default the current one
   */
  clusterId?: string | undefined
}

/** The result of a {@link SmallPut}. */
export interface SmallPutResult extends Committed {
  /** The number of the change, for `undo`. */
  change: number
  /** The number of bytes that were not already stored. */
  newBytes: number
}

/** Memory for a file that is still arriving. See {@link Intake.reserve}. */
export interface Reservation {
  /** Returns whether the file may stay in memory at this size, which exceeds `SMALL_BYTES`. */
  growTo(sizeBytes: number): boolean
  /** Returns the memory to the intake. Idempotent. */
  release(): void
}

export type IntakeComponents = PutCommandComponents &
  CopiesComponents &
  ExtentLeasesComponents &
  BundleComponents &
  Pick<TransactionComponents, 'metadata'> & {
    transactions: Pick<WriteTransactions, 'open'>
    holderChoice: Pick<HolderChoice, 'smallestCapacityBytes'>
  }

interface Entry {
  put: SmallPut
  /** Undefined if there is nothing to store. */
  file: BundledFile | undefined
  /** See `callerKey`. */
  caller: string
  clusterId: string
  sizeBytes: number
  itemBytes: number
  signal: AbortSignal | undefined
  lane: Lane
  /** Set once the entry has left the queue. */
  bundle?: Bundle
  /** Set if the commit has failed in a way that a new transaction may fix. */
  mayRetry?: boolean
  done(result: SmallPutResult): void
  failed(error: unknown): void
}

/** The entries of a bundle that have the same caller and change. */
interface Command {
  entries: Entry[]
  /** Resolves once the earlier folders of the change are committed, or have failed. */
  after: Promise<void> | undefined
  ended: Latch
}

interface Bundle {
  entries: Entry[]
  commands: Command[]
  sizeBytes: number
  isFull: boolean
  /** Resolves once its files are durable or have failed, or when it's no longer worth waiting for. */
  stored: Latch
  /** Set if the previous bundle waits for this one, which then waits for no other. */
  isAwaited: boolean
  /** Aborted once nobody waits for any of the entries. */
  controller: AbortController
  /** Set once its files are being sent. */
  copies?: Copies
}

/** The entries of one storage policy. */
interface Lane {
  key: string
  wanted: WantedCopies | undefined
  waiting: FairQueue<Entry>
  /** The totals of the waiting entries. */
  load: Load
  /** The bundles that have not been committed yet, and those among them that are being stored. */
  bundles: Set<Bundle>
  storing: Set<Bundle>
  /** For each change, the end of its latest command that has folders. */
  folders: WeakMap<SharedChange, Promise<void>>
  isScheduled: boolean
  /** Set while the next bundle waits for the rest of a wave. */
  timer?: NodeJS.Timeout | undefined
  /** The number of waiting entries without `expectsMore`. */
  urgent: number
  /** Set until `MORE_MS` after the latest entry with `expectsMore`. */
  moreTimer?: NodeJS.Timeout | undefined
}

/** Clients whose files were just committed together, and who will probably send their next ones. */
interface Wave {
  /** The key of their lane. */
  key: string
  clients: number
  /** How long it took to store and commit their last bundle. */
  bundleMs: number
  endedMs: number
}

interface Load {
  entries: number
  sizeBytes: number
  itemBytes: number
}

/** The memory that one sender's entries use, and those who wait for it to shrink. */
interface Share {
  sizeBytes: number
  waiting: Set<() => void>
}

const rejections = new WeakSet<object>()

/**
 * Checks whether an error of {@link Intake.put} concerns only its own entry, because the cluster has
 * rejected it. Other errors, such as a full disk or a lost quorum, will probably hit later puts too.
 */
export function isEntryRejected(error: unknown): boolean {
  return error instanceof DpsError && rejections.has(error)
}

/** Bundles, stores and commits the small files of one node. */
export class Intake {
  readonly #components: IntakeComponents
  readonly #memoryBytes: number
  readonly #transactions: IntakeTransactions
  readonly #lanes = new Map<string, Lane>()
  /** Keyed by {@link senderOf}. */
  readonly #shares = new Map<unknown, Share>()
  /** The entries of each signal. A listener for each would take quadratic time in an import. */
  readonly #watched = new Map<AbortSignal, Set<Entry>>()
  /** The changes whose files must stay in one lane with their folders. */
  readonly #ordered = new WeakSet<SharedChange>()
  #wave: Wave | undefined
  /** The memory used by all entries, and by all reservations. */
  #enteredBytes = 0
  #reservedBytes = 0

  /** @param memoryBytes the budget for the files that have entered and are not committed yet */
  constructor(components: IntakeComponents, memoryBytes: number) {
    this.#components = components
    this.#memoryBytes = memoryBytes
    this.#transactions = new IntakeTransactions(components.transactions, components.metadata, () =>
      Math.min(EXTENT_BYTES, this.#diskBytes),
    )
  }

  /**
   * Stores and commits an entry, and resolves once both are durable. An entry is committed after the
   * folders that were put earlier with the same `wanted` and the same `SharedChange`.
   *
   * @param options.signal affects no other entry. This one may still be committed if its command
   *   has already been sent
   * @throws the error with which the entry was rejected (see {@link isEntryRejected});
   *   RESOURCE_EXHAUSTED if there is not enough free space; UNAVAILABLE without a quorum, or if too
   *   few copies could be stored
   */
  async put(put: SmallPut, { signal }: AbortOptions): Promise<SmallPutResult> {
    const { item, blocks, caller } = put
    const cid = blocks && item.content.kind === 'file' && cidOfBytes(item.content.fileId)
    const sizeBytes = bytesOf(blocks ?? [])
    if (cid && (put.wanted === undefined || sizeBytes === 0))
      throw new DpsError('INTERNAL', 'a small file has no storage policy or no manifest')
    const facts = {
      put,
      file: cid ? { cid, blocks, item } : undefined,
      caller: callerKey(caller),
      clusterId: put.clusterId ?? this.#components.metadata.status().clusterId,
      sizeBytes,
      itemBytes: putItemBytesMax(item),
      signal,
    }
    this.#use(put, sizeBytes)
    try {
      for (let isRetry = false; ; isRetry = true) {
        signal?.throwIfAborted()
        let entry!: Entry
        try {
          return await new Promise((done, failed) => {
            entry = { ...facts, lane: this.#laneOf(put, sizeBytes), done, failed }
            this.#watch(entry)
            this.#enqueue(entry)
          })
        } catch (error) {
          if (isRetry || !entry.mayRetry) throw error
        } finally {
          this.#unwatch(entry)
        }
      }
    } finally {
      this.#use(put, -sizeBytes)
    }
  }

  /**
   * Waits while a sender's files use more than an equal share of the memory. Call it before reading
   * another file, since `put` can't refuse bytes that are already in memory. Each `SharedChange` is a
   * sender, and so are all other puts of a caller together.
   */
  async ready(from: Pick<SmallPut, 'caller' | 'change'>, { signal }: AbortOptions): Promise<void> {
    const share = this.#shares.get(senderOf(from))
    if (share === undefined || this.#fits(share)) return
    const { promise, resolve } = latch()
    share.waiting.add(resolve)
    await raceSignal(promise, signal).finally(() => share.waiting.delete(resolve))
  }

  /**
   * Lets a file above `SMALL_BYTES`, such as a photo, stay in memory until it is complete and can
   * enter, provided that it is no larger than a full bundle and the memory is free. Nobody waits for
   * a reservation, and together they get at most half of the memory, so slow senders block nobody.
   */
  reserve(): Reservation {
    let ownBytes = 0
    const resize = (bytes: number) => {
      this.#reservedBytes += bytes - ownBytes
      ownBytes = bytes
    }
    const growTo = (sizeBytes: number) => {
      const totalBytes = Math.min(this.#memoryBytes, this.#diskBytes)
      // Like any small file, the first bytes count only once they enter.
      const bytes = sizeBytes - SMALL_BYTES
      const reservedBytes = this.#reservedBytes - ownBytes + bytes
      const fits =
        sizeBytes <= Math.min(totalBytes, EXTENT_BYTES) / BUNDLES_AT_ONCE &&
        reservedBytes <= Math.min(totalBytes / 2, totalBytes - this.#enteredBytes)
      if (fits) resize(bytes)
      return fits
    }
    return { growTo, release: () => resize(0) }
  }

  /** Closes the shared transaction, if there is one, as soon as its bundles are committed. */
  endTransaction(): void {
    this.#transactions.retire()
  }

  get #diskBytes(): number {
    return uncommittedBytesMax(this.#components.holderChoice.smallestCapacityBytes())
  }

  #fits({ sizeBytes }: Share): boolean {
    return sizeBytes * this.#shares.size < this.#memoryBytes - this.#reservedBytes
  }

  #use(put: SmallPut, moreBytes: number): void {
    if (moreBytes === 0) return
    const sender = senderOf(put)
    const share = this.#shares.get(sender) ?? { sizeBytes: 0, waiting: new Set() }
    share.sizeBytes += moreBytes
    this.#enteredBytes += moreBytes
    if (share.sizeBytes === 0) this.#shares.delete(sender)
    else this.#shares.set(sender, share)
    if (this.#fits(share)) for (const resume of share.waiting) resume()
  }

  /**
   * Returns the lane of an entry's policy. If that waits for free space, which can take minutes, a
   * tiny file gets a second lane, because the disks let it pass their queue too.
   */
  #laneOf(put: SmallPut, sizeBytes: number): Lane {
    const { wanted } = put
    const change = sharedChangeOf(put)
    if (change && wanted && isOrderedFolder(put)) this.#ordered.add(change)
    let key = JSON.stringify(wanted ?? null)
    const mayPass = sizeBytes <= PASSING_BYTES_MAX && !(change && this.#ordered.has(change))
    const storing = [...(this.#lanes.get(key)?.storing ?? [])]
    if (mayPass && storing.some(({ copies }) => copies?.isWaitingForSpace)) key += ' passing'
    const lane = this.#lanes.get(key) ?? newLane(key, wanted)
    this.#lanes.set(key, lane)
    return lane
  }

  #enqueue(entry: Entry): void {
    const { lane, caller, put } = entry
    lane.waiting.add(caller, put.change, entry)
    count(lane.load, entry, 1)
    if (put.expectsMore) this.#expectMore(lane)
    else lane.urgent++
    if (lane.isScheduled) return
    lane.isScheduled = true
    // Entries that arrive in the same turn of the event loop share a bundle.
    setImmediate(() => {
      lane.isScheduled = false
      this.#startBundles(lane)
    })
  }

  #expectMore(lane: Lane): void {
    clearTimeout(lane.moreTimer)
    lane.moreTimer = setTimeout(() => {
      lane.moreTimer = undefined
      this.#startBundles(lane)
    }, MORE_MS)
  }

  #watch(entry: Entry): void {
    const { signal } = entry
    if (signal === undefined) return
    const entries = this.#watched.get(signal) ?? new Set()
    if (entries.size === 0) signal.addEventListener('abort', this.#onAbort)
    this.#watched.set(signal, entries.add(entry))
  }

  #unwatch(entry: Entry): void {
    const { signal } = entry
    const entries = signal && this.#watched.get(signal)
    if (!signal || !entries?.delete(entry) || entries.size > 0) return
    signal.removeEventListener('abort', this.#onAbort)
    this.#watched.delete(signal)
  }

  readonly #onAbort = ({ target }: Event): void => {
    const signal = target as AbortSignal
    for (const entry of this.#watched.get(signal) ?? []) {
      const { bundle } = entry
      if (bundle === undefined) dequeue(entry)
      // The last caller waits until the bundle has ended, so that none outlives the node.
      if (bundle?.entries.every(isAborted)) bundle.controller.abort(signal.reason)
      else entry.failed(signal.reason)
    }
  }

  #isFull({ entries, sizeBytes, itemBytes }: Load): boolean {
    return (
      entries >= BUNDLE_ENTRIES ||
      itemBytes >= BUNDLE_ITEM_BYTES ||
      sizeBytes >= bundleBytes(this.#memoryBytes)
    )
  }

  #startBundles(lane: Lane): void {
    const { waiting, storing, bundles } = lane
    if (this.#awaitsWave(lane)) return
    clearTimeout(lane.timer)
    lane.timer = undefined
    while (!waiting.isEmpty && this.#mayStart(lane)) {
      const bundle = this.#nextBundle(lane)
      bundles.add(bundle)
      storing.add(bundle)
      void this.#run(lane, bundle)
    }
    if (!waiting.isEmpty) return
    clearTimeout(lane.moreTimer)
    lane.moreTimer = undefined
    if (bundles.size === 0 && !lane.isScheduled) this.#lanes.delete(lane.key)
  }

  #mayStart({ load, storing, urgent, moreTimer }: Lane): boolean {
    if (this.#isFull(load)) return storing.size < BUNDLES_AT_ONCE
    return storing.size === 0 && (urgent > 0 || moreTimer === undefined)
  }

  /** Checks whether an idle lane should wait for more clients, and if so, limits that wait. */
  #awaitsWave(lane: Lane): boolean {
    const { key, load, bundles, waiting } = lane
    const wave = this.#wave
    if (wave?.key !== key || bundles.size > 0 || waiting.isEmpty || this.#isFull(load)) return false
    if (load.entries >= wave.clients || performance.now() - wave.endedMs > WAVE.lifeMs) return false
    const giveUp = () => {
      this.#wave = undefined
      this.#startBundles(lane)
    }
    lane.timer ??= setTimeout(giveUp, Math.min(wave.bundleMs, WAVE.waitMsMax))
    return true
  }

  #noteWave(wave: Omit<Wave, 'endedMs'>): void {
    if (wave.clients <= WAVE.clientsMax && wave.bundleMs >= WAVE.waitMsMin)
      this.#wave = { ...wave, endedMs: performance.now() }
    else if (this.#wave?.key === wave.key) this.#wave = undefined
  }

  #nextBundle(lane: Lane): Bundle {
    const load = { entries: 0, sizeBytes: 0, itemBytes: 0 }
    const entries: Entry[] = []
    for (
      let entry = lane.waiting.peek();
      entry && !this.#isFull(load);
      entry = lane.waiting.peek()
    ) {
      dequeue(entry)
      count(load, entry, 1)
      entries.push(entry)
    }
    const bundle = {
      entries,
      commands: commandsOf(entries).map((some) => inOrder(lane, some)),
      sizeBytes: load.sizeBytes,
      isFull: this.#isFull(load),
      stored: latch(),
      isAwaited: false,
      controller: new AbortController(),
    }
    setMaxListeners(0, bundle.controller.signal)
    for (const entry of entries) entry.bundle = bundle
    return bundle
  }

  /** Stores and commits a bundle, and settles all of its entries. Never rejects. */
  async #run(lane: Lane, bundle: Bundle): Promise<void> {
    const { signal } = bundle.controller
    try {
      const size = {
        bytes: bundle.sizeBytes,
        commands: bundle.commands.length,
        entries: bundle.entries.length,
      }
      await this.#transactions.run(size, signal, async (use) => {
        const startMs = performance.now()
        const files = await this.#store(lane, bundle, use)
        const storeMs = performance.now() - startMs
        this.#endStoring(lane, bundle)
        const [next] = lane.storing
        if (next !== undefined && !next.isFull && !bundle.isFull && !bundle.isAwaited) {
          next.isAwaited = true
          // It may be waiting for a silent holder or for free space.
          const timer = setTimeout(next.stored.resolve, Math.max(2 * storeMs, WAVE.waitMsMax))
          await raceSignal(next.stored.promise, signal).finally(() => clearTimeout(timer))
        }
        const clients = clientsOf(lane)
        const commitStartMs = performance.now()
        await this.#commitAll(bundle, use, files)
        const bundleMs = storeMs + performance.now() - commitStartMs
        this.#noteWave({ key: lane.key, clients, bundleMs })
      })
    } catch (error) {
      for (const { failed } of bundle.entries) failed(error)
    }
    for (const { ended } of bundle.commands) ended.resolve()
    lane.bundles.delete(bundle)
    this.#endStoring(lane, bundle)
  }

  #endStoring(lane: Lane, bundle: Bundle): void {
    lane.storing.delete(bundle)
    bundle.stored.resolve()
    this.#startBundles(lane)
  }

  /** Returns where each file was stored. The entries of the other files have failed. */
  async #store(
    { wanted, bundles }: Lane,
    bundle: Bundle,
    { transaction: { name, lease } }: BundleTransaction,
  ): Promise<Map<Entry, StoredInBundle>> {
    const stored = new Map<Entry, StoredInBundle>()
    if (wanted === undefined || bundle.sizeBytes === 0) return stored
    const components = this.#components
    const { signal } = bundle.controller
    const leases = new ExtentLeases(components, {
      name: leaseNameOf(name),
      lease,
      roomBytes: undefined,
    })
    const ids = sharedRequestIds(bundle.entries.map(({ put }) => put))
    const copies = new Copies(components, { leases, wanted, ids, signal })
    bundle.copies = copies
    // A silent holder must not delay a shutdown.
    signal.addEventListener('abort', () => copies.close())
    try {
      const commands = bundle.commands.map(filesOf)
      const results = await storeBundle(copies, components, commands, filesBefore(bundles, bundle))
      signal.throwIfAborted()
      for (const entry of bundle.entries) {
        const file = entry.file && (await results.get(entry.file)!.catch(entry.failed))
        if (file) stored.set(entry, file)
      }
      return stored
    } finally {
      copies.close()
    }
  }

  async #commitAll(
    bundle: Bundle,
    use: BundleTransaction,
    files: ReadonlyMap<Entry, StoredInBundle>,
  ): Promise<void> {
    const { commands } = bundle
    // Commands may overtake each other, so none of several can close the transaction.
    const closes = !use.isShared && commands.length === 1
    const commit = async ({ entries, after, ended }: Command, at: number) => {
      const role = { closes, opensSpare: use.isFirst && at === 0, isSeparate: true }
      try {
        for (const { clusterId } of entries) checkCluster(use.transaction.name, clusterId)
        if (after !== undefined) await raceSignal(after, bundle.controller.signal)
        await this.#commit(committable(entries, files), use, role, files)
      } catch (error) {
        // The transaction may have been closed. Nothing was committed then, but in a retry, the
        // folders of a larger change would come after their entries.
        const isClosed = use.isShared && toDpsError(error).code === 'FAILED_PRECONDITION'
        const mayRetry = isClosed && !entries.some(({ put }) => isOrderedFolder(put))
        if (use.isShared) this.#transactions.retire()
        for (const entry of entries) Object.assign(entry, { mayRetry }).failed(error)
      }
      for (const { signal, failed } of entries) if (signal?.aborted) failed(signal.reason)
      ended.resolve()
    }
    await Promise.all(commands.map(commit))
  }

  async #commit(
    entries: readonly Entry[],
    { transaction }: BundleTransaction,
    role: PutCommandRole,
    files: ReadonlyMap<Entry, StoredInBundle>,
  ): Promise<void> {
    const [first] = entries
    if (first === undefined) return
    const { wanted, caller } = first.put
    const change = sharedChangeOf(first.put)
    const { signal } = first.bundle!.controller
    const ids = sharedRequestIds(entries.map(({ put }) => put))
    const { name, lease } = transaction
    const { index, outcomes } = await commitEntries(
      this.#components,
      { transaction: name, lease, wanted, caller, change, ids, signal, ...role },
      entries.map((entry) => storedEntry(entry, files.get(entry))),
    )
    if (role.closes && !entries.some((entry) => files.get(entry)?.placesLater)) transaction.end()
    else if (role.closes) transaction.abandon()
    for (const [at, entry] of entries.entries()) {
      const outcome = outcomes[at]!
      if (outcome instanceof DpsError) {
        if (isAborted(entry)) continue
        rejections.add(outcome)
        entry.failed(outcome)
      } else {
        const newBytes = files.get(entry)?.newBytes ?? 0
        entry.done({ ...outcome, change: change?.number ?? index, newBytes })
      }
    }
  }
}

function newLane(key: string, wanted: WantedCopies | undefined): Lane {
  return {
    key,
    wanted,
    waiting: new FairQueue(),
    load: { entries: 0, sizeBytes: 0, itemBytes: 0 },
    bundles: new Set(),
    storing: new Set(),
    folders: new WeakMap(),
    isScheduled: false,
    urgent: 0,
  }
}

/** Counts those who wait for a lane's bundles. All entries of a `SharedChange` are from one client. */
function clientsOf({ bundles }: Lane): number {
  const entries = [...bundles].flatMap((bundle) => bundle.entries)
  return new Set(entries.map((entry) => sharedChangeOf(entry.put) ?? entry)).size
}

function dequeue(entry: Entry): void {
  const { lane, caller, put } = entry
  if (!lane.waiting.delete(caller, put.change, entry)) return
  count(lane.load, entry, -1)
  if (!put.expectsMore) lane.urgent--
}

function count(load: Load, { sizeBytes, itemBytes }: Entry, sign: 1 | -1): void {
  load.entries += sign
  load.sizeBytes += sign * sizeBytes
  load.itemBytes += sign * itemBytes
}

/** Divides entries into as few commands as their callers and changes allow. */
function commandsOf(entries: readonly Entry[]): Entry[][] {
  const commands: Entry[][] = []
  const open = new Map<unknown, { entries: Entry[]; paths: Set<string> }>()
  for (const entry of entries) {
    const { item, change } = entry.put
    if (change === undefined) {
      commands.push([entry])
      continue
    }
    const path = `${item.place.directoryId}/${item.place.names.join('/')}`
    let command = open.get(senderOf(entry.put))
    // Two files with the same path would both get the command's log index as their version.
    if (
      command === undefined ||
      command.paths.has(path) ||
      command.entries[0]!.caller !== entry.caller
    ) {
      command = { entries: [], paths: new Set() }
      open.set(senderOf(entry.put), command)
      commands.push(command.entries)
    }
    command.entries.push(entry)
    command.paths.add(path)
  }
  return commands
}

/** Returns a command that waits for the earlier folders of its change, which it may need. */
function inOrder({ folders }: Lane, entries: Entry[]): Command {
  const change = sharedChangeOf(entries[0]!.put)
  const after = change && folders.get(change)
  const ended = latch()
  if (change && entries.some(({ put }) => isOrderedFolder(put)))
    folders.set(
      change,
      Promise.all([after, ended.promise]).then(() => {}),
    )
  return { entries, after, ended }
}

/** Returns the entries of a command that are stored, without the aborted ones that can be omitted. */
function committable(
  entries: readonly Entry[],
  files: ReadonlyMap<Entry, StoredInBundle>,
): Entry[] {
  const stored = entries.filter((entry) => entry.file === undefined || files.has(entry))
  if (stored.every(isAborted)) return []
  // Slices must not contain a file that the cluster never hears of, because no purge would find it.
  return stored.filter((entry) => !isAborted(entry) || files.get(entry)?.ended.isBundle)
}

function storedEntry(entry: Entry, stored: StoredInBundle | undefined): StoredEntry {
  const { file, put } = entry
  // Its caller has seen it fail, and may have written the same path again since.
  const item = isAborted(entry)
    ? { ...put.item, expected: IMPOSSIBLE_VERSION, parents: false }
    : put.item
  if (item.content.kind !== 'file') return { item, file: undefined }
  return { item, file: file ?? { cid: cidOfBytes(item.content.fileId) }, ended: stored?.ended }
}

function filesOf({ entries }: Pick<Command, 'entries'>): BundledFile[] {
  return entries.flatMap(({ file }) => file ?? [])
}

function* filesBefore(bundles: Iterable<Bundle>, own: Bundle): Generator<BundledFile> {
  for (const bundle of bundles) {
    if (bundle === own) return
    yield* filesOf(bundle)
  }
}

/** Checks whether an entry is a folder that later entries of its change may need. */
function isOrderedFolder(put: SmallPut): boolean {
  return put.item.content.kind === 'directory' && sharedChangeOf(put) !== undefined
}

function isAborted({ signal }: Entry): boolean {
  return signal?.aborted === true
}

function sharedChangeOf({ change }: Pick<SmallPut, 'change'>): SharedChange | undefined {
  return change === 'any' ? undefined : change
}

function senderOf(from: Pick<SmallPut, 'caller' | 'change'>): unknown {
  return sharedChangeOf(from) ?? callerKey(from.caller)
}

interface Latch {
  promise: Promise<void>
  resolve(): void
}

function latch(): Latch {
  let resolve!: () => void
  const promise = new Promise<void>((done) => {
    resolve = done
  })
  return { promise, resolve }
}
