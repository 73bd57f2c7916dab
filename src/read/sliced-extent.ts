/**
 * Reads an erasure coded extent: asks the holders which chunks they have, and calculates the others.
 *
 * Each slice contains the map of all slices. So the chunks can be found as long as enough holders answer.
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
  sliceCount,
  stripeAt,
} from '../content/index.js'
import type { ExtentCoding } from '../metadata/index.js'
import { type RequestIds, requestIdsOf } from '../observability/index.js'
import type { ChunkStore } from '../store/index.js'
import { getIfIntact } from './fetch-run.js'
import type { ContentSession, FilesNetwork } from './network.js'

/** If no holder sends a byte for this long, the chunk is calculated from other chunks. */
const STALL_MS = 10_000
const ATTEMPTS_MAX = 3
/**
 * Limits the memory for loaded chunks. They stay in memory because the next chunks are often calculated from
 * them.
 */
const RECENT_BYTES_MAX = 16 * 1024 * 1024

/** Chunks that are loading or were loaded last, by digest. All extents of a file share them. */
export type SharedChunks = LRUCache<string, Promise<Uint8Array | undefined>>

/** Creates an empty LRU cache of 16 MiB for {@link SlicedExtent.open}. */
export function sharedChunks(): SharedChunks {
  return new LRUCache({ maxSize: RECENT_BYTES_MAX })
}

export interface SlicedExtentComponents {
  store: Pick<ChunkStore, 'get' | 'has'>
  network: Pick<FilesNetwork, 'openSession' | 'membersWith'>
}

/** An open erasure coded extent. It reads chunks from their holders, and rebuilds missing ones from the parity. */
export class SlicedExtent {
  /** The name of the slice from which the map was read. */
  readonly name: SliceHead['name']
  readonly map: StripeMap
  /** The chunk that contains the map. */
  readonly encoded: StripedChunk
  readonly #components: SlicedExtentComponents
  readonly #session: ContentSession
  readonly #blocks: SliceHead['blocks']
  /** The chunks of all stripes. */
  readonly #chunks = new Map<string, Digest>()
  /** The connected members that have a chunk, by its digest. Chunks that none has are left out. */
  #holders = new Map<string, string[]>()
  /** The chunks that neither this node nor a connected member has, by digest. */
  #missing = new Set<string>()
  /** The data chunks of the stripes that lack one of them, by digest. The missing one is calculated from them. */
  #inDamagedStripes = new Set<string>()
  #finding: Promise<void> | undefined
  readonly #recent: SharedChunks
  /** What each chunk counts in `#recent`. One stripe always fits, also if it is larger than the limit. */
  readonly #countedBytes: number
  readonly #closing = new AbortController()

  private constructor(
    components: SlicedExtentComponents,
    session: ContentSession,
    head: SliceHead,
    recent: SharedChunks,
  ) {
    // All chunks that are being loaded listen to it.
    setMaxListeners(0, this.#closing.signal)
    this.#components = components
    this.#session = session
    this.#recent = recent
    this.name = head.name
    this.map = head.map
    this.encoded = head.encoded
    this.#blocks = head.blocks
    for (const { digest } of head.map.chunks) this.#chunks.set(digestKey(digest), digest)
    for (const digest of head.map.parity.flat()) this.#chunks.set(digestKey(digest), digest)
    const chunkBytes = Math.max(...head.map.chunks.map(({ sizeBytes }) => sizeBytes))
    const shareBytes = Math.floor(RECENT_BYTES_MAX / sliceCount(head.map.code))
    this.#countedBytes = Math.max(1, Math.min(chunkBytes, shareBytes))
  }

  /** Returns undefined if no slice can be read now. Close it after use. */
  static async open(
    components: SlicedExtentComponents,
    { slices }: Pick<ExtentCoding, 'slices'>,
    recent: SharedChunks,
    options: AbortOptions & RequestIds,
  ): Promise<SlicedExtent | undefined> {
    const { store, network } = components
    const cids = slices.map((fileId) => cidOfBytes(fileId))
    const here = await store.has(cids.map(digestOf), options)
    for (const [i, cid] of cids.entries()) {
      const source = { recent }
      const extent = here[i] && (await SlicedExtent.#openSlice(components, cid, source, options))
      if (extent) return extent
    }
    // This node has no slice, or the first chunks of its slice are damaged. Asks the members.
    const members = await network.membersWith(cids, options)
    for (const [i, cid] of cids.entries()) {
      const [from] = members[i]!
      if (from === undefined) continue
      const extent = await SlicedExtent.#openSlice(components, cid, { from, recent }, options)
      if (extent !== undefined) return extent
    }
    return undefined
  }

  /** Returns undefined if the first chunks of the slice can't be read now. */
  static async #openSlice(
    components: SlicedExtentComponents,
    cid: CID,
    { recent, ...source }: { from?: string; recent: SharedChunks },
    options: AbortOptions & RequestIds,
  ): Promise<SlicedExtent | undefined> {
    const { store, network } = components
    const session = network.openSession(cid, {
      timeoutMs: STALL_MS,
      membersOnly: true,
      ...source,
      ...requestIdsOf(options),
    })
    try {
      const head = await readSliceHead(cid, (block) => loadFrom(store, session, block, options))
      const extent = new SlicedExtent(components, session, head, recent)
      await extent.#findChunks(options)
      return extent
    } catch {
      session.close()
      options.signal?.throwIfAborted()
      return undefined
    }
  }

  /** The manifests of the files in this extent. */
  manifests(): CID[] {
    const chunks = [this.encoded, this.map.manifests].map(({ digest }) => digestKey(digest))
    const keys = [...this.#blocks.keys()].filter((key) => !chunks.includes(key))
    return keys.map((key) => cidOf('manifest', digestOfKey(key)))
  }

  /** Whether a block belongs to this extent. It may still be unreadable. */
  has(digest: Digest): boolean {
    const key = digestKey(digest)
    return this.#chunks.has(key) || this.#blocks.has(key)
  }

  /** @throws NOT_FOUND if the block is not in this extent, DATA_LOSS if too few shards of its stripe are left */
  async get(digest: Digest, options: AbortOptions & RequestIds): Promise<Uint8Array> {
    const load = (chunk: Pick<StripedChunk, 'digest'>) => {
      return raceSignal(this.#load(chunk.digest, options), options.signal)
    }
    for (let attempt = 1; ; attempt++) {
      try {
        // The rest of the stripe is being loaded now. After a pause, it may have left `#recent`.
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
        // Asks the holders again, because a busy one may have answered too late.
        await raceSignal(this.#findChunks(options), options.signal)
      }
    }
  }

  /** Like {@link get}. If possible, the bytes go from the network directly to `into`, and aren't kept. */
  async read(
    digest: Digest,
    into: Uint8Array,
    options: AbortOptions & RequestIds,
  ): Promise<Uint8Array> {
    const key = digestKey(digest)
    if (!this.#inDamagedStripes.has(key) && !this.#recent.has(key)) {
      const fetched = await this.#fetchFromHolders(digest, into, options)
      if (fetched !== undefined) return fetched
    }
    const bytes = await this.get(digest, options)
    copyBytes(into, bytes)
    return into.subarray(0, bytes.length)
  }

  peers(): string[] {
    return this.#session.peers()
  }

  close(): void {
    this.#closing.abort(new DpsError('CANCELLED', 'the file was closed'))
    this.#session.close()
  }

  /** Returns undefined if no holder sends the chunk. */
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

  /** Returns undefined if no holder sends the chunk. */
  async #fetchFromHolders(
    digest: Digest,
    into: Uint8Array | undefined,
    options: AbortOptions & RequestIds,
  ): Promise<Uint8Array | undefined> {
    const { signal } = options
    const holders = this.#holders.get(digestKey(digest))
    if (holders === undefined) return undefined
    try {
      return await this.#session.fetch({ cid: cidOf('chunk', digest), holders }, into, options)
    } catch {
      signal?.throwIfAborted()
      this.#closing.signal.throwIfAborted()
      await raceSignal(this.#findChunks(options), signal)
      return undefined
    }
  }

  /** Asks the members which chunks they have. */
  #findChunks(ids: RequestIds): Promise<void> {
    this.#finding ??= this.#askMembers(ids).finally(() => {
      this.#finding = undefined
    })
    return this.#finding
  }

  async #askMembers(ids: RequestIds): Promise<void> {
    const { signal } = this.#closing
    const chunks = [...this.#chunks]
    const cids = chunks.map(([, digest]) => cidOf('chunk', digest))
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
    const stripes = this.map.parity.map((_, at) => {
      const { shards, dataShards } = stripeAt(this.map, at)
      return shards.slice(0, dataShards).map(({ digest }) => digestKey(digest))
    })
    this.#holders = holders
    this.#missing = missing
    this.#inDamagedStripes = new Set(
      stripes.filter((keys) => keys.some((key) => missing.has(key))).flat(),
    )
  }
}

async function loadFrom(
  store: Pick<ChunkStore, 'get'>,
  session: ContentSession,
  cid: CID,
  options: AbortOptions & RequestIds,
): Promise<Uint8Array> {
  const here = await getIfIntact(store, digestOf(cid), options.signal)
  return here ?? (await session.fetch({ cid }, undefined, options))
}
