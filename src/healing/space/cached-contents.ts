/**
 * Tells the cache from garbage. Nothing refers to the chunks of either. The cache consists of the contents that were read
 * through this node or shared by it, and that the cluster has not deleted since. All other unreferenced chunks are garbage.
 *
 * The manifests of a content are only read while it is pending: from the time at which it is fetched or deleted, until
 * its chunks are in their group.
 *
 * Chunks that are older than these records count as cache too. After the loss of `meta/`, they may belong to pins that a
 * person wants to add again.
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
import { contentOf, contentOfKey, type Metadata, PREFIX } from '../../metadata/index.js'
import type { ChunkInfo, ChunkStore, References } from '../../store/index.js'

export interface CachedContentsComponents {
  metadata: Pick<Metadata, 'read' | 'onApplied'>
  store: Pick<ChunkStore, 'get' | 'has' | 'nextSequence'>
  references: Pick<References, 'onShare'>
  /** See docs/internals/formats.md#meta. */
  table: Table
  clock?: MonotonicClock
}

/** Whether a chunk has some property, for example whether it belongs to the cache. */
export type ChunkPredicate = (chunk: ChunkInfo) => boolean

/** The row with the store's sequence at which the records began. */
const SINCE = 'since'
/** Prefixes of CIDs. The value of both rows is 1 for contents of the cluster, else 0. */
const CONTENT = 'content '
const PENDING = 'pending '
/** A content stays pending for at least half of this time after its last note, because its chunks come later. */
const ACTIVE_MS = 2 * 60_000
const PAGE_ROWS = 256

export class CachedContents implements Part {
  readonly serviceId = 'cached-contents'
  readonly #components: CachedContentsComponents
  #since = 0
  /** When the contents that are being fetched were noted, by CID. The oldest is first. */
  readonly #active = new Map<string, number>()
  /** False while the table has no content, which is the usual case on a node that has all files. */
  #hasAny = false
  /** Looks up the contents that the cluster has deleted. */
  readonly #deletions = new SerialQueue()
  #stopListening: (() => void)[] = []

  constructor(components: CachedContentsComponents) {
    this.#components = components
  }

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
    // A disk that was replaced begins with small sequences again.
    this.#since = Math.min(since, store.nextSequence)
    if (saved !== undefined && since === this.#since) return
    await table.put(SINCE, Buffer.from(String(this.#since))).catch(() => {})
  }

  async stop(): Promise<void> {
    for (const stop of this.#stopListening.splice(0)) stop()
    await this.#deletions.settled()
  }

  /**
   * Records that a content is being read. Call it for each block that is fetched. Never fails: without the record, the
   * chunks are only freed sooner.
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

  /** Makes those of the contents pending that are cached. */
  async #doubt(cids: readonly CID[]): Promise<void> {
    const { table } = this.#components
    const texts = cids.map(formatCid)
    const values = await table.getMany(texts.map((text) => CONTENT + text))
    await table.batch(
      values.flatMap((value, i) => (value ? { type: 'put', key: PENDING + texts[i], value } : [])),
    )
  }

  /** Whether the cluster has this content, according to this node's replica. */
  async isOfCluster(cid: CID): Promise<boolean> {
    const view = await this.#components.metadata.read({ stale: true }).catch(() => undefined)
    return view !== undefined && contentOf(view, cid.bytes) !== undefined
  }

  /** Returns a test for whether a chunk that is in no group yet belongs to the cache. */
  async find(options: AbortOptions = {}): Promise<ChunkPredicate> {
    const found = new Set<number>()
    for await (const rows of this.#rows(PENDING, options)) {
      const cids = rows.filter(({ isDeleted }) => !isDeleted).map(({ cid }) => cid)
      for await (const _ of this.#blocks(cids, options, found));
    }
    return ({ digest, sequence }) => sequence < this.#since || found.has(prefixOf(digest))
  }

  /**
   * Passes the blocks of the contents that are no longer being fetched, or that the cluster has deleted, to `apply`. These
   * contents are then no longer pending.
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
      // A content may have been noted again meanwhile.
      const remove = (prefix: string, cids: CID[]) =>
        cids.flatMap((cid): TableOp[] =>
          isActive(cid) ? [] : [{ type: 'del', key: prefix + formatCid(cid) }],
        )
      await table.batch([...remove(PENDING, [...deleted, ...fetched]), ...remove(CONTENT, gone)])
    }
  }

  /** Lists the blocks of the cached contents that begin with these chunks, as far as their manifests are stored. */
  async *blocksBelow(chunks: readonly ChunkInfo[], options: AbortOptions): AsyncGenerator<Digest> {
    const manifests = chunks.filter(({ kind }) => kind === 'manifest')
    yield* this.#blocks(await this.#beginningWith(manifests), options)
  }

  /** Forgets the contents that begin with these chunks, because they were freed. */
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

  /** Finds contents whose deletion this node has missed, for example because it got a snapshot. For scrubbing. */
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

  /** Returns a test for whether a chunk belongs to these contents, as far as their manifests are stored. */
  async chunksOf(
    cids: AsyncIterable<CID> | Iterable<CID>,
    options: AbortOptions = {},
  ): Promise<ChunkPredicate> {
    const found = new Set<number>()
    for await (const _ of this.#blocks(cids, options, found));
    return ({ digest }) => found.has(prefixOf(digest))
  }

  /** Lists the blocks of contents, as far as their manifests are stored. Adds them to `found`, and skips those in it. */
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

/** The keys with a prefix that ends with a space. */
function rangeOf(prefix: string): { gte: string; lt: string } {
  return { gte: prefix, lt: `${prefix.trimEnd()}!` }
}

/** Six bytes save memory. If two digests begin alike, garbage stays as long as the cache. */
function prefixOf(digest: Digest): number {
  return Buffer.from(digest.buffer, digest.byteOffset, 6).readUIntBE(0, 6)
}
