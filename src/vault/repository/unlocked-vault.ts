/** A vault that was opened with its 24 words, without a cluster. It only reads. */

import { type AbortOptions, DpsError, otherFormat, shellWord } from '../../base/index.js'
import { HistoryKey, type PageSource } from '../../chain/index.js'
import type { Digest } from '../../content/index.js'
import { hashInName } from '../format/envelope.js'
import { KEY_OBJECT_BYTES_MAX, recipientOf, unwrapKey } from '../format/keys.js'
import type { VaultSnapshot } from '../format/snapshot.js'
import { snapshotIdOf } from '../format/snapshot.js'
import { openStore } from '../stores/open-store.js'
import type { VaultAddress, VaultLogin } from '../stores/store.js'
import { BlobIndex } from './blob-index.js'
import { unlessDamaged } from './pack-reader.js'
import { Repository, treePages } from './repository.js'

export interface UnlockInit {
  address: VaultAddress
  login: VaultLogin | undefined
  words: string
  /** A folder for the index. The caller removes it after {@link UnlockedVault.close}. */
  indexPath: string
}

export interface SnapshotChoice {
  /** The beginning of a snapshot's id. */
  snapshotId?: string | undefined
  /** The last snapshot until this time. */
  atMs?: number | undefined
}

export class UnlockedVault {
  readonly repository: Repository
  readonly recipient: string
  readonly keys: { key: HistoryKey; wrapped: Uint8Array }[] = []
  /** The names of the objects in `keys/` that these words don't open. */
  readonly foreignKeys: string[] = []
  /** Set if a program of another format has written here. Then nothing may be written or deleted. */
  formatError: DpsError | undefined
  /** The oldest first. */
  snapshots: VaultSnapshot[] = []
  /** The names of the snapshots that can't be read. */
  unreadable: string[] = []
  /** The last listing after a failed read, and the losses that were known when it began. */
  #relisted = { losses: -1, done: Promise.resolve() }

  private constructor(recipient: string, parts: Pick<Repository, 'store' | 'index'>) {
    const keyOf = async (id: string) => this.keys.find(({ key }) => key.id === id)?.key
    this.recipient = recipient
    this.repository = new Repository({ ...parts, keyOf })
  }

  /**
   * Reads the keys and the snapshots.
   *
   * @throws INVALID_ARGUMENT for a wrong word, PERMISSION_DENIED for the words of another vault, NOT_FOUND if there is
   * no vault, FAILED_PRECONDITION if all of it has another format, and the errors of the store
   */
  static async open(
    { address, login, words, indexPath }: UnlockInit,
    options: AbortOptions,
  ): Promise<UnlockedVault> {
    const recipient = await recipientOf(words)
    const store = await openStore(address, login)
    const vault = new UnlockedVault(recipient, { store, index: await BlobIndex.open(indexPath) })
    try {
      await vault.#readKeys(address, words, options)
      await vault.repository.list('snapshots', options)
      return Object.assign(vault, await vault.repository.snapshots(options))
    } catch (error) {
      await vault.close()
      throw error
    }
  }

  async #readKeys({ location }: VaultAddress, words: string, options: AbortOptions): Promise<void> {
    const { repository, keys, foreignKeys } = this
    let isIntact = false
    for (const name of await repository.list('keys', options)) {
      const wrapped = await repository.reader
        .whole(name, KEY_OBJECT_BYTES_MAX, options)
        .catch(unlessDamaged)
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
    const why = this.formatError ? `can't be read (${this.formatError.message})` : 'is damaged'
    return this.unreadable.map(
      (name) => `the snapshot ${snapshotIdOf(name)} ${why}; it may be the newest one`,
    )
  }

  /** Without a choice, the newest snapshot. @throws NOT_FOUND */
  choose({ snapshotId = '', atMs = Number.POSITIVE_INFINITY }: SnapshotChoice): VaultSnapshot {
    const found = this.snapshots.findLast(
      // People give the second that the list shows.
      ({ name, block }) =>
        hashInName(name).startsWith(snapshotId) && block.timeMs - (block.timeMs % 1000) <= atMs,
    )
    if (found !== undefined) return found
    const [oldest] = this.snapshots
    if (oldest === undefined)
      throw new DpsError('NOT_FOUND', 'the vault has no snapshot that can be read')
    const since = new Date(oldest.block.timeMs).toISOString()
    throw new DpsError('NOT_FOUND', `the vault has no such snapshot; its oldest is of ${since}`, {
      hint: 'list them with: dps-node vault snapshots LOCATION',
    })
  }

  /** Reads the tables of all packs, and the names of a snapshot. Reading a page that is lost throws DATA_LOSS later. */
  async pagesOf({ block }: VaultSnapshot, options: AbortOptions): Promise<PageSource> {
    const { repository } = this
    await repository.refresh(options)
    const load = (name: string) => this.read(Buffer.from(name, 'hex'), options).catch(unlessDamaged)
    for await (const pages of treePages(block.root, load)) await repository.index.keepPages(pages)
    return repository.index.pages
  }

  /** Like `Repository.read`. The cluster may prune meanwhile, so it also looks for the blob in new packs. */
  async read(digest: Digest, options: AbortOptions): Promise<Buffer> {
    const { repository } = this
    const bytes = await repository.read(digest, options).catch(unlessDamaged)
    if (bytes !== undefined) return bytes
    const { losses } = repository
    if (losses !== this.#relisted.losses)
      this.#relisted = { losses, done: repository.refresh(options) }
    await this.#relisted.done
    return repository.read(digest, options)
  }

  close(): Promise<void> {
    return this.repository.close()
  }
}
