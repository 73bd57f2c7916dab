/** The objects of one vault, as blobs and snapshots. It knows nothing of a cluster, so an empty machine can use it too. */
import { type AbortOptions, DpsError, readAhead, SerialQueue } from '../../base/index.js'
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
import { REQUESTS_AT_ONCE, VaultObjects, type VaultObjectsComponents } from './objects.js'
import { PackReader, type PackReaderComponents, unlessDamaged } from './pack-reader.js'

export interface RepositoryComponents
  extends VaultObjectsComponents,
    Pick<PackReaderComponents, 'keyOf'> {
  index: BlobIndex
  /** The names of the objects that wait for their deletion. They count as absent. @default none */
  retired?(): Promise<readonly string[]>
}

const PAGES_AT_ONCE = 64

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
  /** Blobs can be read only after the first {@link refresh}. */
  isListed = false
  readonly #retired: RepositoryComponents['retired']
  /** Packs that a cluster has begun to delete. Its requests may arrive after a take-over. */
  readonly #doomed = new Set<string>()
  readonly #refreshing = new SerialQueue()

  /** Closing the repository closes the store and the index. */
  constructor(components: RepositoryComponents) {
    super(components)
    this.index = components.index
    this.#retired = components.retired
    this.expect(this.index.packs.keys())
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
    const retired = (await this.#retired?.()) ?? []
    this.expect(retired.filter((name) => !this.hidden.has(name)))
    for (const name of retired) {
      this.hidden.add(name)
      this.blindSpots.delete(name)
    }
  }

  /**
   * Lists the packs, and reads the tables of those that the index lacks.
   *
   * @param options.isFull reads all tables, as a restore on an empty machine does
   */
  refresh({ isFull = false, ...options }: AbortOptions & { isFull?: boolean }): Promise<void> {
    const { index, reader } = this
    return this.#refreshing.run(async () => {
      await this.#hideRetired()
      const listed = new Set(await this.list('packs', options))
      const isGone = (name: string) =>
        this.hidden.has(name) ||
        (this.versionsOf(name).length === 0 && !this.blindSpots.has('packs'))
      const gone = [...index.packs.keys()].filter(isGone)
      if (gone.length > 0) await this.#noteLoss()
      await index.remove(gone)
      for (const name of this.damaged) if (isGone(name)) this.damaged.delete(name)
      const isIndexed = (name: string) => {
        const pack = index.packs.get(name)
        return (
          pack && this.versionsOf(name).some(({ sizeBytes }) => sizeBytes === sealedBytes(pack))
        )
      }
      const unread = [...listed].filter(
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
          const { envelope, table } = await reading
          this.tableless.delete(name)
          await index.add(envelope, table)
        }
      }
      this.isListed = true
    })
  }

  async noteDamaged(name: string): Promise<void> {
    if (this.damaged.has(name)) return
    this.damaged.add(name)
    await this.#noteLoss()
  }

  async #noteLoss(): Promise<void> {
    this.losses++
    await this.index.setVerified(undefined)
  }

  /** False for a pack that is damaged, or that another cluster may still delete. */
  isReliable(name: string): boolean {
    return !this.damaged.has(name) && !this.#doomed.has(name)
  }

  /** Those in reliable packs are first. */
  copiesOf(digest: Digest): BlobCopy[] {
    const rank = ({ pack }: BlobCopy) => Number(!this.isReliable(pack.name))
    return this.index.copiesOf(digest).sort((a, b) => rank(a) - rank(b))
  }

  /** Whether a new snapshot may refer to the blob. */
  has(kind: PackKind, digest: Digest): boolean {
    const sound = this.index.copiesOf(digest).filter(({ pack }) => this.isReliable(pack.name))
    return sound.length >= PACK_COPIES[kind]
  }

  /**
   * Returns the first copy with the right hash.
   *
   * @throws DATA_LOSS if there is none, READ_REFUSED if the store may withhold one, and the other errors of the store
   */
  async read(digest: Digest, options: AbortOptions = {}): Promise<Buffer> {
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

  /** Undefined if this copy is damaged. */
  async readCopy(
    copy: BlobCopy,
    digest: Digest,
    options: AbortOptions,
  ): Promise<Buffer | undefined> {
    if (this.versionsOf(copy.pack.name).length === 0) this.checkAllSeen()
    const bytes = await this.reader.blob(copy.pack, copy, digest, options).catch(unlessDamaged)
    // A prune may have deleted the pack during the read.
    if (bytes === undefined && this.index.packs.has(copy.pack.name))
      await this.noteDamaged(copy.pack.name)
    return bytes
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
   */
  async snapshots({
    onRefusal,
    ...options
  }: AbortOptions & { onRefusal?(name: string, error: DpsError): void }): Promise<{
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
        unlessDamaged(error)
        unreadable.push(name)
      }
    })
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
      notes.push(...decodeBlocks(await this.read(Buffer.from(digest, 'hex'), options)))
    return [...notes, ...blocks]
  }

  /** From now on these objects count as absent. */
  hide(names: readonly string[]): Promise<void> {
    return this.#refreshing.run(async () => {
      for (const name of names) {
        this.hidden.add(name)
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
