/**
 * Processes the queue of retired objects, which are waiting to be deleted. It gathers the facts,
 * asks `planQueue` for the next action, and carries it out.
 */
import { DpsError, yieldEvery } from '../../base/index.js'
import { retiredObjects } from '../../metadata/index.js'
import { isObjectName } from '../format/envelope.js'
import { positionsIn } from '../format/pack.js'
import { planQueue, type QueuedObject, type QueueFacts, type QueuePlan } from '../plan/queue.js'
import { TURN_LOOKUPS } from '../repository/checked-db.js'
import { unlessCorrupt, unlessUnreadable } from '../repository/pack-reader.js'
import { foreignCatalogs } from './catalog.js'
import { deleteQueued, dequeue, reinstate } from './executor.js'
import { keepColdFiles } from './holds.js'
import { isReviewedUpTo, lastRetired, noteReviewed } from './queue-review.js'
import { Survey } from './survey.js'
import { rollbackOf, type VaultTurn } from './turn.js'

const REINSTATED_TEXT =
  'it has lost objects, so the objects that were queued for deletion were put back into use'

async function nextAction(
  turn: VaultTurn,
  review: QueueFacts['review'],
  hasListedAllPacks: boolean,
): Promise<QueuePlan> {
  const [names = []] = retiredObjects(await turn.view(), turn.vault.id, 1)
  const batch = names.map((name) => ({
    name,
    kind: kindOf(name),
    hasWaited: !turn.retired.has(name),
    isStored: turn.repository.versionsOf(name).length > 0,
  }))
  return planQueue({ batch, review, hasListedAllPacks, isLocked: turn.report.lockedUntilMs > 0 })
}

function kindOf(name: string): QueuedObject['kind'] {
  if (isObjectName('packs', name)) return 'pack'
  return isObjectName('catalogs', name) ? 'catalog' : 'snapshot'
}

/**
 * Surveys the vault if its deletion queue has not been verified, and puts the retired packs and
 * snapshots back into use if anything is missing. The task must have listed all packs.
 *
 * @returns true if the objects were reinstated
 * @throws FAILED_PRECONDITION if this is a dry run and the objects would have to be reinstated
 */
export async function reinstateIfNeeded(
  turn: VaultTurn,
  { dryRun = false } = {},
): Promise<boolean> {
  const { repository } = turn
  const last = await lastRetired(turn)
  if (last === undefined) return false
  const noted = () => (isReviewedUpTo(turn, last) ? 'whole' : 'unknown')
  let review: QueueFacts['review'] = rollbackOf(turn) === undefined ? noted() : 'own-loss'
  let plan = await nextAction(turn, review, true)
  while (plan.action === 'survey') {
    const { losses } = repository
    review = await reviewQueue(turn)
    if (review === 'whole' && repository.losses === losses) await noteReviewed(turn, last)
    if (review === 'whole') review = noted()
    plan = await nextAction(turn, review, true)
  }
  if (plan.action !== 'reinstate') return false
  if (dryRun) {
    const { name } = turn.vault
    throw new DpsError(
      'FAILED_PRECONDITION',
      `the vault '${name}' has lost objects, so a prune would first have to recover the objects that are queued for deletion`,
      { hint: `before you repeat the dry run, recover them with: dps-node vault check ${name}` },
    )
  }
  const { damage = { message: REINSTATED_TEXT, hasLosses: false } } = turn.vault.state
  // Don't report a loss that has already been reported.
  if (review === 'own-loss' && !damage.hasLosses) {
    // Reset the lock time, because the locks of retired objects were not renewed.
    await turn.commit({ damage: { ...damage, isTreated: false }, lockedUntilMs: 0 })
    turn.report.findings.push(REINSTATED_TEXT)
  }
  await reinstate(turn)
  await turn.refresh()
  return true
}

/** Surveys all roots to find out whether the vault is complete without its retired objects. */
async function reviewQueue(turn: VaultTurn): Promise<QueueFacts['review']> {
  const { member, repository, options } = turn
  const { snapshots, unreadable } = await repository.snapshots(options)
  if (unreadable.length > 0) return 'own-loss'
  await (await turn.view()).checkFiles?.()
  const { store: states, done } = await member.history.openStates(options)
  try {
    const survey = await Survey.of(turn, snapshots, (name) => states.intact(name))
    if (survey.hasLosses) return 'own-loss'
    const foreign = foreignCatalogs(turn)
    const { isKnown } = await keepColdFiles(turn, survey, foreign.valid, [])
    const isWhole = isKnown && survey.isExhaustive && !survey.lacksBlobs
    return isWhole && foreign.unreadable.length === 0 ? 'whole' : 'held-loss'
  } finally {
    done()
  }
}

/**
 * Deletes retired objects, oldest first. It stops at the first locked object or newly detected
 * loss, and does nothing if the queue has not been verified.
 *
 * @param options.isBrief must be true if the task has not listed all packs
 */
export async function deleteRetired(
  turn: VaultTurn,
  { isBrief = false, batchesMax = Number.POSITIVE_INFINITY } = {},
): Promise<void> {
  const review = isReviewedUpTo(turn, await lastRetired(turn)) ? 'whole' : 'unknown'
  const proven = new Set<string>()
  for (let batch = 0; batch < batchesMax; batch++) {
    const plan = await nextAction(turn, review, !isBrief)
    if (plan.action !== 'delete') return
    for (const { names, needsProof } of plan.steps) {
      for (const pack of needsProof ? names : []) await readReplacements(turn, pack, proven)
      if (!(await deleteQueued(turn, names))) return
    }
    await dequeue(turn)
    await turn.yield()
  }
}

/**
 * Verifies that the blobs of a retired pack exist elsewhere, by reading another pack that contains
 * each of them. Packs in `proven` are skipped. Any corruption counts as a new loss.
 */
async function readReplacements(
  turn: VaultTurn,
  retired: string,
  proven: Set<string>,
): Promise<void> {
  const { repository, options } = turn
  const read = await repository.reader.table(retired, options).catch(unlessUnreadable)
  if (read === undefined) return
  const pace = yieldEvery(TURN_LOOKUPS)
  for (const [digest] of positionsIn(read.table)) {
    await pace()
    const name = repository.copiesOf(digest)[0]?.pack.name
    if (name === undefined || proven.has(name)) continue
    if (repository.corruptPacks.has(name)) {
      if (await repository.read(digest, options).catch(unlessCorrupt)) continue
      // The corruption may have spread. Only a survey can tell whether it affects needed data.
      if ((await reviewQueue(turn)) !== 'whole') await repository.noteLoss()
    } else if (!(await repository.readWhole(name, options))) await repository.noteCorrupt(name)
    proven.add(name)
    await turn.yield()
  }
}
