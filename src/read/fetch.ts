/** Fetches blocks from the local store or from peers, verifies them, and stores the new ones. */

import type { CID } from 'multiformats/cid'
import {
  type AbortOptions,
  copyOf,
  everyMs,
  type RunningOperations,
  streamEvents,
} from '../base/index.js'
import {
  decodeManifest,
  digestKey,
  digestOf,
  formatCid,
  kindOf,
  type LoadManifest,
  openRoot,
} from '../content/index.js'
import { requestIdsOf } from '../observability/index.js'
import type { ChunkStore, Lease, PinClaim, References } from '../store/index.js'
import { CacheWrites, ignoreDiskFull, NOT_CACHED, notingFetches } from './cache-writes.js'
import { FetchRun, type FetchRunComponents, getIfIntact } from './fetch-run.js'
import type { BlockRef, ContentSession, FilesNetwork } from './network.js'
import { outageNotice } from './outage-notice.js'
import { longerPinNotice } from './pin-notice.js'
import { ReusedChunks } from './reused-chunks.js'
import type { FetchEvent, FetchOptions } from './types.js'

/**
 * Maximum total size, in bytes, of blocks that have been returned to readers but not yet written to
 * the store.
 */
const ARRIVING_BYTES_MAX = 4 * 1024 * 1024
/**
 * Time, in milliseconds, for which the chunks of an interrupted download are kept so that it can be
 * resumed.
 */
const LEASE_TTL_MS = 3600 * 1000
/**
 * Interval, in milliseconds, at which a running fetch refreshes the cache record of its root. This
 * avoids one update per block.
 */
const NOTE_EVERY_MS = 1000
/** Default stall timeout: a fetch fails if no peer responds for this long. */
export const FETCH_TIMEOUT_MS = 30_000

export interface FetcherComponents extends FetchRunComponents {
  store: Pick<ChunkStore, 'put' | 'barrier' | 'has' | 'get' | 'stats'>
  /**
   * Takes pins, and the cache of files that the cluster doesn't have.
   * @default `store`
   */
  pinStore?: FetcherComponents['store']
  references: Pick<
    References,
    'openLease' | 'leaseWithId' | 'suspendedLeases' | 'pin' | 'arePublic'
  >
  running: RunningOperations
  network: FilesNetwork
  /** Called with the root of a file or folder whose blocks are about to be cached. */
  noteCached?(cid: CID): void
  /**
   * Checks whether the blocks below a root are worth caching on this node.
   * @default true
   */
  isCacheable?(root: CID): Promise<boolean>
}

/**
 * Watches a fetch, and fails it by rejecting. If a guarded fetch fails for any reason, the garbage
 * collector may free its blocks at once, so that a peer can't exceed a limit by aborting transfers.
 */
export interface FetchGuard {
  /** Called before any chunk is fetched. `load` fetches and stores manifests. */
  inspect(load: LoadManifest, signal: AbortSignal): Promise<void>
  /** Called for each block that a peer has sent, before it is stored. */
  onFetched(cid: CID, bytes: number): Promise<void>
}

/** How to pin what a fetch has stored. */
export interface FetchPin {
  name: string
  ttlMs?: number
  /** Who wants the pin, if it is not the owner. See `PinOptions.claim`. */
  claim?: PinClaim | undefined
  /** See `PinOptions.isRestored`. */
  isRestored?: boolean | undefined
  /** The fetch fails with RESOURCE_EXHAUSTED, before any chunk is stored, if the content is larger. */
  sizeBytesMax?: number
  guard?: FetchGuard | undefined
  /**
   * Called when everything is stored. It prevents the pin by rejecting.
   *
   * @param peers the ids of the peers that have sent data
   */
  approve(peers: string[], signal: AbortSignal): Promise<void>
}

export interface BlockOptions extends AbortOptions, Omit<BlockRef, 'cid'> {
  /**
   * Returns the bytes without waiting for them to be stored. Intended for callers that only read.
   */
  ahead?: boolean
  /**
   * Stores the bytes through this wrapper, which ignores a full disk. A full disk is also ignored
   * if `ahead` is set.
   */
  cache?: CacheWrites | undefined
  /** Takes the bytes instead of the default store, unless `cache` is set. */
  into?: FetcherComponents['store'] | undefined
  /** If true, the fetched block is not stored. */
  isTransient?: boolean
}

/**
 * Loads blocks from the local store or from peers, and stores the new ones. Its methods throw the
 * errors of `ContentSession`.
 */
export class Fetcher {
  readonly #components: FetcherComponents
  /** The chunks and manifests that are currently being written to the store, keyed by digest. */
  readonly #arriving = new Map<string, Uint8Array>()
  #arrivingBytes = 0

  constructor(components: FetcherComponents) {
    this.#components = components
  }

  /**
   * Fetches and stores everything below `cid`, and yields progress events. By the time the summary
   * is yielded, the data is durable, and pinned if requested. Without a pin, running out of disk
   * space is not an error; a notice reports that no copy was stored.
   *
   * @param options.from the id of a peer that has the data
   * @throws RESOURCE_EXHAUSTED if the data can't fit on the disk, or a folder has too many entries
   * @throws DATA_LOSS if a file doesn't match its SHA-256 hash
   */
  fetch(
    cid: CID,
    options: FetchOptions & { from?: string; pin?: FetchPin } = {},
  ): AsyncGenerator<FetchEvent> {
    return streamEvents<FetchEvent>(
      async (push, signal) => {
        const { references, network, noteCached } = this.#components
        const subject = formatCid(cid)
        const isOptional = options.pin === undefined
        if (isOptional && (await this.#components.isCacheable?.(options.root ?? cid)) === false)
          return await push(await this.#summaryOnly(cid, { ...options, signal }))
        const { store: ownStore, pinStore = ownStore, isOfCluster } = this.#components
        const isOfDrive =
          isOptional && (options.membersOnly || (await isOfCluster?.(options.root ?? cid)))
        const into = isOfDrive ? ownStore : pinStore
        const cache = isOptional ? new CacheWrites(into) : undefined
        const store = cache ?? into
        const note = () => isOptional && noteCached?.(options.root ?? cid)
        note()
        const init = { ttlMs: LEASE_TTL_MS, purpose: 'get', subject, isOptional }
        const lease = await references.openLease(init)
        const { root = cid, outageTimeoutMs } = options
        const mayShare = options.caller === undefined && !options.membersOnly
        const offer = mayShare ? await network.openOffer?.(root) : undefined
        const onOutage = () => void push(outageNotice(outageTimeoutMs!))
        const opened = network.openSession(root, {
          ...(outageTimeoutMs && { outage: { timeoutMs: outageTimeoutMs, onOutage } }),
          timeoutMs: options.timeoutMs || FETCH_TIMEOUT_MS,
          ...(options.from !== undefined && { from: options.from }),
          ...(options.membersOnly !== undefined && { membersOnly: options.membersOnly }),
          ...requestIdsOf(options),
        })
        const reused = new ReusedChunks(offer)
        const guard = options.pin?.guard
        const noting = notingFetches(opened, everyMs(NOTE_EVERY_MS, note))
        const session = reused.offering(guard ? guarded(noting, guard) : noting)
        try {
          const run = new FetchRun(
            (cid, abort) => this.loadBlock(cid, session, lease, { ...abort, cache, into }),
            {
              ...this.#components,
              store: withHas(store, reused.recording(store)),
            },
            session,
            lease,
            push,
          )
          run.isOptional = isOptional
          run.offer = offer
          run.sizeBytesMax = options.pin?.sizeBytesMax
          run.maxEntries = options.maxEntries
          run.reportsFolder = options.reportsFolder === true
          await guard?.inspect(run.load, signal)
          const { kind, sizeBytes } = await run.root(cid, signal)
          await store.barrier({ signal })
          // Pin while the lease still protects the chunks, because garbage collection may start at
          // any time.
          await options.pin?.approve(session.peers(), signal)
          const earlier =
            options.pin && (await references.pin(cid, { ...options.pin, lease, isIntended: true }))
          if (earlier) await push(longerPinNotice(formatCid(cid), earlier))
          // Announce the pinned copy, because the original publisher may disappear.
          if (options.pin !== undefined) network.announceLater([cid])
          else if (cache?.isFull || !references.leaseWithId(lease.id)) await push(NOT_CACHED)
          // Never announce on a caller's behalf: a reader could otherwise publish a private file by
          // fetching each of its chunks.
          else if (options.caller === undefined)
            await this.#announceCopy(cid, reused, session.peers().length > 0)
          await push({
            type: 'summary',
            cid: formatCid(cid),
            kind,
            sizeBytes,
            chunks: run.chunks,
            resumedBytes: sizeBytes - run.fetchedBytes,
            peers: session.peers(),
          })
          // The fetch is complete, so the leases of earlier attempts are no longer needed.
          for (const left of references.suspendedLeases()) {
            if (left.purpose === 'get' && left.subject === subject)
              await left.release().catch(ignoreDiskFull)
          }
          await lease.release().catch(ignoreDiskFull)
        } catch (error) {
          // A suspended lease lets the next attempt resume, but no guard would count its chunks.
          await (guard ? lease.release() : lease.suspend()).catch(ignoreDiskFull)
          throw error
        } finally {
          session.close()
        }
      },
      options.signal,
      this.#components.running,
    )
  }

  /** Describes content that is read straight from its holders, and so has nothing to fetch. */
  async #summaryOnly(
    cid: CID,
    { root = cid, membersOnly = false, ...options }: FetchOptions,
  ): Promise<FetchEvent> {
    const timeoutMs = options.timeoutMs || FETCH_TIMEOUT_MS
    const init = { timeoutMs, membersOnly, ...requestIdsOf(options) }
    const session = this.#components.network.openSession(root, init)
    try {
      const load: LoadManifest = (block, where) =>
        this.loadBlock(block, session, undefined, { ...where, isTransient: true })
      const found =
        kindOf(cid) === 'chunk'
          ? { kind: 'file' as const, sizeBytes: (await load(cid, options)).length, chunks: 1 }
          : await openRoot(cid, load, options)
      const { kind, sizeBytes } = found
      const chunks = found.kind === 'file' ? found.chunks : 0
      const peers = session.peers()
      return {
        type: 'summary',
        cid: formatCid(cid),
        kind,
        sizeBytes,
        chunks,
        resumedBytes: 0,
        peers,
      }
    } finally {
      session.close()
    }
  }

  /**
   * Announces a complete copy to the swarm, unless it may contain private chunks. That check runs
   * in the background.
   */
  async #announceCopy(cid: CID, reused: ReusedChunks, hasFetched: boolean): Promise<void> {
    const { references, network, running, isOfCluster } = this.#components
    const announce = () => network.announceCopy(cid).catch(ignoreDiskFull)
    if (reused.isEmpty || (await isOfCluster?.(cid))) return announce()
    // What was only read here stays public for as long as its pin does, and no longer.
    if (!hasFetched) return
    const announceIfPublic = async (signal: AbortSignal) => {
      if (await reused.arePublic(references, { signal })) await announce()
    }
    // The fetch has succeeded even if the copy is never announced.
    running.run(undefined, announceIfPublic).catch(() => {})
  }

  /**
   * Fetches and stores the blocks below `cid` that are missing locally, and returns the number of
   * bytes fetched. The lease protects all blocks, including those that were already stored.
   */
  async complete(
    cid: CID,
    session: ContentSession,
    options: { lease: Lease; signal: AbortSignal; into?: FetcherComponents['store'] },
  ): Promise<number> {
    const { lease, signal, into = this.#components.store } = options
    const run = new FetchRun(
      (block, where) => this.loadBlock(block, session, lease, { ...where, into }),
      { ...this.#components, store: into },
      session,
      lease,
      () => undefined,
    )
    await run.root(cid, signal)
    return run.fetchedBytes
  }

  /**
   * Returns a function that loads blocks from the store or from peers, and stores them. Without a
   * lease, blocks are stored only if there is enough free space.
   */
  loader(session: ContentSession, lease?: Lease): LoadManifest {
    const cache = lease === undefined ? new CacheWrites(this.#components.store) : undefined
    return (cid, options) => this.loadBlock(cid, session, lease, { ...options, cache })
  }

  /**
   * Returns a block loader for callers that only read. Unlike {@link loader}, it normally doesn't
   * wait for fetched blocks to be stored.
   */
  reader(session: ContentSession): LoadManifest {
    return (cid, options) => this.loadBlock(cid, session, undefined, { ...options, ahead: true })
  }

  /**
   * Loads one manifest or chunk from the store or from peers. The caller has exclusive use of the
   * returned bytes, unless they were fetched through `session`.
   *
   * @param lease protects the block from garbage collection, even if it was already stored
   * @throws INVALID_ARGUMENT if a manifest from a peer is malformed
   */
  async loadBlock(
    cid: CID,
    session: Pick<ContentSession, 'fetch' | 'isCacheable' | 'isForeign'>,
    lease?: Lease,
    options: BlockOptions = {},
  ): Promise<Uint8Array> {
    const { store, pinStore = store } = this.#components
    const { signal, sizeBytes, offset } = options
    lease?.protect([digestOf(cid)])
    // A lease needs the block on disk, so it can't rely on a pending cache write, which the store
    // may reject.
    const mayArrive = lease === undefined && this.#arriving.size > 0
    const arriving = mayArrive ? this.#arriving.get(digestKey(digestOf(cid))) : undefined
    const here = arriving ? copyOf(arriving) : await getIfIntact(store, digestOf(cid), signal)
    if (here !== undefined) return here
    const bytes = await session.fetch(
      {
        cid,
        ...(sizeBytes !== undefined && { sizeBytes }),
        ...(offset !== undefined && { offset }),
      },
      undefined,
      { ...(signal && { signal }) },
    )
    // The digest matches, but the manifest may still be malformed.
    if (kindOf(cid) === 'manifest') decodeManifest(bytes)
    const isForCache = lease === undefined && (options.ahead || options.cache !== undefined)
    if (options.isTransient || (isForCache && (await session.isCacheable?.()) === false))
      return bytes
    const isForeign = options.ahead && kindOf(cid) === 'chunk' && (await session.isForeign?.())
    const target = isForeign ? pinStore : (options.into ?? store)
    const room = this.#arrivingBytes + bytes.length <= ARRIVING_BYTES_MAX
    if (options.ahead && room) this.#keepLater(cid, bytes, target)
    else {
      const into = options.cache ?? (options.ahead ? new CacheWrites(target) : target)
      await into.put([{ digest: digestOf(cid), kind: kindOf(cid), bytes }], {
        ...(signal && { signal }),
        ...(lease && { lease }),
      })
    }
    return bytes
  }

  #keepLater(cid: CID, bytes: Uint8Array, store: Pick<ChunkStore, 'put'>): void {
    const { running } = this.#components
    const digest = digestOf(cid)
    const key = digestKey(digest)
    this.#arriving.set(key, bytes)
    this.#arrivingBytes += bytes.length
    const arrived = () => {
      if (this.#arriving.get(key) === bytes) this.#arriving.delete(key)
      this.#arrivingBytes -= bytes.length
    }
    // Ignore write errors: the store reports its own failures, and the bytes that were read are
    // still correct.
    running.track(
      store.put([{ digest, kind: kindOf(cid), bytes }], { isCache: true }).then(arrived, arrived),
    )
  }
}

function guarded(session: ContentSession, guard: FetchGuard): ContentSession {
  const fetch: ContentSession['fetch'] = async (ref, into, options) => {
    const bytes = await session.fetch(ref, into, options)
    await guard.onFetched(ref.cid, bytes.length)
    return bytes
  }
  return { ...session, fetch }
}

function withHas(
  store: FetchRunComponents['store'],
  has: ChunkStore['has'],
): FetchRunComponents['store'] {
  return {
    has,
    put: (chunks, options) => store.put(chunks, options),
    get: (digest, options) => store.get(digest, options),
    stats: (options) => store.stats(options),
  }
}
