/**
 * The files service, through which the API and other modules work with content by CID: publishing,
 * fetching, reading, listing and pinning. It knows nothing about the drive's paths. It delegates
 * the heavy work to a `Publisher`, a `Fetcher` and `ContentHandle`s, and owns the resources that
 * they share.
 *
 * Reads use the local store where possible and fetch missing blocks from peers through a fetch
 * session, which tracks where the blocks of one root are. Every method that opens a session closes
 * it again when it finishes, except `open`, whose handle the caller must close. Fetched blocks are
 * only cache: the garbage collector may free them unless a pin, a placement or a lease protects
 * them.
 *
 * Buffer memory doesn't grow with the number of calls, because publishing and fetching each draw
 * from a fixed pool of slabs. The pools are separate so that a fetch that is waiting for slow peers
 * never delays a publish.
 *
 * Publishes, fetches and handles register with one set of running operations. `stop` cancels them
 * and waits for them to finish, so that the store can be closed safely afterwards.
 */

import type { CID } from 'multiformats/cid'
import {
  type AbortOptions,
  batches,
  DpsError,
  RunningOperations,
  toDpsError,
} from '../base/index.js'
import {
  type Digest,
  type DirectoryEntry,
  digestOf,
  directoryEntries,
  formatCid,
  type HashPool,
  kindOf,
  type LoadManifest,
  openRoot,
  remoteTreeBlocks,
  SlabPool,
  walkFolder,
} from '../content/index.js'
import {
  type CopyResult,
  type EntryKind,
  type KnownFiles,
  type PublishEvent,
  type PublishOptions,
  type PublishSource,
  SLAB_BYTES,
} from '../ingest/index.js'
import { requestIdsOf } from '../observability/index.js'
import {
  type CallOptions,
  type ChunkPlace,
  ContentHandle,
  type ContentOpenOptions,
  type ContentSession,
  chunkPlaces,
  describe,
  FETCH_TIMEOUT_MS,
  type FetchEvent,
  Fetcher,
  type FetchOptions,
  type FetchPin,
  type FetchSummary,
  type FilesNetwork,
  getIfIntact,
  HandleMemory,
  type HandleMemoryInit,
  type NamePin,
  type NewDirectoryEntry,
  notingFetches,
  type PinInfo,
  readStoredFile,
  type StatResult,
  shapeOf,
} from '../read/index.js'
import {
  type ChunkStore,
  type ChunkStoreView,
  claimedBy,
  claimsOf,
  ENDED_AT,
  type Lease,
  type Pin,
  type PinClaim,
  type References,
} from '../store/index.js'
import type { PublicationName } from './copies/codec.js'
import type { CopyKeeper } from './copies/keeper.js'
import type { FollowRequest } from './copies/names.js'
import type { WithdrawalReport } from './copies/withdrawal-report.js'
import type { PrivacyGuard } from './privacy-guard.js'
import { Publisher } from './publish.js'
import { storedBlocks } from './stored-blocks.js'

/**
 * Number of 4 MiB slabs in each of the publish and fetch pools. The pools bound memory use
 * regardless of how many calls are running.
 */
const SLABS = 8
/** How long `stat` searches for copies on other peers. */
const COPIES_WAIT_MS = 1_000
const LOOKUP_BLOCKS = 512

export interface FilesComponents {
  store: Pick<ChunkStore, 'put' | 'barrier' | 'has' | 'get' | 'getPart' | 'stats'>
  /**
   * Takes publications, pins and downloads from outside the cluster.
   * @default `store`
   */
  pinStore?: ChunkStoreView
  references: Pick<
    References,
    | 'pin'
    | 'unpin'
    | 'pins'
    | 'endedPins'
    | 'pinOf'
    | 'share'
    | 'endSharesOf'
    | 'arePublic'
    | 'isPublicRoot'
    | 'isPublicNow'
    | 'openLease'
    | 'suspendedLeases'
    | 'leaseWithId'
    | 'read'
  >
  known: KnownFiles
  hashes: HashPool
  network: FilesNetwork
  /** Keeps copies of publications on other peers. If omitted, none are made. */
  orders?: Pick<
    CopyKeeper,
    | 'issue'
    | 'reachableHolders'
    | 'names'
    | 'withdraw'
    | 'watchWithdrawal'
    | 'statusOf'
    | 'restoring'
    | 'describe'
  >
  /** Keeps pins from exposing private files. If omitted, nothing is private. */
  privacy?: Pick<PrivacyGuard, 'checkRoot' | 'check'>
  /** Returns the sha2-256 of a composed file, if the cluster knows it. */
  hashOf?(cid: CID): Promise<Digest | undefined>
  /** Returns whether a pin is known to have missing or corrupt blocks. */
  isIncomplete?(cid: CID): boolean
  /** Returns whether the cluster stores this CID. */
  isOfCluster?(cid: CID): Promise<boolean>
  /** Called with a root CID when blocks below it are about to be stored as cache. */
  noteCached?(cid: CID): void
  /** See `FetcherComponents.isCacheable`. */
  isCacheable?(root: CID): Promise<boolean>
  /** Called with a CID when it is read or fetched, except by background work. */
  noteRead?(cid: CID): void
  /** This node's peer id, which `stat` lists among the copies. */
  peerId: string
}

/** The result of removing a pin. */
export interface Unpinned extends Partial<WithdrawalReport> {
  /** Whether anyone can still fetch it, because something else that is public includes it. */
  isStillPublic: boolean
  /** The names that were ended or are no longer followed. */
  names?: NamePin[]
}

/**
 * Publishes, fetches, reads and pins content by CID. A method that needs a block from peers throws
 * NOT_FOUND if no peer has it, and UNAVAILABLE if the peers that have it are unreachable.
 */
export class FilesService {
  readonly serviceId = 'files'
  readonly #components: FilesComponents
  readonly #publisher: Publisher
  readonly #fetcher: Fetcher
  readonly #slabs: SlabPool[]
  readonly #running = new RunningOperations()
  readonly #handleMemory: HandleMemory

  constructor(components: FilesComponents, init: { handles?: HandleMemoryInit } = {}) {
    this.#components = components
    this.#handleMemory = new HandleMemory(init.handles)
    // Use separate pools, so that a fetch that is waiting for slow peers never delays a publish.
    const publishSlabs = new SlabPool({ slabBytes: SLAB_BYTES, slabs: SLABS })
    const fetchSlabs = new SlabPool({ slabBytes: SLAB_BYTES, slabs: SLABS })
    this.#slabs = [publishSlabs, fetchSlabs]
    const running = this.#running
    const store = components.pinStore ?? components.store
    this.#publisher = new Publisher({ ...components, store, running, slabs: publishSlabs })
    this.#fetcher = new Fetcher({ ...components, running, slabs: fetchSlabs })
  }

  /**
   * Cancels running calls with UNAVAILABLE and waits for them to finish. Afterwards, this service
   * no longer uses the store.
   */
  async stop(): Promise<void> {
    await this.#running.stop()
    for (const slabs of this.#slabs) slabs.close()
  }

  /**
   * Publishes files and folders from this machine's file system.
   *
   * @throws the errors of `checkSource`, `chunkingOf` and the store
   */
  publishPaths(
    sources: readonly PublishSource[],
    options: PublishOptions & { recursive?: boolean },
    { signal }: AbortOptions = {},
  ): AsyncIterable<PublishEvent> {
    return this.#publisher.paths(sources, options, signal)
  }

  /**
   * Publishes a stream of unknown length as one file.
   *
   * @throws the errors of `source`, `chunkingOf` and the store
   */
  publishStream(
    source: AsyncIterable<Uint8Array>,
    options: PublishOptions,
    { signal }: AbortOptions = {},
  ): AsyncIterable<PublishEvent> {
    return this.#publisher.stream(source, options, signal)
  }

  /**
   * Publishes a directory whose entries are already stored. The entries may be in any order.
   *
   * @throws FAILED_PRECONDITION if an entry is not stored on this node
   * @throws INVALID_ARGUMENT if a name is invalid or duplicated
   */
  publishDirectory(
    entries: readonly NewDirectoryEntry[],
    options: PublishOptions,
    { signal }: AbortOptions = {},
  ): AsyncIterable<PublishEvent> {
    return this.#publisher.directory(entries, options, signal)
  }

  /**
   * Fetches a file or folder into this node's cache, without pinning it. See `Fetcher.fetch`.
   *
   * @param options.from the id of a peer that has the content, which avoids a search
   */
  fetch(
    cid: CID,
    options: FetchOptions & { from?: string } = {},
    call: CallOptions = {},
  ): AsyncIterable<FetchEvent> {
    this.#components.noteRead?.(cid)
    return this.#fetcher.fetch(cid, { ...options, ...call })
  }

  /**
   * Opens a CID for reading by offset or as a stream. The caller must close the handle.
   *
   * @param fileBytes the file size, if the CID is known to be a file. Without it, `isLazy` has no
   *   effect
   */
  open(cid: CID, options: ContentOpenOptions = {}, fileBytes?: number): Promise<ContentHandle> {
    const components = {
      store: this.#components.store,
      fetcher: this.#fetcher,
      references: this.#components.references,
      memory: this.#handleMemory,
      running: this.#running,
      openSession: () => this.#session(cid, options),
      noteRead: options.isBackground ? undefined : () => this.#components.noteRead?.(cid),
    }
    if (options.isLazy && fileBytes !== undefined)
      return Promise.resolve(ContentHandle.lazy(cid, components, fileBytes))
    return ContentHandle.open(cid, components, options)
  }

  /**
   * Reads a whole small file into memory.
   *
   * @throws INVALID_ARGUMENT if the CID is a folder or the file is larger than `bytesMax`
   * @throws the errors of {@link open}
   */
  async readSmall(cid: CID, bytesMax: number, options: FetchOptions = {}): Promise<Uint8Array> {
    const { store, noteRead } = this.#components
    const get = (digest: Digest) => getIfIntact(store, digest, options.signal)
    const stored = await readStoredFile(get, cid, bytesMax)
    if (stored !== undefined) {
      noteRead?.(cid)
      return stored
    }
    const handle = await this.open(cid, options)
    try {
      if (handle.kind !== 'file' || handle.sizeBytes > bytesMax) {
        const what = `${formatCid(cid)} is not a file of at most ${bytesMax / 1024} KiB`
        throw new DpsError('INVALID_ARGUMENT', what)
      }
      const pieces: Uint8Array[] = []
      for await (const piece of handle.stream(options)) pieces.push(piece)
      return Buffer.concat(pieces)
    } finally {
      handle.close()
    }
  }

  /**
   * Resolves a path below a directory to a CID.
   *
   * @param path the components of the path
   * @throws NOT_FOUND if a component doesn't exist; the message says which
   * @throws INVALID_ARGUMENT if the path includes a symlink or continues below a file
   */
  async resolve(root: CID, path: readonly string[], options: FetchOptions = {}): Promise<CID> {
    let cid = root
    for (const name of path) {
      let found: DirectoryEntry | undefined
      for await (const entry of this.list(cid, { root, ...options, from: name })) {
        found = entry
        break
      }
      if (found?.name === '') {
        throw new DpsError('INVALID_ARGUMENT', `${formatCid(cid)} is a file`)
      }
      if (found?.name !== name)
        throw new DpsError('NOT_FOUND', `'${name}' not found in ${formatCid(cid)}`)
      if (found.kind === 'symlink') {
        throw new DpsError('INVALID_ARGUMENT', `'${name}' is a symlink to '${found.target}'`)
      }
      cid = found.cid
    }
    return cid
  }

  /**
   * Lists a directory's entries in byte order of their names, starting at the name `from` if it is
   * given. For a file, it yields a single entry with an empty name.
   */
  async *list(
    cid: CID,
    options: FetchOptions & { from?: string } = {},
  ): AsyncGenerator<DirectoryEntry> {
    const { network } = this.#components
    const { root = cid } = options
    network.noteEntry?.(root, cid)
    const session = this.#session(cid, options)
    try {
      const load = this.#fetcher.loader(session)
      const abort = options.signal ? { signal: options.signal } : {}
      const { kind, sizeBytes } = await describe(cid, this.#fetcher, session, abort)
      if (kind === 'file') {
        yield { name: '', kind, cid, sizeBytes }
        return
      }
      const range = { ...abort, ...(options.from && { from: options.from }) }
      for await (const entry of directoryEntries(cid, load, range)) {
        if (entry.kind !== 'symlink') network.noteEntry?.(root, entry.cid)
        yield entry
      }
    } finally {
      session.close()
    }
  }

  /**
   * Returns information about a file or folder, and searches for copies on peers for up to a
   * second. Fetches any manifests that are missing locally.
   *
   * @throws RESOURCE_EXHAUSTED if `maxEntries` is given, and a folder has more entries below it
   */
  stat(cid: CID, options: FetchOptions = {}): Promise<StatResult> {
    return this.#withSession(cid, options, (session) => this.#stat(cid, session, options))
  }

  /** Yields the chunks of a file in pages, each chunk with the nodes that have it. */
  async *chunks(cid: CID, options: FetchOptions = {}): AsyncGenerator<ChunkPlace[]> {
    const session = this.#session(cid, options)
    try {
      yield* chunkPlaces(this.#components, cid, this.#fetcher.loader(session), options)
    } finally {
      session.close()
    }
  }

  /**
   * Fetches a file or folder and pins it on this node, which makes it public.
   *
   * @throws FAILED_PRECONDITION if it is or includes private data of the drive
   */
  async *pinAdd(
    cid: CID,
    pin: Partial<FetchPin> & { from?: string } & Pick<
        FetchOptions,
        'timeoutMs' | 'maxEntries'
      > = {},
    call: CallOptions = {},
  ): AsyncIterable<FetchEvent> {
    const { name = '', ttlMs = 0, sizeBytesMax = Infinity, approve: check, ...rest } = pin
    const { claim, isRestored, guard, ...options } = rest
    const { privacy } = this.#components
    const { from } = options
    // A peer that offers the content, or has signed an order for it, may show that it has its own copy
    // of a private file. Refusing it unseen would tell that peer that the drive has the file.
    if (from === undefined && claim === undefined) await privacy?.checkRoot(cid)
    const approve: FetchPin['approve'] = async (peers, signal) => {
      await privacy?.check(cid, { sources: peers, from, by: claim?.by, signal })
      await check?.(peers, signal)
    }
    const fetchPin = { name, ttlMs, claim, isRestored, sizeBytesMax, guard, approve }
    yield* this.#fetcher.fetch(cid, { ...options, ...call, pin: fetchPin })
  }

  /** Follows a name, and fetches its newest version. See `KeptNames.follow`. */
  follow(request: FollowRequest, options: AbortOptions = {}): AsyncIterable<FetchEvent> {
    return this.#components.orders!.names.follow(request, options)
  }

  /** Ends a name of this node, or stops following another one. See `KeptNames.find` for the errors. */
  async unpinName(name: PublicationName, options: AbortOptions = {}): Promise<Unpinned> {
    const orders = this.#components.orders!
    const record = await orders.names.find(name, options)
    const { cid } = record.order
    const tellHolders = orders.watchWithdrawal(cid)
    const names = [await orders.names.unpin(record)]
    const isStillPublic = await this.isPublic(cid, options)
    return { isStillPublic, names, ...(await tellHolders(options)) }
  }

  /**
   * Fetches and pins content at the request of the peer that has it. Returns the number of chunks
   * and of newly stored bytes.
   */
  async keepFrom(
    peerId: string,
    cid: CID,
    pin: Partial<FetchPin>,
    options: CallOptions = {},
  ): Promise<{ chunks: number; newBytes: number }> {
    let summary: FetchSummary | undefined
    for await (const event of this.pinAdd(cid, { ...pin, from: peerId }, options)) {
      if (event.type === 'summary') summary = event
    }
    const { sizeBytes = 0, resumedBytes = 0, chunks = 0 } = summary ?? {}
    return { chunks, newBytes: sizeBytes - resumedBytes }
  }

  /**
   * Fetches and stores every block below `cid` that is missing locally. The given lease protects
   * the whole tree from garbage collection.
   */
  async complete(
    cid: CID,
    {
      from = {},
      ...options
    }: { lease: Lease; signal: AbortSignal; from?: Pick<FetchOptions, 'root' | 'membersOnly'> },
  ): Promise<void> {
    const into = await this.#storeFor(cid)
    await this.#withSession(cid, from, (session) =>
      this.#fetcher.complete(cid, session, { ...options, into }),
    )
  }

  /**
   * Runs `work` with a function that loads manifests and chunks from local storage, or from the
   * members that have `root`. Only manifests are cached, because this is used for editing files,
   * where a chunk is loaded only to be replaced.
   */
  withLoader<T>(root: CID, work: (load: LoadManifest) => Promise<T>): Promise<T> {
    return this.#withSession(root, { membersOnly: true }, (session) =>
      work((cid, where) => {
        const options = { ...where, ahead: true, isTransient: kindOf(cid) === 'chunk' }
        return this.#fetcher.loadBlock(cid, session, undefined, options)
      }),
    )
  }

  /** Fetches one chunk or manifest from peers again, to replace a corrupt local copy. */
  async refetch(cid: CID, options: FetchOptions = {}): Promise<void> {
    const into = await this.#storeFor(options.root ?? cid)
    await this.#withSession(cid, options, (session) =>
      this.#fetcher.loadBlock(cid, session, undefined, { ...options, into }),
    )
    await into.barrier(options)
  }

  /** Returns the store that takes the missing blocks of a root. */
  async #storeFor(root: CID): Promise<FilesComponents['store'] | ChunkStoreView> {
    const { store, pinStore = store, references, isOfCluster } = this.#components
    const isPin = pinStore !== store && (await references.pinOf(root)) !== undefined
    return isPin && !(await isOfCluster?.(root)) ? pinStore : store
  }

  /**
   * Removes a pin. The chunks stay on disk until the next garbage collection.
   *
   * @throws NOT_FOUND if the CID was not pinned
   */
  async pinRemove(cid: CID, options: AbortOptions = {}): Promise<void> {
    options.signal?.throwIfAborted()
    const { references, network } = this.#components
    if (!(await references.unpin(cid))) {
      throw new DpsError('NOT_FOUND', `${formatCid(cid)} is not pinned`)
    }
    // The content may still be public, because a path in the namespace can refer to it too.
    if (!(await references.isPublicRoot(cid))) await network.forget([cid])
  }

  /** Checks whether this node serves a CID to peers outside the cluster. */
  isPublic(cid: CID, options: AbortOptions = {}): Promise<boolean> {
    return this.#components.references.isPublicNow(cid, options)
  }

  /**
   * Removes a pin at a person's request, and tells other peers to stop serving their copies.
   *
   * @returns whether anyone can still fetch it, because something else that is public includes it,
   *   and what the holders have responded
   * @throws NOT_FOUND if the CID was neither pinned nor replicated
   */
  async withdraw(cid: CID, options: AbortOptions = {}): Promise<Unpinned> {
    const { orders, references } = this.#components
    const tellHolders = orders?.watchWithdrawal(cid)
    const hadCopies = await orders?.withdraw(cid)
    const names = (await orders?.names.unpinAt(cid)) ?? []
    const wasOrdered = hadCopies || names.length > 0
    await this.pinRemove(cid, options).catch((error) => {
      if (!wasOrdered || toDpsError(error).code !== 'NOT_FOUND') throw error
    })
    const isStillPublic = await references.isPublicNow(cid, options)
    return { isStillPublic, ...(names.length > 0 && { names }), ...(await tellHolders?.(options)) }
  }

  /**
   * Lists this node's pins without using the network. A pin whose manifest is missing or corrupt is
   * reported with size 0.
   *
   * @param options.withEnded also lists the ended copies that are still stored, after the pins
   */
  async *pins({
    withEnded = false,
    signal,
  }: AbortOptions & { withEnded?: boolean } = {}): AsyncGenerator<PinInfo> {
    const { references, orders } = this.#components
    const listed = new Set<string>()
    const shown = new Set<string>()
    for await (const { id: by, cid, versions, named, state } of orders?.names.pins() ?? []) {
      const { publisher, label } = named.newest
      for (const version of versions) listed.add(`${version} ${by}`)
      shown.add(`${formatCid(cid)} ${by}`)
      const pin = named.version > 0 ? await references.pinOf(cid) : undefined
      const own = pin && withClaims(pin, (claim) => claim.by === by)
      const { name = '', createdAt = Date.now(), expiresAt } = own ?? {}
      const status = own && orders!.statusOf(own)
      const what = await this.#pinned(cid)
      yield { cid, name, ...what, createdAt, expiresAt, ...status, state, publisher, label, named }
    }
    for (const pins of [references.pins(), withEnded ? references.endedPins() : []]) {
      for await (const whole of pins) {
        signal?.throwIfAborted()
        // A name is listed once, even while an old version is still served. Another row for the same
        // CID shows only the other reasons to keep it. Its other ended versions have rows of their own.
        const covered = whole.expiresAt === ENDED_AT ? shown : listed
        const isListed = ({ by }: PinClaim) => covered.has(`${formatCid(whole.cid)} ${by}`)
        const isOther = (claim: PinClaim) =>
          !isListed(claim) && (claim.expiresAt ?? Infinity) > Date.now()
        const isShared = whole.claims?.some(isListed)
        const pin = isShared ? withClaims(whole, isOther) : whole
        if (pin === undefined) continue
        const { cid, name, createdAt } = pin
        // An ended copy has the expiry time 0.
        const expiresAt = pin.expiresAt || undefined
        const what = await this.#pinned(cid)
        yield { cid, name, ...what, createdAt, expiresAt, ...orders?.statusOf(pin) }
      }
    }
    yield* orders?.restoring() ?? []
  }

  async #pinned(cid: CID): Promise<Pick<PinInfo, 'kind' | 'sizeBytes' | 'isIncomplete'>> {
    const isIncomplete = this.#components.isIncomplete?.(cid)
    return { ...(await this.#shapeOf(cid)), ...(isIncomplete && { isIncomplete }) }
  }

  async #shapeOf(cid: CID): Promise<{ kind: EntryKind; sizeBytes: number }> {
    const load = storedBlocks(this.#components.store)
    try {
      if (kindOf(cid) === 'manifest') {
        const { kind, sizeBytes } = await openRoot(cid, load)
        return { kind, sizeBytes }
      }
      return { kind: 'file', sizeBytes: (await load(cid)).length }
    } catch {
      return { kind: 'file', sizeBytes: 0 }
    }
  }

  async #stat(cid: CID, session: ContentSession, options: FetchOptions): Promise<StatResult> {
    const { references, network, orders, peerId } = this.#components
    const abort = options.signal ? { signal: options.signal } : {}
    const copies = network.providers(cid, COPIES_WAIT_MS, abort)
    copies.catch(() => {})
    const load = this.#fetcher.loader(session)
    const local = await this.#localBytes(cid, session, abort)
    const { copiesWanted, holders = [] } = orders?.describe(cid) ?? {}
    const providers = await copies.catch(() => [])
    const isChecked = ({ peerId }: CopyResult) => holders.some((each) => each.peerId === peerId)
    const own = { peerId, where: 'this node', error: '', confirmedAtMs: Date.now() }
    const known = {
      pinned: (await references.pinOf(cid)) === undefined ? ('' as const) : ('recursive' as const),
      copies: [
        ...(local.complete ? [own] : []),
        ...holders,
        ...providers.filter((provider) => !isChecked(provider)),
      ],
      ...(copiesWanted && { copiesWanted }),
    }
    const root = await openRoot(cid, load, abort)
    const { maxEntries } = options
    if (root.kind === 'directory' && maxEntries)
      for await (const _ of walkFolder(cid, load, { ...abort, maxEntries }));
    const isComposed = root.kind === 'file' && root.sha256 === undefined
    const shape = shapeOf(cid, root, isComposed ? await this.#components.hashOf?.(cid) : undefined)
    // Duplicate chunks were counted only once, so report the full size if the content is complete.
    return { ...known, ...shape, localBytes: local.complete ? root.sizeBytes : local.bytes }
  }

  /**
   * Returns how many bytes of a tree are stored locally, and whether the tree is complete. Fetches
   * any missing manifests.
   */
  async #localBytes(
    cid: CID,
    session: ContentSession,
    options: AbortOptions,
  ): Promise<{ bytes: number; complete: boolean }> {
    const { store } = this.#components
    if (kindOf(cid) === 'chunk') {
      const here = await store.get(digestOf(cid), options)
      return { bytes: here?.bytes.length ?? 0, complete: here !== undefined }
    }
    let bytes = 0
    let complete = true
    const load = this.#fetcher.loader(session)
    const blocks = remoteTreeBlocks(cid, load, options)
    for await (const batch of batches(blocks, LOOKUP_BLOCKS)) {
      const here = await store.has(
        batch.map(({ digest }) => digest),
        options,
      )
      for (const [i, block] of batch.entries()) {
        if (!here[i]) complete = false
        else if (block.kind === 'chunk') bytes += block.sizeBytes
      }
    }
    return { bytes, complete }
  }

  #session(cid: CID, options: FetchOptions): ContentSession {
    const { root, timeoutMs, membersOnly, skipsPeers } = options
    const {
      network,
      noteCached,
      isOfCluster,
      isCacheable: check = async () => true,
    } = this.#components
    const session = network.openSession(root ?? cid, {
      timeoutMs: timeoutMs || FETCH_TIMEOUT_MS,
      ...requestIdsOf(options),
      ...(membersOnly !== undefined && { membersOnly }),
      ...(skipsPeers && { skipsPeers }),
    })
    let answer: Promise<boolean> | undefined
    const isCacheable = () => (answer ??= check(root ?? cid))
    const note = () => void isCacheable().then((is) => is && noteCached?.(root ?? cid))
    let foreign: Promise<boolean> | undefined
    const askCluster = async () => !membersOnly && !(await isOfCluster?.(root ?? cid))
    const isForeign = () => (foreign ??= askCluster())
    return { ...notingFetches(session, note), isCacheable, isForeign }
  }

  async #withSession<T>(
    cid: CID,
    options: FetchOptions,
    work: (session: ContentSession) => Promise<T>,
  ): Promise<T> {
    const session = this.#session(cid, options)
    try {
      return await work(session)
    } finally {
      session.close()
    }
  }
}

/** Returns a pin as it would be with only some of its claims, or undefined if that leaves none. */
function withClaims(pin: Pin, isKept: (claim: PinClaim) => boolean): Pin | undefined {
  const { claims: _, expiresAt: __, ...rest } = pin
  const claims = claimsOf(pin).filter(isKept)
  return claims.length === 0 ? undefined : { ...rest, ...claimedBy(claims) }
}
