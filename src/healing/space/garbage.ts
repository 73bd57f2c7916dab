/**
 * Classifies unreferenced chunks into groups (garbage, cache, leased, last copies) according to why
 * they are still stored, and finds the chunks that can be freed.
 */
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
  /**
   * Identifies the unreferenced chunks that background collections may keep as cache.
   * @default all unreferenced chunks
   */
  cache?: Pick<CachedContents, 'find' | 'takeChanges' | 'blocksBelow' | 'forget'>
  /**
   * Identifies the unreferenced chunks that must never be freed, because some files would be
   * unreadable without them.
   * @default none
   */
  lastCopies?: Pick<LastCopies, 'find'>
}

export interface GarbageSearchInit extends AbortOptions {
  /** True if the node is short of space. */
  isFull: boolean
  /**
   * If false, cached chunks are treated as garbage.
   * @default true
   */
  keepsCache?: boolean
  /**
   * If true, all chunks are classified even on a full disk, where classification normally stops
   * early.
   * @default false
   */
  sortsAll?: boolean
  /** Called with the number of chunks checked since the previous call. */
  onChecked?(chunks: number): void
}

/** Totals for each group of unreferenced chunks, excluding last copies. */
export interface UnreferencedSpace {
  garbage: ChunkTotals
  cache: ChunkTotals
  leased: Map<Lease, ChunkTotals>
}

type Free = (chunks: UnreferencedChunk[]) => Promise<void>

const GARBAGE = 'garbage'
const CACHE = 'cache'
/**
 * Name prefix for groups of leased chunks, followed by the lease id. The chunks are reclassified
 * when that lease ends.
 */
const LEASE = 'lease '
/**
 * Name prefix for the group of last copies, followed by a fingerprint of the unreadable files. The
 * chunks are reclassified when that set of files changes.
 */
const LAST_COPIES = 'last '
/** Number of chunks freed per batch. The store waits for its disks after each batch. */
const FREED_TOGETHER = 8192
/**
 * Number of garbage chunks at which classification stops on a full disk, because each classified
 * chunk takes about 100 bytes in `meta/`.
 */
const FULL_GARBAGE_CHUNKS_MAX = 32_768

/** A single search for garbage among the unreferenced chunks. Only one search may run at a time. */
export class GarbageSearch {
  readonly #components: GarbageComponents
  readonly #init: GarbageSearchInit
  readonly #options: AbortOptions
  /**
   * Cached predicate for cache membership. Like `#unreadable` and `#isLast`, it is expensive and is
   * therefore computed on first use.
   */
  #isCached: Promise<ChunkPredicate> | undefined
  #unreadable: ReturnType<LastCopies['find']> | undefined
  #isLast: Promise<ChunkPredicate> | undefined
  /**
   * True once a write has failed because the disk is full. The stored classification of the chunks
   * is then out of date until a later search corrects it.
   */
  #wasRefused = false

  constructor(components: GarbageComponents, init: GarbageSearchInit) {
    this.#components = components
    this.#init = init
    this.#options = { signal: init.signal }
  }

  /**
   * Classifies the unreferenced chunks according to why they are being kept. Reads only the chunks
   * that are new or whose reason for being kept no longer applies.
   *
   * @returns false if it stopped early, in which case call it again after freeing the garbage
   * @throws DATA_LOSS if a referenced manifest cannot be read, because its children are then
   *   unknown
   */
  async sort(): Promise<boolean> {
    const { references, cache } = this.#components
    const { unreferenced } = references
    const { isFull, keepsCache = true, sortsAll, onChecked } = this.#init
    // While the references are incomplete, the whole store could look like garbage.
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

  /** Checks whether the reason for keeping the chunks in a group no longer applies. */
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
   * Sorts the chunks and passes the garbage to `free`, followed by the oldest cached chunks until
   * the cache fits within `cacheBytes`. Candidates are first checked against the index, the
   * references and the leases. `free` must call {@link Sweep.mayFree} again in the same event loop
   * turn in which it marks a chunk for deletion.
   *
   * This also works while `meta/` is full, provided that the reference counts are up to date.
   *
   * @param cacheBytes the amount of cache to keep
   * @returns false if sorting stopped early, in which case call it again
   */
  async free(cacheBytes: number, free: Free): Promise<boolean> {
    const { references } = this.#components
    const { unreferenced } = references
    const isSorted = await this.sort().catch(this.#noteRefusal)
    await this.#freeAll(unreferenced.list(GARBAGE), this.#groupOf, free)
    if (cacheBytes === 0) await this.#freeAll(unreferenced.list(CACHE), this.#unlessCached, free)
    else await this.#evict(cacheBytes, free)
    if (!this.#wasRefused) return isSorted === true
    // Chunks whose release cannot be counted do not appear in any list.
    await references.settleOrThrow(this.#options)
    const groupOf = cacheBytes === 0 ? this.#unlessCached : this.#groupOf
    for (const group of (await unreferenced.totals()).keys()) {
      if (await this.#hasEnded(group)) await this.#freeAll(unreferenced.list(group), groupOf, free)
    }
    await this.#freeAll(digestsOf(unreferenced.unsorted(this.#options)), groupOf, free)
    return true
  }

  readonly #noteRefusal = (error: unknown): void => {
    ignoreDiskFull(error)
    this.#wasRefused = true
  }

  /**
   * Evicts the oldest cached chunks until the cache fits within `cacheBytes`. Evicting an object's
   * root block evicts the whole object, because its other chunks cannot be found without the root.
   */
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

  /**
   * Frees the chunks that `groupOf` classifies as garbage, and updates the stored classification of
   * all the given chunks.
   */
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

  /** Returns the subset of the given chunks that is garbage, without consulting the chunk index. */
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
   * Stops sharing the fetched copies whose roots are among the given chunks.
   *
   * @returns the given chunks, except for manifests that belong to other shared copies. If those
   *   manifests were freed, the copies would stay shared until the next recount.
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

  /** Returns the number and total size of the garbage, cached and leased chunks. */
  async space(): Promise<UnreferencedSpace> {
    return this.#spaceOf(await this.#components.references.unreferenced.totals())
  }

  /**
   * Returns the same totals as {@link space}, but also includes chunks that have not been
   * classified yet, for example because the disk is full.
   *
   * @param counts selects which unclassified chunks to include
   */
  async spaceWithUnsorted(counts: ChunkPredicate): Promise<UnreferencedSpace> {
    const { unreferenced } = this.#components.references
    const totals = await unreferenced.totals()
    for await (const chunk of unreferenced.unsorted(this.#options)) {
      if (counts(chunk)) addChunk(totals, { ...chunk, group: await this.#groupOf(chunk) })
    }
    return this.#spaceOf(totals)
  }

  /**
   * Performs a dry run of {@link free} without keeping any cache. The `garbage` field of the result
   * counts the chunks that would be freed.
   */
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

/** Returns the reason to log for deleting a batch that {@link GarbageSearch.free} has nominated. */
export function reasonToFree(chunks: readonly UnreferencedChunk[]): string {
  return chunks.every(({ group }) => group === CACHE)
    ? 'evicted from the cache'
    : 'no pin, placement or lease needs them'
}

/**
 * Swallows a `DiskFullError` and rethrows any other error. Use it for writes that are optional
 * during garbage collection, which must keep working on a full disk.
 */
export function ignoreDiskFull(error: unknown): void {
  if (!(error instanceof DiskFullError)) throw error
}

/** Yields the digest of each chunk. */
export async function* digestsOf(
  chunks: AsyncIterable<ChunkInfo> | Iterable<ChunkInfo>,
): AsyncGenerator<Digest> {
  for await (const { digest } of chunks) yield digest
}
