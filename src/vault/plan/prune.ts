/**
 * Decides what a prune deletes. The functions are pure: they use no I/O, clock or randomness.
 * docs/internals/vaults.md describes the design and the invariants V1 to V7.
 *
 * The **roots** of a vault are its snapshots, the cluster's cold files, and the cold files that
 * foreign catalogs hold. A plan first chooses which roots to drop. A pack may then be deleted if
 * and only if:
 *
 * 1. no remaining root needs any of its blobs, or the needed blobs are first copied into new packs
 *    (V2); and
 * 2. all remaining roots could be traversed completely, or the user has confirmed the resulting
 *    losses (V6).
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

/**
 * Number of small packs above which a prune merges them. Every backup leaves a few small packs, and
 * a restore has to read the table of each one.
 */
const SMALL_PACKS_MAX = 100
/** Size below which a pack counts as small. It is one eighth of a full pack. */
const SMALL_PACK_BYTES = 2 * 2 ** 20
/** Number of similarly sized tree packs at which the offloading task starts merging them. */
const MERGED_TREE_PACKS = 192
/**
 * Maximum total size, in bytes, of the tree packs in one merge. `MERGED_PACKS_MAX` limits their
 * number.
 */
const MERGED_BYTES_MAX = 64 * 2 ** 20
const MERGED_PACKS_MAX = 500

/** The options of a prune. */
export interface PruneRules {
  /** Allows the prune to discard corrupt data. */
  readonly force?: boolean
  /** Allows the prune to discard data that only a previous cluster or a diverged branch needs. */
  readonly abandoned?: boolean
  /** Repacks every pack that contains any unneeded blob. */
  readonly all?: boolean
  /** True if the user started the prune, and false if it was scheduled. */
  readonly isAsked: boolean
}

/**
 * A plan step that drops a snapshot or a catalog, for one of these reasons:
 *
 * - `expired`: the retention rule no longer keeps the snapshot, and a later snapshot continues its
 *   history
 * - `obsolete`: the catalog no longer protects anything
 * - `abandoned`: it belongs to a previous cluster or a diverged branch, which the user is giving up
 * - `unreplaced`: the user is giving up the snapshot, even though it may contain files that later
 *   ones don't
 * - `corrupt`, `foreign-key`: it can't be read, and the user is giving it up
 */
export interface DropStep {
  readonly kind: 'snapshot' | 'catalog'
  readonly name: string
  readonly reason: 'expired' | 'obsolete' | 'abandoned' | 'unreplaced' | 'corrupt' | 'foreign-key'
}

/**
 * A plan step that deletes a pack because none of its readable blobs is needed. The reason
 * `corrupt` means that the user is giving up its unreadable blobs.
 */
export interface DeleteStep {
  readonly name: string
  readonly reason: 'unused' | 'corrupt'
}

/**
 * A plan step that copies the needed blobs of a pack into new packs and then deletes it, for one of
 * these reasons:
 *
 * - `wasteful`: less than half of the pack is needed
 * - `partly-unused`: part of the pack is not needed, and the user or a purge requires that no
 *   unneeded data remains
 * - `unreliable`: the pack is corrupt, or a delayed request may still delete it
 * - `small`: the vault has too many small packs
 */
export interface RepackStep {
  readonly name: string
  readonly reason: 'wasteful' | 'partly-unused' | 'unreliable' | 'small'
}

/**
 * Data that would be lost by carrying out a prune plan. A plan runs only after the user has
 * confirmed its exact list of losses.
 */
export type Loss =
  | { readonly kind: 'rollback'; readonly description: string }
  | { readonly kind: 'object'; readonly object: UnreadableObject }
  | { readonly kind: 'unreplaced-snapshot' | 'broken-snapshot'; readonly snapshot: SnapshotFact }
  | { readonly kind: 'abandoned-snapshots' | 'holds' | 'unclaimed-packs'; readonly count: number }
  | { readonly kind: 'hold-list' | 'file-lists' }
  | { readonly kind: 'file' | 'pack'; readonly name: string }
  | { readonly kind: 'orphans'; readonly files: OrphanedFiles }

/** A reason why a prune must not delete anything. */
export interface Obstacle {
  readonly loss: Loss
  /** The option with which the user can accept the loss, or undefined if no option allows it. */
  readonly option: 'force' | 'abandoned' | undefined
}

export interface PackPlan {
  readonly deletions: readonly DeleteStep[]
  /**
   * The packs to repack, in the order in which they were written, so that the chunks of a file stay
   * together.
   */
  readonly repacks: readonly RepackStep[]
  /** The number of packs that are kept only because they may contain missing data. */
  readonly sparedPacks: number
}

export interface PrunePlan extends PackPlan {
  readonly drops: readonly DropStep[]
  readonly losses: readonly Loss[]
}

/**
 * Plans a prune, or returns the obstacle that prevents it.
 *
 * @throws AssertionError if the plan would keep a root that was not traversed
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

/**
 * Returns an obstacle that can be identified without surveying the vault, or undefined if there is
 * none.
 */
export function earlyObstacle(
  inventory: Pick<Inventory, 'rollback' | 'unreadable'>,
  rules: PruneRules,
): Obstacle | undefined {
  return obstacleAmong(doubtsAbout(inventory), rules)
}

function obstacleAmong(doubts: readonly Obstacle[], rules: PruneRules): Obstacle | undefined {
  return doubts.find(({ option }) => option === undefined || !rules[option])
}

/** Lists every problem that makes it uncertain which packs are needed (V6). */
function doubtsAbout(
  { rollback, unreadable }: Pick<Inventory, 'rollback' | 'unreadable'>,
  usage?: PackUsage,
): Obstacle[] {
  const doubts: Obstacle[] = []
  if (rollback !== undefined)
    doubts.push({ loss: { kind: 'rollback', description: rollback }, option: 'force' })
  for (const object of unreadable) {
    const isCorruption = object.kind === 'snapshot' && object.condition === 'corrupt'
    const option = isCorruption ? 'force' : 'abandoned'
    const isNewer = object.condition === 'unknown-format'
    doubts.push({ loss: { kind: 'object', object }, option: isNewer ? undefined : option })
  }
  if (usage?.holds.isKnown === false)
    doubts.push({ loss: { kind: 'hold-list' }, option: 'abandoned' })
  if (usage?.isExhaustive === false) doubts.push({ loss: { kind: 'file-lists' }, option: 'force' })
  return doubts
}

/**
 * Chooses the snapshots and catalogs to drop (V3). The survey also calls this, to find out which
 * roots it must traverse.
 *
 * @param hasLosses true if the vault can't fully restore the remaining roots. Passing true never
 *   causes more roots to be dropped.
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
  { snapshots, nowMs, retention, corruption }: Inventory,
  { force, abandoned }: PruneRules,
  hasLosses: boolean,
): DropStep[] {
  // Until a backup has repaired the corruption, any older snapshot may hold the last copy of a
  // file.
  const isUnsafe = corruption === 'unrepaired' || (hasLosses && corruption !== 'known-losses')
  if (isUnsafe && !force) return []
  const timesMs = snapshots.map(({ timeMs }) => timeMs)
  const expired = new Set(expiredSnapshots(timesMs, nowMs, retention))
  // After a take-over, the replicated state doesn't record a complete snapshot, so look for it in
  // the list.
  const lastComplete = snapshots.findLast(({ isComplete }) => isComplete)
  return snapshots.flatMap((snapshot, at): DropStep[] => {
    const { name, isOwn, isBranchEnd, isCurrent } = snapshot
    if (isCurrent || snapshot === lastComplete) return []
    // A diverged branch is dropped regardless of its age. Otherwise the user couldn't clear the
    // alert about it.
    const isDue = (abandoned && !isOwn) || (expired.has(at) && !isBranchEnd)
    if (!isDue) return []
    const ordinary = expired.has(at) ? 'expired' : 'abandoned'
    return [{ kind: 'snapshot', name, reason: isUnsafe || isBranchEnd ? 'unreplaced' : ordinary }]
  })
}

/**
 * Returns the indexes of the snapshots that have expired under the retention rule. It is the same
 * rule as for the version history, except that a snapshot only starts to age when the next one is
 * taken. Otherwise, ransomware that strikes after a quiet month would make the last good snapshot
 * expire immediately.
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

/**
 * Yields the losses that the user's prune options would cause, except for the losses that
 * `doubtsAbout` reports.
 */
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
  if (rules.force) yield* corruptionIn(usage, snapshots)
  if (orphans.count + orphans.nameless > 0 || orphans.hidesFiles)
    yield { kind: 'orphans', files: orphans }
}

function* corruptionIn(usage: PackUsage, snapshots: readonly SnapshotFact[]): Generator<Loss> {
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
 * Decides whether to keep, delete or repack each pack (V2). A prune calls this again if other tasks
 * may have started to need more blobs since it was planned.
 *
 * @throws AssertionError if the survey is incomplete and the rules don't allow that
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
    // Keep the packs of an interrupted backup, because they may have taken weeks to upload.
    if (pack.isOfUnfinishedBackup && !isAsked && !isPurging) continue
    // The corruption may have been a transient read error.
    if (isDoubtful && !force) sparedPacks++
    // The other cluster doesn't have the key for new packs, so its packs are kept. Only a purge
    // overrides this, and that cluster then needs a take-over.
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

/**
 * Returns the reason to repack a pack, or undefined if it can stay as it is.
 *
 * @param isThorough true if no unneeded blob may remain
 */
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
 * Chooses small tree packs for the offloading task to merge. Their number must stay low, because
 * every catalog lists all tree packs. The merge keeps every blob, so it needs no survey.
 *
 * @param packs the reliable tree packs that are encrypted with this cluster's current key, which no
 *   previous cluster can depend on
 */
export function planMerge(packs: readonly { name: string; table: PackTableFact }[]): RepackStep[] {
  const small = packs
    .filter(({ table }) => isSmall(table))
    .sort((a, b) => a.table.number - b.table.number)
  // Only packs of similar size are merged, so that each blob is copied only a few times.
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
