/**
 * Estimates whether a prune would free enough space to be worthwhile, without sending any request
 * to the store. The estimate only affects when the vault is surveyed, never what is deleted.
 */
import { DAY_MS, isWrongDate } from '../../base/index.js'
import { retentionOf } from '../../metadata/index.js'
import { snapshotIdOf } from '../format/snapshot.js'
import { expiredSnapshots } from '../plan/prune.js'
import type { VaultTurn } from './turn.js'

/**
 * Minimum fraction of the vault's size that a prune must be expected to free in order to be
 * worthwhile.
 */
const GAIN_SHARE = 0.1
/**
 * Maximum interval between surveys of a vault that has changed or has older snapshots. The survey
 * corrects the estimate and removes expired snapshots.
 */
const SURVEY_EVERY_MS = 30 * DAY_MS
/**
 * Number of new tree packs above which a prune is worthwhile. Every backup and offloading step adds
 * two, and the catalog lists them all.
 */
const NEW_TREE_PACKS_MAX = 2000

/**
 * Records a new snapshot in the local index, for estimating how much a prune would free.
 *
 * @param replacedBytes the approximate size of the data that the previous snapshot needs and this
 *   one doesn't
 */
export function noteSnapshot(
  turn: VaultTurn,
  { name, timeMs }: { name: string; timeMs: number },
  replacedBytes: number,
): Promise<void> {
  const known = knownSnapshots(turn)
  const sum = (known.at(-1)?.replacedBytes ?? 0) + replacedBytes
  const added = { id: snapshotIdOf(name), timeMs, replacedBytes: sum }
  return turn.repository.index.setNote('snapshots', [...known, added])
}

/**
 * Checks whether a scheduled prune should survey the vault, because it would probably free enough
 * space, tree packs have piled up, or the last survey is too old.
 */
export async function hasEnoughToGain(turn: VaultTurn): Promise<boolean> {
  const { member, repository, vault } = turn
  const { atMs, treePacks } = repository.index.note('surveyed') ?? {
    atMs: vault.state.addedAtMs,
    treePacks: 0,
  }
  const nowMs = member.clock.now()
  const { known, expired } = await expiredOf(turn)
  // Any older snapshot may have expired, even one that another node created.
  const mayGain =
    repository.names('snapshots').length > 1 || (vault.state.newest?.timeMs ?? 0) >= atMs
  const gainBytes = expired.reduce(
    (sum, at) => sum + known[at + 1]!.replacedBytes - known[at]!.replacedBytes,
    0,
  )
  return (
    isWrongDate(atMs, nowMs) ||
    (mayGain && nowMs - atMs >= SURVEY_EVERY_MS) ||
    gainBytes >= GAIN_SHARE * repository.storedBytes ||
    (await repository.index.treePacks()).length - treePacks > NEW_TREE_PACKS_MAX
  )
}

/**
 * Records that a survey has started. Until {@link endSurvey} is called, a prune always counts as
 * worthwhile, so the next prune continues an interrupted one.
 */
export function beginSurvey({ repository }: VaultTurn): Promise<void> {
  return repository.index.setNote('surveyed', { atMs: 0, treePacks: 0 })
}

/**
 * Records that a survey has finished, and resets the estimate.
 *
 * @param beganMs the cluster time just before the prune chose the snapshots to drop
 */
export async function endSurvey(turn: VaultTurn, beganMs: number): Promise<void> {
  const { index } = turn.repository
  // Forget expired snapshots even if the prune kept them, so that they don't trigger a survey every
  // day.
  const { known, expired } = await expiredOf(turn, beganMs)
  await index.setNote(
    'snapshots',
    known.filter((_, at) => !expired.includes(at)),
  )
  await index.setNote('surveyed', { atMs: beganMs, treePacks: (await index.treePacks()).length })
}

async function expiredOf(turn: VaultTurn, nowMs = turn.member.clock.now()) {
  const known = knownSnapshots(turn)
  const timesMs = known.map(({ timeMs }) => timeMs)
  return { known, expired: expiredSnapshots(timesMs, nowMs, retentionOf(await turn.view())) }
}

function knownSnapshots({ repository }: VaultTurn) {
  const listed = new Set(repository.names('snapshots').map(snapshotIdOf))
  return repository.index.note('snapshots')?.filter(({ id }) => listed.has(id)) ?? []
}
