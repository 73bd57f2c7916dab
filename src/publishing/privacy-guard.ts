/**
 * Keeps a pin or an announcement from making private data public.
 *
 * Whatever is pinned can be read by anyone. But a CID may be that of a private file or of one of its
 * chunks, and a folder from another peer may list such CIDs, in which case the fetch completes from
 * the drive's own disks. A private block is therefore accepted only if a peer outside the cluster
 * sends it too, which shows that it is no secret.
 */
import type { CID } from 'multiformats/cid'
import { type AbortOptions, batches, DpsError, Limit, toDpsError } from '../base/index.js'
import {
  cidOf,
  compareDigests,
  digestKey,
  digestOf,
  eachOnce,
  formatCid,
  kindOf,
  MAX_CHUNK_BYTES,
  sha256,
  treeBlocks,
} from '../content/index.js'
import type { ChunkClient } from '../exchange/index.js'
import { isPrivate, isPublic, type StateReader } from '../metadata/index.js'
import { type ChunkStore, claimsOf, OWNER, type References } from '../store/index.js'
import { storedBlocks } from './stored-blocks.js'

const LOOKUP_BLOCKS = 512
const REQUESTS_AT_ONCE = 8
/** Maximum number of outside peers that are asked whether they have the root. */
const ASKED_MAX = 64
const PUBLIC_WAIT_MS = 5_000
/** It is longer than a member waits for its own public counts. */
const MEMBER_TIMEOUT_MS = 10_000
/** Maximum number of checks of one root while the pins keep changing. */
const ATTEMPTS_MAX = 3

export interface PrivacyGuardComponents {
  store: Pick<ChunkStore, 'get'>
  references: Pick<
    References,
    'pinOf' | 'settle' | 'areReferenced' | 'arePublic' | 'endedPins' | 'changes'
  >
  /** Undefined if this node runs without a network. */
  client: Pick<ChunkClient, 'find' | 'has' | 'retrieve'> | undefined
  metadata: StateReader
  isMember(peerId: string): boolean
  /** Checks whether a ticket for `root` has named the peer, which then needs no proof. */
  isInTicket(root: CID, peerId: string): boolean
  /** Returns the ids of the connected peers. */
  connectedPeers(): string[]
}

interface PrivacyCheckOptions extends AbortOptions {
  /** The peers that have sent parts of the content. */
  sources?: readonly string[]
  /** The peer at whose request it is pinned. It is not told why that fails. */
  from?: string | undefined
  /** Who claims the pin, if it is not the owner. */
  by?: string | undefined
}

/** Checks content before it becomes public without a person having published it. */
export class PrivacyGuard {
  readonly #components: PrivacyGuardComponents

  constructor(components: PrivacyGuardComponents) {
    this.#components = components
  }

  /**
   * Checks only the root, which needs no data.
   *
   * @throws FAILED_PRECONDITION if it is a private file of the drive that nobody has published
   */
  async checkRoot(cid: CID): Promise<void> {
    if (await this.#isPrivateFile(cid)) throw privateError(cid, 'is a private file of the drive')
  }

  /**
   * Checks every block below a root whose manifests are stored on this node.
   *
   * @throws FAILED_PRECONDITION if a block is private, and no peer outside the cluster sends it
   */
  async check(root: CID, options: PrivacyCheckOptions = {}): Promise<void> {
    const { references } = this.#components
    for (let attempt = 1; ; attempt++) {
      const { changes } = references
      try {
        return await this.#check(root, options)
      } catch (error) {
        // The lookups are not atomic, so the blocks of a pin that goes away between them look private.
        const mayBeStale = references.changes !== changes && attempt < ATTEMPTS_MAX
        if (!mayBeStale || toDpsError(error).code !== 'FAILED_PRECONDITION') throw error
      }
    }
  }

  async #check(
    root: CID,
    { sources = [], from, by = OWNER, ...options }: PrivacyCheckOptions,
  ): Promise<void> {
    const { references, isMember, isInTicket } = this.#components
    const view = await this.#view()
    if ((await references.pinOf(root))?.isIntended || (view && isPublic(view, root))) return
    if (from === undefined && by === OWNER) await this.checkRoot(root)
    await references.settle(options)
    let strangers = [...new Set([from ?? [], sources].flat())].filter((id) => !isMember(id))
    const needsNoProof = (id: string) => id === from || isInTicket(root, id)
    const limit = new Limit(REQUESTS_AT_ONCE)
    let ended: Set<string> | undefined
    // The root of a name is no secret, and the sources may be those of an earlier fetch of it.
    let mustSearch = by !== OWNER && from === undefined
    const requireSent = async (secrets: CID[]) => {
      if (secrets.length > 0) ended ??= await this.#endedBlocks(root, by, options)
      const cids = secrets.filter((cid) => !ended?.has(digestKey(digestOf(cid))))
      if (cids.length > 0 && (mustSearch || (strangers.length === 0 && !cids[0]!.equals(root)))) {
        strangers = [...new Set([...strangers, ...(await this.#strangersWith(root, options))])]
        mustSearch = false
      }
      let isRefused = false
      const ask = async (cid: CID) => {
        if (isRefused) return
        if (!(await this.#isSentBy(strangers, cid, { ...options, needsNoProof }))) isRefused = true
      }
      // Asking for a block reveals its CID, so its manifest must have been sent first.
      for (const cid of cids) if (kindOf(cid) === 'manifest') await ask(cid)
      const chunks = cids.filter((cid) => kindOf(cid) === 'chunk')
      await Promise.all(chunks.map((cid) => limit.run(() => ask(cid))))
      options.signal?.throwIfAborted()
      if (!isRefused) return
      throw from === undefined
        ? privateError(root, 'includes data of private files of the drive')
        : new DpsError('FAILED_PRECONDITION', `could not fetch all of ${formatCid(root)}`)
    }
    // The blocks of a private file may be only cached, so that no node keeps them.
    const isPrivateFile = (cid: CID) => view && isPrivate(view, cidOf('manifest', digestOf(cid)))
    for await (const cids of this.#blocks(root, options)) {
      const kept = new Set(await this.#privateAmong(cids, options))
      const files = cids.filter((cid) => !kept.has(cid) && isPrivateFile(cid))
      const secrets = new Set([...kept, ...(await this.#withoutPublic(files, options))])
      await requireSent(cids.filter((cid) => secrets.has(cid)))
      for (const file of cids.filter((cid) => kindOf(cid) === 'manifest' && isPrivateFile(cid))) {
        for await (const below of this.#blocks(file, options))
          await requireSent(await this.#withoutPublic(below, options))
      }
    }
  }

  /**
   * Returns the blocks of the ended pins that a claimant may make public again without sending them:
   * those of the same publisher, under any name. The owner may use anybody's copies, and revive its own
   * pin of `root`.
   */
  async #endedBlocks(root: CID, by: string, options: AbortOptions): Promise<Set<string>> {
    const { store, references } = this.#components
    const keys = new Set<string>()
    const skip = eachOnce()
    const walk = { ...options, skip, onUnreadable: () => {} }
    for await (const pin of references.endedPins()) {
      const endedBy = claimsOf(pin)[0]!.by
      const mayUse =
        by === OWNER
          ? endedBy !== OWNER || pin.cid.equals(root)
          : publisherOf(endedBy) === publisherOf(by)
      if (!mayUse) continue
      if (kindOf(pin.cid) === 'chunk') keys.add(digestKey(digestOf(pin.cid)))
      else {
        for await (const { digest } of treeBlocks(pin.cid, storedBlocks(store), walk))
          keys.add(digestKey(digest))
      }
    }
    return keys
  }

  /** Returns the state of this node's replica, or undefined if it has none. */
  #view() {
    return this.#components.metadata.read({ stale: true }).catch(() => undefined)
  }

  /** Yields the blocks of a tree in batches, each manifest before the blocks that it lists. */
  async *#blocks(root: CID, options: AbortOptions): AsyncGenerator<CID[]> {
    const load = storedBlocks(this.#components.store)
    const blocks = treeBlocks(root, load, { ...options, skip: eachOnce() })
    for await (const batch of batches(blocks, LOOKUP_BLOCKS))
      yield batch.map(({ kind, digest }) => cidOf(kind, digest))
  }

  async #isPrivateFile(cid: CID): Promise<boolean> {
    const view = await this.#view()
    if (view === undefined || !isPrivate(view, cid)) return false
    return !(await this.#components.references.pinOf(cid))?.isIntended
  }

  /** Returns the blocks that some node of the cluster keeps, and that none of them serves publicly. */
  async #privateAmong(cids: CID[], options: AbortOptions): Promise<CID[]> {
    const { references } = this.#components
    const isKeptHere = await references.areReferenced(cids.map(digestOf))
    // A member that doesn't respond may keep any of them.
    const isKeptThere = await this.#askMembers(cids, { ...options, ifSilent: true })
    return await this.#withoutPublic(
      cids.filter((_, i) => isKeptHere[i] || isKeptThere[i]),
      options,
    )
  }

  async #withoutPublic(cids: CID[], options: AbortOptions): Promise<CID[]> {
    if (cids.length === 0) return []
    const waiting = { ...options, waitMs: PUBLIC_WAIT_MS }
    const isPublicHere = await this.#components.references.arePublic(cids.map(digestOf), waiting)
    const rest = cids.filter((_, i) => !isPublicHere[i])
    const isPublicThere = await this.#askMembers(rest, { ...options, onlyPublic: true })
    return rest.filter((_, i) => !isPublicThere[i])
  }

  /** Checks whether any connected member has each block. */
  async #askMembers(
    cids: CID[],
    { ifSilent = false, ...options }: AbortOptions & { onlyPublic?: boolean; ifSilent?: boolean },
  ) {
    const { client, connectedPeers, isMember } = this.#components
    const call = { ...options, timeoutMs: MEMBER_TIMEOUT_MS }
    const ask = (peerId: string) => client?.has(peerId, cids, call).catch(() => undefined)
    const answers = await Promise.all(connectedPeers().filter(isMember).map(ask))
    return cids.map((_, i) => answers.some((has) => has?.[i] ?? ifSilent))
  }

  /** Returns the connected peers outside the cluster that have a root which is not secret itself. */
  async #strangersWith(root: CID, options: AbortOptions): Promise<string[]> {
    const { client, connectedPeers, isMember, isInTicket } = this.#components
    const peers = connectedPeers()
      .filter((peerId) => !isMember(peerId))
      .slice(0, ASKED_MAX)
    const call = { ...options, timeoutMs: MEMBER_TIMEOUT_MS }
    const ask = async (id: string) =>
      isInTicket(root, id)
        ? (await client?.has(id, [root], call))?.[0]
        : await client?.find(id, root, call).then(() => true)
    const answers = await Promise.all(peers.map((id) => ask(id).catch(() => false)))
    return peers.filter((_, i) => answers[i])
  }

  async #isSentBy(
    peers: readonly string[],
    cid: CID,
    { needsNoProof, ...options }: AbortOptions & { needsNoProof(peerId: string): boolean },
  ): Promise<boolean> {
    const { client } = this.#components
    for (const peerId of peers) {
      // A peer that has sent one part of the content may know nothing of the rest.
      const sent = needsNoProof(peerId)
        ? client?.retrieve(peerId, cid, MAX_CHUNK_BYTES, options)
        : client?.find(peerId, cid, { ...options, sizeMaxBytes: MAX_CHUNK_BYTES })
      const bytes = await sent?.catch(() => {})
      if (bytes && compareDigests(sha256(bytes.subarray()), digestOf(cid)) === 0) return true
    }
    return false
  }
}

/** The claim of a name is its publisher and label. See `idOfName`. */
function publisherOf(claimant: string): string {
  return claimant.split(' ')[0]!
}

function privateError(cid: CID, what: string): DpsError {
  return new DpsError(
    'FAILED_PRECONDITION',
    `${formatCid(cid)} ${what}, and this would let anyone fetch it`,
    {
      hint: 'to make it public, download it and publish that file. To keep a private copy on this machine, pin its folder: dps-node pin add /FOLDER',
    },
  )
}
