/**
 * Knows which objects a vault has, and is the one place that concludes that an object is gone. That needs three
 * answers of the store, in this order: it lacks the object, it sends another object of this vault, and asked for the first
 * one by its name, it still lacks it. One outage can't give all three. A listing alone proves nothing, and neither does an
 * acknowledged write.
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
import { unlessDamaged } from './pack-reader.js'

export interface VaultObjectsComponents {
  store: ObjectStore
  location: string
  /** The names of objects that identify this vault. A place with none of them is another one. Empty if none is known. */
  landmarks(): Promise<readonly string[]>
  /** Keeps the versions of the packs. Without it, they are in memory like those of the other objects. */
  index?: BlobIndex
}

interface Listing {
  /** The objects that are not retired. */
  names: string[]
  /** Whether the store has other objects or versions than were known. */
  hasChanged: boolean
  /** Set if the listing may be incomplete. */
  blindSpot: DpsError | undefined
}

/** Small requests at the same time. */
export const REQUESTS_AT_ONCE = 8

/** For each of these folders, a pointer names the object that others must not overlook. */
const POINTED_FOLDERS: readonly VaultFolder[] = ['keys', 'catalogs']
const POINTERS = 'latest/'
const POINTER_BYTES = 64

export class VaultObjects {
  readonly store: ObjectStore
  /**
   * The object that the store has last refused to send. Retired ones don't count. Neither do catalogs, because a backup
   * retires those without reading them: one that is needed is a blind spot.
   */
  refused: string | undefined
  /** Why a folder or an object could not be seen at the last attempt, by its name. */
  readonly blindSpots = new Map<string, DpsError>()
  /** The object that each folder's pointer named at the last listing. */
  readonly pointed = new Map<VaultFolder, string>()
  /** Retired objects. */
  protected readonly hidden = new Set<string>()
  readonly #components: VaultObjectsComponents
  readonly #versions = new Map<string, readonly StoredVersion[]>()
  readonly #expected = new Set<string>()
  /** A cut costs every object that the store has not acknowledged, also if all of its bytes were sent. */
  readonly #uploads = new Limit(1)

  constructor(components: VaultObjectsComponents) {
    this.#components = components
    this.store = components.store
  }

  /** As of the last listing, the oldest first. */
  versionsOf(name: string): readonly StoredVersion[] {
    return this.#indexFor(name)?.versionsOf(name) ?? this.#versions.get(name) ?? []
  }

  /** The objects that are not retired, as of the last listing. */
  names(folder: Exclude<VaultFolder, 'packs'>): string[] {
    return this.#inMemory(folder).filter((name) => !this.hidden.has(name))
  }

  /** Like {@link names}. It takes time and memory for each pack. */
  async packNames(): Promise<string[]> {
    return (await this.#known('packs/')).filter((name) => !this.hidden.has(name))
  }

  /** Whether {@link names} or {@link packNames} has the object. */
  isListed(name: string): boolean {
    return !this.hidden.has(name) && this.versionsOf(name).length > 0
  }

  /** The size of all versions, also of retired objects. */
  get storedBytes(): number {
    const ofPacks = this.#components.index?.counters.storedBytes ?? 0
    return ofPacks + bytesOfVersions([...this.#versions.values()].flat())
  }

  /** @throws READ_REFUSED if the vault may have more than was seen of it */
  checkAllSeen(): void {
    const [error] = this.blindSpots.values()
    if (error !== undefined) throw error
  }

  /** @throws READ_REFUSED if the last listing of one of these folders may be incomplete */
  checkListed(folders: readonly VaultFolder[] = VAULT_FOLDERS): void {
    for (const folder of folders) if (this.blindSpots.has(folder)) throw this.blindSpots.get(folder)
  }

  /** The next listing asks for these objects by their names, if it lacks them. */
  protected expect(names: Iterable<string>): void {
    for (const name of names) if (this.versionsOf(name).length === 0) this.#expected.add(name)
  }

  /** Whether something names a pack that no listing has shown yet. */
  protected get expectsPacks(): boolean {
    return [...this.#expected].some((name) => isObjectName('packs', name))
  }

  /**
   * Lists a folder of the store again. Files with other names than a vault gives are ignored. If the listing leaves
   * out an object that the store has, the folder becomes a blind spot.
   *
   * @throws UNAVAILABLE if the place has nothing of this vault, and the errors of the store
   */
  async list(folder: VaultFolder, options: AbortOptions): Promise<string[]> {
    const { names, blindSpot } = await this.listBelow(folder, `${folder}/`, options)
    if (blindSpot === undefined) this.blindSpots.delete(folder)
    else this.blindSpots.set(folder, blindSpot)
    return names
  }

  /** Like {@link list}, for the objects whose names begin with a prefix. The caller notes the blind spot. */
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
    // Taken first, because an object that is put during the listing may be missing in it.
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

  /** @throws READ_REFUSED if the store has one of these objects, or doesn't tell */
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
    throw refusal(`${this.#components.location} lists only some objects: it has ${omitted} too`, {
      hint: 'if this lasts, tell the provider. Nothing is deleted meanwhile',
    })
  }

  /** Records the versions of objects. None means that the object is gone. */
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

  /** Also the retired ones. */
  async #known(prefix: string): Promise<string[]> {
    return (await this.#indexFor(prefix)?.storedPacks(prefix)) ?? this.#inMemory(prefix)
  }

  #inMemory(prefix: string): string[] {
    return [...this.#versions.keys()].filter((name) => name.startsWith(prefix))
  }

  #indexFor(name: string): BlobIndex | undefined {
    return name.startsWith('packs/') ? this.#components.index : undefined
  }

  /** @throws UNAVAILABLE unless the store sends an object of this vault now: an empty mount point has lost nothing */
  async checkInPlace(options: AbortOptions): Promise<void> {
    const landmarks = await this.#components.landmarks()
    for (const name of landmarks) {
      const version = await this.store.find(name, options)
      if (version && (await this.store.read(version, 0, 1, options).catch(unlessDamaged))) return
    }
    if (landmarks.length === 0) return
    throw new DpsError('UNAVAILABLE', `the vault is not at ${this.#components.location}`, {
      hint: 'connect its disk. If it has moved, say where: dps-node vault set NAME --location PLACE',
    })
  }

  /** Like `ObjectStore.read`, but DATA_LOSS is certain. */
  protected readonly readRange: ObjectStore['read'] = async (version, start, end, options) => {
    const { name } = version
    const read = () =>
      this.store.read(version, start, end, options).catch((error) => {
        if (isRefusal(error) && !this.hidden.has(name) && !isObjectName('catalogs', name))
          this.refused = name
        throw error
      })
    const bytes = await read().catch(unlessDamaged)
    if (bytes !== undefined) return bytes
    await this.checkInPlace(options)
    return read()
  }

  /** Asks for the first byte of an object that was listed or put. A refusal is no loss. */
  async hasLost(name: string, options: AbortOptions): Promise<boolean> {
    const [version] = this.versionsOf(name)
    if (version === undefined) return true
    try {
      return (await this.readRange(version, 0, 1, options).catch(unlessDamaged)) === undefined
    } catch (error) {
      if (isRefusal(error)) return false
      throw error
    }
  }

  /**
   * Resolves when the store has sent the end of the new object back.
   *
   * @param line limits the uploads that run at a time. By default, it is one
   * @throws UNAVAILABLE if it has dropped it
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
      .catch(unlessDamaged)
    if (sent?.equals(end)) return version
    throw notKept(this.#components.location, name)
  }

  /** From now on, every cluster finds this object, also if listings leave it out. */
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
      // A write-once store replaces no object. There, listings must do.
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
      if (!isRefusal(error) || (await this.store.find(name, options))) unlessDamaged(error)
      await this.checkInPlace(options)
      return undefined
    }
  }

  /** Lists the earlier versions of each pointer, oldest first. In a bucket with versioning, each change leaves one behind. */
  async formerPointers(options: AbortOptions): Promise<StoredVersion[][]> {
    const listed = await this.store.list(POINTERS, options)
    return POINTED_FOLDERS.map((folder) =>
      listed.filter(({ name }) => name === POINTERS + folder).slice(0, -1),
    )
  }

  /**
   * Forgets an object whose known versions have been deleted.
   *
   * @returns false if the store has another version, which {@link versionsOf} then includes
   */
  async confirmDeleted(name: string, options: AbortOptions): Promise<boolean> {
    // A repeated upload has several versions, and a listing may omit some. One that stays would pass for a foreign catalog.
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

/** Equal for the same versions, whether a listing or an upload has named them. */
function idsOf(versions: readonly StoredVersion[]): string {
  return versions.map(({ versionId = 'null', sizeBytes }) => `${versionId} ${sizeBytes}`).join()
}

export function notKept(location: string, what: string): DpsError {
  return new DpsError('UNAVAILABLE', `${location} has accepted ${what}, but doesn't send it back`, {
    hint: 'if this happens again, tell the provider, or use another store',
  })
}
