/**
 * Tracks which objects a vault has. This is the only code that concludes that an object is gone,
 * and it requires three responses from the store, in this order: the object is missing, another
 * object of this vault can be read, and the first object is still missing when it is requested by
 * name. A single outage can't produce all three. A listing alone proves nothing, and neither does
 * an acknowledged write.
 */
import { hash } from 'node:crypto'
import { type AbortOptions, DpsError, Limit, readAhead, toDpsError } from '../../base/index.js'
import {
  hashInName,
  isObjectName,
  objectName,
  VAULT_FOLDERS,
  type VaultFolder,
} from '../format/envelope.js'
import {
  bytesOfVersions,
  isRefusal,
  type NewObject,
  type ObjectPutOptions,
  type ObjectStore,
  refusal,
  type StoredVersion,
} from '../stores/store.js'
import type { BlobIndex } from './blob-index.js'
import { unlessCorrupt } from './pack-reader.js'

export interface VaultObjectsComponents {
  store: ObjectStore
  location: string
  /** Returns the vault's name in the cluster, if it has one. It is used in hints. */
  name?(): Promise<string | undefined>
  /**
   * Returns the names of objects that identify this vault. If none of them exists at a location,
   * the vault is not there. The list is empty if no identifying objects are known.
   */
  landmarks(): Promise<readonly string[]>
  /**
   * The index that stores the versions of packs. Without it, they are kept in memory like those of
   * other objects.
   */
  index?: BlobIndex
}

interface Listing {
  /** The names of the listed objects, excluding retired ones. */
  names: string[]
  /** True if the store's objects or versions differ from what was known before. */
  hasChanged: boolean
  /** The reason why the listing may be incomplete, if there is one. */
  blindSpot: DpsError | undefined
}

/** Maximum number of small requests that are sent to the store concurrently. */
export const REQUESTS_AT_ONCE = 8

/**
 * The folders that have a pointer object. The pointer names the folder's latest object, so that
 * other clusters find it even if a listing omits it.
 */
const POINTED_FOLDERS: readonly VaultFolder[] = ['keys', 'catalogs']
const POINTERS = 'latest/'
const POINTER_BYTES = 64

/**
 * Lists and uploads the objects of a vault, and distinguishes objects that are really gone from
 * objects that the store temporarily fails to list.
 */
export class VaultObjects {
  readonly store: ObjectStore
  /**
   * The name of the last object that the store refused to return. Retired objects are ignored.
   * Catalogs are also ignored, because a backup retires them without reading them. If a refused
   * catalog is needed, it is recorded in {@link blindSpots} instead.
   */
  refused: string | undefined
  /**
   * The folders and objects that could not be fully listed or read in the last attempt, keyed by
   * name, each with its error.
   */
  readonly blindSpots = new Map<string, DpsError>()
  /** The object that each folder's pointer referred to in the last listing. */
  readonly pointed = new Map<VaultFolder, string>()
  /** The names of the retired objects, which are treated as absent. */
  protected readonly hidden = new Set<string>()
  readonly #components: VaultObjectsComponents
  readonly #versions = new Map<string, readonly StoredVersion[]>()
  readonly #expected = new Set<string>()
  /**
   * Limits uploads to one at a time, because a dropped connection wastes every upload that the
   * store has not acknowledged, even if all of its bytes were sent.
   */
  readonly #uploads = new Limit(1)

  constructor(components: VaultObjectsComponents) {
    this.#components = components
    this.store = components.store
  }

  /** Returns the versions of an object as of the last listing, oldest first. */
  versionsOf(name: string): readonly StoredVersion[] {
    return this.#indexFor(name)?.versionsOf(name) ?? this.#versions.get(name) ?? []
  }

  /**
   * Returns the names of the objects in a folder as of the last listing, excluding retired ones.
   */
  names(folder: Exclude<VaultFolder, 'packs'>): string[] {
    return this.#inMemory(folder).filter((name) => !this.hidden.has(name))
  }

  /**
   * Returns the names of all packs that are not retired. Unlike {@link names}, it reads the index,
   * and its time and memory grow with the number of packs.
   */
  async packNames(): Promise<string[]> {
    return (await this.#known('packs/')).filter((name) => !this.hidden.has(name))
  }

  /** Checks whether an object was in the last listing and is not retired. */
  isListed(name: string): boolean {
    return !this.hidden.has(name) && this.versionsOf(name).length > 0
  }

  /** The total size in bytes of all object versions, including those of retired objects. */
  get storedBytes(): number {
    const ofPacks = this.#components.index?.counters.storedBytes ?? 0
    return ofPacks + bytesOfVersions([...this.#versions.values()].flat())
  }

  /**
   * Checks that every listing was complete and no object was withheld.
   *
   * @throws UNAVAILABLE with the reason READ_REFUSED if the vault may contain objects that could
   *   not be listed or read
   */
  checkAllSeen(): void {
    const [error] = this.blindSpots.values()
    if (error !== undefined) throw error
  }

  /**
   * Checks that the last listing of each of these folders was complete.
   *
   * @throws UNAVAILABLE with the reason READ_REFUSED if one of the listings may be incomplete
   */
  checkListed(folders: readonly VaultFolder[] = VAULT_FOLDERS): void {
    for (const folder of folders) if (this.blindSpots.has(folder)) throw this.blindSpots.get(folder)
  }

  /** Marks objects as expected. If the next listing omits one of them, it is requested by name. */
  protected expect(names: Iterable<string>): void {
    for (const name of names) if (this.versionsOf(name).length === 0) this.#expected.add(name)
  }

  /** True if any expected pack has not appeared in a listing yet. */
  protected get expectsPacks(): boolean {
    return [...this.#expected].some((name) => isObjectName('packs', name))
  }

  /**
   * Lists a folder of the store, and returns the names of its objects that are not retired. Files
   * that are not named like vault objects are ignored. If the listing omits an object that the
   * store has, the folder is recorded in {@link blindSpots}.
   *
   * @throws UNAVAILABLE if the location doesn't contain this vault, and any error from the store
   */
  async list(folder: VaultFolder, options: AbortOptions): Promise<string[]> {
    const { names, blindSpot } = await this.listBelow(folder, `${folder}/`, options)
    if (blindSpot === undefined) this.blindSpots.delete(folder)
    else this.blindSpots.set(folder, blindSpot)
    return names
  }

  /**
   * Lists the objects whose names start with `prefix`. Unlike {@link list}, it leaves it to the
   * caller to record a blind spot.
   */
  protected async listBelow(
    folder: VaultFolder,
    prefix: string,
    options: AbortOptions,
  ): Promise<Listing> {
    let blindSpot: DpsError | undefined
    const unlessRefused = (error: unknown): undefined => {
      if (!isRefusal(error)) throw error
      blindSpot ??= error
    }
    this.expect(await this.#components.landmarks())
    const latest = POINTED_FOLDERS.includes(folder)
      ? await this.#readPointer(folder, options).catch(unlessRefused)
      : undefined
    if (latest !== undefined) {
      this.pointed.set(folder, latest)
      this.expect([latest])
    }
    // Capture the known objects first, because an object that is uploaded during the listing may
    // not appear in it.
    const known = new Set([...(await this.#known(prefix)), ...this.#expected])
    const listed = new Map<string, StoredVersion[]>()
    for (const version of await this.store.list(prefix, options)) {
      const { name } = version
      if (isObjectName(folder, name)) listed.set(name, [...(listed.get(name) ?? []), version])
    }
    const unlisted = [...known].filter(
      (name) => !listed.has(name) && name.startsWith(prefix) && isObjectName(folder, name),
    )
    const hasChanged =
      unlisted.length > 0 ||
      [...listed].some(([name, versions]) => idsOf(versions) !== idsOf(this.versionsOf(name)))
    await this.#set(listed)
    if (unlisted.length > 0) await this.#askFor(unlisted, options).catch(unlessRefused)
    for (const name of this.blindSpots.keys())
      if (name.startsWith(prefix) && this.versionsOf(name).length === 0)
        this.blindSpots.delete(name)
    const names = (await this.#known(prefix)).filter((name) => !this.hidden.has(name))
    return { names, hasChanged, blindSpot }
  }

  /**
   * Looks up the objects that a listing omitted by name, and forgets the ones that are really gone.
   *
   * @throws UNAVAILABLE with the reason READ_REFUSED if one of the objects does exist, or if the
   *   store refuses the lookup
   */
  async #askFor(unlisted: readonly string[], options: AbortOptions): Promise<void> {
    await this.checkInPlace(options)
    const gone = new Set(unlisted)
    const find = (name: string) => this.store.find(name, options)
    for await (const version of readAhead(unlisted, find, REQUESTS_AT_ONCE)) {
      if (version === undefined) continue
      gone.delete(version.name)
      const known = this.versionsOf(version.name)
      const isKnown = known.some((each) => idsOf([each]) === idsOf([version]))
      await this.#set([[version.name, isKnown ? known : [...known, version]]])
    }
    await this.checkInPlace(options)
    await this.#set([...gone].map((name) => [name, []]))
    const omitted = unlisted.find((name) => !gone.has(name))
    if (omitted === undefined) return
    throw refusal(
      `${this.#components.location} returned an incomplete listing: ${omitted} exists, but was not listed`,
      {
        hint: 'if this persists, contact the provider. Nothing will be deleted in the meantime',
      },
    )
  }

  /** Records the versions of objects. An empty list means that the object is gone. */
  async #set(objects: Iterable<readonly [string, readonly StoredVersion[]]>): Promise<void> {
    const packs = new Map<string, readonly StoredVersion[]>()
    for (const [name, versions] of objects) {
      this.#expected.delete(name)
      const index = this.#indexFor(name)
      if (index === undefined && versions.length === 0) this.#versions.delete(name)
      else if (index === undefined) this.#versions.set(name, versions)
      else if (JSON.stringify(versions) !== JSON.stringify(index.versionsOf(name)))
        packs.set(name, versions)
    }
    if (packs.size > 0) await this.#components.index?.setVersions(packs)
  }

  /** Returns the names of all known objects that start with `prefix`, including retired ones. */
  async #known(prefix: string): Promise<string[]> {
    return (await this.#indexFor(prefix)?.storedPacks(prefix)) ?? this.#inMemory(prefix)
  }

  #inMemory(prefix: string): string[] {
    return [...this.#versions.keys()].filter((name) => name.startsWith(prefix))
  }

  #indexFor(name: string): BlobIndex | undefined {
    return name.startsWith('packs/') ? this.#components.index : undefined
  }

  /**
   * Checks that the vault is really at its location, by reading one of its known objects. This
   * prevents an empty mount point from being mistaken for data loss.
   *
   * @throws UNAVAILABLE if the store has none of those objects
   */
  async checkInPlace(options: AbortOptions): Promise<void> {
    const landmarks = await this.#components.landmarks()
    for (const name of landmarks) {
      const version = await this.store.find(name, options)
      if (version && (await this.store.read(version, 0, 1, options).catch(unlessCorrupt))) return
    }
    if (landmarks.length === 0) return
    const name = (await this.#components.name?.()) ?? 'NAME'
    throw new DpsError('UNAVAILABLE', `the vault is not at ${this.#components.location}`, {
      hint: `connect its disk to the machine that runs the backups. If it has moved, run this there: dps-node vault set ${name} --location PLACE`,
    })
  }

  /**
   * Reads a byte range like `ObjectStore.read`, but throws DATA_LOSS only after checking that the
   * vault is in place and retrying.
   */
  protected readonly readRange: ObjectStore['read'] = async (version, start, end, options) => {
    const { name } = version
    const read = () =>
      this.store.read(version, start, end, options).catch((error) => {
        if (isRefusal(error) && !this.hidden.has(name) && !isObjectName('catalogs', name))
          this.refused = name
        throw error
      })
    const bytes = await read().catch(unlessCorrupt)
    if (bytes !== undefined) return bytes
    await this.checkInPlace(options)
    return read()
  }

  /**
   * Checks whether the store has lost an object that was listed or uploaded, by requesting its
   * first byte. A refused read doesn't count as a loss.
   */
  async hasLost(name: string, options: AbortOptions): Promise<boolean> {
    const [version] = this.versionsOf(name)
    if (version === undefined) return true
    try {
      return (await this.readRange(version, 0, 1, options).catch(unlessCorrupt)) === undefined
    } catch (error) {
      if (isRefusal(error)) return false
      throw error
    }
  }

  /**
   * Uploads an object, and confirms the upload by reading the end of the object back.
   *
   * @param line limits the number of concurrent uploads. The default is one at a time.
   * @throws UNAVAILABLE if the store acknowledged the object but didn't keep it
   */
  async put(object: NewObject, options: ObjectPutOptions, line?: Limit): Promise<void> {
    await this.#set([[object.name, [await this.#putChecked(object, options, line)]]])
  }

  async #putChecked(
    object: NewObject,
    options: ObjectPutOptions,
    line = this.#uploads,
  ): Promise<StoredVersion> {
    const { name, pieces, sizeBytes } = object
    const version = await line.run(() => this.store.put(object, options))
    const end = pieces.at(-1)!
    const sent = await this.store
      .read(version, sizeBytes - end.length, sizeBytes, options)
      .catch(unlessCorrupt)
    if (sent?.equals(end)) return version
    throw notKept(this.#components.location, name)
  }

  /**
   * Updates a folder's pointer to refer to an object, so that every cluster finds the object even
   * if listings omit it.
   */
  async pointTo(folder: 'keys' | 'catalogs', name: string, options: AbortOptions): Promise<void> {
    const former = await this.#readPointer(folder, options)
    if (former === name) return
    const bytes = Buffer.from(hashInName(name))
    const pointer = {
      name: POINTERS + folder,
      pieces: [bytes],
      sizeBytes: POINTER_BYTES,
      sha256: hash('sha256', bytes, 'hex'),
    }
    await this.#putChecked(pointer, options).catch((error) => {
      // A write-once store can't overwrite the pointer. Readers then have to rely on listings.
      const isDenied = ['PERMISSION_DENIED', 'FAILED_PRECONDITION'].includes(toDpsError(error).code)
      if (former === undefined || !isDenied) throw error
    })
  }

  async #readPointer(folder: VaultFolder, options: AbortOptions): Promise<string | undefined> {
    const name = POINTERS + folder
    try {
      const bytes = await this.store.read({ name }, 0, POINTER_BYTES, options)
      return objectName(folder, bytes.toString('latin1'))
    } catch (error) {
      if (!isRefusal(error) || (await this.store.find(name, options))) unlessCorrupt(error)
      await this.checkInPlace(options)
      return undefined
    }
  }

  /**
   * Lists the superseded versions of each pointer, oldest first. In a versioned bucket, every
   * update leaves one behind.
   */
  async formerPointers(options: AbortOptions): Promise<StoredVersion[][]> {
    const listed = await this.store.list(POINTERS, options)
    return POINTED_FOLDERS.map((folder) =>
      listed.filter(({ name }) => name === POINTERS + folder).slice(0, -1),
    )
  }

  /**
   * Forgets an object after its known versions have been deleted.
   *
   * @returns false if the store has another version of the object, which {@link versionsOf} then
   *   includes
   */
  async confirmDeleted(name: string, options: AbortOptions): Promise<boolean> {
    // A retried upload creates several versions, and a listing may omit some. A leftover version
    // would be mistaken for another cluster's catalog.
    const left = isObjectName('catalogs', name) && (await this.store.find(name, options))
    const removed = this.versionsOf(name)
    if (left && removed.every(({ versionId = left.versionId }) => versionId !== left.versionId)) {
      await this.#set([[name, [...removed, left]]])
      return false
    }
    await this.#set([[name, []]])
    this.hidden.delete(name)
    return true
  }
}

/**
 * Returns a string that identifies a list of versions, regardless of whether they came from a
 * listing or an upload.
 */
function idsOf(versions: readonly StoredVersion[]): string {
  return versions.map(({ versionId = 'null', sizeBytes }) => `${versionId} ${sizeBytes}`).join()
}

/** Creates the error for data that the store acknowledged, but that can't be read back. */
export function notKept(location: string, what: string): DpsError {
  return new DpsError('UNAVAILABLE', `${location} accepted ${what}, but it can't be read back`, {
    hint: 'if this happens again, contact the provider or use a different store',
  })
}
