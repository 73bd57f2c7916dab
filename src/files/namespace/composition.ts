/**
 * Puts a file that is composed of parts: of parts that arrive in any order, or of an existing file
 * and what is changed in it. Only new bytes are stored.
 */

import type { CID } from 'multiformats/cid'
import { nowNs } from '../../base/index.js'
import {
  AUTO_CHUNKING,
  type Composed,
  type ComposeStore,
  composeFile,
  concatenate,
  type Digest,
  digestKey,
  digestOf,
  type FilePart,
  type HashPool,
  openRoot,
  type SlabPool,
  type WholeFile,
} from '../../content/index.js'
import {
  contentOf,
  holdersOf,
  type PutItem,
  type View,
  wholeHoldersOf,
} from '../../metadata/index.js'
import type { ChunkStore, References } from '../../store/index.js'
import { composeStoreOf } from '../compose-store.js'
import { type ChunkSink, Ingest } from '../ingest.js'
import { StreamReader } from '../reader.js'
import type { FilesService } from '../service.js'
import { Commits, type CommitsComponents, type Committed } from './commits.js'
import type { ContentHasher } from './content-hasher.js'
import { Copies, type CopiesComponents, type FileCopies } from './copies.js'
import { copiesOfPut, policyOfNew, type WantedCopies } from './policies.js'
import { sendStored } from './stored-copies.js'
import { leaseNameOf, Upload, type UploadComponents } from './upload.js'

export interface CompositionComponents
  extends Omit<CommitsComponents, 'placementSync'>,
    UploadComponents,
    CopiesComponents {
  placementSync: CommitsComponents['placementSync'] & UploadComponents['placementSync']
  authority: CommitsComponents['authority'] & UploadComponents['authority']
  references: Pick<References, 'openLease' | 'placements' | 'incomplete' | 'areComplete' | 'read'>
  store: Pick<ChunkStore, 'put' | 'get' | 'barrier'>
  hashes: HashPool
  slabs: SlabPool
  files: Pick<FilesService, 'complete'>
  hasher: Pick<ContentHasher, 'add'>
}

export type FileItem = Omit<PutItem, 'content'> & {
  policy: string
  /** See {@link PathInfo.details}. */
  details?: Uint8Array
}

export interface CommitOptions {
  /** A file with many of the same chunks. Its holders are preferred, because they have these chunks. */
  source?: CID
  /** Whether everything in the file was given to `sendAhead`. */
  isSent?: boolean
}

/**
 * Call `commit` or `abandon` at the end. Until then, everything that was added is kept on this
 * disk. After a crash, the collector frees it.
 */
export class Composition {
  readonly #components: CompositionComponents
  readonly #upload: Upload
  readonly #signal: AbortSignal
  /** Sends the chunks of the file to its holders. Undefined until the holders are chosen. */
  #copies: { all: Copies; file: FileCopies } | undefined

  static async begin(components: CompositionComponents, signal: AbortSignal): Promise<Composition> {
    return new Composition(components, await Upload.open(components, signal), signal)
  }

  private constructor(components: CompositionComponents, upload: Upload, signal: AbortSignal) {
    this.#components = components
    this.#upload = upload
    this.#signal = signal
  }

  /** The cluster's time, for a file whose client gives none. */
  nowNs(): bigint {
    return nowNs(this.#components.clock)
  }

  /**
   * Stores a part of the file. Parts may be added in any order and at the same time.
   * @param startsAt offset of the part in the file, so that it gets the chunks that a put would
   * create there
   */
  add(source: AsyncIterable<Uint8Array>, startsAt: number): Promise<Composed> {
    const signal = this.#signal
    if (startsAt > 0) return composeFile(partsOf(source), this.#store, { startsAt, signal })
    // If nothing follows, this is the whole file, and gets the file_id of a put.
    const init = { chunking: AUTO_CHUNKING, onlyHash: false, lease: this.#upload.lease }
    const ingest = new Ingest(this.#components, { ...init, onRead: () => {} })
    return ingest.stream(new StreamReader(source), { signal })
  }

  /**
   * Fetches what is missing of existing files, so that their chunks can be shared. The caller must
   * keep the files until the commit: open, or at a path.
   */
  async include(...cids: readonly CID[]): Promise<void> {
    const { references, files } = this.#components
    const areComplete = await references.areComplete(cids)
    for (const cid of cids.filter((_, i) => !areComplete[i])) {
      await files.complete(cid, { lease: this.#upload.lease, signal: this.#signal })
    }
  }

  /** Chooses the holders of the file, and returns what sends them its chunks before the commit. */
  async sendAhead({ place, policy }: Pick<FileItem, 'place' | 'policy'>): Promise<ChunkSink> {
    const view = await this.#components.authority.read({ stale: true, signal: this.#signal })
    return this.#copiesFor(copiesOfPut(view, policyOfNew(view, place, policy)))
  }

  /**
   * Sends a part of the file that is stored already, while the rest arrives. Call `sendAhead` before.
   * @returns whether it was sent. Never rejects
   */
  async sendEarlier(part: CID): Promise<boolean> {
    try {
      const signal = this.#signal
      await sendStored(part, this.#components, this.#copies!.file, { signal })
      return true
    } catch {
      return false
    }
  }

  #copiesFor(wanted: WantedCopies, near?: readonly string[]): FileCopies {
    if (this.#copies === undefined) {
      const { peerId } = this.#components
      const lease = leaseNameOf(this.#upload.name)
      const all = new Copies(this.#components, { peerId, lease, wanted, signal: this.#signal })
      this.#copies = { all, file: all.begin(near) }
    }
    return this.#copies.file
  }

  /** Sends what the holders lack of a file that consists of these parts, and commits it. */
  async commit(
    item: FileItem,
    parts: readonly FilePart[],
    options: CommitOptions = {},
  ): Promise<Committed & Composed> {
    const composed = await composeFile(parts, this.#store, { signal: this.#signal })
    return this.#commit(item, composed, options)
  }

  /**
   * Like `commit`, for a file that consists of whole files, as {@link concatenate} takes them. Files that are stored here
   * aren't read. Their paths may be removed meanwhile.
   */
  async commitFiles(item: FileItem, files: readonly WholeFile[]): Promise<Committed & Composed> {
    const cids = files.map(({ cid }) => cid)
    // Begins before `include` looks for the chunks, so that the collector can't free them in between.
    const reads = cids.map((cid) => this.#components.references.read(cid))
    try {
      await this.include(...cids)
      const composed = await concatenate(files, this.#store, { signal: this.#signal })
      return await this.#commit(item, composed, { parts: cids })
    } finally {
      for (const end of reads) end()
    }
  }

  async #commit(
    { policy, details, ...item }: FileItem,
    composed: Composed,
    { source, isSent = false, parts = [] }: CommitOptions & { parts?: readonly CID[] },
  ): Promise<Committed & Composed> {
    const signal = this.#signal
    const { cid, sizeBytes } = composed
    const root = await openRoot(cid, this.#store.load)
    const hash = root.kind === 'file' && root.sha256 && { sha256: root.sha256 }
    if (!hash) await this.#components.hasher.add(cid)
    const file = { kind: 'file' as const, fileId: cid.bytes, sizeBytes, policy, ...hash }
    const content = details === undefined ? file : { ...file, details }
    // The lease of the upload covers new chunks only.
    const view = await this.#components.authority.read({ stale: true, signal })
    const wanted = copiesOfPut(view, policyOfNew(view, item.place, policy))
    const { name: upload } = this.#upload
    try {
      const near = source && (await this.#connectedHolders(view, source))
      const copies = this.#copiesFor(wanted, near)
      if (isSent) this.#copies?.all.hurry()
      if (contentOf(view, cid.bytes) !== undefined) copies.skip()
      else if (!isSent && copies.isNeeded([])) {
        const skip = heldParts(view, parts, copies)
        await sendStored(cid, this.#components, copies, { signal, skip })
      }
      const commits = new Commits(this.#components, { upload, lease: undefined, wanted, signal })
      const committed = await commits.only({ ...item, content }, { cid, copies })
      await this.#upload.end()
      return { ...committed, ...composed }
    } finally {
      this.#copies?.all.close()
    }
  }

  async #connectedHolders(view: View, cid: CID): Promise<string[]> {
    const [connected = []] = await this.#components.network.membersWith([cid], {
      signal: this.#signal,
    })
    const holders = holdersOf(view, cid.bytes)
    return connected.filter((peerId) => holders.includes(peerId))
  }

  /** Has no effect after `commit`. */
  abandon(): void {
    this.#copies?.all.close()
    this.#upload.abandon()
  }

  get #store(): ComposeStore {
    return composeStoreOf(this.#components, { signal: this.#signal, lease: this.#upload.lease })
  }
}

/** Returns a function that tells whether a manifest is a part which all holders of the new file have confirmed. */
function heldParts(view: View, parts: readonly CID[], copies: FileCopies) {
  const byDigest = new Map(parts.map((cid) => [digestKey(digestOf(cid)), cid]))
  return (digest: Digest): boolean => {
    const part = byDigest.get(digestKey(digest))
    return part !== undefined && !copies.isNeeded(wholeHoldersOf(view, part.bytes))
  }
}

async function* partsOf(source: AsyncIterable<Uint8Array>): AsyncGenerator<FilePart> {
  for await (const bytes of source) yield { bytes }
}
