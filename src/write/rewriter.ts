/**
 * The background worker that rewrites stored data. It erasure-codes the extents of small files,
 * converts between replication and erasure coding when policies or drains call for it, splits and joins large
 * files, reclaims the space of removed files (`compaction.ts`), and removes purged data from slices
 * and segments.
 *
 * Every job follows the same steps: read the blocks that are still needed, store them through an
 * ordinary write, and swap the old data for the new with a single command. That command has no
 * effect if the extent or the file's policies have changed in the meantime, so a job is safe to
 * interrupt or repeat. CIDs never change, and the new data must tolerate as many failures as the
 * old, up to what its policies require.
 *
 * The worker persists nothing. It derives its jobs from the replicated state, so after a crash the
 * next scan finds the same work. Every node runs it, and the work is divided without coordination:
 * each job is assigned to one of the extent's online holders, based on the extent number or file
 * id. A failed job is retried with exponential backoff and does not block the others.
 *
 * Extent jobs are found through an in-memory index. File jobs require reading the list of "untidy"
 * files (edited or public large files), so those scans are rate-limited. They normally cover only
 * the files that have changed, plus an occasional full pass.
 */

import type { CID } from 'multiformats/cid'
import {
  type AbortOptions,
  DAY_MS,
  DpsError,
  delay,
  dutyCyclePauseMs,
  PacedWorker,
  raceSignal,
  toDpsError,
  yieldEvery,
} from '../base/index.js'
import { cidOfBytes, type Digest, digestKey, treeBlocks } from '../content/index.js'
import {
  contentOf,
  contentsOfExtents,
  copiesCount,
  copiesOn,
  copiesWanted,
  EXTENT_BYTES,
  type ExtentGroup,
  type ExtentIndex,
  type ExtentNumber,
  type ExtentRecord,
  extentOf,
  extentWith,
  type FileId,
  isSameFile,
  type KeyText,
  type Metadata,
  PREFIX,
  policiesOf,
  purgeOf,
  readNode,
  type Segment,
  segmentsOf,
  sliceNumber,
  untidyFileOfKey,
  untidyFiles,
  type View,
} from '../metadata/index.js'
import type { WorkerComponents } from '../observability/index.js'
import { headroomOf, isLowOnSpace, spaceToRewrite, tightPauseMs } from '../placement/index.js'
import type { ChunkStore } from '../store/index.js'
import { loadedRuns, type UnloadedBlock } from './blocks.js'
import {
  deadBytesOn,
  inPlaceOf,
  inPlaceOfSegments,
  peersOf,
  unusedBytesOn,
  yieldOf,
} from './compaction.js'
import { isWorthCoding } from './extent-writer.js'
import type { ClusterNode } from './holder-choice.js'
import { copiesOfContent, rewriteContent } from './rewrite-content.js'
import { type Footprint, fullestFirst, sampleOf } from './rewrite-order.js'
import {
  checkSpaceToJoin,
  compactionOf,
  copiesOfRewrite,
  isStranded,
  needsRewrite,
  needsSegments,
  possibleCode,
} from './rewrite-plan.js'
import { checkCopies } from './wanted-copies.js'
import type { Write, WriteInit, Writes } from './write.js'

const POLL_MS = 2_000
/**
 * Minimum interval between scans of edited and public large files. Scans run less often if they
 * would otherwise take more than `SCAN_SHARE` of the time.
 */
const SCAN_MS = 10_000
const SCAN_SHARE = 0.02
/**
 * Pause between full scans of the edited and public large ("untidy") files, in milliseconds per
 * file in the last full scan. The pause is capped at one day, and only changed files are scanned
 * during it.
 */
const WHOLE_MS_PER_FILE = 100
/** Number of files that each step of a full scan examines. */
const ROUND_FILES = 500
/**
 * Number of files to scan before yielding to the event loop. Each file may need blocking disk
 * reads.
 */
const TURN_FILES = 8
/** Maximum number of extents that one scan examines per extent group. */
const LOOKED_AT_MAX = 10_000
/**
 * Time, in milliseconds, for which a partly filled extent must stay unchanged before it is
 * rewritten, because more small files may still be added to it.
 */
const QUIET_MS = 5_000
/**
 * Time, in milliseconds, for which a file must stay unchanged before it is compacted. Otherwise its
 * next version would just share the old segments again.
 */
const REST_MS = 10 * 60_000
/**
 * Maximum retry delay for a failed job. The delay doubles after each failure until it reaches this
 * limit.
 */
const RETRY_MS_MAX = 10 * 60_000

/** Time, in milliseconds, after which `gc` takes over from background compaction that is stuck. */
const TAKE_OVER_MS = 15_000
const WATCH_MS = 250

/** Number of files, and of their chunks, that are sampled to find the disks of an extent. */
const SAMPLES = 8
/** Time, in milliseconds, that one scan may spend on sampling extents that it hasn't seen before. */
const SAMPLING_MS = 2_000

type Disk = Pick<ChunkStore, 'stats'>
type Extents = Pick<ExtentIndex, 'groups' | 'extentsIn' | 'extentsLargerThan'>

export interface RewriterComponents extends WorkerComponents {
  writes: Pick<Writes, 'begin' | 'nodes' | 'loader'>
  metadata: Pick<Metadata, 'read' | 'onApplied'>
  /** Provides the index of extents, which is undefined until the state has been read. */
  overview: { readonly index: Extents | undefined }
  /** Checks whether part of an extent is lost. Such an extent is never rewritten as a whole. */
  isDamaged?(extent: ExtentNumber): boolean
  /** Resolves when this node's running garbage collection, if any, has finished. */
  collected?(): Promise<void>
  /**
   * The node's disks.
   * @default a single disk
   */
  store?: {
    readonly hasSeveral: boolean
    disksOf(digests: readonly Digest[]): Promise<(Disk | undefined)[]>
  }
}

/** The rewrite worker, with the compaction that `gc` asks for. */
export type Rewriter = PacedWorker & {
  /**
   * Returns the bytes of removed files and versions that some members store, and that a compaction
   * would reclaim. Those in the segments of large files are known as of the last scan.
   */
  reclaimableBytes(isMeant: (peerId: string) => boolean): number
  /**
   * Compacts everything that counts as reclaimable on some members, whichever node's turn it is,
   * and yields after each step. The old data is left to garbage collection.
   *
   * @returns the first error. It doesn't keep the other extents from being compacted
   */
  compact(
    isMeant: (peerId: string) => boolean,
    options: AbortOptions,
  ): AsyncGenerator<void, DpsError | undefined>
}

interface Job {
  /** Identifies the job. It changes whenever the record that the job was planned from changes. */
  key: string
  /** Delay between first discovering the job and running it. */
  waitMs: number
  /** Checks whether the job has to wait for free space. That doesn't count as a failure. */
  isHeld?(): boolean
  /** Runs the job. Resolves to false if repeating it is pointless until the record changes. */
  run(signal: AbortSignal): Promise<boolean>
}

interface ExtentJob extends Job {
  extent: ExtentNumber
  /** See {@link yieldOf}. */
  rank: number
}

/**
 * For each known job, the time at which it is due and the retry delay to apply after its next
 * failure.
 */
type Schedule = Map<string, { dueMs: number; retryMs: number }>

/**
 * Creates the rewrite worker without starting it. Every node runs one. `peerId` is the peer id of
 * this node.
 */
export function rewriter(
  components: RewriterComponents,
  { peerId: self }: { peerId: string },
): Rewriter {
  const log = components.log.child({ component: 'files', service_id: 'rewriter' })
  let extents: Schedule = new Map()
  let contents: Schedule = new Map()
  let scanAtMs = 0
  /** The applied log index and the set of online nodes at the time of the last scan. */
  let scanned = ''
  /**
   * The edited and public large files that have changed or need a rewrite, keyed by file id as a
   * string.
   */
  const watched = new Map<string, FileId>()
  /** The mostly unused segments of the watched files, with the same keys. */
  const wasted = new Map<string, readonly Segment[]>()
  /** The state as of the last scan. */
  let latest: View | undefined
  /**
   * Counts the changes that could affect any file: purges, policy changes and installed snapshots.
   */
  let wideChanges = 0
  /**
   * The last completed full scan of the edited and public large files. Full scans find files that
   * need a rewrite because a different file has changed.
   */
  let whole = { wideChanges, index: -1, againAtMs: 0 }
  /** The full scan in progress, with the change count and log index at which it started. */
  let round:
    | { wideChanges: number; index: number; files: number; after?: FileId | undefined }
    | undefined
  let failure: DpsError | undefined
  /**
   * Number of extents that the next scan skips, because earlier scans found nothing to do for them.
   */
  let skipped = 0
  /** The time until which no extent is rewritten into the headroom of a node. */
  let pausedUntilMs = 0
  /** The footprints of the extents in the last scan. */
  let footprints = new Map<ExtentNumber, Footprint<Disk>>()
  const paced = new PacedWorker(components, (signal) => step(signal), {
    name: 'rewriter',
    follow: (worker) => [
      components.metadata.onApplied(() => worker.noteChange()),
      components.metadata.onApplied(noteUntidy, [PREFIX.untidyFiles]),
      components.metadata.onApplied(() => void wideChanges++, [PREFIX.purges, PREFIX.policies]),
    ],
    slowsWhenIdle: true,
    retryMinMs: POLL_MS,
    onError: (err) => log.debug({ err }, 'background rewrite failed; retrying'),
  })
  return Object.assign(paced, { reclaimableBytes, compact })

  function noteUntidy(keys: readonly KeyText[] | 'all'): void {
    if (keys === 'all') return
    for (const key of keys) {
      const fileId = untidyFileOfKey(key)
      if (fileId !== undefined) watch(fileId)
    }
  }

  function watch(fileId: FileId): void {
    watched.set(textOf(fileId), fileId)
  }

  /**
   * Runs one scan and its due jobs, and returns the delay until the next scan.
   * @throws the last error of any job, so that `diag workers` shows it
   */
  async function step(signal: AbortSignal): Promise<number> {
    await scan(signal)
    // Keep the pass moving, because a purge may be waiting for it and a restart would start it
    // over.
    if (round !== undefined) paced.noteChange()
    const last = failure
    failure = undefined
    if (last !== undefined) throw last
    return POLL_MS
  }

  async function scan(signal: AbortSignal): Promise<void> {
    const { overview, metadata, clock } = components
    const { index } = overview
    if (index === undefined) return
    const view = await metadata.read({ stale: true, signal })
    latest = view
    extents = await runDue(await inOrder(view, extentJobs(view, index), signal), extents, signal)
    const startMs = clock.monotonicMs()
    if (startMs < scanAtMs) return
    const facts = [view.appliedIndex, ...onlineNodes(), lowNodes().size].join()
    const isDue = [...contents.values()].some(({ dueMs }) => dueMs <= startMs)
    if (facts === scanned && !isDue && round === undefined && !isWholeDue(view)) return
    const jobs = await contentJobs(view, index, signal)
    const restMs = Math.max(
      round ? 0 : SCAN_MS,
      dutyCyclePauseMs(clock.monotonicMs() - startMs, SCAN_SHARE),
    )
    contents = await runDue(jobs, contents, signal)
    scanAtMs = clock.monotonicMs() + restMs
    scanned = facts
  }

  function isWholeDue({ appliedIndex }: View): boolean {
    if (wideChanges !== whole.wideChanges) return true
    return appliedIndex !== whole.index && components.clock.monotonicMs() >= whole.againAtMs
  }

  /**
   * Adds the next files of the full scan to the watch list, starting a new full scan if one is due.
   */
  async function advanceRound(view: View, signal: AbortSignal): Promise<void> {
    if (round === undefined && !isWholeDue(view)) return
    round ??= { wideChanges, index: view.appliedIndex, files: 0 }
    const fileIds = await untidyFiles(view, { after: round.after, limit: ROUND_FILES, signal })
    for (const fileId of fileIds) watch(fileId)
    round.files += fileIds.length
    round.after = fileIds.at(-1)
    if (fileIds.length === ROUND_FILES) return
    const restMs = Math.min(DAY_MS, round.files * WHOLE_MS_PER_FILE)
    whole = { ...round, againAtMs: components.clock.monotonicMs() + restMs }
    round = undefined
  }

  /** Yields the edited and public large files that may need a rewrite, with their segments. */
  async function* filesToScan(view: View, signal: AbortSignal) {
    await advanceRound(view, signal)
    const turn = yieldEvery(TURN_FILES)
    for (const [text, fileId] of [...watched]) {
      await turn()
      watched.delete(text)
      wasted.delete(text)
      const segments = segmentsOf(view, fileId)
      if (segments !== undefined) yield { fileId, segments }
    }
  }

  /**
   * Runs the jobs that are due and returns the updated schedule. A failing job does not block the
   * others.
   */
  async function runDue(
    jobs: readonly Job[],
    before: Schedule,
    signal: AbortSignal,
  ): Promise<Schedule> {
    const { clock } = components
    const nowMs = clock.monotonicMs()
    const schedule: Schedule = new Map()
    for (const { key, waitMs, isHeld, run } of jobs) {
      const time = before.get(key) ?? { dueMs: nowMs + waitMs, retryMs: QUIET_MS }
      schedule.set(key, time)
      if (time.dueMs > clock.monotonicMs() || isHeld?.()) continue
      try {
        if (!(await run(signal))) time.dueMs = Number.POSITIVE_INFINITY
      } catch (err) {
        signal.throwIfAborted()
        // The data is a published folder or has too many short chunks, so retrying won't help.
        const isUnsuitable = toDpsError(err).code === 'INVALID_ARGUMENT'
        time.dueMs = isUnsuitable ? Number.POSITIVE_INFINITY : clock.monotonicMs() + time.retryMs
        time.retryMs = Math.min(RETRY_MS_MAX, 2 * time.retryMs)
        if (!isUnsuitable) failure = toDpsError(err)
      }
    }
    return schedule
  }

  function extentJobs(view: View, index: Extents): ExtentJob[] {
    const policyOf = policiesOf(view)
    const nodes = takers()
    const staying = stayingNodes()
    const isDue = (group: Parameters<typeof needsRewrite>[0] & Parameters<typeof isStranded>[0]) =>
      needsRewrite(group, policyOf, nodes) ||
      isStranded(group, (peerId) => isDrained(view, peerId), staying)
    let low = lowNodes()
    const isPressed = (of: ExtentGroup | ExtentRecord) =>
      peersOf(of).some((peerId) => low.has(peerId))
    const groups = new Set(
      index.groups().filter((group) => isDue(group) || (group.hasDeadBytes && isPressed(group))),
    )
    const limit = groups.size * LOOKED_AT_MAX
    const numbers = index.extentsIn(groups, limit, skipped)
    const online = onlineNodes()
    let space = storing()
    const jobs = numbers.flatMap((extent): ExtentJob | never[] => {
      const record = extentOf(view, extent)
      if (record === undefined || components.isDamaged?.(extent)) return []
      const { version, coding, sizeBytes } = record
      // Full disks can lend their reserve to only one rewrite at a time, so one holder does them all.
      const isOurs =
        coding !== undefined && isPressed(record)
          ? peersOf(record).find((peerId) => online.has(peerId)) === self
          : isTurn(record, extent, online)
      if (!isOurs) return []
      const group = {
        ...record,
        ...coding,
        needed: coding?.needed ?? 0,
        policies: policyNamesOf(record),
      }
      const isOnlyForSpace = !isDue(group)
      const waitMs = coding === undefined && sizeBytes < EXTENT_BYTES ? QUIET_MS : 0
      // The key includes the erasure code, because a policy's code can change too, and the number
      // of nodes, so that an added disk ends the backoff.
      const code = possibleCode(policyNamesOf(record), policyOf, nodes)
      const shards = code ? code.data + code.parity : copiesWanted(policyNamesOf(record), policyOf)
      const shardBytes = Math.min(EXTENT_BYTES, sizeBytes) / (code?.data ?? 1)
      // A write that ran out of space would leave garbage where space is needed most. Stale slices
      // may contain purged data, so they don't wait.
      const lacksSpace = () =>
        isShort(space, shards, () => spaceToRewrite(shardBytes)) ||
        (components.clock.monotonicMs() < pausedUntilMs && isShort(space, shards, headroomOf))
      const isHeld = () => (isOnlyForSpace ? !isPressed(record) : !coding?.isStale && lacksSpace())
      const run = async (signal: AbortSignal) => {
        // A busy node rewrites faster than it collects garbage.
        if (components.collected && isShort(space, shards, headroomOf))
          await raceSignal(components.collected(), signal)
        return rewriteExtent(extent, version, { isOnlyForSpace, signal }).finally(() => {
          space = storing()
          low = lowNodes()
        })
      }
      const key = `extent ${extent} ${version} ${code?.data} ${code?.parity} ${nodes}`
      return { key, waitMs, isHeld, run, extent, rank: yieldOf(record) }
    })
    jobs.sort((a, b) => b.rank - a.rank)
    const isIdle = jobs.every(({ key }) => extents.get(key)?.dueMs === Infinity)
    if (isIdle) skipped = numbers.length === limit ? skipped + limit : 0
    return jobs
  }

  /**
   * Orders the jobs with {@link fullestFirst} if this node has several disks. Those that there was no
   * time to sample are left for a later scan.
   */
  async function inOrder(view: View, jobs: ExtentJob[], signal: AbortSignal): Promise<Job[]> {
    const known = footprints
    footprints = new Map()
    const hasWork = jobs.some(({ key }) => extents.get(key)?.dueMs !== Infinity)
    if (!components.store?.hasSeveral || jobs.length < 2 || !hasWork) return jobs
    const untilMs = components.clock.monotonicMs() + SAMPLING_MS
    // Consecutive extents tend to be on the same disk, so start with an even sample.
    for (const { extent } of new Set([...sampleOf(jobs, SAMPLES ** 2), ...jobs])) {
      if (!known.has(extent) && components.clock.monotonicMs() > untilMs) continue
      // An unreadable extent is reported by its job.
      const footprint =
        known.get(extent) ??
        (await footprintOf(view, extent, signal).catch(() => new Map<Disk, number>()))
      signal.throwIfAborted()
      footprints.set(extent, footprint)
    }
    const items = jobs.flatMap((job) => {
      const footprint = footprints.get(job.extent)
      return footprint ? { ...job, footprint } : []
    })
    const waitingBytes = new Map<Disk, number>()
    for (const [disk, bytes] of items.flatMap(({ footprint }) => [...footprint]))
      waitingBytes.set(disk, (waitingBytes.get(disk) ?? 0) + bytes)
    const freeBytes = new Map<Disk, number>()
    for (const [disk, bytes] of waitingBytes) {
      const stats = await disk.stats({ signal }).catch(() => undefined)
      if (stats === undefined) continue
      // Garbage collection lags behind, so whatever is not waiting for a rewrite counts as free.
      const isAll = items.length === jobs.length && jobs.length < LOOKED_AT_MAX
      freeBytes.set(disk, stats.leftBytes + (isAll ? stats.usedBytes - bytes : 0))
    }
    return fullestFirst(items, freeBytes)
  }

  /** Estimates how much of an extent's full copy is on each of this node's disks. */
  async function footprintOf(
    view: View,
    extent: ExtentNumber,
    signal: AbortSignal,
  ): Promise<Footprint<Disk>> {
    const footprint = new Map<Disk, number>()
    const { coding, sizeBytes } = extentOf(view, extent)!
    if (coding !== undefined) return footprint
    const fileIds: FileId[] = []
    for await (const page of contentsOfExtents(view, [extent], { signal })) fileIds.push(...page)
    const blocks = await blocksOf(sampleOf(fileIds, SAMPLES).map(cidOfBytes), signal)
    const digests = sampleOf(blocks, SAMPLES).map(({ digest }) => digest)
    for (const disk of await components.store!.disksOf(digests)) {
      if (disk) footprint.set(disk, (footprint.get(disk) ?? 0) + sizeBytes / digests.length)
    }
    return footprint
  }

  async function contentJobs(view: View, index: Extents, signal: AbortSignal): Promise<Job[]> {
    const jobs: Job[] = []
    const low = lowNodes()
    const online = onlineNodes()
    const add = (fileId: FileId, first: FileId, without: readonly Segment[], waitMs: number) => {
      const record = extentWith(view, first)
      if (record === undefined || !isTurn(record, fileId.at(-1)!, online)) return
      const cid = cidOfBytes(fileId)
      const run = (signal: AbortSignal) => rewriteFile(view, cid, without, signal)
      jobs.push({ key: `${cid} ${cidOfBytes(first)} ${without.length} ${waitMs}`, waitMs, run })
    }
    for await (const { fileId, segments } of filesToScan(view, signal)) {
      const { without, isUrgent } = compactionOf(view, fileId, segments) ?? {}
      if (without === undefined) continue
      watch(fileId)
      if (!isUrgent) wasted.set(textOf(fileId), without)
      const isPressed = unusedBytesOn(view, without, (peerId) => low.has(peerId)) > 0
      add(fileId, segments[0]!.fileId, without, isUrgent || isPressed ? 0 : REST_MS)
    }
    const large = index.extentsLargerThan(EXTENT_BYTES).sort((a, b) => a - b)
    for await (const fileIds of large.length === 0
      ? []
      : contentsOfExtents(view, large, { signal })) {
      for (const fileId of fileIds) if (needsSegments(view, fileId)) add(fileId, fileId, [], 0)
    }
    return jobs
  }

  function onlineNodes(): Set<string> {
    const nodes = components.writes.nodes()
    return new Set(nodes.flatMap(({ peerId, isOnline }) => (isOnline ? peerId : [])))
  }

  /** Returns the number of nodes that store files and are not drained, including offline ones. */
  function stayingNodes(): number {
    return components.writes.nodes().filter(({ isCounted }) => isCounted).length
  }

  function storing(): ClusterNode[] {
    return components.writes.nodes().filter(({ isCounted, isOnline }) => isCounted && isOnline)
  }

  function lowNodes(): Set<string> {
    return new Set(storing().flatMap((node) => (isLowOnSpace(node) ? node.peerId : [])))
  }

  /**
   * Returns the number of nodes that can currently store a slice.
   * @param holders nodes that count even if they are full
   */
  function takers(holders: readonly string[] = []): number {
    return storing().filter(({ peerId, freeBytes }) => freeBytes > 0 || holders.includes(peerId))
      .length
  }

  function reclaimableBytes(isMeant: (peerId: string) => boolean): number {
    const inSlices = deadBytesOn(components.overview.index?.groups() ?? [], isMeant)
    return inSlices + (latest ? unusedBytesOn(latest, [...wasted.values()].flat(), isMeant) : 0)
  }

  async function* compact(isMeant: (peerId: string) => boolean, options: AbortOptions) {
    const { overview, metadata, clock } = components
    const { signal = new AbortController().signal } = options
    const groups = () =>
      (overview.index?.groups() ?? []).filter((group) => deadBytesOn([group], isMeant) > 0)
    const isInBackground = (group: ExtentGroup) =>
      group.isStale || peersOf(group).some((peerId) => lowNodes().has(peerId))
    // Racing with the holders would write everything twice, and need twice the free space.
    for (let last = { bytes: Infinity, atMs: 0 }; groups().some(isInBackground); yield) {
      const bytes = deadBytesOn(groups(), isMeant)
      if (bytes < last.bytes) last = { bytes, atMs: clock.monotonicMs() }
      else if (clock.monotonicMs() - last.atMs > TAKE_OVER_MS) break
      await delay(WATCH_MS, { signal })
    }
    let first: DpsError | undefined
    const attempt = (job: Promise<unknown>) =>
      job.catch((error) => {
        signal.throwIfAborted()
        first ??= toDpsError(error)
      })
    for (const extent of overview.index?.extentsIn(new Set(groups()), Infinity) ?? []) {
      const record = extentOf(await metadata.read({ stale: true, signal }), extent)
      if (record?.coding === undefined || record.coding.sizeBytes === record.sizeBytes) continue
      if (components.isDamaged?.(extent)) continue
      const job = rewriteExtent(extent, record.version, { isOnlyForSpace: true, signal })
      if ((await attempt(job)) === false)
        first ??= new DpsError('UNAVAILABLE', 'too few disks are left for the erasure code')
      yield
    }
    for (let after: FileId | undefined, isDone = false; !isDone; ) {
      const view = await metadata.read({ stale: true, signal })
      const fileIds = await untidyFiles(view, { after, limit: TURN_FILES, signal })
      for (const fileId of fileIds) {
        const { without = [], isUrgent } =
          compactionOf(view, fileId, segmentsOf(view, fileId) ?? [], 'manual') ?? {}
        if (isUrgent || unusedBytesOn(view, without, isMeant) === 0) continue
        wasted.set(textOf(fileId), without)
        watch(fileId)
        yield
        await attempt(rewriteFile(view, cidOfBytes(fileId), without, signal))
      }
      after = fileIds.at(-1)
      isDone = fileIds.length < TURN_FILES
    }
    return first
  }

  /**
   * Checks whether this node is responsible for a job. `number` selects one of the extent's
   * reachable, non-pending holders.
   */
  function isTurn({ holders }: ExtentRecord, number: number, online: ReadonlySet<string>): boolean {
    const able = holders.filter(({ peerId, state }) => state !== 'pending' && online.has(peerId))
    return able[number % able.length]?.peerId === self
  }

  async function rewriteExtent(
    extent: ExtentNumber,
    version: number,
    { isOnlyForSpace, signal }: { isOnlyForSpace: boolean; signal: AbortSignal },
  ): Promise<boolean> {
    // The scan may have been hours ago, and rewriting a changed extent would only produce garbage.
    const view = await components.metadata.read({ stale: true, signal })
    const record = extentOf(view, extent)
    if (record?.version !== version) return true
    const policies = policyNamesOf(record)
    const cids: CID[] = []
    for await (const fileIds of contentsOfExtents(view, [extent], { signal })) {
      cids.push(...fileIds.filter((id) => sliceNumber(record, id) === undefined).map(cidOfBytes))
    }
    // An oversized file is split into segments first.
    if (record.sizeBytes > EXTENT_BYTES && cids.some(({ bytes }) => needsSegments(view, bytes))) {
      return true
    }
    const code = possibleCode(policies, policiesOf(view), takers(record.coding && peersOf(record)))
    const counted = stayingNodes()
    const isPurged = record.coding?.slices.some((fileId) => purgeOf(view, fileId) !== undefined)
    // Wait until an offline or full node can store its slice, because full copies would take twice
    // the space in the meantime.
    if (code === undefined && !isPurged && possibleCode(policies, policiesOf(view), counted)) {
      throw new DpsError('UNAVAILABLE', 'not enough nodes are available for erasure coding')
    }
    const blocks = await blocksOf(cids, signal)
    const isCoded = code !== undefined && isWorthCoding(blocks, code)
    if (!isCoded && record.coding === undefined) return code === undefined
    const members = record.holders.filter(({ peerId }) => isMember(view, peerId))
    // A drain may leave fewer nodes than the extent has copies now.
    const copiesMax = members.some(({ peerId }) => isDrained(view, peerId)) ? counted : Infinity
    const copies = copiesOfRewrite(view, policies, Math.min(copiesOn(record, members), copiesMax))
    const inPlace = inPlaceOf(record, isCoded ? code.data : 1)
    // Without enough members for the code, full copies would take more space than they free.
    if (isOnlyForSpace && inPlace === undefined) return false
    const wanted = { ...copies, inPlace, ...(isCoded && { copiesMin: code.parity + 1 }) }
    pausedUntilMs = components.clock.monotonicMs() + tightPauseMs(record.sizeBytes)
    await writing({ wanted, signal }, async (write) => {
      const writer = write.beginExtent({ isCoded })
      for await (const run of loadedRuns(blocks)) await writer.add(run)
      const { written, copies, problem } = await writer.end(cids)
      checkCopies(copies, wanted, problem)
      await write.execute({
        type: 'rewriteExtent',
        transactionId: write.id,
        extent,
        version,
        written,
      })
    })
    log.debug({ extent, coded: isCoded }, 'rewrote an extent')
    return true
  }

  /** Returns the manifests and chunks of the given objects, without duplicates. */
  async function blocksOf(cids: readonly CID[], signal: AbortSignal): Promise<UnloadedBlock[]> {
    const blocks = new Map<string, UnloadedBlock>()
    for (const cid of cids) {
      const load = components.writes.loader(cid, signal)
      const skip = (digest: Uint8Array) => blocks.has(`manifest ${digestKey(digest)}`)
      for await (const { digest, kind, sizeBytes } of treeBlocks(cid, load, { signal, skip })) {
        blocks.set(`${kind} ${digestKey(digest)}`, {
          digest: digest.slice(),
          kind,
          sizeBytes,
          load,
        })
      }
    }
    return [...blocks.values()]
  }

  async function rewriteFile(
    view: View,
    cid: CID,
    without: readonly Segment[],
    signal: AbortSignal,
  ): Promise<boolean> {
    const fileId = cid.bytes
    const content = contentOf(view, fileId)
    if (content === undefined || content.vault !== undefined) return true
    const copiesNow = copiesCount(view, fileId, (peerId) => isMember(view, peerId))
    const wanted = copiesOfContent(view, cid, content, copiesNow)
    if (wanted.isWhole) checkSpaceToJoin(view, fileId, components.writes.nodes(), wanted)
    else if (without.length > 0) wanted.inPlace = inPlaceOfSegments(view, without)
    const isDropped = (segment: { fileId: FileId }) =>
      content.extent !== undefined ||
      without.some((each) => isSameFile(each.fileId, segment.fileId))
    return writing({ wanted, signal }, async (write) => {
      await rewriteContent(write, cid, content, { sources: [cid], without: isDropped })
      wasted.delete(textOf(fileId))
      log.debug({ cid: String(cid) }, 'rewrote a file')
      // If the segments have not changed, another attempt would not change them either.
      return false
    })
  }

  async function writing<T>(
    init: Omit<WriteInit, 'caller'>,
    work: (write: Write) => Promise<T>,
  ): Promise<T> {
    if (takers(init.wanted.inPlace?.holders) < init.wanted.copiesMin) {
      throw new DpsError(
        'UNAVAILABLE',
        'not enough nodes are available to store the required copies',
      )
    }
    const write = await components.writes.begin({ ...init, caller: undefined })
    try {
      return await work(write)
    } finally {
      write.close()
    }
  }
}

function textOf(fileId: FileId): string {
  return Buffer.from(fileId).toString('latin1')
}

function policyNamesOf({ policies }: ExtentRecord): string[] {
  return policies.map(({ policy }) => policy)
}

/**
 * Checks that a holder has not been removed from the cluster, because extents may still list former
 * members. A node without a record counts as a member, because node records are not created until
 * the cluster record is.
 */
function isMember(view: View, peerId: string): boolean {
  return readNode(view, peerId)?.state !== 'removed'
}

/** Checks whether a member has to hand its files to the others. */
function isDrained(view: View, peerId: string): boolean {
  const record = readNode(view, peerId)
  return (
    record !== undefined &&
    record.state !== 'removed' &&
    (record.draining || record.kind === 'witness')
  )
}

/** Checks whether too few nodes for `shards` copies or slices have the given free space. */
function isShort(
  nodes: readonly ClusterNode[],
  shards: number,
  bytesOf: (capacityBytes: number) => number,
): boolean {
  const able = nodes.filter(({ freeBytes, capacityBytes }) => freeBytes >= bytesOf(capacityBytes))
  return able.length < Math.min(shards, nodes.length)
}
