/** The objects of one vault, as blobs and snapshots. It knows nothing of a cluster, so an empty machine can use it too. */
import {
  type AbortOptions,
  DpsError,
  newerData,
  readAhead,
  SerialQueue,
  toDpsError,
} from '../../base/index.js'
import { type NewPage, type PageName, TreeWalk } from '../../chain/index.js'
import type { Digest } from '../../content/index.js'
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
  unlessDamaged,
  unlessUnreadable,
} from './pack-reader.js'
import { type RunOptions, readRuns, type WantedBlob } from './read-runs.js'
import { type ScratchTable, sortable } from './scratch.js'

export interface RepositoryComponents
  extends VaultObjectsComponents,
    Pick<PackReaderComponents, 'keyOf'> {
  index: BlobIndex
  /** The names of the objects that wait for their deletion. They count as absent. @default none */
  retired?(): Promise<readonly string[]>
}

export interface BlobReadOptions extends AbortOptions {
  /** For a walk through many pages or manifests: keeps their frames on the disk until {@link Repository.dropTemporary}. */
  keeps?: boolean
}

type ReleaseListener = (fileId: Uint8Array) => Promise<void> | undefined

interface RefreshOptions extends AbortOptions {
  isFull?: boolean
  isBrief?: boolean
  pass?(): Promise<void>
}

const PAGES_AT_ONCE = 64
/** Up to this many packs, one request lists them all. */
const FEW_PACKS = 1000
/** The folders over which the packs are spread. */
const SHARDS = 256
/** If the first folder has more packs, the folders are listed one by one. That limits the memory. */
const SHARD_PACKS_MAX = 32

export class Repository extends VaultObjects {
  readonly index: BlobIndex
  readonly reader: PackReader
  /** Packs in which wrong bytes were found. Their blobs are still tried, but count as absent for new snapshots. */
  readonly damaged = new Set<string>()
  /** Those of them whose table can't be read. An empty machine finds none of their blobs, although the index may. */
  readonly tableless = new Set<string>()
  /** The catalogs that could be read, by their names. */
  readonly catalogs = new Map<string, Catalog>()
  /** Grows whenever packs vanish or turn out to be damaged. */
  losses = 0
  /** Whether the last {@link refresh} has listed all packs. Otherwise they are as the index remembers them. */
  isAllListed = false
  readonly #releaseListeners = new Set<ReleaseListener>()
  /** False until the first {@link refresh}. Until then, a failed read may only mean that the index is out of date. */
  #isRefreshed = false
  #kept: KeptFrames | undefined
  readonly #location: string
  readonly #retired: RepositoryComponents['retired']
  /** Packs that a cluster has begun to delete. Its requests may arrive after a take-over, or after the packs were reinstated. */
  readonly #doomed = new Set<string>()
  readonly #refreshing = new SerialQueue()

  /** Closing the repository closes the store and the index. */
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

  /** Lists the catalogs, and reads the new ones. Call it before other listings, which are checked against them. */
  readCatalogs({ isFull = false, ...options }: AbortOptions & { isFull?: boolean }): Promise<void> {
    return this.#refreshing.run(async () => {
      await this.#hideRetired()
      const unread = (await this.list('catalogs', options)).filter(
        (name) => isFull || !this.catalogs.has(name) || this.blindSpots.has(name),
      )
      const read = async (name: string) => {
        if (await this.#isDamaged(name, this.readCatalog(name, options))) this.catalogs.delete(name)
      }
      await forEach(unread, read)
      // Catalogs also name each other.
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

  /** Like {@link readCatalogs}, for a caller that deletes nothing. A lock may keep a thousand older ones. */
  async readNewestCatalogs(options: AbortOptions): Promise<void> {
    const storedAtMs = (name: string) => this.versionsOf(name)[0]!.storedAtMs
    await this.list('catalogs', options)
    const names = this.names('catalogs').sort((a, b) => storedAtMs(b) - storedAtMs(a))
    const unread = names.slice(0, REQUESTS_AT_ONCE).filter((name) => !this.catalogs.has(name))
    await forEach(unread, async (name) => {
      await this.#isDamaged(name, this.readCatalog(name, options))
    })
  }

  /** @throws DATA_LOSS, and the errors of the store */
  async readCatalog(name: string, options: AbortOptions): Promise<void> {
    const catalog = decodeCatalog(name, await this.reader.onlyBlob(name, options))
    this.catalogs.set(name, catalog)
    this.expect(catalog.objects)
    for (const pack of catalog.deleting) if (!this.hidden.has(pack)) this.#doomed.add(pack)
  }

  /** Waits for the read of an object. One that the store refuses becomes a blind spot, and is not damaged. */
  async #isDamaged(name: string, reading: Promise<unknown>): Promise<boolean> {
    try {
      const isDamaged = (await reading.then(() => false, unlessDamaged)) ?? true
      this.blindSpots.delete(name)
      return isDamaged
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
      // It was reinstated, or another member has deleted it.
      this.hidden.delete(name)
      if (this.versionsOf(name).length > 0) this.#doomed.add(name)
    }
    for (const name of retired) {
      this.hidden.add(name)
      this.blindSpots.delete(name)
    }
  }

  /**
   * Lists the packs, and reads the tables of those that the index lacks.
   *
   * @param options.isFull reads all tables, as a restore on an empty machine does
   * @param options.isBrief lists only one folder of a large vault, each time another, unless that shows a change
   * @param options.pass is awaited between two folders. Until the end, a brief refresh trusts the index as before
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

  /** @returns false if the listing may be incomplete */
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
    for (const name of this.damaged)
      if (name.startsWith(prefix) && isGone(name)) this.damaged.delete(name)
    const isIndexed = (name: string) => {
      const pack = index.pack(name)
      if (pack === undefined || pack.isSalvaged) return false
      return this.versionsOf(name).some(({ sizeBytes }) => sizeBytes === sealedBytes(pack))
    }
    const unread = names.filter(
      (name) => isFull || this.damaged.has(name) || this.blindSpots.has(name) || !isIndexed(name),
    )
    const read = async (name: string) => {
      const reading = reader.table(name, options)
      return { name, reading, isDamaged: await this.#isDamaged(name, reading) }
    }
    for await (const { name, reading, isDamaged } of readAhead(unread, read, REQUESTS_AT_ONCE)) {
      if (isDamaged) {
        this.tableless.add(name)
        await this.noteDamaged(name)
      } else if (this.blindSpots.has(name)) {
        // Ends the attempt if the store refuses all objects.
        await this.checkInPlace(options)
      } else {
        const { envelope, table, isSalvaged } = await reading
        // First, so that no backup relies on the pack in between.
        if (isSalvaged) await this.noteDamaged(name)
        this.tableless.delete(name)
        await index.add({ ...envelope, ...(isSalvaged && { isSalvaged }) }, table)
      }
    }
    return blindSpot === undefined
  }

  /** Asks the store for packs that the last {@link refresh} may not have listed. If one is gone or cut, {@link losses} grows. */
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

  async noteDamaged(name: string): Promise<void> {
    if (this.damaged.has(name)) return
    this.damaged.add(name)
    await this.noteLoss()
  }

  /** Ends the trust in all earlier surveys. */
  async noteLoss(): Promise<void> {
    this.losses++
    await this.index.setNote('reviewed', undefined)
    await this.index.setNote('verified', undefined)
  }

  /** Calls a listener for each file that any task is about to make cold. @returns a function that ends the subscription */
  onRelease(listener: ReleaseListener): () => void {
    this.#releaseListeners.add(listener)
    return () => this.#releaseListeners.delete(listener)
  }

  /** Notifies the listeners of {@link onRelease}. */
  async announceRelease(fileId: Uint8Array): Promise<void> {
    for (const listener of this.#releaseListeners) await listener(fileId)
  }

  /** False for a pack that is damaged, or that a late request may still delete. */
  isReliable(name: string): boolean {
    return !this.damaged.has(name) && !this.#doomed.has(name)
  }

  /** The packs that are in use although a late request may delete them. */
  doomedPacks(): string[] {
    return [...this.#doomed].filter((name) => this.index.pack(name)).sort()
  }

  /** Those in reliable packs are first. */
  copiesOf(digest: Digest): BlobCopy[] {
    const rank = ({ pack }: BlobCopy) => Number(!this.isReliable(pack.name))
    return this.index.copiesOf(digest).sort((a, b) => rank(a) - rank(b))
  }

  /** Whether a new snapshot may refer to the blob. @param packs gets the names of the packs that have it */
  has(kind: PackKind, digest: Digest, packs?: Set<string>): boolean {
    const sound = this.index.copiesOf(digest).filter(({ pack }) => this.isReliable(pack.name))
    for (const { pack } of sound) packs?.add(pack.name)
    return sound.length >= PACK_COPIES[kind]
  }

  /** A text by which blobs sort as they were uploaded. Blobs that the vault lacks come first. */
  placeOf(digest: Digest): string {
    const [copy] = this.copiesOf(digest)
    const storedAtMs = copy && this.versionsOf(copy.pack.name)[0]?.storedAtMs
    const numbers = [Math.max(0, Math.floor(storedAtMs ?? 0)), copy?.pack.number, copy?.row]
    return numbers.map((number = 0) => sortable(number)).join('')
  }

  /**
   * Reads blobs that are sorted by {@link placeOf}, each about once and with few requests. See {@link readRuns}. It notes
   * no damage: use {@link read} for a blob that it has not got.
   */
  readSorted<T extends WantedBlob>(
    wanted: AsyncIterable<T> | Iterable<T>,
    options: RunOptions,
  ): AsyncGenerator<[T, Uint8Array | undefined]> {
    return readRuns(this.reader, wanted, (digest) => this.copiesOf(digest)[0], options)
  }

  /**
   * Returns the first copy with the right hash.
   *
   * @throws DATA_LOSS if there is none, READ_REFUSED if the store may withhold one, and the other errors of the store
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

  /** Returns undefined if this copy of the blob is lost. A pack counts as damaged even if the blob could be salvaged. */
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
    const bytes = await this.reader.blob(pack, copy, digest, options).catch(unlessDamaged)
    // A prune may have deleted the pack during the read.
    if (bytes !== undefined || !this.#isRefreshed || !this.index.pack(pack.name)) return bytes
    await this.noteDamaged(pack.name)
    return this.reader.salvageBlob(pack, copy, digest, options).catch(unlessDamaged)
  }

  /** Frees what tasks have kept on the disk. @param tables only these */
  async dropTemporary(tables?: readonly Pick<ScratchTable<unknown>, 'drop'>[]): Promise<void> {
    this.#kept = undefined
    if (tables === undefined) await this.index.dropTemporary()
    else for (const table of tables) await table.drop()
  }

  /** All bytes of an object. Undefined if it is missing, or its hash is not its name. */
  readWhole(name: string, options: AbortOptions): Promise<Buffer | undefined> {
    const bytesMax = isObjectName('keys', name) ? KEY_OBJECT_BYTES_MAX : DECODED_BYTES_MAX
    return this.reader.whole(name, bytesMax, options).catch(unlessDamaged)
  }

  /**
   * Reads the snapshots of the last listing. The oldest is first. `unreadable` has the names of the damaged ones.
   *
   * @param options.onRefusal without it, a snapshot that the store refuses ends the call
   * @param options.onNewer without it, a snapshot of a newer program ends the call: it may need unknown objects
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
        else unlessDamaged(error)
        unreadable.push(name)
      }
    })
    if (unreadable.length > 0) await this.index.setNote('reviewed', undefined)
    for (const { level } of snapshots) {
      const error = newerData('the vault', level)
      if (error !== undefined) onNewer(error)
    }
    return { snapshots: snapshots.sort(compareSnapshots), unreadable }
  }

  /** @throws DATA_LOSS, and the errors of the store */
  async snapshot(name: string, options: AbortOptions): Promise<VaultSnapshot> {
    const bytes = await this.reader.onlyBlob(name, options)
    return decodeSnapshot(this.versionsOf(name)[0]!, bytes)
  }

  /** All blocks up to that of the snapshot, with their signatures. @throws DATA_LOSS */
  async chainOf({ chain, blocks }: VaultSnapshot, options: AbortOptions): Promise<string[]> {
    const notes: string[] = []
    for (const digest of chain)
      notes.push(
        ...decodeBlocks(await this.read(Buffer.from(digest, 'hex'), { ...options, keeps: true })),
      )
    return [...notes, ...blocks]
  }

  /**
   * From now on these objects count as absent.
   *
   * @param retire records that in the state. No listing comes in between, which would take them for lost
   */
  hide(names: readonly string[], retire: () => Promise<void>): Promise<void> {
    return this.#refreshing.run(async () => {
      await retire()
      for (const name of names) {
        this.hidden.add(name)
        this.blindSpots.delete(name)
        this.catalogs.delete(name)
        this.damaged.delete(name)
      }
      await this.index.remove(names)
    })
  }

  async close(): Promise<void> {
    this.reader.close()
    this.store.close()
    await this.index.close()
  }
}

function shardPrefix(shard: number): string {
  return `packs/${shard.toString(16).padStart(2, '0')}/`
}

/** Several at once. It ends at the first failure. */
async function forEach(
  names: readonly string[],
  read: (name: string) => Promise<void>,
): Promise<void> {
  for await (const _ of readAhead(names, read, REQUESTS_AT_ONCE));
}

/**
 * Yields the pages of a tree in batches, from the root down.
 *
 * @param load returns undefined for a page that is lost. The pages below it are left out too
 * @param isKnown true for pages that need no visit, nor do those below them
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
    // Local pages are read synchronously.
    await new Promise((next) => setImmediate(next))
  }
}
