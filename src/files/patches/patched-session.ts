/** A session that also reads patched files: from the patch if it has the block, and otherwise from the base. */
import type { CID } from 'multiformats/cid'
import { type AbortOptions, copyBytes, DpsError, raceSignal } from '../../base/index.js'
import {
  cidOfBytes,
  digestKey,
  digestOf,
  type PatchBlocks,
  readPatch,
} from '../../content/index.js'
import {
  type AuthorityClient,
  contentOf,
  isNumbered,
  partsOf,
  type View,
} from '../../metadata/index.js'
import type { ChunkStore } from '../../store/index.js'
import { getOrDamaged } from '../fetch-run.js'
import type { BlockRef, ContentSession } from '../network.js'

export interface PatchedSessionComponents {
  authority: Pick<AuthorityClient, 'read'>
  store: Pick<ChunkStore, 'get'>
  /** Opens a session for a part, in which only members are asked. */
  openPart(cid: CID): ContentSession
}

interface Parts extends PatchBlocks {
  base: ContentSession
  patch: ContentSession
}

export class PatchedSession implements ContentSession {
  readonly #components: PatchedSessionComponents
  readonly #root: CID
  /** Fetches all other contents. */
  readonly #session: ContentSession
  readonly #ofParts: ContentSession[] = []
  /** Resolves with undefined if the content is not patched. */
  #parts: Promise<Parts | undefined> | undefined
  #isClosed = false

  constructor(components: PatchedSessionComponents, root: CID, session: ContentSession) {
    this.#components = components
    this.#root = root
    this.#session = session
  }

  async fetch(ref: BlockRef, into?: Uint8Array, options: AbortOptions = {}): Promise<Uint8Array> {
    this.#parts ??= this.#openParts().catch((error) => {
      // The next fetch tries again.
      this.#parts = undefined
      this.#closeParts()
      throw error
    })
    const parts = await raceSignal(this.#parts, options.signal)
    if (parts === undefined || (await this.#isMerged())) {
      return this.#session.fetch(ref, into, options)
    }
    const key = digestKey(digestOf(ref.cid))
    // The offset is a place in the file, not in the patch.
    const { offset: _, ...inPatch } = ref
    if (parts.chunks.has(key)) return parts.patch.fetch(inPatch, into, options)
    const manifest = parts.manifests.get(key)
    if (manifest === undefined) return parts.base.fetch(ref, into, options)
    if (into === undefined) return manifest
    copyBytes(into, manifest)
    return into.subarray(0, manifest.length)
  }

  peers(): string[] {
    return [...new Set([this.#session, ...this.#ofParts].flatMap((each) => each.peers()))]
  }

  close(): void {
    this.#isClosed = true
    this.#session.close()
    this.#closeParts()
  }

  /** A file may be open for longer than its parts are kept. */
  async #isMerged(): Promise<boolean> {
    const view = await this.#view()
    const content = view && contentOf(view, this.#root.bytes)
    return content !== undefined && isNumbered(content)
  }

  /** Returns undefined if the replica is unavailable for a moment. */
  #view(): Promise<View | undefined> {
    return this.#components.authority.read({ stale: true }).catch(() => undefined)
  }

  #closeParts(): void {
    for (const session of this.#ofParts.splice(0)) session.close()
  }

  async #openParts(): Promise<Parts | undefined> {
    const { store, openPart } = this.#components
    const view = await this.#view()
    const parts = view && partsOf(view, this.#root.bytes)
    if (parts === undefined) return undefined
    if (this.#isClosed) throw new DpsError('CANCELLED', 'the fetch session is closed')
    const cid = cidOfBytes(parts.patch.fileId)
    const [base, patch] = [openPart(cidOfBytes(parts.base.fileId)), openPart(cid)]
    this.#ofParts.push(base, patch)
    const load = async (block: CID) =>
      (await getOrDamaged(store, digestOf(block))) ?? patch.fetch({ cid: block })
    return { base, patch, ...(await readPatch(cid, load)) }
  }
}
