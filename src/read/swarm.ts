/**
 * Connects the files service to other peers, by combining chunk exchange with peer discovery. This
 * is the `FilesNetwork` of a running node.
 *
 * Its main responsibility is to keep private CIDs inside the cluster. Even a discovery key
 * lets a stranger confirm a guess about a file. For a root that is or may be private, the provider
 * search is therefore restricted to connected members and never uses the DHT.
 * A fetched copy is offered and announced only if its root is known not to be private.
 *
 * Providers are tried from cheapest to most expensive. First comes the peer that the caller
 * specified, then the holders that the cluster's placement lists, ordered by expected response
 * time, and only then other connected peers and the DHT. If a holder is connected, a session's
 * first search stops at the holders, so that a normal read within the cluster needs no discovery at
 * all.
 *
 * A session is built in layers. A `FetchSession` fetches blocks from peers, an `ExtentSession`
 * around it handles segmented and erasure-coded files, and the optional `wrapSession` adds other
 * sources such as vaults.
 *
 * One request often makes several calls for the same root. Sessions are therefore reference-counted
 * and stay open briefly after their last use, so that the next call doesn't have to find the
 * providers again.
 */

import { LRUCache } from 'lru-cache'
import type { CID } from 'multiformats/cid'
import {
  type AbortOptions,
  batches,
  Deadline,
  DpsError,
  raceSignal,
  withDeadline,
} from '../base/index.js'
import { cidOf, digestOf, formatCid, type HashPool, treeBlocks } from '../content/index.js'
import {
  type ChunkClient,
  FetchSession,
  type FoundProvider,
  type Offer,
  type Offers,
  type PeerRecord,
  type Reputation,
  type StoreOptions,
  type Unreadable,
  type Unsynced,
} from '../exchange/index.js'
import type { CopyResult } from '../ingest/index.js'
import type { StateReader } from '../metadata/index.js'
import type { Discovery, Host, Provider } from '../network/index.js'
import { type Log, type RequestIds, requestIdsOf } from '../observability/index.js'
import type { ChunkStore, NewChunk } from '../store/index.js'
import { ExtentSession } from './extent-session.js'
import {
  type ContentSession,
  type FilesNetwork,
  ONLY_PEERS,
  type SessionOptions,
  type SessionWrapper,
} from './network.js'
import { OpenExtents } from './open-extents.js'
import { providersOf, strangersOf } from './providers.js'

/** Number of CIDs from recent tickets, and from the folders below them, that are remembered. */
const TICKETS_MAX = 32_768
/** Number of peers that are remembered for each of them. */
const TICKET_PEERS_MAX = 64
/** Explains why no stranger was asked while `SwarmNetwork.isSecret` can't tell. */
export const PRIVACY_UNKNOWN =
  'no peer outside the drive was asked, because too few of its machines are online to tell whether this CID is private. Turn them on, or use a ticket'
/**
 * Time, in milliseconds, for which an unused fetch session stays open, so that the next call of the
 * same request can reuse it.
 */
export const SESSION_LINGER_MS = 2_000
/** Timeout, in milliseconds, for members to report which CIDs they have. */
const MEMBERS_WAIT_MS = 5_000
/**
 * Latency, in milliseconds, assumed for a connected peer whose latency is unknown. `UNREACHABLE_MS`
 * is used for peers that are not connected.
 */
const UNKNOWN_MS = 1e6
const UNREACHABLE_MS = 1e9
/** Size of a typical request, in bytes, used to rank peers. */
const REQUEST_BYTES = 1024 * 1024
/** Number of digests that are added to the announcement queue at once. */
const ANNOUNCE_BATCH = 1024

export interface SwarmNetworkComponents {
  host: Pick<Host, 'peerId' | 'addrs' | 'peers' | 'isConnected' | 'onConnect' | 'learn'> &
    Partial<Pick<Host, 'describeSearch'>>
  discovery: Pick<Discovery, 'provide' | 'provideLater' | 'forget' | 'findProviders'>
  client: ChunkClient
  hashes: HashPool
  reputation: Reputation
  store: Pick<ChunkStore, 'get' | 'has'>
  /**
   * Used to determine which files are segmented or erasure coded. If omitted, no file is treated as
   * such.
   */
  metadata?: StateReader
  /** Returns the other nodes on which the cluster has placed a CID. */
  holders?: (cid: CID) => Promise<readonly Provider[]>
  /**
   * Checks whether the cluster stores a CID under a policy that doesn't announce it. Resolves to
   * undefined if that is currently unknown.
   */
  isPrivate?: (cid: CID) => Promise<boolean | undefined>
  /** Allows peers outside of the cluster to read these fetched copies. */
  share(cids: readonly CID[]): Promise<void>
  /** Checks whether a peer is a member of the cluster. */
  isMember?: (peerId: string) => boolean
  /**
   * The blocks of unfinished fetches that the chunk server shares.
   *
   * @default none are shared
   */
  offers?: Offers
  wrapSession?: SessionWrapper
  log: Log
}

interface KnownProviders {
  peers: readonly Provider[]
  /** True if this node is connected to at least one holder of the CID. */
  isHolderConnected: boolean
}

const NO_PEERS: ContentSession = {
  fetch: async ({ cid }) => {
    throw new DpsError('NOT_FOUND', `no connected peer has ${formatCid(cid)}`)
  },
  peers: () => [],
  close: () => {},
}

interface SharedSession {
  session: ContentSession
  users: number
  linger?: NodeJS.Timeout
}

export interface SwarmNetworkInit {
  /**
   * Which CIDs to announce: `roots` announces published and pinned files and folders, and `all`
   * also announces their chunks.
   */
  strategy: 'roots' | 'all' | 'none'
}

/**
 * The network of a running node. For private files, it searches for providers only among the
 * cluster's members.
 */
export class SwarmNetwork implements FilesNetwork {
  /**
   * Returns the reason why the cluster can't currently read a file, or undefined if it can. This is
   * a hook that another component replaces.
   */
  whyUnreadable: (root: CID) => Promise<Unreadable | undefined> = async () => undefined
  readonly #components: SwarmNetworkComponents
  readonly #strategy: SwarmNetworkInit['strategy']
  readonly #shared = new Map<string, SharedSession>()
  readonly #openExtents: OpenExtents
  /** The peers that recent tickets have named, by CID. */
  readonly #tickets = new LRUCache<string, readonly string[]>({
    maxSize: TICKETS_MAX,
    sizeCalculation: () => 1,
  })

  constructor(components: SwarmNetworkComponents, init: SwarmNetworkInit) {
    const log = components.log.child({ component: 'files', service_id: 'files' })
    this.#components = { ...components, log }
    this.#strategy = init.strategy
    this.#openExtents = new OpenExtents({ store: components.store, network: this })
  }

  /**
   * Opens a session for the chunks of a root. One request often makes several calls (open, list,
   * read), which share a session and its providers if they follow each other closely.
   */
  openSession(root: CID, options: SessionOptions): ContentSession {
    const { from, timeoutMs, requestId = '', membersOnly = false } = options
    if (from !== undefined || options.skipsPeers || options.outage)
      return this.#newSession(root, options)
    const key = `${requestId} ${timeoutMs} ${membersOnly} ${formatCid(root)}`
    const shared = this.#shared.get(key) ?? { session: this.#newSession(root, options), users: 0 }
    this.#shared.set(key, shared)
    shared.users++
    clearTimeout(shared.linger)
    let open = true
    const ids = requestIdsOf(options)
    return {
      fetch: (ref, into, options) => shared.session.fetch(ref, into, { ...ids, ...options }),
      peers: () => shared.session.peers(),
      close: () => {
        if (!open) return
        open = false
        shared.users--
        if (shared.users > 0) return
        shared.linger = setTimeout(() => {
          this.#shared.delete(key)
          shared.session.close()
        }, SESSION_LINGER_MS)
        shared.linger.unref()
      },
    }
  }

  /**
   * Starts sharing the blocks of a fetch in progress. Returns undefined if `root` may be private or
   * sharing is disabled. The caller must close the offer.
   */
  async openOffer(root: CID): Promise<Offer | undefined> {
    return (await this.#mayShare(root)) ? this.#components.offers?.open() : undefined
  }

  /**
   * Records that a CID came from a ticket, so that strangers are asked even while its privacy is unknown.
   *
   * @param peerIds peers that the ticket names, which are sent the CID without a proof
   */
  noteTicket(cid: CID, peerIds: readonly string[] = []): void {
    const all = new Set([...(this.#tickets.get(formatCid(cid)) ?? []), ...peerIds])
    this.#tickets.set(formatCid(cid), [...all].slice(-TICKET_PEERS_MAX))
  }

  /** Extends the ticket of a folder, if it has one, to an entry that may then be read by its own CID. */
  noteEntry(folder: CID, entry: CID): void {
    const peerIds = this.#tickets.get(formatCid(folder))
    if (peerIds !== undefined) this.noteTicket(entry, peerIds)
  }

  /** Checks whether a recent ticket for `root` has named the peer. */
  isInTicket(root: CID, peerId: string): boolean {
    return this.#tickets.get(formatCid(root))?.includes(peerId) === true
  }

  /** Checks whether only members may be asked for `root`. Returns undefined if that is so only for now. */
  async isSecret(root: CID): Promise<boolean | undefined> {
    const { isPrivate = async () => false } = this.#components
    return (await isPrivate(root)) ?? (this.#tickets.has(formatCid(root)) ? false : undefined)
  }

  async #mayShare(root: CID): Promise<boolean> {
    const { isPrivate = async () => false } = this.#components
    return this.#strategy !== 'none' && (await isPrivate(root)) === false
  }

  #newSession(root: CID, options: SessionOptions): ContentSession {
    const { wrapSession = ONLY_PEERS } = this.#components
    return wrapSession(root, () => this.#peerSession(root, options))
  }

  #peerSession(root: CID, options: SessionOptions): ContentSession {
    const { from, timeoutMs, membersOnly = false, outage, hedgeMsMin, rootBytes } = options
    const { client, hashes, reputation, log, host, isMember } = this.#components
    const strangers = strangersOf(host, isMember)
    const ids = requestIdsOf(options)
    let isFirst = true
    let isSecret: boolean | undefined = true
    const checkSecret = async () => {
      if (membersOnly) return true
      // An answer of "no" stays, because strangers have been asked by then.
      if (isSecret !== false) {
        isSecret = undefined
        isSecret = await this.isSecret(root)
      }
      return isSecret
    }
    const findProviders = (cid: CID, options: AbortOptions = {}) => {
      const known = this.#knownProviders(cid, from)
      const others = this.#findProviders({ root, cid }, checkSecret, { ...options, ...ids })
      const found = knownFirst(known, others, { isFirst })
      isFirst = false
      return found
    }
    // The search report describes this machine's network, which must not be revealed to someone who
    // is only reading a file on the drive.
    const whyUnreadable = () => this.whyUnreadable(root)
    const whyNoPeers = () => {
      if (isSecret === undefined) return PRIVACY_UNKNOWN
      return !isSecret && host.peers().length === 0 && host.describeSearch
        ? `this node has no peers. It has tried: ${host.describeSearch()}`
        : undefined
    }
    const session = options.skipsPeers
      ? NO_PEERS
      : new FetchSession(
          { client, hashes, reputation, strangers, log },
          {
            root,
            findProviders,
            whyUnreadable,
            whyNoPeers,
            stallTimeoutMs: timeoutMs,
            outage,
            ...(hedgeMsMin !== undefined && { hedgeMsMin }),
            ...(rootBytes !== undefined && { rootBytes }),
            ...ids,
          },
        )
    const { metadata, store } = this.#components
    if (metadata === undefined) return session
    const isConnected = (peerId: string) => host.isConnected(peerId)
    const known = { metadata, store, network: this, openExtents: this.#openExtents, isConnected }
    return new ExtentSession(known, root, session)
  }

  /** Returns the peers that should have a CID, nearest first, without querying any peer. */
  async #knownProviders(cid: CID, from: string | undefined): Promise<KnownProviders> {
    const { holders, host, reputation } = this.#components
    const placed = (await holders?.(cid)) ?? []
    const connected = new Map(host.peers().map(({ peerId, latencyMs }) => [peerId, latencyMs]))
    const distance = ({ peerId }: Provider) => {
      if (!connected.has(peerId)) return UNREACHABLE_MS
      const latencyMs = connected.get(peerId) ?? UNKNOWN_MS
      return expectedMs(latencyMs, reputation.recordOf(peerId))
    }
    const others = placed.filter(({ peerId }) => peerId !== from)
    others.sort((a, b) => distance(a) - distance(b))
    return {
      peers: from === undefined ? others : [{ peerId: from, addrs: [] }, ...others],
      isHolderConnected: others.some(({ peerId }) => connected.has(peerId)),
    }
  }

  /**
   * Searches for the peers that have `cid`, which is `root` or a block below it. Only cluster members
   * are queried unless `isSecret` resolves to false.
   */
  async *#findProviders(
    { root, cid }: { root: CID; cid: CID },
    isSecret: () => Promise<boolean | undefined>,
    options: AbortOptions & RequestIds,
  ): AsyncGenerator<FoundProvider> {
    const needsNoProof = (peerId: string) =>
      this.#components.isMember?.(peerId) === true || this.isInTicket(root, peerId)
    const everybody = { ...this.#components, needsNoProof }
    if ((await isSecret()) === false) {
      yield* providersOf(cid, everybody, options)
      return
    }
    const members = {
      ...everybody,
      host: { peers: () => this.#members(), onConnect: () => () => {} },
      discovery: { findProviders: noProviders },
    }
    yield* providersOf(cid, members, options)
  }

  /**
   * Queues the roots for announcement and tries to announce them immediately. Returns true if at
   * least one peer received the announcement within `waitMs`.
   */
  async announce(roots: readonly CID[], waitMs: number, signal?: AbortSignal): Promise<boolean> {
    if (this.#strategy === 'none') return false
    const { discovery, host, log } = this.#components
    this.announceLater(roots)
    if (this.#strategy === 'all') {
      this.#announceTrees(roots).catch((error) =>
        log.warn({ err: error }, 'could not announce the chunks'),
      )
    }
    if (host.peers().length === 0) return false
    const provide = (signal: AbortSignal) => discovery.provide(roots, { signal })
    try {
      const { peers } = await withDeadline(waitMs, 'the DHT', provide, { signal })
      return peers > 0
    } catch (error) {
      signal?.throwIfAborted()
      log.warn({ err: error }, 'could not announce now; the announcement stays queued')
      return false
    }
  }

  /** Adds CIDs to the persistent announcement queue without waiting. Failures are only logged. */
  announceLater(cids: readonly CID[]): void {
    if (this.#strategy === 'none') return
    const { discovery, log } = this.#components
    discovery
      .provideLater(cids)
      .catch((error) => log.warn({ err: error }, 'could not add to the announcement queue'))
  }

  /**
   * Shares and announces a completely fetched copy, unless it may be private or announcing is
   * disabled.
   */
  async announceCopy(cid: CID): Promise<void> {
    if (!(await this.#mayShare(cid))) return
    await this.#components.share([cid])
    this.announceLater([cid])
  }

  /** Stops announcing these CIDs. */
  async forget(cids: readonly CID[]): Promise<void> {
    await this.#components.discovery.forget(cids)
  }

  /**
   * Returns, for each CID, the connected members that have it. With `orSilent`, members that fail
   * to respond are included too.
   */
  async membersWith(
    cids: readonly CID[],
    { orSilent = false, ...options }: AbortOptions & RequestIds & { orSilent?: boolean } = {},
  ): Promise<string[][]> {
    const { client } = this.#components
    const found = cids.map((): string[] => [])
    const ask = async ({ peerId }: { peerId: string }) => {
      const has = await client
        .has(peerId, cids, { ...options, timeoutMs: MEMBERS_WAIT_MS })
        .catch(() => cids.map(() => orSilent))
      for (const [i, isThere] of has.entries()) if (isThere) found[i]!.push(peerId)
    }
    await Promise.allSettled(this.#members().map(ask))
    options.signal?.throwIfAborted()
    return found
  }

  /** Stores chunks on another member under the transaction `lease`. See `ChunkClient.store`. */
  async store(
    peerId: string,
    lease: string,
    chunks: readonly NewChunk[],
    options: StoreOptions = {},
  ): Promise<void> {
    await this.#components.client.store(peerId, lease, chunks, options)
  }

  /**
   * Resolves once the chunks sent to another member are durable on its disk. See
   * `ChunkClient.sync`.
   */
  sync(peerId: string, unsynced: Unsynced, options: AbortOptions & RequestIds = {}): Promise<void> {
    return this.#components.client.sync(peerId, unsynced, options)
  }

  /**
   * Checks whether chunks may be waiting for free space on a member's disk. See
   * `ChunkClient.isMakingRoom`.
   */
  isMakingRoom(peerId: string): boolean {
    return this.#components.client.isMakingRoom(peerId)
  }

  /** Releases a lease on another member before its transaction ends. See `ChunkClient.release`. */
  release(peerId: string, lease: string, options: AbortOptions = {}): Promise<void> {
    return this.#components.client.release(peerId, lease, options)
  }

  /**
   * Registers a listener that is called whenever a member connects. Returns a function that removes
   * the listener.
   */
  onMember(listener: () => void): () => void {
    const { host, isMember } = this.#components
    return host.onConnect((peerId) => {
      if (isMember?.(peerId)) listener()
    })
  }

  #members(): ReturnType<Host['peers']> {
    const { host, isMember } = this.#components
    return host.peers().filter(({ peerId }) => isMember?.(peerId) === true)
  }

  /**
   * Returns the providers of `cid` that are found within `timeoutMs`. If the search fails, returns
   * the providers found so far.
   */
  async providers(cid: CID, timeoutMs: number, options: AbortOptions = {}): Promise<CopyResult[]> {
    // Without a connected peer, the DHT lookup would wait for the first connection.
    if (this.#components.host.peers().length === 0) return []
    const deadline = new Deadline(timeoutMs, options)
    const { signal } = deadline
    const found: CopyResult[] = []
    try {
      const isSecret = () => raceSignal(this.isSecret(cid), signal)
      const providers = this.#findProviders({ root: cid, cid }, isSecret, { signal })
      for await (const { peerId, addrs } of providers) {
        found.push({ peerId, where: addrs[0] ?? '', error: '' })
      }
    } catch {
      options.signal?.throwIfAborted()
    } finally {
      deadline.clear()
    }
    return found
  }

  async #announceTrees(roots: readonly CID[]): Promise<void> {
    const { discovery, store } = this.#components
    const load = async (cid: CID) => {
      const here = await store.get(digestOf(cid))
      if (here === undefined)
        throw new DpsError('NOT_FOUND', `${formatCid(cid)} is not stored on this node`)
      return here.bytes
    }
    for (const root of roots) {
      for await (const blocks of batches(treeBlocks(root, load), ANNOUNCE_BATCH)) {
        await discovery.provideLater(blocks.map(({ kind, digest }) => cidOf(kind, digest)))
      }
    }
  }
}

async function* noProviders(): AsyncGenerator<Provider> {
  yield* []
}

/**
 * Yields the known providers, followed by the results of a search. A session's first search yields
 * only the known providers if a holder is connected. The session searches again if they turn out to
 * be missing data or are gone.
 */
async function* knownFirst(
  known: Promise<KnownProviders>,
  others: AsyncIterable<FoundProvider>,
  { isFirst }: { isFirst: boolean },
): AsyncGenerator<FoundProvider> {
  const { peers, isHolderConnected } = await known
  const sent = new Set(peers.map(({ peerId }) => peerId))
  yield* peers
  if (isFirst && isHolderConnected) return
  for await (const provider of others) if (!sent.has(provider.peerId)) yield provider
}

/**
 * Estimates how many milliseconds a peer will take to send a chunk, based on its latency,
 * throughput and reliability.
 */
export function expectedMs(latencyMs: number, record: PeerRecord | undefined): number {
  const { bytesPerSecond, reliability = 1 } = record ?? {}
  const sendingMs = bytesPerSecond === undefined ? 0 : (1000 * REQUEST_BYTES) / bytesPerSecond
  return (latencyMs + sendingMs) / Math.max(reliability, 0.01)
}
