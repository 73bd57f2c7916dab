/**
 * Distinguishes cached chunks from garbage, both of which are unreferenced. The cache consists of
 * the objects that were read through or shared by this node and that the cluster has not deleted
 * since. All other unreferenced chunks are garbage.
 *
 * An object's manifests are read only while it is pending, which lasts from when it is fetched or
 * deleted until its chunks have been sorted into their group.
 *
 * Chunks that predate these records also count as cache, because after `meta/` is lost they may
 * belong to pins that the user wants to add again.
 */
import type { CID } from 'multiformats/cid'
import {
  type AbortOptions,
  batches,
  type MonotonicClock,
  type Part,
  SerialQueue,
  systemClock,
  type Table,
  type TableOp,
  toDpsError,
} from '../../base/index.js'
import {
  cidOf,
  cidOfBytes,
  type Digest,
  decodeManifest,
  digestOf,
  formatCid,
  kindOf,
  manifestChildren,
  parseCid,
} from '../../content/index.js'
import {
  contentOf,
  contentOfKey,
  diskMembersOf,
  holdersOf,
  type Metadata,
  type NodeRecord,
  PREFIX,
} from '../../metadata/index.js'
import type { ChunkInfo, ChunkStore, References } from '../../store/index.js'

export interface CachedContentsComponents {
  metadata: Pick<Metadata, 'read' | 'onApplied'>
  store: Pick<ChunkStore, 'get' | 'has' | 'nextSequence'>
  references: Pick<References, 'onShare'>
  /** Persists the cache records. See docs/internals/formats.md#meta. */
  table: Table
  clock?: MonotonicClock
}

/** Tests a chunk for some property, for example whether it belongs to the cache. */
export type ChunkPredicate = (chunk: ChunkInfo) => boolean

/** Key of the row that holds the store's sequence number from when cache tracking started. */
const SINCE = 'since'
/**
 * Key prefixes for the rows of cached objects and pending objects. Each prefix is followed by a
 * CID. The row's value is 1 if the object belongs to the cluster, and 0 otherwise.
 */
const CONTENT = 'content '
const PENDING = 'pending '
/**
 * How long an object is assumed to be still being fetched after it was recorded. It stays pending
 * for at least half this time after the last call to `note`, because its chunks arrive later.
 */
const ACTIVE_MS = 2 * 60_000
const PAGE_ROWS = 256

/**
 * Service that records which unreferenced objects are cached, so that the collector can tell them
 * from garbage.
 */
export class CachedContents implements Part {
  readonly serviceId = 'cached-contents'
  readonly #components: CachedContentsComponents
  #since = 0
  /** Time at which each object that is being fetched was recorded, keyed by CID, oldest first. */
  readonly #active = new Map<string, number>()
  /** False if no cached objects are recorded, which is usual on a node that stores all files. */
  #hasAny = false
  /** Queue for looking up the objects that the cluster has deleted. */
  readonly #deletions = new SerialQueue()
  #stopListening: (() => void)[] = []

  constructor(components: CachedContentsComponents) {
    this.#components = components
  }

  /**
   * Subscribes to shares and deletions, and loads the sequence number at which cache tracking
   * started.
   */
  async start(): Promise<void> {
    const { metadata, store, references, table } = this.#components
    for await (const _ of table.iterator({ ...rangeOf(CONTENT), limit: 1 })) this.#hasAny = true
    this.#stopListening = [
      references.onShare((cid) => this.note(cid)),
      metadata.onApplied(
        (keys, state) => {
          if (keys === 'all' || !this.#hasAny) return
          const deleted = keys.flatMap((key) => {
            const fileId = contentOfKey(key)
            return fileId === undefined || state.get(key) !== undefined ? [] : cidOfBytes(fileId)
          })
          if (deleted.length > 0) this.#deletions.run(() => this.#doubt(deleted)).catch(() => {})
        },
        [PREFIX.contents],
      ),
    ]
    const saved = await table.get(SINCE)
    const since = saved === undefined ? store.nextSequence : Number(Buffer.from(saved).toString())
    // A replacement disk starts again with low sequence numbers.
    this.#since = Math.min(since, store.nextSequence)
    if (saved !== undefined && since === this.#since) return
    await table.put(SINCE, Buffer.from(String(this.#since))).catch(() => {})
  }

  /** Unsubscribes and waits for queued deletions to be processed. */
  async stop(): Promise<void> {
    for (const stop of this.#stopListening.splice(0)) stop()
    await this.#deletions.settled()
  }

  /**
   * Records that an object is being read. Call it for each block that is fetched. It never fails,
   * because a missing record only causes the chunks to be freed sooner.
   */
  async note(cid: CID): Promise<void> {
    const text = formatCid(cid)
    if (this.#ageMs(text) < ACTIVE_MS / 2) return
    this.#active.delete(text)
    for (const old of this.#active.keys()) {
      if (this.#ageMs(old) < ACTIVE_MS) break
      this.#active.delete(old)
    }
    this.#active.set(text, this.#nowMs())
    this.#hasAny = true
    try {
      const value = Uint8Array.of(Number(await this.isOfCluster(cid)))
      const put = (prefix: string): TableOp => ({ type: 'put', key: prefix + text, value })
      await this.#components.table.batch([put(CONTENT), put(PENDING)])
    } catch {}
  }

  #nowMs(): number {
    return (this.#components.clock ?? systemClock).monotonicMs()
  }

  #ageMs(text: string): number {
    return this.#nowMs() - (this.#active.get(text) ?? Number.NEGATIVE_INFINITY)
  }

  /**
   * Marks the given objects as pending if they are cached, so that their chunks are classified
   * again.
   */
  async #doubt(cids: readonly CID[]): Promise<void> {
    const { table } = this.#components
    const texts = cids.map(formatCid)
    const values = await table.getMany(texts.map((text) => CONTENT + text))
    await table.batch(
      values.flatMap((value, i) => (value ? { type: 'put', key: PENDING + texts[i], value } : [])),
    )
  }

  /** Checks whether an object belongs to the cluster, according to this node's replica. */
  async isOfCluster(cid: CID): Promise<boolean> {
    const view = await this.#components.metadata.read({ stale: true }).catch(() => undefined)
    return view !== undefined && contentOf(view, cid.bytes) !== undefined
  }

  /**
   * Checks whether this node should cache content. A host with protected disks doesn't cache a file
   * of the drive if one of them has it, or if its own disk stores only metadata. Never rejects.
   */
  async isCacheable(cid: CID, records: readonly NodeRecord[], self: string): Promise<boolean> {
    const own = records.find(({ peerId }) => peerId === self)
    const disks = diskMembersOf(records, self).map(({ peerId }) => peerId)
    if (disks.length === 0) return true
    const view = await this.#components.metadata.read({ stale: true }).catch(() => undefined)
    if (view === undefined || contentOf(view, cid.bytes) === undefined) return true
    return own?.kind !== 'witness' && !holdersOf(view, cid.bytes).some((id) => disks.includes(id))
  }

  /** Returns a predicate that tests whether an unclassified chunk belongs to the cache. */
  async find(options: AbortOptions = {}): Promise<ChunkPredicate> {
    const found = new Set<number>()
    for await (const rows of this.#rows(PENDING, options)) {
      const cids = rows.filter(({ isDeleted }) => !isDeleted).map(({ cid }) => cid)
      for await (const _ of this.#blocks(cids, options, found));
    }
    return ({ digest, sequence }) => sequence < this.#since || found.has(prefixOf(digest))
  }

  /**
   * Calls `apply` with the blocks of all pending objects that have finished fetching or that the
   * cluster has deleted, and then clears their pending state.
   */
  async takeChanges(
    apply: (digests: AsyncIterable<Digest>, isCached: boolean) => Promise<void>,
    options: AbortOptions = {},
  ): Promise<void> {
    const { store, table } = this.#components
    const isActive = (cid: CID) => this.#ageMs(formatCid(cid)) < ACTIVE_MS
    await this.#deletions.settled()
    for await (const rows of this.#rows(PENDING, options)) {
      const deleted = rows.filter(({ isDeleted }) => isDeleted).map(({ cid }) => cid)
      const fetched = rows.flatMap(({ cid, isDeleted }) => (isDeleted || isActive(cid) ? [] : cid))
      for (const cid of deleted) this.#active.delete(formatCid(cid))
      await apply(this.#blocks(deleted, options), false)
      await apply(this.#blocks(fetched, options), true)
      const isStored = await store.has(fetched.map(digestOf), options)
      const gone = [...deleted, ...fetched.filter((_, i) => !isStored[i])]
      // Rows are kept for objects that were read again in the meantime.
      const remove = (prefix: string, cids: CID[]) =>
        cids.flatMap((cid): TableOp[] =>
          isActive(cid) ? [] : [{ type: 'del', key: prefix + formatCid(cid) }],
        )
      await table.batch([...remove(PENDING, [...deleted, ...fetched]), ...remove(CONTENT, gone)])
    }
  }

  /**
   * Lists the blocks of the cached objects whose roots are among the given chunks. Blocks below a
   * missing manifest are omitted.
   */
  async *blocksBelow(chunks: readonly ChunkInfo[], options: AbortOptions): AsyncGenerator<Digest> {
    const manifests = chunks.filter(({ kind }) => kind === 'manifest')
    yield* this.#blocks(await this.#beginningWith(manifests), options)
  }

  /** Removes the records of the cached objects whose roots are among the given freed chunks. */
  async forget(chunks: readonly ChunkInfo[]): Promise<void> {
    const known = (await this.#beginningWith(chunks)).map(formatCid)
    for (const text of known) this.#active.delete(text)
    await this.#components.table.batch(known.map((text) => ({ type: 'del', key: CONTENT + text })))
  }

  async #beginningWith(chunks: readonly ChunkInfo[]): Promise<CID[]> {
    if (!this.#hasAny) return []
    const cids = chunks.map(({ kind, digest }) => cidOf(kind, digest))
    const values = await this.#components.table.getMany(cids.map((cid) => CONTENT + formatCid(cid)))
    return cids.filter((_, i) => values[i] !== undefined)
  }

  /**
   * Finds cached objects whose deletion this node has missed, for example because it installed a
   * snapshot. Used by the scrubber.
   */
  async check(options: AbortOptions = {}): Promise<void> {
    for await (const rows of this.#rows(CONTENT, options)) {
      const isStored = await this.#components.store.has(
        rows.map(({ cid }) => digestOf(cid)),
        options,
      )
      await this.#doubt(
        rows.flatMap(({ cid, isDeleted }, i) => (isDeleted || !isStored[i] ? cid : [])),
      )
    }
  }

  async *#rows(
    prefix: string,
    options: AbortOptions,
  ): AsyncGenerator<{ cid: CID; isDeleted: boolean }[]> {
    const { metadata, table } = this.#components
    for await (const rows of batches(table.iterator(rangeOf(prefix)), PAGE_ROWS)) {
      options.signal?.throwIfAborted()
      const view = await metadata.read({ ...options, stale: true }).catch(() => undefined)
      yield rows.map(([key, [wasOfCluster]]) => {
        const cid = parseCid(key.slice(prefix.length))
        const isMissing = view !== undefined && contentOf(view, cid.bytes) === undefined
        return { cid, isDeleted: wasOfCluster === 1 && isMissing }
      })
    }
  }

  /**
   * Returns a predicate that tests whether a chunk belongs to any of the given objects. Chunks
   * below a missing manifest do not match.
   */
  async chunksOf(
    cids: AsyncIterable<CID> | Iterable<CID>,
    options: AbortOptions = {},
  ): Promise<ChunkPredicate> {
    const found = new Set<number>()
    for await (const _ of this.#blocks(cids, options, found));
    return ({ digest }) => found.has(prefixOf(digest))
  }

  /**
   * Lists the blocks of the given objects, omitting any below a missing manifest. Blocks already in
   * `found` are skipped, and new ones are added to it.
   */
  async *#blocks(
    roots: AsyncIterable<CID> | Iterable<CID>,
    options: AbortOptions,
    found = new Set<number>(),
  ): AsyncGenerator<Digest> {
    for await (const root of roots) {
      const todo = [{ digest: digestOf(root), kind: kindOf(root) }]
      for (let block = todo.pop(); block !== undefined; block = todo.pop()) {
        if (found.has(prefixOf(block.digest))) continue
        found.add(prefixOf(block.digest))
        yield block.digest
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
}

/** Returns the range of all keys that start with `prefix`, which must end with a space. */
function rangeOf(prefix: string): { gte: string; lt: string } {
  return { gte: prefix, lt: `${prefix.trimEnd()}!` }
}

/**
 * Shortens a digest to six bytes to save memory. A collision only causes a garbage chunk to be
 * treated as cached.
 */
function prefixOf(digest: Digest): number {
  return Buffer.from(digest.buffer, digest.byteOffset, 6).readUIntBE(0, 6)
}
