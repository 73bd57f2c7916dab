/**
 * Executes the steps of plans. This is the only code that retires an object, deletes one from a
 * vault's store, or releases the cluster's copies of a file, which
 * `test/project/architecture.test.ts` enforces. The one exception is the command that records a new
 * catalog, which also retires the cluster's earlier catalogs.
 *
 * The executor makes no decisions. Each function does the same four things:
 *
 * 1. It revalidates anything that may have changed since the facts were read. If a precondition no
 *    longer holds, it does nothing.
 * 2. It asserts the invariants V1 to V7 of docs/internals/vaults.md. A failed assertion aborts the
 *    task, which raises an alert. The node keeps running.
 * 3. It logs each step with its reason, and counts it for the audit log.
 * 4. It performs the step. The task doesn't yield between the revalidation and this point, so none
 *    of the writer's other tasks can intervene. Other members are fenced by the token in each
 *    command, and other clusters by the catalog.
 */
import { type AbortOptions, assert, batches, plural, readAhead } from '../../base/index.js'
import { cidOfBytes, digestHex, formatCid, sha256 } from '../../content/index.js'
import {
  contentOf,
  extentWith,
  type FileId,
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
import { confirmationOf, corruptMeanwhile } from './prune-report.js'
import type { PruneSurvey } from './prune-survey.js'
import { hasData, isReviewedUpTo, lastRetired, noteReviewed } from './queue-review.js'
import { CONTENTS_AT_ONCE, type VaultTurn } from './turn.js'

/** Maximum number of objects that one command retires. */
const RETIRED_AT_ONCE = 500
/** Number of objects to delete before the writer checks again that it still owns the vault. */
const DELETED_AT_ONCE = 64

/** A repack step whose needed blobs have been copied into new packs. */
export interface CopiedPack extends RepackStep {
  /** The number of the pack's blobs that were needed at the time it was copied. */
  readonly copiedBlobs: number
}

export interface ReleasePlan {
  /** The release steps. They are iterated more than once, and may come from a table on disk. */
  readonly steps: { values(): Iterable<ReleaseStep> | AsyncIterable<ReleaseStep> }
  /** The value of `Repository.losses` before the vault's copies were verified. */
  readonly losses: number
}

/**
 * Writes a prune's plan to the audit log before the first step runs, because a prune that is killed
 * can't record what it did.
 */
export function auditPlan(turn: VaultTurn, { drops, deletions, repacks }: PrunePlan): void {
  if (drops.length + deletions.length + repacks.length === 0) return
  const steps = `drop ${plural(drops.length, 'snapshot or catalog', 'snapshots or catalogs')}, delete ${plural(deletions.length, 'pack')}, repack ${repacks.length}`
  turn.member.audit({
    task: 'prune',
    subject: `${turn.vault.name}: starting to ${steps}`,
    code: 'OK',
  })
}

/**
 * Retires the snapshots and catalogs that a plan drops, which queues them for deletion.
 *
 * @param confirmation the hash with which the user confirmed the plan's losses
 * @throws DATA_LOSS if a loss was detected during the task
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
    if (turn.hasNewLosses) throw corruptMeanwhile(turn)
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

/**
 * Retires packs that no root needs, which queues them for deletion.
 *
 * @throws DATA_LOSS if a loss was detected during the task
 */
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
 * Retires packs whose needed blobs have been copied into new packs and read back.
 *
 * @param survey determines which blobs are needed. Without it, all blobs of these packs count as
 *   needed.
 * @throws DATA_LOSS if a loss was detected during the task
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
  // After a loss, the survey may have chosen the lost copy of a blob instead of the one in these
  // packs.
  if (turn.hasNewLosses) throw corruptMeanwhile(turn)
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
 * Deletes the given objects from the store. They must be in the oldest batch of the deletion queue.
 *
 * @returns false if Object Lock or a new loss stopped the deletion
 * @throws FAILED_PRECONDITION if another cluster has taken over the vault, and any error from the
 *   store
 */
export async function deleteQueued(turn: VaultTurn, all: readonly string[]): Promise<boolean> {
  const { report } = turn
  const names = [...all]
  while (names.length > 0) {
    // Announce the deletion, so that a cluster that takes over doesn't rely on these packs. A full
    // vault must first free space for the announcement.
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

/** Checks whether the cluster's catalog announces the deletion of these packs to other clusters. */
function isAnnounced(turn: VaultTurn, names: readonly string[]): boolean {
  const catalog = ownCatalog(turn)
  // A retired catalog may be the last one that holds the cold files, so a new one is written first
  // if there is space.
  if (catalog === undefined) return false
  const announced = new Set(catalog.deleting)
  // A reinstated pack is in both lists. Deleting it would make the check of a moved vault report it
  // as missing.
  for (const name of catalog.objects) announced.delete(name)
  return names.every((name) => !isObjectName('packs', name) || announced.has(name))
}

/**
 * Deletes all versions of an object.
 *
 * @returns the expiry time of a lock that prevented the deletion, or undefined on success
 */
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

/**
 * Removes all packs and snapshots from the deletion queue, so that they are used again. It works
 * one batch at a time. After a crash, the remaining batches still count as unverified.
 */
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

/**
 * Deletes the superseded versions of the vault's two pointer objects, which accumulate in a
 * versioned bucket. They contain no file data.
 */
export async function deleteFormerPointers({ repository, options }: VaultTurn): Promise<void> {
  for (const versions of await repository.formerPointers(options)) {
    for (const version of versions)
      if ((await withDeletion(repository.store).remove(version, options)) !== undefined) break
  }
}

/**
 * Deletes a key or test object that was just written during vault setup. No record may refer to the
 * object yet.
 */
export async function discardSetupObject(
  store: ObjectStore,
  version: StoredVersion,
  options: AbortOptions = {},
): Promise<void> {
  assert(version.name.startsWith('keys/'), `V1: ${version.name} is not retired`)
  await withDeletion(store).remove(version, options)
}

/**
 * Adds files to the cluster's catalog and then marks them as cold, so that the nodes delete their
 * local copies. It skips any file whose reason for release no longer applies.
 *
 * @throws FAILED_PRECONDITION if another cluster has taken over the vault, and any error from the
 *   store
 */
export async function release(turn: VaultTurn, plan: ReleasePlan): Promise<void> {
  const { member, repository, options } = turn
  const { isReadOnly } = turn.vault.settings
  async function* fileIds() {
    for await (const { fileId } of plan.steps.values()) yield fileId
  }
  // The catalog must hold these files, because their snapshot may expire and some are not in a
  // snapshot yet.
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
      // With this guard, the command also detects a put that commits after this view was read.
      const guard = rest.some(({ skippedSegments }) => skippedSegments?.length) && {
        checkedIndex: latest.appliedIndex,
      }
      const { looked } = await member.metadata.execute({ ...command, ...guard, fileIds }, options)
      rest = rest.slice(looked)
    }
    // The command skips files that have since been read or given a different policy.
    const after = await turn.view()
    const released = steps
      .filter(({ fileId }) => contentOf(after, fileId)?.vault === name)
      .map(({ fileId, reason }) => ({ name: formatCid(cidOfBytes(fileId)), reason }))
    record(turn, 'released', released)
    await turn.yield()
  }
}

/**
 * Checks whether the segments that a file's read-back skipped are still cold. A put may have stored
 * their data locally again. Those copies must stay until a later task has read the data back,
 * because the vault's copy may have suffered bit rot.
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

/** Checks whether a file, or any of its segments, is placed on at least one member. */
export function hasHolders(view: View, fileId: FileId): boolean {
  return storedAs(view, fileId).some((part) => extentWith(view, part)?.holders.length)
}

/**
 * Logs the executed steps, one line per object kind and reason, and counts them for the task's
 * entry in the audit log.
 */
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
    // Every backup and every offloading step replaces a catalog, which loses no data.
    const isRoutine = what === 'deleted catalogs (retired)'
    turn.member.log[isRoutine ? 'debug' : 'info']({ vault: turn.vault.name, names }, what)
    if (!isRoutine) turn.carriedOut.set(what, (turn.carriedOut.get(what) ?? 0) + names.length)
  }
}
