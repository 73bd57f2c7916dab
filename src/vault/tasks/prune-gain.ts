/**
 * Estimates whether a prune has enough to gain, without a request to the store. The estimate only decides when the
 * vault is surveyed, and never what is deleted.
 */
import { DAY_MS, isWrongDate } from '../../base/index.js'
import { retentionOf } from '../../metadata/index.js'
import { snapshotIdOf } from '../format/snapshot.js'
import { expiredSnapshots } from '../plan/prune.js'
import type { VaultTurn } from './turn.js'

/** The share of the vault that expired snapshots must have had for themselves. */
const GAIN_SHARE = 0.1
/** A vault that has changed, or has older snapshots, is surveyed at least this often. That corrects the estimate, and ends expired snapshots. */
const SURVEY_EVERY_MS = 30 * DAY_MS
/** Each backup and each step of cooling leaves two, and the catalog names them all. */
const NEW_TREE_PACKS_MAX = 2000

/** @param replacedBytes about what the snapshot before needs, and this one doesn't */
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

export async function hasEnoughToGain(turn: VaultTurn): Promise<boolean> {
  const { member, repository, vault } = turn
  const { atMs, treePacks } = repository.index.note('surveyed') ?? {
    atMs: vault.state.addedAtMs,
    treePacks: 0,
  }
  const nowMs = member.clock.now()
  const { known, expired } = await expiredOf(turn)
  // Any older snapshot may have expired, also one that this node has not made.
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

/** Until {@link endSurvey}, there is enough to gain. So the next prune continues an interrupted one. */
export function beginSurvey({ repository }: VaultTurn): Promise<void> {
  return repository.index.setNote('surveyed', { atMs: 0, treePacks: 0 })
}

/** @param beganMs the cluster's time before the prune has chosen the snapshots */
export async function endSurvey(turn: VaultTurn, beganMs: number): Promise<void> {
  const { index } = turn.repository
  // Those that the prune has spared must not count again every day.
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
