/**
 * Decides what a prune deletes. Pure: it uses no I/O, clock or randomness. docs/internals/vaults.md has the design and
 * the invariants V1 to V7.
 *
 * The **roots** of a vault are its snapshots, the cluster's cold files, and the cold files that foreign catalogs hold.
 * A plan first chooses the roots that go. A pack may then be deleted if, and only if:
 *
 * 1. no remaining root needs any of its blobs, or the needed ones are copied into new packs first (V2); and
 * 2. all remaining roots could be followed completely, or the user has confirmed what is lost otherwise (V6).
 */
import { assert } from '../../base/index.js'
import { type RetentionRule, releasedBlocks } from '../../metadata/index.js'
import type {
  Inventory,
  OrphanedFiles,
  PackFact,
  PackTableFact,
  PackUsage,
  PruneFacts,
  SnapshotFact,
  UnreadableObject,
} from './facts.js'

/** Each backup leaves small packs. They are merged when there are more than this, because a restore reads the table of each. */
const SMALL_PACKS_MAX = 100
/** An eighth of a full pack. */
const SMALL_PACK_BYTES = 2 * 2 ** 20
/** Offloading merges tree packs when this many have about the same size. */
const MERGED_TREE_PACKS = 192
/** The maximum total size and number of the packs in one such merge. */
const MERGED_BYTES_MAX = 64 * 2 ** 20
const MERGED_PACKS_MAX = 500

/** The options of a prune. */
export interface PruneRules {
  /** Gives up what is damaged. */
  readonly force?: boolean
  /** Gives up what only a former cluster or a diverged branch needs. */
  readonly abandoned?: boolean
  /** Repacks every pack that has unneeded blobs. */
  readonly all?: boolean
  /** False if the schedule has started the prune. */
  readonly isAsked: boolean
}

/**
 * Drops a snapshot or a catalog.
 *
 * - `expired`: the retention no longer keeps the snapshot, and a later one continues its history
 * - `obsolete`: the catalog no longer protects anything
 * - `abandoned`: it belongs to a former cluster or a diverged branch, which the user gives up
 * - `unreplaced`: the user gives up the snapshot, although it may have files that later ones don't
 * - `corrupt`, `foreign-key`: it can't be read, and the user gives it up
 */
export interface DropStep {
  readonly kind: 'snapshot' | 'catalog'
  readonly name: string
  readonly reason: 'expired' | 'obsolete' | 'abandoned' | 'unreplaced' | 'corrupt' | 'foreign-key'
}

/** Deletes a pack of which no root needs a readable blob. With `corrupt`, the user gives up its unreadable ones. */
export interface DeleteStep {
  readonly name: string
  readonly reason: 'unused' | 'corrupt'
}

/**
 * Copies the needed blobs of a pack into new packs, and then deletes it.
 *
 * - `wasteful`: less than half of it is needed
 * - `partly-unused`: some of it is not needed, and the user or a purge requires that none of that stays
 * - `unreliable`: it is corrupt, or a delayed request may still delete it
 * - `small`: the vault has too many small packs
 */
export interface RepackStep {
  readonly name: string
  readonly reason: 'wasteful' | 'partly-unused' | 'unreliable' | 'small'
}

/** Something that a plan gives up. It is carried out only after the user has confirmed exactly its list of these. */
export type Loss =
  | { readonly kind: 'rollback'; readonly description: string }
  | { readonly kind: 'object'; readonly object: UnreadableObject }
  | { readonly kind: 'unreplaced-snapshot' | 'broken-snapshot'; readonly snapshot: SnapshotFact }
  | { readonly kind: 'abandoned-snapshots' | 'holds' | 'unclaimed-packs'; readonly count: number }
  | { readonly kind: 'hold-list' | 'file-lists' }
  | { readonly kind: 'file' | 'pack'; readonly name: string }
  | { readonly kind: 'orphans'; readonly files: OrphanedFiles }

/** Why nothing may be deleted. */
export interface Obstacle {
  readonly loss: Loss
  /** The option with which the user could accept the loss. Undefined if there is none. */
  readonly option: 'force' | 'abandoned' | undefined
}

export interface PackPlan {
  readonly deletions: readonly DeleteStep[]
  /** In the order in which the packs were written, which keeps the chunks of a file together. */
  readonly repacks: readonly RepackStep[]
  /** The number of packs that stay only because they may contain what is missing. */
  readonly sparedPacks: number
}

export interface PrunePlan extends PackPlan {
  readonly drops: readonly DropStep[]
  readonly losses: readonly Loss[]
}

/**
 * Plans a prune, or returns the obstacle that forbids one.
 *
 * @throws AssertionError if a root would remain that the facts have not followed
 */
export function planPrune(facts: PruneFacts, rules: PruneRules): PrunePlan | Obstacle {
  const { usage } = facts
  const doubts = doubtsAbout(facts, usage)
  const obstacle = obstacleAmong(doubts, rules)
  if (obstacle !== undefined) return obstacle
  const hasLosses = usage.lostPaths.length + usage.brokenSnapshots.length > 0
  const drops = planDrops(facts, rules, hasLosses)
  const dropped = new Set(drops.map(({ name }) => name))
  for (const { name } of [...facts.snapshots, ...facts.catalogs, ...facts.unreadable])
    assert(dropped.has(name) || usage.roots.has(name), `V2: ${name} stays, but was not surveyed`)
  const losses = [...doubts.map(({ loss }) => loss), ...lossesOf(facts, drops, rules)]
  return { drops, losses, ...planPacks(facts, rules) }
}

/** Returns the obstacle that is certain before any survey, if there is one. */
export function earlyObstacle(
  inventory: Pick<Inventory, 'rollback' | 'unreadable'>,
  rules: PruneRules,
): Obstacle | undefined {
  return obstacleAmong(doubtsAbout(inventory), rules)
}

function obstacleAmong(doubts: readonly Obstacle[], rules: PruneRules): Obstacle | undefined {
  return doubts.find(({ option }) => option === undefined || !rules[option])
}

/** Lists everything that hides which packs are needed (V6). */
function doubtsAbout(
  { rollback, unreadable }: Pick<Inventory, 'rollback' | 'unreadable'>,
  usage?: PackUsage,
): Obstacle[] {
  const doubts: Obstacle[] = []
  if (rollback !== undefined)
    doubts.push({ loss: { kind: 'rollback', description: rollback }, option: 'force' })
  for (const object of unreadable) {
    const isDamage = object.kind === 'snapshot' && object.condition === 'corrupt'
    const option = isDamage ? 'force' : 'abandoned'
    const isNewer = object.condition === 'unknown-format'
    doubts.push({ loss: { kind: 'object', object }, option: isNewer ? undefined : option })
  }
  if (usage?.holds.isKnown === false)
    doubts.push({ loss: { kind: 'hold-list' }, option: 'abandoned' })
  if (usage?.isExhaustive === false) doubts.push({ loss: { kind: 'file-lists' }, option: 'force' })
  return doubts
}

/**
 * Chooses the snapshots and catalogs that go (V3). The survey calls it too, to learn which roots it must follow.
 *
 * @param hasLosses whether the vault can't restore all of the remaining roots. With true, no additional root is dropped
 */
export function planDrops(inventory: Inventory, rules: PruneRules, hasLosses: boolean): DropStep[] {
  const drops = snapshotDrops(inventory, rules, hasLosses)
  for (const { kind, name, condition } of inventory.unreadable)
    if (condition !== 'unknown-format') drops.push({ kind, name, reason: condition })
  for (const { name, isObsolete } of inventory.catalogs) {
    if (isObsolete) drops.push({ kind: 'catalog', name, reason: 'obsolete' })
    else if (rules.abandoned) drops.push({ kind: 'catalog', name, reason: 'abandoned' })
  }
  return drops
}

function snapshotDrops(
  { snapshots, nowMs, retention, damage }: Inventory,
  { force, abandoned }: PruneRules,
  hasLosses: boolean,
): DropStep[] {
  // Until a backup has repaired the damage, any older snapshot may be the last one that has a file.
  const isUnsafe = damage === 'unrepaired' || (hasLosses && damage !== 'known-losses')
  if (isUnsafe && !force) return []
  const timesMs = snapshots.map(({ timeMs }) => timeMs)
  const expired = new Set(expiredSnapshots(timesMs, nowMs, retention))
  // After a take-over, the replicated state knows no complete snapshot.
  const lastComplete = snapshots.findLast(({ isComplete }) => isComplete)
  return snapshots.flatMap((snapshot, at): DropStep[] => {
    const { name, isOwn, isBranchEnd, isCurrent } = snapshot
    if (isCurrent || snapshot === lastComplete) return []
    // A diverged branch goes at any age. Otherwise the user could not get rid of the alert about it.
    const isDue = (abandoned && !isOwn) || (expired.has(at) && !isBranchEnd)
    if (!isDue) return []
    const ordinary = expired.has(at) ? 'expired' : 'abandoned'
    return [{ kind: 'snapshot', name, reason: isUnsafe || isBranchEnd ? 'unreplaced' : ordinary }]
  })
}

/**
 * Returns the positions of the snapshots that the rule no longer keeps. It is the retention rule of the history, except
 * that a snapshot ages only from the time of the next one. Otherwise ransomware that strikes after a quiet month would
 * make the last good snapshot expire at once.
 *
 * @param timesMs the times of the snapshots, oldest first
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

/** Lists what the user loses through the options, in addition to the accepted doubts. */
function* lossesOf(
  { snapshots, usage, orphans }: PruneFacts,
  drops: readonly DropStep[],
  rules: PruneRules,
): Generator<Loss> {
  const reasons = new Map(drops.map(({ name, reason }) => [name, reason]))
  const droppedAs = (reason: DropStep['reason']) =>
    snapshots.filter(({ name }) => reasons.get(name) === reason)
  for (const snapshot of droppedAs('unreplaced')) yield { kind: 'unreplaced-snapshot', snapshot }
  const { length: count } = droppedAs('abandoned')
  if (count > 0) yield { kind: 'abandoned-snapshots', count }
  if (rules.abandoned && usage.holds.files > 0) yield { kind: 'holds', count: usage.holds.files }
  if (rules.force) yield* damageIn(usage, snapshots)
  if (orphans.count + orphans.nameless > 0 || orphans.hidesFiles)
    yield { kind: 'orphans', files: orphans }
}

function* damageIn(usage: PackUsage, snapshots: readonly SnapshotFact[]): Generator<Loss> {
  for (const snapshot of snapshots)
    if (usage.brokenSnapshots.includes(snapshot.name)) yield { kind: 'broken-snapshot', snapshot }
  for (const name of usage.lostPaths) yield { kind: 'file', name }
  let count = 0
  for (const { name, table, neededBlobs, isDoubtful } of usage.packs) {
    if (isDoubtful) yield { kind: 'pack', name }
    if (table?.kind === 'data' && neededBlobs === 0) count++
  }
  if (!usage.isExhaustive) yield { kind: 'unclaimed-packs', count }
}

/**
 * Decides about each pack (V2). A prune calls it again if other tasks have come to need more blobs since it was planned.
 *
 * @throws AssertionError if the survey has gaps that the rules don't accept
 */
export function planPacks(
  { usage, isPurging }: Pick<PruneFacts, 'usage' | 'isPurging'>,
  { force, all, isAsked }: PruneRules,
): PackPlan {
  assert(usage.isExhaustive || force, 'V6: packs are judged by an incomplete survey')
  const deletions: DeleteStep[] = []
  const repacks: (RepackStep & { number: number })[] = []
  let sparedPacks = 0
  let smallPacks = 0
  for (const pack of usage.packs) {
    const { name, table, neededBlobs, isDoubtful } = pack
    // The packs of an interrupted backup may be the work of weeks.
    if (pack.isOfUnfinishedBackup && !isAsked && !isPurging) continue
    // The store may have sent wrong bytes only this once.
    if (isDoubtful && !force) sparedPacks++
    // The other cluster doesn't have the key of new packs. Only a purge matters more, and it then needs a take-over.
    else if (pack.isHeld && !isPurging) continue
    else if (neededBlobs === 0) deletions.push({ name, reason: isDoubtful ? 'corrupt' : 'unused' })
    else if (table !== undefined) {
      if (isSmall(table)) smallPacks++
      const reason = repackReason(pack, table, all === true || isPurging)
      if (reason !== undefined) repacks.push({ name, reason, number: table.number })
    }
  }
  return {
    deletions,
    repacks: repacks
      .filter(({ reason }) => reason !== 'small' || smallPacks > SMALL_PACKS_MAX)
      .sort((a, b) => a.number - b.number)
      .map(({ name, reason }) => ({ name, reason })),
    sparedPacks,
  }
}

/** @param isThorough true if no unneeded blob may stay */
function repackReason(
  { neededBlobs, neededBytes, isReliable }: PackFact,
  table: PackTableFact,
  isThorough: boolean,
): RepackStep['reason'] | undefined {
  if (!isReliable) return 'unreliable'
  if (neededBlobs < table.blobs) {
    if (2 * neededBytes < table.payloadBytes) return 'wasteful'
    if (isThorough) return 'partly-unused'
  }
  return isSmall(table) ? 'small' : undefined
}

function isSmall({ sizeBytes }: PackTableFact): boolean {
  return sizeBytes < SMALL_PACK_BYTES
}

/**
 * Chooses small tree packs for offloading to merge, because each catalog lists all tree packs. The merge keeps every
 * blob, so it needs no survey.
 *
 * @param packs the reliable tree packs that have this cluster's current key, and so can't be needed by a former cluster
 */
export function planMerge(packs: readonly { name: string; table: PackTableFact }[]): RepackStep[] {
  const small = packs
    .filter(({ table }) => isSmall(table))
    .sort((a, b) => a.table.number - b.table.number)
  // Merged packs wait for others of their size, so that a blob is copied only a few times.
  const similar = [
    small.filter(({ table }) => table.payloadBytes > 0),
    small.filter(({ table }) => table.payloadBytes === 0),
  ].find(({ length }) => length >= MERGED_TREE_PACKS)
  const steps: RepackStep[] = []
  let bytes = 0
  for (const { name, table } of similar ?? []) {
    bytes += table.sizeBytes
    if (steps.push({ name, reason: 'small' }) === MERGED_PACKS_MAX || bytes >= MERGED_BYTES_MAX)
      break
  }
  return steps
}
