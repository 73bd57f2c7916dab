/**
 * Counts how many stored manifests and roots refer to each digest.
 *
 * There are two instances. One counts from all kept roots, for garbage collection. The other counts
 * from all public roots, for serving peers outside the cluster.
 *
 * The counts table has one entry per referenced digest. The entry records the number of edges from
 * counted manifests, whether the digest is a root, and whether it is a manifest whose own edges
 * have been counted (`expanded`).
 *
 * The invariant is that a manifest is expanded if and only if something refers to it as a manifest.
 * The distinction matters because the index of a segmented file lists manifests as plain chunks,
 * which doesn't keep their children. Any digest that violates the invariant is listed in the work
 * table.
 *
 * Counting is deferred: changing a root only adds a row to the work table in the same batch, so it
 * doesn't have to walk the root's manifests. The work is done later in rounds of bounded size. Each
 * round writes all its results in one batch, so a crash never leaves a round half done. If a
 * manifest is lost before its edges have been subtracted, everything is recounted from the roots.
 */
import type { CID } from 'multiformats/cid'
import type { AbortOptions } from '../../base/index.js'
import { batches, DpsError } from '../../base/index.js'
import {
  type ChunkKind,
  cidOf,
  compareDigests,
  type Digest,
  decodeManifest,
  digestKey,
  digestOfKey,
  digestRangeOf,
  formatCid,
  hasDiscoveryKey,
  manifestChildren,
} from '../../content/index.js'
import { wholePage } from '../../leveldb/index.js'
import type { ChunkStore } from '../chunks/chunk-store.js'
import { bytesTable, type MetaDb, type MetaRow } from './meta.js'

/**
 * Maximum number of work items per reference-counting round. Together with
 * `ROUND_MANIFEST_BYTES_MAX`, it bounds a round's batch size and the memory for its manifests.
 */
export const ROUND_ITEMS_MAX = 256
const ROUND_MANIFEST_BYTES_MAX = 8 * 1024 * 1024
const ENTRY_BYTES = 9
const RECOUNTED_TOGETHER = 512

const ROOT = 1
const EXPANDED = 2
const MANIFEST = 4

interface Entry {
  edges: number
  /** Number of edges that refer to the digest as a manifest, which is a subset of `edges`. */
  manifestEdges: number
  isRoot: boolean
  expanded: boolean
  manifest: boolean
  /** Whether the counts table already has an entry for the digest. */
  isSaved: boolean
}

/** A digest that is kept or public in its own right, and not because a manifest refers to it. */
export interface RootDigest {
  digest: Digest
  kind: ChunkKind
}

export interface ReferenceCountsInit {
  /** Base name of the tables: `name` holds the counts, and `name-work` holds the pending work. */
  name: string
  areRoots(digests: readonly Digest[]): Promise<boolean[]>
  /**
   * Checks whether a digest is currently being read. If so, it counts as a root and stays in the
   * work table.
   */
  isRead?(key: string): boolean
  /**
   * Runs `work` while changes to the roots are blocked, because a change during a counting round
   * would be lost.
   */
  exclusive<T>(work: () => Promise<T>): Promise<T>
  /** Called when a previously unreferenced digest gains a reference. */
  onReferenced?(key: string): void
  /**
   * Returns additional rows to write in the same batch in which digests lose their last reference
   * (`released`) or gain their first one (`referenced`).
   */
  rowsFor?(released: readonly Digest[], referenced: readonly Digest[]): Promise<MetaRow[]>
  /**
   * Whether to sync each counting round to disk. This is required if a needed chunk could be
   * deleted after a power failure that loses an earlier round but keeps a later one.
   */
  sync: boolean
  /** Called after each counting round, once its results are readable. */
  onRound?(): void
}

interface Round {
  /** The last digest that this counting round processed. */
  last: Digest
  /** Digests for which this counting round queued new work. */
  newWork: Digest[]
  /** True if any digest lost a reference in this counting round. */
  released: boolean
  unreadable: DpsError[]
}

export type MetaBatch = ReturnType<typeof batchOf>

export type CountsStore = Pick<ChunkStore, 'get' | 'info'>

/** Maintains persistent reference counts for all chunks that are reachable from a set of roots. */
export class ReferenceCounts {
  readonly #meta: MetaDb
  readonly #store: CountsStore
  readonly #init: ReferenceCountsInit
  readonly #entries: ReturnType<typeof bytesTable>
  readonly #work: ReturnType<typeof bytesTable>
  /**
   * True if everything must be recounted, because a manifest was deleted before its edges were
   * subtracted or a recount has not finished.
   */
  #needsRecount = false

  constructor(meta: MetaDb, store: CountsStore, init: ReferenceCountsInit) {
    this.#meta = meta
    this.#store = store
    this.#init = init
    this.#entries = bytesTable(meta, init.name)
    this.#work = bytesTable(meta, `${init.name}-work`)
  }

  /**
   * Adds a recount request for a root to `batch`, which must be the batch that modifies that root.
   */
  requestCount(batch: MetaBatch, { digest, kind }: RootDigest): void {
    batch.put(digest, workOf(kind === 'manifest'), { sublevel: this.#work })
  }

  /**
   * Processes as many pending reference count updates as possible.
   *
   * @returns an error for each referenced manifest that can't be read. Its update stays pending
   */
  async settle({ signal }: AbortOptions): Promise<DpsError[]> {
    while (true) {
      const unreadable: DpsError[] = []
      let after: Digest | undefined
      // True if a round added work for digests that this pass has already processed. Work added by
      // concurrent pin changes is left to the next call, so that this call terminates.
      let hasEarlierWork = false
      let released = false
      while (true) {
        signal?.throwIfAborted()
        const round = await this.nextRound(after)
        if (round === undefined) break
        unreadable.push(...round.unreadable)
        after = round.last
        const { last } = round
        hasEarlierWork ||= round.newWork.some((digest) => compareDigests(digest, last) <= 0)
        released ||= round.released
      }
      // After a release, the unreadable manifests may no longer be referenced, so check them again.
      if (!hasEarlierWork && !(released && unreadable.length > 0)) return unreadable
    }
  }

  /**
   * Runs one round of pending reference count updates, starting after the digest `after`.
   *
   * @returns undefined, without doing anything, if fewer than `least` digests have pending updates
   */
  async nextRound(after: Digest | undefined, least = 1): Promise<Round | undefined> {
    const page = { ...(after && { gt: after }), limit: ROUND_ITEMS_MAX }
    const round = await this.#init.exclusive(async () => {
      const rows = await wholePage<Digest, Uint8Array>(this.#work, page)
      return rows.length < least ? undefined : this.#round(rows)
    })
    if (round !== undefined) this.#init.onRound?.()
    return round
  }

  /**
   * Lists the needed blocks whose reference count updates are still pending. These blocks and their
   * children may be missing from the counts.
   */
  async uncounted(): Promise<CID[]> {
    const rows = await this.#work.iterator().all()
    const digests = rows.map(([digest]) => digest)
    const roots = await this.#init.areRoots(digests)
    const entries = await this.#entries.getMany(digests)
    return rows
      .filter((_, i) => roots[i] || decode(entries[i]).edges > 0)
      .map(([digest, work]) => cidOf(work[0] === MANIFEST ? 'manifest' : 'chunk', digest))
  }

  /** Whether the counts are unreliable and must be rebuilt with {@link recount}. */
  get needsRecount(): boolean {
    return this.#needsRecount
  }

  async #round(rows: readonly [Digest, Uint8Array][]): Promise<Round> {
    const entries = new Map<string, Entry>()
    const touched = new Set<string>()
    await this.#load(
      rows.map(([digest]) => digest),
      entries,
    )
    const roots = await this.#init.areRoots(rows.map(([digest]) => digest))
    const read = new Set<string>()
    for (const [i, [digest, value]] of rows.entries()) {
      const key = digestKey(digest)
      const entry = entries.get(key)!
      if (!roots[i] && this.#init.isRead?.(key)) read.add(key)
      const isRoot = roots[i]! || read.has(key)
      if (isRoot && !entry.isRoot) this.#init.onReferenced?.(key)
      entry.isRoot = isRoot
      entry.manifest ||= value[0] === MANIFEST
    }
    const infos = await this.#store.info(rows.map(([digest]) => digest))
    const unreadable: DpsError[] = []
    const done: string[] = []
    const deltas = new Map<string, { delta: number; manifestDelta: number }>()
    let bytes = 0
    const selected = rows.filter((_, i) => {
      bytes += infos[i]?.sizeBytes ?? 0
      return i === 0 || bytes <= ROUND_MANIFEST_BYTES_MAX
    })
    // Read the manifests concurrently, so that their database calls are batched.
    const manifests = await Promise.all(
      selected.map(([digest]) => {
        const entry = entries.get(digestKey(digest))!
        return isWanted(entry) === entry.expanded ? undefined : this.#children(digest)
      }),
    )
    for (const [i, [digest]] of selected.entries()) {
      const key = digestKey(digest)
      const entry = entries.get(key)!
      const wanted = isWanted(entry)
      const children = manifests[i]
      if (children !== undefined) {
        if (children instanceof DpsError) {
          if (wanted) {
            unreadable.push(children)
            continue
          }
          // The manifest is gone, so its edges cannot be subtracted.
          this.#needsRecount = true
        } else {
          for (const child of children) {
            const childKey = digestKey(child.digest)
            const seen = deltas.get(childKey)
            const by = wanted ? 1 : -1
            deltas.set(childKey, {
              delta: (seen?.delta ?? 0) + by,
              manifestDelta: (seen?.manifestDelta ?? 0) + (child.kind === 'manifest' ? by : 0),
            })
          }
        }
        entry.expanded = wanted
      }
      if (!read.has(key)) done.push(key)
      touched.add(key)
    }
    await this.#load([...deltas.keys()].map(digestOfKey), entries)
    for (const [key, { delta, manifestDelta }] of deltas) {
      const entry = entries.get(key)!
      if (entry.edges === 0 && delta > 0) this.#init.onReferenced?.(key)
      entry.edges = Math.max(0, entry.edges + delta)
      entry.manifestEdges = Math.max(0, entry.manifestEdges + manifestDelta)
      touched.add(key)
    }
    const newWork = await this.#write(entries, touched, done)
    const released = [...deltas.values()].some(({ delta }) => delta < 0)
    return { last: selected.at(-1)![0], newWork, released, unreadable }
  }

  async #write(
    entries: ReadonlyMap<string, Entry>,
    touched: ReadonlySet<string>,
    done: readonly string[],
  ): Promise<Digest[]> {
    const finished = new Set(done)
    const newWork: Digest[] = []
    const rows: MetaRow[] = []
    const released: Digest[] = []
    const referenced: Digest[] = []
    for (const key of touched) {
      const entry = entries.get(key)!
      const digest = digestOfKey(key)
      const unused = entry.edges === 0 && !entry.isRoot && !entry.expanded
      if (unused) released.push(digest)
      else if (!entry.isSaved) referenced.push(digest)
      rows.push(
        unused
          ? { type: 'del', sublevel: this.#entries, key: digest }
          : { type: 'put', sublevel: this.#entries, key: digest, value: encode(entry) },
      )
      // This also covers digests whose work was finished in this round, but whose counts another
      // manifest then changed.
      if (isWanted(entry) !== entry.expanded) {
        newWork.push(digest)
        rows.push({ type: 'put', sublevel: this.#work, key: digest, value: workOf(true) })
      } else if (finished.has(key)) {
        rows.push({ type: 'del', sublevel: this.#work, key: digest })
      }
    }
    const further = (await this.#init.rowsFor?.(released, referenced)) ?? []
    if (rows.length > 0) await this.#meta.batch(rows.concat(further), { sync: this.#init.sync })
    return newWork
  }

  async #load(digests: readonly Digest[], into: Map<string, Entry>): Promise<void> {
    const missing = digests.filter((digest) => !into.has(digestKey(digest)))
    if (missing.length === 0) return
    const values = await this.#entries.getMany(missing)
    for (const [i, digest] of missing.entries()) into.set(digestKey(digest), decode(values[i]))
  }

  async #children(
    digest: Digest,
  ): Promise<Iterable<{ digest: Digest; kind: ChunkKind }> | DpsError> {
    const name = () => `manifest ${formatCid(cidOf('manifest', digest))}`
    const hint = 'run: dps-node verify --repair'
    try {
      const stored = await this.#store.get(digest)
      if (stored === undefined)
        return new DpsError('DATA_LOSS', `${name()} is not stored on this node`, { hint })
      return [...manifestChildren(decodeManifest(stored.bytes))]
    } catch (error) {
      const known = error instanceof DpsError && /DATA_LOSS|INVALID_ARGUMENT/.test(error.code)
      if (!known) throw error
      return new DpsError('DATA_LOSS', `${name()} cannot be read`, {
        cause: error,
        hint: error.hint ?? hint,
      })
    }
  }

  /**
   * Simulates releasing roots without modifying anything. The returned function releases one more
   * root on each call, and returns the additional bytes that this would free. Chunks that other
   * objects still refer to don't count.
   *
   * @param onFreed called for each block that would lose its last reference
   */
  simulateReleases(onFreed?: (digest: Digest) => void): (root: Digest) => Promise<number> {
    /**
     * The simulated reference count entries. An entry is retained only if it has lost a reference
     * but is still needed.
     */
    const changed = new Map<string, Entry>()
    return async (root) => {
      let bytes = 0
      const todo = [{ digests: [root], isRoot: true }]
      for (let next = todo.pop(); next !== undefined; next = todo.pop()) {
        await this.#load(next.digests, changed)
        const freed: Digest[] = []
        for (const digest of next.digests) {
          const entry = changed.get(digestKey(digest))
          if (entry === undefined) continue
          const wasNeeded = entry.isRoot || entry.edges > 0
          if (next.isRoot) entry.isRoot = false
          else entry.edges--
          if (entry.isRoot || entry.edges > 0) continue
          changed.delete(digestKey(digest))
          if (!wasNeeded) continue
          freed.push(digest)
          onFreed?.(digest)
          const children = entry.expanded ? await this.#children(digest) : undefined
          if (children === undefined || children instanceof DpsError) continue
          todo.push({ digests: [...children].map((child) => child.digest), isRoot: false })
        }
        for (const info of await this.#store.info(freed)) bytes += info?.sizeBytes ?? 0
      }
      return bytes
    }
  }

  /**
   * Checks whether each digest is referenced according to the reference counts, which may not
   * reflect pending updates yet.
   */
  async areReferenced(digests: readonly Digest[]): Promise<boolean[]> {
    const entries = await this.#entries.getMany([...digests])
    return entries.map((entry) => entry !== undefined)
  }

  /** Returns the referenced digest that has this discovery key. See {@link areReferenced}. */
  async find(key: Uint8Array): Promise<Digest | undefined> {
    for await (const digest of this.#entries.keys(digestRangeOf(key)))
      if (hasDiscoveryKey(digest, key)) return digest
    return undefined
  }

  /**
   * Filters the given digests down to roots that have neither a reference count nor a pending count
   * request. A root and its request are written in the same batch, so a non-empty result outside a
   * recount means that the counts are wrong.
   */
  async overlookedRoots(digests: readonly Digest[]): Promise<Digest[]> {
    const areRoots = await this.#init.areRoots(digests)
    const roots = digests.filter((_, i) => areRoots[i])
    if (roots.length === 0) return []
    // Recheck only these rare suspects under the lock, because it blocks pins and placements.
    return this.#init.exclusive(async () => {
      const [areStillRoots, entries, work] = await Promise.all([
        this.#init.areRoots(roots),
        this.#entries.getMany(roots),
        this.#work.getMany(roots),
      ])
      return roots.filter((_, i) => areStillRoots[i] && !entries[i] && !work[i])
    })
  }

  /**
   * Deletes all counts and requests a new count for every root. If it fails, {@link needsRecount}
   * stays true and the counts must not be used.
   *
   * @param finish the caller's final step, which records on disk that the recount has finished
   */
  async recount(
    roots: AsyncIterable<RootDigest>,
    finish: () => Promise<void>,
    { signal }: AbortOptions = {},
  ): Promise<void> {
    this.#needsRecount = true
    await this.#entries.clear()
    await this.#work.clear()
    for await (const page of batches(roots, RECOUNTED_TOGETHER)) {
      signal?.throwIfAborted()
      const batch = this.#meta.batch()
      for (const root of page) this.requestCount(batch, root)
      await batch.write()
    }
    await finish()
    this.#needsRecount = false
  }
}

function workOf(manifest: boolean): Uint8Array {
  return Uint8Array.of(manifest ? MANIFEST : 0)
}

function isWanted({ manifest, manifestEdges, isRoot }: Entry): boolean {
  return manifestEdges > 0 || (manifest && isRoot)
}

function encode({ edges, manifestEdges, isRoot, expanded, manifest }: Entry): Uint8Array {
  const out = new Uint8Array(ENTRY_BYTES)
  out[0] = (isRoot ? ROOT : 0) | (expanded ? EXPANDED : 0) | (manifest ? MANIFEST : 0)
  const view = new DataView(out.buffer)
  view.setUint32(1, edges)
  view.setUint32(5, manifestEdges)
  return out
}

function decode(value: Uint8Array | undefined): Entry {
  if (value === undefined || value.length !== ENTRY_BYTES) {
    const flags = { isRoot: false, expanded: false, manifest: false, isSaved: false }
    return { edges: 0, manifestEdges: 0, ...flags }
  }
  const flags = value[0]!
  const view = new DataView(value.buffer, value.byteOffset)
  return {
    edges: view.getUint32(1),
    manifestEdges: view.getUint32(5),
    isRoot: (flags & ROOT) !== 0,
    expanded: (flags & EXPANDED) !== 0,
    manifest: (flags & MANIFEST) !== 0,
    isSaved: true,
  }
}

function batchOf(meta: MetaDb) {
  return meta.batch()
}
