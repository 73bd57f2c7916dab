/**
 * Joins the disks of a node into one chunk store. Each chunk is stored on one disk and found
 * through that disk's own index. There is no global index, so lookups query every disk, and a disk
 * can be added or removed at any time.
 *
 * New chunks go to the same disk for a run of 64 MiB, so that a file usually ends up on one disk.
 * The disk for each run is chosen at random, weighted by free space. A put that fails on a full or
 * failing disk is retried on the others. If two callers put the same new chunk concurrently, it can
 * occasionally be stored on two disks.
 *
 * On a node with several disks, chunks are also kept in memory until a barrier has made them
 * durable, so that they can be written to another disk if the first one fails. A barrier therefore
 * keeps its guarantee across the failure of a disk.
 *
 * Reads treat an unavailable disk as if it didn't have the chunk, so that the node fetches it from
 * other nodes. Callers that need a complete result are told about skipped disks through
 * `onSkippedDisk`.
 *
 * A machine with protected disks also has a pin store on each of them. Those share their physical
 * disks with other members, so only {@link JoinedChunkStore.pins} writes there, and
 * {@link JoinedChunkStore.copies} doesn't count them. See docs/internals/healing.md#pins.
 *
 * With a single disk, most calls are passed straight through.
 */
import {
  type AbortOptions,
  batches,
  copyOf,
  DiskFullError,
  DpsError,
  plural,
  type Random,
  toDpsError,
  withDeadline,
} from '../../base/index.js'
import { compareDigests, type Digest, digestKey } from '../../content/index.js'
import type { SharedSequence } from '../chunks/chunk-log.js'
import type {
  BarrierOptions,
  ChunkCollectOptions,
  ChunkInfo,
  ChunkPutOptions,
  ChunkStore,
  CorruptChunk,
  NewChunk,
  PartOfChunk,
  ReclaimOptions,
  RecountOptions,
  SkipOptions,
  StoredChunk,
  StoreStats,
} from '../chunks/chunk-store.js'
import type { StallWatch } from '../data-dir/stall-watch.js'

export interface JoinedDisk {
  /** The id in the disk's marker file. */
  id?: string
  store: ChunkStore & { problem(): DpsError | undefined; readonly ownSequence?: number }
  /** Whether new chunks may be stored on this disk. It is false while the disk is being retired. */
  takesNew: boolean
  /**
   * Set if a put of new chunks finishes on this disk after it has stopped accepting them. Lookups
   * can find those chunks even if the put failed.
   */
  hasLatePut?: boolean
  /** Set for a pin store. It watches the store's disk, so that calls can give up if that hangs. */
  ofPins?: Pick<StallWatch, 'hangAfterMs' | 'probe' | 'problem'> | undefined
}

/** A group of disks: the node's own, or the pin stores on its machine's protected disks. */
export type DiskGroup = 'own' | 'pins'

/** The part of a chunk store that is needed to store and read files. */
export type ChunkStoreView = Pick<
  ChunkStore,
  'put' | 'barrier' | 'has' | 'info' | 'get' | 'stats' | 'corruptChunks' | 'quarantine'
>

/** Queues puts while disk space is being freed. */
export interface FreeSpaceQueue {
  /** True while any put is waiting for free space. */
  readonly isWaiting: boolean
  /**
   * Calls `put`, and retries it after a `DiskFullError` for as long as space may still be freed.
   * A rewrite may use the reserve only after a garbage collection has failed to make it fit.
   */
  admit<T>(
    put: (mayUseReserve?: boolean) => Promise<T>,
    chunks: readonly NewChunk[],
    options: ChunkPutOptions,
  ): Promise<T>
}

interface UnsyncedChunk extends NewChunk {
  /** Number of puts that rely on this in-memory copy. */
  puts: number
  /** The disks that may take the chunk if its disk fails. */
  groups: readonly DiskGroup[]
}

interface Member extends JoinedDisk {
  /** In-memory copies of the chunks that no barrier has made durable yet, keyed by `digestKey`. */
  readonly unsynced: Map<string, UnsyncedChunk>
  unsyncedBytes: number
}

const OWN: readonly DiskGroup[] = ['own']
const RUN_BYTES = 64 * 1024 * 1024
/**
 * Amount of unsynced chunk data, in bytes, to keep in memory per disk. Beyond it, the next put
 * forces a barrier.
 */
const UNSYNCED_BYTES_MAX = 64 * 1024 * 1024
/** The same limit for cached chunks in a pin store, for which no barrier may ever follow. */
const UNSYNCED_CACHE_BYTES_MAX = 8 * 1024 * 1024
const COPY_BYTES = 8 * 1024 * 1024
/** Number of garbage candidates that are passed to each disk in one batch. */
const COLLECT_BATCH = 65_536
const LOOKUP_BATCH = 1024

/**
 * A chunk store that spreads chunks across the disks of a node and keeps working when one of them
 * fails.
 */
export class JoinedChunkStore implements ChunkStore {
  readonly #sequence: SharedSequence
  readonly #random: Random
  readonly #runBytes: number
  #members: Member[] = []
  /**
   * True if the node has several disks of its own. Chunks are then kept in memory until they are
   * durable, even while only one disk is working.
   */
  hasSeveral = false
  /**
   * The queue in which puts wait for free space. If it is not set, a put to a full disk fails
   * immediately.
   */
  room: FreeSpaceQueue | undefined
  /** Returns the disks that take new pins, in order of preference, after opening them. */
  groupsForPins: () => Promise<readonly DiskGroup[]> = async () => OWN
  readonly #runs = new Map<DiskGroup, { member: Member; leftBytes: number }>()
  /**
   * Chunks that were not durable yet when their disk was removed. The next barrier stores them
   * again.
   */
  readonly #orphans = new Map<string, UnsyncedChunk>()

  /**
   * The store for this node's copies of the cluster's files. It can read every chunk, but doesn't
   * count those in pin stores as stored, because another member's copy may be on the same disk.
   */
  readonly copies: ChunkStoreView = {
    put: (chunks, options) => this.put(chunks, options),
    barrier: (options) => this.barrier(options),
    has: (digests, options) => this.#has(digests, options, this.#own),
    info: (digests, options) => this.info(digests, options),
    get: (digest, options) => this.get(digest, options),
    stats: (options) => this.#stats(this.#own, OWN, options),
    corruptChunks: (options) => this.corruptChunks(options),
    quarantine: (digest, reason, options) => this.quarantine(digest, reason, options),
  }

  /**
   * The store for content that doesn't count towards the cluster's redundancy, such as pins. Its
   * `stats` report the space that is available for such content.
   */
  readonly pins: ChunkStoreView = {
    put: (chunks, options) => this.#putForPins(chunks, options),
    barrier: (options) => this.#barrier(undefined, options),
    has: (digests, options) => this.has(digests, options),
    info: (digests, options) => this.info(digests, options),
    get: (digest, options) => this.get(digest, options),
    stats: async (options) => {
      const groups = await this.groupsForPins()
      return this.#stats(this.#members, groups, options)
    },
    corruptChunks: (options) => this.corruptChunks(options),
    quarantine: (digest, reason, options) => this.quarantine(digest, reason, options),
  }

  /**
   * Creates a store that has no disks yet.
   *
   * @param runBytes the number of bytes to write to one disk before choosing a disk again. The
   *   default is the usual size of an extent
   */
  constructor(sequence: SharedSequence, random: Random, runBytes = RUN_BYTES) {
    this.#sequence = sequence
    this.#random = random
    this.#runBytes = runBytes
  }

  /** The sequence number that the next record will get, on whichever disk it is stored. */
  get nextSequence(): number {
    return this.#sequence.next
  }

  /** See {@link ChunkStore.diskSequences}. */
  get diskSequences(): Record<string, number> {
    return Object.fromEntries(this.#members.map(({ id, store }) => [id, store.ownSequence ?? 0]))
  }

  /**
   * Adds a disk to the store.
   *
   * @returns a function that removes the disk. The caller must close the disk's store afterwards
   */
  add(disk: JoinedDisk): () => void {
    const member: Member = Object.assign(disk, { unsynced: new Map(), unsyncedBytes: 0 })
    this.#members = [...this.#members, member]
    return () => {
      this.#members = this.#members.filter((each) => each !== member)
      for (const [key, chunk] of member.unsynced) this.#orphans.set(key, chunk)
      this.#endRun(member)
    }
  }

  #endRun(member: Member): void {
    if (this.#runs.get(groupOf(member))?.member === member) this.#runs.delete(groupOf(member))
  }

  /** The chunks on such a disk are not kept in memory, because no other disk could take them. */
  get #hasOneOwnDisk(): boolean {
    return this.#own.length === 1 && !this.hasSeveral
  }

  get #own(): Member[] {
    return this.#members.filter(({ ofPins }) => ofPins === undefined)
  }

  /**
   * The store of the only disk, or undefined if there are several. Calls can be passed straight
   * through to it.
   */
  get #only(): ChunkStore | undefined {
    const [first, second] = this.#members
    if (first === undefined) throw noDisk()
    return second === undefined ? first.store : undefined
  }

  /** Whether at least one disk is healthy and accepts new chunks. That disk may still be full. */
  get acceptsNewChunks(): boolean {
    return this.#members.some(canTake)
  }

  /**
   * Stores chunks on the node's disks. If they are full, it waits for free space, unless the chunks
   * are only being cached. See {@link ChunkStore.put}.
   */
  put(chunks: readonly NewChunk[], options: ChunkPutOptions = {}): Promise<{ stored: boolean }[]> {
    if (this.room === undefined || options.isCache) return this.#put(chunks, options)
    const ordinary = options.reserveShare ? { ...options, reserveShare: 0 } : options
    const put = (mayUseReserve = false) => this.#put(chunks, mayUseReserve ? options : ordinary)
    return this.room.admit(put, chunks, options)
  }

  async #putForPins(
    chunks: readonly NewChunk[],
    options: ChunkPutOptions = {},
  ): Promise<{ stored: boolean }[]> {
    // Protect the chunks before the first lookup, as the interface requires.
    options.lease?.protect(chunks.map(({ digest }) => digest))
    const groups = await this.groupsForPins()
    if (!groups.includes('pins')) return this.put(chunks, options)
    const put = () => this.#put(chunks, options, groups)
    if (this.room === undefined || options.isCache) return put()
    // Only a garbage collection can make space for pins, so they must not keep the queue waiting.
    return this.room.admit(put, chunks, { ...options, isBackground: true })
  }

  async #put(
    chunks: readonly NewChunk[],
    options: ChunkPutOptions = {},
    groups = OWN,
  ): Promise<{ stored: boolean }[]> {
    const isForPins = groups.includes('pins')
    const own = this.#own
    if (own.length === 0) throw noDisk()
    if (!isForPins && this.#hasOneOwnDisk) return own[0]!.store.put(chunks, options)
    options.signal?.throwIfAborted()
    const digests = chunks.map(({ digest }) => digest)
    // Protect the chunks before the first lookup, as the interface requires.
    options.lease?.protect(digests)
    const places = await this.#placesOf(digests, isForPins ? this.#members : own)
    const results: { stored: boolean }[] = []
    // Manifests stay with the metadata, so that a pin can be checked and released without its disk.
    const isSetApart = (i: number) => isForPins && chunks[i]!.kind === 'manifest'
    const byPlace = groupBy(places.keys(), (i) => places[i] ?? (isSetApart(i) ? OWN : groups))
    for (const [place, at] of byPlace) {
      const some = at.map((i) => chunks[i]!)
      const stored = await ('store' in place
        ? this.#putOn(place, some, options, groups)
        : this.#putOn(undefined, some, options, place))
      for (const [j, i] of at.entries()) results[i] = stored[j]!
    }
    return results
  }

  /**
   * Stores chunks on the given disk, or on a chosen one. Falls back to the other disks if that disk
   * fails or is full.
   */
  async #putOn(
    place: Member | undefined,
    chunks: readonly NewChunk[],
    options: ChunkPutOptions,
    groups: readonly DiskGroup[],
  ): Promise<{ stored: boolean }[]> {
    const bytes = chunks.reduce((sum, chunk) => sum + chunk.bytes.length, 0)
    const tried = new Set<Member>()
    let failure: unknown
    const next = async () => {
      for (const group of groups) {
        const target = await this.#target(bytes, tried, group)
        if (target !== undefined) return target
      }
      return undefined
    }
    for (let member = place ?? (await next()); member !== undefined; ) {
      tried.add(member)
      let unsynced: UnsyncedChunk[] = []
      try {
        const isCache = options.isCache && member.ofPins
        const bytesMax = isCache ? UNSYNCED_CACHE_BYTES_MAX : UNSYNCED_BYTES_MAX
        if (member.unsyncedBytes > bytesMax) await this.#sync(member)
        unsynced = this.#remember(member, chunks, groups)
        const results = await member.store.put(chunks, options)
        if (!this.#members.includes(member))
          throw new DpsError('UNAVAILABLE', 'the disk was removed during the write')
        // A disk that is being retired may already have listed its chunks, so store these on
        // another disk too.
        if (member.takesNew) return results
      } catch (error) {
        for (const chunk of unsynced) if (--chunk.puts === 0) this.#forget(member, chunk)
        if (!isOfDisk(error)) throw error
        failure ??= error
        this.#endRun(member)
      } finally {
        if (!member.takesNew && member !== place) member.hasLatePut = true
      }
      member = await next()
    }
    if (failure !== undefined) throw failure
    if (groups.includes('own')) throw new DiskFullError('no disk on this node can accept new data')
    throw new DpsError('UNAVAILABLE', 'none of the protected disks can store pins', {
      hint: 'check the disks with: dps-node status',
    })
  }

  /**
   * Chooses a disk for new chunks, excluding the disks in `tried`. It stays with the current disk
   * until `runBytes` have been written to it, and otherwise picks one at random, weighted by free
   * space.
   */
  async #target(
    bytes: number,
    tried: ReadonlySet<Member>,
    group: DiskGroup,
  ): Promise<Member | undefined> {
    const run = this.#runs.get(group)
    if (run !== undefined && run.leftBytes > 0 && canTake(run.member) && !tried.has(run.member)) {
      run.leftBytes -= bytes
      return run.member
    }
    const members = this.#members.filter(
      (each) => groupOf(each) === group && canTake(each) && !tried.has(each),
    )
    const free = await Promise.all(members.map(leftBytesOf))
    let at = this.#random.next() * free.reduce((sum, each) => sum + each, 0)
    const chosen = members.find((_, i) => {
      at -= free[i]!
      return at < 0
    })
    const member = chosen ?? members[0]
    if (member !== undefined) this.#runs.set(group, { member, leftBytes: this.#runBytes - bytes })
    return member
  }

  #remember(
    member: Member,
    chunks: readonly NewChunk[],
    groups: readonly DiskGroup[],
  ): UnsyncedChunk[] {
    return chunks.map((chunk) => {
      const key = digestKey(chunk.digest)
      let unsynced = member.unsynced.get(key)
      if (unsynced === undefined) {
        // Copy the bytes, because the caller may reuse its buffers.
        const bytes = copyOf(chunk.bytes)
        unsynced = { ...chunk, digest: chunk.digest.slice(), bytes, puts: 0, groups }
        member.unsynced.set(key, unsynced)
        member.unsyncedBytes += bytes.length
      }
      // A copy of the cluster's data must never fall back to a pin store.
      if (!groups.includes('pins')) unsynced.groups = groups
      unsynced.puts++
      return unsynced
    })
  }

  #forget(member: Member, chunk: UnsyncedChunk): void {
    const key = digestKey(chunk.digest)
    if (member.unsynced.get(key) !== chunk) return
    member.unsynced.delete(key)
    member.unsyncedBytes -= chunk.bytes.length
  }

  /**
   * Waits until all earlier calls of {@link put} are durable. Unsynced chunks of a failed or removed
   * disk are rewritten to another disk. It leaves out the pin stores, so that they can't fail the
   * drive's writes.
   */
  barrier(options: BarrierOptions = {}): Promise<void> {
    return this.#barrier(this.#own, options)
  }

  /** @param own limits the barrier to the node's own disks, which are given */
  async #barrier(own: Member[] | undefined, options: BarrierOptions = {}): Promise<void> {
    if (this.#own.length === 0) throw noDisk()
    options.signal?.throwIfAborted()
    const members = own ?? this.#members
    const orphans = [...this.#orphans].filter(([, { groups }]) => !own || !groups.includes('pins'))
    for (const [groups, some] of groupBy(orphans, ([, chunk]) => chunk.groups))
      await this.#put(
        some.map(([, chunk]) => chunk),
        {},
        groups,
      )
    // Include disks that were removed in the meantime.
    const all = new Set([...members, ...(own ? this.#own : this.#members)])
    await Promise.all([...all].map((member) => this.#sync(member, options)))
    for (const [key, chunk] of orphans) {
      if (this.#orphans.get(key) === chunk) this.#orphans.delete(key)
    }
  }

  /**
   * Makes a disk's unsynced chunks durable. If the disk has failed, they are written to another
   * disk instead.
   */
  async #sync(member: Member, options: AbortOptions = {}): Promise<void> {
    const waiting = [...member.unsynced.values()]
    if (member.ofPins && waiting.length === 0) return
    try {
      await ask(member, (store) => store.barrier(options))
    } catch (error) {
      if (!isOfDisk(error) || (!member.ofPins && this.#hasOneOwnDisk)) throw error
      if (waiting.length === 0 && this.#own.length > 1) return
      const [other] = this.#members.filter(
        (each) => each !== member && groupOf(each) === groupOf(member) && canTake(each),
      )
      if (other === undefined) throw error
      await other.store.put(waiting, options)
      await other.store.barrier(options)
    }
    for (const chunk of waiting) this.#forget(member, chunk)
  }

  /**
   * Checks whether each chunk is stored on any disk. If there are several disks, those that fail
   * are skipped.
   */
  has(digests: readonly Digest[], options: ChunkPutOptions = {}): Promise<boolean[]> {
    return this.#has(digests, options, this.#members)
  }

  async #has(
    digests: readonly Digest[],
    options: ChunkPutOptions = {},
    members: Member[],
  ): Promise<boolean[]> {
    if (members.length === 0) throw noDisk()
    if (members.length === 1) return members[0]!.store.has(digests, options)
    const { lease, signal } = options
    signal?.throwIfAborted()
    lease?.protect(digests)
    const places = await this.#placesOf(digests, members)
    lease?.markNew(digests.filter((_, i) => places[i] === undefined))
    return places.map((place) => place !== undefined)
  }

  /** Returns the store of the first disk that has each chunk. */
  async disksOf(digests: readonly Digest[]): Promise<(ChunkStore | undefined)[]> {
    return (await this.#placesOf(digests)).map((member) => member?.store)
  }

  async #placesOf(
    digests: readonly Digest[],
    members = this.#members,
  ): Promise<(Member | undefined)[]> {
    const found = await Promise.all(
      members.map((each) => ask(each, (store) => store.has(digests)).catch((): boolean[] => [])),
    )
    return digests.map((_, i) => members[found.findIndex((here) => here[i])])
  }

  /**
   * Returns the metadata of each chunk from the first disk that has it. Failing disks are skipped
   * and reported to `onSkippedDisk`.
   */
  async info(
    digests: readonly Digest[],
    options: SkipOptions = {},
  ): Promise<(ChunkInfo | undefined)[]> {
    const only = this.#only
    if (only !== undefined) return only.info(digests, options)
    options.signal?.throwIfAborted()
    const found = await Promise.all(
      this.#members.map((member) =>
        ask(member, (store) => store.info(digests)).catch((): (ChunkInfo | undefined)[] => {
          options.onSkippedDisk?.()
          return []
        }),
      ),
    )
    return digests.map((_, i) => found.find((infos) => infos[i] !== undefined)?.[i])
  }

  /**
   * Reads a chunk from the first disk that has an intact copy. Returns undefined if no working disk
   * has the chunk.
   *
   * @throws DATA_LOSS if only corrupt copies were found
   */
  async get(digest: Digest, options: AbortOptions = {}): Promise<StoredChunk | undefined> {
    const only = this.#only
    if (only !== undefined) return only.get(digest, options)
    let corruption: DpsError | undefined
    for (const member of this.#members) {
      try {
        const chunk = await ask(member, (store) => store.get(digest, options))
        if (chunk !== undefined) return chunk
      } catch (error) {
        options.signal?.throwIfAborted()
        const failure = toDpsError(error)
        // Treat a failing disk as if it didn't have the chunk, so that the chunk is fetched from
        // other nodes.
        if (failure.code === 'DATA_LOSS') corruption = failure
        else if (!isOfDisk(failure)) throw error
      }
    }
    if (corruption !== undefined) throw corruption
    return undefined
  }

  /**
   * Reads a byte range of a chunk from the first disk that can provide it, or returns undefined if
   * none can.
   */
  async getPart(digest: Digest, range: PartOfChunk): Promise<Uint8Array | undefined> {
    const only = this.#only
    if (only !== undefined) return only.getPart(digest, range)
    for (const member of this.#members) {
      const part = await ask(member, (store) => store.getPart(digest, range)).catch(() => undefined)
      if (part !== undefined) return part
    }
    return undefined
  }

  /** Lists the chunks of all working disks, merged in digest order and without duplicates. */
  async *list(options: AbortOptions & { after?: Digest } = {}): AsyncGenerator<ChunkInfo> {
    const only = this.#only
    if (only !== undefined) return yield* only.list(options)
    const lists = this.#members.map((member) =>
      askEach(member, member.store.list(options))[Symbol.asyncIterator](),
    )
    try {
      const heads = await Promise.all(lists.map((list) => list.next().catch(unlessOfDisk)))
      for (;;) {
        let first: ChunkInfo | undefined
        for (const { done, value } of heads) {
          if (
            done !== true &&
            (first === undefined || compareDigests(value.digest, first.digest) < 0)
          )
            first = value
        }
        if (first === undefined) return
        const { digest } = first
        yield first
        for (const [i, { done, value }] of heads.entries()) {
          // A chunk may be on two disks, for example while one of them is being retired.
          if (done !== true && compareDigests(value.digest, digest) === 0) {
            heads[i] = await lists[i]!.next().catch(unlessOfDisk)
          }
        }
      }
    } finally {
      for (const list of lists) await list.return?.()
    }
  }

  /**
   * Lists the chunks in a sequence range, disk by disk. Failing disks are skipped and reported to
   * `onSkippedDisk`.
   */
  async *listStored(
    options: SkipOptions & { from: number; to: number },
  ): AsyncGenerator<ChunkInfo> {
    const only = this.#only
    if (only !== undefined) return yield* only.listStored(options)
    for (const member of this.#members) {
      try {
        yield* askEach(member, member.store.listStored(options))
      } catch (error) {
        if (!isOfDisk(error)) throw error
        options.onSkippedDisk?.()
      }
    }
  }

  /** Lists the quarantined chunks that have not been stored again on any disk. */
  async *corruptChunks(options: AbortOptions = {}): AsyncGenerator<CorruptChunk> {
    const only = this.#only
    for (const member of this.#members) {
      if (only === undefined && member.store.problem() !== undefined) continue
      try {
        for await (const corruption of askEach(member, member.store.corruptChunks(options))) {
          const isWhole = only === undefined && (await this.#isReplaced(corruption.digest, member))
          if (!isWhole) yield corruption
        }
      } catch (error) {
        if (!member.ofPins || !isOfDisk(error)) throw error
      }
    }
  }

  /**
   * Checks whether another disk replaces a chunk that `member` has quarantined. A pin store can't
   * replace one of the node's own disks, and no reader would notice the loss, so its chunk is copied.
   */
  async #isReplaced(digest: Digest, member: Member): Promise<boolean> {
    const [place] = await this.#placesOf([digest], member.ofPins ? this.#members : this.#own)
    if (place !== undefined || member.ofPins) return place !== undefined
    const [twin] = await this.#placesOf([digest], this.#pinStores)
    try {
      const chunk = twin && (await ask(twin, (store) => store.get(digest)))
      if (chunk === undefined) return false
      await this.#put([{ digest, ...chunk }])
      await this.barrier()
      return true
    } catch (error) {
      if (!isOfDisk(error)) unlessCorrupt(error)
      return false
    }
  }

  /** Quarantines a chunk on every working disk that has it. */
  async quarantine(digest: Digest, reason: string, options: AbortOptions = {}): Promise<void> {
    await this.#onEach((_, member) =>
      ask(member, (store) => store.quarantine(digest, reason, options)),
    )
  }

  /**
   * Runs `work` on each disk in turn and returns the results. Disks that fail are skipped, unless
   * there is only one. So are pin stores that hang, although their `work` may continue later.
   */
  async #onEach<T>(
    work: (store: ChunkStore, member: Member) => Promise<T>,
    { onSkippedDisk }: SkipOptions = {},
    members = this.#members,
  ): Promise<T[]> {
    const results: T[] = []
    for (const member of members) {
      try {
        results.push(await untilHung(member, () => work(member.store, member)))
      } catch (error) {
        if ((this.#own.length === 1 && !member.ofPins) || !isOfDisk(error)) throw error
        onSkippedDisk?.()
      }
    }
    return results
  }

  /**
   * Deletes the candidates that are garbage from every working disk, and returns the total count
   * and size of the deleted chunks.
   */
  async collect(
    candidates: AsyncIterable<Digest>,
    options: ChunkCollectOptions,
  ): Promise<{ chunks: number; bytes: number }> {
    const only = this.#only
    if (only !== undefined) return only.collect(candidates, options)
    const freed = { chunks: 0, bytes: 0 }
    const free = async (digests: readonly Digest[]) => {
      for (const { chunks, bytes } of await this.#free(digests, options)) {
        freed.chunks += chunks
        freed.bytes += bytes
      }
    }
    let batch: Digest[] = []
    for await (const digest of candidates) {
      if (batch.push(digest) < COLLECT_BATCH) continue
      await free(batch)
      batch = []
    }
    await free(batch)
    return freed
  }

  /**
   * Deletes a batch of garbage chunks from each disk. A chunk that remains on a retiring disk is
   * also kept on the other disks: lookups can still find it, so it may become needed again, and the
   * retirement may already have verified its copy.
   */
  #free(digests: readonly Digest[], options: ChunkCollectOptions) {
    const retiring = this.#members.find(isRetiring)
    let isOver = false
    const isGarbage = (chunk: ChunkInfo) => {
      // A pin store that was skipped may wake up after the collection, when its proofs are stale.
      if (isOver) return false
      const hasBegunSince = this.#members.some((each) => isRetiring(each) && each !== retiring)
      if (hasBegunSince) options.onSkippedDisk?.()
      return !hasBegunSince && options.isGarbage(chunk)
    }
    const free = async (store: ChunkStore) => {
      const stays =
        retiring && store !== retiring.store
          ? await ask(retiring, (it) => it.has(digests))
          : undefined
      return store.collect(each(digests.filter((_, i) => !stays?.[i])), { ...options, isGarbage })
    }
    const others = this.#members.filter((each) => each !== retiring)
    const members = retiring === undefined ? others : [retiring, ...others]
    return this.#onEach(free, options, members).finally(() => {
      isOver = true
    })
  }

  /**
   * Reclaims space on every working disk, and returns the total number of bytes reclaimed.
   *
   * @throws DATA_LOSS if a disk is corrupt, after the other disks have been processed
   */
  async reclaim(options: ReclaimOptions = {}): Promise<{ reclaimedBytes: number }> {
    let corruption: unknown
    // Corruption on one disk must not prevent the others from being reclaimed.
    const all = await this.#onEach((store) =>
      store.reclaim(options).catch((error) => {
        unlessCorrupt(error)
        corruption ??= error
        return { reclaimedBytes: 0 }
      }),
    )
    if (corruption !== undefined) throw corruption
    return { reclaimedBytes: all.reduce((sum, each) => sum + each.reclaimedBytes, 0) }
  }

  /**
   * Corrects the index counters of every working disk, and returns whether any of them were wrong.
   */
  async recount(options: RecountOptions): Promise<boolean> {
    return (await this.#onEach((store) => store.recount(options))).includes(true)
  }

  /** Returns the disks on which a chunk of `disk` is safe without it. */
  #targetsOf(disk: JoinedDisk): Member[] {
    const members = disk.ofPins ? this.#members : this.#own
    return members.filter((each) => each.store !== disk.store && canTake(each))
  }

  /**
   * Moves those of the given chunks that are on the node's own disks to the pin stores. Each is
   * deleted only after its new copy is durable and has been read back. The caller must protect the
   * chunks from garbage collection, and must know that they are not copies of the cluster's files.
   *
   * @returns the number of bytes moved. Corrupt chunks stay where they are
   * @throws RESOURCE_EXHAUSTED if the pin stores are full
   */
  async moveToPinStores(digests: readonly Digest[], options: AbortOptions): Promise<number> {
    const places = await this.#placesOf(digests, this.#own)
    const read: { digest: Digest; from: Member }[] = []
    for (const [i, from] of places.entries()) {
      const digest = digests[i]!
      const chunk = await from?.store.get(digest, options).catch(unlessCorrupt)
      if (from === undefined || chunk?.kind !== 'chunk') continue
      await this.groupsForPins()
      const [place] = await this.#placesOf([digest], this.#pinStores)
      await this.#putOn(place, [{ digest, ...chunk }], options, ['pins'])
      read.push({ digest, from })
    }
    if (read.length === 0) return 0
    await this.pins.barrier(options)
    let bytes = 0
    for (const [from, some] of groupBy(read, ({ from }) => from)) {
      const safe: Digest[] = []
      for (const { digest } of some) {
        const [place] = await this.#placesOf([digest], this.#pinStores.filter(canTake))
        if (await place?.store.get(digest, options).catch(unlessCorrupt)) safe.push(digest)
      }
      bytes += (await from.store.collect(each(safe), { ...options, isGarbage: () => true })).bytes
    }
    return bytes
  }

  get #pinStores(): Member[] {
    return this.#members.filter(({ ofPins }) => ofPins !== undefined)
  }

  /**
   * Estimates the number of bytes that {@link copyFrom} would copy from a disk. Scans the disk's
   * whole index.
   */
  async bytesOnlyOn(disk: JoinedDisk, options: AbortOptions): Promise<number> {
    let bytes = 0
    for await (const infos of batches(disk.store.list(options), LOOKUP_BATCH)) {
      const digests = infos.map(({ digest }) => digest)
      const places = await this.#placesOf(digests, this.#targetsOf(disk))
      for (const [i, { sizeBytes }] of infos.entries()) if (!places[i]) bytes += sizeBytes
    }
    return bytes
  }

  /**
   * Returns a chunk on the given disk that is not in the index of any other working disk, if there
   * is one. It reads only the indexes, and serves as an independent check of {@link copyFrom}.
   */
  async findOnlyOn(disk: JoinedDisk, { signal }: AbortOptions): Promise<ChunkInfo | undefined> {
    for await (const infos of batches(withQuarantined(disk.store), LOOKUP_BATCH)) {
      signal?.throwIfAborted()
      const places = await this.#placesOf(
        infos.map(({ digest }) => digest),
        this.#targetsOf(disk),
      )
      const absent = infos.filter((_, i) => places[i] === undefined)
      if (absent.length === 0) continue
      // Garbage collection may have freed these chunks on all disks since the listing started.
      const isListed = await disk.store.has(absent.map(({ digest }) => digest))
      const quarantined = new Set<string>()
      for await (const { digest } of disk.store.corruptChunks()) quarantined.add(digestKey(digest))
      const found = absent.find(
        ({ digest }, i) => isListed[i] || quarantined.has(digestKey(digest)),
      )
      if (found !== undefined) return found
    }
    return undefined
  }

  /**
   * Copies all chunks that can be read only from the given disk to the other disks, and yields the
   * number of bytes copied in each batch. Existing copies on failing or retiring disks don't count.
   *
   * @throws RESOURCE_EXHAUSTED if the other disks don't have enough free space
   * @throws FAILED_PRECONDITION, after copying everything else, if a chunk could not be read from
   *   any disk
   */
  async *copyFrom(disk: JoinedDisk, { signal }: AbortOptions = {}): AsyncGenerator<number> {
    const unreadable = new Set<string>()
    const copy = async (infos: readonly ChunkInfo[]): Promise<number> => {
      const chunks: NewChunk[] = []
      for (const { digest } of infos) {
        const read = ({ store }: JoinedDisk) => store.get(digest).catch(unlessCorrupt)
        // Check `has` too, because chunks in a corrupt volume may be readable but count as absent.
        const has = async (other: JoinedDisk) =>
          (await read(other)) && (await other.store.has([digest]))[0]
        if ((await Promise.all(this.#targetsOf(disk).map(has))).some(Boolean)) continue
        const chunk = await read(disk)
        if (chunk === undefined) unreadable.add(digestKey(digest))
        else chunks.push({ digest, ...chunk })
      }
      const groups = disk.ofPins ? await this.groupsForPins() : OWN
      if (chunks.length > 0) await this.#putOn(undefined, chunks, {}, groups)
      return chunks.reduce((sum, { bytes }) => sum + bytes.length, 0)
    }
    let batch: ChunkInfo[] = []
    let bytes = 0
    for await (const info of withQuarantined(disk.store)) {
      signal?.throwIfAborted()
      batch.push(info)
      bytes += info.sizeBytes
      if (bytes < COPY_BYTES) continue
      yield await copy(batch)
      batch = []
      bytes = 0
    }
    yield await copy(batch)
    // A copy may have been found to be corrupt since it was read.
    for (const { store } of this.#targetsOf(disk))
      for await (const info of store.corruptChunks()) yield await copy([info])
    await (disk.ofPins ? this.pins : this).barrier()
    // Count only the unreadable chunks that are still stored. The rest have been garbage collected
    // in the meantime.
    let left = 0
    for await (const { digest } of unreadable.size > 0 ? withQuarantined(disk.store) : []) {
      if (unreadable.delete(digestKey(digest))) left++
    }
    if (left === 0) return
    const what = `the disk was not erased: ${plural(left, 'chunk')} on it can't be read`
    throw new DpsError('FAILED_PRECONDITION', `${what}; all other chunks were copied`, {
      hint: 'to continue without them, unmount the disk and retire it again. To fetch them from other nodes or see which files are affected, run: dps-node verify --repair',
    })
  }

  /** Returns the totals of the chunks on all working disks, and the space on the node's own. */
  stats(options: AbortOptions = {}): Promise<StoreStats> {
    return this.#stats(this.#members, OWN, options)
  }

  /** Sums the chunks on `members`, and the space on those of them that are in `groups`. */
  async #stats(
    members: Member[],
    groups: readonly DiskGroup[],
    options: AbortOptions = {},
  ): Promise<StoreStats> {
    const sum: StoreStats = {
      chunks: 0,
      bytes: 0,
      usedBytes: 0,
      freeBytes: 0,
      leftBytes: 0,
      capacityBytes: 0,
    }
    const add = async (_: ChunkStore, member: Member) => {
      const stats = await ask(member, (store) => store.stats(options))
      if (!canTake(member)) stats.leftBytes = 0
      const keys = groups.includes(groupOf(member)) ? Object.keys(sum) : ['chunks', 'bytes']
      for (const key of keys as (keyof StoreStats)[]) sum[key] += stats[key]
    }
    await this.#onEach(add, {}, members)
    return sum
  }
}

/**
 * Lists all chunks of a store, including quarantined ones. The quarantine is read both before and
 * after the index, because a chunk may enter or leave it during the long listing.
 */
async function* withQuarantined(store: ChunkStore): AsyncGenerator<ChunkInfo> {
  const first = new Set<string>()
  for await (const info of store.corruptChunks()) {
    first.add(digestKey(info.digest))
    yield info
  }
  yield* store.list()
  for await (const info of store.corruptChunks()) if (!first.has(digestKey(info.digest))) yield info
}

function noDisk(): DpsError {
  return new DpsError('UNAVAILABLE', 'this node has no working disk', {
    hint: 'check the disks with: dps-node disk ls',
  })
}

function isRetiring({ takesNew }: JoinedDisk): boolean {
  return !takesNew
}

function canTake({ store, takesNew }: JoinedDisk): boolean {
  return takesNew && store.problem() === undefined
}

function groupBy<T, Key>(items: Iterable<T>, keyOf: (item: T) => Key): Map<Key, T[]> {
  const groups = new Map<Key, T[]>()
  for (const item of items) {
    const key = keyOf(item)
    if (!groups.get(key)?.push(item)) groups.set(key, [item])
  }
  return groups
}

function groupOf({ ofPins }: JoinedDisk): DiskGroup {
  return ofPins === undefined ? 'own' : 'pins'
}

/**
 * Calls a disk's store. A call to a pin store fails with UNAVAILABLE if it hangs, because the drive
 * must outlast any protected disk.
 */
function ask<T>(
  { store, ofPins }: JoinedDisk,
  call: (store: ChunkStore) => Promise<T>,
): Promise<T> {
  if (ofPins === undefined) return call(store)
  const hang = ofPins.problem()
  if (hang !== undefined) return Promise.reject(hang)
  return withDeadline(ofPins.hangAfterMs, 'a disk', () => call(store)).catch((cause) => {
    if (toDpsError(cause).code !== 'DEADLINE_EXCEEDED') throw cause
    throw store.problem() ?? new DpsError('UNAVAILABLE', 'a disk is not responding', { cause })
  })
}

/** Like {@link ask}, for each step of a listing. */
function askEach<T>(disk: JoinedDisk, items: AsyncIterable<T>): AsyncIterable<T> {
  if (disk.ofPins === undefined) return items
  const iterator = items[Symbol.asyncIterator]()
  // Closing the listing would wait for a step that hangs.
  const close = () => void iterator.return?.().catch(() => {})
  const steps: AsyncIterator<T> = {
    next: () =>
      ask(disk, () => iterator.next()).catch((error) => {
        close()
        throw error
      }),
    return: async () => {
      close()
      return { done: true, value: undefined }
    },
  }
  return { [Symbol.asyncIterator]: () => steps }
}

/** Like {@link ask}, but `work` may take any time as long as the disk responds. */
function untilHung<T>({ ofPins }: JoinedDisk, work: () => Promise<T>): Promise<T> {
  if (ofPins === undefined) return work()
  let timer: NodeJS.Timeout | undefined
  return new Promise<T>((resolve, reject) => {
    const hang = ofPins.problem()
    if (hang !== undefined) return reject(hang)
    timer = setInterval(() => {
      const hang = ofPins.problem()
      if (hang === undefined) void ofPins.probe()
      else reject(hang)
    }, ofPins.hangAfterMs / 6)
    work().then(resolve, reject)
  }).finally(() => clearInterval(timer))
}

function leftBytesOf(disk: JoinedDisk): Promise<number> {
  return ask(disk, (store) => store.stats()).then(
    ({ leftBytes }) => leftBytes,
    () => 0,
  )
}

/**
 * Checks whether an error is specific to one disk, so that the same call may succeed on another.
 */
function isOfDisk(error: unknown): boolean {
  const { code } = toDpsError(error)
  return code === 'RESOURCE_EXHAUSTED' || code === 'UNAVAILABLE'
}

function unlessCorrupt(error: unknown): undefined {
  if (toDpsError(error).code !== 'DATA_LOSS') throw error
}

/** Ends the listing of a disk that has failed, and rethrows any other error. */
function unlessOfDisk(error: unknown): IteratorReturnResult<undefined> {
  if (!isOfDisk(error)) throw error
  return { done: true, value: undefined }
}

async function* each<T>(items: readonly T[]): AsyncGenerator<T> {
  yield* items
}
