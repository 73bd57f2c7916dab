/**
 * Exports the cluster's history to a file, and imports it again. An export contains only metadata,
 * so the file data must come from nodes that still have it.
 */
import type { CID } from 'multiformats/cid'
import { type AbortOptions, DpsError } from '../base/index.js'
import { cidOfBytes } from '../content/index.js'
import { claimContents, type PlacementSync } from '../healing/index.js'
import {
  type Cluster,
  checkExported,
  checkNoSharedFolders,
  fileIdsOf,
  type History,
  importNamespace,
  keyOfWords,
  lastSealed,
  type MemberKeys,
  namesOfPath,
  type PutItem,
  type RebuildOutcome,
  SealedView,
  type StateClient,
  wordsOfKey,
} from '../metadata/index.js'
import type { FilesService } from '../publishing/index.js'
import { ExportedHistory, type HistoryKey } from '../signed-history/index.js'
import type { Lease, References } from '../store/index.js'

export interface HistoryArchiveComponents {
  history: Pick<History, 'export'>
  memberKeys: Pick<MemberKeys, 'add' | 'create' | 'current' | 'keys'>
  cluster: Pick<Cluster, 'rebuild'>
  metadata: StateClient
  files: Pick<FilesService, 'complete'>
  references: Pick<References, 'openLease'>
  placementSync: Pick<PlacementSync, 'settled'>
  /** The peer id of this node. */
  peerId: string
}

export interface ImportedHistory {
  /** The height of the history block whose files were imported. */
  height: number
  timeMs: number
  files: number
  /**
   * Number of entries that could not be imported. `failures` holds the first 100 error messages.
   */
  failed: number
  failures: string[]
}

/** A history key in the form that the user writes down. */
export interface WrittenKey {
  id: string
  /** The key encoded as 24 words. */
  words: string
}

const FAILURES_MAX = 100
/**
 * Maximum time for which an import protects its chunks from garbage collection while it waits for
 * the cluster to place them on this node.
 */
const LEASE_TTL_MS = 24 * 3600 * 1000
const BATCH = 256

/** Exports and imports the cluster's history, and manages the key that encrypts it. */
export class HistoryArchive {
  readonly #components: HistoryArchiveComponents

  constructor(components: HistoryArchiveComponents) {
    this.#components = components
  }

  /** Streams the history in its export format. See {@link History.export}. */
  export(options: AbortOptions = {}): AsyncIterable<string[]> {
    return this.#components.history.export(options)
  }

  /**
   * Adds the files from the last sealed state of an exported history to the namespace. Existing
   * entries are kept.
   *
   * @param path the path of the export file
   * @param under the folder that receives the files
   * @param options.intoShared confirms that other people may read the folders that receive files
   * @throws DATA_LOSS if the export is corrupt, NOT_FOUND if no node has the data of one of its
   *   files, or the error of {@link checkNoSharedFolders}. In these cases the namespace is unchanged.
   */
  async import(
    path: string,
    under: string,
    { intoShared, ...options }: AbortOptions & { intoShared?: boolean } = {},
  ): Promise<ImportedHistory> {
    namesOfPath(under)
    const { memberKeys } = this.#components
    const exported = await ExportedHistory.open(path, memberKeys.keys)
    try {
      await checkExported(exported, options)
      const block = lastSealed(exported)
      const { metadata, peerId } = this.#components
      const past = new SealedView(exported.pages, block)
      if (!intoShared)
        await checkNoSharedFolders(past, await metadata.read(options), under, options)
      const { height, timeMs } = block
      const imported = { height, timeMs, files: 0, failed: 0, failures: [] as string[] }
      const onFailure = ({ content }: PutItem, message: string) => {
        imported.failed++
        if (content.kind === 'file') imported.files--
        if (imported.failures.length < FAILURES_MAX) imported.failures.push(message)
      }
      await this.#withContents(exported, block, options, async () => {
        const all = { ...options, isStored: () => true, onFailure }
        const { files } = await importNamespace(past, metadata, under, peerId, all)
        imported.files += files
      })
      return imported
    } finally {
      exported.close()
    }
  }

  /** Returns the key that encrypts the history, or undefined if the history is not encrypted. */
  async key(options: AbortOptions = {}): Promise<WrittenKey | undefined> {
    const { metadata, memberKeys } = this.#components
    const view = await metadata.read({ ...options, stale: true })
    const key = await memberKeys.current(view, options)
    return key && writtenKey(key)
  }

  /**
   * Creates a key for encrypting the history, and returns it as words. See
   * {@link MemberKeys.create}.
   */
  async createKey(options: AbortOptions = {}): Promise<WrittenKey> {
    const { metadata, memberKeys } = this.#components
    return writtenKey(await memberKeys.create(metadata, options))
  }

  /**
   * Stores a key on this node, so that it can read an encrypted export from another cluster.
   *
   * @param words the 24 words of the key
   * @throws INVALID_ARGUMENT if the words don't encode a valid key
   */
  async addKey(words: string, { signal }: AbortOptions = {}): Promise<WrittenKey> {
    const key = keyOfWords(words)
    signal?.throwIfAborted()
    await this.#components.memberKeys.add(key)
    return writtenKey(key)
  }

  /** Rebuilds the cluster from the export file at `path`. See `Cluster.rebuild`. */
  async rebuild(path: string, options: AbortOptions = {}): Promise<RebuildOutcome> {
    const { cluster, memberKeys } = this.#components
    const exported = await ExportedHistory.open(path, memberKeys.keys)
    try {
      return await cluster.rebuild(exported, options)
    } finally {
      exported.close()
    }
  }

  /**
   * Fetches the data of all files in a state to this node, and protects it from garbage collection
   * while `use` runs.
   */
  async #withContents(
    exported: ExportedHistory,
    { root }: { root: string },
    options: AbortOptions,
    use: () => Promise<void>,
  ): Promise<void> {
    const { metadata, peerId, references, placementSync } = this.#components
    const lease = await references.openLease({ ttlMs: LEASE_TTL_MS, purpose: 'history import' })
    try {
      let batch: Uint8Array[] = []
      for await (const fileId of fileIdsOf(exported.pages, root, options)) {
        await this.#store(cidOfBytes(fileId), lease, options)
        if (batch.push(fileId) < BATCH) continue
        await claimContents(metadata, peerId, batch, options)
        batch = []
      }
      await claimContents(metadata, peerId, batch, options)
      await use()
      await placementSync.settled(options)
    } finally {
      await lease.release()
    }
  }

  async #store(
    cid: CID,
    lease: Lease,
    { signal = new AbortController().signal }: AbortOptions,
  ): Promise<void> {
    try {
      await this.#components.files.complete(cid, { lease, signal })
    } catch (cause) {
      signal.throwIfAborted()
      throw new DpsError(
        'NOT_FOUND',
        'some files in the export could not be found on any node, and the export itself contains no file data',
        {
          cause,
          hint: 'restore the files from a vault: dps-node vault restore LOCATION --to FOLDER',
        },
      )
    }
  }
}

function writtenKey(key: HistoryKey): WrittenKey {
  return { id: key.id, words: wordsOfKey(key) }
}
