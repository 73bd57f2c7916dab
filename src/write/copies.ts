/**
 * Sends the blocks of a write to the nodes that will hold them, while the write reads on.
 *
 * A holder that fails, or that is much slower than the others, is left behind. It gets no more blocks of the current
 * extents, and these are committed with this holder as pending. The holder then fetches or calculates the rest by itself.
 * So only holders that are needed for `copiesMin` can slow a write, and a small one only for seconds. If an extent has fewer whole copies than that at its
 * end, other nodes get it before the commit.
 *
 * A holder that makes room on its disk is not slow: the write waits for it.
 */
import type { CID } from 'multiformats/cid'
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
import type { ChunkStore, NewChunk, RoomQueue } from '../store/index.js'
import { blockLoader, loadedRuns, type UnloadedBlock, withOwnBytes } from './blocks.js'
import type { ByteWindow } from './byte-window.js'
import type { ExtentLease, ExtentLeases } from './extent-leases.js'
import type { ChosenHolder, HolderChoice } from './holder-choice.js'
import { HolderLink } from './holder-link.js'
import type { WantedCopies } from './wanted-copies.js'

/**
 * Slow holders may delay a put by this time, and by a tenth of its duration, before they are left
 * behind.
 */
const STRAGGLER_TIMEOUT_MS = 250
const STRAGGLER_SHARE = 0.1
/** The same for a put that has filled the window. A holder may pause for this long while its disk takes earlier files. */
const LARGE_STRAGGLER_TIMEOUT_MS = 1000
/**
 * The same under an erasure code. A holder that is only busy must not be left behind:
 * fewer nodes could fail when the put returns, and the holder would read all other slices to calculate its own.
 */
const CODED_STRAGGLER_TIMEOUT_MS = 5000
/** A small extent waits this long for a holder that it needs, and that answers nothing. Then a spare node gets it, if there is one. */
const NEEDED_STRAGGLER_TIMEOUT_MS = 5000
/** Interval at which the put checks whether a slow holder delays it. */
const TICK_MS = 50
/** Beyond this part of a file, holders sync their disks once at its end instead of after each message. */
const SYNCED_BYTES_MAX = 4 * 1024 * 1024
/** Files that are sent to a spare node at the same time. Each one keeps up to 4 MiB in memory. */
const REPEATED_AT_ONCE = 8
/** The members are asked for this many blocks at once. */
const ASKED_BLOCKS = 512

export interface CopiesComponents {
  holderChoice: Pick<
    HolderChoice,
    'next' | 'spread' | 'spare' | 'avoid' | 'avoidSlow' | 'isGood' | 'nameOf' | 'partTimeNodes'
  >
  network: Pick<FilesNetwork, 'store' | 'sync' | 'isMakingRoom' | 'membersWith' | 'openSession'>
  store: Pick<ChunkStore, 'put' | 'get' | 'has' | 'barrier'> & { room?: RoomQueue | undefined }
  /** Limits the memory for chunks that all writes together are sending to holders. */
  window: ByteWindow
  /** Peer id of this node. */
  peerId: string
  log: Log
}

export interface CopiesInit {
  leases: ExtentLeases
  wanted: WantedCopies
  /** See `WriteInit.isBatch`. */
  isBatch?: boolean | undefined
  /** For the logs of the holders. */
  ids?: RequestIds
  signal: AbortSignal
}

interface ExtentCopiesInit {
  /** Whether this node gets a whole copy. Then an error of its disk fails the write. */
  isOwn: boolean
  /** False if the copy on this node doesn't count, because it is a part-time node or a witness. */
  isSelfCounted?: boolean
  code?: ErasureCode
  onBytes?(bytes: number): void
}

interface SpareCopy {
  link: HolderLink
  isComplete: boolean
}

/** The copies of one write. Call `close` at its end. */
export class Copies {
  readonly components: CopiesComponents
  readonly init: CopiesInit
  readonly #links = new Map<string, HolderLink>()
  /** Extents whose holders the write is waiting for. */
  readonly #ending = new Set<ExtentCopies>()
  /** Unfinished extents of which this node has no copy, so that they depend on their other holders. */
  readonly #elsewhere = new Set<ExtentCopies>()
  /** Extents with a copy on this node that may be waiting for another holder. */
  readonly #watched = new Set<ExtentCopies>()
  readonly #repeated = new Limit(REPEATED_AT_ONCE)
  /** One element for each message that waits for room in the window. */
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
   * Begins whole copies, one of them on this node. Small files that follow each other get the same holders.
   *
   * @param having peer ids of nodes that have most of the blocks already. They are preferred if they may get new files
   */
  beginOwn(having: readonly string[] = []): ExtentCopies {
    const { holderChoice, peerId: self } = this.components
    const group = holderChoice.next(this.init.wanted)
    const near = having.filter((peerId) => peerId !== self && holderChoice.isGood(peerId))
    const others = group.holders.filter(({ peerId }) => !near.includes(peerId))
    const preferred = near.map((peerId) => ({ peerId, isUsed: true }))
    const holders = [...preferred, ...others].slice(0, group.holders.length)
    const { isSelfCounted, add: onBytes } = group
    return this.#copiesAt(holders, { isOwn: true, isSelfCounted, onBytes })
  }

  /** Begins whole copies on any nodes. */
  beginSpread(): ExtentCopies {
    const { holderChoice, peerId: self } = this.components
    const { wanted } = this.init
    // A node keeps a chunk that it has already, also a damaged one. Only this node reads its own before.
    if (wanted.isRewrite && wanted.copies === 1) return this.beginOwn()
    const holders = holderChoice.spread(wanted)
    if (!holders.some(({ isUsed }) => isUsed)) return this.beginOwn()
    const others = holders.filter(({ peerId }) => peerId !== self)
    return this.#copiesAt(others, { isOwn: others.length < holders.length })
  }

  /** Begins the slices of an extent. Undefined if the policy has no erasure code, or if too few nodes can take a slice. */
  beginCoded(): ExtentCopies | undefined {
    const { wanted } = this.init
    const { code, copiesMin } = wanted
    if (code === undefined) return undefined
    const holders = this.components.holderChoice.spread(wanted, code)
    const used = holders.filter(({ isUsed }) => isUsed).length
    if (holders.length < sliceCount(code) || used < code.data + copiesMin - 1) return undefined
    return this.#copiesAt(holders, { isOwn: false, code })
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
    if (isUsed && known?.isBehind === false) return known
    const { holderChoice, log, peerId: self } = this.components
    const network = peerId === self ? this.#ownDisk() : this.components.network
    const link = new HolderLink(
      { holderChoice, network, log },
      { isBackground: this.init.wanted.isRewrite, ids: this.init.ids },
      peerId,
    )
    if (isUsed) this.#links.set(peerId, link)
    else link.dropReplica()
    return link
  }

  /** This node as the holder of a slice. Its disk may fail or be slow like any other. */
  #ownDisk(): Pick<FilesNetwork, 'store' | 'sync'> {
    const { store } = this.components
    const { leases } = this.init
    return {
      store: (_peerId, name, chunks, { signal, isBackground } = {}) =>
        raceSignal(store.put(chunks, { lease: leases.named(name), isBackground, signal }), signal),
      sync: (_peerId, _unsynced, { signal } = {}) => raceSignal(store.barrier(), signal),
    }
  }

  /**
   * Sends contents to one more node.
   *
   * @param holders peer ids of other nodes that have them
   * @param tried peer ids of spare nodes that have failed
   * @returns undefined if no other node can take them
   */
  sendToSpare(
    cids: readonly CID[],
    holders: readonly string[],
    tried: readonly string[],
    lease: ExtentLease,
  ): Promise<SpareCopy | undefined> {
    return this.#repeated.run(async () => {
      const { signal } = this.init
      const peerId = this.components.holderChoice.spare(this.#unfit([...holders, ...tried]))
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
      // Other extents must not leave this holder behind.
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

  /** Waits until the window has room for these bytes. Returns undefined if the write was cancelled. */
  async room(extent: ExtentCopies, bytes: number): Promise<(() => void) | undefined> {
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

  /** Resolves when the work is done, and counts the time for which `extent` waits for slow holders. */
  async ending(extent: ExtentCopies, work: Promise<unknown>): Promise<void> {
    this.#ending.add(extent)
    await work
    this.#ending.delete(extent)
    this.#elsewhere.delete(extent)
  }

  /** Call it when an extent with a copy on this node begins to wait for a holder. */
  watch(extent: ExtentCopies): void {
    this.#watched.add(extent)
  }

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
      if (link.waitingBytes > 0 && !this.#isMakingRoom(link)) link.silentMs += TICK_MS
    }
    for (const extent of this.#watched) this.#replaceSilent(extent)
  }

  #isMakingRoom({ peerId }: HolderLink): boolean {
    const { network, store, peerId: self } = this.components
    return (peerId === self ? store.room?.isWaiting : network.isMakingRoom?.(peerId)) === true
  }

  #leaveSlow(link: HolderLink, delayMs: number): void {
    this.components.log.info({ peer: link.peerId, delay_ms: delayMs }, 'a holder is too slow')
    link.dropReplica()
    // One that takes so long is not merely busy.
    if (delayMs > NEEDED_STRAGGLER_TIMEOUT_MS) this.components.holderChoice.avoid(link.peerId)
    else this.components.holderChoice.avoidSlow(link.peerId)
  }

  /** While other nodes are avoided, only as many holders are used as are needed. One of them may then fall silent. */
  #replaceSilent(extent: ExtentCopies): void {
    if (!extent.isWaiting) this.#watched.delete(extent)
    for (const link of extent.waiting()) {
      if (link.silentMs <= NEEDED_STRAGGLER_TIMEOUT_MS || !extent.isSmall || !extent.needs(link))
        continue
      const spare = this.components.holderChoice.spare(this.#unfit(extent.holders))
      if (spare !== undefined && !this.#isNeededElsewhere(link))
        this.#leaveSlow(link, link.silentMs)
    }
  }

  #isNeededElsewhere(link: HolderLink): boolean {
    return [...this.#elsewhere].some((extent) => extent.needs(link))
  }

  /** The peer ids of these nodes, and of those that have failed in this write. */
  #unfit(peerIds: readonly string[]): string[] {
    const failed = [...this.#links.values()].filter(({ failure }) => failure !== undefined)
    return [...peerIds, ...failed.map((link) => link.peerId)]
  }

  /** Returns the holders that delay an extent, although it could continue without them. */
  #delaying(): Set<HolderLink> {
    const delaying = new Set<HolderLink>()
    for (const extent of this.#ending) {
      if (extent.copies < this.init.wanted.copiesMin) continue
      for (const link of extent.waiting()) delaying.add(link)
    }
    // Messages of any extent may fill the window.
    const links = [...this.#links.values()].filter(({ isBehind }) => !isBehind)
    const waitingBytes = links.map((link) => link.waitingBytes).sort((a, b) => a - b)
    const lagBytes = this.components.window.sizeBytes / 2
    for (const { extent } of this.#waitingForRoom) {
      const neededBytes = waitingBytes[Math.max(1, extent.linksNeeded) - 1] ?? Infinity
      for (const link of links) if (link.waitingBytes > neededBytes + lagBytes) delaying.add(link)
    }
    return delaying
  }
}

/** The whole copies or the slices of one extent. */
export class ExtentCopies {
  readonly isOwn: boolean
  readonly code: ErasureCode | undefined
  /** The number of holders that `copiesMin` needs besides this node's whole copy. */
  readonly linksNeeded: number
  /** The bytes that this node didn't have before, if it gets a whole copy. */
  newBytes = 0
  readonly #write: Copies
  readonly #lease: ExtentLease
  /** Under an erasure code, one for each slice. */
  #links: readonly HolderLink[]
  readonly #isSelfCounted: boolean
  readonly #onBytes: ExtentCopiesInit['onBytes']
  /** Number of messages for each holder that it has not answered yet. */
  readonly #waiting = new Map<HolderLink, number>()
  /** Holders that lack a part of the extent. */
  readonly #lacking = new Set<HolderLink>()
  readonly #sending = new Set<Promise<void>>()
  /**
   * Holders that must sync their disks at the end. This includes those that got no message, because their chunks may be
   * from another write that has not ended.
   */
  readonly #unsynced: Map<HolderLink, Unsynced>
  #addedBytes = 0
  /** Chunks that are still on their way to nodes that the write waits for. */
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
    this.#isSelfCounted = isSelfCounted
    this.linksNeeded = write.init.wanted.copiesMin + (code?.data ?? 1) - (isSelfCounted ? 2 : 1)
    this.#onBytes = onBytes
    this.#unsynced = new Map(links.map((link) => [link, nothingYet()]))
    for (const link of links) if (link.isBehind) this.#lacking.add(link)
  }

  /** The number of nodes that must fail before the blocks that have arrived so far can't be read. */
  get copies(): number {
    return this.#copiesOn(this.#live().filter((link) => !this.#waiting.has(link)))
  }

  /** False once too many holders have failed. */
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

  /** The peer ids of the other nodes that have all blocks so far, or are receiving them. */
  get holders(): string[] {
    return this.#live().map(({ peerId }) => peerId)
  }

  /** Whether sending it again costs little. */
  get isSmall(): boolean {
    return this.#addedBytes <= SYNCED_BYTES_MAX
  }

  /** Whether the extent would have fewer copies than `copiesMin` without this holder. */
  needs(link: HolderLink): boolean {
    const left = this.#live().filter(({ isBehind }) => !isBehind)
    return left.includes(link) && left.length <= this.linksNeeded
  }

  /** The reason why there are fewer copies than wanted. */
  get problem(): string {
    const link = this.#failed
    if (link?.failure === undefined) return 'no other node can take files'
    // Not every caller may know the vault.
    const why = link.failure.reason === 'OVERFLOW_AWAY' ? 'its disk is full' : link.failure.message
    return `${this.#write.components.holderChoice.nameOf(link.peerId)}: ${why}`
  }

  get #failed(): HolderLink | undefined {
    return this.#links.find((link) => link.failure !== undefined)
  }

  get isWaiting(): boolean {
    return this.#waiting.size > 0
  }

  /** The holders that are not done yet. */
  waiting(): Iterable<HolderLink> {
    return this.#waiting.keys()
  }

  /**
   * Sends blocks to all holders of whole copies. Resolves as soon as the caller may go on and reuse the bytes.
   *
   * @param blocks `having`: the peer ids of other nodes that have a block already
   * @throws the error of this node's disk; UNAVAILABLE or RESOURCE_EXHAUSTED if no holder is left
   */
  async add(blocks: readonly (NewChunk & { having?: readonly string[] })[]): Promise<void> {
    const { components, init } = this.#write
    const { isBatch: isLast = false, wanted, signal } = init
    const options = { lease: this.#lease.here, isLast, isBackground: wanted.isRewrite, signal }
    const storing = this.isOwn ? components.store.put(blocks, options) : []
    const sending = this.#send(blocks, (own) =>
      this.#links.map(({ peerId }) => own.filter((_, i) => !blocks[i]!.having?.includes(peerId))),
    )
    await Promise.allSettled([storing, sending])
    for (const [i, { stored }] of (await storing).entries()) {
      if (stored) this.newBytes += blocks[i]!.bytes.length
    }
    await sending
  }

  /** Like {@link add}, for copies of which one is on this node. Loads only the blocks that a holder lacks. */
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
          // A rewrite reads them all, because it releases the other copies.
          if (init.wanted.isRewrite || !here[i] || isLacking(having)) yield { ...block, having }
        }
      }
    }
    for await (const run of loadedRuns(needed())) await this.add(run)
  }

  /** Like {@link add}, for the holders of slices. */
  addSlices(blocks: SliceBlocks): Promise<void> {
    return this.#send([...new Set(blocks.flat())], () => blocks)
  }

  /** @param divide returns the blocks for each holder. It gets all blocks, in memory that the caller doesn't reuse */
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
    const release = await this.#write.room(this, bytes)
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
        // A holder that was left behind may still get the rest of a message.
        if (areStored.includes(false)) return
        for (const [i, block] of own.entries()) if (block !== blocks[i]) freeMemory(block.bytes)
      })
      .finally(() => this.#sending.delete(sending))
    this.#sending.add(sending)
    this.#backlog.add(enough(answers, this.linksNeeded))
    // A write that was cancelled doesn't wait for holders that no longer answer.
    await raceSignal(this.#backlog.acquire(), signal).catch(() => {})
  }

  #checkReadable(): void {
    if (this.isReadable) return
    const cause = this.#failed?.failure
    const isFull = cause?.code === 'RESOURCE_EXHAUSTED'
    if (cause?.reason === 'OVERFLOW_AWAY') throw cause
    const message = `too few nodes could store a part of the file (${this.problem})`
    throw new DpsError(isFull ? 'RESOURCE_EXHAUSTED' : 'UNAVAILABLE', message, {
      cause,
      reason: cause?.reason === 'DISK_FULL' ? 'DISK_FULL' : undefined,
      hint: isFull
        ? 'see what takes the space on that node: dps-node status'
        : 'see: dps-node node ls',
    })
  }

  async #waitFor(link: HolderLink, answer: Promise<boolean>): Promise<boolean> {
    this.#waiting.set(link, (this.#waiting.get(link) ?? 0) + 1)
    if (this.isOwn) this.#write.watch(this)
    const isStored = await answer
    if (!isStored) this.#lacking.add(link)
    const left = this.#waiting.get(link)! - 1
    if (left > 0) this.#waiting.set(link, left)
    else this.#waiting.delete(link)
    return isStored
  }

  /** Waits until all holders that were not left behind have all blocks on their disks. */
  async sync(): Promise<void> {
    this.#write.init.leases.noteFull(this)
    const syncs = [...this.#unsynced]
      .filter(([link]) => !this.#lacking.has(link))
      .map(([link, unsynced]) => this.#waitFor(link, link.sync(unsynced)))
    await this.#write.ending(this, Promise.all([...this.#sending, ...syncs]))
  }

  /**
   * Like {@link sync}. Returns all holders, beginning with this node if it has a whole copy. If that doesn't count, it
   * is only a holder while no other node has the extent.
   *
   * @param cids the contents in the extent. Spare nodes get whole copies of them if too many holders have failed
   * @throws UNAVAILABLE or RESOURCE_EXHAUSTED if the extent can't be read from the holders that are left
   */
  async end(cids: readonly CID[]): Promise<PlacedHolder[]> {
    await this.sync()
    this.#checkReadable()
    if (this.code === undefined) await this.#replaceFailed(cids)
    const others = this.#links.map((link): PlacedHolder => {
      return { peerId: link.peerId, state: this.#lacking.has(link) ? 'pending' : 'confirmed' }
    })
    const isNeeded = this.#isSelfCounted || this.#live().length === 0
    const { peerId, holderChoice } = this.#write.components
    const holders: PlacedHolder[] = isNeeded ? [{ peerId, state: 'confirmed' }, ...others] : others
    // The leader adds the slices of part-time nodes later.
    for (const extra of this.code === undefined ? holderChoice.partTimeNodes() : []) {
      if (holders.every((each) => each.peerId !== extra))
        holders.push({ peerId: extra, state: 'pending' })
    }
    this.#write.init.leases.noteEnded(this.#lease, holders, cids.length)
    return holders
  }

  async #replaceFailed(cids: readonly CID[]): Promise<void> {
    const tried: string[] = []
    while (this.#live().length < Math.min(this.linksNeeded, this.#links.length)) {
      const spare = await this.#write.sendToSpare(cids, this.holders, tried, this.#lease)
      if (spare === undefined) return
      const { link, isComplete } = spare
      tried.push(link.peerId)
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

/** Resolves when this number of answers are true, or when there are no further answers. */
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
