/**
 * Reads an erasure-coded extent: fetches the chunks that its holders have, and reconstructs the
 * rest.
 *
 * Every slice contains the map of all slices, so the chunks can be found as long as enough holders
 * respond. Opening an extent takes three round trips: who has slices, the manifest of one slice,
 * and its header chunks. A member that has a slice is assumed to have all of its chunks, and the
 * members are asked about individual chunks only when a fetch or a reconstruction fails.
 */

import { setMaxListeners } from 'node:events'
import { LRUCache } from 'lru-cache'
import type { CID } from 'multiformats/cid'
import { type AbortOptions, copyBytes, DpsError, raceSignal, toDpsError } from '../base/index.js'
import {
  cidOf,
  cidOfBytes,
  type Digest,
  digestKey,
  digestOf,
  digestOfKey,
  formatCid,
  readSliceHead,
  rebuildChunk,
  type SliceHead,
  type StripedChunk,
  type StripeMap,
  sliceChunks,
  sliceCount,
  stripeAt,
} from '../content/index.js'
import type { ExtentCoding } from '../metadata/index.js'
import { type RequestIds, requestIdsOf } from '../observability/index.js'
import type { ChunkStore } from '../store/index.js'
import { getIfIntact } from './fetch-run.js'
import type { BlockRef, ContentSession, FilesNetwork } from './network.js'

/**
 * Stall timeout: if no holder sends any data for this long, the chunk is reconstructed from other
 * chunks.
 */
const STALL_MS = 10_000
const ATTEMPTS_MAX = 3
/**
 * Maximum size, in bytes, of the cache of loaded chunks. They are cached because subsequent chunks
 * are often reconstructed from them.
 */
const RECENT_BYTES_MAX = 16 * 1024 * 1024

/**
 * A cache of the chunks that are being loaded or were recently loaded, keyed by digest. All extents
 * of a file share it.
 */
export type SharedChunks = LRUCache<string, Promise<Uint8Array | undefined>>

/** Creates an empty 16 MiB LRU cache for {@link SlicedExtent.open}. */
export function sharedChunks(): SharedChunks {
  return new LRUCache({ maxSize: RECENT_BYTES_MAX })
}

export interface SlicedExtentComponents {
  store: Pick<ChunkStore, 'get' | 'has'>
  network: Pick<FilesNetwork, 'openSession' | 'membersWith'>
}

/** The connected members that have the slices of an extent. */
interface SliceHolders {
  /** The members that have the slice that is being opened. */
  own: readonly string[]
  /** The members that have each of the given slices. */
  bySlice: readonly (readonly string[])[]
  /** True if this node has a slice too, whose first chunks are corrupt. */
  isLocal: boolean
}

/**
 * An open erasure-coded extent. It reads chunks from their holders, and reconstructs missing ones
 * from parity.
 */
export class SlicedExtent {
  /** The name of the slice from which the stripe map was read. */
  readonly name: SliceHead['name']
  readonly map: StripeMap
  /** The chunk that contains the encoded stripe map. */
  readonly encoded: StripedChunk
  readonly #components: SlicedExtentComponents
  readonly #session: ContentSession
  readonly #blocks: SliceHead['blocks']
  /** The data and parity chunks in all stripes, keyed by digest. */
  readonly #chunks = new Map<string, StripedChunk>()
  /**
   * The connected members that have each chunk, keyed by digest. Chunks that no member has are
   * omitted.
   */
  #holders = new Map<string, string[]>()
  /** The digests of the chunks that neither this node nor any connected member has. */
  #missing = new Set<string>()
  /**
   * The digests of all data chunks in stripes that are missing a data chunk. They are needed to
   * reconstruct the missing one.
   */
  #inCorruptStripes = new Set<string>()
  /** True while `#holders` is derived from the holders of the slices. */
  #isAssumed = false
  #finding: Promise<void> | undefined
  readonly #recent: SharedChunks
  /**
   * Number of bytes that each chunk counts as in the `#recent` cache. It is capped so that one
   * stripe always fits, even if the stripe is larger than the cache.
   */
  readonly #countedBytes: number
  readonly #closing = new AbortController()

  private constructor(
    components: SlicedExtentComponents,
    session: ContentSession,
    head: SliceHead,
    recent: SharedChunks,
  ) {
    // Every chunk that is being loaded adds a listener to this signal.
    setMaxListeners(0, this.#closing.signal)
    this.#components = components
    this.#session = session
    this.#recent = recent
    this.name = head.name
    this.map = head.map
    this.encoded = head.encoded
    this.#blocks = head.blocks
    for (const at of head.map.parity.keys()) {
      for (const shard of stripeAt(head.map, at).shards)
        this.#chunks.set(digestKey(shard.digest), shard)
    }
    const chunkBytes = Math.max(...head.map.chunks.map(({ sizeBytes }) => sizeBytes))
    const shareBytes = Math.floor(RECENT_BYTES_MAX / sliceCount(head.map.code))
    this.#countedBytes = Math.max(1, Math.min(chunkBytes, shareBytes))
  }

  /**
   * Opens an extent from a local slice or from a member's. Returns undefined if no slice is
   * currently readable. The caller must close the extent.
   */
  static async open(
    components: SlicedExtentComponents,
    { slices }: Pick<ExtentCoding, 'slices'>,
    recent: SharedChunks,
    options: AbortOptions & RequestIds,
  ): Promise<SlicedExtent | undefined> {
    const { store, network } = components
    const cids = slices.map((fileId) => cidOfBytes(fileId))
    const here = await store.has(cids.map(digestOf), options)
    for (const cid of cids.filter((_, i) => here[i])) {
      const extent = await SlicedExtent.#openSlice(components, cid, { recent }, options)
      if (extent !== undefined) return extent
    }
    // This node has no slice, or the first chunks of its slice are corrupt, so try the other
    // members.
    const members = await network.membersWith(cids, options)
    for (const [i, cid] of cids.entries()) {
      if (members[i]!.length === 0) continue
      const remote = { own: members[i]!, bySlice: members, isLocal: here.includes(true) }
      const extent = await SlicedExtent.#openSlice(components, cid, { remote, recent }, options)
      if (extent !== undefined) return extent
    }
    return undefined
  }

  /**
   * Opens the extent using the stripe map in one slice. Returns undefined if the slice's first
   * chunks are currently unreadable.
   */
  static async #openSlice(
    components: SlicedExtentComponents,
    cid: CID,
    { recent, remote }: { remote?: SliceHolders; recent: SharedChunks },
    options: AbortOptions & RequestIds,
  ): Promise<SlicedExtent | undefined> {
    const { store, network } = components
    const session = network.openSession(cid, {
      timeoutMs: STALL_MS,
      membersOnly: true,
      ...(remote && { from: remote.own[0]! }),
      ...requestIdsOf(options),
    })
    const load = async (block: CID, known?: { sizeBytes: number }) =>
      (await getIfIntact(store, digestOf(block), options.signal)) ??
      fetchHeadBlock(session, { cid: block, ...known }, remote, options)
    try {
      const extent = new SlicedExtent(components, session, await readSliceHead(cid, load), recent)
      // Repairs pass only some of the slices, whose positions then say nothing about their chunks.
      const hasAllSlices = remote?.bySlice.length === sliceCount(extent.map.code)
      if (hasAllSlices && !remote.isLocal) extent.#assumeIntact(remote.bySlice)
      else await extent.#findChunks(options)
      return extent
    } catch {
      session.close()
      options.signal?.throwIfAborted()
      return undefined
    }
  }

  /** Returns the CIDs of the manifests of the files in this extent. */
  manifests(): CID[] {
    const chunks = [this.encoded, this.map.manifests].map(({ digest }) => digestKey(digest))
    const keys = [...this.#blocks.keys()].filter((key) => !chunks.includes(key))
    return keys.map((key) => cidOf('manifest', digestOfKey(key)))
  }

  /** Checks whether a block belongs to this extent. The block may still be unreadable. */
  has(digest: Digest): boolean {
    const key = digestKey(digest)
    return this.#chunks.has(key) || this.#blocks.has(key)
  }

  /**
   * Returns the digest keys of the chunks that no connected member has, and that can't be
   * reconstructed because too few shards of their stripe remain.
   */
  async lostChunks(options: AbortOptions & RequestIds = {}): Promise<Set<string>> {
    if (this.#isAssumed) await raceSignal(this.#findChunks(options), options.signal)
    const lost = this.map.parity.flatMap((_, at) => {
      const { shards, dataShards } = stripeAt(this.map, at)
      const keys = shards.map(({ digest }) => digestKey(digest))
      const missing = keys.filter((key) => this.#missing.has(key))
      return keys.length - missing.length < dataShards ? missing : []
    })
    return new Set(lost)
  }

  /**
   * Returns a block of this extent, reconstructing it from parity if no holder provides it.
   *
   * @throws NOT_FOUND if the block is not in this extent
   * @throws DATA_LOSS if too few shards of its stripe remain
   */
  async get(digest: Digest, options: AbortOptions & RequestIds): Promise<Uint8Array> {
    const load = (chunk: Pick<StripedChunk, 'digest'>) => {
      return raceSignal(this.#load(chunk.digest, options), options.signal)
    }
    for (let attempt = 1; ; attempt++) {
      try {
        // Reconstruct a missing chunk without awaiting anything first. The rest of its stripe is
        // being loaded now, and could be evicted from `#recent` during a pause.
        const isMissing = this.#missing.has(digestKey(digest))
        const bytes =
          this.#blocks.get(digestKey(digest)) ??
          (isMissing ? undefined : await load({ digest })) ??
          (await rebuildChunk(this.map, digest, load, options))
        if (bytes !== undefined) return bytes
        const name = formatCid(cidOf('chunk', digest))
        throw new DpsError('NOT_FOUND', `${name} is not in this extent`)
      } catch (error) {
        if (toDpsError(error).code !== 'DATA_LOSS' || attempt === ATTEMPTS_MAX) throw error
        // Query the holders again, because a busy one may have responded too late.
        await raceSignal(this.#findChunks(options), options.signal)
      }
    }
  }

  /**
   * Reads a block into `into`, and throws the same errors as {@link get}. If possible, the data
   * goes directly from the network into the buffer without being cached.
   */
  async read(
    digest: Digest,
    into: Uint8Array,
    options: AbortOptions & RequestIds,
  ): Promise<Uint8Array> {
    const key = digestKey(digest)
    if (!this.#inCorruptStripes.has(key) && !this.#recent.has(key)) {
      const fetched = await this.#fetchFromHolders(digest, into, options)
      if (fetched !== undefined) return fetched
    }
    const bytes = await this.get(digest, options)
    copyBytes(into, bytes)
    return into.subarray(0, bytes.length)
  }

  /** Returns the ids of the peers that have sent data for this extent. */
  peers(): string[] {
    return this.#session.peers()
  }

  /** Cancels all pending loads and closes the session. */
  close(): void {
    this.#closing.abort(new DpsError('CANCELLED', 'the file was closed'))
    this.#session.close()
  }

  /**
   * Loads a chunk through the shared cache. Resolves to undefined if neither this node nor any
   * holder provides it.
   */
  #load(digest: Digest, ids: RequestIds): Promise<Uint8Array | undefined> {
    const key = digestKey(digest)
    if (this.#missing.has(key)) return Promise.resolve(undefined)
    const before = this.#recent.peek(key)
    if (before !== undefined) return before
    const loading = this.#fetch(digest, ids).then(
      (bytes) => {
        if (bytes === undefined) this.#recent.delete(key)
        return bytes
      },
      (error) => {
        this.#recent.delete(key)
        throw error
      },
    )
    loading.catch(() => {})
    this.#recent.set(key, loading, { size: this.#countedBytes })
    return loading
  }

  async #fetch(digest: Digest, ids: RequestIds): Promise<Uint8Array | undefined> {
    const { signal } = this.#closing
    const here = await getIfIntact(this.#components.store, digest, signal)
    return here ?? this.#fetchFromHolders(digest, undefined, { ...requestIdsOf(ids), signal })
  }

  /**
   * Fetches a chunk from the members that have it. Returns undefined if none of them provides it.
   */
  async #fetchFromHolders(
    digest: Digest,
    into: Uint8Array | undefined,
    options: AbortOptions & RequestIds,
  ): Promise<Uint8Array | undefined> {
    const { signal } = options
    const key = digestKey(digest)
    const holders = this.#holders.get(key)
    if (holders === undefined) return undefined
    const { sizeBytes } = this.#chunks.get(key)!
    const ref = { cid: cidOf('chunk', digest), sizeBytes, holders, onlyHolders: true }
    try {
      return await this.#session.fetch(ref, into, options)
    } catch {
      signal?.throwIfAborted()
      this.#closing.signal.throwIfAborted()
      await raceSignal(this.#findChunks(options), signal)
      return undefined
    }
  }

  /** Derives the holders of each chunk from the members that have each slice. */
  #assumeIntact(bySlice: SliceHolders['bySlice']): void {
    const holders = new Map<string, string[]>()
    for (const [slice, members] of bySlice.entries()) {
      if (members.length === 0) continue
      for (const { digest } of sliceChunks(this.map, this.encoded, slice)) {
        const key = digestKey(digest)
        if (this.#chunks.has(key)) holders.set(key, union(holders.get(key) ?? [], members))
      }
    }
    this.#setHolders(holders, new Set([...this.#chunks.keys()].filter((key) => !holders.has(key))))
    this.#isAssumed = true
  }

  /** Asks the members which of the extent's chunks they have. Concurrent calls share one query. */
  #findChunks(ids: RequestIds): Promise<void> {
    this.#finding ??= this.#askMembers(ids).finally(() => {
      this.#finding = undefined
    })
    return this.#finding
  }

  async #askMembers(ids: RequestIds): Promise<void> {
    const { signal } = this.#closing
    const chunks = [...this.#chunks]
    const cids = chunks.map(([, { digest }]) => cidOf('chunk', digest))
    const { network, store } = this.#components
    const [members, here] = await Promise.all([
      network.membersWith(cids, { ...requestIdsOf(ids), signal }),
      store.has(cids.map(digestOf), { signal }),
    ])
    const holders = new Map<string, string[]>()
    const missing = new Set<string>()
    for (const [i, [key]] of chunks.entries()) {
      if (members[i]!.length > 0) holders.set(key, members[i]!)
      else if (!here[i]) missing.add(key)
    }
    this.#setHolders(holders, missing)
    this.#isAssumed = false
  }

  #setHolders(holders: Map<string, string[]>, missing: Set<string>): void {
    const stripes = this.map.parity.map((_, at) => {
      const { shards, dataShards } = stripeAt(this.map, at)
      return shards.slice(0, dataShards).map(({ digest }) => digestKey(digest))
    })
    this.#holders = holders
    this.#missing = missing
    this.#inCorruptStripes = new Set(
      stripes.filter((keys) => keys.some((key) => missing.has(key))).flat(),
    )
  }
}

/**
 * Fetches a manifest or header chunk of a slice. If the slice's own holders have lost it, the
 * holders of the other slices are asked, because two of the three header chunks are in every slice.
 */
async function fetchHeadBlock(
  session: ContentSession,
  ref: BlockRef,
  remote: SliceHolders | undefined,
  options: AbortOptions & RequestIds,
): Promise<Uint8Array> {
  if (remote === undefined) return session.fetch(ref, undefined, options)
  const from = (holders: readonly string[]) =>
    session.fetch({ ...ref, holders, onlyHolders: true }, undefined, options)
  return from(remote.own).catch((error) => {
    if (!['NOT_FOUND', 'DATA_LOSS'].includes(toDpsError(error).code)) throw error
    return from(union(...remote.bySlice))
  })
}

function union(...lists: readonly (readonly string[])[]): string[] {
  return [...new Set(lists.flat())]
}
