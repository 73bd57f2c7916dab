/**
 * A session that knows where the cluster keeps the blocks of a file. It asks the holders of the right segment, and
 * calculates the lost chunks of erasure coded extents. Any other content is passed on to the ordinary session.
 */

import type { CID } from 'multiformats/cid'
import { type AbortOptions, DpsError, raceSignal, toDpsError } from '../base/index.js'
import {
  cidOfBytes,
  digestKey,
  digestOf,
  readSegmentIndex,
  type SegmentIndex,
} from '../content/index.js'
import {
  contentOf,
  copiesCount,
  type ExtentCoding,
  type ExtentRecord,
  extentWith,
  type FileId,
  firstStoredAs,
  hasBytes,
  isSameFile,
  isSlice,
  readNode,
  type StateReader,
  segmentsOf,
  type View,
} from '../metadata/index.js'
import { type RequestIds, requestIdsOf } from '../observability/index.js'
import { getIfIntact } from './fetch-run.js'
import type { BlockRef, ContentSession, FilesNetwork } from './network.js'
import type { OpenExtent, OpenExtents } from './open-extents.js'
import { SlicedExtent, type SlicedExtentComponents, sharedChunks } from './sliced-extent.js'

/** Erasure coded extents that stay open when nothing reads them. Each one has the list of its chunks in memory. */
const OPEN_MAX = 4

export interface ExtentSessionComponents extends SlicedExtentComponents {
  network: SlicedExtentComponents['network'] & Pick<FilesNetwork, 'whyUnreadable'>
  metadata: StateReader
  /** Shared by all sessions. */
  openExtents: Pick<OpenExtents, 'open'>
  isConnected(peerId: string): boolean
}

/** A content that has blocks of the file: one of its segments, or the file itself. */
interface Stored {
  fileId: FileId
  /** As it was last seen. It stays if the file is removed, so that a reader can finish. */
  extent?: ExtentRecord | undefined
}

interface Layout {
  /** For a segmented file, the first one is its index. */
  stored: Stored[]
  /** The position of each one, by the key of its root's digest. */
  roots: Map<string, number>
  index?: Promise<SegmentIndex> | undefined
}

/**
 * Wraps a session, so that it can also read segmented and erasure coded files. `fetch` then also throws DATA_LOSS if
 * too few shards can be reached.
 */
export class ExtentSession implements ContentSession {
  readonly #components: ExtentSessionComponents
  readonly #root: CID
  readonly #session: ContentSession
  #layout: Layout | undefined
  /** The position of the segment that had the last block. */
  #last = 0
  /** By the first slice. The least recently used one is first. */
  readonly #open = new Map<string, OpenExtent & { users: number }>()
  readonly #recent = sharedChunks()
  readonly #closing = new AbortController()

  constructor(components: ExtentSessionComponents, root: CID, session: ContentSession) {
    this.#components = components
    this.#root = root
    this.#session = session
  }

  async fetch(
    ref: BlockRef,
    into?: Uint8Array,
    options: AbortOptions & RequestIds = {},
  ): Promise<Uint8Array> {
    try {
      return await this.#fetch(ref, into, options)
    } catch (cause) {
      if (toDpsError(cause).code !== 'NOT_FOUND') throw cause
      // A client must not conclude that a file of the drive doesn't exist, only because its data is missing.
      const view = await this.#components.metadata.read({ stale: true }).catch(() => undefined)
      if (view === undefined || contentOf(view, this.#root.bytes) === undefined) throw cause
      const what = `the data of this file is corrupt or missing: ${toDpsError(cause).message}`
      throw new DpsError('DATA_LOSS', what, {
        cause,
        hint: 'list the lost files: dps-node repair ls',
      })
    }
  }

  async #fetch(
    ref: BlockRef,
    into: Uint8Array | undefined,
    options: AbortOptions & RequestIds,
  ): Promise<Uint8Array> {
    // The replica may be unavailable for a moment.
    const view = await this.#components.metadata.read({ stale: true }).catch(() => undefined)
    const layout = this.#layoutIn(view)
    if (layout === undefined) return this.#session.fetch(ref, into, options)
    const { stored } = layout
    const expected = await this.#expected(layout, ref, view, options)
    const first = expected === undefined ? undefined : stored[expected]
    if (first !== undefined && extentOfStored(first, view)?.coding === undefined) {
      return this.#session.fetch(this.#atHolders(ref, first), into, options)
    }
    // An offset may be wrong if the reader has changed the file. Then the block may be in any segment.
    const unreadable: ExtentRecord[] = []
    const start = expected ?? this.#last
    for (let tried = 0; tried < stored.length; tried++) {
      const at = (start + tried) % stored.length
      const extent = extentOfStored(stored[at]!, view)
      if (extent?.coding === undefined) continue
      const found = await this.#fromSlices(extent, ref, into, options).catch(async (error) => {
        if (toDpsError(error).code !== 'DATA_LOSS') throw error
        throw await this.#lost([extent], view, error)
      })
      if (found === 'unreadable') unreadable.push(extent)
      if (found === 'unreadable' && at === expected) break
      if (typeof found === 'string') continue
      this.#last = at
      return found
    }
    if (unreadable.length > 0) throw await this.#lost(unreadable, view)
    return this.#session.fetch(ref, into, options)
  }

  async segmentWith(
    ref: BlockRef,
    options: AbortOptions & RequestIds,
  ): Promise<FileId | undefined> {
    const view = await this.#components.metadata.read({ stale: true })
    const layout = this.#layoutIn(view)
    const at = layout && (await this.#expected(layout, ref, view, options))
    return at === undefined ? undefined : layout!.stored[at]?.fileId
  }

  peers(): string[] {
    return this.#session.peers()
  }

  close(): void {
    if (this.#closing.signal.aborted) return
    this.#closing.abort(new DpsError('CANCELLED', 'the fetch session is closed'))
    this.#session.close()
    for (const extent of this.#open.values()) extent.close()
  }

  /** The layout can change while the file is open, because the file may be rewritten. */
  #layoutIn(view: View | undefined): Layout | undefined {
    const root = this.#root.bytes
    if (view === undefined || contentOf(view, root) === undefined) return this.#layout
    // Slices are read like ordinary files.
    if (isSlice(view, root)) return undefined
    // Only the index is compared, because this runs for each block.
    const known = this.#layout?.stored[0]?.fileId
    if (known === undefined || !isSameFile(known, firstStoredAs(view, root))) {
      const segments = segmentsOf(view, root) ?? [{ fileId: root }]
      const keys = segments.map(({ fileId }) => digestKey(digestOf(cidOfBytes(fileId))))
      this.#layout = {
        stored: segments.map(({ fileId }) => ({ fileId, extent: extentWith(view, fileId) })),
        roots: new Map(keys.map((key, at) => [key, at])),
      }
    }
    return this.#layout
  }

  /** The position of the content that should have the block. Undefined if that is not known. */
  async #expected(
    layout: Layout,
    { cid, offset }: BlockRef,
    view: View | undefined,
    { signal }: AbortOptions,
  ): Promise<number | undefined> {
    const [index, ...others] = layout.stored.slice(0, 2) as [Stored, Stored?]
    if (others.length === 0 || cid.equals(this.#root)) return 0
    const key = digestKey(digestOf(cid))
    if (layout.roots.has(key)) return layout.roots.get(key)
    // After a rebuild, the history may name segments that no node has, although the blocks are there.
    const hasNoHolder =
      view && contentOf(view, index.fileId) && copiesCount(view, index.fileId) === 0
    if (hasNoHolder) return undefined
    const load = async (block: CID) =>
      (await getIfIntact(this.#components.store, digestOf(block))) ??
      this.#session.fetch(this.#atHolders({ cid: block }, index))
    layout.index ??= readSegmentIndex(cidOfBytes(index.fileId), load).catch((error) => {
      // The next fetch tries again.
      layout.index = undefined
      throw error
    })
    const { manifests, ranges } = await raceSignal(layout.index, signal)
    if (manifests.has(key)) return 0
    return offset === undefined ? undefined : ranges.at(offset)
  }

  /** The holders of a file in one extent are the providers of the ordinary session anyway. */
  #atHolders(ref: BlockRef, { fileId, extent }: Stored): BlockRef {
    if (ref.holders !== undefined || isSameFile(fileId, this.#root.bytes)) return ref
    const having = extent?.holders.filter((each) => hasBytes(each, fileId)) ?? []
    const holders = having.map(({ peerId }) => peerId).filter(this.#components.isConnected)
    return { ...ref, holders }
  }

  /** @throws DATA_LOSS if too few chunks of the block's stripe are left */
  async #fromSlices(
    { coding, contents }: ExtentRecord,
    { cid }: BlockRef,
    into: Uint8Array | undefined,
    options: AbortOptions & RequestIds,
  ): Promise<Uint8Array | 'absent' | 'unreadable'> {
    const key = Buffer.from(coding!.slices[0]!).toString('latin1')
    const open = this.#open.get(key) ?? {
      ...this.#openExtent(coding!, contents > 1, requestIdsOf(options)),
      users: 0,
    }
    this.#open.delete(key)
    this.#open.set(key, open)
    open.users++
    let extent: SlicedExtent | undefined
    try {
      extent = await raceSignal(open.opened, options.signal)
      if (extent === undefined) return 'unreadable'
      const digest = digestOf(cid)
      if (!extent.has(digest)) return 'absent'
      return await (into ? extent.read(digest, into, options) : extent.get(digest, options))
    } finally {
      open.users--
      // An extent that couldn't be opened is tried again by the next fetch.
      this.#closeUnused(extent === undefined ? key : undefined)
    }
  }

  #closeUnused(failed: string | undefined): void {
    if (this.#closing.signal.aborted) return
    for (const [key, open] of this.#open) {
      if (open.users > 0 || (key !== failed && this.#open.size <= OPEN_MAX)) continue
      this.#open.delete(key)
      open.close()
    }
  }

  #openExtent(coding: ExtentCoding, hasOtherFiles: boolean, ids: RequestIds): OpenExtent {
    const { signal } = this.#closing
    signal.throwIfAborted()
    if (hasOtherFiles) return this.#components.openExtents.open(coding, ids)
    const opened = SlicedExtent.open(this.#components, coding, this.#recent, { ...ids, signal })
    const close = () => void opened.then((extent) => extent?.close()).catch(() => {})
    return { opened, close }
  }

  /** Names the nodes whose return would help, if there are any. Names no path: the bytes may be somebody else's, too. */
  async #lost(
    extents: readonly ExtentRecord[],
    view: View | undefined,
    cause?: unknown,
  ): Promise<DpsError> {
    const { network, store } = this.#components
    const why = await network.whyUnreadable?.(this.#root)
    // Its holders are no members any more, or have lost their slices.
    if (why?.away.length === 0) {
      const { code, message, hint } = why.error
      return new DpsError(code, message, { cause, hint })
    }
    const away = new Set<string>()
    for (const { coding, holders } of extents) {
      const cids = coding!.slices.map((fileId) => cidOfBytes(fileId))
      const members = await network.membersWith(cids)
      const here = await store.has(cids.map(digestOf))
      for (const { slice = 0, peerId } of holders) {
        if (here[slice] || members[slice]!.length > 0) continue
        away.add((view && readNode(view, peerId)?.name) || peerId)
      }
    }
    const what = "the file can't be read: too many nodes that have parts of it are away"
    const detail = cause === undefined ? '' : ` (${toDpsError(cause).message})`
    return new DpsError('DATA_LOSS', `${what}: ${[...away].join(', ')}${detail}`, {
      cause,
      hint: 'start one of these nodes; see: dps-node cluster status',
    })
  }
}

function extentOfStored(stored: Stored, view: View | undefined): ExtentRecord | undefined {
  stored.extent = (view && extentWith(view, stored.fileId)) ?? stored.extent
  return stored.extent
}
