/**
 * The entry point of the write path. Every protocol stores files through a `Write`, so that only
 * this module chooses holders, decides how many copies are enough, and commits.
 *
 * A write opens a transaction, sends file data to its holders, and then commits entries to the
 * namespace. Data is always durable before an entry refers to it. Until then, the transaction's
 * leases protect the chunks from garbage collection. If a write is interrupted, its uncommitted
 * files never become visible, and their chunks are collected once the transaction is closed.
 *
 * `Writes` exists once per node and holds what all writes share: the memory budget, the spare
 * transactions, and knowledge of slow holders. It also batches small files from separate calls into
 * one write, because a write has a fixed cost comparable to that of several such files. `Write`
 * connects the parts that do the work: `FileWriter` splits files into extents, `Bundles` groups small
 * files, `Copies` sends them, and `Commits` commits the entries in order.
 *
 * @example
 * const write = await writes.begin({ wanted: copiesOfPut(view, policy), caller, signal })
 * try {
 *   const file = await write.addStored(cid, sizeBytes) // or `beginFile` for a stream
 *   return await write.commit({ place, content, attributes }, file)
 * } finally {
 *   write.close() // discards anything that wasn't committed
 * }
 */

import type { CID } from 'multiformats/cid'
import {
  type AbortOptions,
  Batcher,
  ByteWindow,
  DpsError,
  memoryFor,
  type Random,
  systemRandom,
  toDpsError,
} from '../base/index.js'
import { cidOfBytes, eachOnce, type LoadManifest, treeBlocks } from '../content/index.js'
import { blocksOf, type SmallTree } from '../ingest/index.js'
import {
  type Caller,
  type CommandOf,
  callerKey,
  coldParts,
  coldVaultOf,
  contentOf,
  type EntryChange,
  holdersOf,
  isPlacedOn,
  isVaultHealthy,
  type MetadataClient,
  type NewSegment,
  type PutItem,
  type ResultOf,
  storedAs,
  type View,
} from '../metadata/index.js'
import {
  type Log,
  type RequestIds,
  requestIdsOf,
  sharedRequestIds,
} from '../observability/index.js'
import { type FilesNetwork, missingOf } from '../read/index.js'
import type { Lease, NewChunk } from '../store/index.js'
import { blockLoader, withOwnBytes } from './blocks.js'
import { Bundle, Bundles } from './bundles.js'
import { Commits, type CommitsComponents, type Committed, type WrittenFile } from './commits.js'
import { Copies, type CopiesComponents, type ExtentCopies } from './copies.js'
import { ExtentLeases } from './extent-leases.js'
import { ExtentWriter, type ExtentWriterInit, endedOf, SMALL_BYTES } from './extent-writer.js'
import { FileWriter, type SharingOptions } from './file-writer.js'
import { type ClusterNode, HolderChoice } from './holder-choice.js'
import type { SmallPut, SmallPutResult } from './intake.js'
import type { SharedChange } from './shared-change.js'
import { SharedTransactions } from './shared-transaction.js'
import {
  leaseNameOf,
  PUT_PURPOSE,
  REWRITE_PURPOSE,
  type TransactionComponents,
  type TransactionUse,
  WriteTransactions,
} from './transaction.js'
import { mayStayCold, type WantedCopies } from './wanted-copies.js'

/** Maximum number of small files from separate calls that are batched into one write. */
const SHARED_FILES_MAX = 256
/**
 * Maximum number of batched writes in flight. With two, the holders can store one batch while the
 * cluster commits the other.
 */
const SHARED_WRITES_MAX = 2
/**
 * A batch of fewer than `files` files that takes more than `ms` is waiting for a disk's flushes, and
 * two such batches only get in each other's way.
 */
const FLUSH_BOUND = { files: 16, ms: 20 }
const GATHER_MS_MAX = 50

/**
 * Number of attempts for a write that fails with CONTENT_GONE. Each attempt sees the current
 * segments, so more than two are rarely needed.
 */
const GONE_ATTEMPTS = 3

export interface WritesComponents {
  metadata: Pick<MetadataClient, 'execute' | 'read' | 'status'>
  placementSync: CommitsComponents['placementSync'] & TransactionComponents['placementSync']
  references: TransactionComponents['references']
  store: CopiesComponents['store']
  network: CopiesComponents['network'] & Pick<FilesNetwork, 'release'>
  files: {
    /** Fetches and stores all blocks under `cid` that are missing on this node. */
    complete(
      cid: CID,
      options: { lease: Lease; signal: AbortSignal; from: { membersOnly: boolean } },
    ): Promise<void>
  }
  /** Returns the nodes of the cluster that may hold files, including this one. */
  nodes(): readonly ClusterNode[]
  /**
   * Returns the peer ids of the part-time nodes that should receive new files.
   * @default none
   */
  partTimeNodes?: (() => readonly string[]) | undefined
  /**
   * Returns whether this node has detected corruption on its disks. This is needed because the node
   * reports a loss only after a repair has failed.
   */
  hasQuarantined?: (() => boolean) | undefined
  /** Peer id of this node. */
  peerId: string
  random?: Random
  log: Log
}

/**
 * Options for starting a write. The request ids appear in the logs of the holders and the leader.
 */
export interface WriteInit extends RequestIds {
  wanted: WantedCopies
  /**
   * The caller whose permissions are checked at each commit. Undefined for the node itself and its
   * owner.
   */
  caller: Caller | undefined
  /**
   * Makes the write's commits part of a larger change for `undo`. Their results then include the
   * ids of the entries.
   */
  change?: SharedChange | undefined
  /**
   * An extra block source that is tried before the local disk and other members. Returns verified
   * bytes, or undefined if it doesn't have the block.
   */
  loadFirst?(...block: Parameters<LoadManifest>): Promise<Uint8Array | undefined>
  /**
   * True if all blocks are added in one call, immediately followed by the only commit. The results
   * then omit the path and the number of copies.
   */
  isBatch?: boolean | undefined
  /**
   * True if the caller adds many entries without waiting for their outcomes. Small files then wait
   * briefly for others to share their bundle.
   */
  isBulk?: boolean | undefined
  signal: AbortSignal
}

interface WriteComponents extends WritesComponents {
  transactions: WriteTransactions
  holderChoice: HolderChoice
  window: ByteWindow
  /** See `BundlesComponents.window`. */
  smallFiles: ByteWindow
  /** See `ExtentLeasesComponents.growing`. */
  growing: Set<object>
}

/**
 * Runs a write, and retries it if segments that it shares were removed or rewritten before its
 * commit (reason CONTENT_GONE). Makes up to three attempts. Each call of `attempt` must start a new
 * write and be able to read the data again.
 */
export async function repeatIfGone<T>(attempt: () => Promise<T>): Promise<T> {
  for (let left = GONE_ATTEMPTS - 1; ; left--) {
    try {
      return await attempt()
    } catch (error) {
      if (left === 0 || toDpsError(error).reason !== 'CONTENT_GONE') throw error
    }
  }
}

/** A small file that is queued for a batched write. */
interface SmallFile {
  tree: SmallTree
  item: PutItem
  init: Omit<WriteInit, 'change'>
  /** Batching key. Only files with the same key can share a write. */
  kind: string
}

function likeTheFirst(waiting: readonly SmallFile[]): SmallFile[] {
  const batch = new Map<string, SmallFile>()
  for (const each of waiting) {
    // Two files with the same path must not share a command, because both would get its log index
    // as their version.
    const { directoryId, names } = each.item.place
    const path = `${directoryId}/${names.join('/')}`
    if (batch.has(path) || each.kind !== waiting[0]!.kind) continue
    if (batch.set(path, each).size === SHARED_FILES_MAX) break
  }
  return [...batch.values()]
}

async function isIntact(components: WriteComponents, view: View, { bytes }: CID): Promise<boolean> {
  return (
    (coldVaultOf(view, bytes) !== undefined || components.holderChoice.isIntact(view, bytes)) &&
    coldParts(view, bytes).every(({ vault, fault }) => !fault && isVaultHealthy(view, vault)) &&
    !(components.hasQuarantined?.() && (await isCorruptHere(components, view, bytes)))
  )
}

/** Checks whether this node is missing chunks of a full copy that no other node can supply. */
async function isCorruptHere(
  { holderChoice, store, peerId }: WriteComponents,
  view: View,
  fileId: Uint8Array,
): Promise<boolean> {
  for (const part of storedAs(view, fileId)) {
    const isNeeded = isPlacedOn(view, peerId, part) && !holderChoice.isIntact(view, part, peerId)
    if (isNeeded && (await missingOf(cidOfBytes(part), store)) !== undefined) return true
  }
  return false
}

/** Starts the writes of one node. They share a memory budget and information about slow holders. */
export class Writes {
  readonly #components: WriteComponents
  readonly #shared: SharedTransactions
  /** Number of small files in the batched writes that are in flight. */
  #smallFiles = 0
  /** Number of small files that are queued or in flight. */
  #smallPuts = 0
  /**
   * After a batch that was bound by flushes: how many puts were running, and until when the next
   * batch waits for their clients to send more.
   */
  #gather: { puts: number; untilMs: number } | undefined
  readonly #small = new Batcher<SmallFile, EntryChange>({
    concurrency: SHARED_WRITES_MAX,
    // A write costs as much as several files, so start a second one only if that doesn't make the
    // batches smaller.
    choose: (waiting) => {
      const least = this.#gather && this.#smallFiles > 0 ? FLUSH_BOUND.files : this.#smallFiles
      return waiting.length < least ? [] : likeTheFirst(waiting)
    },
    delayMs: (waiting) => {
      const { puts = 0, untilMs = 0 } = this.#gather ?? {}
      return waiting.length < puts ? untilMs - performance.now() : 0
    },
    handle: (batch) => this.#commitTogether(batch),
  })

  constructor(components: WritesComponents) {
    const { partTimeNodes } = components
    const holderChoice = new HolderChoice(
      { nodes: () => components.nodes(), partTimeNodes },
      components,
    )
    const transactions = new WriteTransactions(components)
    const window = new ByteWindow(memoryFor('copies'))
    const smallFiles = new ByteWindow(memoryFor('smallFiles'))
    const shared = { transactions, holderChoice, window, smallFiles, growing: new Set<object>() }
    this.#components = { ...components, ...shared }
    this.#shared = new SharedTransactions(transactions, components.metadata)
  }

  /** Returns the nodes that may hold files, including this one. */
  nodes(): readonly ClusterNode[] {
    return this.#components.nodes()
  }

  /**
   * Returns a function that loads blocks from the local disk, or else from the holders of `root`.
   * Fetched blocks are not stored.
   */
  loader(root: CID, signal?: AbortSignal): LoadManifest {
    return blockLoader(this.#components, root, { signal })
  }

  /**
   * Checks whether every part of a file is available, either on online nodes that have not lost any
   * data or in a healthy vault.
   */
  isIntact(view: View, cid: CID): Promise<boolean> {
    return isIntact(this.#components, view, cid)
  }

  /**
   * Returns the number of online nodes that would have to fail to make a file unreadable. Data loss
   * that those nodes have reported is not taken into account.
   */
  copiesOnline(view: View, cid: CID): number {
    return this.#components.holderChoice.onlineCounter()(view, cid.bytes)
  }

  /**
   * Starts a write by opening a transaction. The caller must close the write.
   * @throws UNAVAILABLE if there is no leader
   */
  async begin(init: WriteInit): Promise<Write> {
    const purpose = init.wanted.isRewrite ? REWRITE_PURPOSE : PUT_PURPOSE
    return new Write(
      this.#components,
      init,
      await this.#components.transactions.open(purpose, init.signal),
    )
  }

  /**
   * Stores and commits a single-chunk file. Files that arrive while others are being committed are
   * batched: they share one write, one message to each holder and one command, and so form a single
   * change for `undo`.
   *
   * @param init.signal also aborts the other files in the batch
   */
  commitSmall(tree: SmallTree, item: PutItem, init: SmallFile['init']): Promise<EntryChange> {
    const kind = JSON.stringify(init.wanted) + callerKey(init.caller)
    this.#smallPuts++
    return this.#small.add({ tree, item, init, kind })
  }

  /**
   * Stores and commits a small file, a folder or a symbolic link, together with whatever else
   * arrives at about the same time. Resolves once the data and the entry are durable.
   *
   * @throws the error with which the entry was rejected; the errors of {@link Write.commit}
   */
  async putSmall(
    { item, blocks = [], change, ...init }: SmallPut,
    { signal = new AbortController().signal }: AbortOptions = {},
  ): Promise<SmallPutResult> {
    const write = await this.begin({
      ...init,
      change: change === 'any' ? undefined : change,
      signal,
    })
    try {
      const cid = item.content.kind === 'file' ? cidOfBytes(item.content.fileId) : undefined
      const [file] = cid ? await write.addSmall([{ cid, blocks }]) : []
      const { outcome } = await write.add(item, file)
      await write.finish()
      return { ...(await outcome), change: write.change, newBytes: 0 }
    } finally {
      write.close()
    }
  }

  /**
   * Closes the transaction shared by small writes once they finish, so that its lease doesn't block
   * garbage collection.
   */
  endSharedTransaction(): void {
    this.#shared.retire()
  }

  async #commitTogether(batch: readonly SmallFile[]): Promise<Promise<EntryChange>[]> {
    const init = {
      isBatch: true,
      ...batch[0]!.init,
      ...sharedRequestIds(batch.map(({ init }) => init)),
    }
    const trees = batch.map(({ tree }) => tree)
    const bytes = trees.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0)
    const startedMs = performance.now()
    this.#smallFiles += batch.length
    try {
      return await this.#shared.run(bytes, init.signal, async (transaction) => {
        const write = new Write(this.#components, init, transaction)
        try {
          const files = await write.addSmall(trees)
          return await write.finish(batch.map(({ item }, i) => ({ item, file: files[i]! })))
        } finally {
          write.close()
        }
      })
    } finally {
      const [puts, nowMs] = [this.#smallPuts, performance.now()]
      const tookMs = nowMs - startedMs
      const isBound = puts < FLUSH_BOUND.files && tookMs > FLUSH_BOUND.ms
      const waitMs = Math.min(tookMs / 2, GATHER_MS_MAX)
      this.#gather = isBound ? { puts, untilMs: nowMs + waitMs } : undefined
      this.#smallFiles -= batch.length
      this.#smallPuts -= batch.length
    }
  }
}

/**
 * Stores files under one storage policy and commits them. All of its commits form a single change
 * for `undo`. Call `close` when done.
 */
export class Write {
  readonly wanted: WantedCopies
  readonly caller: Caller | undefined
  readonly #components: WriteComponents
  readonly #signal: AbortSignal
  readonly #ids: RequestIds
  readonly #transaction: TransactionUse
  readonly #leases: ExtentLeases
  readonly #copies: Copies
  /** Undefined without an erasure code. */
  readonly #bundles: Bundles | undefined
  readonly #commits: Commits
  readonly #loadFirst: WriteInit['loadFirst']
  /**
   * True if this node may hold segments or slices of this write. It finds out from the replicated
   * state that it must keep them.
   */
  #placesLater = false
  #hasFailed = false

  constructor(
    components: WriteComponents,
    { wanted, caller, change, loadFirst, isBatch, isBulk, signal, ...init }: WriteInit,
    transaction: TransactionUse,
  ) {
    const { name, lease, isShared } = transaction
    const ids = requestIdsOf(init)
    this.#ids = ids
    this.wanted = wanted
    this.caller = caller
    this.#components = components
    this.#signal = signal
    this.#transaction = transaction
    this.#loadFirst = loadFirst
    const roomBytes = isBatch ? undefined : components.holderChoice.smallestCapacityBytes()
    const leases = new ExtentLeases(components, { name: leaseNameOf(name), lease, roomBytes })
    this.#leases = leases
    this.#copies = new Copies(components, { leases, wanted, isBatch, ids, signal })
    this.#bundles =
      wanted.code &&
      new Bundles({
        code: wanted.code,
        policy: wanted.policy,
        copies: this.#copies,
        beginAttempt: () => this.#beginCoded({ isAttempt: true }),
        writerOf: (copies) => this.#extentWriter(() => copies),
        window: components.smallFiles,
        barrier: () => components.store.barrier({ signal }),
        view: () => this.#view(),
        signal,
      })
    this.#commits = new Commits(components, {
      transaction: name,
      isShared,
      isBatch,
      isBulk,
      bundles: this.#bundles,
      lease,
      onKept: (written) => leases.noteKept(written),
      wanted,
      caller,
      change,
      ids,
      signal,
    })
  }

  /** The id of the write's transaction. */
  get id(): number {
    return this.#transaction.name.transactionId
  }

  /** The number that identifies this write's change for `undo`, or 0 before the first commit. */
  get change(): number {
    return this.#commits.change
  }

  /**
   * The lease that protects the write's local chunks from garbage collection until the write ends.
   */
  get lease(): Lease {
    return this.#transaction.lease
  }

  /**
   * Whether a cluster command of this write has failed entirely, as opposed to rejecting one entry.
   * If so, start a new write.
   */
  get hasFailed(): boolean {
    return this.#commits.hasFailed || this.#hasFailed
  }

  /**
   * Starts a file whose blocks will be streamed in order.
   *
   * @param options.isContinuation places the first extent on any nodes, like the later ones. By
   *   default, this node gets a copy of it
   */
  beginFile({ isContinuation = false } = {}): FileWriter {
    const { holderChoice } = this.#components
    return new FileWriter({
      wanted: this.wanted,
      extentBytes: () => this.#leases.extentBytes,
      beginExtent: (isFirst) => this.#beginExtent(isFirst && !isContinuation),
      beginCopies: (near) => this.#copies.beginOwn(near, { needsOwn: near.length > 0 }),
      buffered: (cid, blocks) => this.#buffered(cid, blocks),
      addSegments: (segments) => this.#addSegments(segments),
      loader: (root) => this.loader(root),
      view: (options) => this.#view(options),
      online: (view, fileId) => ({
        holders: holdersOf(view, fileId).filter((peerId) => holderChoice.isOnline(peerId)),
        copies: holderChoice.onlineCounter()(view, fileId),
      }),
    })
  }

  #beginExtent(isFirst: boolean): ExtentWriter {
    const { code, isRewrite } = this.wanted
    const isNear = isFirst && !isRewrite
    const open = (isLarge: boolean) => {
      if (!isLarge && (isNear || code !== undefined)) return this.#copies.beginOwn()
      return this.#beginCoded() ?? (isNear ? this.#copies.beginOwn() : this.#copies.beginSpread())
    }
    return this.#extentWriter(open, code)
  }

  #buffered(cid: CID, blocks: NewChunk[]): WrittenFile {
    const sizeBytes = blocks.reduce((sum, { bytes }) => sum + bytes.length, 0)
    const buffered = { cid, sizeBytes, blocks }
    let alone: Bundle | undefined
    const end = () => {
      alone ??= new Bundle(this.#bundles!).add(buffered)
      return alone.end(buffered)
    }
    return { cid, newBytes: 0, buffered, end }
  }

  /**
   * Starts an extent that will replace an existing one.
   * @param isCoded if false, the extent is stored as full copies regardless of the policy
   */
  beginExtent({ isCoded }: { isCoded: boolean }): ExtentWriter {
    this.#placesLater = true
    return this.#extentWriter(() => {
      const copies = isCoded ? this.#beginCoded() : this.#copies.beginSpread()
      if (copies !== undefined) return copies
      throw new DpsError('UNAVAILABLE', 'not enough nodes are available for erasure coding')
    })
  }

  #beginCoded(options?: { isAttempt: boolean }): ExtentCopies | undefined {
    const copies = this.#copies.beginCoded(options)
    this.#placesLater ||= copies?.holders.includes(this.#components.peerId) ?? false
    return copies
  }

  #extentWriter(open: ExtentWriterInit['open'], code?: ExtentWriterInit['code']): ExtentWriter {
    const { random = systemRandom } = this.#components
    return new ExtentWriter({ open, code, random, signal: this.#signal })
  }

  /**
   * Stores files that each fit into a single chunk, sending one message to each holder for all of
   * them.
   */
  async addSmall(trees: readonly Pick<SmallTree, 'cid' | 'blocks'>[]): Promise<WrittenFile[]> {
    if (this.#bundles !== undefined)
      return trees.map(({ cid, blocks }) => this.#buffered(cid, blocks.map(withOwnBytes)))
    const extent = this.#extentWriter(() => this.#copies.beginOwn())
    await extent.add(blocksOf(trees))
    const cids = trees.map(({ cid }) => cid)
    return cids.map((cid) => ({ cid, newBytes: 0, end: () => extent.end(cids) }))
  }

  /**
   * Stores a file or published folder whose blocks are on the local disk or in `sources`. Nothing
   * is sent if the cluster already has it. The caller must protect the local blocks from garbage
   * collection until the commit.
   *
   * @param options.file a writer that has already received some of the blocks
   * @throws NOT_FOUND if a block is neither on this node nor in a source
   */
  async addStored(
    cid: CID,
    sizeBytes: number,
    { file, ...sharing }: SharingOptions & { file?: FileWriter | undefined } = {},
  ): Promise<WrittenFile> {
    if (!this.wanted.isRewrite && (await this.isKept(cid))) {
      return { cid, newBytes: 0, end: async () => undefined }
    }
    const isWhole = this.wanted.isWhole || sizeBytes <= SMALL_BYTES
    const [first = cid, ...others] = this.wanted.isRewrite ? [] : (sharing.sources ?? [])
    // Unsegmented files request all blocks from the holders of the first source, so fetch the other
    // sources beforehand.
    if (file === undefined ? isWhole : this.wanted.isWhole) await this.#fetchAll(others)
    const written =
      file === undefined && isWhole
        ? await this.#addWhole(cid, first)
        : await (file ?? this.beginFile()).complete(cid, sizeBytes, sharing)
    return { ...written, isUnleased: true }
  }

  /**
   * Checks whether the cluster already stores this file, with no known reason why it would be
   * unreadable.
   */
  async isKept(cid: CID): Promise<boolean> {
    const view = await this.#view()
    return (
      contentOf(view, cid.bytes) !== undefined &&
      (await isIntact(this.#components, view, cid)) &&
      coldParts(view, cid.bytes).every(({ fileId }) => mayStayCold(view, fileId, this.wanted))
    )
  }

  /**
   * Fetches the given files to the local disk, each from its own holders. Files that the cluster
   * doesn't have are skipped.
   */
  async #fetchAll(cids: readonly CID[]): Promise<void> {
    if (cids.length === 0) return
    const options = { lease: this.lease, signal: this.#signal, from: { membersOnly: true } }
    const view = await this.#view()
    for (const cid of cids.filter(({ bytes }) => contentOf(view, bytes) !== undefined))
      await this.#components.files.complete(cid, options)
  }

  /**
   * Stores full copies of a file, preferably on the holders of the first source, and sends only the
   * blocks that they are missing.
   */
  async #addWhole(cid: CID, first: CID): Promise<WrittenFile> {
    const signal = this.#signal
    const view = await this.#view()
    const copies = this.#copies.beginOwn(holdersOf(view, first.bytes))
    const load = this.loader(first)
    async function* blocks() {
      for await (const block of treeBlocks(cid, load, { signal, skip: eachOnce() })) {
        yield { ...block, load }
      }
    }
    await copies.addUnloaded(blocks())
    const end = async () => endedOf(copies, { holders: await copies.end([cid]) })
    return { cid, newBytes: copies.newBytes, end }
  }

  /**
   * Returns a block loader like {@link Writes.loader}, except that it consults
   * `WriteInit.loadFirst` before any other source.
   */
  loader(root: CID): LoadManifest {
    const load = blockLoader(this.#components, root, { signal: this.#signal })
    const first = this.#loadFirst
    return first ? async (cid, where) => (await first(cid, where)) ?? load(cid, where) : load
  }

  /**
   * Queues an entry for the next commit without waiting for that commit. Entries are committed in
   * call order. `outcome` rejects if the cluster rejects this entry, which doesn't affect the other
   * entries.
   */
  add(item: PutItem, file?: WrittenFile): Promise<{ outcome: Promise<Committed> }> {
    return this.#commits.add(item, file)
  }

  /**
   * Waits until all entries added so far are committed.
   * @throws the error of a command that failed as a whole
   */
  drain(): Promise<void> {
    return this.#commits.drain()
  }

  /**
   * Commits the final entries and ends the write, using the same command for both.
   * @returns the outcome of each of these entries
   */
  async finish(
    last: readonly { item: PutItem; file: WrittenFile }[] = [],
  ): Promise<Promise<Committed>[]> {
    const outcomes = await this.#commits.finish(last)
    if (this.#placesLater) this.#transaction.abandon()
    else this.#transaction.end()
    return outcomes
  }

  /**
   * Commits the write's only entry and ends the write.
   * @param caller whose permissions the commit checks
   * @throws the error with which the entry was rejected
   */
  async commit(item: PutItem, file: WrittenFile, caller = this.caller): Promise<Committed> {
    this.#commits.caller = caller
    const [outcome] = await this.finish([{ item, file }])
    return outcome!
  }

  /**
   * Executes a command other than `put` that makes the cluster keep the written data. Waits for a
   * local write barrier first.
   *
   * @throws CANCELLED if the write was closed; the errors of the command
   */
  async execute<T extends 'addSegments' | 'rewriteExtent' | 'rewriteContent' | 'pinContent'>(
    command: CommandOf<T>,
  ): Promise<ResultOf<T>> {
    const { metadata, store } = this.#components
    const signal = this.#signal
    this.#placesLater = true
    // The blocks must be durable before the cluster relies on them.
    await store.barrier({ signal })
    if (this.#transaction.isOver) throw new DpsError('CANCELLED', 'the write was closed')
    const { clusterId } = this.#transaction.name
    try {
      return (await metadata.execute(command, {
        ...this.#ids,
        signal,
        clusterId,
        caller: this.caller,
      })) as ResultOf<T>
    } catch (error) {
      this.#hasFailed = true
      throw error
    }
  }

  async #addSegments(segments: readonly NewSegment[]): Promise<void> {
    const { policy, copies } = this.wanted
    await this.execute({ type: 'addSegments', transactionId: this.id, policy, copies, segments })
    for (const { written } of segments) if (written) this.#leases.noteKept(written)
  }

  #view({ stale = true } = {}): Promise<View> {
    return this.#components.metadata.read({ stale, signal: this.#signal })
  }

  /**
   * Closes the write and discards anything that wasn't committed. The holders keep the blocks until
   * they learn which ones were committed.
   */
  close(): void {
    this.#copies.close()
    this.#leases.close()
    this.#transaction.abandon()
  }
}
