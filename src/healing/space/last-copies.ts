/**
 * Rescues files of which this node happens to have the last copy, either in its cache or as a full
 * copy that was released when the file was erasure-coded.
 *
 * The collector never frees a chunk of a file that cannot be read from its holders, or that its
 * vault is known to have lost, or whose vault is a folder on a former member. Unless this node is short of space, it also keeps the files of an
 * extent that it no longer holds while they are waiting for their second copy.
 *
 * If a file's holders are no longer members, for example after `cluster recover`, and this node has
 * all its chunks, this node becomes a holder. The file is then re-replicated like any other.
 */

import { createHash } from 'node:crypto'
import {
  type AbortOptions,
  DpsError,
  PacedWorker,
  type Part,
  WorkerPart,
} from '../../base/index.js'
import { cidOfBytes } from '../../content/index.js'
import {
  contentOf,
  contentsOfExtents,
  copiesCount,
  type ExtentNumber,
  extentOf,
  extentsAwaitingCopy,
  type FileId,
  faultyColdContents,
  isInS3,
  isSlice,
  listVaults,
  type Metadata,
  REPORTED_LOST_MAX,
  readNode,
  segmentedFiles,
  storedAs,
  unreadableExtents,
  type View,
} from '../../metadata/index.js'
import type { Log, WorkerComponents } from '../../observability/index.js'
import type { CopyMember } from '../copies/members.js'
import type { ExtentOverview } from '../copies/overview.js'
import { isCompleteOn } from '../copies/spare-plan.js'
import type { CachedContents, ChunkPredicate } from './cached-contents.js'

export interface LastCopiesComponents extends WorkerComponents {
  metadata: Pick<Metadata, 'read' | 'execute' | 'onApplied'>
  members(): ReadonlyMap<string, CopyMember>
  /**
   * Returns the objects that a member has lost while being their last holder. The list is limited
   * to the first few.
   */
  lostBy(peerId: string): readonly FileId[]
  cache: Pick<CachedContents, 'chunksOf'>
  /** Provides the extent index. If it is omitted or still loading, all extents are read instead. */
  overview?: Pick<ExtentOverview, 'index'>
  /** Checks whether all chunks of an object are durably stored on this node. */
  isComplete(fileId: FileId, options: AbortOptions): Promise<boolean>
  /**
   * Runs `work` with garbage collection blocked. Collection stays blocked until this node has
   * recorded any placements made by `work`.
   */
  protecting(work: () => Promise<void>, options: AbortOptions): Promise<void>
}

/**
 * The set of files that cannot be read from their holders, or that may turn out to be unreadable.
 */
export interface UnreadableFiles {
  /** Fingerprint that changes whenever the files or their extents change. */
  id: string
  /**
   * Reads the files' manifests, and returns a predicate that tests whether a chunk may be a last
   * copy, which the collector must not free.
   */
  chunks(): Promise<ChunkPredicate>
}

const POLL_MS = 2_000

/**
 * Service that protects possible last copies from garbage collection, and claims them if their
 * holders have left the cluster.
 */
export class LastCopies extends WorkerPart implements Part {
  readonly serviceId = 'last-copies'
  readonly #components: LastCopiesComponents
  readonly #peerId: string
  readonly #log: Log
  protected readonly worker: PacedWorker
  /** Peer ids of the members at the time of the last complete scan. */
  #scannedPeerIds = ''

  constructor(components: LastCopiesComponents, { peerId }: { peerId: string }) {
    super()
    this.#components = components
    this.#peerId = peerId
    this.#log = components.log.child({ component: 'durability', service_id: this.serviceId })
    this.worker = new PacedWorker(components, (signal) => this.#step({ signal }), {
      name: 'last-copies',
      delayMs: POLL_MS,
      follow: () => [components.metadata.onApplied(() => this.worker.noteChange())],
      slowsWhenIdle: true,
      retryMinMs: POLL_MS,
      onError: (err) => this.#log.debug({ err }, 'could not scan for last copies; retrying'),
    })
  }

  /**
   * Finds the files whose local chunks may be their last copy. Returns undefined if there are none.
   *
   * @param options.isFull true if this node is short of space. Copies on members that are offline
   *   or may have unreported losses then count too, and a single copy is enough.
   */
  async find({
    isFull,
    ...options
  }: AbortOptions & { isFull: boolean }): Promise<UnreadableFiles | undefined> {
    const { metadata, cache, overview, lostBy } = this.#components
    const view = await metadata.read({ ...options, stale: true })
    const members = this.#components.members()
    const counts = (peerId: string) =>
      peerId === this.#peerId ||
      (isFull
        ? members.has(peerId)
        : members.get(peerId)?.answers === true && lostBy(peerId).length < REPORTED_LOST_MAX)
    const search = { ...options, index: overview?.index }
    const unreadable = await unreadableExtents(view, counts, search)
    // A holder that is missing one file can be dropped for the whole extent, before the last copy
    // of the other files has been read.
    const awaiting = isFull ? [] : await extentsAwaitingCopy(view, counts, this.#peerId, search)
    const replaced = isFull ? [] : this.#awaitedSlices(view)
    const found = [...unreadable, ...awaiting, ...replaced]
    const lost = await this.#lostContents(view, options)
    if (found.length + lost.size === 0) return undefined
    const hash = createHash('sha256')
    for (const { extent, record } of found)
      hash.update(`${extent} ${record.version} ${record.contents} ${record.sizeBytes},`)
    for (const key of lost) hash.update(key)
    async function* contents() {
      const extents = found.map(({ extent }) => extent).sort((a, b) => a - b)
      for await (const page of contentsOfExtents(view, extents, options))
        yield* page.map(cidOfBytes)
      for (const key of lost) yield cidOfBytes(Buffer.from(key, 'latin1'))
      if (unreadable.length + lost.size === 0) return
      for await (const { fileId } of segmentedFiles(view, options)) {
        const hasLostPart = storedAs(view, fileId).some((part) => lost.has(keyOf(part)))
        if (hasLostPart || copiesCount(view, fileId, counts) === 0) yield cidOfBytes(fileId)
      }
    }
    const id = hash.digest('hex').slice(0, 16)
    return { id, chunks: () => cache.chunksOf(contents(), options) }
  }

  /**
   * Returns the erasure-coded extents that this node has yet to fetch, if it is a spare whose copy
   * was once complete. Its earlier full copies of those files must be kept, because `status` has
   * counted them when reporting the spare as complete.
   */
  #awaitedSlices(view: View) {
    const index = this.#components.overview?.index
    const { kind, completeAtMs } = readNode(view, this.#peerId) ?? {}
    if (index === undefined || kind !== 'part-time' || !completeAtMs) return []
    const groups = index
      .groups()
      .filter((each) => each.needed > 0 && !isCompleteOn(each, this.#peerId))
    return index.extentsIn(new Set(groups), Number.POSITIVE_INFINITY).flatMap((extent) => {
      const record = extentOf(view, extent)
      return record === undefined ? [] : { extent, record }
    })
  }

  /**
   * Returns the keys (see {@link keyOf}) of objects that were lost by a vault or by their last
   * holder. These losses are not visible in any extent record.
   */
  async #lostContents(view: View, options: AbortOptions): Promise<Set<string>> {
    const { members, lostBy } = this.#components
    // A report may predate a purge, so objects that no longer exist are ignored.
    const reported = [...members().keys()]
      .flatMap(lostBy)
      .filter((fileId) => contentOf(view, fileId))
    const lost = new Set(reported.map(keyOf))
    const lostVaults = listVaults(view)
      .filter(({ settings, writer }) => !isInS3(settings) && !members().has(writer))
      .map(({ name }) => name)
    for await (const fileId of faultyColdContents(view, { ...options, lostVaults }))
      lost.add(keyOf(fileId))
    return lost
  }

  async #step(options: AbortOptions): Promise<number> {
    const { metadata, overview } = this.#components
    const members = this.#components.members()
    const peerIds = [...members.keys()].sort().join()
    if (peerIds === this.#scannedPeerIds || !members.has(this.#peerId)) return POLL_MS
    if (overview !== undefined && overview.index === undefined) return POLL_MS
    const view = await metadata.read(options)
    const isMember = (peerId: string) => members.has(peerId)
    const found = await unreadableExtents(view, isMember, { ...options, index: overview?.index })
    for (const { extent, record } of found) {
      // The read may have waited a long time for a quorum. If a holder has joined in the meantime,
      // the next scan decides.
      const now = this.#components.members()
      if (record.holders.some(({ peerId }) => now.has(peerId) && !members.has(peerId))) continue
      await this.#rescue(await filesOf(view, extent, options), options)
    }
    // A node that has read a segmented file has the file's own blocks, but not those of its
    // segments.
    for await (const { fileId } of found.length > 0 ? segmentedFiles(view, options) : []) {
      const now = this.#components.members()
      if (copiesCount(view, fileId, (peerId) => now.has(peerId)) === 0)
        await this.#rescue([fileId], options)
    }
    this.#scannedPeerIds = peerIds
    return POLL_MS
  }

  async #rescue(fileIds: readonly FileId[], options: AbortOptions): Promise<void> {
    const { isComplete, protecting } = this.#components
    const complete: FileId[] = []
    for (const fileId of fileIds) if (await isComplete(fileId, options)) complete.push(fileId)
    if (complete.length === 0) return
    await protecting(async () => {
      // Check again, because a collection that started before the holders left may have freed
      // chunks since.
      for (const fileId of complete) {
        if (await isComplete(fileId, options)) continue
        throw new DpsError('ABORTED', 'chunks of a last copy were freed before it could be rescued')
      }
      await this.#claim(complete, options)
    }, options)
    this.#log.info({ files: complete.length }, 'rescued files whose last copy was on this node')
  }

  async #claim(fileIds: readonly FileId[], options: AbortOptions): Promise<void> {
    for (const fileId of fileIds) {
      const claim = { type: 'claimContents' as const, peerId: this.#peerId, fileIds: [fileId] }
      await this.#components.metadata.execute(claim, options)
    }
  }
}

async function filesOf(view: View, extent: ExtentNumber, options: AbortOptions): Promise<FileId[]> {
  const files: FileId[] = []
  for await (const page of contentsOfExtents(view, [extent], options)) {
    files.push(...page.filter((fileId) => !isSlice(view, fileId)))
  }
  return files
}

function keyOf(fileId: FileId): string {
  return Buffer.from(fileId).toString('latin1')
}
