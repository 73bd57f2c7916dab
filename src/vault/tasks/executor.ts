/**
 * Carries out the steps of plans. This is the only code that retires an object, deletes one from a vault's store, or
 * releases the cluster's copies of a file. `test/project/architecture.test.ts` enforces that. The one exception is that
 * the command which records a new catalog also retires the cluster's earlier ones.
 *
 * It decides nothing. Each function does the same four things:
 *
 * 1. It revalidates what may have changed since the facts were read. If a precondition has failed, it doesn't act.
 * 2. It asserts the invariants V1 to V7 of docs/internals/vaults.md. A failed assertion ends the task, whose failure
 *    raises an alert. The node keeps running.
 * 3. It logs each step with its reason, and counts it for the audit log.
 * 4. It acts. The task doesn't yield between the first and this, so no other task of the writer can intervene. Other
 *    members are fenced by the token in each command, and other clusters by the catalog.
 */
import { type AbortOptions, assert, batches, plural, readAhead } from '../../base/index.js'
import { cidOfBytes, digestHex, formatCid, sha256 } from '../../content/index.js'
import {
  contentOf,
  extentWith,
  type FileId,
  readFeatureLevel,
  retiredObjects,
  storedAs,
  type VaultState,
  type View,
} from '../../metadata/index.js'
import { encodeHoldLists } from '../format/catalog.js'
import { isObjectName } from '../format/envelope.js'
import type { DeleteStep, PrunePlan, RepackStep } from '../plan/prune.js'
import type { ReleaseStep } from '../plan/release.js'
import { REQUESTS_AT_ONCE } from '../repository/objects.js'
import { type ObjectStore, type StoredVersion, withDeletion } from '../stores/store.js'
import {
  isCatalogStale,
  noteCatalogStale,
  ownCatalog,
  unlessFull,
  writeCatalog,
} from './catalog.js'
import { isListed, soundColdSegments } from './copy-files.js'
import { keyOf } from './overflow.js'
import { confirmationOf, damagedMeanwhile } from './prune-report.js'
import type { PruneSurvey } from './prune-survey.js'
import { hasData, isReviewedUpTo, lastRetired, noteReviewed } from './queue-review.js'
import { CONTENTS_AT_ONCE, type VaultTurn } from './turn.js'

/** Maximum number of names in one command. */
const RETIRED_AT_ONCE = 500
/** Number of objects that are deleted before the writer checks again that it owns the vault. */
const DELETED_AT_ONCE = 64
/** The feature level from which `coolContents` takes `checkedIndex`. */
const CHECKED_INDEX_LEVEL = 2

/** A repack whose needed blobs have been copied into new packs. */
export interface CopiedPack extends RepackStep {
  /** The number of its blobs that were needed when it was copied. */
  readonly copiedBlobs: number
}

export interface ReleasePlan {
  /** It is read twice, and may be a table on the disk. */
  readonly steps: { values(): Iterable<ReleaseStep> | AsyncIterable<ReleaseStep> }
  /** `Repository.losses` from before the vault's copies were verified. */
  readonly losses: number
}

/** Adds a plan to the audit log before its first step, because a prune that is killed can't record what it has done. */
export function auditPlan(turn: VaultTurn, { drops, deletions, repacks }: PrunePlan): void {
  if (drops.length + deletions.length + repacks.length === 0) return
  const steps = `drop ${plural(drops.length, 'snapshot or catalog', 'snapshots or catalogs')}, delete ${plural(deletions.length, 'pack')}, repack ${repacks.length}`
  turn.member.audit({
    task: 'prune',
    subject: `${turn.vault.name}: begins to ${steps}`,
    code: 'OK',
  })
}

/**
 * Retires the snapshots and catalogs that a plan drops.
 *
 * @param confirmation the user's answer to the plan's losses
 * @throws DATA_LOSS if a loss was noticed during the task
 */
export async function dropRoots(
  turn: VaultTurn,
  plan: PrunePlan,
  confirmation: string | undefined,
): Promise<void> {
  assert(
    plan.losses.length === 0 || confirmation === confirmationOf(plan),
    'V6: a plan gives something up without a confirmation',
  )
  for await (const steps of batches(plan.drops, RETIRED_AT_ONCE)) {
    if (turn.hasNewLosses) throw damagedMeanwhile(turn)
    const { newest, complete, catalog, snapshots, foreignCatalogs } = turn.vault.state
    for (const { name, reason } of steps) {
      const isCurrent = name === newest?.name || name === complete?.name || name === catalog
      const isUnreadable = reason === 'corrupt' || reason === 'foreign-key'
      const isOrdinary = reason === 'expired' || reason === 'obsolete'
      assert(!isCurrent || isUnreadable, `V3: the current ${name} is dropped`)
      assert(
        isOrdinary || plan.losses.length > 0 || !hasData(name),
        `V3: ${name} is dropped before it has expired, and nobody was asked`,
      )
    }
    const dropped = steps.filter(({ kind }) => kind === 'snapshot').length
    await retire(turn, steps, {
      snapshots: Math.max(0, snapshots - dropped),
      foreignCatalogs: foreignCatalogs.filter((name) => steps.every((step) => step.name !== name)),
    })
    turn.report.droppedSnapshots += dropped
  }
}

/** Retires packs that no root needs. @throws DATA_LOSS if a loss was noticed during the task */
export async function retireUnused(
  turn: VaultTurn,
  all: readonly DeleteStep[],
  survey: PruneSurvey,
): Promise<void> {
  for await (const steps of batches(all, RETIRED_AT_ONCE)) {
    checkSurvey(turn, survey)
    for (const { name } of steps) assert(!survey.marks.uses.has(name), `V2: ${name} is needed`)
    await retire(turn, steps)
  }
}

/**
 * Retires packs whose blobs have been copied and read back.
 *
 * @param survey without it, every blob of these packs counts as needed
 * @throws DATA_LOSS if a loss was noticed during the task
 */
export async function retireCopied(
  turn: VaultTurn,
  steps: readonly CopiedPack[],
  survey?: PruneSurvey,
): Promise<void> {
  const { repository } = turn
  checkSurvey(turn, survey)
  for (const { name, copiedBlobs } of steps) {
    const needed = survey?.marks.uses.get(name)?.neededBlobs ?? repository.index.pack(name)?.blobs
    assert(copiedBlobs === needed, `V2: ${name} has needed blobs that were not copied`)
  }
  if (steps.length > 0) await retire(turn, steps)
}

function checkSurvey(turn: VaultTurn, survey: PruneSurvey | undefined): void {
  // The survey may have chosen the lost copy of a blob, and not the one in these packs.
  if (turn.hasNewLosses) throw damagedMeanwhile(turn)
  if (survey === undefined) return
  assert(survey.isCurrent, 'V2: other tasks have run since the survey')
  for (const name of turn.repository.names('snapshots'))
    assert(survey.hasFollowed(name), `V2: ${name} was not surveyed`)
}

async function retire(
  turn: VaultTurn,
  steps: readonly { name: string; reason: string }[],
  changes: Partial<VaultState> = {},
): Promise<void> {
  assert(
    !turn.vault.settings.isReadOnly,
    'V5: a cluster retires objects of a vault that it only reads',
  )
  const retired = steps.map(({ name }) => name)
  const wasReviewed = isReviewedUpTo(turn, await lastRetired(turn))
  await turn.changeQueue(changes, { retired })
  record(turn, 'retired', steps)
  for (const name of retired) turn.retired.add(name)
  const last = retired.findLast(hasData)
  if (last && wasReviewed && !turn.hasNewLosses) await noteReviewed(turn, last)
}

/**
 * Deletes objects of the queue's oldest batch from the store.
 *
 * @returns false if Object Lock or a new loss has stopped it
 * @throws FAILED_PRECONDITION if another cluster has taken the vault over, and the errors of the store
 */
export async function deleteQueued(turn: VaultTurn, all: readonly string[]): Promise<boolean> {
  const { report } = turn
  const names = [...all]
  while (names.length > 0) {
    // A cluster that takes over meanwhile must not rely on these packs. A full vault first needs the space to say so.
    if (!isAnnounced(turn, names)) await writeCatalog(turn).catch(unlessFull)
    if (!isAnnounced(turn, names)) await noteCatalogStale(turn)
    await turn.checkOwner()
    const [oldest = []] = retiredObjects(await turn.view(), turn.vault.id, 1)
    if (turn.hasNewLosses) return false
    const { settings, state } = turn.vault
    const isSafe = isAnnounced(turn, names)
    const next = names.splice(0, isSafe ? DELETED_AT_ONCE : REQUESTS_AT_ONCE)
    for (const name of next) assert(oldest.includes(name), `V1: ${name} is not retired`)
    assert(!settings.isReadOnly, 'V5: a cluster deletes from a vault that it only reads')
    assert(isSafe || isCatalogStale(state) || !state.catalog, 'V5: a deletion is not announced')
    assert(report.lockedUntilMs === 0, 'V7: objects are deleted behind a locked one')
    const deleted: { name: string; reason: string }[] = []
    const remove = async (name: string) => {
      const lockedUntilMs = await deleteObject(turn, name)
      if (lockedUntilMs === undefined) deleted.push({ name, reason: 'retired' })
      return lockedUntilMs
    }
    try {
      for await (const untilMs of readAhead(next, remove, REQUESTS_AT_ONCE)) {
        if (untilMs === undefined) continue
        report.lockedUntilMs = Math.max(untilMs, turn.vault.state.lockedUntilMs)
        return false
      }
    } finally {
      record(turn, 'deleted', deleted)
    }
  }
  return true
}

/** Whether the cluster's catalog tells other clusters that these packs are about to be deleted. */
function isAnnounced(turn: VaultTurn, names: readonly string[]): boolean {
  const catalog = ownCatalog(turn)
  // A retired catalog may be the last one that holds the cold files, so a new one comes first if there is space.
  if (catalog === undefined) return false
  const announced = new Set(catalog.deleting)
  // A reinstated pack is in both lists, and the check of a moved vault would then miss it.
  for (const name of catalog.objects) announced.delete(name)
  return names.every((name) => !isObjectName('packs', name) || announced.has(name))
}

/** Deletes all versions of an object. @returns the end of a lock that prevents this */
async function deleteObject(
  { repository, options }: VaultTurn,
  name: string,
): Promise<number | undefined> {
  const store = withDeletion(repository.store)
  do {
    for (const version of repository.versionsOf(name)) {
      const lockedUntilMs = await store.remove(version, options)
      if (lockedUntilMs !== undefined) return lockedUntilMs
    }
  } while (!(await repository.confirmDeleted(name, options)))
  return undefined
}

/** Removes the oldest batch from the queue, after {@link deleteQueued} has deleted all of it. */
export function dequeue(turn: VaultTurn): Promise<void> {
  return turn.changeQueue({}, { isDeleted: true })
}

/** Takes all packs and snapshots out of the queue, one batch at a time. After a crash, the rest is still in doubt. */
export async function reinstate(turn: VaultTurn): Promise<void> {
  const { repository } = turn
  const isStoredSnapshot = (name: string) =>
    isObjectName('snapshots', name) && repository.versionsOf(name).length > 0
  await repository.noteLoss()
  for (const names of retiredObjects(await turn.view(), turn.vault.id)) {
    const snapshots = turn.vault.state.snapshots + names.filter(isStoredSnapshot).length
    const retired = names.filter((name) => !hasData(name))
    await turn.changeQueue({ snapshots, prunedAtMs: 0 }, { retired, isDeleted: true })
    const steps = names.filter(hasData).map((name) => ({ name, reason: 'loss' }))
    record(turn, 'reinstated', steps)
  }
}

/** Deletes the earlier versions of the two pointers, which a bucket with versioning keeps. They contain no data. */
export async function deleteFormerPointers({ repository, options }: VaultTurn): Promise<void> {
  for (const versions of await repository.formerPointers(options)) {
    for (const version of versions)
      if ((await withDeletion(repository.store).remove(version, options)) !== undefined) break
  }
}

/** Deletes a key or a trial object that the caller has just written while it sets up a vault, before any record refers to it. */
export async function discardSetupObject(
  store: ObjectStore,
  version: StoredVersion,
  options: AbortOptions = {},
): Promise<void> {
  assert(version.name.startsWith('keys/'), `V1: ${version.name} is not retired`)
  await withDeletion(store).remove(version, options)
}

/**
 * Lists files in the cluster's catalog, and then makes them cold, so that their holders drop their copies. It skips
 * those whose reason no longer holds.
 *
 * @throws FAILED_PRECONDITION if another cluster has taken the vault over, and the errors of the store
 */
export async function release(turn: VaultTurn, plan: ReleasePlan): Promise<void> {
  const { member, repository, options } = turn
  const { isReadOnly } = turn.vault.settings
  async function* fileIds() {
    for await (const { fileId } of plan.steps.values()) yield fileId
  }
  // The snapshot that has these files may expire, and some have none yet.
  if (!isReadOnly) {
    await writeCatalog(turn, { held: fileIds() })
    const holds = new Set(ownCatalog(turn)?.holds)
    for await (const list of encodeHoldLists(fileIds()))
      assert(holds.has(digestHex(sha256(list))), 'V4: the catalog does not hold a released file')
  }
  for await (const planned of batches(plan.steps.values(), CONTENTS_AT_ONCE)) {
    const view = await turn.view()
    const steps: ReleaseStep[] = []
    for (const step of planned) {
      const { fileId, reason } = step
      const stillHolds =
        reason === 'no-holders'
          ? !hasHolders(view, fileId)
          : repository.losses === plan.losses ||
            (await isListed(turn, fileId, { isReliably: true }))
      if (stillHolds) steps.push(step)
    }
    const { id, name, turn: token } = turn.vault
    for (const { fileId, reason } of steps) {
      assert(reason === 'no-holders' || !isReadOnly, 'V4: copies are released without a catalog')
      await repository.announceRelease(fileId)
    }
    const isForRoom = steps.every(({ reason }) => reason === 'disks-full')
    const command = { type: 'coolContents' as const, id, turn: token, isForRoom }
    for (let rest = steps; rest.length > 0; ) {
      const latest = await turn.view()
      rest = rest.filter((step) => areSkippedStillCold(latest, step, name))
      if (rest.length === 0) break
      const fileIds = rest.map(({ fileId }) => fileId)
      // With it, the command also notices a put that commits after this view.
      const guard = readFeatureLevel(latest) >= CHECKED_INDEX_LEVEL &&
        rest.some(({ skippedSegments }) => skippedSegments?.length) && {
          checkedIndex: latest.appliedIndex,
        }
      const { looked } = await member.metadata.execute({ ...command, ...guard, fileIds }, options)
      rest = rest.slice(looked)
    }
    // The command skips files that were read, or that got another policy.
    const after = await turn.view()
    const released = steps
      .filter(({ fileId }) => contentOf(after, fileId)?.vault === name)
      .map(({ fileId, reason }) => ({ name: formatCid(cidOfBytes(fileId)), reason }))
    record(turn, 'released', released)
    await turn.pass()
  }
}

/**
 * Whether the file still has the cold segments that its read-back left out. A put may have stored their bytes again.
 * Those copies must stay until a later task has read the bytes back, because the vault's copy may have rotted.
 */
function areSkippedStillCold(
  view: View,
  { fileId, skippedSegments = [] }: ReleaseStep,
  vaultName: string,
): boolean {
  if (skippedSegments.length === 0) return true
  const cold = new Set(soundColdSegments(view, fileId, vaultName).map(keyOf))
  return skippedSegments.every((segment) => cold.has(keyOf(segment)))
}

/** Whether any member is a holder of a file or of one of its segments. */
export function hasHolders(view: View, fileId: FileId): boolean {
  return storedAs(view, fileId).some((part) => extentWith(view, part)?.holders.length)
}

/** Writes one log line for each kind of object and reason, and counts the steps for the task's record in the audit log. */
function record(
  turn: VaultTurn,
  action: 'retired' | 'deleted' | 'reinstated' | 'released',
  steps: readonly { name: string; reason: string }[],
): void {
  const groups = new Map<string, string[]>()
  for (const { name, reason } of steps) {
    const kind = action === 'released' ? 'files' : name.slice(0, name.indexOf('/'))
    const what = `${action} ${kind} (${reason})`
    if (groups.get(what)?.push(name) === undefined) groups.set(what, [name])
  }
  for (const [what, names] of groups) {
    // Each backup and each step of offloading replaces a catalog, which loses nothing.
    const isRoutine = what === 'deleted catalogs (retired)'
    turn.member.log[isRoutine ? 'debug' : 'info']({ vault: turn.vault.name, names }, what)
    if (!isRoutine) turn.carriedOut.set(what, (turn.carriedOut.get(what) ?? 0) + names.length)
  }
}
