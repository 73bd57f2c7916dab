/** Moves contents between the disks of the cluster and a vault: out when they are cold, in when they are lost or wanted again. */

import {
  type AbortOptions,
  batches,
  confirmedNow,
  DpsError,
  forEachConcurrently,
  isWrongDate,
  runs,
  toDpsError,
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
  pathsOf,
  type SizedContent,
  storedAs,
  type VaultRecord,
} from '../../metadata/index.js'
import { copiesOfContent, rewriteContent } from '../../write/index.js'
import { isRefusal } from '../stores/store.js'
import { writeCatalog } from './catalog.js'
import { copyFiles, inPackOrder, isListed, readBack } from './copy-files.js'
import { renewLocks } from './locks.js'
import { addProblem, LISTED_MAX } from './report.js'
import type { TurnComponents, VaultTurn } from './turn.js'

/** Contents in one command. */
export const CONTENTS_AT_ONCE = 256
/** After this many bytes, contents become cold although more are due, so that a full cluster gets room soon. */
const COOLED_BYTES = 256 * 2 ** 20
/** Each such step writes a catalog, so the steps double up to this size. */
const COOLED_BYTES_MAX = 8 * 2 ** 30
/** Small files share a write, and so the syncs of the disks. */
const RECALLED_BYTES = 4 * 2 ** 20
const RECALLED_AT_ONCE = 64
/** Reads are noted only once in this share of the time after which a file becomes cold. */
export const NOTED_SHARE = 0.1

interface TieredContent extends SizedContent {
  content: ContentRecord
}

export interface TieringPlan {
  cool: TieredContent[]
  recall: TieredContent[]
  /** The cluster's time at which the next content becomes cold. */
  nextMs: number
  /** The time that reading the records took. */
  scanMs: number
}

/** Reads the records of all contents. For those that have just got a cold policy, the time without reads begins now. */
export async function planTiering(
  member: TurnComponents,
  vault: VaultRecord,
  options: AbortOptions,
): Promise<TieringPlan> {
  const { metadata, clock } = member
  const view = await metadata.read(options)
  const members = new Set(
    (await listNodes(view)).filter(({ state }) => state !== 'removed').map(({ peerId }) => peerId),
  )
  const reported = new Set(member.reportedLost().map(keyOf))
  const isLost = (fileId: FileId) =>
    copiesCount(view, fileId, (peerId) => members.has(peerId)) === 0 ||
    (reported.size > 0 && storedAs(view, fileId).some((part) => reported.has(keyOf(part))))
  const failing = listVaults(view)
    .map(({ name }) => name)
    .filter((name) => !isVaultSound(view, name))
  const plan: TieringPlan = { cool: [], recall: [], nextMs: Number.POSITIVE_INFINITY, scanMs: 0 }
  const startMs = clock.monotonicMs()
  const undated: FileId[] = []
  for await (const page of allContents(view, options)) {
    for (const { fileId, content } of page) {
      if (!isNamed(content) || isSlice(view, fileId)) continue
      const { sizeBytes, usedAtMs } = content
      const found = { fileId, sizeBytes, content }
      const rule = coldRuleOf(view, content)
      const belongsHere = rule?.vault === vault.name
      if (content.vault !== undefined) {
        // Any vault stands in for one that fails.
        const isOwnTask = content.vault === vault.name || failing.includes(content.vault)
        if (isOwnTask && content.vault !== rule?.vault) plan.recall.push(found)
      } else if (isLost(fileId)) plan.recall.push(found)
      else if (!belongsHere || vault.settings.isReadOnly) continue
      else if (usedAtMs === undefined || isWrongDate(usedAtMs, clock.now())) undated.push(fileId)
      else {
        // A later read may not have been noted.
        const dueMs = usedAtMs + (1 + NOTED_SHARE) * rule.afterMs
        if (dueMs <= confirmedNow(clock)) plan.cool.push(found)
        else plan.nextMs = Math.min(plan.nextMs, dueMs)
      }
    }
  }
  plan.scanMs = clock.monotonicMs() - startMs
  for await (const fileIds of batches(undated, CONTENTS_AT_ONCE))
    await metadata.execute({ type: 'noteUse', fileIds }, options)
  return plan
}

/** The holders are released only after every byte was read back from the vault, and the catalog names the content. */
export async function cool(turn: VaultTurn): Promise<void> {
  const { member, repository, vault, options } = turn
  await turn.look()
  await turn.checkNothingRefused()
  if (coldTotalsOf(await turn.view(), vault.name).lost > 0) {
    throw new DpsError('FAILED_PRECONDITION', 'it takes no more of them while it lacks some', {
      hint: 'if it is an older copy, connect the right disk. List the files: dps-node repair ls',
    })
  }
  await renewLocks(turn)
  const plan = await planTiering(member, vault, options)
  const failed = new Map<TieredContent, string>()
  for (const due of growingSteps(await inPackOrder(repository, plan.cool))) {
    const unread = await copyFiles(turn, due)
    await (await turn.packer()).flush()
    repository.reader.forget()
    const verified: FileId[] = []
    for (const file of due) {
      const { fileId } = file
      if ((await readBack(turn, fileId)) && (await isListed(turn, fileId, { isReliably: true })))
        verified.push(fileId)
      else failed.set(file, unread.get(file) ?? 'the vault has not returned its bytes')
    }
    if (verified.length > 0) await writeCatalog(turn, { held: verified })
    await release(turn, verified)
  }
  await turn.note({})
  await reportFailed(turn, failed)
}

function* growingSteps(files: readonly TieredContent[]): Generator<TieredContent[]> {
  let stepBytes = COOLED_BYTES
  for (let end = 0; end < files.length; stepBytes = Math.min(2 * stepBytes, COOLED_BYTES_MAX)) {
    const start = end
    for (let bytes = 0; end < files.length && bytes < stepBytes; end++)
      bytes += files[end]!.sizeBytes
    yield files.slice(start, end)
  }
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
export async function recall(turn: VaultTurn): Promise<void> {
  const { member, repository, vault, options } = turn
  await turn.look({ onlyReads: true })
  const view = await turn.view()
  const plan = await planTiering(member, vault, options)
  const failed = new Map<TieredContent, string>()
  const cold: FileId[] = []
  // So after a rebuild. Then no node gives up any bytes, and nothing needs to be read back.
  const isUnplaced = (fileId: FileId) =>
    storedAs(view, fileId).every((part) => extentWith(view, part)?.holders.length === 0)
  const byPolicies = new Map<string, TieredContent[]>()
  for (const file of await inPackOrder(repository, plan.recall)) {
    const { fileId, content } = file
    const problem = await isListed(turn, fileId).then(
      (isWhole) => (isWhole ? undefined : "the vault doesn't have all of it"),
      (error) => problemOf(turn, error),
    )
    if (problem !== undefined) {
      failed.set(file, problem)
    } else if (
      content.vault === undefined &&
      coldRuleOf(view, content)?.vault === vault.name &&
      isUnplaced(fileId)
    )
      cold.push(fileId)
    else {
      const key = [Number(content.vault !== undefined), ...keepingPolicies(content)].join()
      if (!byPolicies.has(key)) byPolicies.set(key, [])
      byPolicies.get(key)!.push(file)
    }
  }
  // Their snapshot may expire.
  if (cold.length > 0 && !vault.settings.isReadOnly) await writeCatalog(turn, { held: cold })
  await release(turn, cold)
  // Lost files sort first, because the room may not suffice for the cold ones.
  for (const key of [...byPolicies.keys()].sort()) {
    for await (const run of runs(byPolicies.get(key)!, RECALLED_BYTES)) {
      await fetchTogether(turn, run, failed)
      await renewLocks(turn)
    }
  }
  await reportFailed(turn, failed)
}

/** @throws if the cluster is full or the vault is away, which would stop the other files too */
async function fetchTogether(
  turn: VaultTurn,
  files: readonly TieredContent[],
  failed: Map<TieredContent, string>,
): Promise<void> {
  const [{ fileId, content }] = files as [TieredContent]
  const wanted = copiesOfContent(await turn.view(), cidOfBytes(fileId), content, 1)
  const write = await turn.member.writes.begin({ wanted, caller: undefined, ...turn.options })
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
          (problem) => failed.set(file, problem),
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

async function reportFailed(
  turn: VaultTurn,
  failed: ReadonlyMap<TieredContent, string>,
): Promise<void> {
  if (failed.size === 0) return
  const cids = [...failed.keys()].slice(0, LISTED_MAX).map(({ fileId }) => cidOfBytes(fileId))
  const paths = await pathsOf(await turn.view(), cids, { ...turn.options, limit: 1 })
  for (const [{ fileId }, reason] of failed) {
    const cid = formatCid(cidOfBytes(fileId))
    addProblem(turn.report, paths.get(cid)?.[0] ?? cid, reason)
  }
}

function keyOf(fileId: FileId): string {
  return Buffer.from(fileId).toString('latin1')
}
