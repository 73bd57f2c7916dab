/**
 * Adds the vaults as a source for all reads in the cluster. They serve cold files, and chunks that
 * no member can provide.
 */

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
  isVaultHealthy,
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
  /** The client for calling vault writers. Undefined if the node has no network. */
  client: Pick<WriterClient, 'read'> | undefined
  /** Checks whether this node is connected to the given peer. */
  isConnected(peerId: string): boolean
  peerId: string
}

/**
 * How long a pack listing stays fresh. When a blob is not found, the packs are listed again if the
 * listing is older than this, or if the writer has run a task since.
 */
const LISTING_MS = 30_000
/**
 * How often a fetch that is waiting for peers checks whether its block has moved to cold storage.
 */
const COOLED_POLL_MS = 200

/** Runs `work`, and cancels it as soon as polling `isOver` returns a truthy value. */
async function until<T>(
  isOver: () => unknown,
  work: (options: AbortOptions) => Promise<T>,
  { signal }: AbortOptions,
): Promise<T> {
  signal?.throwIfAborted()
  const ending = new AbortController()
  const end = () =>
    ending.abort(signal?.reason ?? new DpsError('CANCELLED', 'the file moved to cold storage'))
  const endIfOver = async () => isOver() && end()
  // `isOver` throws if the state has been closed.
  const timer = setInterval(() => endIfOver().catch(() => {}), COOLED_POLL_MS)
  signal?.addEventListener('abort', end)
  try {
    return await work({ signal: ending.signal })
  } finally {
    clearInterval(timer)
    signal?.removeEventListener('abort', end)
  }
}

/**
 * Checks whether a missing blob may be encrypted with another cluster's key. This is the case if
 * the vault contains both unreadable packs and a key that this cluster doesn't know.
 */
async function mayNeedOtherKey(
  { tableless, store }: Repository,
  { state }: VaultRecord,
  options: AbortOptions,
): Promise<boolean> {
  if (tableless.size === 0) return false
  const known = [...state.keys.map((key) => keyObject(key).name), ...state.foreignKeys]
  // Query the store directly, so that the listing of a running task is not changed.
  const listed = await store.list('keys/', options)
  return listed.some(({ name }) => isObjectName('keys', name) && !known.includes(name))
}

/** Reads blobs from the vaults, either through a vault's writer or directly from its store. */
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

  /**
   * Registers a listener that is called when a read from a vault fails or finds corruption. Returns
   * a function that unregisters it.
   */
  onFailure(listener: (vault: VaultRecord) => void): () => void {
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }

  /** Cancels any pack listings that are in progress. */
  stop(): void {
    this.#stopping.abort(new DpsError('CANCELLED', 'the node is stopping'))
  }

  /**
   * Returns a fetch session that reads a file from peers, and uses the vaults if a block is cold or
   * the peers fail. If a cold block can't be read, `fetch` throws DATA_LOSS if it is missing from
   * every vault, and UNAVAILABLE otherwise.
   *
   * @param open opens the session with the peers. It is called on first use.
   */
  session(root: CID, open: () => ContentSession): ContentSession {
    const { metadata } = this.#components
    let peers: ContentSession | undefined
    let isClosed = false
    /**
     * True once a fetch from the peers has failed, so that later blocks don't wait for the peers
     * again.
     */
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
      if (ref.onlyHolders || view?.get(VAULTS_KEY) === undefined) return fromPeers()
      const content = contentOf(view, root.bytes)
      // A file that is deleted while it is open can still be read to the end. Purged files can't be
      // opened.
      if (content === undefined && !prefersVaults && !hasColdBlocks) return fromPeers()
      /** The file or segment that contains the block, as far as it is known. */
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
      // Stop if the file becomes cold, because its holders then free it and the peer session would
      // keep waiting for them.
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

  /**
   * Checks whether connected members should be able to provide the parts of a file that this node
   * is missing.
   */
  #isAtPeers(view: View, fileId: FileId): boolean {
    const { isConnected } = this.#components
    return this.#copiesNear(view, fileId) > 0 && holdersOf(view, fileId).some(isConnected)
  }

  /** Counts the copies of a file on this node and its connected peers. */
  #copiesNear(view: View, fileId: FileId): number {
    const { peerId: self, isConnected } = this.#components
    return copiesCount(view, fileId, (peerId) => peerId === self || isConnected(peerId))
  }

  /**
   * Reads a block from the first vault that can provide it. Healthy vaults are tried first.
   *
   * @param cold the name of the vault that should have the block
   * @throws DATA_LOSS if every vault responded and none has the block, otherwise UNAVAILABLE
   */
  async #fromAny(
    view: View,
    cold: string | undefined,
    { cid }: BlockRef,
    options: AbortOptions,
  ): Promise<Uint8Array> {
    // An unresponsive vault would delay every block, so it is tried last.
    const rank = ({ name }: VaultRecord) =>
      2 * Number(isVaultHealthy(view, name)) + Number(name === cold)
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
        `the file is only in the vault '${name}', and part of it may be encrypted with a key that only another cluster has`,
        {
          cause,
          reason: cause.reason,
          hint: `to get the key, stop that cluster, then run: dps-node vault take-over ${name}`,
        },
      )
    const isLost = [...errors.values()].every(({ code }) => code === 'DATA_LOSS')
    // The message omits the details, because the reader may be a guest who must not learn where the
    // vault is.
    const what =
      cause?.code === 'DATA_LOSS'
        ? 'part of it is missing or damaged there'
        : 'that vault is currently unreachable'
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
   * Reads a blob by its SHA-256 hash on behalf of another member.
   *
   * @throws NOT_FOUND if the vault doesn't exist
   * @throws DATA_LOSS if the blob is missing or corrupt
   * @throws UNAVAILABLE with the reason OTHER_KEY if the blob may be in a pack that another cluster
   *   wrote
   * @throws any error from the store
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
      return await repository.store.patience.failFast(read, options)
    } catch (error) {
      const isMissing = toDpsError(error).code === 'DATA_LOSS'
      isAway = !isMissing && !options.signal?.aborted
      const isLockedOut = (own: AbortOptions) => mayNeedOtherKey(repository, vault, own)
      if (isMissing && (await repository.store.patience.failFast(isLockedOut, options)))
        throw new DpsError(
          'UNAVAILABLE',
          `the vault '${vault.name}' contains data written by another cluster`,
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
