/** Fetches content from the store or from peers, verifies it, and stores what is new. */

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
} from '../content/index.js'
import { requestIdsOf } from '../observability/index.js'
import type { ChunkStore, Lease, References } from '../store/index.js'
import { CacheWrites, NOT_CACHED, notingFetches, unlessFull } from './cache-writes.js'
import { FetchRun, type FetchRunComponents, getIfIntact } from './fetch-run.js'
import type { BlockRef, ContentSession, FilesNetwork } from './network.js'
import { outageNotice } from './outage-notice.js'
import { longerPinNotice } from './pin-notice.js'
import { ReusedChunks } from './reused-chunks.js'
import type { FetchEvent, FetchOptions } from './types.js'

/** Limit for bytes that readers already have while the store is still writing them. */
const ARRIVING_BYTES_MAX = 4 * 1024 * 1024
/** The chunks of an interrupted get stay for this long, so that the get can continue. */
const LEASE_TTL_MS = 3600 * 1000
/** A running fetch renews the record of its cached content this often, and not for each of its blocks. */
const NOTE_EVERY_MS = 1000
/** By default, a fetch fails when no peer answers for this long. */
export const FETCH_TIMEOUT_MS = 30_000

export interface FetcherComponents extends FetchRunComponents {
  store: Pick<ChunkStore, 'put' | 'barrier' | 'has' | 'get' | 'stats'>
  references: Pick<
    References,
    'openLease' | 'leaseWithId' | 'suspendedLeases' | 'pin' | 'arePublic'
  >
  running: RunningOperations
  network: FilesNetwork
  /** Called for a content of which blocks are about to be stored as cache. */
  noteCached?(cid: CID): void
}

export interface BlockOptions extends AbortOptions, Omit<BlockRef, 'cid'> {
  /** Resolves before the bytes are stored, for callers that only read. */
  ahead?: boolean
  /** Stores the bytes only if there is room. With `ahead`, a full disk is no error either. */
  cache?: CacheWrites | undefined
  /** Doesn't store what was fetched. */
  isTransient?: boolean
}

/** Loads blocks from this disk or from peers, and stores those that are new. Throws the errors of `ContentSession`. */
export class Fetcher {
  readonly #components: FetcherComponents
  /** Chunks and manifests that are being written to the store, by digest. */
  readonly #arriving = new Map<string, Uint8Array>()
  #arrivingBytes = 0

  constructor(components: FetcherComponents) {
    this.#components = components
  }

  /**
   * Stores everything below `cid`: durable (and pinned if requested) when the summary comes. Without a pin, a disk that
   * becomes full is no error: a notice says that the content was not stored.
   *
   * @param options.from the id of a peer that has the content
   * @throws RESOURCE_EXHAUSTED if the content can't fit on the disk or a folder has too many entries, DATA_LOSS if a
   * file doesn't match its sha2-256
   */
  fetch(
    cid: CID,
    options: FetchOptions & { from?: string; pin?: { name: string; ttlMs?: number } } = {},
  ): AsyncGenerator<FetchEvent> {
    return streamEvents<FetchEvent>(
      async (push, signal) => {
        const { references, network, noteCached } = this.#components
        const subject = formatCid(cid)
        const isOptional = options.pin === undefined
        const cache = isOptional ? new CacheWrites(this.#components.store) : undefined
        const store = cache ?? this.#components.store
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
        const session = reused.offering(notingFetches(opened, everyMs(NOTE_EVERY_MS, note)))
        try {
          const run = new FetchRun(
            (cid, abort) => this.loadBlock(cid, session, lease, { ...abort, cache }),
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
          run.maxEntries = options.maxEntries
          run.reportsFolder = options.reportsFolder === true
          const { kind, sizeBytes } = await run.root(cid, signal)
          await store.barrier({ signal })
          // The lease must still protect the chunks now: a collection may start at any time.
          const earlier = options.pin && (await references.pin(cid, { ...options.pin, lease }))
          if (earlier) await push(longerPinNotice(formatCid(cid), earlier))
          // Announced, because the original publisher may disappear.
          if (options.pin !== undefined) network.announceLater([cid])
          else if (cache?.isFull || !references.leaseWithId(lease.id)) await push(NOT_CACHED)
          // Otherwise a reader could publish a private file, by fetching each of its chunks.
          else if (options.caller === undefined) await this.#announceCopy(cid, reused)
          await push({
            type: 'summary',
            cid: formatCid(cid),
            kind,
            sizeBytes,
            chunks: run.chunks,
            resumedBytes: sizeBytes - run.fetchedBytes,
            peers: session.peers(),
          })
          // The content is complete, so leases of earlier attempts are not needed.
          for (const left of references.suspendedLeases()) {
            if (left.purpose === 'get' && left.subject === subject)
              await left.release().catch(unlessFull)
          }
          await lease.release().catch(unlessFull)
        } catch (error) {
          // The lease stays, so that the next attempt finds the chunks fetched so far.
          await lease.suspend().catch(unlessFull)
          throw error
        } finally {
          session.close()
        }
      },
      options.signal,
      this.#components.running,
    )
  }

  /** Offers a complete copy to everybody, unless it may contain private chunks. That is found out in the background. */
  async #announceCopy(cid: CID, reused: ReusedChunks): Promise<void> {
    const { references, network, running, isOfCluster } = this.#components
    const announce = () => network.announceCopy(cid).catch(unlessFull)
    if (reused.isEmpty || (await isOfCluster?.(cid))) return announce()
    const announceIfPublic = async (signal: AbortSignal) => {
      if (await reused.arePublic(references, { signal })) await announce()
    }
    // The fetch has succeeded, even if the copy is never offered.
    running.run(undefined, announceIfPublic).catch(() => {})
  }

  /** Stores everything below `cid` that is missing here, and returns the number of bytes fetched. The lease protects all of it. */
  async complete(
    cid: CID,
    session: ContentSession,
    { lease, signal }: { lease: Lease; signal: AbortSignal },
  ): Promise<number> {
    const run = new FetchRun(
      this.loader(session, lease),
      this.#components,
      session,
      lease,
      () => undefined,
    )
    await run.root(cid, signal)
    return run.fetchedBytes
  }

  /**
   * Returns a function that loads blocks from the store or from peers, and stores them. Without a lease, it stores them
   * only if there is room.
   */
  loader(session: ContentSession, lease?: Lease): LoadManifest {
    const cache = lease === undefined ? new CacheWrites(this.#components.store) : undefined
    return (cid, options) => this.loadBlock(cid, session, lease, { ...options, cache })
  }

  /** Like {@link loader}, for callers that only read. */
  reader(session: ContentSession): LoadManifest {
    return (cid, options) => this.loadBlock(cid, session, undefined, { ...options, ahead: true })
  }

  /**
   * Loads one manifest or chunk from the store or from peers. Unless `session` was asked, nobody else has the bytes.
   *
   * @param lease protects the block, also if it was here before
   * @throws INVALID_ARGUMENT if a peer's manifest is malformed
   */
  async loadBlock(
    cid: CID,
    session: Pick<ContentSession, 'fetch'>,
    lease?: Lease,
    options: BlockOptions = {},
  ): Promise<Uint8Array> {
    const { store } = this.#components
    const { signal, sizeBytes, offset } = options
    lease?.protect([digestOf(cid)])
    // A lease needs the block on the disk, which may refuse what is on its way into the cache.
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
    // The digest is right, but the manifest may still be malformed.
    if (kindOf(cid) === 'manifest') decodeManifest(bytes)
    if (options.isTransient) return bytes
    const room = this.#arrivingBytes + bytes.length <= ARRIVING_BYTES_MAX
    if (options.ahead && room) this.#keepLater(cid, bytes)
    else {
      const into = options.cache ?? (options.ahead ? new CacheWrites(store) : store)
      await into.put([{ digest: digestOf(cid), kind: kindOf(cid), bytes }], {
        ...(signal && { signal }),
        ...(lease && { lease }),
      })
    }
    return bytes
  }

  #keepLater(cid: CID, bytes: Uint8Array): void {
    const { store, running } = this.#components
    const digest = digestOf(cid)
    const key = digestKey(digest)
    this.#arriving.set(key, bytes)
    this.#arrivingBytes += bytes.length
    const arrived = () => {
      if (this.#arriving.get(key) === bytes) this.#arriving.delete(key)
      this.#arrivingBytes -= bytes.length
    }
    // A failing store reports its own errors. The bytes that were read are correct.
    running.track(
      store.put([{ digest, kind: kindOf(cid), bytes }], { isCache: true }).then(arrived, arrived),
    )
  }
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
