/** The objects of one vault, as blobs and snapshots. It knows nothing of a cluster, so an empty machine can use it too. */
import { type AbortOptions, DpsError, readAhead, SerialQueue } from '../../base/index.js'
import { type NewPage, type PageName, TreeWalk } from '../../chain/index.js'
import type { Digest } from '../../content/index.js'
import { damagedObject, isObjectName, sealedBytes, type VaultFolder } from '../format/envelope.js'
import { PACK_COPIES, type PackKind, positionsIn } from '../format/pack.js'
import {
  compareSnapshots,
  decodeBlocks,
  decodeSnapshot,
  type VaultSnapshot,
} from '../format/snapshot.js'
import type { NewObject, ObjectPutOptions, ObjectStore, StoredVersion } from '../stores/store.js'
import type { BlobCopy, BlobIndex } from './blob-index.js'
import { PackReader, type PackReaderComponents, unlessDamaged } from './pack-reader.js'

export interface RepositoryComponents extends Pick<PackReaderComponents, 'keyOf'> {
  store: ObjectStore
  index: BlobIndex
  /** The names of the objects that wait for their deletion. They count as absent. @default none */
  retired?(): Promise<readonly string[]>
}

/** Small requests at the same time. */
export const REQUESTS_AT_ONCE = 8
const PAGES_AT_ONCE = 64

export class Repository {
  readonly store: ObjectStore
  readonly index: BlobIndex
  readonly reader: PackReader
  /** Packs in which wrong bytes were found. Their blobs are still tried, but count as absent for new snapshots. */
  readonly damaged = new Set<string>()
  /** Those of them whose table can't be read. An empty machine finds none of their blobs, although the index may. */
  readonly tableless = new Set<string>()
  /** Grows whenever packs vanish or turn out to be damaged. */
  losses = 0
  /** Blobs can be read only after the first {@link refresh}. */
  isListed = false
  readonly #retired: RepositoryComponents['retired']
  readonly #objects = new Map<string, StoredVersion[]>()
  readonly #refreshing = new SerialQueue()
  readonly #hidden = new Set<string>()

  /** Closing the repository closes the store and the index. */
  constructor({ store, index, keyOf, retired }: RepositoryComponents) {
    this.store = store
    this.index = index
    this.#retired = retired
    this.reader = new PackReader({ store, keyOf, versionsOf: (name) => this.versionsOf(name) })
  }

  /** As of the last listing, the oldest first. */
  versionsOf(name: string): readonly StoredVersion[] {
    return this.#objects.get(name) ?? []
  }

  /** The objects that are not retired, as of the last listing. */
  names(folder: VaultFolder): string[] {
    return [...this.#objects.keys()].filter(
      (name) => name.startsWith(folder) && !this.#hidden.has(name),
    )
  }

  /** The size of all versions, also of retired objects. */
  get storedBytes(): number {
    return [...this.#objects.values()].flat().reduce((sum, { sizeBytes }) => sum + sizeBytes, 0)
  }

  /** Lists a folder of the store again. Files with other names than a vault gives are ignored. */
  async list(folder: VaultFolder, options: AbortOptions): Promise<string[]> {
    // An object that is put during the listing may be missing in it.
    const before = [...this.#objects.keys()].filter((name) => name.startsWith(folder))
    const listed = new Map<string, StoredVersion[]>()
    for (const version of await this.store.list(`${folder}/`, options)) {
      const { name } = version
      if (isObjectName(folder, name)) listed.set(name, [...(listed.get(name) ?? []), version])
    }
    for (const name of before) this.#objects.delete(name)
    for (const [name, versions] of listed) this.#objects.set(name, versions)
    return this.names(folder)
  }

  /**
   * Lists the packs, and reads the tables of those that the index lacks.
   *
   * @param options.isFull reads all tables, as a restore on an empty machine does
   */
  refresh({ isFull = false, ...options }: AbortOptions & { isFull?: boolean }): Promise<void> {
    const { index, reader } = this
    return this.#refreshing.run(async () => {
      for (const name of (await this.#retired?.()) ?? []) this.#hidden.add(name)
      await this.list('packs', options)
      const listed = new Set(this.names('packs'))
      const gone = [...index.packs.keys()].filter((name) => !listed.has(name))
      if (gone.length > 0) await this.#noteLoss()
      await index.remove(gone)
      for (const name of this.damaged) if (!listed.has(name)) this.damaged.delete(name)
      const isIndexed = (name: string) => {
        const pack = index.packs.get(name)
        return (
          pack && this.versionsOf(name).some(({ sizeBytes }) => sizeBytes === sealedBytes(pack))
        )
      }
      const unread = [...listed].filter(
        (name) => isFull || this.damaged.has(name) || !isIndexed(name),
      )
      const read = async (name: string) => ({
        name,
        found: await reader.table(name, options).catch(unlessDamaged),
      })
      for await (const { name, found } of readAhead(unread, read, REQUESTS_AT_ONCE)) {
        if (found === undefined) {
          this.tableless.add(name)
          await this.noteDamaged(name)
        } else {
          this.tableless.delete(name)
          await index.add(found.envelope, found.table)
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

  /** Those in damaged packs are last. */
  copiesOf(digest: Digest): BlobCopy[] {
    const rank = ({ pack }: BlobCopy) => Number(this.damaged.has(pack.name))
    return this.index.copiesOf(digest).sort((a, b) => rank(a) - rank(b))
  }

  /** Whether a new snapshot may refer to the blob. */
  has(kind: PackKind, digest: Digest): boolean {
    const sound = this.index.copiesOf(digest).filter(({ pack }) => !this.damaged.has(pack.name))
    return sound.length >= PACK_COPIES[kind]
  }

  /** Returns the first copy with the right hash. @throws DATA_LOSS if there is none, and the errors of the store */
  async read(digest: Digest, options: AbortOptions = {}): Promise<Buffer> {
    const copies = this.copiesOf(digest)
    for (const copy of copies) {
      const bytes = await this.readCopy(copy, digest, options)
      if (bytes !== undefined) return bytes
    }
    const what = copies.length === 0 ? 'a pack' : copies[0]!.pack.name
    throw new DpsError('DATA_LOSS', `${what} is missing or damaged in the vault`)
  }

  /** Undefined if this copy is damaged. */
  async readCopy(
    copy: BlobCopy,
    digest: Digest,
    options: AbortOptions,
  ): Promise<Buffer | undefined> {
    const bytes = await this.reader.blob(copy.pack, copy, digest, options).catch(unlessDamaged)
    // A prune may have deleted the pack during the read.
    if (bytes === undefined && this.index.packs.has(copy.pack.name))
      await this.noteDamaged(copy.pack.name)
    return bytes
  }

  /** Reads the snapshots of the last listing. The oldest is first. `unreadable` has the names of the others. */
  async snapshots(
    options: AbortOptions,
  ): Promise<{ snapshots: VaultSnapshot[]; unreadable: string[] }> {
    const snapshots: VaultSnapshot[] = []
    const unreadable: string[] = []
    const read = async (name: string) =>
      (await this.#snapshot(name, options).catch(unlessDamaged)) ?? name
    for await (const found of readAhead(this.names('snapshots'), read, REQUESTS_AT_ONCE)) {
      if (typeof found === 'string') unreadable.push(found)
      else snapshots.push(found)
    }
    return { snapshots: snapshots.sort(compareSnapshots), unreadable }
  }

  async #snapshot(name: string, options: AbortOptions): Promise<VaultSnapshot> {
    const { envelope, table } = await this.reader.table(name, options)
    const [[digest, position] = []] = positionsIn(table)
    if (!digest || !position) throw damagedObject(name)
    const bytes = await this.reader.blob(envelope, position, digest, options)
    return decodeSnapshot(this.versionsOf(name)[0]!, bytes)
  }

  /** All blocks up to that of the snapshot, with their signatures. @throws DATA_LOSS */
  async chainOf({ chain, blocks }: VaultSnapshot, options: AbortOptions): Promise<string[]> {
    const notes: string[] = []
    for (const digest of chain)
      notes.push(...decodeBlocks(await this.read(Buffer.from(digest, 'hex'), options)))
    return [...notes, ...blocks]
  }

  async put(object: NewObject, options: ObjectPutOptions): Promise<void> {
    this.#objects.set(object.name, [await this.store.put(object, options)])
  }

  /** From now on these objects count as absent. */
  hide(names: readonly string[]): Promise<void> {
    return this.#refreshing.run(async () => {
      for (const name of names) {
        this.#hidden.add(name)
        this.damaged.delete(name)
      }
      await this.index.remove(names)
    })
  }

  /** Deletes all versions. @returns the end of a lock that prevents this */
  async remove(name: string, options: AbortOptions): Promise<number | undefined> {
    for (const version of this.versionsOf(name)) {
      const lockedUntilMs = await this.store.remove(version, options)
      if (lockedUntilMs !== undefined) return lockedUntilMs
    }
    this.#objects.delete(name)
    this.#hidden.delete(name)
    return undefined
  }

  async close(): Promise<void> {
    this.reader.close()
    this.store.close()
    await this.index.close()
  }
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
