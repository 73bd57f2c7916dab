/**
 * Joins the disks of a node into one chunk store. Each chunk is on one disk, whose own index finds it.
 *
 * New chunks go to one disk for a while, and then to another, so that a file is usually on one disk. A disk
 * that fails or is full gets no new ones. If two callers put the same new chunk at the same time, it is rarely stored
 * on two disks. Until a barrier has made chunks durable, they are also kept in memory,
 * so that they can be written to another disk when the first one fails.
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
} from '../../base/index.js'
import { compareDigests, type Digest, digestKey } from '../../content/index.js'
import type { SharedSequence } from '../chunks/chunk-log.js'
import type {
  BarrierOptions,
  ChunkCollectOptions,
  ChunkInfo,
  ChunkPutOptions,
  ChunkStore,
  Damage,
  NewChunk,
  PartOfChunk,
  ReclaimOptions,
  RecountOptions,
  SkipOptions,
  StoredChunk,
  StoreStats,
} from '../chunks/chunk-store.js'

export interface JoinedDisk {
  store: ChunkStore & { problem(): DpsError | undefined }
  /** Whether new chunks may be stored there. */
  takesNew: boolean
  /** Set when a put of new chunks ends there although it takes none. Lookups find them, also if that put fails. */
  hasLatePut?: boolean
}

/** Lets puts wait while room is being made. */
export interface RoomQueue {
  /** True while puts wait. */
  readonly isWaiting: boolean
  /** Calls `put`, and again while it throws a `DiskFullError` and there is hope. */
  admit<T>(put: () => Promise<T>, chunks: readonly NewChunk[], options: ChunkPutOptions): Promise<T>
}

interface UnsyncedChunk extends NewChunk {
  /** The number of puts that rely on this copy. */
  puts: number
}

interface Member extends JoinedDisk {
  /** Chunks that no barrier has covered yet, by digest. */
  readonly unsynced: Map<string, UnsyncedChunk>
  unsyncedBytes: number
}

const RUN_BYTES = 64 * 1024 * 1024
/** Limit for the chunks of one disk that are kept in memory. */
const UNSYNCED_BYTES_MAX = 64 * 1024 * 1024
const COPY_BYTES = 8 * 1024 * 1024
/** Number of candidates that are passed to each disk together. */
const COLLECT_BATCH = 65_536
const LOOKUP_BATCH = 1024

export class JoinedChunkStore implements ChunkStore {
  readonly #sequence: SharedSequence
  readonly #random: Random
  readonly #runBytes: number
  #members: Member[] = []
  /**
   * True if the node has several disks. Then chunks are kept in memory until they are durable, even while only one
   * disk works.
   */
  hasSeveral = false
  /** Without it, a put to a full disk fails at once. */
  room: RoomQueue | undefined
  #run: { member: Member; leftBytes: number } | undefined
  /** Chunks of removed disks that no barrier had covered. The next barrier stores them again. */
  readonly #orphans = new Map<string, NewChunk>()

  /** @param runBytes bytes that go to one disk before another is chosen: the usual size of an extent */
  constructor(sequence: SharedSequence, random: Random, runBytes = RUN_BYTES) {
    this.#sequence = sequence
    this.#random = random
    this.#runBytes = runBytes
  }

  get nextSequence(): number {
    return this.#sequence.next
  }

  /** @returns removes the disk. The caller closes its store afterwards */
  add(disk: JoinedDisk): () => void {
    const member: Member = Object.assign(disk, { unsynced: new Map(), unsyncedBytes: 0 })
    this.#members = [...this.#members, member]
    return () => {
      this.#members = this.#members.filter((each) => each !== member)
      for (const [key, chunk] of member.unsynced) this.#orphans.set(key, chunk)
      if (this.#run?.member === member) this.#run = undefined
    }
  }

  /** The only disk, if there is just one. It needs none of the work that joins several. */
  get #only(): ChunkStore | undefined {
    const [first, second] = this.#members
    if (first === undefined) throw noDisk()
    return second === undefined ? first.store : undefined
  }

  /** Whether a disk works and may get new chunks. It may be full all the same. */
  get takesNew(): boolean {
    return this.#members.some(canTake)
  }

  put(chunks: readonly NewChunk[], options: ChunkPutOptions = {}): Promise<{ stored: boolean }[]> {
    if (this.room === undefined || options.isCache) return this.#put(chunks, options)
    return this.room.admit(() => this.#put(chunks, options), chunks, options)
  }

  async #put(
    chunks: readonly NewChunk[],
    options: ChunkPutOptions = {},
  ): Promise<{ stored: boolean }[]> {
    const only = this.#only
    if (only !== undefined && !this.hasSeveral) return only.put(chunks, options)
    options.signal?.throwIfAborted()
    const digests = chunks.map(({ digest }) => digest)
    // Protected before the first lookup, as the interface demands.
    options.lease?.protect(digests)
    const places = await this.#placesOf(digests)
    const groups = new Map<Member | undefined, number[]>()
    for (const [i, place] of places.entries()) {
      const group = groups.get(place)
      if (group === undefined) groups.set(place, [i])
      else group.push(i)
    }
    const results: { stored: boolean }[] = []
    for (const [place, at] of groups) {
      const some = at.map((i) => chunks[i]!)
      const stored = await this.#putOn(place, some, options)
      for (const [j, i] of at.entries()) results[i] = stored[j]!
    }
    return results
  }

  /** Tries the other disks if the first one fails or is full. */
  async #putOn(
    place: Member | undefined,
    chunks: readonly NewChunk[],
    options: ChunkPutOptions,
  ): Promise<{ stored: boolean }[]> {
    const bytes = chunks.reduce((sum, chunk) => sum + chunk.bytes.length, 0)
    const tried = new Set<Member>()
    let failure: unknown
    for (let member = place ?? (await this.#target(bytes, tried)); member !== undefined; ) {
      tried.add(member)
      let unsynced: UnsyncedChunk[] = []
      try {
        if (member.unsyncedBytes > UNSYNCED_BYTES_MAX) await this.#sync(member)
        unsynced = this.#remember(member, chunks)
        const results = await member.store.put(chunks, options)
        if (!this.#members.includes(member))
          throw new DpsError('UNAVAILABLE', 'the disk was removed meanwhile')
        // A disk that is being retired may have listed its chunks already.
        if (member.takesNew) return results
      } catch (error) {
        for (const chunk of unsynced) if (--chunk.puts === 0) this.#forget(member, chunk)
        if (!isOfDisk(error)) throw error
        failure ??= error
        if (this.#run?.member === member) this.#run = undefined
      } finally {
        if (!member.takesNew && member !== place) member.hasLatePut = true
      }
      member = await this.#target(bytes, tried)
    }
    throw failure ?? new DiskFullError('no disk of this node takes new chunks')
  }

  /** Chooses by free space, among those disks that were not tried. */
  async #target(bytes: number, tried: ReadonlySet<Member>): Promise<Member | undefined> {
    const run = this.#run
    if (run !== undefined && run.leftBytes > 0 && canTake(run.member) && !tried.has(run.member)) {
      run.leftBytes -= bytes
      return run.member
    }
    const members = this.#members.filter((each) => canTake(each) && !tried.has(each))
    const free = await Promise.all(members.map(({ store }) => leftBytesOf(store)))
    let at = this.#random.next() * free.reduce((sum, each) => sum + each, 0)
    const chosen = members.find((_, i) => {
      at -= free[i]!
      return at < 0
    })
    const member = chosen ?? members[0]
    if (member !== undefined) this.#run = { member, leftBytes: this.#runBytes - bytes }
    return member
  }

  #remember(member: Member, chunks: readonly NewChunk[]): UnsyncedChunk[] {
    return chunks.map((chunk) => {
      const key = digestKey(chunk.digest)
      let unsynced = member.unsynced.get(key)
      if (unsynced === undefined) {
        // Copied, because the caller may use its buffers again.
        const bytes = copyOf(chunk.bytes)
        unsynced = { ...chunk, digest: chunk.digest.slice(), bytes, puts: 0 }
        member.unsynced.set(key, unsynced)
        member.unsyncedBytes += bytes.length
      }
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

  async barrier(options: BarrierOptions = {}): Promise<void> {
    if (this.#members.length === 0) throw noDisk()
    options.signal?.throwIfAborted()
    const members = this.#members
    const orphans = [...this.#orphans]
    if (orphans.length > 0) await this.#put(orphans.map(([, chunk]) => chunk))
    // Also those disks that were removed meanwhile.
    const all = new Set([...members, ...this.#members])
    await Promise.all([...all].map((member) => this.#sync(member, options)))
    for (const [key, chunk] of orphans) {
      if (this.#orphans.get(key) === chunk) this.#orphans.delete(key)
    }
  }

  /** Makes the chunks of a disk durable, on another disk if this one has failed. */
  async #sync(member: Member, options: AbortOptions = {}): Promise<void> {
    const waiting = [...member.unsynced.values()]
    try {
      await member.store.barrier(options)
    } catch (error) {
      if (!isOfDisk(error)) throw error
      if (waiting.length === 0 && this.#members.length > 1) return
      const others = this.#members.filter((each) => each !== member && canTake(each))
      const [other] = others
      if (other === undefined) throw error
      await other.store.put(waiting, options)
      await other.store.barrier(options)
    }
    for (const chunk of waiting) this.#forget(member, chunk)
  }

  async has(digests: readonly Digest[], options: ChunkPutOptions = {}): Promise<boolean[]> {
    const only = this.#only
    if (only !== undefined) return only.has(digests, options)
    const { lease, signal } = options
    signal?.throwIfAborted()
    lease?.protect(digests)
    const places = await this.#placesOf(digests)
    lease?.unprotect(digests.filter((_, i) => places[i] === undefined))
    return places.map((place) => place !== undefined)
  }

  async #placesOf(
    digests: readonly Digest[],
    members = this.#members,
  ): Promise<(Member | undefined)[]> {
    const found = await Promise.all(
      members.map(({ store }) => store.has(digests).catch((): boolean[] => [])),
    )
    return digests.map((_, i) => members[found.findIndex((here) => here[i])])
  }

  async info(
    digests: readonly Digest[],
    options: SkipOptions = {},
  ): Promise<(ChunkInfo | undefined)[]> {
    const only = this.#only
    if (only !== undefined) return only.info(digests, options)
    options.signal?.throwIfAborted()
    const found = await Promise.all(
      this.#members.map(({ store }) =>
        store.info(digests).catch((): (ChunkInfo | undefined)[] => {
          options.onSkippedDisk?.()
          return []
        }),
      ),
    )
    return digests.map((_, i) => found.find((infos) => infos[i] !== undefined)?.[i])
  }

  async get(digest: Digest, options: AbortOptions = {}): Promise<StoredChunk | undefined> {
    const only = this.#only
    if (only !== undefined) return only.get(digest, options)
    let damage: DpsError | undefined
    for (const { store } of this.#members) {
      try {
        const chunk = await store.get(digest, options)
        if (chunk !== undefined) return chunk
      } catch (error) {
        options.signal?.throwIfAborted()
        const failure = toDpsError(error)
        // A disk that doesn't work counts as one without the chunk, so that other nodes are asked.
        if (failure.code === 'DATA_LOSS') damage = failure
        else if (!isOfDisk(failure)) throw error
      }
    }
    if (damage !== undefined) throw damage
    return undefined
  }

  async getPart(digest: Digest, range: PartOfChunk): Promise<Uint8Array | undefined> {
    const only = this.#only
    if (only !== undefined) return only.getPart(digest, range)
    for (const { store } of this.#members) {
      const part = await store.getPart(digest, range).catch(() => undefined)
      if (part !== undefined) return part
    }
    return undefined
  }

  async *list(options: AbortOptions & { after?: Digest } = {}): AsyncGenerator<ChunkInfo> {
    const only = this.#only
    if (only !== undefined) return yield* only.list(options)
    const lists = this.#members.map(({ store }) => store.list(options)[Symbol.asyncIterator]())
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
          // A chunk may be on two disks, for example while one of them is retired.
          if (done !== true && compareDigests(value.digest, digest) === 0) {
            heads[i] = await lists[i]!.next().catch(unlessOfDisk)
          }
        }
      }
    } finally {
      for (const list of lists) await list.return?.()
    }
  }

  async *listStored(
    options: SkipOptions & { from: number; to: number },
  ): AsyncGenerator<ChunkInfo> {
    const only = this.#only
    if (only !== undefined) return yield* only.listStored(options)
    for (const { store } of this.#members) {
      try {
        yield* store.listStored(options)
      } catch (error) {
        if (!isOfDisk(error)) throw error
        options.onSkippedDisk?.()
      }
    }
  }

  async *damaged(options: AbortOptions = {}): AsyncGenerator<Damage> {
    const only = this.#only
    for (const { store } of this.#members) {
      if (only === undefined && store.problem() !== undefined) continue
      for await (const damage of store.damaged(options)) {
        // It may have been stored again on another disk.
        const [isWhole] = only === undefined ? await this.has([damage.digest]) : []
        if (!isWhole) yield damage
      }
    }
  }

  async quarantine(digest: Digest, reason: string, options: AbortOptions = {}): Promise<void> {
    await this.#onEach((store) => store.quarantine(digest, reason, options))
  }

  /** Leaves out disks that fail. */
  async #onEach<T>(
    work: (store: ChunkStore, member: Member) => Promise<T>,
    { onSkippedDisk }: SkipOptions = {},
    members = this.#members,
  ): Promise<T[]> {
    const results: T[] = []
    for (const member of members) {
      try {
        results.push(await work(member.store, member))
      } catch (error) {
        if (this.#members.length === 1 || !isOfDisk(error)) throw error
        onSkippedDisk?.()
      }
    }
    return results
  }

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
   * A chunk that stays on a disk that is being retired also stays on the others. Lookups find it, so it may be needed
   * again, and the retirement may have read its copy already.
   */
  #free(digests: readonly Digest[], options: ChunkCollectOptions) {
    const retiring = this.#members.find(isRetiring)
    const isGarbage = (chunk: ChunkInfo) => {
      const hasBegunSince = this.#members.some((each) => isRetiring(each) && each !== retiring)
      if (hasBegunSince) options.onSkippedDisk?.()
      return !hasBegunSince && options.isGarbage(chunk)
    }
    const free = async (store: ChunkStore) => {
      const stays = store === retiring?.store ? undefined : await retiring?.store.has(digests)
      return store.collect(each(digests.filter((_, i) => !stays?.[i])), { ...options, isGarbage })
    }
    const others = this.#members.filter((each) => each !== retiring)
    return this.#onEach(free, options, retiring === undefined ? others : [retiring, ...others])
  }

  async reclaim(options: ReclaimOptions = {}): Promise<{ reclaimedBytes: number }> {
    let damage: unknown
    // Damage on one disk must not keep the others from their work.
    const all = await this.#onEach((store) =>
      store.reclaim(options).catch((error) => {
        unlessDamaged(error)
        damage ??= error
        return { reclaimedBytes: 0 }
      }),
    )
    if (damage !== undefined) throw damage
    return { reclaimedBytes: all.reduce((sum, each) => sum + each.reclaimedBytes, 0) }
  }

  async recount(options: RecountOptions): Promise<boolean> {
    return (await this.#onEach((store) => store.recount(options))).includes(true)
  }

  #targetsOf(disk: JoinedDisk): Member[] {
    return this.#members.filter((each) => each.store !== disk.store && canTake(each))
  }

  /** About the bytes that {@link copyFrom} would copy. Reads the whole index of the disk. */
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
   * Returns a chunk of the disk that no other working disk lists, if there is one. It reads only the indexes, and serves
   * as an independent check of {@link copyFrom}.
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
      // Garbage collection may have freed them on all disks since the listing began.
      const isListed = await disk.store.has(absent.map(({ digest }) => digest))
      const quarantined = new Set<string>()
      for await (const { digest } of disk.store.damaged()) quarantined.add(digestKey(digest))
      const found = absent.find(
        ({ digest }, i) => isListed[i] || quarantined.has(digestKey(digest)),
      )
      if (found !== undefined) return found
    }
    return undefined
  }

  /**
   * Copies the chunks of a disk that no other disk can read. Disks that fail or are retired too don't count. Yields the
   * bytes of each batch.
   *
   * @throws RESOURCE_EXHAUSTED if the others have too little space, FAILED_PRECONDITION at the end if no disk could read a chunk
   */
  async *copyFrom(disk: JoinedDisk, { signal }: AbortOptions = {}): AsyncGenerator<number> {
    const unreadable = new Set<string>()
    const copy = async (infos: readonly ChunkInfo[]): Promise<number> => {
      const chunks: NewChunk[] = []
      for (const { digest } of infos) {
        const read = ({ store }: JoinedDisk) => store.get(digest).catch(unlessDamaged)
        // A damaged volume may still be read, but its chunks count as absent.
        const has = async (other: JoinedDisk) =>
          (await read(other)) && (await other.store.has([digest]))[0]
        if ((await Promise.all(this.#targetsOf(disk).map(has))).some(Boolean)) continue
        const chunk = await read(disk)
        if (chunk === undefined) unreadable.add(digestKey(digest))
        else chunks.push({ digest, ...chunk })
      }
      if (chunks.length > 0) await this.#putOn(undefined, chunks, {})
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
    // Damage may have turned up in a copy since it was read.
    for (const { store } of this.#targetsOf(disk))
      for await (const info of store.damaged()) yield await copy([info])
    await this.barrier()
    // The others were collected meanwhile.
    let left = 0
    for await (const { digest } of unreadable.size > 0 ? withQuarantined(disk.store) : []) {
      if (unreadable.delete(digestKey(digest))) left++
    }
    if (left === 0) return
    const what = `the disk was not erased: ${plural(left, 'chunk')} on it can't be read`
    throw new DpsError('FAILED_PRECONDITION', `${what}; all others were copied`, {
      hint: 'to do without them, unmount the disk and retire it again. To fetch them from other nodes, or to see their files: dps-node verify --repair',
    })
  }

  /** The sums of all disks that work. */
  async stats(options: AbortOptions = {}): Promise<StoreStats> {
    const sum: StoreStats = {
      chunks: 0,
      bytes: 0,
      usedBytes: 0,
      freeBytes: 0,
      leftBytes: 0,
      capacityBytes: 0,
    }
    await this.#onEach(async (store, member) => {
      const stats = await store.stats(options)
      if (!canTake(member)) stats.leftBytes = 0
      for (const key of Object.keys(sum) as (keyof StoreStats)[]) sum[key] += stats[key]
    })
    return sum
  }
}

/** A chunk may enter or leave the quarantine during the long listing. */
async function* withQuarantined(store: ChunkStore): AsyncGenerator<ChunkInfo> {
  const first = new Set<string>()
  for await (const info of store.damaged()) {
    first.add(digestKey(info.digest))
    yield info
  }
  yield* store.list()
  for await (const info of store.damaged()) if (!first.has(digestKey(info.digest))) yield info
}

function noDisk(): DpsError {
  return new DpsError('UNAVAILABLE', 'no disk of this node works', {
    hint: 'see: dps-node disk ls',
  })
}

function isRetiring({ takesNew }: JoinedDisk): boolean {
  return !takesNew
}

function canTake({ store, takesNew }: JoinedDisk): boolean {
  return takesNew && store.problem() === undefined
}

function leftBytesOf(store: ChunkStore): Promise<number> {
  return store.stats().then(
    ({ leftBytes }) => leftBytes,
    () => 0,
  )
}

/** Whether the same call may succeed on another disk. */
function isOfDisk(error: unknown): boolean {
  const { code } = toDpsError(error)
  return code === 'RESOURCE_EXHAUSTED' || code === 'UNAVAILABLE'
}

function unlessDamaged(error: unknown): undefined {
  if (toDpsError(error).code !== 'DATA_LOSS') throw error
}

/** Ends the list of a disk that fails. */
function unlessOfDisk(error: unknown): IteratorReturnResult<undefined> {
  if (!isOfDisk(error)) throw error
  return { done: true, value: undefined }
}

async function* each<T>(items: readonly T[]): AsyncGenerator<T> {
  yield* items
}
