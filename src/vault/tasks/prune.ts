/**
 * The `prune` task, which deletes the data that no snapshot or cold file needs. This file only
 * connects three parts: `PruneSurvey` gathers the facts, `planPrune` decides, and the executor
 * acts. See docs/internals/vaults.md.
 */

import { hash } from 'node:crypto'
import { contentOf, isOnlySegment, purges, type View } from '../../metadata/index.js'
import type { PruneFacts } from '../plan/facts.js'
import { type PrunePlan, planPacks, planPrune } from '../plan/prune.js'
import { hasUnreviewedBranch, reviewBranches } from './branches.js'
import { unlessFull, writeCatalog } from './catalog.js'
import { auditPlan, deleteFormerPointers, dropRoots, retireUnused } from './executor.js'
import { beginSurvey, endSurvey, hasEnoughToGain } from './prune-gain.js'
import {
  confirmationOf,
  corruptMeanwhile,
  describeSnapshot,
  lossLines,
  neededByOthers,
  obstacleError,
  reportedPlan,
  uncertainUsageError,
} from './prune-report.js'
import { PruneSurvey } from './prune-survey.js'
import { repackAll } from './repack.js'
import { LISTED_MAX, type TaskOptions } from './report.js'
import { deleteRetired, reinstateIfNeeded } from './retired.js'
import type { LocalPages } from './survey.js'
import type { VaultTurn } from './turn.js'

/**
 * The tasks whose failure suggests that the vault is full. If one of them fails, a prune runs no
 * matter how little space it would free.
 */
const URGENT_AFTER: readonly string[] = ['backup', 'cool', 'prune']

/**
 * Deletes unneeded data from a vault. A scheduled prune surveys the vault only if that is likely to
 * be worthwhile, and otherwise just deletes the objects that are already retired. A dry run only
 * reports the plan, and writes nothing to the store.
 *
 * @throws DATA_LOSS or FAILED_PRECONDITION if it is uncertain which data the vault needs, and any
 *   error from the store
 */
export async function prune(turn: VaultTurn, request: TaskOptions): Promise<void> {
  const { prunedAtMs, purges, failures } = turn.vault.state
  const isUrgent =
    request.isAsked ||
    prunedAtMs === 0 ||
    failures.some(({ task, isUnreadable }) => URGENT_AFTER.includes(task) && !isUnreadable) ||
    purges !== (await purgesOf(await turn.view()))
  // This lists all packs, so a lost pack is detected within a day.
  await turn.refresh()
  await turn.checkNothingRefused()
  await turn.checkNothingNewer()
  const hasReinstated = await reinstateIfNeeded(turn, request)
  if (isUrgent || hasReinstated || hasUnreviewedBranch(turn) || (await hasEnoughToGain(turn))) {
    const { store: states, done } = await turn.member.history.openStates(turn.options)
    return surveyAndPrune(turn, request, (name) => states.intact(name)).finally(done)
  }
  await emptyQueue(turn)
  await deleteFormerPointers(turn)
  await turn.commit({ prunedAtMs: turn.member.clock.now() })
}

async function surveyAndPrune(
  turn: VaultTurn,
  request: TaskOptions,
  local: LocalPages,
): Promise<void> {
  const { member, repository, report } = turn
  await (await turn.view()).checkFiles?.()
  const beganMs = member.clock.now()
  const storedBytes = repository.storedBytes - turn.grownBytes
  const purged = await purgesOf(await turn.view())
  const isPurging = purged !== (turn.lacksCatalog ? '' : turn.vault.state.purges)
  const packs = await repository.packNames()
  if (!request.dryRun) await writeCatalog(turn, { isCompacted: true }).catch(unlessFull)
  const survey = new PruneSurvey(turn, { rules: request, packs, isPurging, local })
  try {
    await survey.read()
    const facts = survey.facts()
    const plan = planPrune(facts, request)
    if ('loss' in plan) throw obstacleError(turn, plan)
    await turn.checkNothingRefused()
    reportLosses(turn, request, facts, plan)
    if (request.dryRun) {
      report.plan = await reportedPlan(turn, plan, facts)
      return
    }
    if (plan.losses.length > 0 && request.confirmation !== confirmationOf(plan)) {
      report.confirmation = confirmationOf(plan)
      return
    }
    await beginSurvey(turn)
    const isThorough = await carryOut(turn, request, plan, survey)
    if (packs.some((name) => !repository.index.pack(name))) await repository.index.sweep()
    report.freedBytes = Math.max(0, storedBytes + turn.grownBytes - repository.storedBytes)
    if (isPurging && !isThorough)
      throw uncertainUsageError(turn, 'damaged packs may still contain purged data')
    if (isPurging && facts.usage.holds.hasPurged && !request.abandoned)
      throw neededByOthers(
        turn,
        'a purged file was kept because it is a cold file of a previous cluster or of an older copy of the vault',
      )
  } finally {
    survey.close()
  }
  await endSurvey(turn, beganMs)
  await turn.commit({ prunedAtMs: member.clock.now(), purges: purged })
}

/**
 * Executes a prune's plan: it drops roots, deletes unused packs, and then repacks.
 *
 * @returns false if a corrupt pack was kept that would otherwise have been deleted or repacked
 */
async function carryOut(
  turn: VaultTurn,
  request: TaskOptions,
  plan: PrunePlan,
  survey: PruneSurvey,
): Promise<boolean> {
  const plannedAt = survey.isCurrent ? turn.pauses : undefined
  auditPlan(turn, plan)
  await survey.catchUp()
  await dropRoots(turn, plan, request.confirmation)
  survey.forgetDropped()
  await emptyQueue(turn)
  await reviewBranches(turn, () => survey.marks.overlay(['own']), survey.snapshots)
  await survey.catchUp()
  // Plan the packs again after a pause, because other tasks may now need more blobs.
  const packs = plannedAt === turn.pauses ? plan : planPacks(survey.facts(), request)
  // Deletions come first, because a full vault has no space for new packs.
  await retireUnused(turn, packs.deletions, survey)
  await emptyQueue(turn)
  await repackAll(turn, packs.repacks, survey)
  await deleteFormerPointers(turn)
  const { index } = turn.repository
  return packs.sparedPacks === 0 && packs.repacks.every(({ name }) => !index.pack(name))
}

/**
 * Deletes as many retired objects as possible.
 *
 * @throws DATA_LOSS if a loss was detected during the task
 */
async function emptyQueue(turn: VaultTurn): Promise<void> {
  await deleteRetired(turn)
  if (turn.hasNewLosses) throw corruptMeanwhile(turn)
}

function reportLosses(
  { report }: VaultTurn,
  { abandoned }: TaskOptions,
  { snapshots, usage }: PruneFacts,
  plan: PrunePlan,
): void {
  const lines = lossLines(plan)
  report.losses = lines.slice(0, LISTED_MAX)
  if (lines.length > LISTED_MAX) report.losses.push(`and ${lines.length - LISTED_MAX} more`)
  report.heldFiles = abandoned ? 0 : usage.holds.files
  for (const snapshot of abandoned ? snapshots : []) {
    if (snapshot.isOwn || !usage.roots.has(snapshot.name)) continue
    report.findings.push(
      `${describeSnapshot(snapshot)} is kept until a later one is complete and undamaged`,
    )
  }
}

/**
 * Returns a hash of all purges. It changes with each purge, and again when the last file stops
 * using a segment that contains purged data.
 */
export async function purgesOf(view: View): Promise<string> {
  const all = await purges(view)
  const text = all
    .map(({ fileId, timeMs }) => {
      const isKept = isOnlySegment(contentOf(view, fileId))
      return `${Buffer.from(fileId).toString('hex')} ${timeMs}${isKept ? ' kept' : ''}`
    })
    .join()
  return text && hash('sha256', text, 'hex')
}
