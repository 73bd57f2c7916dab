/**
 * A fetch session that knows where the cluster stores a file's blocks. It requests each block from
 * the holders of the right segment, and reconstructs missing chunks of erasure-coded extents.
 * Requests for any other content are passed on to the underlying session.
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
  memberTitles,
  type StateReader,
  segmentsOf,
  type View,
} from '../metadata/index.js'
import { type RequestIds, requestIdsOf } from '../observability/index.js'
import { getIfIntact } from './fetch-run.js'
import type { BlockRef, ContentSession, FilesNetwork } from './network.js'
import type { OpenExtent, OpenExtents } from './open-extents.js'
import { SlicedExtent, type SlicedExtentComponents, sharedChunks } from './sliced-extent.js'

/**
 * Maximum number of idle erasure-coded extents to keep open. Each one holds its chunk list in
 * memory.
 */
const OPEN_MAX = 4

export interface ExtentSessionComponents extends SlicedExtentComponents {
  network: SlicedExtentComponents['network'] & Pick<FilesNetwork, 'whyUnreadable'>
  metadata: StateReader
  /** The cache of open extents, which all sessions share. */
  openExtents: Pick<OpenExtents, 'open'>
  isConnected(peerId: string): boolean
}

/** A unit of storage that contains blocks of the file: one of its segments, or the file itself. */
interface Stored {
  fileId: FileId
  /**
   * The last known extent record. It is kept if the file is removed, so that a reader can finish.
   */
  extent?: ExtentRecord | undefined
}

interface Layout {
  /**
   * The file's segments, starting with its index, or just the file itself if it is not segmented.
   */
  stored: Stored[]
  /** The index of each item in `stored`, keyed by the digest of its root. */
  roots: Map<string, number>
  index?: Promise<SegmentIndex> | undefined
}

/**
 * Wraps a session so that it can also read segmented and erasure-coded files. `fetch` then also
 * throws DATA_LOSS if too few shards are reachable.
 */
export class ExtentSession implements ContentSession {
  readonly #components: ExtentSessionComponents
  readonly #root: CID
  readonly #session: ContentSession
  #layout: Layout | undefined
  /** Index, in `Layout.stored`, of the segment that contained the previously fetched block. */
  #last = 0
  /** The open extents, keyed by their first slice, in least recently used order. */
  readonly #open = new Map<string, OpenExtent & { users: number }>()
  readonly #recent = sharedChunks()
  readonly #closing = new AbortController()

  constructor(components: ExtentSessionComponents, root: CID, session: ContentSession) {
    this.#components = components
    this.#root = root
    this.#session = session
  }

  /**
   * Fetches a block of the file, reconstructing it from erasure-coded slices if necessary.
   *
   * @throws DATA_LOSS if the file is in the cluster but the block can't be found or reconstructed
   */
  async fetch(
    ref: BlockRef,
    into?: Uint8Array,
    options: AbortOptions & RequestIds = {},
  ): Promise<Uint8Array> {
    try {
      return await this.#fetch(ref, into, options)
    } catch (cause) {
      if (toDpsError(cause).code !== 'NOT_FOUND') throw cause
      // A client must not conclude that a file on the drive doesn't exist just because its data is
      // missing.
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
    // The replica may be briefly unavailable.
    const view = await this.#components.metadata.read({ stale: true }).catch(() => undefined)
    const layout = this.#layoutIn(view)
    if (layout === undefined) return this.#session.fetch(ref, into, options)
    const { stored } = layout
    const expected = await this.#expected(layout, ref, view, options)
    const first = expected === undefined ? undefined : stored[expected]
    if (first !== undefined && extentOfStored(first, view)?.coding === undefined) {
      return this.#session.fetch(this.#atHolders(ref, first), into, options)
    }
    // The offset may be wrong if the reader has modified the file, in which case the block may be
    // in any segment.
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

  /**
   * Returns the id of the segment that should contain a block, or undefined if that is unknown. For
   * a file that is not segmented, returns the file's own id.
   */
  async segmentWith(
    ref: BlockRef,
    options: AbortOptions & RequestIds,
  ): Promise<FileId | undefined> {
    const view = await this.#components.metadata.read({ stale: true })
    const layout = this.#layoutIn(view)
    const at = layout && (await this.#expected(layout, ref, view, options))
    return at === undefined ? undefined : layout!.stored[at]?.fileId
  }

  /** Returns the peers of the underlying session. */
  peers(): string[] {
    return this.#session.peers()
  }

  /** Closes the underlying session and all open extents. Calling it again has no effect. */
  close(): void {
    if (this.#closing.signal.aborted) return
    this.#closing.abort(new DpsError('CANCELLED', 'the fetch session is closed'))
    this.#session.close()
    for (const extent of this.#open.values()) extent.close()
  }

  /**
   * Returns the file's current layout, which can change while the file is open because the file may
   * be rewritten.
   */
  #layoutIn(view: View | undefined): Layout | undefined {
    const root = this.#root.bytes
    if (view === undefined || contentOf(view, root) === undefined) return this.#layout
    // Slices are read like ordinary files.
    if (isSlice(view, root)) return undefined
    // Compare only the index, because this runs for every block.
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

  /**
   * Returns the index, in `layout.stored`, of the segment that should contain the block, or
   * undefined if that is unknown.
   */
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
    // After a rebuild, the history may list segments that no node holds, even though the blocks
    // exist.
    const hasNoHolder =
      view && contentOf(view, index.fileId) && copiesCount(view, index.fileId) === 0
    if (hasNoHolder) return undefined
    const load = async (block: CID) =>
      (await getIfIntact(this.#components.store, digestOf(block))) ??
      this.#session.fetch(this.#atHolders({ cid: block }, index))
    layout.index ??= readSegmentIndex(cidOfBytes(index.fileId), load).catch((error) => {
      // Let the next fetch retry.
      layout.index = undefined
      throw error
    })
    const { manifests, ranges } = await raceSignal(layout.index, signal)
    if (manifests.has(key)) return 0
    return offset === undefined ? undefined : ranges.at(offset)
  }

  /**
   * Adds a segment's connected holders to a block reference. This isn't needed for an unsegmented
   * file, whose holders are already the underlying session's providers.
   */
  #atHolders(ref: BlockRef, { fileId, extent }: Stored): BlockRef {
    if (ref.holders !== undefined || isSameFile(fileId, this.#root.bytes)) return ref
    const having = extent?.holders.filter((each) => hasBytes(each, fileId)) ?? []
    const holders = having.map(({ peerId }) => peerId).filter(this.#components.isConnected)
    return { ...ref, holders }
  }

  /**
   * Reads a block from an erasure-coded extent. Returns `absent` if the extent doesn't contain the
   * block, or `unreadable` if the extent can't be opened.
   *
   * @throws DATA_LOSS if too few chunks of the block's stripe remain
   */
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
      // Close an extent that couldn't be opened, so that the next fetch retries it.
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

  /**
   * Creates the error for an unreadable file, listing any offline nodes that could make it readable
   * again. It doesn't include a path, because the data may also belong to another user.
   */
  async #lost(
    extents: readonly ExtentRecord[],
    view: View | undefined,
    cause?: unknown,
  ): Promise<DpsError> {
    const { network, store } = this.#components
    const why = await network.whyUnreadable?.(this.#root)
    // The holders are no longer members, or have lost their slices.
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
        away.add(peerId)
      }
    }
    const what = "the file can't be read: too many nodes that store parts of it are offline"
    const names = memberTitles(view ?? [], [...away], { hidesPaths: true })
    const detail = cause === undefined ? '' : ` (${toDpsError(cause).message})`
    return new DpsError('DATA_LOSS', `${what}: ${names.join(', ')}${detail}`, {
      cause,
      hint: 'start or reconnect one of them; see: dps-node cluster status',
    })
  }
}

function extentOfStored(stored: Stored, view: View | undefined): ExtentRecord | undefined {
  stored.extent = (view && extentWith(view, stored.fileId)) ?? stored.extent
  return stored.extent
}
