/**
 * Frees what no snapshot and no cold file needs. Objects are first retired in the replicated state, and only then
 * deleted. So no writer refers to a pack that another one is deleting, and a crash at any step loses nothing.
 */

import { hash } from 'node:crypto'
import { batches, confirmedNow, DpsError, readAhead } from '../../base/index.js'
import {
  coldTotalsOf,
  lastHeight,
  purges,
  type RetentionRule,
  releasedBlocks,
  retentionOf,
  retiredObjects,
  type View,
} from '../../metadata/index.js'
import { isObjectName, PART_BYTES } from '../format/envelope.js'
import { DECODED_BYTES_MAX, PACK_COPIES, positionsIn } from '../format/pack.js'
import type { IndexedPack } from '../repository/blob-index.js'
import { unlessDamaged } from '../repository/pack-reader.js'
import { PACK_BYTES } from '../repository/packer.js'
import { REQUESTS_AT_ONCE } from '../repository/repository.js'
import { isOfChain, rollbackOf } from './check.js'
import { renewLocks } from './locks.js'
import type { TaskOptions } from './report.js'
import { type PackUse, Survey } from './survey.js'
import type { VaultTurn } from './turn.js'

/** Names in one command. */
const RETIRED_AT_ONCE = 500
/** Packs that are rewritten before they are deleted. A vault needs this much spare room. */
const REWRITTEN_AT_ONCE = 32
/** Each backup leaves small packs. They are merged when there are this many, because a restore reads the table of each. */
const SMALL_PACKS_MAX = 100
const SMALL_PACK_BYTES = PACK_BYTES / 8

export async function prune(
  turn: VaultTurn,
  { all = false, force = false, isAsked }: TaskOptions,
): Promise<void> {
  const { member, repository, report } = turn
  await turn.look()
  const storedBytes = repository.storedBytes
  const purged = await purgesOf(await turn.view())
  const isPurging = purged !== turn.vault.state.purges
  const packs = isAsked || isPurging ? repository.names('packs') : await settledPacks(turn)
  const survey = await surveyKept(turn, force)
  if (!survey.isExhaustive && !force)
    throw uncertain(turn, "some of its lists of files can't be read")
  const hasLosses = survey.lostFiles.size + survey.brokenSnapshots.size > 0
  // A pack whose table can't be read may have what is missing.
  const isDoubtful = (name: string) =>
    survey.doubtfulPacks.has(name) || (hasLosses && !repository.index.packs.has(name))
  const decided = packs.filter((name) => force || !isDoubtful(name))
  // First, because a full vault has no room for rewritten packs.
  await retire(
    turn,
    decided.filter((name) => !survey.uses.has(name)),
  )
  const wasteful = packsToRewrite(turn, decided, survey, all || isPurging)
  for await (const some of batches(wasteful, REWRITTEN_AT_ONCE)) await rewrite(turn, some)
  if (packs.some((name) => !repository.index.packs.has(name))) await repository.index.sweep()
  report.freedBytes = Math.max(0, storedBytes - repository.storedBytes)
  const isThorough =
    decided.length === packs.length &&
    wasteful.every(({ pack }) => !repository.index.packs.has(pack.name))
  if (isPurging && !isThorough) throw uncertain(turn, 'damaged packs may still have purged bytes')
  await turn.note({ prunedAtMs: member.clock.now(), purges: purged })
}

/** Leaves out the packs of a backup that was interrupted, which may be the work of weeks. */
async function settledPacks(turn: VaultTurn): Promise<string[]> {
  const { repository } = turn
  const { name = '', height } = turn.vault.state.newest ?? {}
  const storedAtMs = (each: string) => repository.versionsOf(each)[0]?.storedAtMs ?? 0
  const isCurrent = height === lastHeight(await turn.view())
  return repository
    .names('packs')
    .filter((pack) => isCurrent || storedAtMs(pack) <= storedAtMs(name))
}

/** Changes with each purge. */
export async function purgesOf(view: View): Promise<string> {
  const all = await purges(view)
  const text = all
    .map(({ fileId, timeMs }) => `${Buffer.from(fileId).toString('hex')} ${timeMs}`)
    .join()
  return text && hash('sha256', text, 'hex')
}

/**
 * The positions of the snapshots that the rule no longer keeps. It is the rule of the history, but a snapshot ages only
 * from the time of the next one. Otherwise ransomware after a quiet month would end the last good snapshot at once.
 *
 * @param timesMs of the snapshots, the oldest first
 */
export function expiredSnapshots(
  timesMs: readonly number[],
  nowMs: number,
  rule: RetentionRule,
): number[] {
  return timesMs.slice(1).flatMap((nextMs, at) => {
    const pair = [timesMs[at]!, nextMs].map((timeMs) => ({
      height: at,
      index: 0,
      timeMs,
      ranMs: 0,
    }))
    return releasedBlocks(pair, nowMs - Math.max(0, nextMs - timesMs[at]!), rule)
  })
}

/** Retires the snapshots that have expired, and surveys the others. */
async function surveyKept(turn: VaultTurn, force: boolean): Promise<Survey> {
  const { member, repository, options } = turn
  const { newest, complete, damage } = turn.vault.state
  const { snapshots, unreadable } = await repository.snapshots(options)
  const doubt = rollbackOf(turn) ?? (unreadable[0] && `${unreadable[0]} can't be read`)
  if (doubt && !force) throw uncertain(turn, doubt)
  // Neither clock alone may end a snapshot. That of the store has only whole seconds.
  const nowMs = Math.min(confirmedNow(member.clock), repository.store.now() + 2_000)
  const timesMs = snapshots.map(({ block }) => block.timeMs)
  // Until damage is treated, an older snapshot may be the last one that has a file.
  const due =
    damage?.isTreated === false && !force
      ? []
      : expiredSnapshots(timesMs, nowMs, retentionOf(await turn.view()))
  const view = await turn.view()
  // It has files that no later snapshot has, although nobody has removed them.
  const endsOtherPast = (at: number) =>
    !isOfChain(view, snapshots[at]!) && isOfChain(view, snapshots[at + 1]!)
  const expired = due
    .filter((at) => force || !endsOtherPast(at))
    .map((at) => snapshots[at]!.name)
    .filter((name) => name !== newest?.name && name !== complete?.name)
  await retire(turn, [...expired, ...unreadable])
  turn.report.droppedSnapshots = expired.length + unreadable.length
  const { store: states, done } = await member.history.openStates(options)
  try {
    const kept = snapshots.filter(({ name }) => !expired.includes(name))
    return await Survey.of(turn, kept, (name) => states.intact(name))
  } finally {
    done()
  }
}

interface UsedPack {
  pack: IndexedPack
  use: PackUse
}

/** @param isThorough true if no unneeded blob may stay */
function packsToRewrite(
  { repository }: VaultTurn,
  names: readonly string[],
  { uses }: Survey,
  isThorough: boolean,
): UsedPack[] {
  const used = names.flatMap((name) => {
    const [pack, use] = [repository.index.packs.get(name), uses.get(name)]
    return pack && use ? { pack, use } : []
  })
  const isSmall = ({ pack }: UsedPack) => pack.parts * PART_BYTES < SMALL_PACK_BYTES
  const mergesSmall = used.filter(isSmall).length > SMALL_PACKS_MAX
  const isWasteful = ({ pack, use }: UsedPack) =>
    use.neededBlobs < pack.blobs &&
    (isThorough || 2 * use.neededBytes < (pack.parts - 1) * PART_BYTES)
  return used
    .filter(
      (each) =>
        isWasteful(each) ||
        repository.damaged.has(each.pack.name) ||
        (mergesSmall && isSmall(each)),
    )
    .sort((a, b) => a.pack.number - b.pack.number)
}

/** Copies the needed blobs into new packs. A pack stays if one of them can't be read. */
async function rewrite(turn: VaultTurn, packs: readonly UsedPack[]): Promise<void> {
  const { repository, options } = turn
  const packer = await turn.packer()
  const emptied: string[] = []
  const earlier = packer.uploaded.size
  for (const { pack, use } of packs) {
    try {
      const { table } = await repository.reader.table(pack.name, options)
      for (const [digest, { row }] of positionsIn(table)) {
        // The twin of a tree pack may have been rewritten already.
        const copied = repository
          .copiesOf(digest)
          .filter((copy) => packer.uploaded.has(copy.pack.name)).length
        if (use.marks[row] === 0 || copied >= PACK_COPIES[pack.kind]) continue
        const bytes = await repository.read(digest, options)
        await packer.add(pack.kind, { digest, bytes })
        turn.doneBytes += bytes.length
      }
      emptied.push(pack.name)
    } catch (error) {
      unlessDamaged(error)
      await repository.noteDamaged(pack.name)
    }
  }
  await packer.flush()
  if (coldTotalsOf(await turn.view(), turn.vault.name).files > 0) {
    // The old packs may have the only copies of files.
    for (const name of [...packer.uploaded].slice(earlier))
      await repository.reader.whole(name, DECODED_BYTES_MAX, options)
  }
  await retire(turn, emptied)
  await renewLocks(turn)
}

async function retire(turn: VaultTurn, names: readonly string[]): Promise<void> {
  const { repository } = turn
  for await (const retired of batches(names, RETIRED_AT_ONCE)) {
    const dropped = retired.filter((name) => isObjectName('snapshots', name)).length
    await turn.note({ snapshots: Math.max(0, turn.vault.state.snapshots - dropped) }, { retired })
    await repository.hide(retired)
  }
  await deleteRetired(turn)
}

/** In the order of their retirement, and only up to the first lock. So a snapshot never outlasts its packs. */
async function deleteRetired(turn: VaultTurn): Promise<void> {
  const { repository, report, options, vault } = turn
  if (report.lockedUntilMs > 0) return
  for (const names of retiredObjects(await turn.view(), vault.id)) {
    await turn.checkOwner()
    for await (const untilMs of readAhead(
      names,
      (name) => repository.remove(name, options),
      REQUESTS_AT_ONCE,
    )) {
      if (untilMs === undefined) continue
      report.lockedUntilMs = Math.max(untilMs, vault.state.lockedUntilMs)
      return
    }
    await turn.note({}, { isDeleted: true })
  }
}

function uncertain({ vault }: VaultTurn, why: string): DpsError {
  return new DpsError(
    'DATA_LOSS',
    `it is not known what the vault '${vault.name}' still needs: ${why}`,
    {
      hint: `if a backup doesn't mend this, give up what is damaged: dps-node vault prune ${vault.name} --force`,
    },
  )
}
