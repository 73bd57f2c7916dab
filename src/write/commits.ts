/**
 * Commits the entries of one write using group commit. The first entry is sent immediately, and all
 * entries that arrive while its command is in flight are batched into the next command.
 */

import type { CID } from 'multiformats/cid'
import { DpsError } from '../base/index.js'
import {
  type Caller,
  type CommandOf,
  coldVaultOf,
  contentOf,
  copiesCount,
  type EntryChange,
  EXTENT_BYTES,
  type ExecuteOptions,
  extentWith,
  type FileId,
  holdersOf,
  keepingPrivate,
  type MetadataClient,
  onlyChange,
  type PlacedHolder,
  PUT_BYTES_MAX,
  PUT_ITEMS_MAX,
  type PutItem,
  pathAt,
  putItemBytesMax,
  type ResultOf,
  refusal,
  type StateClient,
  type View,
  type WrittenContent,
  type WrittenExtent,
} from '../metadata/index.js'
import type { RequestIds } from '../observability/index.js'
import type { ChunkStore, Lease } from '../store/index.js'
import { type BufferedFile, Bundle, type Bundles } from './bundles.js'
import type { EndedExtent } from './extent-writer.js'
import type { HolderChoice } from './holder-choice.js'
import type { LocalPlacements, TransactionName } from './local-placements.js'
import type { SharedChange } from './shared-change.js'
import type { WriteTransactions } from './transaction.js'
import { checkCopies, type WantedCopies } from './wanted-copies.js'

/**
 * Timeout, in milliseconds, for resolving the path of a committed entry. It is short because it
 * blocks the rest of the put.
 */
const PATH_MS = 2_000
/** Number of queued entries at which `add` starts to apply backpressure. */
const WAITING_MAX = 4 * PUT_ITEMS_MAX
/** Time, in milliseconds, for which a bundle of a bulk write waits for more files. */
const GATHER_MS = 1_000
/**
 * Limits for the entries from a bundle's first file to its last, which must fit into one command.
 * `unknownBytes` is reserved for the holders of each file that is not in the bundle.
 */
const SPAN = { entries: PUT_ITEMS_MAX / 2, bytes: PUT_BYTES_MAX / 2, unknownBytes: 1024 }

export interface CommitsComponents {
  holderChoice: Pick<HolderChoice, 'onlineCounter'>
  metadata: StateClient
  placementSync: Pick<LocalPlacements, 'place' | 'placeSoon'>
  store: Pick<ChunkStore, 'barrier'>
  /** Peer id of this node, which is recorded as the author of the changes. */
  peerId: string
}

export interface CommitsInit {
  transaction: TransactionName
  /**
   * True if other writes share the transaction. It then stays open, and each command is a separate
   * change for `undo`.
   */
  isShared?: boolean | undefined
  /** See `WriteInit.isBatch`. */
  isBatch?: boolean | undefined
  /** See `WriteInit.isBulk`. */
  isBulk?: boolean | undefined
  /** Required for buffered files. */
  bundles?: Bundles | undefined
  lease: Lease
  /** Called for each file once the cluster has committed it. */
  onKept(written: WrittenContent): void
  wanted: WantedCopies
  caller: Caller | undefined
  change?: SharedChange | undefined
  /** Request ids to include in the leader's log messages. */
  ids?: RequestIds
  signal: AbortSignal
}

/**
 * The result of committing one entry. It includes the entry's current path, because a parent folder
 * may have been renamed in the meantime.
 */
export interface Committed extends EntryChange {
  /**
   * The entry's current path. Undefined if its folder has since been removed, or if the path was
   * not resolved.
   */
  path: string | undefined
  /**
   * The number of nodes that would have to fail to make the file unreadable. Undefined for entries
   * that are not files.
   */
  copies: number | undefined
}

/** A file that is ready to be committed. Its blocks may not be durable yet. */
export interface WrittenFile {
  cid: CID
  /** The number of bytes that were not already stored. */
  newBytes: number
  /**
   * Set if some of the file's local blocks may predate the write's lease, and so are not protected
   * by it.
   */
  isUnleased?: boolean
  /** Set if the blocks are still in memory. The commit then stores them in a bundle, without `end`. */
  buffered?: BufferedFile
  /**
   * Waits until the file's holders have stored it. Resolves to undefined if nothing was sent
   * because the cluster already has the file.
   */
  end(): Promise<EndedFile | undefined>
}

export type EndedFile = Omit<EndedExtent, 'written'> & { written: WrittenContent }

/** An entry waiting to be committed, with the callbacks that receive its outcome. */
interface PendingEntry {
  item: PutItem
  file: WrittenFile | undefined
  /** The bundle that was open when the entry was added. Its entries share one command. */
  bundle: Bundle | undefined
  /** Set once the file's holders have responded. */
  ended?: EndedFile | undefined
  done(change: Committed): void
  failed(error: unknown): void
}

/** The bundle that takes the next buffered files. */
interface OpenBundle {
  bundle: Bundle
  /** The number of its entries, their encoded size, and the size of their files. */
  entries: number
  bytes: number
  fileBytes: number
  timer: NodeJS.Timeout | undefined
}

interface Components extends CommitsComponents {
  transactions: Pick<WriteTransactions, 'nextTtlMs' | 'addSpare' | 'forgetSpare'>
}

/**
 * Queues the entries of one write and commits them in order, in batches, once their data is
 * durable. A rejected entry fails on its own, but if a whole command fails, so do all later
 * entries.
 */
export class Commits {
  /** The log index of this write's first commit, or 0 if there has been none yet. */
  change = 0
  /** Whose permissions the next command checks. */
  caller: Caller | undefined
  readonly #components: Components
  readonly #init: CommitsInit
  #waiting: PendingEntry[] = []
  #running: Promise<void> | undefined
  /** True once the final entries have been added. */
  #isFinishing = false
  #isClosed = false
  #open: OpenBundle | undefined
  /** Resolves once all sealed bundles fit into the memory budget. */
  #admitted: Promise<unknown> | undefined
  /** Number of callers that are waiting for all entries. */
  #draining = 0
  #failure: { error: unknown } | undefined

  constructor(components: Components, init: CommitsInit) {
    this.#components = components
    this.#init = init
    this.caller = init.caller
  }

  /** Queues an entry for the next commit, waiting first if the queue is full. See `Write.add`. */
  async add(item: PutItem, file?: WrittenFile): Promise<{ outcome: Promise<Committed> }> {
    const outcome = this.#enqueue(item, file)
    await this.#admitted
    if (this.#waiting.length >= WAITING_MAX) await this.#running
    this.#throwFailure()
    return { outcome }
  }

  /** Whether a commit has failed as a whole. If so, all later entries fail too. */
  get hasFailed(): boolean {
    return this.#failure !== undefined
  }

  /** Waits until all entries added so far are committed. */
  async drain(): Promise<void> {
    this.#draining++
    this.#seal()
    while (this.#running !== undefined) await this.#running
    this.#draining--
    this.#throwFailure()
  }

  /**
   * Adds the final entries, waits until everything is committed, and returns the outcomes of those
   * entries. The last command also closes the transaction, unless it is shared.
   */
  async finish(
    last: readonly { item: PutItem; file: WrittenFile }[],
  ): Promise<Promise<Committed>[]> {
    const outcomes = last.map(({ item, file }) => this.#enqueue(item, file))
    this.#isFinishing = true
    await this.drain()
    if (!this.#isClosed && !this.#init.isShared) await this.#commit([])
    return outcomes
  }

  #enqueue(item: PutItem, file: WrittenFile | undefined): Promise<Committed> {
    const outcome = new Promise<Committed>((done, failed) => {
      this.#waiting.push({ item, file, bundle: this.#bundle(item, file), done, failed })
    })
    outcome.catch(() => {})
    this.#running ??= this.#commitAll()
    return outcome
  }

  /** Adds an entry to the open bundle, and returns that bundle. Only a buffered file opens one. */
  #bundle(item: PutItem, file: WrittenFile | undefined): Bundle | undefined {
    const { bundles, isBulk } = this.#init
    // A sparse file counts towards its extent in full, and a list of segments can fill a command.
    const sizeBytes = item.content.kind === 'file' ? item.content.sizeBytes : 0
    if (sizeBytes + (this.#open?.fileBytes ?? 0) > EXTENT_BYTES) this.#seal()
    if (file?.buffered !== undefined && this.#open === undefined) {
      const timer = isBulk ? setTimeout(() => this.#seal(), GATHER_MS) : undefined
      this.#open = { bundle: new Bundle(bundles!), entries: 0, bytes: 0, fileBytes: 0, timer }
    }
    const open = this.#open
    if (open === undefined) return undefined
    if (file?.buffered !== undefined) open.bundle.add(file.buffered, item)
    else if (file !== undefined) open.bytes += SPAN.unknownBytes
    open.bytes += putItemBytesMax(item)
    open.fileBytes += sizeBytes
    if (++open.entries >= SPAN.entries || open.bytes >= SPAN.bytes || open.bundle.isFull)
      this.#seal()
    return open.bundle
  }

  /** Starts storing the open bundle, and lets its entries be committed. */
  #seal(): void {
    if (this.#open === undefined) return
    const { bundle, timer } = this.#open
    this.#open = undefined
    clearTimeout(timer)
    this.#admitted = Promise.all([this.#admitted, bundle.seal()]).then(() => {})
    this.#running ??= this.#commitAll()
  }

  /** Returns the entries for the next command. They include no bundle that is still gathering files. */
  #nextBatch(): PendingEntry[] {
    if (!this.#init.isBulk || this.#draining > 0 || this.hasFailed) this.#seal()
    const first = this.#waiting.slice(0, PUT_ITEMS_MAX + 1)
    const open = first.findIndex(
      ({ bundle }) => bundle !== undefined && bundle === this.#open?.bundle,
    )
    return open === -1 ? wholeBundles(first, PUT_ITEMS_MAX) : first.slice(0, open)
  }

  #throwFailure(): void {
    if (this.#failure !== undefined) throw this.#failure.error
  }

  async #commitAll(): Promise<void> {
    // Entries that are added in the same event-loop turn go into the same commit.
    await Promise.resolve()
    for (let batch = this.#nextBatch(); batch.length > 0; batch = this.#nextBatch()) {
      try {
        if (this.#failure === undefined) {
          // An item's encoded size is not known until its holders are.
          await this.#waitForHolders(batch)
          batch = fitting(batch)
        }
        this.#waiting.splice(0, batch.length)
        if (this.#failure === undefined) await this.#commit(batch)
      } catch (error) {
        this.#failure = { error }
      }
      if (this.#failure !== undefined) for (const { failed } of batch) failed(this.#failure.error)
    }
    // This must happen in the same tick as the last check of the queue, so that no entry is
    // stranded.
    this.#running = undefined
  }

  async #waitForHolders(batch: readonly PendingEntry[]): Promise<void> {
    const files = batch.filter((entry) => entry.file !== undefined && !('ended' in entry))
    if (files.length === 0) return
    const end = async (entry: PendingEntry) => {
      const { buffered, end } = entry.file!
      entry.ended = await (buffered ? entry.bundle!.end(buffered) : end())
      entry.item = withWritten(entry.item, entry.ended)
    }
    // The data must be durable before its entry becomes visible, so that it survives a power
    // failure.
    await Promise.all([this.#components.store.barrier(this.#init), ...files.map(end)])
  }

  async #commit(batch: readonly PendingEntry[]): Promise<void> {
    await this.#checkCopies(batch)
    const { items, index } = await this.#put(batch)
    const own = batch.filter(({ ended }, i) => ended?.isOwn && items[i] && !('code' in items[i]))
    const view = await this.#viewAt(index)
    await this.#place(
      own.map(({ file }) => file!),
      index,
    )
    const known = this.#init.isBatch ? undefined : view
    const copiesOnline = known && this.#components.holderChoice.onlineCounter()
    for (const [i, { item, file, ended, done, failed }] of batch.entries()) {
      const change = items[i]
      if (change === undefined)
        failed(new DpsError('INTERNAL', 'the cluster returned no result for a put'))
      else if ('code' in change) failed(refusal(change))
      else {
        if (ended !== undefined && !this.#isClosed) this.#init.onKept(ended.written)
        const copies = file && known && copiesOnline?.(known, file.cid.bytes)
        done({ path: known && pathAt(known, item.place), copies, ...change })
      }
    }
  }

  async #put(batch: readonly PendingEntry[]): Promise<Required<ResultOf<'put'>>> {
    const { metadata, transactions, peerId: by } = this.#components
    const { transaction, isShared, wanted, change, signal } = this.#init
    const { caller } = this
    const { transactionId, clusterId } = transaction
    // Unlike a stale read, a normal one waits for a replica that is being reopened.
    const view = await metadata.read({ stale: true, signal }).catch(() => metadata.read({ signal }))
    const placed = withPlacements(batch)
    const closes = !isShared && this.#isFinishing && this.#waiting.length === 0
    const nextTtlMs = closes ? transactions.nextTtlMs : undefined
    const next = nextTtlMs !== undefined && { nextTtlMs }
    const put = {
      transactionId,
      ...placed,
      items: keepingPrivate(view, placed.items),
      closes,
      ...next,
      ...(isShared && { change: 0 }),
      copies: wanted.copies,
      by,
    }
    const sentAtMs = Date.now()
    try {
      const options = { ...this.#init.ids, signal, clusterId, caller, isReadBack: true }
      const execute = (more = {}) => metadata.execute({ type: 'put', ...put, ...more }, options)
      const { items, index = 0 } = await (change?.run(
        (shared) => execute({ ...shared, reportsIds: true }),
        (result) => result.index ?? 0,
      ) ?? execute())
      this.#isClosed = closes
      this.change ||= index
      if (next) transactions.addSpare({ transactionId: index, clusterId }, sentAtMs)
      return { items, index }
    } catch (error) {
      transactions.forgetSpare()
      throw error
    }
  }

  /**
   * Records that the committed files are placed on this node. This is awaited only for files that
   * the lease doesn't cover, or that swarm peers may request immediately.
   */
  async #place(own: readonly WrittenFile[], index: number): Promise<void> {
    const { placementSync } = this.#components
    const { lease, wanted } = this.#init
    const cids = own.map(({ cid }) => cid)
    if (own.some(({ isUnleased }) => isUnleased)) await placementSync.place(cids, undefined, index)
    else if (wanted.isWhole) await placementSync.place(cids, lease, index)
    else placementSync.placeSoon(cids, lease, index)
  }

  /**
   * Enforces the minimum number of copies for a batch, if the policy sets one.
   * @throws UNAVAILABLE if a file has fewer copies than its policy requires
   */
  async #checkCopies(batch: readonly PendingEntry[]): Promise<void> {
    const { wanted, signal } = this.#init
    if (wanted.strictPolicy === undefined) return
    const { metadata, holderChoice } = this.#components
    const view = await metadata.read({ stale: true, signal })
    const copiesOnline = holderChoice.onlineCounter()
    for (const { file, ended } of batch) {
      if (file === undefined) continue
      const { bytes } = file.cid
      // The file refers to data in cold storage, so nothing was written.
      if (ended === undefined && coldVaultOf(view, bytes) !== undefined) continue
      const online = copiesOnline(view, bytes)
      const copies = ended === undefined ? online : copiesAfter(view, bytes, online, ended)
      checkCopies(copies, wanted, ended?.problem)
    }
  }

  /** Returns a view of the local state once it includes the commit, or undefined on timeout. */
  async #viewAt(index: number): Promise<View | undefined> {
    try {
      return await this.#components.metadata.read({ index, timeoutMs: PATH_MS })
    } catch {
      // The entry is committed, so a failure to find its path must not fail the put.
      return undefined
    }
  }
}

/**
 * Predicts the online copies of a file once `ended` is committed, following `addWritten`.
 * @param online its online copies so far
 */
function copiesAfter(view: View, fileId: FileId, online: number, ended: EndedFile): number {
  if (contentOf(view, fileId) === undefined) return ended.copies
  const added = wholeCopiesOf(ended)?.find(({ state }) => state === 'confirmed')
  const extent = extentWith(view, fileId)
  // Full copies stay on their holders, and gain one.
  if (added !== undefined && extent !== undefined && extent.coding === undefined)
    return online === 0 || !holdersOf(view, fileId).includes(added.peerId) ? online + 1 : online
  const isReplaced = online === 0 || ended.copies >= copiesCount(view, fileId)
  return isReplaced ? Math.max(online, ended.copies) : online
}

function withWritten(item: PutItem, ended: EndedFile | undefined): PutItem {
  if (item.content.kind !== 'file') return item
  return { ...item, content: { ...item.content, written: ended?.written ?? 'nothing' } }
}

/** Returns the longest prefix of the entries that fits into one command, but at least one entry. */
function fitting(entries: readonly PendingEntry[]): PendingEntry[] {
  let bytes = 0
  const end = entries.findIndex(({ item, ended }) => {
    // Small files share their holder list, so it doesn't count towards each item's size.
    const isShared = ended?.isBundle || wholeCopiesOf(ended)
    bytes += putItemBytesMax(isShared ? withWritten(item, undefined) : item)
    return bytes > PUT_BYTES_MAX
  })
  return wholeBundles(entries, end === -1 ? entries.length : Math.max(1, end))
}

/** Returns the first `count` entries, but without splitting a bundle, and never none for that reason. */
function wholeBundles(entries: readonly PendingEntry[], count: number): PendingEntry[] {
  const split = entries[count]?.bundle
  const isInSplit = ({ bundle }: PendingEntry) => bundle === split
  if (split === undefined) return entries.slice(0, count)
  return entries.slice(0, entries.findIndex(isInSplit) || entries.findLastIndex(isInSplit) + 1)
}

function wholeCopiesOf(ended: EndedFile | undefined): readonly PlacedHolder[] | undefined {
  const { written } = ended ?? {}
  return written && 'holders' in written && !written.coding ? written.holders : undefined
}

/**
 * Builds the items of a `put` command. What several files share goes into `placements` and `bundles`.
 */
function withPlacements(
  batch: readonly PendingEntry[],
): Pick<CommandOf<'put'>, 'items' | 'placements' | 'bundles'> {
  const bundles: WrittenExtent[] = []
  const placements = new Map<string, { index: number; holders: readonly PlacedHolder[] }>()
  const items = batch.map(({ item, ended }) => {
    if (item.content.kind !== 'file') return item
    const { written: _, ...content } = item.content
    if (ended?.isBundle && 'holders' in ended.written) {
      if (!bundles.includes(ended.written)) bundles.push(ended.written)
      return { ...item, content: { ...content, bundle: bundles.indexOf(ended.written) } }
    }
    const holders = wholeCopiesOf(ended)
    if (holders === undefined) return item
    const key = holders.map(({ peerId, state }) => `${state} ${peerId}`).join()
    const { index } = placements.get(key) ?? { index: placements.size }
    placements.set(key, { index, holders })
    // Files that don't specify a placement use the first one.
    return { ...item, content: index === 0 ? content : { ...content, written: index } }
  })
  return {
    items,
    ...(bundles.length > 0 && { bundles }),
    ...(placements.size > 0 && {
      placements: [...placements.values()].map(({ holders }) => holders),
    }),
  }
}

/**
 * Commits a single entry that needs no transaction: a folder, a symlink, or a file whose data is
 * already stored.
 *
 * @throws the error with which the entry was rejected, for example ABORTED if its version is not
 *   the expected one
 */
export async function putOne(
  {
    metadata,
    peerId: by,
  }: Pick<CommitsComponents, 'peerId'> & { metadata: Pick<MetadataClient, 'execute'> },
  item: PutItem,
  options: ExecuteOptions,
): Promise<EntryChange> {
  const put = { type: 'put' as const, items: [item], closes: false, by }
  return onlyChange(await metadata.execute(put, options))
}
