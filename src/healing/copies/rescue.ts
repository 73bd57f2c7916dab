/**
 * Moves the readable files out of extents that can't be repaired.
 *
 * A holder confirms an extent only when it has all of it, so a single chunk that is gone everywhere
 * leaves every file of that extent without redundancy. This worker stores the readable files again
 * through an ordinary write. The old extent stays on its holders with the unreadable files, so a
 * returning disk or a later successful read can still save those. It ends with its last file.
 *
 * The worker persists nothing. Every node runs it, and the holders take turns by extent number.
 */
import {
  MINUTE_MS,
  PacedWorker,
  type Part,
  toDpsError,
  WorkerPart,
  yieldEvery,
} from '../../base/index.js'
import { cidOfBytes } from '../../content/index.js'
import {
  contentKey,
  contentOf,
  type ExtentIndex,
  type ExtentNumber,
  type ExtentRecord,
  extentOf,
  type FileId,
  type KeyText,
  type Metadata,
  segmentsOf,
  untidyFiles,
  type View,
} from '../../metadata/index.js'
import type { Log, WorkerComponents } from '../../observability/index.js'
import { moveContents, moveOffSegments, type Writes } from '../../write/index.js'
import type { CopyMember } from './members.js'
import type { ExtentOverview } from './overview.js'
import { isBeyondRepair, ReadableFiles, type ReadableFilesComponents } from './readable-files.js'

export interface RescueComponents extends WorkerComponents, ReadableFilesComponents {
  writes: Pick<Writes, 'begin' | 'nodes' | 'copiesOnline' | 'loader'>
  metadata: Pick<Metadata, 'read' | 'onApplied'>
  overview: Pick<ExtentOverview, 'index'>
  members(): ReadonlyMap<string, CopyMember>
  /** Returns all objects that this node has lost while being their last holder. */
  lostHere(): readonly FileId[]
}

const POLL_MS = 2_000
/** Time for which an extent must stay damaged, because its holders may be about to repair it. */
const WAIT_MS = 5_000
/**
 * Limit of the delay between surveys of an unchanged extent. It grows with the number of damaged
 * extents, so that surveying them never keeps the disks busy.
 */
const RETRY_MAX = { ms: 10 * MINUTE_MS, msPerExtent: 5_000 }
/** The first delay grows in the same way, because surveying all extents once can take an hour. */
const RETRY_MIN_MS_PER_EXTENT = 1_000
/** Number of records that are read without letting other work run. */
const PAGE = 500
/** Interval between scans while the damaged groups look unchanged. */
const RESCAN_MS = MINUTE_MS

interface Attempt {
  /** Describes the holders. The delay starts over when they change. */
  situation: string
  dueMs: number
  retryMs: number
}

/** Service that gives the readable files of damaged extents their redundancy back. */
export class Rescue extends WorkerPart implements Part {
  readonly serviceId = 'rescue'
  protected readonly worker: PacedWorker
  readonly #components: RescueComponents
  readonly #peerId: string
  readonly #log: Log
  #damaged = new Set<ExtentNumber>()
  #scanned = { key: '', untilMs: 0 }
  #attempts = new Map<ExtentNumber, Attempt>()

  constructor(components: RescueComponents, { peerId }: { peerId: string }) {
    super()
    this.#components = components
    this.#peerId = peerId
    this.#log = components.log.child({ component: 'durability', service_id: this.serviceId })
    this.worker = new PacedWorker(components, (signal) => this.#step(signal), {
      name: 'rescue',
      delayMs: POLL_MS,
      follow: () => [components.metadata.onApplied(() => this.worker.noteChange())],
      slowsWhenIdle: true,
      share: 0.5,
      retryMinMs: POLL_MS,
      onError: (err) => this.#log.debug({ err }, 'could not rescue readable files; retrying'),
    })
  }

  /** Checks whether an extent can't be read in full, so that rewriting it would fail. */
  isDamaged(extent: ExtentNumber): boolean {
    return this.#damaged.has(extent)
  }

  /** @throws the last error of any extent, so that `diag workers` shows it */
  async #step(signal: AbortSignal): Promise<number> {
    const { metadata, overview, clock, lostHere } = this.#components
    if (overview.index === undefined) return POLL_MS
    const view = await metadata.read({ stale: true, signal })
    const members = this.#components.members()
    const own = await this.#scan(view, overview.index, members)
    const retryMsMax = Math.max(RETRY_MAX.ms, RETRY_MAX.msPerExtent * own.size)
    const files = new ReadableFiles(
      this.#components,
      { view, members, lost: lostHere() },
      { signal },
    )
    const lostSegments = new Set<KeyText>()
    let failure: unknown
    const note = (error: unknown) => {
      signal.throwIfAborted()
      failure = error
    }
    for (const [extent, attempt] of own) {
      if (attempt.dueMs > clock.monotonicMs()) continue
      await this.#rescue(view, extent, files, lostSegments, signal).catch(note)
      attempt.dueMs = clock.monotonicMs() + attempt.retryMs
      attempt.retryMs = Math.min(retryMsMax, 2 * attempt.retryMs)
    }
    for await (const fileId of filesUsing(view, lostSegments, signal)) {
      if (!(await files.has(fileId))) continue
      const isLost = (segment: FileId) => lostSegments.has(contentKey(segment))
      await moveOffSegments(this.#components.writes, view, fileId, isLost, { signal }).catch(note)
    }
    if (failure !== undefined) throw toDpsError(failure)
    return POLL_MS
  }

  /** Finds the damaged extents, and returns the schedule of those that this node must rescue. */
  async #scan(
    view: View,
    index: Pick<ExtentIndex, 'groups' | 'extentsIn'>,
    members: ReadonlyMap<string, CopyMember>,
  ) {
    const answers = ({ peerId }: { peerId: string }) => members.get(peerId)?.answers === true
    const groups = index.groups().filter((group) => isBeyondRepair(group, members))
    const takers = [...members.values()].filter(({ takes }) => takes).length
    const lostHere = this.#components.lostHere()
    // With two dead disks, every extent is damaged, and reading their records takes seconds.
    const shapes = groups.map(({ extents, holders }) => [
      extents,
      ...holders.map((each) => `${each.state} ${answers(each)}`),
    ])
    const key = [takers, lostHere.length, ...shapes].join(' ')
    const nowMs = this.#components.clock.monotonicMs()
    if (groups.length > 0 && key === this.#scanned.key && nowMs < this.#scanned.untilMs)
      return this.#attempts
    this.#scanned = { key, untilMs: nowMs + RESCAN_MS }
    const unreadable = groups.length > 0 ? index.extentsIn(new Set(groups), Infinity) : []
    // The last holder of full copies stays confirmed, so only its own report shows such a loss. It
    // affects the other files only if another holder is waiting for the extent.
    const withLosses = new Set(
      lostHere.flatMap((fileId) => {
        const { extent } = contentOf(view, fileId) ?? {}
        const holders = extent === undefined ? [] : (extentOf(view, extent)?.holders ?? [])
        return holders.some(({ state, missing }) => state === 'pending' || missing.length > 0)
          ? extent!
          : []
      }),
    )
    this.#damaged = new Set([...unreadable, ...withLosses])
    const isTurn = (extent: ExtentNumber, { holders }: ExtentRecord) => {
      const present = holders.filter(answers)
      return withLosses.has(extent) || present[extent % present.length]?.peerId === this.#peerId
    }
    const retryMs = Math.max(WAIT_MS, RETRY_MIN_MS_PER_EXTENT * this.#damaged.size)
    const first = { dueMs: nowMs + WAIT_MS, retryMs }
    const before = this.#attempts
    this.#attempts = new Map()
    const pace = yieldEvery(PAGE)
    for (const extent of this.#damaged) {
      await pace()
      const record = extentOf(view, extent)
      if (record === undefined || !isTurn(extent, record)) continue
      const holders = record.holders.map((each) => `${each.state} ${answers(each)}`)
      const situation = [takers, ...holders].join()
      const known = before.get(extent)
      this.#attempts.set(extent, known?.situation === situation ? known : { situation, ...first })
    }
    return this.#attempts
  }

  /** Moves the readable objects of an extent, and adds its unreadable segments to `lostSegments`. */
  async #rescue(
    view: View,
    extent: ExtentNumber,
    files: ReadableFiles,
    lostSegments: Set<KeyText>,
    signal: AbortSignal,
  ): Promise<void> {
    const { readable, unreadable, isRepairable } = await files.survey(extent)
    for (const [key, chunks] of unreadable) if (chunks !== undefined) lostSegments.add(key)
    if (isRepairable || readable.size === 0) return
    const cids = [...readable.values()].map((fileId) => cidOfBytes(fileId))
    const moved = await moveContents(this.#components.writes, view, extent, cids, { signal })
    const counts = { extent, files: moved, unreadable: unreadable.size }
    if (moved > 0) this.#log.info(counts, 'moved the readable files out of a damaged extent')
  }
}

/** Yields the files that use only a part of one of the given objects. */
async function* filesUsing(view: View, objects: ReadonlySet<KeyText>, signal: AbortSignal) {
  for (let after: FileId | undefined, isDone = objects.size === 0; !isDone; ) {
    const fileIds = await untidyFiles(view, { after, limit: PAGE, signal })
    yield* fileIds.filter((fileId) =>
      segmentsOf(view, fileId)?.some((segment) => objects.has(contentKey(segment.fileId))),
    )
    after = fileIds.at(-1)
    isDone = fileIds.length < PAGE
  }
}
