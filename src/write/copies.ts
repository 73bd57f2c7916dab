/**
 * Streams the blocks of a write to the nodes that will hold them, while the write keeps reading its
 * input.
 *
 * `Copies` has one instance per write. It chooses holders, keeps one `HolderLink` per holder, and
 * detects stragglers. `ExtentCopies` has one instance per extent, and tracks which holders have all
 * of its blocks. A byte window shared by all writes bounds the memory in flight.
 *
 * A write should not run at the speed of its slowest holder. A holder that fails or is much slower
 * than the others is therefore dropped ("left behind"). It receives no more blocks of the current
 * extents, which are committed with that holder marked as pending. The holder later fetches or
 * reconstructs the missing data by itself. A holder is reported as confirmed only if it has the
 * whole extent, or its whole slice, on disk.
 *
 * As a result, only the holders needed to reach `copiesMin` can slow a write down. For a small
 * extent, even those are replaced after a few seconds if a spare node is
 * available. If a replicated extent ends up with fewer than `copiesMin` copies, it is sent to spare
 * nodes before the commit.
 *
 * A holder that is freeing up disk space does not count as slow, and the write waits for it.
 *
 * The protected disks of this machine are "awaited" until they fail (see `ClusterNode.isAwaited`).
 * A write that needs one of them to reach `copiesMin` waits for it, even if it is silent, and fails
 * if that takes too long. Slowness alone therefore never leaves a file on a single disk.
 *
 * Nor does a lack of space or a drain: a write that they would leave without redundancy fails. Only
 * offline and failed nodes can cause a file to be acknowledged with a single copy.
 */
import type { CID } from 'multiformats/cid'
import type { ByteWindow } from '../base/index.js'
import { batches, DpsError, freeMemory, Limit, raceSignal } from '../base/index.js'
import {
  cidOf,
  type ErasureCode,
  eachOnce,
  type SliceBlocks,
  sliceCount,
  treeBlocks,
} from '../content/index.js'
import type { Unsynced } from '../exchange/index.js'
import { ConcurrencyLimit } from '../ingest/index.js'
import { copiesOn, type PlacedHolder } from '../metadata/index.js'
import type { Log, RequestIds } from '../observability/index.js'
import type { FilesNetwork } from '../read/index.js'
import type { ChunkStore, FreeSpaceQueue, NewChunk } from '../store/index.js'
import { blockLoader, loadedRuns, type UnloadedBlock, withOwnBytes } from './blocks.js'
import type { ExtentLease, ExtentLeases } from './extent-leases.js'
import type { ChosenHolder, HolderChoice } from './holder-choice.js'
import { HolderLink } from './holder-link.js'
import {
  drainedError,
  redundantCopies,
  reserveShareOf,
  type WantedCopies,
} from './wanted-copies.js'

/**
 * Base time, in milliseconds, for which a slow holder may delay a put before it is dropped. A tenth
 * of the put's elapsed time (`STRAGGLER_SHARE`) is added to it.
 */
const STRAGGLER_TIMEOUT_MS = 250
const STRAGGLER_SHARE = 0.1
/**
 * Time, in milliseconds, for which a slow holder may delay a put that has filled the send window. A
 * holder may pause this long while its disk catches up with earlier files.
 */
const LARGE_STRAGGLER_TIMEOUT_MS = 1000
/**
 * Straggler timeout for erasure-coded writes. It is longer because dropping a holder that is merely
 * busy is expensive: the put would return with less redundancy, and the holder would have to read
 * all other slices to reconstruct its own.
 */
const CODED_STRAGGLER_TIMEOUT_MS = 5000
/**
 * Time, in milliseconds, that a small extent waits for a required holder that is not responding.
 * After that, the extent is sent to a spare node, if there is one.
 */
const NEEDED_STRAGGLER_TIMEOUT_MS = 5000
/** Interval at which a put checks for slow holders. */
const TICK_MS = 50
/**
 * Maximum size, in bytes, of an extent that holders sync to disk after every message. A larger
 * extent is synced only once, at the end.
 */
const SYNCED_BYTES_MAX = 4 * 1024 * 1024
/**
 * Maximum number of files that are resent to spare nodes concurrently. Each one buffers up to 4
 * MiB.
 */
const REPEATED_AT_ONCE = 8
/** Number of blocks per query when asking which members already have them. */
const ASKED_BLOCKS = 512

export interface CopiesComponents {
  holderChoice: Pick<
    HolderChoice,
    | 'next'
    | 'spread'
    | 'spare'
    | 'avoid'
    | 'avoidSlow'
    | 'isAwaited'
    | 'isGood'
    | 'isSelfFull'
    | 'nameOf'
    | 'partTimeNodes'
    | 'drainPreventing'
  >
  network: Pick<FilesNetwork, 'store' | 'sync' | 'isMakingRoom' | 'membersWith' | 'openSession'>
  store: Pick<ChunkStore, 'put' | 'get' | 'has' | 'barrier'> & { room?: FreeSpaceQueue | undefined }
  /** Limits the memory used by chunks in flight to holders, across all writes. */
  window: ByteWindow
  /** Peer id of this node. */
  peerId: string
  log: Log
}

export interface CopiesInit {
  leases: ExtentLeases
  wanted: WantedCopies
  /** Request ids to include in the holders' log messages. */
  ids?: RequestIds
  signal: AbortSignal
}

interface ExtentCopiesInit {
  /** Whether this node stores a full copy. If so, a local disk error fails the write. */
  isOwn: boolean
  /**
   * False if the local copy doesn't count towards redundancy, because this node is a part-time node
   * or a witness.
   */
  isSelfCounted?: boolean
  code?: ErasureCode
  /** See {@link Copies.beginCoded}. */
  isAttempt?: boolean
  /** See {@link Copies.beginOwn}. */
  isSmall?: boolean
  onBytes?(bytes: number): void
}

interface SpareCopy {
  link: HolderLink
  isComplete: boolean
}

/**
 * Replicates the extents of one write to their holders, and drops holders that are too slow. Call
 * `close` when the write is done.
 */
export class Copies {
  readonly components: CopiesComponents
  readonly init: CopiesInit
  readonly #links = new Map<string, HolderLink>()
  /** Extents that have been sent completely and are waiting for their holders to confirm. */
  readonly #ending = new Set<ExtentCopies>()
  /** Unfinished extents without a local copy, which depend entirely on their other holders. */
  readonly #elsewhere = new Set<ExtentCopies>()
  /** Extents that may be waiting for another holder. */
  readonly #watched = new Set<ExtentCopies>()
  readonly #repeated = new Limit(REPEATED_AT_ONCE)
  /** One element per message that is waiting for capacity in the send window. */
  readonly #waitingForRoom = new Set<{ extent: ExtentCopies }>()
  #isLarge = false
  readonly #startedMs = performance.now()
  #timer: NodeJS.Timeout | undefined
  #isClosed = false

  constructor(components: CopiesComponents, init: CopiesInit) {
    this.components = components
    this.init = init
  }

  /**
   * Starts a replicated extent with one of its copies on this node. Consecutive small files get the
   * same holders. A witness keeps no copy, unless the file is public, or would otherwise be lost
   * with a single holder. A full spare keeps none either, because its disk must not fail the write.
   *
   * @param having peer ids of nodes that already have most of the blocks. They are preferred if
   *   they can accept new files
   * @param options.needsOwn makes a witness keep a copy too, which saves sending those blocks
   * @param options.isSmall has a silent holder replaced, whatever the size of the extent
   */
  beginOwn(
    having: readonly string[] = [],
    { needsOwn = false, isSmall = false } = {},
  ): ExtentCopies {
    const { holderChoice, peerId: self } = this.components
    const group = holderChoice.next(this.init.wanted)
    const near = having.filter((peerId) => peerId !== self && holderChoice.isGood(peerId))
    const others = group.holders.filter(({ peerId }) => !near.includes(peerId))
    const preferred = near.map((peerId) => ({ peerId, isUsed: true }))
    const holders = [...preferred, ...others].slice(0, group.holders.length)
    const { isSelfCounted, isSelfWitness, add: onBytes } = group
    const { isWhole = false } = this.init.wanted
    const used = holders.filter(({ isUsed }) => isUsed).length
    const isFullSpare = !isSelfCounted && !isSelfWitness && holderChoice.isSelfFull()
    const canSkip = isFullSpare ? used > 0 : isSelfWitness && used >= 2
    const isOwn = needsOwn || isWhole || !canSkip
    return this.#copiesAt(holders, { isOwn, isSelfCounted, isSmall, onBytes })
  }

  /**
   * Starts a replicated extent whose holders are chosen from all nodes. This node is not
   * necessarily one of them.
   */
  beginSpread(): ExtentCopies {
    const { holderChoice, peerId: self } = this.components
    const { wanted } = this.init
    // A node keeps a chunk that it already has, even if it is corrupt. Only this node reads, and so
    // verifies, its own chunks first.
    if (wanted.isRewrite && wanted.copies === 1) return this.beginOwn()
    const holders = holderChoice.spread(wanted)
    if (!holders.some(({ isUsed }) => isUsed)) return this.beginOwn()
    const others = holders.filter(({ peerId }) => peerId !== self)
    return this.#copiesAt(others, { isOwn: others.length < holders.length })
  }

  /**
   * Starts an erasure-coded extent. Returns undefined if the policy has no erasure code, or if too
   * few nodes can store a slice.
   *
   * @param options.isAttempt requires a holder for every slice. The caller keeps the blocks, and
   *   writes them in another way if one of the holders fails
   */
  beginCoded({ isAttempt = false } = {}): ExtentCopies | undefined {
    const { wanted } = this.init
    const { code, copiesMin } = wanted
    if (code === undefined) return undefined
    const holders = this.components.holderChoice.spread(wanted, code)
    const used = holders.filter(({ isUsed }) => isUsed).length
    const usedMin = isAttempt ? sliceCount(code) : code.data + copiesMin - 1
    if (holders.length < sliceCount(code) || used < usedMin) return undefined
    return this.#copiesAt(holders, { isOwn: false, code, isAttempt })
  }

  #copiesAt(holders: readonly ChosenHolder[], init: ExtentCopiesInit): ExtentCopies {
    if (this.#isClosed) throw new DpsError('CANCELLED', 'the write was closed')
    const links = holders.map((holder) => this.#linkTo(holder))
    if (links.length > 0) this.#timer ??= setInterval(() => this.#tick(), TICK_MS).unref()
    const extent = new ExtentCopies(this, links, this.init.leases.take(), init)
    if (!init.isOwn) this.#elsewhere.add(extent)
    return extent
  }

  #linkTo({ peerId, isUsed }: ChosenHolder): HolderLink {
    const known = this.#links.get(peerId)
    if (isUsed && known?.isDropped === false) return known
    const { holderChoice, log, peerId: self } = this.components
    const network = peerId === self ? this.#ownDisk() : this.components.network
    const { wanted, ids, signal } = this.init
    const link = new HolderLink(
      { holderChoice, network, log, signal },
      { isBackground: wanted.isRewrite, reserveShare: reserveShareOf(wanted, peerId), ids },
      peerId,
    )
    if (isUsed) this.#links.set(peerId, link)
    else link.dropReplica()
    return link
  }

  /**
   * Adapts the local store to the network interface, so that this node can hold a slice like any
   * other holder. Its disk can likewise fail or be slow.
   */
  #ownDisk(): Pick<FilesNetwork, 'store' | 'sync'> {
    const { store } = this.components
    const { leases } = this.init
    return {
      store: (_peerId, name, chunks, { signal, isBackground, reserveShare } = {}) => {
        const options = { lease: leases.named(name), isBackground, reserveShare, signal }
        return raceSignal(store.put(chunks, options), signal)
      },
      sync: (_peerId, _unsynced, { signal } = {}) => raceSignal(store.barrier(), signal),
    }
  }

  /**
   * Sends a full copy of the given objects to one spare node.
   *
   * @param holders peer ids of other nodes that already have the objects
   * @param tried peer ids of spare nodes that have already failed
   * @returns undefined if no other node can store them
   */
  sendToSpare(
    cids: readonly CID[],
    holders: readonly string[],
    tried: readonly string[],
    lease: ExtentLease,
  ): Promise<SpareCopy | undefined> {
    return this.#repeated.run(async () => {
      const { signal } = this.init
      const peerId = this.components.holderChoice.spare(this.#unfit([...holders, ...tried]), {
        mayBeFull: true,
      })
      if (peerId === undefined) return undefined
      const link = this.#linkTo({ peerId, isUsed: true })
      const copy = new ExtentCopies(this, [link], lease, { isOwn: false })
      const loader = (cid: CID) => blockLoader(this.components, cid, { signal, holders })
      async function* blocks() {
        for (const [cid, load] of cids.map((each) => [each, loader(each)] as const)) {
          for await (const block of treeBlocks(cid, load, { signal, skip: eachOnce() })) {
            yield { ...block, load }
          }
        }
      }
      // Prevent other extents from dropping this holder.
      this.#elsewhere.add(copy)
      try {
        for await (const run of loadedRuns(blocks())) {
          if (copy.isReadable) await copy.add(run)
        }
        await copy.sync()
      } finally {
        this.#elsewhere.delete(copy)
      }
      return { link, isComplete: copy.copies === 1 }
    })
  }

  /**
   * Reserves bytes in the send window, waiting if it is full. Returns the release function, or
   * undefined if the write was canceled.
   */
  async reserve(extent: ExtentCopies, bytes: number): Promise<(() => void) | undefined> {
    const waiting = { extent }
    this.#waitingForRoom.add(waiting)
    try {
      return await this.components.window.acquire(bytes, this.init)
    } catch {
      return undefined
    } finally {
      this.#waitingForRoom.delete(waiting)
    }
  }

  /**
   * Waits for an extent's remaining work. Meanwhile, the time that the extent spends waiting for
   * slow holders counts towards their straggler timeout.
   */
  async waitFor(extent: ExtentCopies, work: Promise<unknown>): Promise<void> {
    this.#ending.add(extent)
    await work
    this.#ending.delete(extent)
  }

  /** Like {@link waitFor}, for the last work of an extent, after which it needs no holder. */
  async ending(extent: ExtentCopies, work: Promise<unknown>): Promise<void> {
    await this.waitFor(extent, work)
    this.#elsewhere.delete(extent)
  }

  /**
   * Starts monitoring an extent for unresponsive holders. Call it when an extent begins to wait
   * for a holder.
   */
  watch(extent: ExtentCopies): void {
    this.#watched.add(extent)
  }

  /** Stops monitoring for slow holders and aborts all transfers that are still in flight. */
  close(): void {
    this.#isClosed = true
    clearInterval(this.#timer)
    for (const link of this.#links.values()) link.dropReplica()
  }

  #tick(): void {
    const nowMs = performance.now()
    this.#isLarge ||= this.#waitingForRoom.size > 0
    const isCoded = this.init.wanted.code !== undefined
    const leastMs = isCoded
      ? CODED_STRAGGLER_TIMEOUT_MS
      : this.#isLarge
        ? LARGE_STRAGGLER_TIMEOUT_MS
        : STRAGGLER_TIMEOUT_MS
    const timeoutMs = leastMs + STRAGGLER_SHARE * (nowMs - this.#startedMs)
    for (const link of this.#delaying()) {
      if (this.#isNeededElsewhere(link) || this.#isMakingRoom(link)) continue
      link.delayMs += TICK_MS
      if (link.delayMs > timeoutMs) this.#leaveSlow(link, link.delayMs)
    }
    for (const link of this.#links.values()) {
      if (link.isWaiting && !this.#isMakingRoom(link)) link.silentMs += TICK_MS
    }
    for (const extent of this.#watched) this.#replaceSilent(extent)
  }

  /** Whether this node or one of the holders is making puts wait for free space. */
  get isWaitingForSpace(): boolean {
    return [this.components, ...this.#links.values()].some((node) => this.#isMakingRoom(node))
  }

  #isMakingRoom({ peerId }: Pick<HolderLink, 'peerId'>): boolean {
    const { network, store, peerId: self } = this.components
    return (peerId === self ? store.room?.isWaiting : network.isMakingRoom?.(peerId)) === true
  }

  #leaveSlow(link: HolderLink, delayMs: number): void {
    this.components.log.info(
      { peer: link.peerId, delay_ms: delayMs },
      'continuing the write without a slow node',
    )
    link.dropReplica()
    // A holder that takes this long is more than just busy.
    if (delayMs > NEEDED_STRAGGLER_TIMEOUT_MS) this.components.holderChoice.avoid(link.peerId)
    else this.components.holderChoice.avoidSlow(link.peerId)
  }

  /**
   * Drops an unresponsive required holder of a small extent if a spare node can replace it. This
   * matters while other nodes are being avoided, because the write then uses only the minimum
   * number of holders.
   */
  #replaceSilent(extent: ExtentCopies): void {
    if (!extent.isWaiting) this.#watched.delete(extent)
    for (const link of extent.waiting()) {
      if (link.silentMs <= NEEDED_STRAGGLER_TIMEOUT_MS || !extent.needs(link)) continue
      const needing = [extent, ...this.#elsewhere].filter((each) => each.needs(link))
      if (!needing.every((each) => each.isResendable)) continue
      if (extent.isAttempt || this.components.holderChoice.spare(this.#unfit(extent.holders)))
        this.#leaveSlow(link, link.silentMs)
    }
  }

  #isNeededElsewhere(link: HolderLink): boolean {
    return [...this.#elsewhere].some((extent) => extent.needs(link))
  }

  /**
   * Returns the peer ids of the nodes that can't serve as spares: `peerIds`, plus all nodes that
   * have failed during this write.
   */
  #unfit(peerIds: readonly string[]): string[] {
    const failed = [...this.#links.values()].filter(({ failure }) => failure !== undefined)
    return [...peerIds, ...failed.map((link) => link.peerId)]
  }

  /** Returns the holders that are delaying an extent that could proceed without them. */
  #delaying(): Set<HolderLink> {
    const delaying = new Set<HolderLink>()
    for (const extent of this.#ending) {
      if (extent.copies < this.init.wanted.copiesMin) continue
      for (const link of extent.waiting()) delaying.add(link)
    }
    // The window may be filled by messages of any extent.
    const links = [...this.#links.values()].filter(({ isDropped }) => !isDropped)
    const waitingBytes = links.map((link) => link.waitingBytes).sort((a, b) => a - b)
    const lagBytes = this.components.window.sizeBytes / 2
    for (const { extent } of this.#waitingForRoom) {
      const neededBytes = waitingBytes[Math.max(1, extent.linksNeeded) - 1] ?? Infinity
      for (const link of links) if (link.waitingBytes > neededBytes + lagBytes) delaying.add(link)
    }
    return delaying
  }
}

/**
 * Sends one extent to its holders, as full copies or as erasure-coded slices, and tracks which
 * holders have all of their data.
 */
export class ExtentCopies {
  readonly isOwn: boolean
  readonly code: ErasureCode | undefined
  /** See {@link Copies.beginCoded}. */
  readonly isAttempt: boolean
  /** The number of holders needed to reach `copiesMin`, not counting this node's full copy. */
  readonly linksNeeded: number
  /**
   * The number of bytes that this node did not already have. Counted only if it stores a full copy.
   */
  newBytes = 0
  readonly #write: Copies
  readonly #lease: ExtentLease
  /** The links to the holders. With an erasure code, there is one per slice. */
  #links: readonly HolderLink[]
  /** The links to the spare nodes that were tried as replacements. */
  readonly #spares: HolderLink[] = []
  readonly #isSelfCounted: boolean
  readonly #isSmall: boolean
  readonly #onBytes: ExtentCopiesInit['onBytes']
  /** Number of unacknowledged messages per holder. */
  readonly #waiting = new Map<HolderLink, number>()
  /** Holders that are missing part of the extent. */
  readonly #lacking = new Set<HolderLink>()
  readonly #sending = new Set<Promise<void>>()
  /**
   * Holders that must sync to disk at the end. This includes holders that were sent nothing,
   * because their existing chunks may come from another write that is still in progress.
   */
  readonly #unsynced: Map<HolderLink, Unsynced>
  #addedBytes = 0
  /**
   * Provides backpressure by limiting the messages that the required holders have not acknowledged
   * yet.
   */
  readonly #backlog = new ConcurrencyLimit()

  constructor(
    write: Copies,
    links: readonly HolderLink[],
    lease: ExtentLease,
    init: ExtentCopiesInit,
  ) {
    const { isOwn, isSelfCounted = isOwn, code, onBytes } = init
    this.#write = write
    this.#lease = lease
    this.#links = links
    this.isOwn = isOwn
    this.code = code
    this.isAttempt = init.isAttempt ?? false
    this.#isSelfCounted = isSelfCounted
    this.#isSmall = init.isSmall ?? false
    this.linksNeeded = write.init.wanted.copiesMin + (code?.data ?? 1) - (isSelfCounted ? 2 : 1)
    this.#onBytes = onBytes
    this.#unsynced = new Map(links.map((link) => [link, nothingYet()]))
    for (const link of links) if (link.isDropped) this.#lacking.add(link)
  }

  /** The number of nodes that would have to fail to make the blocks delivered so far unreadable. */
  get copies(): number {
    return this.#copiesOn(this.#live().filter((link) => !this.#waiting.has(link)))
  }

  /** False once so many holders have failed that the extent cannot be read. */
  get isReadable(): boolean {
    return this.isOwn || this.#copiesOn(this.#live()) > 0
  }

  #copiesOn(links: readonly HolderLink[]): number {
    const holders = links.map(({ peerId }) => ({ peerId, state: 'confirmed' as const }))
    const coding = this.code && { needed: this.code.data }
    return copiesOn({ coding }, holders) + (this.#isSelfCounted ? 1 : 0)
  }

  #live(): HolderLink[] {
    return this.#links.filter((link) => !this.#lacking.has(link))
  }

  /**
   * The peer ids of the linked holders that have received, or are still receiving, all blocks so
   * far.
   */
  get holders(): string[] {
    return this.#live().map(({ peerId }) => peerId)
  }

  /** Whether the extent is small enough to be resent cheaply, and has a source for that. */
  get isResendable(): boolean {
    if (this.isAttempt) return true
    const others = this.#live().filter(({ isDropped }) => !isDropped).length - 1
    const isSmall = this.#isSmall || this.#addedBytes <= SYNCED_BYTES_MAX
    return isSmall && !this.code && (this.isOwn || others > 0)
  }

  /** Checks whether the extent would fall below `copiesMin` without this holder. */
  needs(link: HolderLink): boolean {
    const left = this.#live().filter(({ isDropped }) => !isDropped)
    return left.includes(link) && left.length <= this.linksNeeded
  }

  /** Explains, for error messages, why the extent has fewer copies than requested. */
  get problem(): string {
    const link = this.#overdue ?? this.#failed
    if (link?.failure === undefined) return 'no other node can store files'
    // Hide the original message, because not every caller is allowed to know about the vault.
    const why = link.failure.reason === 'OVERFLOW_AWAY' ? 'its disk is full' : link.failure.message
    return `${this.#write.components.holderChoice.nameOf(link.peerId)}: ${why}`
  }

  get #overdue(): HolderLink | undefined {
    return [...this.#links, ...this.#spares].find(({ isOverdue }) => isOverdue)
  }

  /** Whether holders that the extent needs to reach `copiesMin` are missing part of it. */
  get #isShort(): boolean {
    return this.#live().length < Math.min(this.linksNeeded, this.#links.length)
  }

  get #failed(): HolderLink | undefined {
    return this.#full ?? this.#links.find((link) => link.failure !== undefined)
  }

  get #failedIds(): string[] {
    return [...this.#links, ...this.#spares].flatMap(({ peerId, failure }) =>
      failure ? peerId : [],
    )
  }

  get #full(): HolderLink | undefined {
    return [...this.#links, ...this.#spares].find(({ isFull }) => isFull)
  }

  /** Whether any holder has unacknowledged messages for this extent. */
  get isWaiting(): boolean {
    return this.#waiting.size > 0
  }

  /** Returns the holders that have unacknowledged messages for this extent. */
  waiting(): Iterable<HolderLink> {
    return this.#waiting.keys()
  }

  /**
   * Sends blocks to all holders of a replicated extent. Resolves as soon as the caller may continue
   * and reuse the buffers.
   *
   * @param blocks each block's `having` lists the peer ids of other nodes that already have it
   * @param options.isLast see `ChunkPutOptions.isLast`
   * @returns the blocks that were new to this node, if it stores a full copy
   * @throws the local disk's error; UNAVAILABLE or RESOURCE_EXHAUSTED if no holder is left
   */
  async add(
    blocks: readonly (NewChunk & { having?: readonly string[] })[],
    { isLast = false } = {},
  ): Promise<NewChunk[]> {
    const { components, init } = this.#write
    const { wanted, signal } = init
    const reserveShare = reserveShareOf(wanted, components.peerId)
    const options = {
      lease: this.#lease.here,
      isLast,
      isBackground: wanted.isRewrite,
      reserveShare,
      signal,
    }
    const storing = this.isOwn ? components.store.put(blocks, options) : []
    const sending = this.#send(blocks, (own) =>
      this.#links.map(({ peerId }) => own.filter((_, i) => !blocks[i]!.having?.includes(peerId))),
    )
    await Promise.allSettled([storing, sending])
    const results = await storing
    const added = blocks.filter((_, i) => results[i]?.stored)
    for (const { bytes } of added) this.newBytes += bytes.length
    await sending
    return added
  }

  /**
   * Loads blocks and sends them with {@link add}. With a local copy, it skips those that all holders
   * already have. Without one, nothing could replace a block that they free in the meantime.
   */
  async addUnloaded(blocks: AsyncIterable<UnloadedBlock> | Iterable<UnloadedBlock>): Promise<void> {
    const { components, init } = this.#write
    const { store, network } = components
    const { signal } = init
    const lease = this.#lease.here
    const isLacking = (having: readonly string[]) =>
      this.#live().some(({ peerId }) => !having.includes(peerId))
    async function* needed() {
      for await (const some of batches(blocks, ASKED_BLOCKS)) {
        const digests = some.map(({ digest }) => digest)
        const cids = some.map(({ digest, kind }) => cidOf(kind, digest))
        lease.protect(digests)
        const here = await store.has(digests, { signal })
        const members = isLacking([]) ? await network.membersWith(cids, { signal }) : []
        for (const [i, block] of some.entries()) {
          const having = members[i] ?? []
          // A rewrite reads every block, because it will release the other copies.
          if (init.wanted.isRewrite || !here[i] || isLacking(having)) yield { ...block, having }
        }
      }
    }
    for await (const run of loadedRuns(this.isOwn ? needed() : blocks)) await this.add(run)
  }

  /**
   * Sends each slice's blocks to its holder. This is the erasure-coded counterpart of {@link add}.
   */
  addSlices(blocks: SliceBlocks): Promise<void> {
    const distinct = [...new Set(blocks.flat())]
    return this.#send(distinct, (own) => {
      const ownOf = new Map(distinct.map((block, at) => [block, own[at]!]))
      return blocks.map((slice) => slice.map((block) => ownOf.get(block)!))
    })
  }

  /**
   * Sends blocks to the remaining holders, subject to backpressure.
   * @param divide returns the blocks for each holder. It receives all blocks, in buffers that the
   *   caller won't reuse
   */
  async #send(
    blocks: readonly NewChunk[],
    divide: (own: readonly NewChunk[]) => readonly (readonly NewChunk[])[],
  ): Promise<void> {
    this.#checkReadable()
    const bytes = blocks.reduce((sum, block) => sum + block.bytes.byteLength, 0)
    this.#onBytes?.(bytes)
    this.#addedBytes += bytes
    this.#write.init.leases.noteBytes(this.#lease, this, bytes, this.#addedBytes)
    const isLarge = this.code !== undefined || this.#addedBytes > SYNCED_BYTES_MAX
    if (blocks.length === 0 || this.#live().length === 0) return
    const release = await this.#write.reserve(this, bytes)
    const { signal } = this.#write.init
    if (release === undefined) throw signal.reason
    const own = blocks.map(withOwnBytes)
    const shares = divide(own)
    const send = (link: HolderLink) => {
      const share = shares[this.#links.indexOf(link)]!
      if (share.length === 0) return Promise.resolve(true)
      const unsynced = isLarge ? (this.#unsynced.get(link) ?? nothingYet()) : undefined
      if (unsynced === undefined) this.#unsynced.delete(link)
      else this.#unsynced.set(link, unsynced)
      this.#lease.peerIds?.add(link.peerId)
      return this.#waitFor(link, link.store(this.#lease.name, share, bytes, unsynced))
    }
    const answers = this.#live().map(send)
    const sending: Promise<void> = Promise.all(answers)
      .then((areStored) => {
        release()
        // The buffers may still be in use for the rest of a message to a dropped holder.
        if (areStored.includes(false)) return
        for (const [i, block] of own.entries()) if (block !== blocks[i]) freeMemory(block.bytes)
      })
      .finally(() => this.#sending.delete(sending))
    this.#sending.add(sending)
    this.#backlog.add(enough(answers, this.linksNeeded))
    // A canceled write must not wait for unresponsive holders.
    await raceSignal(this.#backlog.acquire(), signal).catch(() => {})
  }

  #checkReadable(): void {
    if (!this.isReadable) throw this.#tooFewHolders()
  }

  #tooSlow(): DpsError {
    const message = `the file was not stored, because a disk that it needs is too slow (${this.problem})`
    return new DpsError('UNAVAILABLE', message, {
      cause: this.#overdue?.failure,
      hint: 'try again later, or check the disks: dps-node disk ls',
    })
  }

  #tooFewHolders(): DpsError {
    const cause = this.#failed?.failure
    const isFull = cause?.code === 'RESOURCE_EXHAUSTED'
    if (cause?.reason === 'OVERFLOW_AWAY') return cause
    const message = isFull
      ? `there is not enough free space for the file (${this.problem})`
      : `not enough nodes could store part of the file (${this.problem})`
    return new DpsError(isFull ? 'RESOURCE_EXHAUSTED' : 'UNAVAILABLE', message, {
      cause,
      reason: cause?.reason === 'DISK_FULL' ? 'DISK_FULL' : undefined,
      hint: isFull
        ? 'delete files and empty the trash, or add a disk; see what is using the space on that node: dps-node status'
        : 'see: dps-node node ls',
    })
  }

  /** Throws if a lack of space or a drain has left the extent without the redundancy it should have. */
  #checkRedundant(): void {
    const copiesMin = redundantCopies(this.#write.init.wanted)
    if (this.copies >= copiesMin) return
    if (this.#full !== undefined) throw this.#tooFewHolders()
    const drained = this.#write.components.holderChoice.drainPreventing(copiesMin, this.#failedIds)
    if (drained !== undefined) throw drainedError(drained)
  }

  async #waitFor(link: HolderLink, answer: Promise<boolean>): Promise<boolean> {
    this.#waiting.set(link, (this.#waiting.get(link) ?? 0) + 1)
    this.#write.watch(this)
    const isStored = await answer
    if (!isStored) this.#lacking.add(link)
    const left = this.#waiting.get(link)! - 1
    if (left > 0) this.#waiting.set(link, left)
    else this.#waiting.delete(link)
    return isStored
  }

  /** Waits until the holders have received the blocks so far, which may not be durable yet. */
  delivered(): Promise<void> {
    return this.#write.waitFor(this, Promise.all(this.#sending))
  }

  /** Waits until every holder that has not been dropped has all of its blocks on disk. */
  async sync(): Promise<void> {
    this.#write.init.leases.noteFull(this)
    const syncs = [...this.#unsynced]
      .filter(([link]) => !this.#lacking.has(link))
      .map(([link, unsynced]) => this.#waitFor(link, link.sync(unsynced)))
    await this.#write.ending(this, Promise.all([...this.#sending, ...syncs]))
  }

  /** Gives up an extent that will never be committed, once its messages have been answered. */
  async abandon(): Promise<void> {
    const { leases } = this.#write.init
    leases.noteFull(this)
    await this.#write.ending(this, Promise.all(this.#sending))
    leases.noteDone(this.#lease)
  }

  /**
   * Finishes the extent: waits as {@link sync} does, and returns all holders with their state. This
   * node comes first if it has a full copy. If its copy doesn't count towards redundancy, it is
   * listed only when no other node has the extent.
   *
   * @param cids the objects in the extent. If too many holders have failed, full copies of them are
   *   sent to spare nodes
   * @throws UNAVAILABLE or RESOURCE_EXHAUSTED if the remaining holders are not enough to read the
   *   extent. RESOURCE_EXHAUSTED if it has no redundancy because holders are full, and UNAVAILABLE
   *   if that is because of a drain, or because an awaited disk took too long
   */
  async end(cids: readonly CID[]): Promise<PlacedHolder[]> {
    await this.sync()
    this.#checkReadable()
    if (this.code === undefined) await this.#replaceFailed(cids)
    if (this.#isShort && this.#overdue !== undefined) throw this.#tooSlow()
    this.#checkRedundant()
    const others = this.#links.map((link): PlacedHolder => {
      return { peerId: link.peerId, state: this.#lacking.has(link) ? 'pending' : 'confirmed' }
    })
    const isNeeded = this.#isSelfCounted || this.#live().length === 0
    const { peerId, holderChoice } = this.#write.components
    const holders: PlacedHolder[] = isNeeded ? [{ peerId, state: 'confirmed' }, ...others] : others
    // For erasure-coded extents, the leader assigns slices to part-time nodes later.
    for (const extra of this.code === undefined ? holderChoice.partTimeNodes() : []) {
      if (holders.every((each) => each.peerId !== extra))
        holders.push({ peerId: extra, state: 'pending' })
    }
    this.#write.init.leases.noteEnded(this.#lease, holders, cids.length)
    return holders
  }

  async #replaceFailed(cids: readonly CID[]): Promise<void> {
    while (this.#isShort) {
      const tried = this.#spares.map(({ peerId }) => peerId)
      const spare = await this.#write.sendToSpare(cids, this.holders, tried, this.#lease)
      if (spare === undefined) return
      const { link, isComplete } = spare
      this.#spares.push(link)
      if (!isComplete) continue
      const replaced =
        this.#links.find(({ peerId }) => peerId === link.peerId) ??
        this.#links.find((each) => this.#lacking.has(each))
      this.#lacking.delete(link)
      this.#links = this.#links.map((each) => (each === replaced ? link : each))
    }
  }
}

function nothingYet(): Unsynced {
  return { runIds: new Set() }
}

/**
 * Resolves once `needed` of the promises have resolved to true, or once all of them have resolved.
 */
function enough(answers: readonly Promise<boolean>[], needed: number): Promise<void> {
  return new Promise((resolve) => {
    let missing = needed
    const count = (isStored: boolean) => {
      if (isStored && --missing <= 0) resolve()
    }
    Promise.all(answers.map((answer) => answer.then(count))).then(() => resolve())
    if (missing <= 0) resolve()
  })
}
