/**
 * The entry point of the write path. Every protocol stores files through `Writes`, so that only
 * this module chooses holders, decides how many copies are enough, and commits.
 *
 * A write opens a transaction, sends file data to its holders, and then commits entries to the
 * namespace. Data is always durable before an entry refers to it. Until then, the transaction's
 * leases protect the chunks from garbage collection. If a write is interrupted, its uncommitted
 * files never become visible, and their chunks are collected once the transaction is closed.
 *
 * `Writes` exists once per node and holds what all writes share: the memory budget, the spare
 * transactions, and knowledge of slow holders. Small files go through its `Intake` instead of a write
 * of their own, because a write has a fixed cost comparable to that of several such files. `Write`
 * connects the parts that do the work: `FileWriter` splits files into extents, `Copies` sends them,
 * and `Commits` commits the entries in order.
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
  ByteWindow,
  DpsError,
  memoryFor,
  type Random,
  systemRandom,
  toDpsError,
} from '../base/index.js'
import { cidOfBytes, eachOnce, type LoadManifest, treeBlocks } from '../content/index.js'
import {
  type Caller,
  type CommandOf,
  coldParts,
  coldVaultOf,
  contentOf,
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
import { type Log, type RequestIds, requestIdsOf } from '../observability/index.js'
import { type FilesNetwork, missingOf } from '../read/index.js'
import type { Lease, NewChunk } from '../store/index.js'
import { blockLoader, withOwnBytes } from './blocks.js'
import { storeBundle } from './bundles.js'
import { Commits, type CommitsComponents, type WrittenFile } from './commits.js'
import { Copies, type CopiesComponents, type ExtentCopies } from './copies.js'
import { ExtentLeases } from './extent-leases.js'
import { ExtentWriter, type ExtentWriterInit, endedOf, SMALL_BYTES } from './extent-writer.js'
import { FileWriter, type SharingOptions } from './file-writer.js'
import { type ClusterNode, HolderChoice } from './holder-choice.js'
import { Intake, type Reservation, type SmallPut, type SmallPutResult } from './intake.js'
import type { Committed } from './put-command.js'
import type { SharedChange } from './shared-change.js'
import {
  checkCluster,
  leaseNameOf,
  PUT_PURPOSE,
  REWRITE_PURPOSE,
  type TransactionComponents,
  type WriteTransaction,
  WriteTransactions,
} from './transaction.js'
import { mayStayCold, type WantedCopies } from './wanted-copies.js'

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
  /** See `HolderChoiceComponents.drainedNodes`. */
  drainedNodes?: (() => readonly string[]) | undefined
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
  /** See `SmallPut.clusterId`. */
  clusterId?: string | undefined
  /**
   * An extra block source that is tried before the local disk and other members. Returns verified
   * bytes, or undefined if it doesn't have the block.
   */
  loadFirst?(...block: Parameters<LoadManifest>): Promise<Uint8Array | undefined>
  signal: AbortSignal
}

interface WriteComponents extends WritesComponents {
  transactions: WriteTransactions
  holderChoice: HolderChoice
  window: ByteWindow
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

async function isKept(
  components: WriteComponents,
  view: View,
  cid: CID,
  wanted: WantedCopies,
): Promise<boolean> {
  return (
    contentOf(view, cid.bytes) !== undefined &&
    (await isIntact(components, view, cid)) &&
    coldParts(view, cid.bytes).every(({ fileId }) => mayStayCold(view, fileId, wanted))
  )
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
  readonly #intake: Intake

  constructor(components: WritesComponents) {
    const { partTimeNodes, drainedNodes } = components
    const holderChoice = new HolderChoice(
      { nodes: () => components.nodes(), partTimeNodes, drainedNodes },
      components,
    )
    const transactions = new WriteTransactions(components)
    const window = new ByteWindow(memoryFor('copies'))
    const shared = { transactions, holderChoice, window, growing: new Set<object>() }
    this.#components = { ...components, ...shared }
    this.#intake = new Intake(this.#components, memoryFor('smallFiles'))
  }

  /** The id of the cluster that this node currently belongs to. */
  get clusterId(): string {
    return this.#components.metadata.status().clusterId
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

  /** Checks whether a put can refer to a file without its data. See {@link Write.isKept}. */
  isKept(view: View, cid: CID, wanted: WantedCopies): Promise<boolean> {
    return isKept(this.#components, view, cid, wanted)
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
    const transaction = await this.#components.transactions.open(purpose, init.signal)
    try {
      checkCluster(transaction.name, init.clusterId)
    } catch (error) {
      transaction.abandon()
      throw error
    }
    return new Write(this.#components, init, transaction)
  }

  /** Stores and commits a small file, a folder or a symbolic link. See {@link Intake.put}. */
  putSmall(put: SmallPut, options: AbortOptions = {}): Promise<SmallPutResult> {
    return this.#intake.put(put, options)
  }

  /** Waits until a sender may read more small files into memory. See {@link Intake.ready}. */
  readyForSmall(
    from: Pick<SmallPut, 'caller' | 'change'>,
    options: AbortOptions = {},
  ): Promise<void> {
    return this.#intake.ready(from, options)
  }

  /** Starts a reservation of memory for a file that is arriving. See {@link Intake.reserve}. */
  reserveForSmall(): Reservation {
    return this.#intake.reserve()
  }

  /** Closes the intake's transaction as soon as possible, so that it doesn't block garbage collection. */
  endSharedTransaction(): void {
    this.#intake.endTransaction()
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
  readonly #transaction: WriteTransaction
  readonly #leases: ExtentLeases
  readonly #copies: Copies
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
    { wanted, caller, change, loadFirst, signal, ...init }: WriteInit,
    transaction: WriteTransaction,
  ) {
    const { name, lease } = transaction
    const ids = requestIdsOf(init)
    this.#ids = ids
    this.wanted = wanted
    this.caller = caller
    this.#components = components
    this.#signal = signal
    this.#transaction = transaction
    this.#loadFirst = loadFirst
    const roomBytes = components.holderChoice.smallestCapacityBytes()
    const leases = new ExtentLeases(components, { name: leaseNameOf(name), lease, roomBytes })
    this.#leases = leases
    this.#copies = new Copies(components, { leases, wanted, ids, signal })
    this.#commits = new Commits(components, {
      transaction: name,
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
      addBlocks: (cid, blocks) => this.addBlocks(cid, blocks),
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

  #beginCoded(): ExtentCopies | undefined {
    const copies = this.#copies.beginCoded()
    this.#placesLater ||= copies?.holders.includes(this.#components.peerId) ?? false
    return copies
  }

  #extentWriter(open: ExtentWriterInit['open'], code?: ExtentWriterInit['code']): ExtentWriter {
    const { random = systemRandom } = this.#components
    return new ExtentWriter({ open, code, random, signal: this.#signal })
  }

  /**
   * Stores a small file that is in memory, without the intake. Use it only if the file must be
   * committed in this write's transaction, because it shares nothing with other files.
   */
  async addBlocks(cid: CID, blocks: readonly NewChunk[]): Promise<WrittenFile> {
    const file = { cid, blocks: blocks.map(withOwnBytes) }
    const stored = await storeBundle(this.#copies, this.#components, [[file]])
    const { ended, newBytes, placesLater } = await stored.get(file)!
    this.#placesLater ||= placesLater
    return { cid, newBytes, end: async () => ended }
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
    return await isKept(this.#components, await this.#view(), cid, this.wanted)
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
