/**
 * Saves files of which this node has the last bytes by chance: as a cache, or as a whole copy that was released when the
 * file was erasure coded.
 *
 * The collector frees no chunk of a file that can't be read from its holders, or that its vault is known to have lost. Unless
 * this node needs the space, it also keeps the files of an extent that it has left while they wait for their second copy.
 *
 * If the holders are no longer members, for example after `cluster recover`, and this node has all chunks, it becomes a holder.
 * Then the file gets its copies again like any other.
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
  isSlice,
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
  /** Contents that a member has lost as their last holder. It reports only the first few. */
  lostBy(peerId: string): readonly FileId[]
  cache: Pick<CachedContents, 'chunksOf'>
  /** Without it, and until it has its index, all extents are read. */
  overview?: Pick<ExtentOverview, 'index'>
  /** Whether all chunks of a content are on this disk, and durable. */
  isComplete(fileId: FileId, options: AbortOptions): Promise<boolean>
  /** Runs `work` while no collection runs, and until this node keeps what `work` has placed on it. */
  protecting(work: () => Promise<void>, options: AbortOptions): Promise<void>
}

/** Files that can't be read from their holders, or may turn out so. */
export interface UnreadableFiles {
  /** Changes when they or their extents change. */
  id: string
  /** Returns a test for whether a chunk may be a last copy, which the collector must not free. Reads their manifests. */
  chunks(): Promise<ChunkPredicate>
}

const LOOK_MS = 2_000

export class LastCopies extends WorkerPart implements Part {
  readonly serviceId = 'last-copies'
  readonly #components: LastCopiesComponents
  readonly #peerId: string
  readonly #log: Log
  protected readonly worker: PacedWorker
  /** The peer ids of the members at the last complete look. */
  #looked = ''

  constructor(components: LastCopiesComponents, { peerId }: { peerId: string }) {
    super()
    this.#components = components
    this.#peerId = peerId
    this.#log = components.log.child({ component: 'durability', service_id: this.serviceId })
    this.worker = new PacedWorker(components, (signal) => this.#look({ signal }), {
      name: 'last-copies',
      delayMs: LOOK_MS,
      follow: () => [components.metadata.onApplied(() => this.worker.noteChange())],
      slowsWhenIdle: true,
      retryMinMs: LOOK_MS,
      onError: (err) => this.#log.debug({ err }, 'could not look for last copies; trying again'),
    })
  }

  /**
   * Returns undefined if there are none.
   *
   * @param options.isFull true if this node needs the space. Then the copies on members that are away or may have
   * unnamed losses count too, and one copy is enough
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
    // A holder that lacks one file can be dropped with all the others, before their last copy was read.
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
   * The erasure coded extents that this node must still fetch, if it is a spare that was complete. Its earlier whole copies
   * of their files are part of what `status` has promised.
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

  /** The losses that no extent shows: those of vaults, and of last holders. By {@link keyOf}. */
  async #lostContents(view: View, options: AbortOptions): Promise<Set<string>> {
    const { members, lostBy } = this.#components
    // A report may be older than a purge.
    const reported = [...members().keys()]
      .flatMap(lostBy)
      .filter((fileId) => contentOf(view, fileId))
    const lost = new Set(reported.map(keyOf))
    for await (const fileId of faultyColdContents(view, options)) lost.add(keyOf(fileId))
    return lost
  }

  async #look(options: AbortOptions): Promise<number> {
    const { metadata, overview } = this.#components
    const members = this.#components.members()
    const peerIds = [...members.keys()].sort().join()
    if (peerIds === this.#looked || !members.has(this.#peerId)) return LOOK_MS
    if (overview !== undefined && overview.index === undefined) return LOOK_MS
    const view = await metadata.read(options)
    const isMember = (peerId: string) => members.has(peerId)
    const found = await unreadableExtents(view, isMember, { ...options, index: overview?.index })
    for (const { extent, record } of found) {
      // The read may have waited long for a quorum. If a holder has joined meanwhile, the next look decides.
      const now = this.#components.members()
      if (record.holders.some(({ peerId }) => now.has(peerId) && !members.has(peerId))) continue
      await this.#rescue(await filesOf(view, extent, options), options)
    }
    // A reader has the blocks of a segmented file, but not those of its segments.
    for await (const { fileId } of found.length > 0 ? segmentedFiles(view, options) : []) {
      const now = this.#components.members()
      if (copiesCount(view, fileId, (peerId) => now.has(peerId)) === 0)
        await this.#rescue([fileId], options)
    }
    this.#looked = peerIds
    return LOOK_MS
  }

  async #rescue(fileIds: readonly FileId[], options: AbortOptions): Promise<void> {
    const { isComplete, protecting } = this.#components
    const complete: FileId[] = []
    for (const fileId of fileIds) if (await isComplete(fileId, options)) complete.push(fileId)
    if (complete.length === 0) return
    await protecting(async () => {
      // A collection that began before the holders left may have freed chunks since.
      for (const fileId of complete) {
        if (await isComplete(fileId, options)) continue
        throw new DpsError('ABORTED', 'chunks of a last copy were freed meanwhile')
      }
      await this.#claim(complete, options)
    }, options)
    this.#log.info({ files: complete.length }, 'this node had the last copies of files')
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
