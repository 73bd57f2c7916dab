/**
 * The one way in: every protocol stores files through a `Write`. Only this folder chooses holders, decides what enough
 * copies are, and commits.
 *
 * @example
 * const write = await writes.begin({ wanted: copiesOfPut(view, policy), caller, signal })
 * try {
 *   const file = await write.addStored(cid, sizeBytes) // or `beginFile` for a stream
 *   return await write.commit({ place, content, attributes }, file)
 * } finally {
 *   write.close() // gives up whatever wasn't committed
 * }
 */

import type { CID } from 'multiformats/cid'
import {
  Batcher,
  DpsError,
  memoryFor,
  type Random,
  systemRandom,
  toDpsError,
} from '../base/index.js'
import {
  cidOfBytes,
  type ErasureCode,
  eachOnce,
  type LoadManifest,
  treeBlocks,
} from '../content/index.js'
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
  isVaultSound,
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
import type { Lease } from '../store/index.js'
import { blockLoader } from './blocks.js'
import { ByteWindow } from './byte-window.js'
import { Commits, type CommitsComponents, type Committed, type WrittenFile } from './commits.js'
import { Copies, type CopiesComponents, type ExtentCopies } from './copies.js'
import { ExtentLeases } from './extent-leases.js'
import { ExtentWriter, endedOf, SMALL_BYTES } from './extent-writer.js'
import { FileWriter, type SharingOptions } from './file-writer.js'
import { type ClusterNode, HolderChoice } from './holder-choice.js'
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

/** The most small files of different calls in one write. */
const SHARED_FILES_MAX = 256
/** The holders can store the files of one such write while the cluster commits those of another. */
const SHARED_WRITES_MAX = 2

/** Each attempt sees the current segments, so more than two are rarely needed. */
const GONE_ATTEMPTS = 3

export interface WritesComponents {
  metadata: Pick<MetadataClient, 'execute' | 'read' | 'status'>
  placementSync: CommitsComponents['placementSync'] & TransactionComponents['placementSync']
  references: TransactionComponents['references']
  store: CopiesComponents['store']
  network: CopiesComponents['network'] & Pick<FilesNetwork, 'release'>
  files: {
    /** Stores everything below `cid` that is missing on this node. */
    complete(
      cid: CID,
      options: { lease: Lease; signal: AbortSignal; from: { membersOnly: boolean } },
    ): Promise<void>
  }
  /** Returns the nodes of the cluster that may hold files, including this one. */
  nodes(): readonly ClusterNode[]
  /** Returns the peer ids of the part-time nodes that should get new files. @default none */
  partTimeNodes?: (() => readonly string[]) | undefined
  /** Whether this node knows of damage on its disks. It reports a loss only after a repair has failed. */
  hasQuarantined?: (() => boolean) | undefined
  /** Peer id of this node. */
  peerId: string
  random?: Random
  log: Log
}

/** The ids of the request appear in the logs of the holders and the leader. */
export interface WriteInit extends RequestIds {
  wanted: WantedCopies
  /** Each commit checks the rights that this caller has then. Undefined for the node itself and its owner. */
  caller: Caller | undefined
  /** Its commits belong to this change, which has other commands too. Their results then name the ids of the entries. */
  change?: SharedChange | undefined
  /** Is asked for each block before this disk and the members. Returns verified bytes, or undefined. */
  loadFirst?(...block: Parameters<LoadManifest>): Promise<Uint8Array | undefined>
  /** True if all blocks come with one call, and the only commit follows at once. Its results have no path and no copies. */
  isBatch?: boolean | undefined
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
 * Repeats a write whose shared segments were removed or rewritten before its commit (the reason CONTENT_GONE), with
 * three attempts in all. `attempt` must begin a new write, and be able to get the bytes again.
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

/** A file that waits for a shared write. */
interface SmallFile {
  tree: SmallTree
  item: PutItem
  init: Omit<WriteInit, 'change'>
  /** Equal for files that can share a write. */
  kind: string
}

function likeTheFirst(waiting: readonly SmallFile[]): SmallFile[] {
  const batch = new Map<string, SmallFile>()
  for (const each of waiting) {
    // Two files with the same path would get the same version, which is the log index of their command.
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
    coldParts(view, bytes).every(({ vault, fault }) => !fault && isVaultSound(view, vault)) &&
    !(components.hasQuarantined?.() && (await isDamagedHere(components, view, bytes)))
  )
}

/** Whether this node lacks chunks of a whole copy that no other node can deliver. */
async function isDamagedHere(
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

/** Begins the writes of one node. They share their memory, and what is known about slow holders. */
export class Writes {
  readonly #components: WriteComponents
  readonly #shared: SharedTransactions
  /** The number of small files in running writes. */
  #smallFiles = 0
  readonly #small = new Batcher<SmallFile, EntryChange>({
    concurrency: SHARED_WRITES_MAX,
    // A write costs as much as several files, so a second one begins only if that doesn't make the writes smaller.
    choose: (waiting) => (waiting.length < this.#smallFiles ? [] : likeTheFirst(waiting)),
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
    this.#components = { ...components, transactions, holderChoice, window, growing: new Set() }
    this.#shared = new SharedTransactions(transactions, components.metadata)
  }

  /** The nodes that may hold files, including this one. */
  nodes(): readonly ClusterNode[] {
    return this.#components.nodes()
  }

  /** Loads blocks from this disk, or else from the holders of a content. Stores nothing. */
  loader(root: CID, signal?: AbortSignal): LoadManifest {
    return blockLoader(this.#components, root, { signal })
  }

  /** Whether each part of a content is on nodes that are online and have lost nothing, or in a sound vault. */
  isIntact(view: View, cid: CID): Promise<boolean> {
    return isIntact(this.#components, view, cid)
  }

  /** The number of nodes that must fail before a content can't be read. Their losses don't count. */
  copiesOnline(view: View, cid: CID): number {
    return this.#components.holderChoice.onlineCounter()(view, cid.bytes)
  }

  /** Opens a write transaction. The caller must close the write. @throws UNAVAILABLE without a leader */
  async begin(init: WriteInit): Promise<Write> {
    const purpose = init.wanted.isRewrite ? REWRITE_PURPOSE : PUT_PURPOSE
    return new Write(
      this.#components,
      init,
      await this.#components.transactions.open(purpose, init.signal),
    )
  }

  /**
   * Stores and commits a file of one chunk. Files that arrive while others are being committed share a write, a message
   * to each holder, a command, and so a change for `undo`.
   *
   * @param init.signal ends the writes of other files too
   */
  commitSmall(tree: SmallTree, item: PutItem, init: SmallFile['init']): Promise<EntryChange> {
    const kind = JSON.stringify(init.wanted) + callerKey(init.caller)
    return this.#small.add({ tree, item, init, kind })
  }

  /** Ends the transaction that small files share, so that its lease doesn't keep garbage from a collection. */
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
      this.#smallFiles -= batch.length
    }
  }
}

/** Stores files under one policy, and commits them. All its commits are one change for `undo`. Call `close` at its end. */
export class Write {
  readonly wanted: WantedCopies
  readonly caller: Caller | undefined
  readonly #components: WriteComponents
  readonly #signal: AbortSignal
  readonly #ids: RequestIds
  readonly #transaction: TransactionUse
  readonly #leases: ExtentLeases
  readonly #copies: Copies
  readonly #commits: Commits
  readonly #loadFirst: WriteInit['loadFirst']
  /** True if this node may have segments or slices of this write. It learns from the state that it must keep them. */
  #placesLater = false
  #hasFailed = false

  constructor(
    components: WriteComponents,
    { wanted, caller, change, loadFirst, isBatch, signal, ...init }: WriteInit,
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
    const roomBytes = isBatch ? undefined : components.holderChoice.roomBytes()
    const leases = new ExtentLeases(components, { name: leaseNameOf(name), lease, roomBytes })
    this.#leases = leases
    this.#copies = new Copies(components, { leases, wanted, isBatch, ids, signal })
    this.#commits = new Commits(components, {
      transaction: name,
      isShared,
      isBatch,
      lease,
      onKept: (written) => leases.noteKept(written),
      wanted,
      caller,
      change,
      ids,
      signal,
    })
  }

  /** The number of its transaction. */
  get id(): number {
    return this.#transaction.name.transactionId
  }

  /** The number of this change for `undo`. 0 before its first commit. */
  get change(): number {
    return this.#commits.change
  }

  /** Protects what is stored on this disk until the write has ended. */
  get lease(): Lease {
    return this.#transaction.lease
  }

  /** Whether a whole command has failed. Then begin another write. */
  get hasFailed(): boolean {
    return this.#commits.hasFailed || this.#hasFailed
  }

  /**
   * Begins a file whose blocks arrive one after the other.
   *
   * @param options.isContinuation spreads its first extent like the later ones. Otherwise this node gets a copy
   */
  beginFile({ isContinuation = false } = {}): FileWriter {
    const { holderChoice } = this.#components
    return new FileWriter({
      wanted: this.wanted,
      extentBytes: () => this.#leases.extentBytes,
      beginExtent: (isFirst) => this.#beginExtent(isFirst && !isContinuation),
      beginCopies: (near) => this.#copies.beginOwn(near),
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

  /** Begins an extent that replaces another one. @param isCoded false: whole copies, whatever the policy is */
  beginExtent({ isCoded }: { isCoded: boolean }): ExtentWriter {
    this.#placesLater = true
    return this.#extentWriter(() => {
      const copies = isCoded ? this.#beginCoded() : this.#copies.beginSpread()
      if (copies !== undefined) return copies
      throw new DpsError('UNAVAILABLE', 'too few nodes can take a slice now')
    })
  }

  #beginCoded(): ExtentCopies | undefined {
    const copies = this.#copies.beginCoded()
    this.#placesLater ||= copies !== undefined
    return copies
  }

  #extentWriter(open: (isLarge: boolean) => ExtentCopies, code?: ErasureCode): ExtentWriter {
    const { random = systemRandom } = this.#components
    return new ExtentWriter({ open, code, random, signal: this.#signal })
  }

  /** Stores files that fit into one chunk each. They share one message to each holder. */
  async addSmall(trees: readonly Pick<SmallTree, 'cid' | 'blocks'>[]): Promise<WrittenFile[]> {
    const extent = this.#extentWriter(() => this.#copies.beginOwn())
    await extent.add(blocksOf(trees))
    const cids = trees.map(({ cid }) => cid)
    return cids.map((cid) => ({ cid, newBytes: 0, end: () => extent.end(cids) }))
  }

  /**
   * Stores a file or a published folder whose blocks are on this disk or in `sources`. Nothing is sent if the cluster
   * has it. The caller must keep the blocks on this disk until the commit.
   *
   * @param options.file has got some of the blocks already
   * @throws NOT_FOUND if a block is neither here nor in a source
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
    // Whole copies share no segments, so all their blocks are asked for at the holders of the first source.
    if (file === undefined ? isWhole : this.wanted.isWhole) await this.#fetchAll(others)
    const written =
      file === undefined && isWhole
        ? await this.#addWhole(cid, first)
        : await (file ?? this.beginFile()).complete(cid, sizeBytes, sharing)
    return { ...written, isUnleased: true }
  }

  /** Whether the cluster has the content, and no reason is known why it couldn't be read. */
  async isKept(cid: CID): Promise<boolean> {
    const view = await this.#view()
    return (
      contentOf(view, cid.bytes) !== undefined &&
      (await isIntact(this.#components, view, cid)) &&
      coldParts(view, cid.bytes).every(({ fileId }) => mayStayCold(view, fileId, this.wanted))
    )
  }

  /** Stores those of the contents on this disk that the cluster has, each from its own holders. */
  async #fetchAll(cids: readonly CID[]): Promise<void> {
    if (cids.length === 0) return
    const options = { lease: this.lease, signal: this.#signal, from: { membersOnly: true } }
    const view = await this.#view()
    for (const cid of cids.filter(({ bytes }) => contentOf(view, bytes) !== undefined))
      await this.#components.files.complete(cid, options)
  }

  /** Makes whole copies, preferably on the holders of the first source, and sends only the blocks that these lack. */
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

  /** Like {@link Writes.loader}. */
  loader(root: CID): LoadManifest {
    const load = blockLoader(this.#components, root, { signal: this.#signal })
    const first = this.#loadFirst
    return first ? async (cid, where) => (await first(cid, where)) ?? load(cid, where) : load
  }

  /**
   * Adds an entry to the next commit, without waiting for it. Entries are committed in the order of the calls. `outcome`
   * rejects if this entry was refused, which doesn't affect the others.
   */
  add(item: PutItem, file?: WrittenFile): Promise<{ outcome: Promise<Committed> }> {
    return this.#commits.add(item, file)
  }

  /** Resolves when all entries that were added are committed. @throws the error of a command that failed as a whole */
  drain(): Promise<void> {
    return this.#commits.drain()
  }

  /** Commits the last entries with the command that ends the write. @returns the outcome of each one */
  async finish(
    last: readonly { item: PutItem; file: WrittenFile }[] = [],
  ): Promise<Promise<Committed>[]> {
    const outcomes = await this.#commits.finish(last)
    if (this.#placesLater) this.#transaction.abandon()
    else this.#transaction.end()
    return outcomes
  }

  /** Commits the only entry, and ends the write. @throws the reason why the entry was refused */
  async commit(item: PutItem, file: WrittenFile): Promise<Committed> {
    const [outcome] = await this.finish([{ item, file }])
    return outcome!
  }

  /**
   * Executes a command other than `put` that makes the cluster keep what was written. Waits for a barrier first.
   *
   * @throws CANCELLED if the write was closed; the errors of the command
   */
  async execute<T extends 'addSegments' | 'rewriteExtent' | 'rewriteContent' | 'pinContent'>(
    command: CommandOf<T>,
  ): Promise<ResultOf<T>> {
    const { metadata, store } = this.#components
    const signal = this.#signal
    this.#placesLater = true
    // The blocks must be durable before the cluster counts on them.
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

  /** Gives up whatever wasn't committed. The holders keep the blocks until they know which ones were committed. */
  close(): void {
    this.#copies.close()
    this.#leases.close()
    this.#transaction.abandon()
  }
}
