/**
 * Divides one file into extents while its chunks arrive.
 *
 * A file that fits into one extent is kept as it is. Otherwise each full extent becomes a segment at once, so no node
 * needs room for the whole file. A file that is made of others shares their segments, and only its new chunks are sent.
 * It also shares cold contents, whose chunks stay in their vault.
 */

import type { CID } from 'multiformats/cid'
import { DpsError, toDpsError } from '../base/index.js'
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

/** After this many extents of a file, the next ones are twice as large. So a file can have over 80 TiB. */
const EXTENTS_PER_SIZE = 1024
/** If a file could share more segments, it shares only half as many, and the other chunks are written anew. */
const SHARED_MAX = SEGMENTS_MAX - 1000
/**
 * Each change in place adds a segment. When a file needs less than `TINY_BYTES` of more than `TINY_MAX` segments, the
 * next change takes their chunks along. Otherwise each commit would take longer than the one before. Cold ones are not
 * fetched for that: their file follows them into the vault, and then has no segments.
 */
const TINY_BYTES = EXTENT_BYTES / 32
const TINY_MAX = 16
/** A file is planned at most so often, while its sources become cold. */
const PLANS_MAX = 16

/** What a file needs of its write. */
export interface FileWriterComponents {
  wanted: WantedCopies
  /** The size at which an extent is full now. At most `EXTENT_BYTES`. */
  extentBytes(): number
  /** @param isFirst whether it is the first extent of its file */
  beginExtent(isFirst: boolean): ExtentWriter
  /** Begins whole copies, one of them on this node. @param near nodes that have most of the blocks */
  beginCopies(near: readonly string[]): ExtentCopies
  /** Resolves when the cluster keeps them. */
  addSegments(segments: readonly NewSegment[]): Promise<void>
  /** Loads from this disk, or from the holders of this content. */
  loader(root: CID): LoadManifest
  /** @param options.stale @default true */
  view(options?: { stale: boolean }): Promise<View>
  /** The nodes that are online and have a content, and how many of them must fail before it can't be read. */
  online(view: View, fileId: Uint8Array): { holders: string[]; copies: number }
}

export interface SharingOptions {
  /** Contents of the cluster that have blocks of the file. All other blocks must be on this disk, or were added. */
  sources?: readonly CID[]
  /** Chooses segments of the sources that are not shared. */
  without?(segment: SizedContent): boolean
}

/** A segment of a source. */
interface SharedSegment extends SizedContent {
  /** How much the source needs of it, and the sum of its ranges there. */
  usedBytes: number
  rangeBytes: number
  /** Whether the source has a cold rule, and so may stop keeping it. */
  mayBeReleased?: boolean
}

interface Source extends SegmentSource<SharedSegment> {
  index?: Segment
  manifests?: ReadonlyMap<string, number>
}

/** Receives the blocks of one file. `Write.beginFile` creates it. End it with `finish` or `complete`. */
export class FileWriter implements ChunkSink {
  readonly #components: FileWriterComponents
  /** The extent that gets the next chunks. */
  #extent: ExtentWriter | undefined
  /** The full extents. Each promise resolves when the cluster keeps the segment. */
  readonly #sealed = new Map<ExtentWriter, Promise<SizedContent>>()
  /** The file_id of each extent's segment. It is known before the cluster keeps the segment. */
  readonly #fileIds = new Map<ExtentWriter, Promise<Uint8Array>>()
  #sealing: Promise<unknown>[] = []
  /** The extent of each chunk that was added, by the key of its digest. */
  readonly #added = new Map<string, ExtentWriter>()
  readonly #manifests = new Map<string, Uint8Array>()
  #extentBytesMin = 0
  /** The shared segments that the transaction keeps, by the keys of their ids. */
  readonly #held = new Set<string>()
  /** How often a source has changed while the file was planned. */
  #plans = 0
  #newBytes = 0

  constructor(components: FileWriterComponents) {
    this.#components = components
  }

  /**
   * Sends the next blocks. Resolves when the caller may reuse the bytes. Calls may overlap.
   *
   * @throws the errors of `ExtentWriter`, also those of earlier blocks
   */
  async add(blocks: readonly NewChunk[]): Promise<void> {
    const adding: Promise<unknown>[] = []
    let next: NewChunk[] = []
    let nextBytes = 0
    for (const block of blocks) {
      const key = digestKey(block.digest)
      if (block.kind === 'manifest') {
        this.#manifests.set(key, block.bytes)
        // So a small file takes one message.
        if (this.#sealed.size === 0) next.push(block)
        continue
      }
      if (this.#added.has(key)) continue
      if (this.#isFull(next.length, nextBytes + block.bytes.length)) {
        adding.push(this.#current.add(next), this.#sealCurrent())
        next = []
        nextBytes = 0
      }
      this.#added.set(key, this.#current)
      next.push(block)
      nextBytes += block.bytes.length
    }
    if (next.length > 0) adding.push(this.#current.add(next))
    for (const result of await Promise.allSettled(adding)) {
      if (result.status === 'rejected') throw result.reason
    }
  }

  /** Ends the file. Call it when all of its blocks were added, and no others. @throws like {@link complete} */
  finish(cid: CID, sizeBytes: number): Promise<WrittenFile> {
    return this.#fitsOneExtent(sizeBytes) ? this.#alone(cid) : this.complete(cid, sizeBytes)
  }

  /**
   * Ends the file. Sends the blocks that were not added and that no source has.
   *
   * @throws NOT_FOUND if a block is neither here nor in a source; RESOURCE_EXHAUSTED if the file needs too many
   * segments; the errors of {@link add}
   */
  async complete(cid: CID, sizeBytes: number, options: SharingOptions = {}): Promise<WrittenFile> {
    const { wanted, loader, view: read } = this.#components
    const view = await read()
    const roots = options.sources ?? []
    /** Its holders are asked for the blocks that are in no segment of a source. */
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
    // A segment can't be divided, although new extents may be smaller now.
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
   * A source that becomes cold as a whole releases its segments. That is likely while this file waits for room, so the
   * transaction keeps those that the file shares.
   *
   * @returns false if it is too late for some. The sources then have other segments, or none
   * @throws UNAVAILABLE (CONTENT_GONE) if a source is gone too, or they keep changing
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
    // One place stays free for the chunk that a segment may need besides the file's.
    return sizeBytes + moreBytes > bytesMax || chunks.length + moreChunks >= STRIPED_CHUNKS_MAX - 1
  }

  #fitsOneExtent(sizeBytes: number): boolean {
    return this.#components.wanted.isWhole || (this.#sealed.size === 0 && sizeBytes <= EXTENT_BYTES)
  }

  async #alone(cid: CID): Promise<WrittenFile> {
    const extent = this.#current
    await extent.flush()
    return { cid, newBytes: extent.newBytes, end: () => extent.end([cid]) }
  }

  /** Commits the current extent in the background. Resolves when the one before it is committed. */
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

  /** Commits the last extent and the index with one command. */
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
    // Each new segment was checked when it ended.
    const ended = { written: { segments }, isOwn: false, copies: wanted.copiesMin, problem: '' }
    return { cid, newBytes: this.#newBytes, end: async () => ended }
  }

  /** @param shared a manifest that is the root of one of these is in that segment */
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
    // The holders of the index before have most of the manifests.
    const copies = beginCopies(before === undefined ? [] : online(view, before.fileId).holders)
    await Promise.all([copies.add([first, ...blocks]), copies.addUnloaded(listed)])
    const written = this.#checked(endedOf(copies, { holders: await copies.end([cid]) }))
    return { fileId: cid.bytes, sizeBytes, isIndex: true, written }
  }

  /** Loads each manifest once. */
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
      // It has become cold as a whole, or was rewritten.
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

/** Decides which segments of the sources the file shares. `used`: about how many bytes of one it needs. */
async function keptAmong(
  difference: FileDifference<SharedSegment>,
  sources: readonly Source[],
  { without, isCold }: Record<'without' | 'isCold', (segment: SizedContent) => boolean>,
): Promise<Pick<Plan, 'used'> & { isKept(segment: SharedSegment): boolean }> {
  const totals = new Map<SharedSegment, number>()
  for await (const span of sources.length === 0 ? [] : difference.spans()) {
    // A chunk that is overwritten with the bytes of another one is no longer needed, although the ranges stay.
    if (!('segment' in span) || span.isExtra) continue
    totals.set(span.segment, (totals.get(span.segment) ?? 0) + span.sizeBytes)
  }
  const used = (segment: SharedSegment) =>
    Math.floor(segment.usedBytes * Math.min(1, (totals.get(segment) ?? 0) / segment.rangeBytes))
  const leastUsed = [...totals.keys()].sort((a, b) => used(a) - used(b))
  // Many small sources are the parts of an upload, not changes in place.
  const isTiny = (segment: SharedSegment) => used(segment) < TINY_BYTES && !isCold(segment)
  const tiny = sources.length <= 2 ? leastUsed.filter(isTiny) : []
  const dropped = new Set(
    leastUsed.length > SHARED_MAX
      ? leastUsed.slice(0, -SHARED_MAX / 2)
      : tiny.slice(0, tiny.length > TINY_MAX ? 2 * TINY_MAX : 0),
  )
  return { used, isKept: (segment) => !dropped.has(segment) && !without(segment) }
}
