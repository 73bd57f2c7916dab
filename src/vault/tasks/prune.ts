/**
 * Frees what no snapshot and no cold file needs. Objects are first retired in the replicated state, and only then
 * deleted. So no writer refers to a pack that another one is deleting, and a crash at any step loses nothing.
 */

import { hash } from 'node:crypto'
import { batches, DpsError, humanBytes } from '../../base/index.js'
import type { Digest } from '../../content/index.js'
import { contentOf, isOnlySegment, lastHeight, purges, type View } from '../../metadata/index.js'
import { isObjectName, PART_BYTES, paddedBytes } from '../format/envelope.js'
import { PACK_COPIES, type PackKind, positionsIn } from '../format/pack.js'
import type { IndexedPack } from '../repository/blob-index.js'
import { notKept } from '../repository/objects.js'
import { unlessDamaged } from '../repository/pack-reader.js'
import { PACK_BYTES, type Packer } from '../repository/packer.js'
import { StoreFullError } from '../stores/store.js'
import { hasUnreviewedBranch, reviewBranches } from './branches.js'
import { unlessFull, writeCatalog } from './catalog.js'
import { renewLocks } from './locks.js'
import { beginSurvey, endSurvey, hasEnoughToGain } from './prune-gain.js'
import {
  confirmationOf,
  damagedMeanwhile,
  followOthers,
  neededByOthers,
  planPrune,
  uncertain,
} from './prune-plan.js'
import { LISTED_MAX, type TaskOptions } from './report.js'
import { deleteRetired, reinstateIfNeeded, retire } from './retired.js'
import type { LocalPages, PackUse, Survey } from './survey.js'
import type { VaultTurn } from './turn.js'

/** Names in one command. */
const RETIRED_AT_ONCE = 500
/** Packs that are rewritten before they are deleted. In a vault without room for that, it is one. */
const REWRITTEN_AT_ONCE = 32
/** Room for the table of a new pack, and for a catalog. */
const SPARE_BYTES = 2 ** 20
/** Each backup leaves small packs. They are merged when there are this many, because a restore reads the table of each. */
const SMALL_PACKS_MAX = 100
const SMALL_PACK_BYTES = PACK_BYTES / 8
/** Cooling merges tree packs when this many have about the same size. It reads no more than `MERGED_PARTS` for that. */
const MERGED_TREE_PACKS = 192
const MERGED_PARTS = 1024
/** If one of these tasks has failed, the vault may be full. Then any gain is enough. */
const URGENT_AFTER: readonly string[] = ['backup', 'cool', 'prune']

/** By the schedule, it surveys the vault only if there is enough to gain. Otherwise it deletes what is retired already. */
export async function prune(turn: VaultTurn, request: TaskOptions): Promise<void> {
  const { prunedAtMs, purges, failures } = turn.vault.state
  const isUrgent =
    request.isAsked ||
    prunedAtMs === 0 ||
    failures.some(({ task, isUnreadable }) => URGENT_AFTER.includes(task) && !isUnreadable) ||
    purges !== (await purgesOf(await turn.view()))
  // It lists all packs, so a lost one is noticed within a day.
  await turn.look()
  await turn.checkNothingRefused()
  await turn.checkNothingNewer()
  const hasReinstated = await reinstateIfNeeded(turn)
  if (isUrgent || hasReinstated || hasUnreviewedBranch(turn) || (await hasEnoughToGain(turn))) {
    const { store: states, done } = await turn.member.history.openStates(turn.options)
    return surveyAndPrune(turn, request, (name) => states.intact(name)).finally(() => {
      turn.repository.newlyCold = undefined
      done()
    })
  }
  await free(turn, [])
  await turn.repository.removeFormerPointers(turn.options)
  await turn.note({ prunedAtMs: turn.member.clock.now() })
}

async function surveyAndPrune(
  turn: VaultTurn,
  request: TaskOptions,
  local: LocalPages,
): Promise<void> {
  const { all = false, isAsked } = request
  const { member, repository, report } = turn
  await (await turn.view()).checkFiles?.()
  const beganMs = member.clock.now()
  const storedBytes = repository.storedBytes - turn.grownBytes
  const purged = await purgesOf(await turn.view())
  const isPurging = purged !== (turn.lacksCatalog ? '' : turn.vault.state.purges)
  const packs = isAsked || isPurging ? await repository.packNames() : await settledPacks(turn)
  await writeCatalog(turn, { isCompacted: true }).catch(unlessFull)
  const follow = followOthers(turn)
  const plan = await planPrune(turn, request, local)
  const { survey, losses } = plan
  const catchUp = () => follow(survey)
  await turn.checkNothingRefused()
  report.heldFiles = plan.heldFiles
  report.losses = losses.slice(0, LISTED_MAX)
  if (losses.length > LISTED_MAX) report.losses.push(`and ${losses.length - LISTED_MAX} more`)
  if (losses.length > 0 && request.confirmation !== confirmationOf(plan)) {
    report.confirmation = confirmationOf(plan)
    return
  }
  await beginSurvey(turn)
  await catchUp()
  await free(turn, plan.dropped)
  // Purged bytes must leave these packs too. The other cluster then needs a take-over to read its files.
  const isHeld = (name: string) => !isPurging && survey.heldPacks.has(name)
  const decided = packs.filter((name) => !plan.spared.has(name) && !isHeld(name))
  await catchUp()
  // First, because a full vault has no room for rewritten packs.
  await free(
    turn,
    decided.filter((name) => !survey.uses.has(name)),
  )
  const wasteful = packsToRewrite(turn, decided, survey, all || isPurging)
  await rewriteAll(turn, wasteful, catchUp)
  if (packs.some((name) => !repository.index.pack(name))) await repository.index.sweep()
  await repository.removeFormerPointers(turn.options)
  report.freedBytes = Math.max(0, storedBytes + turn.grownBytes - repository.storedBytes)
  const isThorough =
    decided.length === packs.length &&
    wasteful.every(({ pack }) => !repository.index.pack(pack.name))
  await reviewBranches(turn, local, plan.snapshots)
  if (isPurging && !isThorough) throw uncertain(turn, 'damaged packs may still have purged bytes')
  if (isPurging && plan.holdsPurged)
    throw neededByOthers(
      turn,
      'a purged file stays, as a cold file of a former cluster or of an older copy of the vault',
    )
  await endSurvey(turn, beganMs)
  await turn.note({ prunedAtMs: member.clock.now(), purges: purged })
}

/** Leaves out the packs of a backup that was interrupted, which may be the work of weeks. */
async function settledPacks(turn: VaultTurn): Promise<string[]> {
  const { repository } = turn
  const { name = '', height } = turn.vault.state.newest ?? {}
  const storedAtMs = (each: string) => repository.versionsOf(each)[0]?.storedAtMs ?? 0
  const isCurrent = height === lastHeight(await turn.view())
  return (await repository.packNames()).filter(
    (pack) => isCurrent || storedAtMs(pack) <= storedAtMs(name),
  )
}

/** Changes with each purge, and when the last file has given up a segment with purged bytes. */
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

interface Rewriting {
  /** The uploaded packs that need not be read back. It gets the others, also those of a call that has failed. */
  checked: Set<string>
  /** See `followOthers`. */
  catchUp(): Promise<void>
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
    const [pack, use] = [repository.index.pack(name), uses.get(name)]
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
        !repository.isReliable(each.pack.name) ||
        (mergesSmall && isSmall(each)),
    )
    .sort((a, b) => a.pack.number - b.pack.number)
}

/**
 * Merges small tree packs, because each catalog names them all. It keeps all of their blobs, so it needs no survey.
 * Call it before the task uploads anything, and not while another task has paused. It deletes nothing.
 */
export async function mergeTreePacks(turn: VaultTurn): Promise<void> {
  const { repository, vault } = turn
  // Former clusters can't need packs with this key.
  const own = (await repository.index.treePacks())
    .flatMap((name) => (repository.isReliable(name) && repository.index.pack(name)) || [])
    .filter(({ keyId }) => keyId === vault.state.keys.at(-1)!.id)
    .sort((a, b) => a.number - b.number)
  // The merged ones wait for others of their size, so a blob is copied only a few times.
  const similar = [
    own.filter(({ parts }) => parts > 1 && parts * PART_BYTES < SMALL_PACK_BYTES),
    own.filter(({ parts }) => parts === 1),
  ].find(({ length }) => length >= MERGED_TREE_PACKS)
  const packs: UsedPack[] = []
  let parts = 0
  for (const pack of similar ?? []) {
    const marks = new Uint8Array(pack.blobs).fill(1)
    const neededBytes = pack.parts * PART_BYTES
    packs.push({ pack, use: { marks, neededBlobs: pack.blobs, neededBytes } })
    parts += pack.parts
    if (parts >= MERGED_PARTS || packs.length === RETIRED_AT_ONCE) break
  }
  if (packs.length === 0) return
  const emptied = await copyNeeded(turn, packs, new Set())
  await confirmCopies(turn)
  await retire(turn, emptied)
}

/** @throws RESOURCE_EXHAUSTED if the vault has no room to rewrite even one pack at a time */
async function rewriteAll(
  turn: VaultTurn,
  packs: readonly UsedPack[],
  catchUp: Rewriting['catchUp'],
): Promise<void> {
  if (packs.length === 0) return
  const packer = await turn.packer().catch(lacksRoom(0))
  const rewriting = { checked: new Set(packer.uploaded), catchUp }
  for await (const some of batches(packs, REWRITTEN_AT_ONCE)) {
    try {
      await rewrite(turn, some, rewriting)
    } catch (error) {
      if (!(error instanceof StoreFullError)) throw error
      // Only a flush makes the packer forget the blobs that have not arrived.
      await packer.flush().catch(unlessFull)
      await rewriteOneByOne(turn, some, rewriting)
    }
  }
}

/** Begins with the pack that has the least left to copy. Each one makes room for the next. */
async function rewriteOneByOne(
  turn: VaultTurn,
  packs: readonly UsedPack[],
  rewriting: Rewriting,
): Promise<void> {
  const left: { each: UsedPack; bytes: number }[] = []
  for (const each of packs) {
    const { pack, use } = each
    if (!turn.repository.index.pack(pack.name)) continue
    const blobs = (await uncopiedBlobs(turn, each).catch(unlessDamaged))?.length ?? 0
    const share = blobs / Math.max(1, use.neededBlobs)
    left.push({ each, bytes: share * use.neededBytes * PACK_COPIES[pack.kind] })
  }
  for (const { each, bytes } of left.sort((a, b) => a.bytes - b.bytes))
    await rewrite(turn, [each], rewriting).catch(lacksRoom(bytes))
}

/** The error of a full store suggests a prune. This one says what the prune needs. */
function lacksRoom(copiedBytes: number): (error: unknown) => never {
  return (cause) => {
    if (!(cause instanceof StoreFullError)) throw cause
    const needed = humanBytes(paddedBytes(copiedBytes + SPARE_BYTES))
    const message = `${cause.message}; the prune needs about ${needed} free there, to copy what is still used`
    throw new DpsError(cause.code, message, { cause, hint: cause.remedy })
  }
}

/** The twin of a tree pack may have been rewritten already. */
function isCopied(
  { repository }: VaultTurn,
  packer: Packer,
  kind: PackKind,
  digest: Digest,
): boolean {
  const copies = repository.copiesOf(digest).filter(({ pack }) => packer.uploaded.has(pack.name))
  return copies.length >= PACK_COPIES[kind]
}

async function uncopiedBlobs(
  turn: VaultTurn,
  { pack, use }: UsedPack,
): Promise<{ digest: Digest }[]> {
  const packer = await turn.packer()
  const { table } = await turn.repository.reader.table(pack.name, turn.options)
  return [...positionsIn(table)]
    .filter(
      ([digest, { row }]) => use.marks[row] !== 0 && !isCopied(turn, packer, pack.kind, digest),
    )
    .map(([digest]) => ({ digest }))
}

/** Retires packs once their needed blobs are in new ones. A pack stays if one of them can't be read. */
async function rewrite(
  turn: VaultTurn,
  packs: readonly UsedPack[],
  { checked, catchUp }: Rewriting,
): Promise<void> {
  const emptied = new Set<string>()
  for (let left = packs; left.length > 0; ) {
    const before = packs.map(({ use }) => use.neededBlobs)
    for (const { pack } of left) emptied.delete(pack.name)
    for (const name of await copyNeeded(turn, left, checked)) emptied.add(name)
    await catchUp()
    // Another task has begun to need more of them.
    left = packs.filter(({ use }, at) => use.neededBlobs > before[at]!)
  }
  await confirmCopies(turn)
  await free(turn, [...emptied])
  await renewLocks(turn)
}

/** Copies the needed blobs into new packs, and reads those back. @returns the packs of which it has copied all */
async function copyNeeded(
  turn: VaultTurn,
  packs: readonly UsedPack[],
  checked: Set<string>,
): Promise<string[]> {
  const { repository, options } = turn
  const packer = await turn.packer()
  const emptied: string[] = []
  for (const { pack, use } of packs) {
    try {
      const needed = await uncopiedBlobs(turn, { pack, use })
      for await (const [{ digest }, read] of repository.readSorted(needed, options)) {
        if (isCopied(turn, packer, pack.kind, digest)) continue
        const bytes = read ?? (await repository.read(digest, options))
        await packer.add(pack.kind, { digest, bytes })
        turn.doneBytes += bytes.length
      }
      emptied.push(pack.name)
    } catch (error) {
      unlessDamaged(error)
      await repository.noteDamaged(pack.name)
    }
    await turn.pass()
  }
  await packer.flush()
  for (const name of [...packer.uploaded].filter((each) => !checked.has(each))) {
    if (!(await repository.readWhole(name, options))) {
      await repository.noteDamaged(name)
      throw notKept(turn.vault.settings.location, name)
    }
    checked.add(name)
    await turn.pass()
  }
  return emptied
}

/** From here on, the catalog stands for the new packs: a store that was set back to before them lacks it too. */
async function confirmCopies(turn: VaultTurn): Promise<void> {
  const { uploaded } = await turn.packer()
  const last = [...uploaded].at(-1)
  await writeCatalog(turn)
  if (last !== undefined && (await turn.repository.hasLost(last, turn.options)))
    throw notKept(turn.vault.settings.location, last)
}

/** Retires objects, and deletes what no lock keeps. @throws DATA_LOSS if a loss was noticed during the task */
async function free(turn: VaultTurn, names: readonly string[]): Promise<void> {
  for await (const retired of batches(names, RETIRED_AT_ONCE)) {
    // The survey may have chosen the lost copy of a blob, and not the one in these packs.
    if (turn.hasNewLosses) throw damagedMeanwhile(turn)
    const dropped = retired.filter((name) => isObjectName('snapshots', name)).length
    const { state } = turn.vault
    const snapshots = Math.max(0, state.snapshots - dropped)
    const foreignCatalogs = state.foreignCatalogs.filter((name) => !retired.includes(name))
    await retire(turn, retired, { snapshots, foreignCatalogs })
    turn.report.droppedSnapshots += dropped
  }
  await deleteRetired(turn)
  if (turn.hasNewLosses) throw damagedMeanwhile(turn)
}
