/** Exports the history with the contents of the files, and brings both back. */
import type { CID } from 'multiformats/cid'
import { type AbortOptions, DpsError, toDpsError } from '../base/index.js'
import { ExportedHistory, type HistoryKey } from '../chain/index.js'
import { cidOfBytes, digestHex, digestOf, treeBlocks } from '../content/index.js'
import { claimContents, type PlacementSync } from '../healing/index.js'
import {
  type Cluster,
  type ContentSource,
  type CosignedBlock,
  type Cosigner,
  checkExported,
  fileIdsOf,
  type History,
  importNamespace,
  keyOfWords,
  lastSealed,
  type MemberKeys,
  type Metadata,
  namesOfPath,
  PastView,
  type PutItem,
  type RebuildOutcome,
  wordsOfKey,
} from '../metadata/index.js'
import type { FilesService } from '../sharing/index.js'
import type { Lease, References } from '../store/index.js'

export interface HistoryArchiveComponents {
  history: Pick<History, 'export'>
  cosigner: Pick<Cosigner, 'cosign'>
  memberKeys: Pick<MemberKeys, 'add' | 'create' | 'current' | 'keys'>
  cluster: Pick<Cluster, 'rebuild'>
  metadata: Pick<Metadata, 'execute' | 'read'>
  files: Pick<FilesService, 'blocks' | 'complete'>
  references: Pick<References, 'openLease'>
  placementSync: Pick<PlacementSync, 'settled'>
  /** Peer id of this node. */
  peerId: string
}

export interface ImportedHistory {
  /** The block whose files were imported. */
  height: number
  timeMs: number
  files: number
  /** The number of entries that could not be imported, and some of the errors. */
  failed: number
  failures: string[]
}

export interface ExportedContents extends Pick<ContentSource, 'onMissing'> {
  /** How long to wait for a peer with the next bytes of a file. 0: the default. */
  timeoutMs: number
  /** Whether too few holders of a content are online. */
  isUnavailable(cid: CID): Promise<boolean>
}

/** A key as people write it down. */
export interface WrittenKey {
  id: string
  /** 24 words. */
  words: string
}

const FAILURES_MAX = 100
/** Protects the stored chunks until the cluster has placed them here. */
const LEASE_TTL_MS = 24 * 3600 * 1000
const BATCH = 256
const UNAVAILABLE_TIMEOUT_MS = 100

export class HistoryArchive {
  readonly #components: HistoryArchiveComponents

  constructor(components: HistoryArchiveComponents) {
    this.#components = components
  }

  /**
   * Returns the lines of an exported history.
   *
   * @param options.contents includes the contents of all files in the last state that can be read
   * @throws the errors of `History.export`
   */
  export({
    contents: wanted,
    ...options
  }: AbortOptions & { contents?: ExportedContents | undefined } = {}): AsyncIterable<string[]> {
    if (wanted === undefined) return this.#components.history.export(options)
    // Files share chunks, and each chunk is written once.
    const written = new Set<string>()
    const { files } = this.#components
    let hasWaited = false
    const contents: ContentSource = {
      async *chunksOf(fileId) {
        const cid = cidOfBytes(fileId)
        // Only the first lost file gets the whole timeout. A thousand would take hours.
        const isHopeless = hasWaited && (await wanted.isUnavailable(cid))
        const timeoutMs = isHopeless ? UNAVAILABLE_TIMEOUT_MS : wanted.timeoutMs
        yield* files.blocks(cid, { ...options, timeoutMs, seen: written })
      },
      onMissing(path, error) {
        hasWaited = true
        wanted.onMissing(path, error)
      },
    }
    return this.#components.history.export({ ...options, contents })
  }

  /**
   * Adds the files of the last state in an exported history to the namespace. Existing entries stay.
   *
   * @param path the exported file
   * @param under path of the folder for the files
   * @throws DATA_LOSS if the file is damaged, NOT_FOUND if it has no contents and no node has one of them.
   * Then the namespace has not changed
   */
  async import(path: string, under: string, options: AbortOptions = {}): Promise<ImportedHistory> {
    namesOfPath(under)
    const { memberKeys } = this.#components
    const exported = await ExportedHistory.open(path, memberKeys.keys)
    try {
      await checkExported(exported, options)
      const block = lastSealed(exported)
      const { metadata, peerId } = this.#components
      const past = new PastView(exported.pages, block)
      const { height, timeMs } = block
      const imported = { height, timeMs, files: 0, failed: 0, failures: [] as string[] }
      const onFailure = ({ content }: PutItem, message: string) => {
        imported.failed++
        if (content.kind === 'file') imported.files--
        if (imported.failures.length < FAILURES_MAX) imported.failures.push(message)
      }
      await this.#withContents(exported, block, options, async (missing) => {
        const isStored = (fileId: Uint8Array) => !missing.has(cidOfBytes(fileId).toString())
        const all = { ...options, isStored, onFailure }
        const { files } = await importNamespace(past, metadata, under, peerId, all)
        imported.files += files
      })
      return imported
    } finally {
      exported.close()
    }
  }

  /** The key with which the history is encrypted. Undefined if it is not encrypted. */
  async key(options: AbortOptions = {}): Promise<WrittenKey | undefined> {
    const { metadata, memberKeys } = this.#components
    const view = await metadata.read({ ...options, stale: true })
    const key = await memberKeys.current(view, options)
    return key && writtenKey(key)
  }

  /** See {@link MemberKeys.create}. */
  async createKey(options: AbortOptions = {}): Promise<WrittenKey> {
    const { metadata, memberKeys } = this.#components
    return writtenKey(await memberKeys.create(metadata, options))
  }

  /** Gives this node a key, to read an encrypted file of another cluster. */
  async addKey(words: string, { signal }: AbortOptions = {}): Promise<WrittenKey> {
    const key = keyOfWords(words)
    signal?.throwIfAborted()
    await this.#components.memberKeys.add(key)
    return writtenKey(key)
  }

  /** See {@link Cosigner.cosign}. */
  cosign(path: string, options: AbortOptions = {}): Promise<CosignedBlock> {
    return this.#components.cosigner.cosign(path, options)
  }

  /** See `Cluster.rebuild`. Contents in the file are stored on this node. */
  async rebuild(path: string, options: AbortOptions = {}): Promise<RebuildOutcome> {
    const { cluster, memberKeys } = this.#components
    const outcome = await cluster.rebuild(path, { ...options, keys: memberKeys.keys })
    const exported = await ExportedHistory.open(path, memberKeys.keys)
    try {
      if (exported.hasContents) {
        const block = exported.blockAt(outcome.height)
        await this.#withContents(exported, block, options, async () => {})
      }
    } finally {
      exported.close()
    }
    return outcome
  }

  /** Stores the contents of a state on this node, and keeps them until `use` has ended. It gets the CIDs that the export lacks. */
  async #withContents(
    exported: ExportedHistory,
    { root }: { root: string },
    options: AbortOptions,
    use: (missing: ReadonlySet<string>) => Promise<void>,
  ): Promise<void> {
    const { metadata, peerId, references, placementSync } = this.#components
    const lease = await references.openLease({ ttlMs: LEASE_TTL_MS, purpose: 'history import' })
    try {
      let batch: Uint8Array[] = []
      const missing = new Set<string>()
      for await (const fileId of fileIdsOf(exported.pages, root, options)) {
        const cid = cidOfBytes(fileId)
        if (exported.hasContents && !(await hasContent(exported, cid, options))) {
          missing.add(cid.toString())
          continue
        }
        await this.#store(exported, cid, lease, options)
        if (batch.push(fileId) < BATCH) continue
        await claimContents(metadata, peerId, batch, options)
        batch = []
      }
      await claimContents(metadata, peerId, batch, options)
      await use(missing)
      await placementSync.settled(options)
    } finally {
      await lease.release()
    }
  }

  async #store(
    exported: ExportedHistory,
    cid: CID,
    lease: Lease,
    { signal = new AbortController().signal }: AbortOptions,
  ): Promise<void> {
    const found = (block: CID) => exported.chunk(digestHex(digestOf(block)))
    try {
      await this.#components.files.complete(cid, { lease, signal, found })
    } catch (cause) {
      signal.throwIfAborted()
      if (exported.hasContents) throw cause
      throw new DpsError('NOT_FOUND', 'the file has no contents, and no node has all of them', {
        cause,
        hint: 'export it again: dps-node history export FILE --with-contents',
      })
    }
  }
}

async function hasContent(
  exported: ExportedHistory,
  cid: CID,
  options: AbortOptions,
): Promise<boolean> {
  const load = async (block: CID) => {
    const bytes = exported.chunk(digestHex(digestOf(block)))
    if (bytes === undefined) throw new DpsError('NOT_FOUND', `${block} is not in the file`)
    return bytes
  }
  try {
    for await (const { digest } of treeBlocks(cid, load, options)) {
      if (!exported.hasChunk(digestHex(digest))) return false
    }
    return true
  } catch (error) {
    if (toDpsError(error).code === 'NOT_FOUND') return false
    throw error
  }
}

function writtenKey(key: HistoryKey): WrittenKey {
  return { id: key.id, words: wordsOfKey(key) }
}
