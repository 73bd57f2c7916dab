/** Manages the vault repositories that are open on this member. Each one is opened on first use. */
import { readdir, rename, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { type AbortOptions, readAhead, SerialQueue, wireBytes } from '../../base/index.js'
import {
  emptyVaultState,
  listVaults,
  type MemberKeys,
  retiredObjects,
  type StateReader,
  type VaultRecord,
  type VaultSettings,
} from '../../metadata/index.js'
import { keyIdOf } from '../../signed-history/index.js'
import { keyObject } from '../format/keys.js'
import { compareSnapshots, decodeSnapshot, type VaultSnapshot } from '../format/snapshot.js'
import { BlobIndex } from '../repository/blob-index.js'
import { REQUESTS_AT_ONCE, VaultObjects } from '../repository/objects.js'
import { PackReader, unlessCorrupt } from '../repository/pack-reader.js'
import { Repository } from '../repository/repository.js'
import { openStore } from '../stores/open-store.js'
import type { VaultLogin } from '../stores/store.js'
import type { TrafficMeter } from './traffic-meter.js'

export interface RepositoriesComponents {
  metadata: StateReader
  memberKeys: Pick<MemberKeys, 'find' | 'createSecret'>
  meter: Pick<TrafficMeter, 'count'>
  /** The folder that contains the blob indexes. */
  path: string
}

/**
 * A summary of a vault's most recent snapshots. The fields are described in
 * `protos/dps/api/v1/vaults.proto`.
 */
export interface SnapshotList {
  snapshots: {
    id: string
    timeMs: number
    paths: string[]
    missing: number
    excludedPaths?: string[]
  }[]
  damaged: number
}

/** Maximum number of snapshots to list. Each one costs a request to the store. */
const LISTED_SNAPSHOTS_MAX = 100

/**
 * Caches one open repository for each vault, and reopens it if its address or credentials change or
 * its index fails.
 */
export class Repositories {
  readonly #components: RepositoriesComponents
  readonly #open = new Map<string, { access: string; repository: Repository }>()
  readonly #changes = new SerialQueue()

  constructor(components: RepositoriesComponents) {
    this.#components = components
  }

  /**
   * Returns the repository of a vault, opening it if necessary. This sends no request to the store.
   *
   * @throws UNAVAILABLE if no member can provide the key that decrypts the store's credentials
   */
  of({ id, settings }: VaultRecord): Promise<Repository> {
    const { location, endpoint, region, ca, login } = settings
    const access = JSON.stringify([location, endpoint, region, ca, keyIdOf(login)])
    return this.#changes.run(async () => {
      const open = this.#open.get(id)
      if (open?.access === access && open.repository.index.failure === undefined)
        return open.repository
      await this.#close(id)
      const repository = await this.#create(id, settings)
      this.#open.set(id, { access, repository })
      return repository
    })
  }

  async #create(id: string, settings: VaultSettings): Promise<Repository> {
    const parts = await this.#partsOf(id, settings)
    return new Repository({ ...parts, index: await BlobIndex.open(this.indexPath(id)) })
  }

  /**
   * Opens a vault's store, and returns it with the other components of a repository. The caller
   * must close the store.
   */
  async #partsOf(id: string, settings: VaultSettings) {
    const { metadata, memberKeys, meter } = this.#components
    const state = () => metadata.read({ stale: true })
    const record = async () => listVaults(await state()).find((each) => each.id === id)
    const recorded = async () => (await record())?.state ?? emptyVaultState()
    return {
      location: settings.location,
      name: async () => (await record())?.name,
      landmarks: async () => {
        const { keys, newest, catalog } = await recorded()
        return [...keys.map((key) => keyObject(key).name), newest?.name ?? '', catalog].filter(
          Boolean,
        )
      },
      store: await openStore(settings, await this.loginOf(settings), (traffic) =>
        meter.count(id, traffic),
      ),
      retired: async () => retiredObjects(await state(), id).flat(),
      keyOf: async (keyId: string) => {
        const { keys } = await recorded()
        return keys.some((key) => key.id === keyId) ? memberKeys.find(keyId) : undefined
      },
    }
  }

  /**
   * Reads the most recent snapshots of a vault, newest first. It opens its own connection to the
   * store, so it neither waits for a running task nor changes that task's listing.
   *
   * @throws any error from the store
   */
  async snapshotsOf({ id, settings }: VaultRecord, options: AbortOptions): Promise<SnapshotList> {
    const parts = await this.#partsOf(id, settings)
    const objects = new VaultObjects(parts)
    const reader = new PackReader({ ...parts, versionsOf: (name) => objects.versionsOf(name) })
    try {
      const listed = await objects.list('snapshots', options)
      objects.checkAllSeen()
      const retired = new Set(await parts.retired())
      const newest = listed
        .filter((name) => !retired.has(name))
        .map((name) => objects.versionsOf(name)[0]!)
        .sort((a, b) => b.storedAtMs - a.storedAtMs)
        .slice(0, LISTED_SNAPSHOTS_MAX)
      const read = (object: (typeof newest)[number]) =>
        reader
          .onlyBlob(object.name, options)
          .then((bytes) => decodeSnapshot(object, bytes))
          .catch(unlessCorrupt)
      const found: VaultSnapshot[] = []
      for await (const snapshot of readAhead(newest, read, REQUESTS_AT_ONCE))
        if (snapshot !== undefined) found.push(snapshot)
      const snapshots = found
        .sort((a, b) => compareSnapshots(b, a))
        .map(({ id, block, paths, missing, excludedPaths = [] }) => ({
          id,
          timeMs: block.timeMs,
          paths,
          missing: missing.length,
          excludedPaths,
        }))
      return { snapshots, damaged: newest.length - found.length }
    } finally {
      reader.close()
      parts.store.close()
    }
  }

  /** Returns the folder that contains this node's blob index for a vault. */
  indexPath(id: string): string {
    return join(this.#components.path, id)
  }

  /**
   * Reassigns a vault's index to the vault's new id, so that the pack tables don't have to be
   * downloaded again.
   */
  moveIndex(fromId: string, toId: string): Promise<void> {
    return this.#changes.run(async () => {
      await this.#close(fromId)
      // Errors are ignored, because this node may have no index, and the index is only a cache.
      await rename(this.indexPath(fromId), this.indexPath(toId)).catch(() => {})
    })
  }

  /**
   * Encrypts a store's credentials for the replicated state, using a new key that former members
   * don't have. Returns an empty array if there are no credentials.
   */
  async encryptLogin(login: VaultLogin | undefined): Promise<VaultSettings['login']> {
    if (login === undefined) return new Uint8Array(0)
    const key = await this.#components.memberKeys.createSecret()
    return wireBytes(key.encrypt(Buffer.from(JSON.stringify(login))))
  }

  /**
   * Decrypts the credentials of a vault's store. Returns undefined if the vault has none.
   *
   * @throws the same errors as {@link of}
   */
  async loginOf(
    { login }: VaultSettings,
    options: AbortOptions = {},
  ): Promise<VaultLogin | undefined> {
    const id = keyIdOf(login)
    const key = id && (await this.#components.memberKeys.find(id, options))
    return key ? JSON.parse(Buffer.from(key.decrypt(login)).toString()) : undefined
  }

  /** Closes and deletes the local indexes of all vaults except those in `ids`. */
  keepOnly(ids: readonly string[]): Promise<void> {
    return this.#changes.run(async () => {
      for (const id of await readdir(this.#components.path).catch(() => [])) {
        if (ids.includes(id)) continue
        await this.#close(id)
        await rm(this.indexPath(id), { recursive: true, force: true })
      }
    })
  }

  /** Closes all open repositories, and rejects any later attempt to open one. */
  async close(): Promise<void> {
    await this.#changes.close()
    for (const id of this.#open.keys()) await this.#close(id)
  }

  async #close(id: string): Promise<void> {
    const open = this.#open.get(id)
    this.#open.delete(id)
    await open?.repository.close()
  }
}
