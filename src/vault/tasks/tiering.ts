/**
 * Finds the files that must move between the disks and a vault, and implements the `recall` task,
 * which brings files back. `cool.ts` moves them in the other direction.
 *
 * Finding work must be cheap, because the writer polls for it. So it reads the tier index, which
 * groups files that are treated alike and orders each group by last use. Files that predate their
 * cold rule or the overflow are not in that index, and `dateUnlisted` adds them in bounded batches.
 * Reads are recorded only occasionally, so a file becomes cold slightly later than its policy says.
 * Finding lost files needs a scan of all content records, which runs only on request or if the
 * cluster reports unreadable files.
 *
 * A recall handles two kinds of files: those that no member has anymore, and cold files that no
 * longer belong in their vault. It stores them through ordinary writes, in pack order so that few
 * requests are needed, and with small files sharing one write. Lost files come first, in case space
 * runs out. After a rebuild, every file is lost, but those with a cold policy are just marked as
 * cold instead of being downloaded.
 *
 * A problem with a single file is reported and doesn't stop the task, whereas a full cluster or an
 * unreachable vault does. A recall yields to other tasks while it writes, because it may be waiting
 * for the space that offloading frees.
 */

import type { CID } from 'multiformats/cid'
import {
  type AbortOptions,
  batches,
  confirmedNow,
  DAY_MS,
  DiskFullError,
  forEachConcurrently,
  isWrongDate,
  runs,
  toDpsError,
  yieldEvery,
} from '../../base/index.js'
import { cidOfBytes, formatCid } from '../../content/index.js'
import {
  allContents,
  type ContentRecord,
  coldParts,
  coldRuleOf,
  coldVaultOf,
  contentOf,
  copiesCount,
  EXTENT_BYTES,
  type FileId,
  isNamed,
  isSegment,
  isSlice,
  isVaultHealthy,
  listNodes,
  listVaults,
  needsLastUseTime,
  pathsOf,
  type SizedContent,
  segmentedFiles,
  segmentsOf,
  storagePolicies,
  storedAs,
  storedPolicies,
  tierGroups,
  type VaultRecord,
  type View,
} from '../../metadata/index.js'
import { copiesOfContent, rewriteContent } from '../../write/index.js'
import { planRelease, type ReleaseStep } from '../plan/release.js'
import { TURN_LOOKUPS } from '../repository/checked-db.js'
import type { ScratchTable } from '../repository/scratch.js'
import { isRefusal } from '../stores/store.js'
import { isListed, placeOfFile } from './copy-files.js'
import { hasHolders, release } from './executor.js'
import { keyOf, OverflowSteps } from './overflow.js'
import { recallLoader } from './recall-loader.js'
import { addProblem, LISTED_MAX, type TaskOptions } from './report.js'
import { CONTENTS_AT_ONCE, type TurnComponents, type VaultTurn } from './turn.js'

/** Maximum number of content records that one task scans to fill in the tier index. */
const DATED_AT_ONCE = 100_000
/**
 * The placeholder in `VaultState.datedPolicies` that stands for the overflow, which applies to all
 * policies.
 */
const ANY_POLICY = '*'
/**
 * Target size of one write during a recall, in bytes. Small files are batched into one write, so
 * that they share its disk syncs.
 */
const RECALLED_BYTES = 4 * 2 ** 20
const RECALLED_AT_ONCE = 64
/**
 * The fixed cost of each file in a write, expressed in bytes. It limits the number of tiny files
 * per write.
 */
const CONTENT_BYTES = 2048
/**
 * The granularity with which reads are recorded, as a fraction of the time after which an unused
 * file becomes cold.
 */
export const NOTED_SHARE = 0.1

interface TieredContent extends SizedContent {
  content: ContentRecord
}

/** The offloading and recall work that is pending for a vault, according to the tier index. */
export interface TieringWork {
  /**
   * The number of files and segments to offload. It is at least 1 if a policy has just started to
   * use the vault.
   */
  cool: number
  recall: number
  /** The cluster time at which the next file is due for offloading. */
  nextMs: number
  /** How long the scan took, in milliseconds. */
  scanMs: number
}

/**
 * Counts the files that are due to be offloaded or recalled, reading only their records. Files
 * without a last-use time get the current time.
 */
export async function findTieringWork(
  member: TurnComponents,
  vault: VaultRecord,
  options: AbortOptions,
): Promise<TieringWork> {
  const { metadata, clock } = member
  const view = await metadata.read({ ...options, stale: true })
  for await (const { contents } of waitingGroups(view, vault, options)) {
    await setMissingUseTimes(member, contents({ untilMs: 1 }), options)
    await setMissingUseTimes(member, contents({ fromMs: clock.now() }), options)
  }
  const startMs = clock.monotonicMs()
  const work = { cool: 0, recall: 0, nextMs: Number.POSITIVE_INFINITY }
  for await (const _ of unwantedCold(view, vault, options)) work.recall++
  for await (const { contents, afterMs } of waitingGroups(view, vault, options)) {
    // Every offloading run writes a catalog, so wait a little longer to batch more files together.
    const waitMs = afterMs + Math.min(DAY_MS, NOTED_SHARE * afterMs)
    const untilMs = confirmedNow(clock) - waitMs
    for await (const _ of contents({ fromMs: 1, untilMs })) work.cool++
    for await (const { content } of contents({ fromMs: Math.max(1, untilMs), limit: 1 }))
      work.nextMs = Math.min(work.nextMs, content.usedAtMs! + waitMs)
  }
  if (vault.settings.isOverflow && !vault.settings.isReadOnly) {
    const steps = new OverflowSteps(vault.name, member.pressure)
    work.cool += (await steps.next(view, { ...options, isSmallest: true }))?.files.length ?? 0
  }
  if (hasUndated(vault, await coldPolicies(view, vault, options))) work.cool ||= 1
  return { ...work, scanMs: clock.monotonicMs() - startMs }
}

/** Checks whether a node stores any files that could be moved to the overflow vault. */
export async function canRelieve(view: View, vault: VaultRecord, peerId: string): Promise<boolean> {
  const full = { excessBytes: 1, stepBytes: 1, isHigh: true, isFull: true }
  const steps = new OverflowSteps(vault.name, () => new Map([[peerId, full]]))
  if ((await steps.next(view, { isSmallest: true })) !== undefined) return true
  return hasUndated(vault, await coldPolicies(view, vault, {}))
}

/**
 * Yields the lost files, which are neither cold nor stored on any member. This scans all content
 * records.
 */
export async function* lostContents(
  member: TurnComponents,
  view: View,
  options: AbortOptions,
): AsyncGenerator<TieredContent> {
  const isLost = await lostTest(member, view)
  for await (const page of allContents(view, options)) {
    for (const { fileId, content } of page) {
      if (content.vault !== undefined || !isNamed(content) || isSlice(view, fileId)) continue
      if (isLost(fileId)) yield { fileId, sizeBytes: content.sizeBytes, content }
    }
  }
}

/**
 * Returns a function that checks whether a file is lost from the cluster, because it has no copy on
 * any current member or its last holders reported it as lost.
 */
export async function lostTest(
  member: TurnComponents,
  view: View,
): Promise<(fileId: FileId) => boolean> {
  const members = new Set(
    (await listNodes(view)).filter(({ state }) => state !== 'removed').map(({ peerId }) => peerId),
  )
  const reported = new Set(member.reportedLost().map(keyOf))
  return (fileId) =>
    copiesCount(view, fileId, (peerId) => members.has(peerId)) === 0 ||
    (reported.size > 0 && storedAs(view, fileId).some((part) => reported.has(keyOf(part))))
}

/**
 * Yields the cold files that should be recalled, both from this vault and from any unhealthy vault
 * that it can replace as a source. Also yields cold segments with a fault, because their files may
 * not need the missing data.
 */
async function* unwantedCold(
  view: View,
  { name }: VaultRecord,
  options: AbortOptions,
): AsyncGenerator<TieredContent> {
  const sources = listVaults(view)
    .map((vault) => vault.name)
    .filter((each) => each === name || !isVaultHealthy(view, each))
  for await (const { sample, contents } of tierGroups(view, options)) {
    const { vault } = sample
    if (vault === undefined || !sources.includes(vault)) continue
    const isFaultySegment = sample.fault !== undefined && isSegment(sample)
    if (!isFaultySegment && vault === coldRuleOf(view, sample)?.vault) continue
    for await (const file of contents()) yield { ...file, sizeBytes: file.content.sizeBytes }
  }
}

/**
 * Yields the groups in the tier index whose files are waiting to be offloaded to this vault. A file
 * is due `afterMs` after its `usedAtMs`.
 */
export async function* waitingGroups(view: View, vault: VaultRecord, options: AbortOptions) {
  if (vault.settings.isReadOnly) return
  for await (const { sample, contents } of tierGroups(view, options)) {
    const rule = sample.vault === undefined ? coldRuleOf(view, sample) : undefined
    // Add a margin, because a more recent read may not have been recorded.
    if (rule?.vault === vault.name && Number.isFinite(rule.afterMs))
      yield { contents, afterMs: rule.afterMs + NOTED_SHARE * rule.afterMs }
  }
}

/**
 * Sets the last-use time to now for the given files whose recorded time is missing or implausible.
 */
export async function setMissingUseTimes(
  { metadata, clock }: TurnComponents,
  contents: AsyncIterable<Omit<TieredContent, 'sizeBytes'>>,
  options: AbortOptions,
): Promise<void> {
  async function* undated() {
    for await (const { fileId, content } of contents)
      if (!content.usedAtMs || isWrongDate(content.usedAtMs, clock.now())) yield fileId
  }
  for await (const fileIds of batches(undated(), CONTENTS_AT_ONCE))
    await metadata.execute({ type: 'noteUse', fileIds }, options)
}

async function coldPolicies(view: View, vault: VaultRecord, options: AbortOptions) {
  const policies = [...(await storedPolicies(view, options))]
  const names = policies.filter(([, { cold }]) => cold?.vault === vault.name).map(([name]) => name)
  return vault.settings.isOverflow ? [ANY_POLICY, ...names] : names
}

function hasUndated({ settings, state }: VaultRecord, policies: readonly string[]): boolean {
  const isDone = policies.join() === state.datedPolicies.join() && state.datedUntil === undefined
  return !settings.isReadOnly && !isDone
}

/**
 * Adds the next batch of older files to the tier index, and records how far the scan has got. The
 * index is missing files that were stored before their policy got its cold rule, or before the
 * overflow was set up.
 */
export async function dateUnlisted(turn: VaultTurn): Promise<void> {
  const { member, vault, options } = turn
  const { name, settings, state } = vault
  const view = await turn.view()
  const policies = await coldPolicies(view, vault, options)
  if (!hasUndated(vault, policies)) return
  const isNew = policies.some((policy) => !state.datedPolicies.includes(policy))
  const isWaiting = (content: ContentRecord) =>
    settings.isOverflow
      ? needsLastUseTime(view, content)
      : coldRuleOf(view, content)?.vault === name
  let datedUntil: FileId | undefined
  async function* waiting(after: FileId | undefined) {
    let read = 0
    for await (const page of allContents(view, { ...options, after })) {
      yield* page.filter(({ content }) => content.vault === undefined && isWaiting(content))
      read += page.length
      if (read < DATED_AT_ONCE) continue
      datedUntil = page.at(-1)!.fileId
      return
    }
  }
  if (isNew || state.datedUntil !== undefined)
    await setMissingUseTimes(member, waiting(isNew ? undefined : state.datedUntil), options)
  // Pass the whole state unchanged, because this turn has not listed the vault yet, so the
  // repository's counts may be stale.
  await turn.commit({ ...state, datedPolicies: policies, datedUntil })
}

/**
 * Downloads lost files, and files that should no longer be cold, from the vault and stores them in
 * the cluster again. After a rebuild, that means all files except those with a cold policy.
 */
export async function recall(turn: VaultTurn, request: TaskOptions): Promise<void> {
  const { isAsked } = request
  const { member, repository, vault, options } = turn
  await turn.refresh({ onlyReads: true, isBrief: !isAsked })
  const view = await turn.view()
  const failed = new FailedContents(turn)
  const { scratch } = repository.index
  const { losses } = repository
  const cold = scratch.table<ReleaseStep>()
  const byPolicies = new Map<string, ScratchTable<TieredContent>>()
  /**
   * The cold segments that can only be recalled together with their files. `isWhole` is true if
   * this vault has the complete segment.
   */
  const withFiles = new Map<string, { fileId: FileId; isWhole: boolean }>()
  const isLost = await lostTest(member, view)
  /**
   * After a rebuild, a file with a cold policy is not downloaded. It is marked as cold if the vault
   * lists all of its blobs.
   */
  const releaseOf = (fileId: FileId) => {
    const content = contentOf(view, fileId)
    if (content === undefined || content.vault !== undefined) return undefined
    if (coldRuleOf(view, content, vault.name)?.vault !== vault.name) return undefined
    const facts = { fileId, hasHolders: hasHolders(view, fileId), isForRoom: false }
    return planRelease({ ...facts, vaultCopy: 'listed' })
  }
  /**
   * Marks a file's lost segments as cold if the vault has them, which is possible even if the file
   * is in no snapshot.
   *
   * @returns true if that repairs the file
   */
  const coolSegments = async (fileId: FileId) => {
    const parts = storedAs(view, fileId).filter((part) => !coldVaultOf(view, part) && isLost(part))
    let left = parts.length
    for (const part of segmentsOf(view, fileId) ? parts : []) {
      const step = releaseOf(part)
      if (step === undefined || (await lackOf(turn, part)) !== undefined) continue
      await cold.push(step)
      left--
    }
    return left === 0
  }
  async function* wanted() {
    if (isAsked || mayHaveLost(member)) yield* lostContents(member, view, options)
    yield* unwantedCold(view, vault, options)
  }
  const pace = yieldEvery(TURN_LOOKUPS)
  for await (const file of wanted()) {
    const { fileId, content, sizeBytes } = file
    await pace()
    await turn.yield()
    const problem = await lackOf(turn, fileId)
    const isColdSegment = content.vault !== undefined && isSegment(content)
    const step = problem === undefined ? releaseOf(fileId) : undefined
    if (step !== undefined) await cold.push(step)
    else if (isColdSegment && (problem !== undefined || sizeBytes > EXTENT_BYTES))
      withFiles.set(keyOf(fileId), { fileId, isWhole: problem === undefined })
    else if (content.vault === undefined && (await coolSegments(fileId))) continue
    else if (problem !== undefined) failed.add(fileId, problem)
    else {
      const key = [Number(content.vault !== undefined), ...storagePolicies(content)].join()
      if (!byPolicies.has(key)) byPolicies.set(key, scratch.table())
      await byPolicies.get(key)!.push(file, await placeOfFile(turn, fileId))
    }
  }
  if (cold.size > 0) {
    if (!vault.settings.isReadOnly) await turn.checkNothingNewer()
    await release(turn, { steps: cold, losses })
  }
  // Lost files sort first, because there may not be enough free space for the cold ones too.
  for (const key of [...byPolicies.keys()].sort()) {
    async function* weighted() {
      for await (const file of byPolicies.get(key)!.values())
        yield { file, sizeBytes: file.sizeBytes + CONTENT_BYTES }
    }
    for await (const run of runs(weighted(), RECALLED_BYTES)) {
      const files = run.map(({ file }) => file)
      const kept = (fileId: FileId) => keptSegments(view, fileId, isLost)
      // Let other tasks run, because the write may be waiting for the space that offloading frees.
      await turn.yieldDuring(fetchTogether(turn, files, failed, kept))
      await turn.yield({ needsObjects: false })
    }
  }
  if (withFiles.size > 0) await recallWithFiles(turn, withFiles, failed)
  await failed.report(request)
}

/**
 * Returns the reason why a file can't be restored from the vault, or undefined if the pack tables
 * list all of its blobs.
 */
function lackOf(turn: VaultTurn, fileId: FileId): Promise<string | undefined> {
  return isListed(turn, fileId).then(
    (isWhole) => (isWhole ? undefined : 'all or part of it is missing from the vault'),
    (error) => problemOf(turn, error),
  )
}

/**
 * Returns the segments that a partly cold file keeps when it is rewritten, which therefore don't
 * have to be downloaded.
 */
function keptSegments(view: View, fileId: FileId, isLost: (fileId: FileId) => boolean): FileId[] {
  if (coldParts(view, fileId).length === 0) return []
  const [_index, ...segments] = storedAs(view, fileId)
  return segments.filter((segment) => {
    const content = contentOf(view, segment)
    if (content?.vault === undefined) return !isLost(segment)
    return !content.fault && coldRuleOf(view, content)?.vault === content.vault
  })
}

/**
 * Recalls cold segments that can't be recalled on their own, by rewriting the files that depend on
 * them. This applies to earlier versions that are larger than an extent, and to segments for which
 * this vault has only the chunks. Reads the segment lists of all segmented files.
 */
async function recallWithFiles(
  turn: VaultTurn,
  segments: ReadonlyMap<string, { fileId: FileId; isWhole: boolean }>,
  failed: FailedContents,
): Promise<void> {
  const view = await turn.view()
  const isLost = await lostTest(turn.member, view)
  /**
   * For each segment, the last file that was rewritten with its data. The next version of that file
   * shares the data.
   */
  const heirs = new Map<string, FileId>()
  const fetch = async (fileId: FileId, keys: readonly string[]) => {
    const content = contentOf(view, fileId)
    if (content === undefined || !isNamed(content)) return
    const isWhole = keys.every((key) => segments.get(key)!.isWhole)
    const problem = isWhole ? undefined : await lackOf(turn, fileId)
    if (problem !== undefined) return failed.add(fileId, problem)
    const earlier = new Set(keys.map((key) => heirs.get(key)).filter((heir) => heir !== undefined))
    const sources = [...keptSegments(view, fileId, isLost), ...earlier]
    const file = { fileId, content, sizeBytes: content.sizeBytes }
    await turn.yieldDuring(fetchTogether(turn, [file], failed, () => sources))
    if (coldParts(view, fileId).every((part) => !segments.has(keyOf(part.fileId))))
      for (const key of keys) heirs.set(key, fileId)
    await turn.yield({ needsObjects: false })
  }
  for await (const file of segmentedFiles(view, turn.options)) {
    const keys = file.segments.map(({ fileId }) => keyOf(fileId)).filter((key) => segments.has(key))
    if (keys.length > 0) await fetch(file.fileId, keys)
  }
  for (const [key, { fileId }] of segments) {
    const content = contentOf(view, fileId)
    if (content?.vault === undefined || coldRuleOf(view, content)?.vault === content.vault) continue
    if (!isSegment(content)) await fetch(fileId, [key])
    else if (isNamed(content))
      failed.add(fileId, 'another file still refers to its data in cold storage')
  }
}

/**
 * Checks whether any files may be lost, so that the full scan in {@link lostContents} is
 * worthwhile.
 */
export function mayHaveLost({ hasUnreadable, reportedLost }: TurnComponents): boolean {
  return hasUnreadable() || reportedLost().length > 0
}

/**
 * Recalls several files in a single write. A problem with one file is added to `failed`.
 *
 * @param sourcesOf returns the existing files and segments whose data a file can reuse
 * @throws if the cluster is full or the vault is unreachable, which would affect the other files
 *   too
 */
async function fetchTogether(
  turn: VaultTurn,
  files: readonly TieredContent[],
  failed: FailedContents,
  sourcesOf: (fileId: FileId) => FileId[],
): Promise<void> {
  const [{ fileId, content }] = files as [TieredContent]
  // Don't use `turn.view()`, because this may run while the task is paused and has no turn.
  const view = await turn.member.metadata.read(turn.options)
  const wanted = copiesOfContent(view, cidOfBytes(fileId), content, 1)
  const init = { wanted, caller: undefined, loadFirst: recallLoader(turn, files) }
  const write = await turn.member.writes.begin({ ...init, ...turn.options })
  let stop: unknown
  try {
    await forEachConcurrently(RECALLED_AT_ONCE, files, async (file) => {
      if (stop !== undefined) return
      try {
        const sources = sourcesOf(file.fileId).map(cidOfBytes)
        await rewriteContent(write, cidOfBytes(file.fileId), file.content, { sources })
        if (isNamed(file.content)) turn.report.files++
        turn.doneBytes += file.sizeBytes
      } catch (error) {
        await problemOf(turn, error).then(
          (problem) => failed.add(file.fileId, problem),
          (fatal) => {
            stop ??= fatal
          },
        )
      }
    })
  } finally {
    write.close()
  }
  if (stop === undefined) return
  const { reason, message } = toDpsError(stop)
  if (reason !== 'DISK_FULL' || !turn.vault.settings.isOverflow) throw stop
  const hint = 'the files can still be read from the vault. Add a disk, or keep fewer files locally'
  throw new DiskFullError(message, { hint, cause: stop })
}

/** Returns the message of an error that affects only one file, and rethrows any other error. */
async function problemOf({ repository, options }: VaultTurn, error: unknown): Promise<string> {
  const { code, message } = toDpsError(error)
  if (isRefusal(error)) await repository.checkInPlace(options)
  else if (!['DATA_LOSS', 'NOT_FOUND', 'ABORTED'].includes(code)) throw error
  return message
}

/**
 * Counts the files that a task could not process, and keeps the details of the first
 * {@link LISTED_MAX} for its report.
 */
export class FailedContents {
  readonly #turn: VaultTurn
  readonly #first: { cid: CID; reason: string }[] = []
  #others = 0

  constructor(turn: VaultTurn) {
    this.#turn = turn
  }

  /** Records that a file could not be processed, and why. */
  add(fileId: FileId, reason: string): void {
    if (this.#first.length < LISTED_MAX) this.#first.push({ cid: cidOfBytes(fileId), reason })
    else this.#others++
  }

  /**
   * Adds the recorded files to the task's report. Their paths are looked up only if the user
   * started the task, because that scans the whole namespace.
   */
  async report({ isAsked }: TaskOptions): Promise<void> {
    const { report, options } = this.#turn
    const cids = this.#first.map(({ cid }) => cid)
    const paths =
      isAsked && cids.length > 0
        ? await pathsOf(await this.#turn.view(), cids, { ...options, limit: 1 })
        : undefined
    for (const { cid, reason } of this.#first)
      addProblem(report, paths?.get(formatCid(cid))?.[0] ?? formatCid(cid), reason)
    report.problemCount += this.#others
  }
}
