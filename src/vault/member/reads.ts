/** Lets every read of the cluster use the vaults: for cold files, and for chunks that no member can send. */

import type { CID } from 'multiformats/cid'
import { type AbortOptions, copyBytes, DpsError, raceSignal, toDpsError } from '../../base/index.js'
import { type Digest, digestOf } from '../../content/index.js'
import {
  coldParts,
  coldVaultOf,
  contentOf,
  copiesCount,
  type FileId,
  firstStoredAs,
  holdersOf,
  isInS3,
  isVaultSound,
  listVaults,
  type StateReader,
  VAULTS_KEY,
  type VaultRecord,
  type View,
  vaultNamed,
} from '../../metadata/index.js'
import type { BlockRef, ContentSession } from '../../read/index.js'
import { isObjectName } from '../format/envelope.js'
import { keyObject } from '../format/keys.js'
import { unlessUnreadable } from '../repository/pack-reader.js'
import type { Repository } from '../repository/repository.js'
import { isRefusal } from '../stores/store.js'
import type { WriterClient } from './calls.js'
import type { Repositories } from './repositories.js'

export interface VaultReadsComponents {
  metadata: StateReader
  repositories: Pick<Repositories, 'of'>
  /** Undefined without a network. */
  client: Pick<WriterClient, 'read'> | undefined
  /** Whether this node is connected to another one. */
  isConnected(peerId: string): boolean
  peerId: string
}

/** After a miss, the packs are listed again if the listing is older, or the writer has worked since. */
const LISTING_MS = 30_000
/** A fetch that waits for peers looks so often whether its block has become cold. */
const COOLED_POLL_MS = 200

/** Cancels the work as soon as `isOver` returns a truthy value. */
async function until<T>(
  isOver: () => unknown,
  work: (options: AbortOptions) => Promise<T>,
  { signal }: AbortOptions,
): Promise<T> {
  signal?.throwIfAborted()
  const ending = new AbortController()
  const end = () => ending.abort(signal?.reason ?? new DpsError('CANCELLED', 'it is cold now'))
  const look = async () => isOver() && end()
  // The state may have been closed.
  const timer = setInterval(() => look().catch(() => {}), COOLED_POLL_MS)
  signal?.addEventListener('abort', end)
  try {
    return await work({ signal: ending.signal })
  } finally {
    clearInterval(timer)
    signal?.removeEventListener('abort', end)
  }
}

/** Whether the vault has packs that this cluster can't open, and a key that it lacks. */
async function mayNeedOtherKey(
  { tableless, store }: Repository,
  { state }: VaultRecord,
  options: AbortOptions,
): Promise<boolean> {
  if (tableless.size === 0) return false
  const known = [...state.keys.map((key) => keyObject(key).name), ...state.foreignKeys]
  // Asks the store directly, so that a running task keeps its own listing.
  const listed = await store.list('keys/', options)
  return listed.some(({ name }) => isObjectName('keys', name) && !known.includes(name))
}

export class VaultReads {
  readonly #components: VaultReadsComponents
  readonly #listings = new WeakMap<
    Repository,
    { facts: string; endedMs: number; done: Promise<void> }
  >()
  readonly #listeners = new Set<(vault: VaultRecord) => void>()
  readonly #stopping = new AbortController()

  constructor(components: VaultReadsComponents) {
    this.#components = components
  }

  /** Calls the listener when a vault has failed to deliver. Returns a function that removes it. */
  onFailure(listener: (vault: VaultRecord) => void): () => void {
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }

  stop(): void {
    this.#stopping.abort(new DpsError('CANCELLED', 'the node is stopping'))
  }

  /**
   * Returns a fetch session for a content that asks the peers, and the vaults if a block is cold or the peers fail.
   * For a cold block, `fetch` throws DATA_LOSS if all vaults lack a block, and otherwise UNAVAILABLE.
   *
   * @param open opens the session with the peers, when it is first needed
   */
  session(root: CID, open: () => ContentSession): ContentSession {
    const { metadata } = this.#components
    let peers: ContentSession | undefined
    let isClosed = false
    /** True once the peers have failed, so that not each block waits for them. */
    let prefersVaults = false
    let hasColdBlocks = false
    const withPeers = () => {
      if (isClosed) throw new DpsError('CANCELLED', 'the fetch session is closed')
      peers ??= open()
      return peers
    }
    const fetch: ContentSession['fetch'] = async (ref, into, options = {}) => {
      const fromPeers = async (own = options) => withPeers().fetch(ref, into, own)
      const view = await metadata.read({ stale: true }).catch(() => undefined)
      if (view?.get(VAULTS_KEY) === undefined) return fromPeers()
      const content = contentOf(view, root.bytes)
      // A file that was removed while it is open is read to its end. Purged ones can't be opened.
      if (content === undefined && !prefersVaults && !hasColdBlocks) return fromPeers()
      /** The content that has the block, as far as that is known. */
      let stored: FileId = root.bytes
      const coldVault = () => coldVaultOf(view, root.bytes) ?? coldVaultOf(view, stored)
      const fromVaults = async () => {
        const cold = coldVault()
        const bytes = await this.#fromAny(view, cold, ref, options)
        if (cold !== undefined) hasColdBlocks = true
        else if (!isUnsure) prefersVaults = true
        if (into !== undefined) copyBytes(into, bytes)
        return into ?? bytes
      }
      // The holders free what has become cold, and the peers' session would wait for them.
      const whileHeld = <T>(work: (options: AbortOptions) => Promise<T>) =>
        content?.usedAtMs === undefined ? work(options) : until(coldVault, work, options)
      /** True if the block may be in a cold segment. */
      let isUnsure = content === undefined
      if (content !== undefined && content.extent === undefined && content.vault === undefined) {
        const locate = async (own: AbortOptions) => withPeers().segmentWith?.(ref, own)
        const canLocate = this.#copiesNear(view, firstStoredAs(view, root.bytes)) > 0
        const segment = canLocate ? await whileHeld(locate).catch(() => undefined) : undefined
        stored = segment ?? stored
        isUnsure = segment === undefined && coldParts(view, root.bytes).length > 0
      }
      if (coldVault() !== undefined) return fromVaults()
      if (prefersVaults || isUnsure || !this.#isAtPeers(view, stored))
        return fromVaults().catch((first) =>
          fromPeers().catch((error) => Promise.reject(isRefusal(first) ? first : error)),
        )
      const beforeVaults = async (own: AbortOptions) =>
        withPeers().fetch({ ...ref, hasFallback: true }, into, { ...options, ...own })
      return whileHeld(beforeVaults).catch((error) => {
        options.signal?.throwIfAborted()
        return fromVaults().catch((cold) => Promise.reject(coldVault() ? cold : error))
      })
    }
    const close = () => {
      isClosed = true
      peers?.close()
    }
    return { fetch, peers: () => peers?.peers() ?? [], close }
  }

  /** Whether connected members should have what this node lacks of a content. */
  #isAtPeers(view: View, fileId: FileId): boolean {
    const { isConnected } = this.#components
    return this.#copiesNear(view, fileId) > 0 && holdersOf(view, fileId).some(isConnected)
  }

  /** The copies on this node, and on those to which it is connected. */
  #copiesNear(view: View, fileId: FileId): number {
    const { peerId: self, isConnected } = this.#components
    return copiesCount(view, fileId, (peerId) => peerId === self || isConnected(peerId))
  }

  /**
   * @param cold the vault that should have the block
   * @throws DATA_LOSS if all vaults have answered and lack it, otherwise UNAVAILABLE
   */
  async #fromAny(
    view: View,
    cold: string | undefined,
    { cid }: BlockRef,
    options: AbortOptions,
  ): Promise<Uint8Array> {
    // A silent vault would delay each block.
    const rank = ({ name }: VaultRecord) =>
      2 * Number(isVaultSound(view, name)) + Number(name === cold)
    const errors = new Map<string | undefined, DpsError>()
    for (const vault of listVaults(view).toSorted((a, b) => rank(b) - rank(a))) {
      try {
        return await this.#from(vault, digestOf(cid), options)
      } catch (error) {
        options.signal?.throwIfAborted()
        errors.set(vault.name, toDpsError(error))
      }
    }
    const name = cold ?? [...errors.keys()].find((each) => isRefusal(errors.get(each)))
    const cause = errors.get(name)
    if (cause?.reason === 'OTHER_KEY')
      throw new DpsError(
        'UNAVAILABLE',
        `the file is only in the vault '${name}', and a part of it may be encrypted with a key that only another cluster has`,
        {
          cause,
          reason: cause.reason,
          hint: `to get the key, stop that cluster, then run: dps-node vault take-over ${name}`,
        },
      )
    const isLost = [...errors.values()].every(({ code }) => code === 'DATA_LOSS')
    // The reader may be a guest, who must not learn where the vault is.
    const what =
      cause?.code === 'DATA_LOSS'
        ? 'a part of it is missing or damaged there'
        : "that can't be reached now"
    throw new DpsError(
      isLost ? 'DATA_LOSS' : 'UNAVAILABLE',
      `the file is only in the vault '${name}', and ${what}`,
      {
        cause,
        reason: isRefusal(cause) ? cause.reason : undefined,
        hint: 'see: dps-node vault status',
      },
    )
  }

  async #from(vault: VaultRecord, digest: Digest, options: AbortOptions): Promise<Uint8Array> {
    const { client, peerId, isConnected } = this.#components
    const { writer, settings } = vault
    if (writer !== peerId && client !== undefined && (isConnected(writer) || !isInS3(settings))) {
      try {
        return await client.read(vault, digest, options)
      } catch (error) {
        if (isConnected(writer) || !isInS3(settings)) throw error
      }
    }
    return this.#here(vault, digest, options)
  }

  /**
   * Reads one blob by its SHA-256, for another member.
   *
   * @throws NOT_FOUND if there is no such vault, DATA_LOSS if the blob is missing or damaged, UNAVAILABLE with
   * the reason OTHER_KEY if it may be in a pack of another cluster; the errors of the store
   */
  async read(name: string, digest: Digest, options: AbortOptions): Promise<Uint8Array> {
    return this.#here(
      vaultNamed(await this.#components.metadata.read({ stale: true }), name),
      digest,
      options,
    )
  }

  async #here(vault: VaultRecord, digest: Digest, options: AbortOptions): Promise<Uint8Array> {
    const repository = await this.#components.repositories.of(vault)
    const { losses } = repository
    let isAway = false
    const read = async ({ signal }: AbortOptions) => {
      const bytes = await repository.read(digest, { signal }).catch(unlessUnreadable)
      if (bytes !== undefined) return bytes
      await raceSignal(this.#listed(repository, vault), signal)
      return repository.read(digest, { signal })
    }
    try {
      return await repository.store.patience.briefly(read, options)
    } catch (error) {
      const isMissing = toDpsError(error).code === 'DATA_LOSS'
      isAway = !isMissing && !options.signal?.aborted
      const isLockedOut = (own: AbortOptions) => mayNeedOtherKey(repository, vault, own)
      if (isMissing && (await repository.store.patience.briefly(isLockedOut, options)))
        throw new DpsError(
          'UNAVAILABLE',
          `the vault '${vault.name}' has packs of another cluster`,
          {
            cause: error,
            reason: 'OTHER_KEY',
          },
        )
      throw error
    } finally {
      if (isAway || repository.losses > losses)
        for (const listener of this.#listeners) listener(vault)
    }
  }

  #listed(repository: Repository, { turn, state }: VaultRecord): Promise<void> {
    const facts = `${turn} ${state.storedBytes}`
    const last = this.#listings.get(repository)
    if (last?.facts === facts && performance.now() - last.endedMs < LISTING_MS) return last.done
    const options = { signal: this.#stopping.signal }
    const refresh = async () => {
      await repository.readCatalogs(options)
      await repository.refresh(options)
    }
    const listing = { facts, endedMs: Number.POSITIVE_INFINITY, done: refresh() }
    this.#listings.set(repository, listing)
    listing.done.then(
      () => Object.assign(listing, { endedMs: performance.now() }),
      () => this.#listings.delete(repository),
    )
    return listing.done
  }
}
