/** Reads a drive's files from its remaining data together with old disks and a vault. */
import { LRUCache } from 'lru-cache'
import type { CID } from 'multiformats/cid'
import { type AbortOptions, batches, DpsError, toDpsError } from '../base/index.js'
import {
  cidOf,
  cidOfBytes,
  type Digest,
  digestKey,
  digestOf,
  eachOnce,
  formatCid,
  kindOf,
  type LoadManifest,
  treeBlocks,
} from '../content/index.js'
import {
  coldParts,
  contentKey,
  contentOf,
  type ExtentCoding,
  extentWith,
  type FileId,
  isSameFile,
  storedAs,
  type View,
} from '../metadata/index.js'
import {
  type ContentSession,
  ExtentSession,
  OpenExtents,
  SlicedExtent,
  type SlicedExtentComponents,
  sharedChunks,
} from '../read/index.js'
import type { UnlockedVault } from '../vault/index.js'
import { unlessLost } from './read-plan.js'
import { SavedChunks } from './saved-chunks.js'

/** The state of a drive, and the chunks that its node and the other members have. */
export interface DriveData extends SlicedExtentComponents {
  view: View
}

/** The data in one folder or vault. */
export interface SourceData {
  location: string
  stores: readonly SlicedExtentComponents['store'][]
  /** The states in the folder. They describe erasure-coded extents that the drive has replaced. */
  views: readonly View[]
  vault?: UnlockedVault
}

const STALL_MS = 15_000
const LOOKUP_CHUNKS = 512
/** Number of extents whose chunk lists are cached. The files of a folder usually share a few. */
const EXTENTS_MAX = 64

/**
 * Combines all chunks before it decodes them, so an erasure-coded file is readable if the drive has
 * one of its slices and an old disk has another. Results are cached, so use an instance for a single
 * scan.
 */
export class CombinedReader {
  readonly #components: SlicedExtentComponents & { openExtents: OpenExtents }
  /** The drive's state comes first. */
  readonly #views: readonly View[]
  readonly #vault: SourceData['vault']
  readonly #options: AbortOptions
  readonly #decodable = new LRUCache<string, Promise<Set<string>>>({ max: EXTENTS_MAX })

  constructor(drive: DriveData, sources: readonly SourceData[], options: AbortOptions) {
    const store = new SavedChunks([drive.store, ...sources.flatMap(({ stores }) => stores)])
    const chunks = { store, network: drive.network }
    this.#components = { ...chunks, openExtents: new OpenExtents(chunks) }
    this.#views = [drive.view, ...sources.flatMap(({ views }) => views)]
    this.#vault = sources.find(({ vault }) => vault)?.vault
    this.#options = options
  }

  /**
   * Checks whether every chunk of a file is present or can be reconstructed, ignoring its intact
   * cold segments. It reads only manifests, so undetected corruption counts as present.
   *
   * @throws any error from the vault's store
   */
  async has(fileId: FileId): Promise<boolean> {
    const root = cidOfBytes(fileId)
    const decodable: Set<string>[] = []
    for (const view of this.#views) {
      for (const part of storedAs(view, fileId)) {
        const { coding } = extentWith(view, part) ?? {}
        if (coding !== undefined) decodable.push(await this.#decodableIn(coding))
      }
    }
    const cold = coldParts(this.#views[0]!, fileId).filter(({ fault }) => fault === undefined)
    const { load, sessions, close } = this.#open(root)
    const isCold = async ({ digest, offset }: { digest: Digest; offset?: number }) => {
      if (cold.length === 0) return false
      const segment = await sessions[0]!.segmentWith({ cid: cidOf('chunk', digest), offset }, {})
      return segment !== undefined && cold.some((part) => isSameFile(part.fileId, segment))
    }
    // The walk would read a file that consists of a single chunk.
    const manifests: LoadManifest = async (cid) =>
      kindOf(cid) === 'chunk' ? new Uint8Array() : load(cid)
    try {
      const blocks = treeBlocks(root, manifests, { ...this.#options, skip: eachOnce() })
      for await (const batch of batches(blocks, LOOKUP_CHUNKS)) {
        const others = batch.filter(
          ({ kind, digest }) =>
            kind === 'chunk' &&
            !this.#isInVault(digest) &&
            decodable.every((keys) => !keys.has(digestKey(digest))),
        )
        for (const chunk of await this.#notStored(others)) if (!(await isCold(chunk))) return false
      }
      return true
    } catch (error) {
      // One archived pack must not hide what the rest of a vault can supply.
      if (toDpsError(error).reason !== 'READ_REFUSED') unlessLost(error)
      return false
    } finally {
      close()
    }
  }

  /** Opens a file. `load` returns verified bytes, and throws NOT_FOUND if a block is lost. */
  open(root: CID): { load: LoadManifest; close(): void } {
    return this.#open(root)
  }

  #open(root: CID) {
    const sessions = this.#views
      .filter((view) => contentOf(view, root.bytes) !== undefined)
      .map((view) => {
        const state = { metadata: { read: async () => view }, isConnected: () => false }
        return new ExtentSession({ ...this.#components, ...state }, root, this.#members(root))
      })
    const load: LoadManifest = async (cid, where) => {
      const digest = digestOf(cid)
      const stored = await this.#components.store.get(digest)
      if (stored !== undefined) return stored.bytes
      for (const session of sessions) {
        const ref = { cid, offset: where?.offset }
        const bytes = await session.fetch(ref, undefined, this.#options).catch(() => undefined)
        if (bytes !== undefined) return bytes
        this.#options.signal?.throwIfAborted()
      }
      if (!this.#isInVault(digest)) throw notFound(cid)
      return await this.#vault!.read(digest, { ...this.#options, keeps: true })
    }
    const close = () => {
      for (const session of sessions) session.close()
    }
    return { load, sessions, close }
  }

  /** Returns a session that fails at once if no member has a block, instead of waiting for one. */
  #members(root: CID): ContentSession {
    const { network } = this.#components
    let session: ContentSession | undefined
    return {
      fetch: async (ref, into, options) => {
        const [holders = []] = await network.membersWith([ref.cid], options)
        if (holders.length === 0) throw notFound(ref.cid)
        session ??= network.openSession(root, { timeoutMs: STALL_MS, membersOnly: true })
        return await session.fetch({ ...ref, holders }, into, options)
      },
      peers: () => [],
      close: () => session?.close(),
    }
  }

  #isInVault(digest: Digest): boolean {
    return this.#vault !== undefined && this.#vault.repository.copiesOf(digest).length > 0
  }

  async #notStored<T extends { digest: Digest }>(chunks: readonly T[]): Promise<T[]> {
    const { store, network } = this.#components
    const isHere = await store.has(chunks.map(({ digest }) => digest))
    const others = chunks.filter((_, at) => !isHere[at])
    if (others.length === 0) return []
    const cids = others.map(({ digest }) => cidOf('chunk', digest))
    const holders = await network.membersWith(cids, this.#options)
    return others.filter((_, at) => holders[at]!.length === 0)
  }

  /** Returns the digest keys of an extent's chunks that are present or can be reconstructed. */
  #decodableIn(coding: ExtentCoding): Promise<Set<string>> {
    const list = async () => {
      const extent = await SlicedExtent.open(
        this.#components,
        coding,
        sharedChunks(),
        this.#options,
      )
      const keys = new Set(extent?.map.chunks.map(({ digest }) => digestKey(digest)))
      const lost = await extent?.lostChunks(this.#options).finally(() => extent.close())
      for (const key of lost ?? []) keys.delete(key)
      return keys
    }
    const key = contentKey(coding.slices[0]!)
    const keys = this.#decodable.get(key) ?? list()
    this.#decodable.set(key, keys)
    return keys
  }
}

function notFound(cid: CID): DpsError {
  return new DpsError('NOT_FOUND', `${formatCid(cid)} is neither on the drive nor in a source`)
}
