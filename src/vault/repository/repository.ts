/**
 * Presents the objects of one vault as blobs, snapshots and catalogs. It doesn't depend on a
 * cluster, so a restore on an empty machine uses the same code as the vault's writer.
 *
 * The vault has no index objects. Instead, `refresh` lists the packs and reads the tables of new
 * ones into a local `BlobIndex`, which is only a cache. Listing a large vault is expensive, so a
 * brief refresh lists just one of the 256 pack folders, a different one each time, and falls back
 * to a full listing if that shows a change. Callers that relied on packs after a brief refresh use
 * `confirm` to check that they still exist.
 *
 * The repository tracks which packs can be trusted:
 *
 * - A retired pack is waiting for deletion, and is treated as absent.
 * - A corrupt pack, or one that a delayed request may still delete, is unreliable. Reads still try
 *   it, but its blobs don't count as stored, so the next backup uploads them again.
 * - An object that the store refuses to send is a blind spot. It is never treated as lost, and
 *   while one exists, a read of a missing blob fails with READ_REFUSED instead of DATA_LOSS.
 *
 * Every pack that vanishes or turns out to be corrupt increments `losses` and invalidates the
 * results of earlier surveys. Tasks compare this counter before they delete anything. Listings and
 * retirements are serialized, so that a listing can't mistake a newly retired pack for a lost one.
 */
import {
  type AbortOptions,
  DpsError,
  newerDataError,
  readAhead,
  SerialQueue,
  toDpsError,
} from '../../base/index.js'
import type { Digest } from '../../content/index.js'
import { type NewPage, type PageName, TreeWalk } from '../../signed-history/index.js'
import { type Catalog, decodeCatalog } from '../format/catalog.js'
import { isObjectName, sealedBytes } from '../format/envelope.js'
import { KEY_OBJECT_BYTES_MAX } from '../format/keys.js'
import { DECODED_BYTES_MAX, PACK_COPIES, type PackKind } from '../format/pack.js'
import {
  compareSnapshots,
  decodeBlocks,
  decodeSnapshot,
  type VaultSnapshot,
} from '../format/snapshot.js'
import { isRefusal } from '../stores/store.js'
import type { BlobCopy, BlobIndex } from './blob-index.js'
import { KeptFrames } from './kept-frames.js'
import { REQUESTS_AT_ONCE, VaultObjects, type VaultObjectsComponents } from './objects.js'
import {
  PackReader,
  type PackReaderComponents,
  unlessCorrupt,
  unlessUnreadable,
} from './pack-reader.js'
import { type RunOptions, readRuns, type WantedBlob } from './read-runs.js'
import { type ScratchTable, sortable } from './scratch.js'

export interface RepositoryComponents
  extends VaultObjectsComponents,
    Pick<PackReaderComponents, 'keyOf'> {
  index: BlobIndex
  /**
   * Returns the names of the objects that are queued for deletion, which are treated as absent.
   *
   * @default none
   */
  retired?(): Promise<readonly string[]>
}

export interface BlobReadOptions extends AbortOptions {
  /**
   * Caches the frames of tree packs on disk until {@link Repository.dropTemporary} is called. Use
   * it when traversing many pages or manifests.
   */
  keeps?: boolean
}

type ReleaseListener = (fileId: Uint8Array) => Promise<void> | undefined

interface RefreshOptions extends AbortOptions {
  isFull?: boolean
  isBrief?: boolean
  pass?(): Promise<void>
}

const PAGES_AT_ONCE = 64
/**
 * Maximum number of packs that a single request can list. Up to this number, a brief refresh would
 * save nothing.
 */
const FEW_PACKS = 1000
/** Number of subfolders over which the packs are spread. */
const SHARDS = 256
/**
 * Threshold for listing the pack subfolders one at a time, which limits memory use. It is compared
 * with the number of packs in the first subfolder.
 */
const SHARD_PACKS_MAX = 32

/**
 * Reads the blobs, snapshots and catalogs of one vault, and keeps the local index in sync with the
 * store.
 */
export class Repository extends VaultObjects {
  readonly index: BlobIndex
  readonly reader: PackReader
  /**
   * The names of the packs in which corruption was found. Reads still try their blobs, but new
   * snapshots treat those blobs as absent.
   */
  readonly corruptPacks = new Set<string>()
  /**
   * The corrupt packs whose tables can't be read. A restore on an empty machine would find none of
   * their blobs, even if the local index lists them.
   */
  readonly tableless = new Set<string>()
  /** The catalogs that could be read, keyed by name. */
  readonly catalogs = new Map<string, Catalog>()
  /** A counter that increases whenever packs vanish or are found to be corrupt. */
  losses = 0
  /**
   * True if the last {@link refresh} listed all packs. Otherwise the list of packs comes from the
   * index.
   */
  isAllListed = false
  readonly #releaseListeners = new Set<ReleaseListener>()
  /**
   * Whether {@link refresh} has run yet. Before that, a failed read may only mean that the index is
   * stale.
   */
  #isRefreshed = false
  #kept: KeptFrames | undefined
  readonly #location: string
  readonly #retired: RepositoryComponents['retired']
  /**
   * The packs that any cluster has started to delete. The delete requests may still arrive after a
   * take-over, or after the packs were reinstated.
   */
  readonly #doomed = new Set<string>()
  readonly #refreshing = new SerialQueue()

  /**
   * Creates a repository that takes ownership of the store and the index. Closing it closes both.
   */
  constructor(components: RepositoryComponents) {
    super(components)
    this.index = components.index
    this.#retired = components.retired
    this.#location = components.location
    this.reader = new PackReader({
      store: { read: this.readRange },
      keyOf: components.keyOf,
      versionsOf: (name) => this.versionsOf(name),
    })
  }

  /**
   * Lists the catalogs, and reads any new ones. Call it before listing other folders, because those
   * listings are checked against the catalogs.
   */
  readCatalogs({ isFull = false, ...options }: AbortOptions & { isFull?: boolean }): Promise<void> {
    return this.#refreshing.run(async () => {
      await this.#hideRetired()
      const unread = (await this.list('catalogs', options)).filter(
        (name) => isFull || !this.catalogs.has(name) || this.blindSpots.has(name),
      )
      const read = async (name: string) => {
        if (await this.#isCorrupt(name, this.readCatalog(name, options))) this.catalogs.delete(name)
      }
      await forEach(unread, read)
      // Catalogs also refer to each other, so list them again after reading new ones.
      const names =
        unread.length > 0 ? await this.list('catalogs', options) : this.names('catalogs')
      await forEach(
        names.filter((name) => !unread.includes(name) && !this.catalogs.has(name)),
        read,
      )
      for (const name of this.catalogs.keys())
        if (this.hidden.has(name) || this.versionsOf(name).length === 0) this.catalogs.delete(name)
    })
  }

  /**
   * Reads only the most recent catalogs, which is enough for a caller that deletes nothing. Object
   * Lock may be keeping a thousand older ones, all of which {@link readCatalogs} would read.
   */
  async readNewestCatalogs(options: AbortOptions): Promise<void> {
    const storedAtMs = (name: string) => this.versionsOf(name)[0]!.storedAtMs
    await this.list('catalogs', options)
    const names = this.names('catalogs').sort((a, b) => storedAtMs(b) - storedAtMs(a))
    const unread = names.slice(0, REQUESTS_AT_ONCE).filter((name) => !this.catalogs.has(name))
    await forEach(unread, async (name) => {
      await this.#isCorrupt(name, this.readCatalog(name, options))
    })
  }

  /**
   * Reads one catalog, and records which objects it lists and which packs it announces for
   * deletion.
   *
   * @throws DATA_LOSS if the catalog is missing or corrupt, and any error from the store
   */
  async readCatalog(name: string, options: AbortOptions): Promise<void> {
    const catalog = decodeCatalog(name, await this.reader.onlyBlob(name, options))
    this.catalogs.set(name, catalog)
    this.expect(catalog.objects)
    for (const pack of catalog.deleting) if (!this.hidden.has(pack)) this.#doomed.add(pack)
  }

  /**
   * Waits for the read of an object, and returns whether the object is corrupt or missing. A
   * refused read is recorded as a blind spot instead.
   */
  async #isCorrupt(name: string, reading: Promise<unknown>): Promise<boolean> {
    try {
      const isCorrupt = (await reading.then(() => false, unlessCorrupt)) ?? true
      this.blindSpots.delete(name)
      return isCorrupt
    } catch (error) {
      if (!isRefusal(error)) throw error
      this.blindSpots.set(name, error)
      return false
    }
  }

  async #hideRetired(): Promise<void> {
    const retired = new Set(await this.#retired?.())
    this.expect([...retired].filter((name) => !this.hidden.has(name)))
    for (const name of this.hidden) {
      if (retired.has(name)) continue
      // The object was either reinstated or deleted by another member.
      this.hidden.delete(name)
      if (this.versionsOf(name).length > 0) this.#doomed.add(name)
    }
    for (const name of retired) {
      this.hidden.add(name)
      this.blindSpots.delete(name)
    }
  }

  /**
   * Lists the packs, and reads the tables of those that are not in the index.
   *
   * @param options.isFull reads all tables again, as a restore on an empty machine would
   * @param options.isBrief in a large vault, lists only one subfolder, a different one each time,
   *   unless that reveals a change
   * @param options.pass called between subfolders, so that other tasks can run. Until the listing
   *   has finished, their brief refreshes continue to trust the index.
   */
  async refresh({ isBrief = false, ...options }: RefreshOptions): Promise<void> {
    const isKnown = await this.#refreshing.run(async () => {
      await this.#hideRetired()
      return isBrief && this.#isAsIndexed({ signal: options.signal })
    })
    if (isKnown) this.isAllListed = false
    else await this.#listAll(options)
    this.#isRefreshed = true
  }

  async #isAsIndexed(options: AbortOptions): Promise<boolean> {
    const { index } = this
    const last = index.note('listing')
    if (last?.location !== this.#location || this.blindSpots.size > 0 || this.expectsPacks)
      return false
    if ([...this.hidden].some((name) => index.pack(name) !== undefined)) return false
    const shard = (last.shard + 1) % SHARDS
    const { hasChanged } = await this.listBelow('packs', shardPrefix(shard), options)
    if (!hasChanged) await index.setNote('listing', { ...last, shard })
    return !hasChanged
  }

  async #listAll({ isFull = false, pass, ...options }: RefreshOptions): Promise<void> {
    const { index } = this
    const { shard = 0 } = index.note('listing') ?? {}
    if (pass === undefined) await index.setNote('listing', undefined)
    const isLarge = (await this.store.list(shardPrefix(0), options)).length > SHARD_PACKS_MAX
    const prefixes = isLarge
      ? Array.from({ length: SHARDS }, (_, at) => shardPrefix(at))
      : ['packs/']
    let isComplete = true
    for (const prefix of prefixes) {
      const list = () => this.#refreshBelow(prefix, isFull, options)
      if (!(await this.#refreshing.run(list))) isComplete = false
      await pass?.()
    }
    if (isComplete) this.blindSpots.delete('packs')
    if (isFull) await index.recount()
    const mayBeBrief = this.blindSpots.size === 0 && index.counters.packs > FEW_PACKS
    await index.setNote('listing', mayBeBrief ? { location: this.#location, shard } : undefined)
    this.isAllListed = true
  }

  /**
   * Refreshes the index for the packs whose names start with `prefix`.
   *
   * @returns false if the listing may be incomplete
   */
  async #refreshBelow(prefix: string, isFull: boolean, options: AbortOptions): Promise<boolean> {
    const { index, reader } = this
    const indexed = await index.indexedPacks(prefix)
    this.expect(indexed)
    const { names, blindSpot } = await this.listBelow('packs', prefix, options)
    if (blindSpot !== undefined) this.blindSpots.set('packs', blindSpot)
    const isGone = (name: string) =>
      this.hidden.has(name) || (this.versionsOf(name).length === 0 && blindSpot === undefined)
    const gone = indexed.filter(isGone)
    if (gone.length > 0) await this.noteLoss()
    await index.remove(gone)
    for (const name of this.corruptPacks)
      if (name.startsWith(prefix) && isGone(name)) this.corruptPacks.delete(name)
    const isIndexed = (name: string) => {
      const pack = index.pack(name)
      if (pack === undefined || pack.isSalvaged) return false
      return this.versionsOf(name).some(({ sizeBytes }) => sizeBytes === sealedBytes(pack))
    }
    const unread = names.filter(
      (name) =>
        isFull || this.corruptPacks.has(name) || this.blindSpots.has(name) || !isIndexed(name),
    )
    const read = async (name: string) => {
      const reading = reader.table(name, options)
      return { name, reading, isCorrupt: await this.#isCorrupt(name, reading) }
    }
    for await (const { name, reading, isCorrupt } of readAhead(unread, read, REQUESTS_AT_ONCE)) {
      if (isCorrupt) {
        this.tableless.add(name)
        await this.noteCorrupt(name)
      } else if (this.blindSpots.has(name)) {
        // Abort if the store is refusing all objects.
        await this.checkInPlace(options)
      } else {
        const { envelope, table, isSalvaged } = await reading
        // Record the corruption before indexing the pack, so that no backup relies on it in
        // between.
        if (isSalvaged) await this.noteCorrupt(name)
        this.tableless.delete(name)
        await index.add({ ...envelope, ...(isSalvaged && { isSalvaged }) }, table)
      }
    }
    return blindSpot === undefined
  }

  /**
   * Checks that these packs still exist, in case the last {@link refresh} didn't list them. If one
   * is missing or truncated, {@link losses} increases.
   */
  async confirm(packs: ReadonlySet<string>, options: AbortOptions): Promise<void> {
    if (this.isAllListed) return
    let isConfirmed = packs.size <= SHARDS
    await forEach(isConfirmed ? [...packs] : [], async (name) => {
      const found = await this.store.find(name, options).catch(unlessUnreadable)
      const pack = this.index.pack(name)
      if (!pack || found?.sizeBytes !== sealedBytes(pack)) isConfirmed = false
    })
    if (!isConfirmed) await this.refresh(options)
  }

  /** Marks a pack as corrupt. This counts as a new loss unless the pack was already marked. */
  async noteCorrupt(name: string): Promise<void> {
    if (this.corruptPacks.has(name)) return
    this.corruptPacks.add(name)
    await this.noteLoss()
  }

  /** Records that data was lost, which invalidates the results of all earlier surveys. */
  async noteLoss(): Promise<void> {
    this.losses++
    await this.index.setNote('reviewed', undefined)
    await this.index.setNote('verified', undefined)
  }

  /**
   * Registers a listener that is called for each file that any task is about to make cold.
   *
   * @returns a function that unregisters the listener
   */
  onRelease(listener: ReleaseListener): () => void {
    this.#releaseListeners.add(listener)
    return () => this.#releaseListeners.delete(listener)
  }

  /** Notifies the listeners of {@link onRelease} that a file is about to become cold. */
  async announceRelease(fileId: Uint8Array): Promise<void> {
    for (const listener of this.#releaseListeners) await listener(fileId)
  }

  /**
   * Checks whether a pack can be relied on. Returns false if it is corrupt, or if a delayed request
   * may still delete it.
   */
  isReliable(name: string): boolean {
    return !this.corruptPacks.has(name) && !this.#doomed.has(name)
  }

  /**
   * Returns the sorted names of the packs that are still in use but may be deleted by a delayed
   * request.
   */
  doomedPacks(): string[] {
    return [...this.#doomed].filter((name) => this.index.pack(name)).sort()
  }

  /** Returns all known copies of a blob, with those in reliable packs first. */
  copiesOf(digest: Digest): BlobCopy[] {
    const rank = ({ pack }: BlobCopy) => Number(!this.isReliable(pack.name))
    return this.index.copiesOf(digest).sort((a, b) => rank(a) - rank(b))
  }

  /**
   * Checks whether a blob has enough copies in reliable packs for a new snapshot to refer to it.
   *
   * @param packs a set to which the names of those packs are added
   */
  has(kind: PackKind, digest: Digest, packs?: Set<string>): boolean {
    const sound = this.index.copiesOf(digest).filter(({ pack }) => this.isReliable(pack.name))
    for (const { pack } of sound) packs?.add(pack.name)
    return sound.length >= PACK_COPIES[kind]
  }

  /**
   * Returns a sort key that orders blobs by upload time and position in their pack. Blobs that are
   * not in the vault sort first.
   */
  sortKeyOf(digest: Digest): string {
    const [copy] = this.copiesOf(digest)
    const storedAtMs = copy && this.versionsOf(copy.pack.name)[0]?.storedAtMs
    const numbers = [Math.max(0, Math.floor(storedAtMs ?? 0)), copy?.pack.number, copy?.row]
    return numbers.map((number = 0) => sortable(number)).join('')
  }

  /**
   * Reads blobs that are sorted by {@link sortKeyOf}, using few requests and downloading each blob
   * about once. See {@link readRuns}. Corruption is not recorded, so use {@link read} to retry any
   * blob that is not returned.
   */
  readSorted<T extends WantedBlob>(
    wanted: AsyncIterable<T> | Iterable<T>,
    options: RunOptions,
  ): AsyncGenerator<[T, Uint8Array | undefined]> {
    return readRuns(this.reader, wanted, (digest) => this.copiesOf(digest)[0], options)
  }

  /**
   * Reads a blob, trying each of its copies until one matches the digest.
   *
   * @throws DATA_LOSS if no copy is intact
   * @throws UNAVAILABLE with the reason READ_REFUSED if the store may be withholding a copy
   * @throws any other error from the store
   */
  async read(digest: Digest, options: BlobReadOptions = {}): Promise<Buffer> {
    const copies = this.copiesOf(digest)
    let refused: DpsError | undefined
    for (const copy of copies) {
      try {
        const bytes = await this.readCopy(copy, digest, options)
        if (bytes !== undefined) return bytes
      } catch (error) {
        if (!isRefusal(error)) throw error
        refused ??= error
      }
    }
    if (refused !== undefined) throw refused
    this.checkAllSeen()
    const what = copies.length === 0 ? 'a pack' : copies[0]!.pack.name
    throw new DpsError('DATA_LOSS', `${what} is missing or damaged in the vault`)
  }

  /**
   * Reads one specific copy of a blob, or returns undefined if that copy is lost. If the read finds
   * corruption, the pack is marked as corrupt even if the blob can be salvaged.
   */
  async readCopy(
    copy: BlobCopy,
    digest: Digest,
    { keeps, ...options }: BlobReadOptions,
  ): Promise<Buffer | undefined> {
    const { pack } = copy
    if (this.versionsOf(pack.name).length === 0) this.checkAllSeen()
    if (keeps && pack.kind === 'tree') {
      this.#kept ??= new KeptFrames(this.reader, this.index.scratch.table())
      const kept = await this.#kept.blob(copy, digest, options)
      if (kept !== undefined) return kept
    }
    const bytes = await this.reader.blob(pack, copy, digest, options).catch(unlessCorrupt)
    // Don't report corruption if the index may be stale, or if a prune deleted the pack during the
    // read.
    if (bytes !== undefined || !this.#isRefreshed || !this.index.pack(pack.name)) return bytes
    await this.noteCorrupt(pack.name)
    return this.reader.salvageBlob(pack, copy, digest, options).catch(unlessCorrupt)
  }

  /**
   * Deletes the temporary data that tasks have stored on the local disk.
   *
   * @param tables if given, only these scratch tables are deleted
   */
  async dropTemporary(tables?: readonly Pick<ScratchTable<unknown>, 'drop'>[]): Promise<void> {
    this.#kept = undefined
    if (tables === undefined) await this.index.dropTemporary()
    else for (const table of tables) await table.drop()
  }

  /**
   * Downloads a whole object. Returns undefined if it is missing, or doesn't match the hash in its
   * name.
   */
  readWhole(name: string, options: AbortOptions): Promise<Buffer | undefined> {
    const bytesMax = isObjectName('keys', name) ? KEY_OBJECT_BYTES_MAX : DECODED_BYTES_MAX
    return this.reader.whole(name, bytesMax, options).catch(unlessCorrupt)
  }

  /**
   * Reads all snapshots in the last listing, and returns them oldest first. `unreadable` lists the
   * snapshots that could not be decoded.
   *
   * @param options.onRefusal called if the store refuses to send a snapshot. By default, the error
   *   is thrown.
   * @param options.onNewer called if a snapshot was written by a newer version. By default, the
   *   error is thrown, because that snapshot may depend on unknown objects.
   */
  async snapshots({
    onRefusal,
    onNewer = (error) => {
      throw error
    },
    ...options
  }: AbortOptions & {
    onNewer?(error: DpsError): void
    onRefusal?(name: string, error: DpsError): void
  }): Promise<{
    snapshots: VaultSnapshot[]
    unreadable: string[]
  }> {
    const snapshots: VaultSnapshot[] = []
    const unreadable: string[] = []
    await forEach(this.names('snapshots'), async (name) => {
      try {
        snapshots.push(await this.snapshot(name, options))
      } catch (error) {
        if (onRefusal && isRefusal(error)) return onRefusal(name, error)
        if (toDpsError(error).reason === 'OTHER_FORMAT') onNewer(toDpsError(error))
        else unlessCorrupt(error)
        unreadable.push(name)
      }
    })
    if (unreadable.length > 0) await this.index.setNote('reviewed', undefined)
    for (const { level } of snapshots) {
      const error = newerDataError('the vault', level)
      if (error !== undefined) onNewer(error)
    }
    return { snapshots: snapshots.sort(compareSnapshots), unreadable }
  }

  /**
   * Reads and decodes one snapshot.
   *
   * @throws DATA_LOSS if the snapshot is missing or corrupt, and any error from the store
   */
  async snapshot(name: string, options: AbortOptions): Promise<VaultSnapshot> {
    const bytes = await this.reader.onlyBlob(name, options)
    return decodeSnapshot(this.versionsOf(name)[0]!, bytes)
  }

  /**
   * Returns all signed history blocks, from the first one up to the snapshot's own.
   *
   * @throws DATA_LOSS if part of the chain is missing or corrupt
   */
  async chainOf({ chain, blocks }: VaultSnapshot, options: AbortOptions): Promise<string[]> {
    const notes: string[] = []
    for (const digest of chain)
      notes.push(
        ...decodeBlocks(await this.read(Buffer.from(digest, 'hex'), { ...options, keeps: true })),
      )
    return [...notes, ...blocks]
  }

  /**
   * Retires objects, so that they are treated as absent from now on.
   *
   * @param retire records the retirement in the replicated state. No listing can run concurrently,
   *   because it would mistake the objects for lost ones.
   */
  hide(names: readonly string[], retire: () => Promise<void>): Promise<void> {
    return this.#refreshing.run(async () => {
      await retire()
      for (const name of names) {
        this.hidden.add(name)
        this.blindSpots.delete(name)
        this.catalogs.delete(name)
        this.corruptPacks.delete(name)
      }
      await this.index.remove(names)
    })
  }

  /** Closes the reader, the store and the index. */
  async close(): Promise<void> {
    this.reader.close()
    this.store.close()
    await this.index.close()
  }
}

function shardPrefix(shard: number): string {
  return `packs/${shard.toString(16).padStart(2, '0')}/`
}

/** Calls `read` for each name, several at a time, and stops at the first failure. */
async function forEach(
  names: readonly string[],
  read: (name: string) => Promise<void>,
): Promise<void> {
  for await (const _ of readAhead(names, read, REQUESTS_AT_ONCE));
}

/**
 * Yields the pages of a tree in batches, starting at the root.
 *
 * @param load returns a page, or undefined if it is lost. The subtree below a lost page is skipped.
 * @param isKnown returns true for a page that should be skipped together with its subtree
 */
export async function* treePages(
  root: PageName,
  load: (name: PageName) => Promise<Uint8Array | undefined>,
  isKnown: ConstructorParameters<typeof TreeWalk>[1] = () => false,
): AsyncGenerator<NewPage[]> {
  const walk = new TreeWalk(root, isKnown)
  for (let names = walk.next(PAGES_AT_ONCE); names.length > 0; names = walk.next(PAGES_AT_ONCE)) {
    const pages: NewPage[] = []
    for (const [at, bytes] of (await Promise.all(names.map(load))).entries()) {
      const name = names[at]!
      if (bytes === undefined) walk.skip(name)
      else {
        walk.add(name, bytes)
        pages.push({ name, bytes })
      }
    }
    yield pages
    // Yield to the event loop, because local pages are read synchronously.
    await new Promise((next) => setImmediate(next))
  }
}
