/**
 * Tells the cache from garbage. Nothing refers to the chunks of either. The cache consists of the contents that were read
 * through this node and that the cluster has not deleted since. All other unreferenced chunks are garbage.
 *
 * Chunks that are older than these records count as cache too. After the loss of `meta/`, they may belong to pins that a
 * person wants to add again.
 */
import type { CID } from 'multiformats/cid'
import { type AbortOptions, type Part, type Table, toDpsError } from '../../base/index.js'
import {
  type Digest,
  decodeManifest,
  digestOf,
  formatCid,
  kindOf,
  manifestChildren,
  parseCid,
} from '../../content/index.js'
import { contentOf, type StateReader } from '../../metadata/index.js'
import type { ChunkInfo, ChunkStore, References } from '../../store/index.js'

export interface CachedContentsComponents {
  metadata: StateReader
  store: Pick<ChunkStore, 'get' | 'has' | 'nextSequence'>
  references: Pick<References, 'shared'>
  /** The contents that were read here, by CID. The value is 1 for those of the cluster, else 0. */
  table: Table
}

/** Whether an unreferenced chunk belongs to the cache. */
export type ChunkPredicate = (chunk: ChunkInfo) => boolean

/** The row with the store's sequence at which the records began. */
const SINCE = 'since'

export class CachedContents implements Part {
  readonly serviceId = 'cached-contents'
  #since = 0
  readonly #components: CachedContentsComponents
  /** True if a content was noted since the last search began. */
  #isNoting = false

  constructor(components: CachedContentsComponents) {
    this.#components = components
  }

  async start(): Promise<void> {
    const { store, table } = this.#components
    const saved = await table.get(SINCE)
    const since = saved === undefined ? store.nextSequence : Number(Buffer.from(saved).toString())
    // A disk that was replaced begins with small sequences again.
    this.#since = Math.min(since, store.nextSequence)
    if (saved !== undefined && since === this.#since) return
    await table.put(SINCE, Buffer.from(String(this.#since))).catch(() => {})
  }

  /** Records that a content is being read. Never fails: without the record, its chunks are only freed sooner. */
  async note(cid: CID): Promise<void> {
    this.#isNoting = true
    try {
      const value = Uint8Array.of(Number(await this.isOfCluster(cid)))
      await this.#components.table.put(formatCid(cid), value)
    } catch {}
  }

  /** Whether the cluster has this content, according to this node's replica. */
  async isOfCluster(cid: CID): Promise<boolean> {
    const view = await this.#components.metadata.read({ stale: true }).catch(() => undefined)
    return view !== undefined && contentOf(view, cid.bytes) !== undefined
  }

  /**
   * Returns a test for whether a chunk belongs to the cache. Reads all cached manifests, and forgets contents that are
   * no longer stored.
   */
  async find(options: AbortOptions = {}): Promise<ChunkPredicate> {
    const { metadata, store, references, table } = this.#components
    // A content that was noted since the last search may still wait for its first block.
    const mayForget = !this.#isNoting
    this.#isNoting = false
    const view = await metadata.read({ ...options, stale: true }).catch(() => undefined)
    const found = new Set<number>()
    const deleted = new Set<string>()
    for await (const [key, [wasOfCluster]] of table.iterator({})) {
      options.signal?.throwIfAborted()
      if (key === SINCE) continue
      const cid = parseCid(key)
      const isDeleted = wasOfCluster === 1 && view && contentOf(view, cid.bytes) === undefined
      const [isStored] = await store.has([digestOf(cid)], options)
      if (isDeleted) deleted.add(key)
      else if (isStored) await this.#add(cid, found, options)
      if (!isStored && (mayForget || isDeleted)) await table.del(key).catch(() => {})
    }
    for await (const cids of references.shared(options)) {
      for (const cid of cids) if (!deleted.has(formatCid(cid))) await this.#add(cid, found, options)
    }
    return ({ digest, sequence }) => sequence < this.#since || found.has(prefixOf(digest))
  }

  /** Returns a test for whether a chunk belongs to these contents, as far as their manifests are stored. */
  async chunksOf(
    cids: AsyncIterable<CID> | Iterable<CID>,
    options: AbortOptions = {},
  ): Promise<ChunkPredicate> {
    const found = new Set<number>()
    for await (const cid of cids) await this.#add(cid, found, options)
    return ({ digest }) => found.has(prefixOf(digest))
  }

  /** Adds the blocks of a content, as far as its manifests are stored. */
  async #add(root: CID, found: Set<number>, options: AbortOptions): Promise<void> {
    const todo = [{ digest: digestOf(root), kind: kindOf(root) }]
    for (let block = todo.pop(); block !== undefined; block = todo.pop()) {
      if (found.has(prefixOf(block.digest))) continue
      found.add(prefixOf(block.digest))
      if (block.kind !== 'manifest') continue
      try {
        const stored = await this.#components.store.get(block.digest, options)
        if (stored === undefined) continue
        for (const child of manifestChildren(decodeManifest(stored.bytes))) todo.push(child)
      } catch (error) {
        const { code } = toDpsError(error)
        if (code !== 'DATA_LOSS' && code !== 'INVALID_ARGUMENT') throw error
      }
    }
  }
}

/** Six bytes save memory. If two digests begin alike, garbage stays as long as the cache. */
function prefixOf(digest: Digest): number {
  return Buffer.from(digest.buffer, digest.byteOffset, 6).readUIntBE(0, 6)
}
