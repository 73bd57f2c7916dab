/**
 * The queue of retired objects. A pack or snapshot enters it because others take its place, and under a lock it waits
 * for weeks. If the store loses those others meanwhile, or is replaced by an older copy, it is needed again. So after
 * each loss, nothing in the queue is deleted until a survey has shown that the vault is whole without it.
 */
import { readAhead } from '../../base/index.js'
import { retiredObjects, type VaultState } from '../../metadata/index.js'
import { isObjectName } from '../format/envelope.js'
import { REQUESTS_AT_ONCE } from '../repository/objects.js'
import { foreignCatalogs, ownCatalog, unlessFull, writeCatalog } from './catalog.js'
import { keepColdFiles } from './holds.js'
import { Survey } from './survey.js'
import { rollbackOf, type VaultTurn } from './turn.js'

const REINSTATED_TEXT = 'it has lost objects, so those that waited for their deletion stay for now'

/** Adds objects to the queue. The task must have seen that nothing needs them. */
export async function retire(
  turn: VaultTurn,
  retired: string[],
  changes: Partial<VaultState> = {},
): Promise<void> {
  const { repository } = turn
  const { losses } = repository
  const wasReviewed = await isReviewed(turn)
  await turn.note(changes, { retired })
  const last = retired.findLast(hasData)
  if (last && wasReviewed && repository.losses === losses)
    await repository.index.setNote('reviewed', last)
}

/** Whether this node has seen that nothing needs the queue, and has noticed no loss since. */
export async function isReviewed(turn: VaultTurn): Promise<boolean> {
  const last = await lastRetired(turn)
  return last === undefined || last === turn.repository.index.note('reviewed')
}

/**
 * Decides about a queue that is in doubt. If the vault lacks anything, it reinstates the packs and snapshots, so that the
 * next prune decides anew. The turn must have listed all packs.
 *
 * @returns whether it has reinstated them
 */
export async function reviewRetired(turn: VaultTurn): Promise<boolean> {
  const { repository } = turn
  const last = await lastRetired(turn)
  if (last === undefined) return false
  let lack: Lack = rollbackOf(turn) === undefined ? undefined : 'own'
  while (lack === undefined && repository.index.note('reviewed') !== last) {
    const { losses } = repository
    lack = await lackOf(turn)
    if (lack === undefined && repository.losses === losses)
      await repository.index.setNote('reviewed', last)
  }
  if (lack === undefined) return false
  if (lack === 'own') {
    const { damage = { message: REINSTATED_TEXT, hasLosses: false } } = turn.vault.state
    await turn.note({ damage: { ...damage, isTreated: false } })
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
    await keepColdFiles(turn, survey, foreignCatalogs(turn).valid, [])
    return survey.lacksBlobs || !survey.isExhaustive ? 'held' : undefined
  } finally {
    done()
  }
}

/** Takes each batch out of the queue, and puts only its catalogs back. After a crash, the rest is still in doubt. */
async function reinstate(turn: VaultTurn): Promise<void> {
  const { repository } = turn
  const isStoredSnapshot = (name: string) =>
    isObjectName('snapshots', name) && repository.versionsOf(name).length > 0
  await repository.noteLoss()
  for (const names of retiredObjects(await turn.view(), turn.vault.id)) {
    const snapshots = turn.vault.state.snapshots + names.filter(isStoredSnapshot).length
    const retired = names.filter((name) => !hasData(name))
    await turn.note({ snapshots, prunedAtMs: 0 }, { retired, isDeleted: true })
  }
  await turn.look()
}

/**
 * In the order of their retirement, and only up to the first lock. So a snapshot never outlasts its packs. It leaves a
 * queue alone that is in doubt.
 */
export async function deleteRetired(
  turn: VaultTurn,
  batchesMax = Number.POSITIVE_INFINITY,
): Promise<void> {
  const { repository, report, options, vault } = turn
  const { losses } = repository
  if (report.lockedUntilMs > 0 || !(await isReviewed(turn))) return
  for (let batch = 0; batch < batchesMax; batch++) {
    const [retired] = retiredObjects(await turn.view(), vault.id, 1)
    if (retired === undefined) return
    const names = [...retired]
    while (names.length > 0) {
      // A cluster that takes over meanwhile must not rely on these packs. A full vault gets just the room to say so.
      if (!isAnnounced(turn, names)) await writeCatalog(turn).catch(unlessFull)
      await turn.checkOwner()
      if (repository.losses > losses) return
      const next = names.splice(0, isAnnounced(turn, names) ? names.length : REQUESTS_AT_ONCE)
      const remove = (name: string) => repository.remove(name, options)
      for await (const untilMs of readAhead(next, remove, REQUESTS_AT_ONCE)) {
        if (untilMs === undefined) continue
        report.lockedUntilMs = Math.max(untilMs, vault.state.lockedUntilMs)
        return
      }
    }
    await turn.note({}, { isDeleted: true })
    await turn.pass()
  }
}

function isAnnounced(turn: VaultTurn, names: readonly string[]): boolean {
  const catalog = ownCatalog(turn)
  // Then a retired catalog may be the last one that holds the cold files.
  if (catalog === undefined) return false
  const announced = new Set(catalog.deleting)
  return names.every((name) => !isObjectName('packs', name) || announced.has(name))
}

/** The last pack or snapshot in the queue. It changes whenever any member retires one. */
async function lastRetired(turn: VaultTurn): Promise<string | undefined> {
  return retiredObjects(await turn.view(), turn.vault.id)
    .flat()
    .findLast(hasData)
}

/** A catalog can always be written anew. */
function hasData(name: string): boolean {
  return !isObjectName('catalogs', name)
}
