/** Read-only access to a vault with its 24 words. It doesn't need a cluster. */

import {
  type AbortOptions,
  DpsError,
  refuseNewerData,
  shellWord,
  unsupportedFormatError,
} from '../../base/index.js'
import type { Digest } from '../../content/index.js'
import type { FileId } from '../../metadata/index.js'
import { HistoryKey, type PageSource } from '../../signed-history/index.js'
import { decodeHoldList } from '../format/catalog.js'
import { hashInName } from '../format/envelope.js'
import { keyObject, recipientOf, unwrapKey } from '../format/keys.js'
import { snapshotIdOf, type VaultSnapshot } from '../format/snapshot.js'
import { openStore } from '../stores/open-store.js'
import type { LongJob } from '../stores/retry-policy.js'
import { isRefusal, refusal, type VaultAddress, type VaultLogin } from '../stores/store.js'
import { BlobIndex } from './blob-index.js'
import { unlessCorrupt, unlessUnreadable } from './pack-reader.js'
import {
  type BlobReadOptions,
  Repository,
  type RepositoryComponents,
  treePages,
} from './repository.js'

export interface UnlockInit {
  address: VaultAddress
  login: VaultLogin | undefined
  words: string
  /** A folder for the local index. The caller removes it after {@link UnlockedVault.close}. */
  indexPath: string
  /**
   * A folder for the part of the index that contains no file names. Data that an earlier attempt
   * left there is reused instead of being downloaded again.
   */
  keptPath?: string | undefined
  /**
   * Receives notices while reads wait for the store. If it is set, reads are retried for several
   * minutes while the store is busy or unreachable.
   */
  onWait?: LongJob['onWait'] | undefined
}

export interface SnapshotChoice {
  /** A prefix of the snapshot's id. */
  snapshotId?: string | undefined
  /**
   * Selects the last snapshot at or before this time, in milliseconds since the epoch. Times are
   * compared in whole seconds.
   */
  atMs?: number | undefined
}

/**
 * Memory budget for the plan of a restore, in bytes. It is enough for about 10,000 files, and
 * larger plans spill to disk.
 */
const PLAN_BYTES = 32 * 2 ** 20

/**
 * A vault that was opened with its 24 words. It gives read access to the keys, snapshots and blobs,
 * for restores, rebuilds and take-overs.
 */
export class UnlockedVault {
  readonly repository: Repository
  /** The public key that is derived from the words, in the form `age1…`. */
  readonly recipient: string
  readonly keys: { key: HistoryKey; wrapped: Uint8Array }[] = []
  /** The names of the objects in `keys/` that these words can't decrypt. */
  readonly foreignKeys: string[] = []
  /**
   * The error to report if a dps-node version with a different format or a higher feature level has
   * written to the vault. If it is set, nothing may be written or deleted.
   */
  formatError: DpsError | undefined
  /** The readable snapshots, oldest first. */
  snapshots: VaultSnapshot[] = []
  /** The names of the snapshots that can't be read. */
  unreadable: string[] = []
  /** The errors for the snapshots that the store refused to send, keyed by snapshot name. */
  readonly #refused = new Map<string, DpsError>()
  /**
   * The most recent pack listing that was triggered by a failed read, and the value of the loss
   * counter when that listing started.
   */
  #relisted = { losses: -1, done: Promise.resolve() }

  private constructor(
    recipient: string,
    parts: Pick<RepositoryComponents, 'store' | 'index' | 'location'>,
  ) {
    const keyOf = async (id: string) => this.keys.find(({ key }) => key.id === id)?.key
    this.recipient = recipient
    const landmarks = async () => this.keys.map((key) => keyObject(key).name)
    this.repository = new Repository({ ...parts, keyOf, landmarks })
  }

  /**
   * Opens a vault with its 24 words, and reads its keys and snapshots. The caller must close it.
   *
   * @throws INVALID_ARGUMENT if a word is wrong
   * @throws PERMISSION_DENIED if the words belong to a different vault
   * @throws NOT_FOUND if there is no vault at the location
   * @throws DATA_LOSS if the vault's keys are corrupt
   * @throws FAILED_PRECONDITION if the whole vault has a different format
   * @throws any error from the store
   */
  static async open(
    { address, login, words, indexPath, keptPath = indexPath, onWait }: UnlockInit,
    options: AbortOptions,
  ): Promise<UnlockedVault> {
    const recipient = await recipientOf(words)
    const store = await openStore(address, login)
    if (onWait !== undefined) store.patience.begin({ onWait })
    const index = await BlobIndex.open(keptPath, PLAN_BYTES, indexPath)
    const vault = new UnlockedVault(recipient, { store, index, location: address.location })
    try {
      await vault.#readKeys(address, words, options)
      await vault.repository.readNewestCatalogs(options)
      // The catalogs may list keys that the first listing omitted.
      await vault.#readKeys(address, words, options)
      await vault.repository.list('snapshots', options)
      const onRefusal = (name: string, error: DpsError) => vault.#refused.set(name, error)
      const onNewer = (error: DpsError) => {
        vault.formatError ??= error
      }
      const found = await vault.repository.snapshots({ ...options, onRefusal, onNewer })
      return Object.assign(vault, found)
    } catch (error) {
      await vault.close()
      throw error
    }
  }

  async #readKeys({ location }: VaultAddress, words: string, options: AbortOptions): Promise<void> {
    const { repository, keys, foreignKeys } = this
    const known = [...foreignKeys, ...keys.map((key) => keyObject(key).name)]
    let isIntact = false
    for (const name of await repository.list('keys', options)) {
      if (known.includes(name)) continue
      const wrapped = await repository.readWhole(name, options).catch((error): undefined => {
        if (!isRefusal(error)) throw error
        repository.blindSpots.set(name, error)
      })
      const key = wrapped && (await unwrapKey(wrapped, words))
      isIntact ||= wrapped !== undefined
      if (wrapped && key instanceof HistoryKey) keys.push({ key, wrapped })
      else foreignKeys.push(name)
      if (key !== undefined && 'format' in key) {
        this.formatError = unsupportedFormatError(`the vault at ${location}`, key, {
          goal: 'restore its files',
          args: `vault restore ${shellWord(location)} --to OUT`,
        })
      }
    }
    // One usable key is enough, because a key that an intruder has added must not prevent a
    // restore.
    if (keys.length > 0) return
    if (this.formatError) throw this.formatError
    repository.checkAllSeen()
    if (foreignKeys.length === 0) {
      throw new DpsError('NOT_FOUND', `there is no vault at ${location}`, {
        hint: 'specify the location that contains the folders keys, packs and snapshots',
      })
    }
    if (!isIntact)
      throw new DpsError('DATA_LOSS', `the keys of the vault at ${location} are damaged`)
    throw new DpsError(
      'PERMISSION_DENIED',
      `these recovery words don't unlock the vault at ${location}`,
      {
        hint: 'each vault has its own 24 recovery words',
      },
    )
  }

  /**
   * Returns warnings about snapshots and other objects that can't be read, which the user should
   * see before choosing a snapshot.
   */
  warnings(): string[] {
    const keyError =
      this.formatError ??
      this.foreignKeys.map((name) => this.repository.blindSpots.get(name)).find(Boolean)
    const why = keyError ? `can't be read (${keyError.message})` : 'is damaged'
    const lacking = (name: string, what: string) =>
      `the snapshot ${snapshotIdOf(name)} ${what}; it may be the newest one`
    return [
      ...new Set([...this.repository.blindSpots.values()].map(({ message }) => message)),
      ...[...this.#refused].map(([name, { message }]) =>
        lacking(name, `can't be read right now (${message})`),
      ),
      ...this.unreadable.map((name) => lacking(name, why)),
    ]
  }

  /**
   * Throws if the store has withheld an object or part of a listing.
   *
   * @param hint replaces the hint of the store's error
   * @throws UNAVAILABLE with the reason READ_REFUSED
   */
  checkAllSeen(hint?: string): void {
    const [cause] = [...this.#refused.values(), ...this.repository.blindSpots.values()]
    if (cause !== undefined)
      throw hint === undefined ? cause : refusal(cause.message, { cause, hint })
  }

  /**
   * Returns the newest snapshot that matches the given id prefix and time. Both are optional.
   *
   * @throws NOT_FOUND if no snapshot matches, or the error of {@link checkAllSeen} if the store may
   *   have withheld a match
   * @throws FAILED_PRECONDITION if the snapshot was written by a newer version
   */
  choose({ snapshotId = '', atMs = Number.POSITIVE_INFINITY }: SnapshotChoice): VaultSnapshot {
    const found = this.snapshots.findLast(
      // Users enter the time as the list shows it, in whole seconds.
      ({ name, block }) =>
        hashInName(name).startsWith(snapshotId) && block.timeMs - (block.timeMs % 1000) <= atMs,
    )
    if (found !== undefined) {
      refuseNewerData(`the snapshot ${found.id}`, found.level)
      return found
    }
    this.checkAllSeen()
    const [oldest] = this.snapshots
    if (oldest === undefined) throw new DpsError('NOT_FOUND', 'the vault has no readable snapshots')
    const since = new Date(oldest.block.timeMs).toISOString()
    throw new DpsError(
      'NOT_FOUND',
      `the vault has no such snapshot; its oldest one is from ${since}`,
      {
        hint: 'list them with: dps-node vault snapshots LOCATION',
      },
    )
  }

  /**
   * Reads the tables of all packs, and downloads the metadata pages of a snapshot. A lost page
   * causes DATA_LOSS only later, when it is accessed.
   */
  pagesOf(snapshot: VaultSnapshot, options: AbortOptions): Promise<PageSource> {
    return this.pagesOfAll([snapshot], options)
  }

  /**
   * Downloads the metadata pages of several snapshots, as {@link pagesOf} does for one. Shared
   * pages are downloaded only once.
   */
  async pagesOfAll(
    snapshots: readonly VaultSnapshot[],
    options: AbortOptions,
  ): Promise<PageSource> {
    const { repository } = this
    const { index } = repository
    await repository.refresh(options)
    const load = (name: string) =>
      this.read(Buffer.from(name, 'hex'), { ...options, keeps: true }).catch(unlessCorrupt)
    for (const [at, { block }] of snapshots.entries()) {
      const isKnown = ({ name }: { name: string }) => at > 0 && index.pages.get(name) !== undefined
      for await (const pages of treePages(block.root, load, isKnown)) await index.keepPages(pages)
    }
    return index.pages
  }

  /**
   * Yields the lists of cold files in the current catalogs of all clusters, or undefined for a
   * catalog or list that is missing or unreadable. Call {@link pagesOf} or {@link pagesOfAll}
   * first, to index the packs.
   */
  async *holdLists(options: AbortOptions): AsyncGenerator<FileId[] | undefined> {
    const { repository } = this
    await repository.readCatalogs(options)
    const replaced = new Set([...repository.catalogs.values()].flatMap(({ replaces }) => replaces))
    const current = repository.names('catalogs').filter((name) => !replaced.has(name))
    const catalogs = current.map((name) => repository.catalogs.get(name))
    const latest = repository.pointed.get('catalogs')
    const lacksLatest =
      latest === undefined
        ? current.length === 0 && this.snapshots.length > 0
        : !current.includes(latest) && !replaced.has(latest)
    if (lacksLatest || catalogs.includes(undefined) || repository.blindSpots.has('catalogs'))
      yield undefined
    for (const digest of new Set(catalogs.flatMap((catalog) => catalog?.holds ?? []))) {
      const bytes = this.read(Buffer.from(digest, 'hex'), { ...options, keeps: true })
      yield await bytes.then(decodeHoldList).catch(unlessUnreadable)
    }
  }

  /**
   * Reads a blob by its SHA-256 hash. If that fails, it lists the packs again and retries, because
   * a concurrent prune may have moved the blob to a new pack.
   *
   * @throws DATA_LOSS if the blob is missing or corrupt
   * @throws UNAVAILABLE if the store doesn't send it. The reason is READ_REFUSED only if the store
   *   still sends other objects, so that it is worth continuing.
   */
  async read(digest: Digest, { keeps = false, ...options }: BlobReadOptions): Promise<Buffer> {
    const { repository } = this
    const read = () => repository.read(digest, { ...options, keeps })
    const bytes = await read().catch(unlessUnreadable)
    if (bytes !== undefined) return bytes
    const { losses } = repository
    if (losses !== this.#relisted.losses)
      this.#relisted = { losses, done: repository.refresh(options) }
    try {
      await this.#relisted.done
      return await read()
    } catch (cause) {
      if (!isRefusal(cause)) throw cause
      await repository.checkInPlace(options).catch(() => {
        throw new DpsError('UNAVAILABLE', cause.message, {
          cause,
          hint: 'try again later',
        })
      })
      throw cause
    }
  }

  /** Closes the store and the local index. */
  close(): Promise<void> {
    return this.repository.close()
  }
}
