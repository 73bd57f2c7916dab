/** Decides why each chunk without references is still there, and finds those that may be freed. */
import { type AbortOptions, batches, DiskFullError } from '../../base/index.js'
import { type Digest, digestKey } from '../../content/index.js'
import {
  addChunk,
  type ChunkInfo,
  type ChunkTotals,
  type GroupOf,
  type Lease,
  type References,
  type Sweep,
  type UnreferencedChunk,
} from '../../store/index.js'
import type { CachedContents, ChunkPredicate } from './cached-contents.js'
import type { LastCopies } from './last-copies.js'

export interface GarbageComponents {
  references: Pick<
    References,
    | 'unreferenced'
    | 'settleOrThrow'
    | 'keepsEverything'
    | 'areReferenced'
    | 'leaseOf'
    | 'leaseWithId'
    | 'endSharesOf'
    | 'arePublic'
  >
  /** Tells which unreferenced chunks background runs may keep. @default all */
  cache?: Pick<CachedContents, 'find' | 'takeChanges' | 'blocksBelow' | 'forget'>
  /** Tells which unreferenced chunks no collection may free, because files can't be read without them. @default none */
  lastCopies?: Pick<LastCopies, 'find'>
}

export interface GarbageSearchInit extends AbortOptions {
  /** True if the node needs its space. */
  isFull: boolean
  /** False if the cache counts as garbage. @default true */
  keepsCache?: boolean
  /** True if a sort must not stop early on a full disk. @default false */
  sortsAll?: boolean
  /** Called with the number of chunks that were checked since the last call. */
  onChecked?(chunks: number): void
}

/** What the groups of unreferenced chunks contain. Last copies are left out. */
export interface UnreferencedSpace {
  garbage: ChunkTotals
  cache: ChunkTotals
  leased: Map<Lease, ChunkTotals>
}

type Free = (chunks: UnreferencedChunk[]) => Promise<void>

const GARBAGE = 'garbage'
const CACHE = 'cache'
/** Followed by the id of the lease. The group is read again when that lease has ended. */
const LEASE = 'lease '
/** Followed by an id of the files that can't be read. The group is read again when those have changed. */
const LAST_COPIES = 'last '
/** Number of chunks that are freed together. Each time, the store waits for its disks. */
const FREED_TOGETHER = 8192
/** On a full disk, a sort stops at so much garbage: each chunk in a group takes about 100 bytes in `meta/`. */
const FULL_GARBAGE_CHUNKS_MAX = 32_768

/** One look at the unreferenced chunks. Only one may run at a time. */
export class GarbageSearch {
  readonly #components: GarbageComponents
  readonly #init: GarbageSearchInit
  readonly #options: AbortOptions
  /** These three read much, so they wait until a chunk needs them. */
  #isCached: Promise<ChunkPredicate> | undefined
  #unreadable: ReturnType<LastCopies['find']> | undefined
  #isLast: Promise<ChunkPredicate> | undefined
  /** True after a write was refused. The groups are then out of date, and a later search corrects them. */
  #wasRefused = false

  constructor(components: GarbageComponents, init: GarbageSearchInit) {
    this.#components = components
    this.#init = init
    this.#options = { signal: init.signal }
  }

  /**
   * Brings the groups up to date. Reads only chunks that are new, or have lost their reason to stay.
   *
   * @returns false if it has stopped early. Call it again when the garbage is freed
   * @throws DATA_LOSS if a referenced manifest can't be read, because its children are unknown then
   */
  async sort(): Promise<boolean> {
    const { references, cache } = this.#components
    const { unreferenced } = references
    const { isFull, keepsCache = true, sortsAll, onChecked } = this.#init
    // The references are incomplete, so the whole store may look like garbage.
    if (references.keepsEverything) return false
    const regroup = (digests: AsyncIterable<Digest>, groupOf: GroupOf) =>
      unreferenced.regroup(digests, groupOf, this.#options)
    await cache?.takeChanges(
      (digests, isCached) =>
        regroup(digests, isCached && keepsCache ? async () => CACHE : this.#unlessCached),
      this.#options,
    )
    for (const group of (await unreferenced.totals()).keys()) {
      if (await this.#hasEnded(group)) await regroup(unreferenced.list(group), this.#groupOf)
    }
    for await (const chunks of unreferenced.sort(this.#groupOf, this.#options)) {
      onChecked?.(chunks)
      const garbage = isFull && !sortsAll ? (await unreferenced.totals()).get(GARBAGE) : undefined
      if (garbage !== undefined && garbage.chunks >= FULL_GARBAGE_CHUNKS_MAX) return false
    }
    return true
  }

  /** Whether the reason for which the chunks of a group stayed has ended. */
  async #hasEnded(group: string): Promise<boolean> {
    if (group.startsWith(LEASE)) return this.#leaseOf(group) === undefined
    return group.startsWith(LAST_COPIES) && group !== LAST_COPIES + (await this.#last())?.id
  }

  #leaseOf(group: string): Lease | undefined {
    return this.#components.references.leaseWithId(group.slice(LEASE.length))
  }

  readonly #groupOf: GroupOf = async (chunk) => {
    const { cache } = this.#components
    if (this.#init.keepsCache === false) return this.#unlessCached(chunk)
    if (cache === undefined || chunk.group === CACHE) return CACHE
    this.#isCached ??= cache.find(this.#options)
    return (await this.#isCached)(chunk) ? CACHE : this.#unlessCached(chunk)
  }

  readonly #unlessCached: GroupOf = async (chunk) => {
    const lease = this.#components.references.leaseOf(chunk)
    if (lease !== undefined) return LEASE + lease.id
    const last = await this.#last()
    if (last === undefined) return GARBAGE
    this.#isLast ??= last.chunks()
    return (await this.#isLast)(chunk) ? LAST_COPIES + last.id : GARBAGE
  }

  #last(): ReturnType<LastCopies['find']> | undefined {
    const { isFull } = this.#init
    this.#unreadable ??= this.#components.lastCopies?.find({ ...this.#options, isFull })
    return this.#unreadable
  }

  /**
   * Sorts, and passes the garbage to `free`. Then it does so with the oldest chunks of the cache, until the rest fits. The
   * index, the references and the leases are checked first. `free` must ask {@link Sweep.mayFree} once more in the turn in
   * which it marks a chunk for deletion.
   *
   * It also works while `meta/` is full, if the reference counts are up to date.
   *
   * @param cacheBytes the size of the cache that stays
   * @returns false if the sort has stopped early. Then call it again
   */
  async free(cacheBytes: number, free: Free): Promise<boolean> {
    const { references } = this.#components
    const { unreferenced } = references
    const isSorted = await this.sort().catch(this.#noteRefusal)
    await this.#freeAll(unreferenced.list(GARBAGE), this.#groupOf, free)
    if (cacheBytes === 0) await this.#freeAll(unreferenced.list(CACHE), this.#unlessCached, free)
    else await this.#evict(cacheBytes, free)
    if (!this.#wasRefused) return isSorted === true
    // Chunks whose release can't be counted are in no list.
    await references.settleOrThrow(this.#options)
    const groupOf = cacheBytes === 0 ? this.#unlessCached : this.#groupOf
    for (const group of (await unreferenced.totals()).keys()) {
      if (await this.#hasEnded(group)) await this.#freeAll(unreferenced.list(group), groupOf, free)
    }
    await this.#freeAll(digestsOf(unreferenced.unsorted(this.#options)), groupOf, free)
    return true
  }

  readonly #noteRefusal = (error: unknown): void => {
    unlessDiskFull(error)
    this.#wasRefused = true
  }

  /** A content leaves the cache together with its first block. Without that, nothing could find its other chunks. */
  async #evict(cacheBytes: number, free: Free): Promise<void> {
    const { references, cache } = this.#components
    const { unreferenced } = references
    const bytes = ((await unreferenced.totals()).get(CACHE)?.bytes ?? 0) - cacheBytes
    if (bytes <= 0) return
    await this.#freeAll(unreferenced.list(CACHE, { bytes }), this.#unlessCached, async (chunks) => {
      const below = cache?.blocksBelow(chunks, this.#options) ?? []
      await unreferenced.regroup(below, this.#unlessCached, this.#options).catch(this.#noteRefusal)
      await free(chunks)
    })
    await this.#freeAll(unreferenced.list(GARBAGE), this.#unlessCached, free)
  }

  /** Frees those of the chunks that `groupOf` calls garbage, and corrects the groups of all. */
  async #freeAll(digests: AsyncIterable<Digest>, groupOf: GroupOf, free: Free): Promise<void> {
    const { references, cache } = this.#components
    const regroup = (some: Digest[], wereFreed: boolean) =>
      references.unreferenced
        .regroup(some, groupOf, { ...this.#options, wereFreed })
        .catch(this.#noteRefusal)
    for await (const page of batches(digests, FREED_TOGETHER)) {
      if (references.keepsEverything) return
      const garbage: UnreferencedChunk[] = []
      for (const chunk of await this.#among(page))
        if ((await groupOf(chunk)) === GARBAGE) garbage.push(chunk)
      const unshared = await this.#unshare(garbage)
      await free(unshared)
      await cache?.forget(unshared).catch(this.#noteRefusal)
      const freed = unshared.map(({ digest }) => digest)
      await regroup(freed, true)
      const keys = new Set(freed.map(digestKey))
      const others = page.filter((digest) => !keys.has(digestKey(digest)))
      await regroup(others, false)
      this.#init.onChecked?.(garbage.filter(({ group }) => group === CACHE).length)
    }
  }

  /** Returns those of the chunks that are garbage, without a look at the index. */
  async garbageAmong(chunks: readonly ChunkInfo[]): Promise<ChunkInfo[]> {
    const { references } = this.#components
    if (chunks.length === 0) return []
    await references.settleOrThrow(this.#options)
    const isReferenced = await references.areReferenced(chunks.map(({ digest }) => digest))
    const garbage: ChunkInfo[] = []
    for (const chunk of chunks.filter((_, i) => !isReferenced[i])) {
      if ((await this.#groupOf({ ...chunk, group: undefined })) === GARBAGE) garbage.push(chunk)
    }
    return garbage
  }

  async #among(digests: readonly Digest[]): Promise<UnreferencedChunk[]> {
    const { references } = this.#components
    await references.settleOrThrow(this.#options)
    return references.unreferenced.among(digests)
  }

  /**
   * Ends the sharing of the fetched copies that begin with these chunks.
   *
   * @returns the chunks without the manifests of other shared copies. Their sharing could only end with a recount
   */
  async #unshare(chunks: readonly UnreferencedChunk[]): Promise<UnreferencedChunk[]> {
    const { references } = this.#components
    await references.endSharesOf(chunks).catch(this.#noteRefusal)
    await references.settleOrThrow(this.#options)
    const manifests = chunks.filter(({ kind }) => kind === 'manifest')
    const digests = manifests.map(({ digest }) => digest)
    const isPublic = await references.arePublic(digests, { ...this.#options, waitMs: 0 })
    const staying = new Set(manifests.filter((_, i) => isPublic[i]))
    return chunks.filter((chunk) => !staying.has(chunk))
  }

  /** The totals of the groups. */
  async space(): Promise<UnreferencedSpace> {
    return this.#spaceOf(await this.#components.references.unreferenced.totals())
  }

  /**
   * Like {@link space}, and adds the chunks that a sort has left, for example because the disk is full.
   *
   * @param counts chooses among these chunks
   */
  async spaceWithUnsorted(counts: ChunkPredicate): Promise<UnreferencedSpace> {
    const { unreferenced } = this.#components.references
    const totals = await unreferenced.totals()
    for await (const chunk of unreferenced.unsorted(this.#options)) {
      if (counts(chunk)) addChunk(totals, { ...chunk, group: await this.#groupOf(chunk) })
    }
    return this.#spaceOf(totals)
  }

  /** A dry run of {@link free} that keeps no cache: `garbage` is what would be freed. */
  async spaceToFree(sweep: Sweep): Promise<UnreferencedSpace> {
    const { unreferenced } = this.#components.references
    const totals = await unreferenced.totals()
    for (const from of [GARBAGE, CACHE]) totals.delete(from)
    for (const from of [GARBAGE, CACHE]) {
      for await (const page of batches(unreferenced.list(from), FREED_TOGETHER)) {
        for (const chunk of await this.#among(page)) {
          const group = await this.#unlessCached(chunk)
          if (group !== GARBAGE || sweep.mayFree(chunk)) addChunk(totals, { ...chunk, group })
        }
      }
    }
    return this.#spaceOf(totals)
  }

  #spaceOf(totals: ReadonlyMap<string, ChunkTotals>): UnreferencedSpace {
    const [garbage, cache] = [GARBAGE, CACHE].map((group) => ({
      chunks: 0,
      bytes: 0,
      ...totals.get(group),
    })) as [ChunkTotals, ChunkTotals]
    const leased = new Map<Lease, ChunkTotals>()
    for (const [group, sum] of totals) {
      if (!group.startsWith(LEASE)) continue
      const lease = this.#leaseOf(group)
      if (lease !== undefined) leased.set(lease, sum)
      else {
        garbage.chunks += sum.chunks
        garbage.bytes += sum.bytes
      }
    }
    return { garbage, cache, leased }
  }
}

/** Returns why a batch that {@link GarbageSearch.free} has nominated may be deleted, for the log. */
export function reasonToFree(chunks: readonly UnreferencedChunk[]): string {
  return chunks.every(({ group }) => group === CACHE)
    ? 'evicted from the cache'
    : 'no pin, placement or lease needs them'
}

/** For writes that a collection can do without: on a full disk, it is needed most. */
export function unlessDiskFull(error: unknown): void {
  if (!(error instanceof DiskFullError)) throw error
}

export async function* digestsOf(
  chunks: AsyncIterable<ChunkInfo> | Iterable<ChunkInfo>,
): AsyncGenerator<Digest> {
  for await (const { digest } of chunks) yield digest
}
