/**
 * Splits one file into extents as its chunks arrive.
 *
 * A file that fits into one extent is stored as a single object. For a larger file, each full
 * extent is committed as a segment right away, so no node needs enough free space for the whole
 * file. At most one segment is committed in the background while the next one fills. Finally, an
 * index is written that contains the file's manifests and maps its byte ranges to segments. Until
 * the file itself is committed, the write transaction keeps its segments alive. Files that must be
 * whole on each holder (`WantedCopies.isWhole`) are never split.
 *
 * A file derived from existing files, such as an edited version or an upload in parts, shares their
 * segments, and only its new chunks are sent. This also works for data in cold storage, whose
 * chunks stay in the vault. A chunk that repeats within the file is sent only once.
 *
 * The number of segments per file is limited. Extents therefore grow as the file grows, and
 * segments of which the file uses very little are rewritten instead of shared once there are too
 * many.
 *
 * A source can move to cold storage and release its segments while the file is being written. The
 * transaction takes its own reference to such segments, and if it is too late for that, the file is
 * planned again.
 */

import type { CID } from 'multiformats/cid'
import { DpsError, SerialQueue, toDpsError } from '../base/index.js'
import {
  buildSegment,
  cidOf,
  cidOfBytes,
  type Digest,
  digestKey,
  digestOf,
  encodeSegmentMap,
  FileDifference,
  type LoadManifest,
  readSegmentIndex,
  SegmentRanges,
  type SegmentSource,
  STRIPED_CHUNKS_MAX,
  sha256,
} from '../content/index.js'
import type { ChunkSink } from '../ingest/index.js'
import {
  ADDED_SEGMENTS_MAX,
  coldVaultOf,
  contentOf,
  EXTENT_BYTES,
  firstStoredAs,
  isSameFile,
  isSegment,
  type NewSegment,
  SEGMENTS_MAX,
  type Segment,
  type SizedContent,
  segmentsOf,
  type View,
} from '../metadata/index.js'
import type { NewChunk } from '../store/index.js'
import { loadedRuns, type UnloadedBlock } from './blocks.js'
import type { WrittenFile } from './commits.js'
import type { ExtentCopies } from './copies.js'
import { type EndedExtent, type ExtentWriter, endedOf } from './extent-writer.js'
import { checkCopies, mayStayCold, type WantedCopies } from './wanted-copies.js'

/**
 * Number of extents after which a file's extent size doubles. This allows files of more than 80
 * TiB.
 */
const EXTENTS_PER_SIZE = 1024
/**
 * Maximum number of segments that a file shares with its sources. Above it, the file shares only
 * half this many, and the remaining chunks are rewritten.
 */
const SHARED_MAX = SEGMENTS_MAX - 1000
/**
 * A segment is tiny if a file uses fewer than this many of its bytes. Every in-place edit adds a
 * segment, so once a file has more than `TINY_MAX` tiny segments, the next edit rewrites their
 * chunks. Otherwise each commit would be slower than the last. Cold segments are not fetched for
 * this, because their file will follow them into the vault and then has no segments.
 */
const TINY_BYTES = EXTENT_BYTES / 32
const TINY_MAX = 16
/** Maximum number of attempts to plan a file while its sources keep moving to cold storage. */
const PLANS_MAX = 16

/** The services that a `FileWriter` needs from its write. */
export interface FileWriterComponents {
  wanted: WantedCopies
  /** Returns the size at which an extent is currently considered full. At most `EXTENT_BYTES`. */
  extentBytes(): number
  /**
   * Starts a new extent.
   * @param isFirst whether it is the file's first extent
   */
  beginExtent(isFirst: boolean): ExtentWriter
  /**
   * Starts a replicated extent with one of its copies on this node.
   * @param near nodes that already have most of the blocks
   */
  beginCopies(near: readonly string[]): ExtentCopies
  /** Stores a file that is in memory. See `Write.addBlocks`. */
  addBlocks(cid: CID, blocks: readonly NewChunk[]): Promise<WrittenFile>
  /** Adds segments to the write transaction, and resolves once the cluster has committed them. */
  addSegments(segments: readonly NewSegment[]): Promise<void>
  /**
   * Returns a function that loads blocks from the local disk, or else from the holders of `root`.
   */
  loader(root: CID): LoadManifest
  /**
   * Returns a view of the replicated state.
   * @param options.stale whether a stale read is acceptable
   * @default true
   */
  view(options?: { stale: boolean }): Promise<View>
  /**
   * Returns an object's online holders, and how many of them would have to fail to make it
   * unreadable.
   */
  online(view: View, fileId: Uint8Array): { holders: string[]; copies: number }
}

export interface SharingOptions {
  /**
   * Existing files in the cluster that contain some of this file's blocks. All other blocks must be
   * on the local disk or must have been added.
   */
  sources?: readonly CID[]
  /** Returns true for source segments that must not be shared. */
  without?(segment: SizedContent): boolean
}

/** A segment of a source file, which the new file may share. */
interface SharedSegment extends SizedContent {
  /**
   * The number of the segment's bytes that the source uses. `rangeBytes` is the total length of the
   * source's ranges that map to it.
   */
  usedBytes: number
  rangeBytes: number
  /** Whether the source is subject to a cold storage rule, and so may release this segment. */
  mayBeReleased?: boolean
}

interface Source extends SegmentSource<SharedSegment> {
  index?: Segment
  manifests?: ReadonlyMap<string, number>
}

/**
 * Receives and stores the blocks of one file. Create it with `Write.beginFile`, and call `finish`
 * or `complete` at the end.
 */
export class FileWriter implements ChunkSink {
  readonly #components: FileWriterComponents
  /** The extent that receives the next chunks. */
  #extent: ExtentWriter | undefined
  /** The full extents, each with a promise that resolves once its segment is committed. */
  readonly #sealed = new Map<ExtentWriter, Promise<SizedContent>>()
  /** The file id of each extent's segment, which is known before the segment is committed. */
  readonly #fileIds = new Map<ExtentWriter, Promise<Uint8Array>>()
  #sealing: Promise<unknown>[] = []
  /** Keeps overlapping calls of `add` in order while one of them waits for a commit. */
  readonly #distributing = new SerialQueue()
  /** Maps the digest key of each added chunk to the extent that contains it. */
  readonly #added = new Map<string, ExtentWriter>()
  readonly #manifests = new Map<string, Uint8Array>()
  #extentBytesMin = 0
  /** Keys of the shared segments to which the transaction holds a reference. */
  readonly #held = new Set<string>()
  /** Number of times that planning had to restart because a source changed. */
  #plans = 0
  #newBytes = 0

  constructor(components: FileWriterComponents) {
    this.#components = components
  }

  /**
   * Sends the file's next blocks, and resolves when the caller may reuse their buffers. Calls may
   * overlap.
   *
   * @throws the errors of `ExtentWriter`, including those caused by earlier blocks
   */
  async add(blocks: readonly NewChunk[]): Promise<void> {
    const adding: Promise<unknown>[] = []
    const distributed = this.#distributing.run(() => this.#distribute(blocks, adding))
    await distributed.catch(() => {})
    for (const result of await Promise.allSettled([...adding, distributed])) {
      if (result.status === 'rejected') throw result.reason
    }
  }

  /**
   * Passes blocks to their extents, and appends the pending writes to `adding`. An extent gets no
   * block before the last but one is committed. Otherwise later blocks could fill a small disk before
   * any segment is complete, and only committed segments can move to an overflow vault.
   */
  async #distribute(blocks: readonly NewChunk[], adding: Promise<unknown>[]): Promise<void> {
    let next: NewChunk[] = []
    let nextBytes = 0
    for (const block of blocks) {
      const key = digestKey(block.digest)
      if (block.kind === 'manifest') {
        this.#manifests.set(key, block.bytes)
        // This lets a small file be sent in a single message.
        if (this.#sealed.size === 0) next.push(block)
        continue
      }
      if (this.#added.has(key)) continue
      if (this.#isFull(next.length, nextBytes + block.bytes.length)) {
        adding.push(this.#current.add(next))
        // Their failures are reported once the wait has ended.
        for (const each of adding) each.catch(() => {})
        await this.#sealCurrent()
        next = []
        nextBytes = 0
      }
      this.#added.set(key, this.#current)
      next.push(block)
      nextBytes += block.bytes.length
    }
    if (next.length > 0) adding.push(this.#current.add(next))
  }

  /**
   * Finishes a file whose blocks have all been added. No other blocks may have been added.
   *
   * @throws the errors of {@link complete}
   */
  finish(cid: CID, sizeBytes: number): Promise<WrittenFile> {
    return this.#fitsOneExtent(sizeBytes) ? this.#alone(cid) : this.complete(cid, sizeBytes)
  }

  /**
   * Finishes the file. First sends any blocks that have not been added and cannot be shared with a
   * source file.
   *
   * @throws NOT_FOUND if a block is neither on this node nor in a source
   * @throws RESOURCE_EXHAUSTED if the file needs too many segments
   * @throws the errors of {@link add}
   */
  async complete(cid: CID, sizeBytes: number, options: SharingOptions = {}): Promise<WrittenFile> {
    const { wanted, loader, view: read } = this.#components
    const view = await read()
    const roots = options.sources ?? []
    /** The file whose holders are asked for blocks that are not in any source segment. */
    const home = wanted.isRewrite ? cid : (roots[0] ?? cid)
    const load = this.#manifestLoader(view, home)
    const sources = wanted.isWhole ? [] : await this.#sourcesOf(view, roots)
    const difference = await FileDifference.of(cid, load, sources)
    const isCold = ({ fileId }: SizedContent) => coldVaultOf(view, fileId) !== undefined
    const without = (segment: SizedContent) =>
      options.without?.(segment) === true ||
      (isCold(segment) &&
        (isSameFile(segment.fileId, cid.bytes) || !mayStayCold(view, segment.fileId, wanted)))
    const { isKept, used } = await keptAmong(difference, sources, { without, isCold })
    const content = wanted.isRewrite ? contentOf(view, cid.bytes) : undefined
    // An existing segment can't be split, even if new extents are currently smaller.
    this.#extentBytesMin = Math.max(
      content && isSegment(content) ? EXTENT_BYTES : 0,
      sizeBytes / (4 * EXTENTS_PER_SIZE),
    )

    const added = this.#added
    async function* missing(): AsyncGenerator<UnloadedBlock> {
      for await (const span of difference.spans(isKept)) {
        if (!('digest' in span) || added.has(digestKey(span.digest))) continue
        const root = span.from === undefined ? home : cidOfBytes(span.from.fileId)
        yield { ...span, kind: 'chunk', load: loader(root) }
      }
    }
    for await (const chunks of loadedRuns(missing())) await this.add(chunks)

    const ranges = new SegmentRanges<SharedSegment | ExtentWriter>()
    for await (const span of difference.spans(isKept)) {
      if ('segment' in span) ranges.push(span.segment, span.sizeBytes)
      else if ('digest' in span) ranges.push(added.get(digestKey(span.digest))!, span.sizeBytes)
      else {
        for (const each of ranges.slice(span.repeats, span.sizeBytes)) {
          ranges.push(each.segment, each.sizeBytes)
        }
      }
    }
    const shared = [...ranges.totals().keys()].filter((segment) => 'fileId' in segment)
    if (!(await this.#hold(shared, sources))) return this.complete(cid, sizeBytes, options)
    if (shared.length > 0 || !this.#fitsOneExtent(sizeBytes)) {
      return this.#segmented(cid, { view, difference, ranges, sources, load, used })
    }
    for (const { digest, offset } of await difference.manifests()) {
      const bytes = await load(cidOf('manifest', digest), { offset })
      await this.add([{ digest, kind: 'manifest', bytes }])
    }
    return this.#alone(cid)
  }

  /**
   * Makes the transaction hold a reference to the shared segments that their source might release.
   * A source releases its segments when it moves to cold storage as a whole, which is likely while
   * this file is waiting for free space.
   *
   * @returns false if some segments were already released. The sources then have different
   *   segments, or none
   * @throws UNAVAILABLE (CONTENT_GONE) if a source is gone too, or if the sources keep changing
   */
  async #hold(shared: readonly SharedSegment[], sources: readonly Source[]): Promise<boolean> {
    const { addSegments, view: read } = this.#components
    const loose = shared.filter(
      ({ fileId, mayBeReleased }) => mayBeReleased && !this.#held.has(digestKey(fileId)),
    )
    try {
      for (let at = 0; at < loose.length; at += ADDED_SEGMENTS_MAX) {
        const some = loose.slice(at, at + ADDED_SEGMENTS_MAX)
        await addSegments(
          some.map(({ fileId, sizeBytes }) => ({ fileId, sizeBytes, isIndex: false })),
        )
        for (const { fileId } of some) this.#held.add(digestKey(fileId))
      }
      return true
    } catch (error) {
      if (toDpsError(error).reason !== 'CONTENT_GONE' || ++this.#plans >= PLANS_MAX) throw error
      const view = await read({ stale: false })
      if (sources.some(({ cid }) => contentOf(view, cid.bytes) === undefined)) throw error
      return false
    }
  }

  get #current(): ExtentWriter {
    this.#extent ??= this.#components.beginExtent(this.#sealed.size === 0)
    return this.#extent
  }

  #isFull(moreChunks: number, moreBytes: number): boolean {
    if (this.#components.wanted.isWhole) return false
    const { chunks, sizeBytes } = this.#current
    const doublings = Math.floor(this.#sealed.size / EXTENTS_PER_SIZE)
    const bytesMax = Math.max(this.#extentBytesMin, this.#components.extentBytes() * 2 ** doublings)
    // Reserve one slot for the extra chunk that a segment may need in addition to the file's own.
    return sizeBytes + moreBytes > bytesMax || chunks.length + moreChunks >= STRIPED_CHUNKS_MAX - 1
  }

  #fitsOneExtent(sizeBytes: number): boolean {
    return this.#components.wanted.isWhole || (this.#sealed.size === 0 && sizeBytes <= EXTENT_BYTES)
  }

  async #alone(cid: CID): Promise<WrittenFile> {
    const extent = this.#current
    const blocks = extent.takeBuffered()
    if (blocks !== undefined) return this.#components.addBlocks(cid, blocks)
    await extent.flush()
    // Without a local copy, only the cluster can tell that the bytes are not new.
    const isKnown = !extent.isOwn && contentOf(await this.#components.view(), cid.bytes)
    const newBytes = isKnown ? 0 : extent.newBytes
    return { cid, newBytes, end: () => extent.end([cid]) }
  }

  /**
   * Starts committing the current extent in the background. Resolves once the previous extent is
   * committed.
   */
  async #sealCurrent(): Promise<void> {
    const extent = this.#current
    this.#extent = undefined
    const sealing = this.#seal(extent).then(async (segment) => {
      await this.#components.addSegments([segment])
      return { fileId: segment.fileId, sizeBytes: segment.sizeBytes }
    })
    sealing.catch(() => {})
    this.#sealed.set(extent, sealing)
    const before = this.#sealing
    this.#sealing = [sealing]
    await Promise.all(before)
  }

  async #seal(extent: ExtentWriter): Promise<NewSegment> {
    const building = buildSegment([...extent.chunks])
    const fileId = building.then(({ cid }) => cid.bytes)
    fileId.catch(() => {})
    this.#fileIds.set(extent, fileId)
    const { cid, sizeBytes, blocks } = await building
    await extent.addLastOfSegment(blocks)
    const written = this.#checked(await extent.end([cid]))
    const isNew = contentOf(await this.#components.view(), cid.bytes) === undefined
    if (isNew) this.#newBytes += extent.newBytes
    return { fileId: cid.bytes, sizeBytes, isIndex: false, written }
  }

  #checked({ written, copies, problem }: EndedExtent): EndedExtent['written'] {
    checkCopies(copies, this.#components.wanted, problem)
    return written
  }

  /** Finishes a segmented file by committing its last extent and its index in one command. */
  async #segmented(cid: CID, plan: Plan): Promise<WrittenFile> {
    const { wanted, online, addSegments } = this.#components
    const totals = plan.ranges.totals()
    const last = this.#extent !== undefined && totals.has(this.#extent) ? this.#extent : undefined
    const sealing = last && this.#seal(last)
    sealing?.catch(() => {})
    const usedBytes: number[] = []
    const shared: SizedContent[] = []
    for (const [segment, rangeBytes] of totals) {
      if ('fileId' in segment) {
        if (coldVaultOf(plan.view, segment.fileId) === undefined)
          checkCopies(online(plan.view, segment.fileId).copies, wanted)
        shared.push(segment)
      }
      usedBytes.push(
        'fileId' in segment ? plan.used(segment) : Math.min(segment.sizeBytes, rangeBytes),
      )
    }
    const [index, lastSegment] = await Promise.all([
      this.#writeIndex(plan, usedBytes, shared),
      sealing,
    ])
    await addSegments(lastSegment === undefined ? [index] : [lastSegment, index])
    const segments: Segment[] = [
      { fileId: index.fileId, sizeBytes: index.sizeBytes, usedPercent: 100 },
    ]
    for (const [at, each] of [...totals.keys()].entries()) {
      const isShared = 'fileId' in each
      const { fileId, sizeBytes } = isShared ? each : await (this.#sealed.get(each) ?? lastSegment!)
      const usedPercent = Math.min(100, Math.floor((100 * usedBytes[at]!) / each.sizeBytes))
      segments.push({ fileId, sizeBytes, usedPercent })
    }
    if (segments.length > SEGMENTS_MAX) {
      throw new DpsError('RESOURCE_EXHAUSTED', `a file can have at most ${SEGMENTS_MAX} segments`)
    }
    // The copies of each new segment were already checked when it was finished.
    const ended = { written: { segments }, isOwn: false, copies: wanted.copiesMin, problem: '' }
    return { cid, newBytes: this.#newBytes, end: async () => ended }
  }

  /**
   * Builds and stores the file's index segment, which contains the segment map and the manifests.
   * @param shared the shared segments. A manifest that is the root of one of them is already stored
   *   there, and is left out
   */
  async #writeIndex(
    { view, difference, ranges: named, sources, load }: Plan,
    usedBytes: readonly number[],
    shared: readonly SizedContent[],
  ): Promise<NewSegment> {
    const { beginCopies, online } = this.#components
    const numbers = new Map([...named.totals().keys()].map((segment, at) => [segment, at + 1]))
    const ranges = new SegmentRanges<number>()
    for (const { segment, sizeBytes } of named.slice())
      ranges.push(numbers.get(segment)!, sizeBytes)
    const fileIds = [...numbers.keys()].map((each) =>
      'fileId' in each ? each.fileId : this.#fileIds.get(each)!,
    )
    const map = encodeSegmentMap({ ranges, usedBytes }, await Promise.all(fileIds))
    const roots = new Set(shared.map(({ fileId }) => digestKey(digestOf(cidOfBytes(fileId)))))
    const [{ index: before, manifests: sizes } = {}] = sources
    const listed: UnloadedBlock[] = []
    const isHeld = (digest: Digest) => roots.has(digestKey(digest))
    for (const { digest, offset } of await difference.manifests(isHeld)) {
      const manifest = () => load(cidOf('manifest', digest), { offset })
      const sizeBytes = sizes?.get(digestKey(digest)) ?? (await manifest()).length
      listed.push({ digest, kind: 'chunk', sizeBytes, load: manifest })
    }
    const first: NewChunk = { digest: sha256(map), kind: 'chunk', bytes: map }
    const { cid, sizeBytes, blocks } = await buildSegment([
      { digest: first.digest, sizeBytes: map.length },
      ...listed,
    ])
    // The holders of the previous index already have most of the manifests.
    const copies = beginCopies(before === undefined ? [] : online(view, before.fileId).holders)
    await Promise.all([copies.add([first, ...blocks]), copies.addUnloaded(listed)])
    const written = this.#checked(endedOf(copies, { holders: await copies.end([cid]) }))
    return { fileId: cid.bytes, sizeBytes, isIndex: true, written }
  }

  /** Returns a manifest loader that caches, so that each manifest is loaded only once. */
  #manifestLoader(view: View, root: CID): LoadManifest {
    const { loader } = this.#components
    return async (cid, where) => {
      const key = digestKey(digestOf(cid))
      const isContent = contentOf(view, cid.bytes) !== undefined
      const bytes = this.#manifests.get(key) ?? (await loader(isContent ? cid : root)(cid, where))
      this.#manifests.set(key, bytes)
      return bytes
    }
  }

  async #sourcesOf(view: View, roots: readonly CID[]): Promise<Source[]> {
    const { loader } = this.#components
    const sources: Source[] = []
    for (const cid of roots) {
      const content = contentOf(view, cid.bytes)
      if (content === undefined || content.sizeBytes === 0) continue
      const load = this.#manifestLoader(view, cid)
      const ranges = new SegmentRanges<SharedSegment>()
      const [index, ...segments] = segmentsOf(view, cid.bytes) ?? []
      if (index === undefined) {
        const { sizeBytes } = content
        const whole = { fileId: cid.bytes, sizeBytes, usedBytes: sizeBytes, rangeBytes: sizeBytes }
        ranges.push(whole, sizeBytes)
        sources.push({ cid, load, ranges })
        continue
      }
      const root = cidOfBytes(index.fileId)
      const map = await readSegmentIndex(root, loader(root)).catch((error) => {
        if (isSameFile(firstStoredAs(view, cid.bytes), index.fileId)) throw error
      })
      // The source has moved to cold storage as a whole, or was rewritten.
      if (map === undefined) {
        sources.push(...(await this.#sourcesOf(view, [cid])))
        continue
      }
      const totals = map.ranges.totals()
      const mayBeReleased = content.usedAtMs !== undefined
      const shared = segments.map(({ fileId, sizeBytes }, at) => {
        const [usedBytes, rangeBytes] = [map.usedBytes[at]!, totals.get(at + 1)!]
        return { fileId, sizeBytes, usedBytes, rangeBytes, mayBeReleased }
      })
      for (const each of map.ranges.slice()) ranges.push(shared[each.segment - 1]!, each.sizeBytes)
      sources.push({ cid, load, ranges, index, manifests: map.manifests })
    }
    return sources
  }
}

interface Plan {
  view: View
  difference: FileDifference<SharedSegment>
  ranges: SegmentRanges<SharedSegment | ExtentWriter>
  sources: readonly Source[]
  load: LoadManifest
  used(segment: SharedSegment): number
}

/**
 * Decides which source segments the new file shares. The returned `used` estimates how many bytes
 * of a segment the file needs.
 */
async function keptAmong(
  difference: FileDifference<SharedSegment>,
  sources: readonly Source[],
  { without, isCold }: Record<'without' | 'isCold', (segment: SizedContent) => boolean>,
): Promise<Pick<Plan, 'used'> & { isKept(segment: SharedSegment): boolean }> {
  const totals = new Map<SharedSegment, number>()
  for await (const span of sources.length === 0 ? [] : difference.spans()) {
    // A chunk that is overwritten with another chunk's bytes is no longer needed, even though the
    // ranges remain.
    if (!('segment' in span) || span.isExtra) continue
    totals.set(span.segment, (totals.get(span.segment) ?? 0) + span.sizeBytes)
  }
  const used = (segment: SharedSegment) =>
    Math.floor(segment.usedBytes * Math.min(1, (totals.get(segment) ?? 0) / segment.rangeBytes))
  const leastUsed = [...totals.keys()].sort((a, b) => used(a) - used(b))
  // A large number of small sources indicates upload parts, not in-place edits.
  const isTiny = (segment: SharedSegment) => used(segment) < TINY_BYTES && !isCold(segment)
  const tiny = sources.length <= 2 ? leastUsed.filter(isTiny) : []
  const dropped = new Set(
    leastUsed.length > SHARED_MAX
      ? leastUsed.slice(0, -SHARED_MAX / 2)
      : tiny.slice(0, tiny.length > TINY_MAX ? 2 * TINY_MAX : 0),
  )
  return { used, isKept: (segment) => !dropped.has(segment) && !without(segment) }
}
