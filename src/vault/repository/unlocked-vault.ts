/** A vault that was opened with its 24 words, without a cluster. It only reads. */

import {
  type AbortOptions,
  DpsError,
  otherFormat,
  refuseNewerData,
  shellWord,
} from '../../base/index.js'
import { HistoryKey, type PageSource } from '../../chain/index.js'
import type { Digest } from '../../content/index.js'
import type { FileId } from '../../metadata/index.js'
import { decodeHoldList } from '../format/catalog.js'
import { hashInName } from '../format/envelope.js'
import { keyObject, recipientOf, unwrapKey } from '../format/keys.js'
import { snapshotIdOf, type VaultSnapshot } from '../format/snapshot.js'
import { openStore } from '../stores/open-store.js'
import type { LongJob } from '../stores/patience.js'
import { isRefusal, refusal, type VaultAddress, type VaultLogin } from '../stores/store.js'
import { BlobIndex } from './blob-index.js'
import { unlessDamaged, unlessUnreadable } from './pack-reader.js'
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
  /** A folder for the index. The caller removes it after {@link UnlockedVault.close}. */
  indexPath: string
  /** A folder for the part of the index that has no names of files. What an earlier attempt has left there is not read again. */
  keptPath?: string | undefined
  /** With it, reads wait for minutes for a store that is busy or has gone away. */
  onWait?: LongJob['onWait'] | undefined
}

export interface SnapshotChoice {
  /** The beginning of a snapshot's id. */
  snapshotId?: string | undefined
  /** The last snapshot until this time, in milliseconds since the epoch. Compared in whole seconds. */
  atMs?: number | undefined
}

/** The part of a restore's plan that is in the memory. It has room for about 10,000 files. */
const PLAN_BYTES = 32 * 2 ** 20

export class UnlockedVault {
  readonly repository: Repository
  /** The public key of the words, as `age1…`. */
  readonly recipient: string
  readonly keys: { key: HistoryKey; wrapped: Uint8Array }[] = []
  /** The names of the objects in `keys/` that these words don't open. */
  readonly foreignKeys: string[] = []
  /** Set if a program of another format or a higher feature level has written here. Then nothing may be written or deleted. */
  formatError: DpsError | undefined
  /** The oldest first. */
  snapshots: VaultSnapshot[] = []
  /** The names of the snapshots that can't be read. */
  unreadable: string[] = []
  /** The snapshots that the store refuses to send, by their names. */
  readonly #refused = new Map<string, DpsError>()
  /** The last listing after a failed read, and the losses that were known when it began. */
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
   * Reads the keys and the snapshots. The caller must close the vault.
   *
   * @throws INVALID_ARGUMENT for a wrong word, PERMISSION_DENIED for the words of another vault, NOT_FOUND if there is
   * no vault, DATA_LOSS if its keys are damaged, FAILED_PRECONDITION if all of it has another format, and the errors of
   * the store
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
      // The catalogs may name keys that the first listing has left out.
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
        this.formatError = otherFormat(`the vault at ${location}`, key, {
          goal: 'restore its files',
          args: `vault restore ${shellWord(location)} --to OUT`,
        })
      }
    }
    // A key that an intruder has added must not prevent a restore.
    if (keys.length > 0) return
    if (this.formatError) throw this.formatError
    repository.checkAllSeen()
    if (foreignKeys.length === 0) {
      throw new DpsError('NOT_FOUND', `there is no vault at ${location}`, {
        hint: 'give the place that has the folders keys, packs and snapshots',
      })
    }
    if (!isIntact)
      throw new DpsError('DATA_LOSS', `the keys of the vault at ${location} are damaged`)
    throw new DpsError('PERMISSION_DENIED', `these words don't open the vault at ${location}`, {
      hint: 'each vault has its own 24 words',
    })
  }

  /** What a person should know before choosing a snapshot. */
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
        lacking(name, `can't be read now (${message})`),
      ),
      ...this.unreadable.map((name) => lacking(name, why)),
    ]
  }

  /**
   * Fails if the store has withheld an object or a part of a listing.
   *
   * @param hint replaces that of the store's error
   * @throws UNAVAILABLE with the reason READ_REFUSED
   */
  checkAllSeen(hint?: string): void {
    const [cause] = [...this.#refused.values(), ...this.repository.blindSpots.values()]
    if (cause !== undefined)
      throw hint === undefined ? cause : refusal(cause.message, { cause, hint })
  }

  /**
   * Without a choice, returns the newest snapshot.
   *
   * @throws NOT_FOUND if none matches, or else like {@link checkAllSeen} if the store may have withheld it;
   * FAILED_PRECONDITION if a newer program has made it
   */
  choose({ snapshotId = '', atMs = Number.POSITIVE_INFINITY }: SnapshotChoice): VaultSnapshot {
    const found = this.snapshots.findLast(
      // People give the second that the list shows.
      ({ name, block }) =>
        hashInName(name).startsWith(snapshotId) && block.timeMs - (block.timeMs % 1000) <= atMs,
    )
    if (found !== undefined) {
      refuseNewerData(`the snapshot ${found.id}`, found.level)
      return found
    }
    this.checkAllSeen()
    const [oldest] = this.snapshots
    if (oldest === undefined)
      throw new DpsError('NOT_FOUND', 'the vault has no snapshot that can be read')
    const since = new Date(oldest.block.timeMs).toISOString()
    throw new DpsError('NOT_FOUND', `the vault has no such snapshot; its oldest is of ${since}`, {
      hint: 'list them with: dps-node vault snapshots LOCATION',
    })
  }

  /** Reads the tables of all packs, and the names of a snapshot. Reading a page that is lost throws DATA_LOSS later. */
  pagesOf(snapshot: VaultSnapshot, options: AbortOptions): Promise<PageSource> {
    return this.pagesOfAll([snapshot], options)
  }

  /** Like {@link pagesOf}, for several snapshots. Pages that they share are read once. */
  async pagesOfAll(
    snapshots: readonly VaultSnapshot[],
    options: AbortOptions,
  ): Promise<PageSource> {
    const { repository } = this
    const { index } = repository
    await repository.refresh(options)
    const load = (name: string) =>
      this.read(Buffer.from(name, 'hex'), { ...options, keeps: true }).catch(unlessDamaged)
    for (const [at, { block }] of snapshots.entries()) {
      const isKnown = ({ name }: { name: string }) => at > 0 && index.pages.get(name) !== undefined
      for await (const pages of treePages(block.root, load, isKnown)) await index.keepPages(pages)
    }
    return index.pages
  }

  /**
   * Yields the lists of cold contents in the current catalogs of all clusters, and undefined for each catalog or list that
   * is missing or can't be read. Call {@link pagesOf} or {@link pagesOfAll} first, which find the packs.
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
   * Reads one blob by its SHA-256. The cluster may prune meanwhile, so it also looks for the blob in new packs.
   *
   * @throws DATA_LOSS if the blob is missing or damaged; UNAVAILABLE if the store doesn't send it. The reason is
   * READ_REFUSED only while the store sends other objects, so that it is worth going on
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
          hint: 'repeat the command later',
        })
      })
      throw cause
    }
  }

  close(): Promise<void> {
    return this.repository.close()
  }
}
