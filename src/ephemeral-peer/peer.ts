/**
 * A peer with a fresh identity that keeps all of its state in memory and exists only while its
 * command runs.
 */
import { join } from 'node:path'
import type { CID } from 'multiformats/cid'
import { type AbortOptions, copyOf, DpsError, delay, withDeadline } from '../base/index.js'
import {
  compareNames,
  type DirectoryEntry,
  DirectoryTreeBuilder,
  digestOf,
  fileChunks,
  formatCid,
  HashPool,
  type LoadManifest,
  openRoot,
  SlabPool,
  walkFolder,
} from '../content/index.js'
import {
  ChunkClient,
  ChunkServer,
  FetchSession,
  type FoundProvider,
  Offers,
  type OutagePolicy,
  type PeerAddress,
  Referrals,
  Reputation,
} from '../exchange/index.js'
import { SLAB_BYTES } from '../ingest/index.js'
import { DhtClient, Host, type HostInit, newIdentity, withoutOldPeers } from '../network/index.js'
import type { Log } from '../observability/index.js'
import {
  type NameResolution,
  NameResolver,
  OnlyHash,
  type PublicationName,
  type ResolveNameOptions,
} from '../publishing/index.js'
import { providersOf, strangersOf } from '../read/index.js'
import { FileBlocks } from './file-blocks.js'
import { TemporaryReader } from './reader.js'

/** Number of 4 MiB slabs that a fetcher uses for read-ahead. */
const SLABS = 8
/**
 * A fetcher's memory limit, in bytes, for manifests, small files and chunk locations. A publisher
 * has no limit, because it can't evict any of them.
 */
const FETCHER_BLOCKS_BYTES = 32 * 2 ** 20
/**
 * Idle time, in milliseconds, after which a fetcher that has served no chunks is considered no
 * longer needed.
 */
const QUIET_MS = 1_000
const QUIET_POLL_MS = 100
/** How long a fetcher waits for a ticket's peers to respond before searching the local network. */
const PUBLISHER_FIRST_MS = 10_000
/** How long a search waits for the first of a ticket's peers before it asks the others it knows. */
const FIRST_CONNECTION_MS = 1_000

export interface TemporaryPeerInit {
  role: 'publisher' | 'fetcher'
  host: HostInit
  /** Upload limit in bytes per second. 0 means no limit. */
  rateBytesPerSecondMax: number
  log: Log
  /** Called with the size of each block that is sent to a peer. */
  onServed?(bytes: number, peerId: string): void
}

export interface TemporaryFetchOptions extends Required<AbortOptions> {
  /** The publisher given in a ticket. It is tried before searching for other providers. */
  publisher?: PeerAddress | undefined
  /** The holders given in a ticket. They are dialled at the same time as the publisher. */
  holders?: readonly PeerAddress[] | undefined
  /** The fetch fails if no peer responds for this many milliseconds. */
  timeoutMs: number
  outage?: OutagePolicy | undefined
}

/**
 * Publishes local files in place, or fetches a CID, using the same exchange protocol as a node.
 * Call `stop` when you are done.
 */
export class TemporaryPeer {
  readonly host: Host
  readonly #log: Log
  readonly #mayUseMdns: boolean
  readonly #blocks: FileBlocks
  readonly #offers = new Offers()
  readonly #hashes = new HashPool()
  readonly #slabs = new SlabPool({ slabBytes: SLAB_BYTES, slabs: SLABS })
  readonly #client: ChunkClient
  readonly #server: ChunkServer
  readonly #dht: DhtClient
  readonly #resolver: NameResolver
  readonly #sessions: FetchSession[] = []
  /** The running dials of a ticket's peers, by peer id. */
  readonly #dials = new Map<string, Promise<void>>()
  #servedAtMs = Number.NEGATIVE_INFINITY

  /** Creates a peer with a new identity. It doesn't listen until it is started. */
  static async create(init: TemporaryPeerInit): Promise<TemporaryPeer> {
    const components = { identity: await newIdentity(), log: init.log }
    const host = new Host(components, { ...init.host, mdns: false })
    return new TemporaryPeer(host, init)
  }

  private constructor(host: Host, init: TemporaryPeerInit) {
    const { log, role, rateBytesPerSecondMax, onServed } = init
    const blocks = new FileBlocks(
      role === 'fetcher' ? FETCHER_BLOCKS_BYTES : Number.MAX_SAFE_INTEGER,
    )
    this.host = host
    this.#log = log
    this.#mayUseMdns = init.host.mdns ?? false
    this.#blocks = blocks
    this.#dht = new DhtClient(host, log)
    this.#resolver = new NameResolver({ host, discovery: this.#dht, log })
    this.#client = new ChunkClient({ peerId: host.peerId, streams: withoutOldPeers(host), log })
    this.#server = new ChunkServer(
      {
        peerId: host.peerId,
        streams: host,
        store: {
          has: (all) => blocks.has(all),
          info: (all) => blocks.info(all),
          get: (one) => blocks.get(one),
          put: refuse,
          barrier: refuse,
        },
        leases: { leaseOf: refuse, release: refuse },
        hashes: this.#hashes,
        allowed: () => false,
        // Anyone may read any block, because each one was either published deliberately or fetched
        // from a public peer.
        readable: (_, digests) => blocks.has(digests),
        findPublic: (key) => blocks.find(key),
        fetchFrom: refuse,
        offers: this.#offers,
        referrals: new Referrals((peer, asker) => host.addrsFor(peer, asker)),
        onServed: (bytes, peerId) => {
          this.#servedAtMs = performance.now()
          onServed?.(bytes, peerId)
        },
        log,
      },
      { rateBytesPerSecondMax },
    )
  }

  /**
   * Starts listening and discovering peers.
   *
   * @param publisher the publisher given in a ticket. mDNS stays off while it is connected, because
   *   otherwise every fetcher in a classroom would connect to all the others
   * @param holders the holders given in that ticket, which are dialled at the same time
   * @throws the errors of `Host.start`
   */
  async start(publisher?: PeerAddress, holders: readonly PeerAddress[] = []): Promise<void> {
    const { host } = this
    await this.#server.start()
    await host.start()
    const searchUnlessConnected = () => {
      if (this.#mayUseMdns && !(publisher && host.isConnected(publisher.peerId))) host.startMdns()
    }
    if (publisher === undefined) return searchUnlessConnected()
    host.onDisconnect(searchUnlessConnected)
    this.#dial(publisher).catch(searchUnlessConnected)
    for (const holder of holders) this.#dial(holder).catch(() => {})
  }

  /** Connects to a peer of a ticket, or joins the attempt that is already running. */
  #dial({ peerId, addrs }: PeerAddress): Promise<void> {
    const dial =
      this.#dials.get(peerId) ??
      withDeadline(PUBLISHER_FIRST_MS, 'the peer', (signal) =>
        this.host.introduce(peerId, addrs, { signal }),
      ).finally(() => this.#dials.delete(peerId))
    this.#dials.set(peerId, dial)
    return dial
  }

  /**
   * Cancels all fetches, stops serving, and releases the peer's connections, buffers and hashing
   * threads.
   */
  async stop(): Promise<void> {
    for (const session of this.#sessions) session.close()
    const parts = [this.#dht, this.#resolver, this.#client, this.#server]
    await Promise.all(parts.map((part) => part.stop()))
    this.#slabs.close()
    await Promise.all([this.host.stop(), this.#hashes.close()])
  }

  /** Returns a hasher whose results can be passed to {@link serve}. The caller must close it. */
  hasher(): OnlyHash {
    return new OnlyHash(({ digest, bytes }) => this.#blocks.keep(digest, copyOf(bytes)))
  }

  /**
   * Serves a file or folder that a {@link hasher} has read, and announces it in the DHT through the
   * nodes that this peer connects to.
   *
   * @param onUnreadable called once for each file that can't be served, with the read error, or
   *   with undefined if the file has changed
   */
  async serve(
    root: CID,
    path: string,
    onUnreadable: (path: string, error: unknown) => void,
  ): Promise<void> {
    const { load } = this
    const serveFile = async (cid: CID, path: string) => {
      let isReported = false
      const report = (error: unknown) => {
        if (!isReported) onUnreadable(path, error)
        isReported = true
      }
      const file = { paths: [path], onUnreadable: report }
      for await (const chunk of fileChunks(cid, load)) this.#blocks.locate(file, chunk)
    }
    if ((await openRoot(root, load)).kind === 'file') await serveFile(root, path)
    else {
      for await (const { entry, folder } of walkFolder(root, load, { isTrusted: true }))
        if (entry.kind === 'file') await serveFile(entry.cid, join(path, folder, entry.name))
    }
    this.#dht.announce(root)
  }

  /** Serves and announces a new folder whose entries are already being served. */
  async serveFolder(entries: readonly DirectoryEntry[]): Promise<{ cid: CID; sizeBytes: number }> {
    const builder = new DirectoryTreeBuilder(async ({ digest, bytes }) =>
      this.#blocks.keep(digest, copyOf(bytes)),
    )
    for (const entry of entries.toSorted((a, b) => compareNames(a.name, b.name)))
      await builder.add(entry)
    const folder = await builder.finish()
    this.#dht.announce(folder.cid)
    return folder
  }

  /**
   * Returns the verified bytes of a manifest or chunk that this peer serves.
   *
   * @throws DATA_LOSS if its file has changed or is unreadable
   */
  readonly load: LoadManifest = async (cid) => {
    const block = await this.#blocks.get(digestOf(cid))
    if (block === undefined) throw new DpsError('INTERNAL', `${formatCid(cid)} was not hashed`)
    return block.bytes
  }

  /** Finds the newest order of a name. See `NameResolver.resolve`. */
  resolveName(name: PublicationName, options: ResolveNameOptions): Promise<NameResolution> {
    return this.#resolver.resolve(name, { ...options, isConnecting: true })
  }

  /**
   * Opens a reader for the blocks under a root CID. Fetched blocks are offered to other fetchers
   * until the peer stops.
   */
  open(
    root: CID,
    { publisher, holders = [], timeoutMs, outage, signal }: TemporaryFetchOptions,
  ): TemporaryReader {
    const { host } = this
    const [client, hashes, reputation] = [this.#client, this.#hashes, new Reputation()]
    const needsNoProof = (id: string) => [publisher, ...holders].some((peer) => peer?.peerId === id)
    const search = { host, discovery: this.#dht, client, reputation, needsNoProof }
    const dial = (peer: PeerAddress) => this.#dial(peer)
    async function* findProviders(cid: CID, options: AbortOptions): AsyncGenerator<FoundProvider> {
      if (publisher !== undefined && cid.equals(root)) {
        await host.learn(publisher.peerId, publisher.addrs, options)
        if (holders.length > 0) {
          const first = Promise.any([publisher, ...holders].map(dial))
          await withDeadline(FIRST_CONNECTION_MS, 'the peers', () => first, options).catch(() => {})
        }
        // The search below asks the holders that respond. A silent publisher must not delay them.
        if (holders.length === 0 || host.isConnected(publisher.peerId)) yield publisher
      }
      yield* providersOf(cid, search, options)
    }
    const session = new FetchSession(
      { client, hashes, reputation, strangers: strangersOf(host), log: this.#log },
      { root, findProviders, stallTimeoutMs: timeoutMs, outage },
    )
    this.#sessions.push(session)
    const [offer, blocks, slabs] = [this.#offers.open(), this.#blocks, this.#slabs]
    return new TemporaryReader({ session, offer, blocks, hashes, slabs, signal })
  }

  /** Whether other fetchers have requested chunks from this peer within the last second. */
  get isNeeded(): boolean {
    return performance.now() - this.#servedAtMs < QUIET_MS
  }

  /** Waits until no other fetcher is using this peer, or until the signal aborts. */
  async whenUnneeded({ signal }: Required<AbortOptions>): Promise<void> {
    while ((this.isNeeded || this.#server.inFlight > 0) && !signal?.aborted)
      await delay(QUIET_POLL_MS)
  }
}

function refuse(): never {
  throw new DpsError('PERMISSION_DENIED', 'a temporary peer stores nothing')
}
