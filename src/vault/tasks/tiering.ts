/** Finds the contents that must move between the disks and a vault, and fetches those that are lost or wanted again. */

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
  hasTimeOfUse,
  isNamed,
  isSegment,
  isSlice,
  isVaultSound,
  keepingPolicies,
  listNodes,
  listVaults,
  pathsOf,
  type SizedContent,
  segmentedFiles,
  segmentsOf,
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

/** The most records that one task reads to complete the index of tiers. */
const DATED_AT_ONCE = 100_000
/** Stands for the overflow in `VaultState.datedPolicies`. */
const ANY_POLICY = '*'
/** Small files share a write, and so the syncs of the disks. */
const RECALLED_BYTES = 4 * 2 ** 20
const RECALLED_AT_ONCE = 64
/** What a content costs besides its bytes, as bytes. It limits the number of tiny files in a write. */
const CONTENT_BYTES = 2048
/** Reads are noted only once in this share of the time after which a file becomes cold. */
export const NOTED_SHARE = 0.1

interface TieredContent extends SizedContent {
  content: ContentRecord
}

/** What the writer has to do, by the index of tiers. */
export interface TieringWork {
  /** The numbers of contents. `cool` is at least 1 if a policy has begun to name the vault. */
  cool: number
  recall: number
  /** The cluster's time at which the next cooling is due. */
  nextMs: number
  /** The time that reading the records took. */
  scanMs: number
}

/** Reads only the contents that are due. For those without a date, the time without reads begins now. */
export async function findTieringWork(
  member: TurnComponents,
  vault: VaultRecord,
  options: AbortOptions,
): Promise<TieringWork> {
  const { metadata, clock } = member
  const view = await metadata.read({ ...options, stale: true })
  for await (const { contents } of waitingGroups(view, vault, options)) {
    await date(member, contents({ untilMs: 1 }), options)
    await date(member, contents({ fromMs: clock.now() }), options)
  }
  const startMs = clock.monotonicMs()
  const work = { cool: 0, recall: 0, nextMs: Number.POSITIVE_INFINITY }
  for await (const _ of unwantedCold(view, vault, options)) work.recall++
  for await (const { contents, afterMs } of waitingGroups(view, vault, options)) {
    // Each cooling writes a catalog. So it waits a little, and takes further contents along.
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

/** Whether a node has contents that may move to the overflow vault. */
export async function canRelieve(view: View, vault: VaultRecord, peerId: string): Promise<boolean> {
  const full = { excessBytes: 1, stepBytes: 1, isHigh: true, isFull: true }
  const steps = new OverflowSteps(vault.name, () => new Map([[peerId, full]]))
  if ((await steps.next(view, { isSmallest: true })) !== undefined) return true
  return hasUndated(vault, await coldPolicies(view, vault, {}))
}

/** The contents that no member has. Reads the records of all contents. */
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
 * The cold contents that no longer belong in their vault. Any vault stands in for one that fails. Also the segments with
 * a fault, because their files may not need what is missing.
 */
async function* unwantedCold(
  view: View,
  { name }: VaultRecord,
  options: AbortOptions,
): AsyncGenerator<TieredContent> {
  const sources = listVaults(view)
    .map((vault) => vault.name)
    .filter((each) => each === name || !isVaultSound(view, each))
  for await (const { sample, contents } of tierGroups(view, options)) {
    const { vault } = sample
    if (vault === undefined || !sources.includes(vault)) continue
    const isFaultySegment = sample.fault !== undefined && isSegment(sample)
    if (!isFaultySegment && vault === coldRuleOf(view, sample)?.vault) continue
    for await (const file of contents()) yield { ...file, sizeBytes: file.content.sizeBytes }
  }
}

/** The groups of contents that will become cold in this vault, `afterMs` after their `usedAtMs`. */
export async function* waitingGroups(view: View, vault: VaultRecord, options: AbortOptions) {
  if (vault.settings.isReadOnly) return
  for await (const { sample, contents } of tierGroups(view, options)) {
    const rule = sample.vault === undefined ? coldRuleOf(view, sample) : undefined
    // A later read may not have been noted.
    if (rule?.vault === vault.name && Number.isFinite(rule.afterMs))
      yield { contents, afterMs: rule.afterMs + NOTED_SHARE * rule.afterMs }
  }
}

/** Begins the time without reads for those of the contents that have no date, or a wrong one. */
export async function date(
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
 * The index of tiers lacks the contents that were there before their policy got its cold rule, or before the overflow.
 * This reads the next records, and notes how far it has come.
 */
export async function dateUnlisted(turn: VaultTurn): Promise<void> {
  const { member, vault, options } = turn
  const { name, settings, state } = vault
  const view = await turn.view()
  const policies = await coldPolicies(view, vault, options)
  if (!hasUndated(vault, policies)) return
  const isNew = policies.some((policy) => !state.datedPolicies.includes(policy))
  const isWaiting = (content: ContentRecord) =>
    settings.isOverflow ? hasTimeOfUse(view, content) : coldRuleOf(view, content)?.vault === name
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
    await date(member, waiting(isNew ? undefined : state.datedUntil), options)
  // The rest of the state stays, because this turn has not looked at the vault yet.
  await turn.note({ ...state, datedPolicies: policies, datedUntil })
}

/** Gives contents holders again. After a rebuild that is all of them, except those with a cold policy. */
export async function recall(turn: VaultTurn, request: TaskOptions): Promise<void> {
  const { isAsked } = request
  const { member, repository, vault, options } = turn
  await turn.look({ onlyReads: true, isBrief: !isAsked })
  const view = await turn.view()
  const failed = new UndoneContents(turn)
  const { scratch } = repository.index
  const { losses } = repository
  const cold = scratch.table<ReleaseStep>()
  const byPolicies = new Map<string, ScratchTable<TieredContent>>()
  /** The cold segments that can't come back by themselves, and whether this vault has all of each one. */
  const withFiles = new Map<string, { fileId: FileId; isWhole: boolean }>()
  const isLost = await lostTest(member, view)
  /** After a rebuild, a file with a cold policy is not downloaded, but becomes cold if the vault lists all of it. */
  const releaseOf = (fileId: FileId) => {
    const content = contentOf(view, fileId)
    if (content === undefined || content.vault !== undefined) return undefined
    if (coldRuleOf(view, content, vault.name)?.vault !== vault.name) return undefined
    const facts = { fileId, hasHolders: hasHolders(view, fileId), isForRoom: false }
    return planRelease({ ...facts, vaultCopy: 'listed' })
  }
  /** The vault may have segments of a file that no snapshot has. @returns whether that mends the file */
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
    await turn.pass()
    const problem = await lackOf(turn, fileId)
    const isColdSegment = content.vault !== undefined && isSegment(content)
    const step = problem === undefined ? releaseOf(fileId) : undefined
    if (step !== undefined) await cold.push(step)
    else if (isColdSegment && (problem !== undefined || sizeBytes > EXTENT_BYTES))
      withFiles.set(keyOf(fileId), { fileId, isWhole: problem === undefined })
    else if (content.vault === undefined && (await coolSegments(fileId))) continue
    else if (problem !== undefined) failed.add(fileId, problem)
    else {
      const key = [Number(content.vault !== undefined), ...keepingPolicies(content)].join()
      if (!byPolicies.has(key)) byPolicies.set(key, scratch.table())
      await byPolicies.get(key)!.push(file, await placeOfFile(turn, fileId))
    }
  }
  if (cold.size > 0) {
    if (!vault.settings.isReadOnly) await turn.checkNothingNewer()
    await release(turn, { steps: cold, losses })
  }
  // Lost files sort first, because the room may not suffice for the cold ones.
  for (const key of [...byPolicies.keys()].sort()) {
    async function* weighted() {
      for await (const file of byPolicies.get(key)!.values())
        yield { file, sizeBytes: file.sizeBytes + CONTENT_BYTES }
    }
    for await (const run of runs(weighted(), RECALLED_BYTES)) {
      const files = run.map(({ file }) => file)
      const kept = (fileId: FileId) => keptSegments(view, fileId, isLost)
      // The write may wait for the room that a cooling makes.
      await turn.passDuring(fetchTogether(turn, files, failed, kept))
      await turn.pass({ needsObjects: false })
    }
  }
  if (withFiles.size > 0) await recallWithFiles(turn, withFiles, failed)
  await failed.report(request)
}

/** Why a content can't be read from the vault, as far as its packs list. */
function lackOf(turn: VaultTurn, fileId: FileId): Promise<string | undefined> {
  return isListed(turn, fileId).then(
    (isWhole) => (isWhole ? undefined : "the vault doesn't have all of it"),
    (error) => problemOf(turn, error),
  )
}

/** The segments that a partly cold file keeps when it is written anew, so that they are not downloaded. */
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
 * Writes files anew without cold segments that can't come back by themselves: an earlier version that is larger than an
 * extent, or a segment of which this vault has only the chunks. Reads the lists of all segmented files.
 */
async function recallWithFiles(
  turn: VaultTurn,
  segments: ReadonlyMap<string, { fileId: FileId; isWhole: boolean }>,
  failed: UndoneContents,
): Promise<void> {
  const view = await turn.view()
  const isLost = await lostTest(turn.member, view)
  /** For each segment, the last file that has got its bytes. The next version shares them. */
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
    await turn.passDuring(fetchTogether(turn, [file], failed, () => sources))
    if (coldParts(view, fileId).every((part) => !segments.has(keyOf(part.fileId))))
      for (const key of keys) heirs.set(key, fileId)
    await turn.pass({ needsObjects: false })
  }
  for await (const file of segmentedFiles(view, turn.options)) {
    const keys = file.segments.map(({ fileId }) => keyOf(fileId)).filter((key) => segments.has(key))
    if (keys.length > 0) await fetch(file.fileId, keys)
  }
  for (const [key, { fileId }] of segments) {
    const content = contentOf(view, fileId)
    if (content?.vault === undefined || coldRuleOf(view, content)?.vault === content.vault) continue
    if (!isSegment(content)) await fetch(fileId, [key])
    else if (isNamed(content)) failed.add(fileId, 'another file still refers to its cold bytes')
  }
}

/** Whether it is worth reading the records of all contents for {@link lostContents}. */
export function mayHaveLost({ hasUnreadable, reportedLost }: TurnComponents): boolean {
  return hasUnreadable() || reportedLost().length > 0
}

/**
 * @param sourcesOf the contents that a file shares
 * @throws if the cluster is full or the vault is away, which would stop the other files too
 */
async function fetchTogether(
  turn: VaultTurn,
  files: readonly TieredContent[],
  failed: UndoneContents,
  sourcesOf: (fileId: FileId) => FileId[],
): Promise<void> {
  const [{ fileId, content }] = files as [TieredContent]
  // It may run while the task pauses, so it has no turn.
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
  const hint = 'they stay readable in the vault. Add a disk, or keep fewer files local'
  throw new DiskFullError(message, { hint, cause: stop })
}

/** The message of an error that concerns one file. @throws all other errors */
async function problemOf({ repository, options }: VaultTurn, error: unknown): Promise<string> {
  const { code, message } = toDpsError(error)
  if (isRefusal(error)) await repository.checkInPlace(options)
  else if (!['DATA_LOSS', 'NOT_FOUND', 'ABORTED'].includes(code)) throw error
  return message
}

/** Counts the contents that a task has left undone, and finds paths for the first ones. */
export class UndoneContents {
  readonly #turn: VaultTurn
  readonly #first: { cid: CID; reason: string }[] = []
  #others = 0

  constructor(turn: VaultTurn) {
    this.#turn = turn
  }

  add(fileId: FileId, reason: string): void {
    if (this.#first.length < LISTED_MAX) this.#first.push({ cid: cidOfBytes(fileId), reason })
    else this.#others++
  }

  /** Only a person reads the paths, and finding them reads all names. */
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
