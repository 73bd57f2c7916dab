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
  copiesCount,
  type PatchedParts,
  partsOf,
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
  #named: PatchedParts | undefined
  #parts: Promise<Parts> | undefined
  /** True once the content is known not to be patched. */
  #isOrdinary = false
  #isClosed = false

  constructor(components: PatchedSessionComponents, root: CID, session: ContentSession) {
    this.#components = components
    this.#root = root
    this.#session = session
  }

  async fetch(ref: BlockRef, into?: Uint8Array, options: AbortOptions = {}): Promise<Uint8Array> {
    const named = this.#isOrdinary ? undefined : await this.#namedParts()
    if (named === undefined) return this.#session.fetch(ref, into, options)
    this.#parts ??= this.#openParts(named).catch((error) => {
      // The next fetch tries again.
      this.#parts = undefined
      this.#closeParts()
      throw error
    })
    const parts = await raceSignal(this.#parts, options.signal)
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

  /**
   * The parts from which the file is read now. They can change while it is open: it may be merged, and after a rebuild
   * its patch may have no holder. If the file has been removed, they stay.
   */
  async #namedParts(): Promise<PatchedParts | undefined> {
    // The replica may be unavailable for a moment.
    const view = await this.#components.authority.read({ stale: true }).catch(() => undefined)
    if (view === undefined) return this.#named
    const parts = partsOf(view, this.#root.bytes)
    if (parts !== undefined) {
      this.#named = copiesCount(view, parts.patch.fileId) > 0 ? parts : undefined
    } else if (this.#named === undefined || contentOf(view, this.#root.bytes) !== undefined) {
      this.#named = undefined
      this.#isOrdinary = true
    }
    return this.#named
  }

  #closeParts(): void {
    for (const session of this.#ofParts.splice(0)) session.close()
  }

  async #openParts(parts: PatchedParts): Promise<Parts> {
    const { store, openPart } = this.#components
    if (this.#isClosed) throw new DpsError('CANCELLED', 'the fetch session is closed')
    const cid = cidOfBytes(parts.patch.fileId)
    const [base, patch] = [openPart(cidOfBytes(parts.base.fileId)), openPart(cid)]
    this.#ofParts.push(base, patch)
    const load = async (block: CID) =>
      (await getOrDamaged(store, digestOf(block))) ?? patch.fetch({ cid: block })
    return { base, patch, ...(await readPatch(cid, load)) }
  }
}
