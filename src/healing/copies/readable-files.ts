/**
 * Determines which files of a damaged extent can still be read.
 *
 * The replicated state tracks whole extents, so one chunk that is gone everywhere makes up to 1,024
 * files look unreadable. A survey asks the connected members which chunks they have, and reads only
 * manifests. Corruption that nobody has detected yet therefore counts as readable.
 */
import { LRUCache } from 'lru-cache'
import type { CID } from 'multiformats/cid'
import { type AbortOptions, batches, DpsError, forEachConcurrently } from '../../base/index.js'
import {
  cidOf,
  cidOfBytes,
  type Digest,
  digestKey,
  digestOf,
  eachOnce,
  type LoadManifest,
  treeBlocks,
} from '../../content/index.js'
import {
  coldVaultOf,
  contentKey,
  contentOf,
  contentsOfExtents,
  copiesCount,
  type ExtentGroup,
  type ExtentNumber,
  extentOf,
  type FileId,
  groupHolder,
  type KeyText,
  lossesToDestroy,
  segmentsOf,
  sliceNumber,
  type View,
} from '../../metadata/index.js'
import { SlicedExtent, type SlicedExtentComponents, sharedChunks } from '../../read/index.js'
import type { Writes } from '../../write/index.js'
import type { CopyMember } from './members.js'
import { failuresToleratedBy } from './plan.js'

export interface ReadableFilesComponents extends SlicedExtentComponents {
  writes: Pick<Writes, 'loader'>
}

export interface ReadableFilesInput {
  view: View
  members: ReadonlyMap<string, CopyMember>
  /** The objects that their last holders have reported as lost. */
  lost: readonly FileId[]
}

export interface ExtentSurvey {
  /** The extent's readable objects, without its slices. */
  readable: Map<KeyText, FileId>
  /** The keys of the lost chunks of each other object, or undefined if they are not known. */
  unreadable: Map<KeyText, Set<string> | undefined>
  /** True if the responding holders can complete enough copies or slices to restore the extent. */
  isRepairable: boolean
}

/** Loads the manifests of an extent's objects, and tells which of their chunks are lost. */
interface Source {
  loaderOf(root: CID): LoadManifest
  areLost(digests: Digest[]): Promise<boolean[]>
}

/** Number of surveys that are cached. Files in the same folder usually share a few extents. */
const SURVEYS_MAX = 64
const FILES_AT_ONCE = 16
const LOOKUP_CHUNKS = 512

/**
 * Checks whether the state counts an extent as unreadable even if the members that are briefly
 * offline return.
 */
export function isBeyondRepair(
  group: Pick<ExtentGroup, 'holders' | 'needed'>,
  members: ReadableFilesInput['members'],
): boolean {
  const expected = group.holders.flatMap(({ peerId }) => {
    const member = members.get(peerId)
    return member ? [[peerId, { ...member, answers: member.answers || member.keeps }] as const] : []
  })
  return failuresToleratedBy(group, new Map(expected)) < 0
}

/** Judges files by their own chunks. Results are cached, so use an instance for a single scan. */
export class ReadableFiles {
  readonly #components: ReadableFilesComponents
  readonly #input: ReadableFilesInput
  readonly #options: AbortOptions
  readonly #lost: Set<KeyText>
  readonly #surveys = new LRUCache<ExtentNumber, Promise<ExtentSurvey>>({ max: SURVEYS_MAX })

  constructor(
    components: ReadableFilesComponents,
    input: ReadableFilesInput,
    options: AbortOptions = {},
  ) {
    this.#components = components
    this.#input = input
    this.#options = options
    this.#lost = new Set(input.lost.map(contentKey))
  }

  /**
   * Checks whether the responding members can supply every chunk of a file, ignoring its cold
   * segments. Files whose holders are merely offline count as unreadable, without a survey.
   */
  async has(fileId: FileId): Promise<boolean> {
    const { view } = this.#input
    const segments = segmentsOf(view, fileId)
    if (segments === undefined) return (await this.#lostChunksOf(fileId)) === 'none'
    const lost = new Set<string>()
    for (const { fileId: segment, usedPercent } of segments) {
      const chunks = coldVaultOf(view, segment) ? 'none' : await this.#lostChunksOf(segment)
      if (chunks === 'none') continue
      if (chunks === undefined || usedPercent === 100) return false
      for (const key of chunks) lost.add(key)
    }
    if (lost.size === 0) return true
    // An edited file may not need the lost part of a segment that it shares.
    const needed = await this.#walk(fileId, {
      loaderOf: (root) => this.#components.writes.loader(root, this.#options.signal),
      areLost: async (digests) => digests.map((digest) => lost.has(digestKey(digest))),
    })
    return needed?.size === 0
  }

  async #lostChunksOf(fileId: FileId): Promise<Set<string> | 'none' | undefined> {
    const { view, members } = this.#input
    const key = contentKey(fileId)
    const answers = (peerId: string) => members.get(peerId)?.answers === true
    const isReported = this.#lost.has(key)
    if (!isReported && copiesCount(view, fileId, answers) > 0) return 'none'
    const { extent } = contentOf(view, fileId) ?? {}
    const record = extent === undefined ? undefined : extentOf(view, extent)
    if (record === undefined) return undefined
    const holders = record.holders.map(groupHolder)
    const isDamaged =
      isReported ||
      holders.some(({ peerId, state }) => state === 'pending' && answers(peerId)) ||
      isBeyondRepair({ holders, needed: record.coding?.needed ?? 0 }, members)
    if (!isDamaged) return undefined
    const { readable, unreadable } = await this.survey(extent!)
    if (readable.has(key)) return 'none'
    // The file may have been rescued while the survey was waiting for its turn.
    const hasMoved = !unreadable.has(key) && contentOf(view, fileId)?.extent !== extent
    return hasMoved ? this.#lostChunksOf(fileId) : unreadable.get(key)
  }

  /** Sorts the objects of an extent into readable and unreadable ones. */
  survey(extent: ExtentNumber): Promise<ExtentSurvey> {
    const survey = this.#surveys.get(extent) ?? this.#survey(extent)
    this.#surveys.set(extent, survey)
    return survey
  }

  async #survey(extent: ExtentNumber): Promise<ExtentSurvey> {
    const { view, members } = this.#input
    const survey: ExtentSurvey = { readable: new Map(), unreadable: new Map(), isRepairable: false }
    const record = extentOf(view, extent)
    const responding = record?.holders.filter(({ peerId }) => members.get(peerId)?.answers) ?? []
    if (record === undefined || responding.length === 0) return survey
    const fileIds: FileId[] = []
    for await (const page of contentsOfExtents(view, [extent], this.#options))
      fileIds.push(...page.filter((fileId) => sliceNumber(record, fileId) === undefined))
    const sliced =
      record.coding &&
      (await SlicedExtent.open(this.#components, record.coding, sharedChunks(), this.#options))
    if (record.coding && sliced === undefined) return survey
    try {
      const inSlices = (await sliced?.lostChunks(this.#options)) ?? new Set<string>()
      const source = sliced ? this.#slices(sliced, inSlices) : this.#copies()
      await forEachConcurrently(FILES_AT_ONCE, fileIds, async (fileId) => {
        const lost = await this.#walk(fileId, source)
        if (lost?.size === 0) survey.readable.set(contentKey(fileId), fileId)
        else survey.unreadable.set(contentKey(fileId), lost)
      })
      // A lost chunk of a deleted file also prevents the reconstruction of a slice.
      const hasLoss = survey.unreadable.size + inSlices.size > 0
      // An unreadable extent gets no new holders, even if caches have all the chunks that it lacks.
      const hasHolders = lossesToDestroy(responding, record.coding?.needed ?? 0) > 0
      return { ...survey, isRepairable: !hasLoss && hasHolders }
    } finally {
      sliced?.close()
    }
  }

  #slices(sliced: SlicedExtent, lost: ReadonlySet<string>): Source {
    return {
      loaderOf: () => (cid) => sliced.get(digestOf(cid), this.#options),
      areLost: async (digests) => digests.map((digest) => lost.has(digestKey(digest))),
    }
  }

  #copies(): Source {
    const { store, network, writes } = this.#components
    const areLost = async (cids: CID[]) => {
      const here = await store.has(cids.map(digestOf), this.#options)
      const members = here.includes(false) ? await network.membersWith(cids, this.#options) : []
      return here.map((isHere, i) => !isHere && members[i]!.length === 0)
    }
    return {
      loaderOf: (root) => async (cid, where) => {
        // A request for a block that no member has would only time out.
        const [isLost] = await areLost([cid])
        if (isLost) throw new DpsError('NOT_FOUND', 'no member has a manifest of the file')
        return writes.loader(root, this.#options.signal)(cid, where)
      },
      areLost: (digests) => areLost(digests.map((digest) => cidOf('chunk', digest))),
    }
  }

  /** Returns the keys of an object's lost chunks, or undefined if a manifest is unreadable. */
  async #walk(fileId: FileId, { loaderOf, areLost }: Source): Promise<Set<string> | undefined> {
    const cid = cidOfBytes(fileId)
    const lost = new Set<string>()
    try {
      const blocks = treeBlocks(cid, loaderOf(cid), { ...this.#options, skip: eachOnce() })
      for await (const batch of batches(blocks, LOOKUP_CHUNKS)) {
        const digests = batch.flatMap(({ kind, digest }) => (kind === 'chunk' ? [digest] : []))
        for (const [i, isLost] of (await areLost(digests)).entries())
          if (isLost) lost.add(digestKey(digests[i]!))
      }
      return lost
    } catch {
      this.#options.signal?.throwIfAborted()
      return undefined
    }
  }
}
