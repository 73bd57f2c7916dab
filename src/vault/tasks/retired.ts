/**
 * The queue of retired objects. A pack or snapshot enters it because others take its place, and under a lock it waits
 * for weeks. If the store loses those others meanwhile, or is replaced by an older copy, it is needed again. So after
 * each loss, nothing in the queue is deleted until a survey has shown that the vault is whole without it. And
 * a pack that has waited goes only after its replacements were read again.
 */
import { readAhead, yieldEvery } from '../../base/index.js'
import { retiredObjects, type VaultState } from '../../metadata/index.js'
import { isObjectName, type VaultFolder } from '../format/envelope.js'
import { positionsIn } from '../format/pack.js'
import { TURN_LOOKUPS } from '../repository/checked-db.js'
import { REQUESTS_AT_ONCE } from '../repository/objects.js'
import { unlessDamaged, unlessUnreadable } from '../repository/pack-reader.js'
import {
  foreignCatalogs,
  noteCatalogStale,
  ownCatalog,
  unlessFull,
  writeCatalog,
} from './catalog.js'
import { keepColdFiles } from './holds.js'
import { Survey } from './survey.js'
import { rollbackOf, type VaultTurn } from './turn.js'

/** Objects that are deleted before the writer makes sure again that it may. */
const DELETED_AT_ONCE = 64
const REINSTATED_TEXT =
  'it has lost objects, so those that waited for their deletion were used again'

/** Adds objects to the queue. The task must have seen that nothing needs them. */
export async function retire(
  turn: VaultTurn,
  retired: string[],
  changes: Partial<VaultState> = {},
): Promise<void> {
  const wasReviewed = await isReviewed(turn)
  await turn.note(changes, { retired })
  for (const name of retired) turn.retired.add(name)
  const last = retired.findLast(hasData)
  if (last && wasReviewed && !turn.hasNewLosses) await noteReviewed(turn, last)
}

/** Whether this node has seen that nothing needs the queue, and has noticed no loss since. */
async function isReviewed(turn: VaultTurn): Promise<boolean> {
  const last = await lastRetired(turn)
  return last === undefined || isReviewedUpTo(turn, last)
}

function isReviewedUpTo({ repository }: VaultTurn, last: string): boolean {
  const reviewed = repository.index.note('reviewed')
  const known = new Set(reviewed?.damaged)
  // Another member may have found more.
  return reviewed?.last === last && [...repository.damaged].every((name) => known.has(name))
}

function noteReviewed({ repository }: VaultTurn, last: string): Promise<void> {
  return repository.index.setNote('reviewed', { last, damaged: [...repository.damaged] })
}

/**
 * Decides about a queue that is in doubt. If the vault lacks anything, it reinstates the packs and snapshots, so that the
 * next prune decides anew. The turn must have listed all packs.
 *
 * @returns whether it has reinstated them
 */
export async function reinstateIfNeeded(turn: VaultTurn): Promise<boolean> {
  const { repository } = turn
  const last = await lastRetired(turn)
  if (last === undefined) return false
  let lack: Lack = rollbackOf(turn) === undefined ? undefined : 'own'
  while (lack === undefined && !isReviewedUpTo(turn, last)) {
    const { losses } = repository
    lack = await lackOf(turn)
    if (lack === undefined && repository.losses === losses) await noteReviewed(turn, last)
  }
  if (lack === undefined) return false
  const { damage = { message: REINSTATED_TEXT, hasLosses: false } } = turn.vault.state
  // A lasting loss is no news.
  if (lack === 'own' && !damage.hasLosses) {
    // The locks of retired objects were not renewed.
    await turn.note({ damage: { ...damage, isTreated: false }, lockedUntilMs: 0 })
    turn.report.findings.push(REINSTATED_TEXT)
  }
  await reinstate(turn)
  return true
}

/** `held` concerns only the cold files of other clusters and vaults, of which this one need not have all. */
type Lack = 'own' | 'held' | undefined

async function lackOf(turn: VaultTurn): Promise<Lack> {
  const { member, repository, options } = turn
  const { snapshots, unreadable } = await repository.snapshots(options)
  if (unreadable.length > 0) return 'own'
  await (await turn.view()).checkFiles?.()
  const { store: states, done } = await member.history.openStates(options)
  try {
    const survey = await Survey.of(turn, snapshots, (name) => states.intact(name))
    if (survey.hasLosses) return 'own'
    const foreign = foreignCatalogs(turn)
    const { isKnown } = await keepColdFiles(turn, survey, foreign.valid, [])
    const isWhole = isKnown && survey.isExhaustive && !survey.lacksBlobs
    return isWhole && foreign.unreadable.length === 0 ? undefined : 'held'
  } finally {
    done()
  }
}

/** Takes each batch out of the queue, and puts only its catalogs back. After a crash, the rest is still in doubt. */
async function reinstate(turn: VaultTurn): Promise<void> {
  const isStoredSnapshot = (name: string) => isStored(turn, 'snapshots', name)
  await turn.repository.noteLoss()
  for (const names of retiredObjects(await turn.view(), turn.vault.id)) {
    const snapshots = turn.vault.state.snapshots + names.filter(isStoredSnapshot).length
    const retired = names.filter((name) => !hasData(name))
    await turn.note({ snapshots, prunedAtMs: 0 }, { retired, isDeleted: true })
  }
  await turn.look()
}

/**
 * In the order of their retirement, and only up to the first lock. So a snapshot never outlasts its packs. It leaves a
 * queue alone that is in doubt, and stops at a new loss.
 *
 * @param options.isBrief for a task that has not listed all packs: it stops at a pack or snapshot that has waited
 */
export async function deleteRetired(
  turn: VaultTurn,
  { isBrief = false, batchesMax = Number.POSITIVE_INFINITY } = {},
): Promise<void> {
  if (turn.report.lockedUntilMs > 0 || !(await isReviewed(turn))) return
  const proven = new Set<string>()
  for (let batch = 0; batch < batchesMax; batch++) {
    const [names] = retiredObjects(await turn.view(), turn.vault.id, 1)
    if (names === undefined) return
    const waited = names.filter((name) => hasData(name) && !turn.retired.has(name))
    if (isBrief && waited.length > 0) return
    const packs = waited.filter((name) => isStored(turn, 'packs', name))
    // While a lock lasts, the first one ends the attempt, so little is read in vain.
    for (const some of [packs.slice(0, 1), packs.slice(1)]) {
      for (const pack of some) await readReplacements(turn, pack, proven)
      if (!(await deleteAll(turn, some))) return
    }
    const others = names.filter((name) => !packs.includes(name))
    if (!(await deleteAll(turn, others))) return
    await turn.note({}, { isDeleted: true })
    await turn.pass()
  }
}

/** Reads a pack for each blob of a retired one, unless that is in `proven`. Wrong bytes count as a new loss. */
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
    if (repository.damaged.has(name)) {
      if (await repository.read(digest, options).catch(unlessDamaged)) continue
      // It may have got worse. Only a survey knows whether that matters.
      if ((await lackOf(turn)) !== undefined) await repository.noteLoss()
    } else if (!(await repository.readWhole(name, options))) await repository.noteDamaged(name)
    proven.add(name)
    await turn.pass()
  }
}

/** @returns false if a lock or a new loss has stopped it */
async function deleteAll(turn: VaultTurn, all: readonly string[]): Promise<boolean> {
  const { repository, report, options } = turn
  const names = [...all]
  while (names.length > 0) {
    // A cluster that takes over meanwhile must not rely on these packs. A full vault gets just the room to say so.
    if (!isAnnounced(turn, names)) await writeCatalog(turn).catch(unlessFull)
    if (!isAnnounced(turn, names)) await noteCatalogStale(turn)
    await turn.checkOwner()
    await turn.view()
    if (turn.hasNewLosses) return false
    const next = names.splice(0, isAnnounced(turn, names) ? DELETED_AT_ONCE : REQUESTS_AT_ONCE)
    const remove = (name: string) => repository.remove(name, options)
    for await (const untilMs of readAhead(next, remove, REQUESTS_AT_ONCE)) {
      if (untilMs === undefined) continue
      report.lockedUntilMs = Math.max(untilMs, turn.vault.state.lockedUntilMs)
      return false
    }
  }
  return true
}

function isStored({ repository }: VaultTurn, folder: VaultFolder, name: string): boolean {
  return isObjectName(folder, name) && repository.versionsOf(name).length > 0
}

function isAnnounced(turn: VaultTurn, names: readonly string[]): boolean {
  const catalog = ownCatalog(turn)
  // A retired one may be the last that holds the cold files, so a new one comes first, if there is room.
  if (catalog === undefined) return false
  const announced = new Set(catalog.deleting)
  // A reinstated pack is in both lists, and a move would miss it.
  for (const name of catalog.objects) announced.delete(name)
  return names.every((name) => !isObjectName('packs', name) || announced.has(name))
}

/** The last pack or snapshot in the queue. It changes whenever any member retires one. */
async function lastRetired(turn: VaultTurn): Promise<string | undefined> {
  return retiredObjects(await turn.view(), turn.vault.id)
    .flat()
    .findLast(hasData)
}

/** A catalog has none: it only names what others have. */
function hasData(name: string): boolean {
  return !isObjectName('catalogs', name)
}
