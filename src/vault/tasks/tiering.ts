/** Moves contents between the disks of the cluster and a vault: out when they are cold, in when they are lost or wanted again. */

import type { CID } from 'multiformats/cid'
import {
  type AbortOptions,
  batches,
  confirmedNow,
  DAY_MS,
  DpsError,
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
  coldRuleOf,
  coldTotalsOf,
  copiesCount,
  extentWith,
  type FileId,
  isNamed,
  isSlice,
  isVaultSound,
  keepingPolicies,
  listNodes,
  listVaults,
  localBytesOf,
  pathsOf,
  type SizedContent,
  storedAs,
  storedPolicies,
  tierGroups,
  type VaultRecord,
  type View,
} from '../../metadata/index.js'
import { copiesOfContent, rewriteContent } from '../../write/index.js'
import { TURN_LOOKUPS } from '../repository/checked-db.js'
import type { ScratchTable } from '../repository/scratch.js'
import { isRefusal } from '../stores/store.js'
import { writeCatalog } from './catalog.js'
import { copyFiles, isListed, placeOfFile, readAllBack } from './copy-files.js'
import { renewLocks } from './locks.js'
import { recallLoader } from './recall-loader.js'
import { addProblem, LISTED_MAX, type TaskOptions } from './report.js'
import type { TurnComponents, VaultTurn } from './turn.js'

/** Contents in one command. */
export const CONTENTS_AT_ONCE = 256
/** After this many bytes, contents become cold although more are due, so that a full cluster gets room soon. */
const COOLED_BYTES = 256 * 2 ** 20
/** Each such step writes a catalog, so the steps double up to this size. */
const COOLED_BYTES_MAX = 8 * 2 ** 30
/** Limits the memory for a step with tiny files. */
const COOLED_FILES_MAX = 20_000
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

/** Reads only the contents that are due. For those that have just got a cold policy, the time without reads begins now. */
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
  if (hasNewPolicies(vault, await coldPolicies(view, vault, options))) work.cool ||= 1
  return { ...work, scanMs: clock.monotonicMs() - startMs }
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

async function lostTest(member: TurnComponents, view: View): Promise<(fileId: FileId) => boolean> {
  const members = new Set(
    (await listNodes(view)).filter(({ state }) => state !== 'removed').map(({ peerId }) => peerId),
  )
  const reported = new Set(member.reportedLost().map(keyOf))
  return (fileId) =>
    copiesCount(view, fileId, (peerId) => members.has(peerId)) === 0 ||
    (reported.size > 0 && storedAs(view, fileId).some((part) => reported.has(keyOf(part))))
}

/** The cold contents that no longer belong in their vault. Any vault stands in for one that fails. */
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
    if (vault === undefined || !sources.includes(vault) || !isNamed(sample)) continue
    if (vault === coldRuleOf(view, sample)?.vault) continue
    for await (const file of contents()) yield { ...file, sizeBytes: file.content.sizeBytes }
  }
}

/** The groups of contents that will become cold in this vault, `afterMs` after their `usedAtMs`. */
async function* waitingGroups(view: View, vault: VaultRecord, options: AbortOptions) {
  if (vault.settings.isReadOnly) return
  for await (const { sample, contents } of tierGroups(view, options)) {
    const rule = sample.vault === undefined ? coldRuleOf(view, sample) : undefined
    // A later read may not have been noted.
    if (rule?.vault === vault.name)
      yield { contents, afterMs: rule.afterMs + NOTED_SHARE * rule.afterMs }
  }
}

/** Begins the time without reads for those of the contents that have no date, or a wrong one. */
async function date(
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
  return policies.filter(([, { cold }]) => cold?.vault === vault.name).map(([name]) => name)
}

function hasNewPolicies({ settings, state }: VaultRecord, policies: readonly string[]): boolean {
  return !settings.isReadOnly && policies.join() !== state.datedPolicies.join()
}

/** The index of tiers lacks the contents that had a policy before it got its cold rule. This reads the records of all. */
async function dateUnlisted(turn: VaultTurn): Promise<void> {
  const { member, vault, options } = turn
  const view = await turn.view()
  const policies = await coldPolicies(view, vault, options)
  async function* waiting() {
    for await (const page of allContents(view, options))
      yield* page.filter(
        ({ content }) =>
          content.vault === undefined && coldRuleOf(view, content)?.vault === vault.name,
      )
  }
  if (policies.some((name) => !vault.state.datedPolicies.includes(name)))
    await date(member, waiting(), options)
  // The rest of the state stays, because this turn has not looked at the vault yet.
  if (hasNewPolicies(vault, policies)) await turn.note({ ...vault.state, datedPolicies: policies })
}

/** The holders are released only after every byte was read back from the vault, and the catalog names the content. */
export async function cool(turn: VaultTurn, request: TaskOptions): Promise<void> {
  const { repository, vault } = turn
  await dateUnlisted(turn)
  await turn.look({ isBrief: true })
  await turn.checkNothingRefused()
  const failed = new Failures(turn)
  const all = await dueContents(turn, failed)
  if (all.size === 0) return failed.report(request)
  if (coldTotalsOf(await turn.view(), vault.name).lost > 0) {
    throw new DpsError('FAILED_PRECONDITION', 'it takes no more of them while it lacks some', {
      hint: 'if it is an older copy, connect the right disk. List the files: dps-node repair ls',
    })
  }
  await renewLocks(turn)
  for await (const due of growingSteps(all.values())) {
    const unread = await copyFiles(turn, due)
    await (await turn.packer()).flush()
    repository.reader.forget()
    const unreturned = await readAllBack(turn, due)
    const verified: FileId[] = []
    for (const file of due) {
      const { fileId } = file
      if (!unreturned.has(file) && (await isListed(turn, fileId, { isReliably: true })))
        verified.push(fileId)
      else failed.add(fileId, unread.get(file) ?? 'the vault has not returned its bytes')
    }
    if (verified.length > 0) await writeCatalog(turn, { held: verified })
    await release(turn, verified)
  }
  await turn.note({})
  await failed.report(request)
}

/** The contents that must become cold, sorted as they were packed. */
async function dueContents(turn: VaultTurn, failed: Failures): Promise<ScratchTable<SizedContent>> {
  const { member, repository, vault, options } = turn
  const view = await turn.view()
  const isLost = await lostTest(member, view)
  const due = repository.index.scratch.table<SizedContent>()
  for await (const { contents, afterMs } of waitingGroups(view, vault, options)) {
    const unused = () => contents({ fromMs: 1, untilMs: confirmedNow(member.clock) - afterMs + 1 })
    await date(member, unused(), options)
    for await (const { fileId, content } of unused()) {
      if (isLost(fileId)) failed.add(fileId, 'no member has it')
      else {
        // A file comes after its segments, which make room step by step.
        const place = `${Number(content.extent === undefined)}${await placeOfFile(turn, fileId)}`
        await due.push({ fileId, sizeBytes: localBytesOf(view, fileId) }, place)
      }
    }
  }
  return due
}

async function* growingSteps(files: AsyncIterable<SizedContent>): AsyncGenerator<SizedContent[]> {
  let step: SizedContent[] = []
  let bytes = 0
  let bytesMax = COOLED_BYTES
  for await (const file of files) {
    bytes += file.sizeBytes
    if (step.push(file) < COOLED_FILES_MAX && bytes < bytesMax) continue
    yield step
    step = []
    bytes = 0
    bytesMax = Math.min(2 * bytesMax, COOLED_BYTES_MAX)
  }
  if (step.length > 0) yield step
}

async function release(
  { member, vault, options }: VaultTurn,
  all: readonly FileId[],
): Promise<void> {
  const { id, turn } = vault
  for (let at = 0; at < all.length; ) {
    const fileIds = all.slice(at, at + CONTENTS_AT_ONCE)
    at += (await member.metadata.execute({ type: 'coolContents', id, turn, fileIds }, options))
      .looked
  }
}

/** Gives contents holders again. After a rebuild that is all of them, except those with a cold policy. */
export async function recall(turn: VaultTurn, request: TaskOptions): Promise<void> {
  const { isAsked } = request
  const { member, repository, vault, options } = turn
  await turn.look({ onlyReads: true, isBrief: !isAsked })
  const view = await turn.view()
  const failed = new Failures(turn)
  const { scratch } = repository.index
  const cold = scratch.table<FileId>()
  const byPolicies = new Map<string, ScratchTable<TieredContent>>()
  // So after a rebuild. Then no node gives up any bytes, and nothing needs to be read back.
  const isUnplaced = (fileId: FileId) =>
    storedAs(view, fileId).every((part) => extentWith(view, part)?.holders.length === 0)
  async function* wanted() {
    if (isAsked || mayHaveLost(member)) yield* lostContents(member, view, options)
    yield* unwantedCold(view, vault, options)
  }
  const pace = yieldEvery(TURN_LOOKUPS)
  for await (const file of wanted()) {
    const { fileId, content } = file
    await pace()
    const problem = await isListed(turn, fileId).then(
      (isWhole) => (isWhole ? undefined : "the vault doesn't have all of it"),
      (error) => problemOf(turn, error),
    )
    if (problem !== undefined) {
      failed.add(fileId, problem)
    } else if (
      content.vault === undefined &&
      coldRuleOf(view, content)?.vault === vault.name &&
      isUnplaced(fileId)
    )
      await cold.push(fileId)
    else {
      const key = [Number(content.vault !== undefined), ...keepingPolicies(content)].join()
      if (!byPolicies.has(key)) byPolicies.set(key, scratch.table())
      await byPolicies.get(key)!.push(file, await placeOfFile(turn, fileId))
    }
  }
  // Their snapshot may expire.
  if (cold.size > 0 && !vault.settings.isReadOnly) await writeCatalog(turn, { held: cold.values() })
  for await (const fileIds of batches(cold.values(), CONTENTS_AT_ONCE)) await release(turn, fileIds)
  // Lost files sort first, because the room may not suffice for the cold ones.
  for (const key of [...byPolicies.keys()].sort()) {
    async function* weighted() {
      for await (const file of byPolicies.get(key)!.values())
        yield { file, sizeBytes: file.sizeBytes + CONTENT_BYTES }
    }
    for await (const run of runs(weighted(), RECALLED_BYTES)) {
      await fetchTogether(
        turn,
        run.map(({ file }) => file),
        failed,
      )
      await renewLocks(turn)
    }
  }
  await failed.report(request)
}

/** Whether it is worth reading the records of all contents for {@link lostContents}. */
export function mayHaveLost({ hasUnreadable, reportedLost }: TurnComponents): boolean {
  return hasUnreadable() || reportedLost().length > 0
}

/** @throws if the cluster is full or the vault is away, which would stop the other files too */
async function fetchTogether(
  turn: VaultTurn,
  files: readonly TieredContent[],
  failed: Failures,
): Promise<void> {
  const [{ fileId, content }] = files as [TieredContent]
  const wanted = copiesOfContent(await turn.view(), cidOfBytes(fileId), content, 1)
  const init = { wanted, caller: undefined, loadFirst: recallLoader(turn, files) }
  const write = await turn.member.writes.begin({ ...init, ...turn.options })
  let stop: unknown
  try {
    await forEachConcurrently(RECALLED_AT_ONCE, files, async (file) => {
      if (stop !== undefined) return
      try {
        await rewriteContent(write, cidOfBytes(file.fileId), file.content)
        turn.report.files++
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
  if (stop !== undefined) throw stop
}

/** The message of an error that concerns one file. @throws all other errors */
async function problemOf({ repository, options }: VaultTurn, error: unknown): Promise<string> {
  const { code, message } = toDpsError(error)
  if (isRefusal(error)) await repository.checkInPlace(options)
  else if (!['DATA_LOSS', 'NOT_FOUND', 'ABORTED'].includes(code)) throw error
  return message
}

/** Counts the contents that a task has left undone, and finds paths for the first ones. */
class Failures {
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

function keyOf(fileId: FileId): string {
  return Buffer.from(fileId).toString('latin1')
}
