/** Turns the plan of a prune into messages for the user. */
import { hash } from 'node:crypto'
import { DpsError, plural } from '../../base/index.js'
import { retiredObjects } from '../../metadata/index.js'
import { snapshotIdOf } from '../format/snapshot.js'
import type { OrphanedFiles, PruneFacts, SnapshotFact, UnreadableObject } from '../plan/facts.js'
import type { DeleteStep, DropStep, Loss, Obstacle, PrunePlan, RepackStep } from '../plan/prune.js'
import { bytesOfVersions } from '../stores/store.js'
import { HIDDEN_TEXT, namelessText } from './branches.js'
import { LISTED_MAX, type ReportedPlan, type ReportedStep } from './report.js'
import { rollbackOf, type VaultTurn } from './turn.js'

const DROP_REASONS: Record<DropStep['reason'], string> = {
  expired: 'it has expired',
  obsolete: 'it no longer protects anything',
  abandoned: 'it belongs to a previous cluster or a diverged history (--abandoned)',
  unreplaced: 'you are giving it up even though no later snapshot replaces it',
  corrupt: 'it is missing or damaged, and you are giving it up',
  'foreign-key': 'only a previous cluster can read it (--abandoned)',
}
const DELETE_REASONS: Record<DeleteStep['reason'], string> = {
  unused: 'no remaining snapshot or cold file needs it',
  corrupt: 'it is damaged, and you are giving it up (--force)',
}
const REPACK_REASONS: Record<RepackStep['reason'], string> = {
  wasteful: 'less than half of it is needed',
  'partly-unused': 'part of it is no longer needed',
  unreliable: 'it is damaged, or its deletion had already started',
  small: 'the vault has too many small packs',
}

/** Returns one line of text for each loss that a plan would cause. */
export function lossLines({ losses }: Pick<PrunePlan, 'losses'>): string[] {
  return losses.flatMap(linesOf)
}

/**
 * Returns a hash of a plan's losses, which ties the user's confirmation to exactly the list that
 * was shown.
 */
export function confirmationOf(plan: Pick<PrunePlan, 'losses'>): string {
  const orphans = plan.losses.find((loss) => loss.kind === 'orphans')
  return hash('sha256', JSON.stringify([lossLines(plan).sort(), orphans?.files.digest]), 'hex')
}

function linesOf(loss: Loss): string | string[] {
  switch (loss.kind) {
    case 'rollback':
      return loss.description
    case 'object':
      return unreadableText(loss.object)
    case 'unreplaced-snapshot':
      return `${describeSnapshot(loss.snapshot)}, which may contain files that are not in later snapshots`
    case 'broken-snapshot':
      return `the files whose names are missing from ${describeSnapshot(loss.snapshot)}`
    case 'abandoned-snapshots':
      return `${plural(loss.count, 'earlier snapshot')} from before the drive was rolled back or rebuilt`
    case 'holds':
      return `the protection of ${plural(loss.count, 'cold file')} from a previous cluster or from before a rollback`
    case 'unclaimed-packs':
      return `intact data that only the missing file lists refer to, which stays lost even if those lists are recovered: ${plural(loss.count, 'whole pack')}, and parts of others`
    case 'hold-list':
      return "a list of a previous cluster's cold files is missing or damaged"
    case 'file-lists':
      return 'some of its file lists are missing or damaged'
    case 'file':
      return `${loss.name}: the parts that currently can't be restored, in all snapshots`
    case 'pack':
      return `${loss.name} is damaged`
    case 'orphans':
      return orphanLines(loss.files)
  }
}

function unreadableText({ name, kind, condition }: UnreadableObject): string {
  if (condition === 'foreign-key')
    return `${name} is encrypted with a key that only a previous cluster has`
  if (kind === 'snapshot') return `${name} is damaged`
  return `${name}, which may protect cold files of a previous cluster or of another copy of the vault, is missing or damaged`
}

function orphanLines({ count, paths, nameless, hidesFiles }: OrphanedFiles): string[] {
  return [
    nameless > 0 && namelessText(nameless),
    ...paths.map(
      (path) => `${path}: this version is neither on the drive nor in any remaining snapshot`,
    ),
    count > paths.length && `and ${plural(count - paths.length, 'more file')}`,
    hidesFiles && HIDDEN_TEXT,
  ].filter((line) => typeof line === 'string')
}

/** Describes a snapshot for the user by its id and time. */
export function describeSnapshot({ id, timeMs }: SnapshotFact): string {
  return `the snapshot ${id} from ${new Date(timeMs).toISOString()}`
}

/**
 * Builds the report for `vault prune --dry-run`. It includes the objects that earlier tasks have
 * already queued for deletion.
 */
export async function reportedPlan(
  turn: VaultTurn,
  plan: PrunePlan,
  { snapshots, usage }: PruneFacts,
): Promise<ReportedPlan> {
  const queued = retiredObjects(await turn.view(), turn.vault.id).flat()
  const reported: ReportedPlan = { steps: [], stepCount: 0, freedBytes: 0, copiedBytes: 0 }
  const add = (action: ReportedStep['action'], name: string, reason: string, neededBytes = 0) => {
    const storedBytes = bytesOfVersions(turn.repository.versionsOf(name))
    const freedBytes = Math.max(0, storedBytes - Math.round(neededBytes))
    reported.freedBytes += freedBytes
    reported.copiedBytes += Math.round(neededBytes)
    if (reported.stepCount++ < LISTED_MAX) reported.steps.push({ action, name, reason, freedBytes })
  }
  for (const { kind, name, reason } of plan.drops) {
    const snapshot = snapshots.find((each) => each.name === name)
    const which = snapshot ? describeSnapshot(snapshot) : `the ${kind} ${snapshotIdOf(name)}`
    add('delete', name, `${which}: ${DROP_REASONS[reason]}`)
  }
  for (const { name, reason } of plan.deletions) add('delete', name, DELETE_REASONS[reason])
  const repacks = new Map(plan.repacks.map(({ name, reason }) => [name, reason]))
  for (const { name, neededBytes } of usage.packs)
    if (repacks.has(name)) add('repack', name, REPACK_REASONS[repacks.get(name)!], neededBytes)
  for (const name of queued)
    add(
      'delete',
      name,
      'an earlier task queued it for deletion; it will be kept if it is locked or needed again',
    )
  return reported
}

/**
 * Creates the error for an obstacle that prevents a prune. Where an option can override the
 * obstacle, the hint gives the command that lists what would be lost.
 */
export function obstacleError(turn: VaultTurn, { loss, option }: Obstacle): DpsError {
  const what = lossLines({ losses: [loss] }).join()
  if (option === 'force') return uncertainUsageError(turn, what)
  if (option === 'abandoned') return neededByOthers(turn, what)
  const name = loss.kind === 'object' ? loss.object.name : what
  return new DpsError(
    'FAILED_PRECONDITION',
    `${name} in the vault '${turn.vault.name}' is intact, but this version of dps-node could not read it`,
    {
      hint: 'try again. If this persists, install the latest version. To give it up, along with any files that only it lists, move it out of the vault',
    },
  )
}

/**
 * Creates the DATA_LOSS error for a prune that can't determine which data the vault still needs.
 */
export function uncertainUsageError(turn: VaultTurn, why: string): DpsError {
  const { vault } = turn
  return new DpsError(
    'DATA_LOSS',
    `can't determine which data the vault '${vault.name}' still needs: ${why}`,
    {
      hint: `${rollbackOf(turn) ? 'connect the right disk; ' : ''}if a backup doesn't fix this, see what you would have to give up: dps-node vault prune ${vault.name} --force`,
    },
  )
}

/**
 * Creates the DATA_LOSS error for a prune that stopped because corruption was found while it was
 * running.
 */
export function corruptMeanwhile({ vault: { name } }: VaultTurn): DpsError {
  return new DpsError('DATA_LOSS', `damaged data was found while pruning the vault '${name}'`, {
    hint: `the prune will be retried automatically. To repair as much as possible, run a backup: dps-node vault run ${name}`,
  })
}

/** Creates the error for data that a prune must keep because another cluster may still need it. */
export function neededByOthers({ vault }: VaultTurn, what: string): DpsError {
  return new DpsError('FAILED_PRECONDITION', what, {
    hint: `if no other cluster uses this vault any more, see what you would give up: dps-node vault prune ${vault.name} --abandoned`,
  })
}
