/**
 * Epochs determine whether a log position is part of a state's history. Index and term alone can't,
 * because a cluster that was restored from a backup reuses both. All functions are pure.
 *
 * An epoch is a run of entries within one term. It starts with a command, and is identified by that
 * command's index and the leader's timestamp for it. A restored cluster starts a new term, which
 * ends the epoch in which the backup was taken. Old epochs are eventually dropped, after which
 * their positions can no longer be checked.
 */

import { DAY_MS } from '../../base/index.js'
import * as wire from '../../wire/state/messages.js'
import type { Epoch, SetBack } from '../../wire/state/types.js'
import { keyOf, PREFIX } from './keys.js'
import { latestRollback } from './rollbacks.js'
import { recordCodec } from './state-codec.js'
import { type RowWrite, StateTransaction } from './state-transaction.js'
import type { Getter, View } from './view.js'

/**
 * Maximum duration of an epoch. The limit exists because a resumed virtual machine snapshot
 * continues its old term, so only the jump in its clock can end the epoch.
 */
const EPOCH_MS_MAX = 10 * 60 * 1000

/**
 * How long ended epochs are retained. It is long enough that a computer that is used only once a
 * year can still have its log position checked.
 */
const KEPT_MS = 400 * DAY_MS
/**
 * Minimum number of epochs that are kept regardless of age, so that a wrong clock or a long idle
 * period can't drop the most recent ones.
 */
const KEPT_MIN = 1000
/**
 * Maximum number of old epochs to drop when a new one starts. It is greater than one so that the
 * list shrinks again after a busy year.
 */
const DROPPED_MAX = 2

const LATEST_KEY = keyOf(PREFIX.meta, 'epoch')

const EPOCHS = recordCodec('an epoch', wire.Epoch)

export interface EpochPosition {
  /**
   * Log index of the position. It is at least the index of the last command that had been applied.
   */
  index: number
  /**
   * The name of the epoch, followed by a dot and the generation of the latest rollback. It is empty
   * before the first command.
   */
  epoch: string
}

/**
 * Returns the writes that end or start an epoch at this log entry. Returns undefined if there are
 * none, which is the case for nearly all entries.
 *
 * @param leaderMs the leader's timestamp if the entry is a command, otherwise undefined
 */
export function epochWrites(
  state: Getter,
  { index, term }: { index: number; term: number },
  leaderMs: number | undefined,
): Map<string, RowWrite> | undefined {
  const latest = state.get(LATEST_KEY)?.record(EPOCHS)
  const isOpen = latest?.last === 0
  const isOld = isOpen && Math.abs((leaderMs ?? latest.beganMs) - latest.beganMs) >= EPOCH_MS_MAX
  if (isOpen ? latest.term === term && !isOld : leaderMs === undefined) return undefined
  const tx = new StateTransaction(state)
  const ended = isOpen ? { ...latest, last: index - 1 } : latest
  if (leaderMs === undefined) tx.putRecord(LATEST_KEY, ended!, EPOCHS)
  else {
    const begun = { first: index, last: 0, term, beganMs: leaderMs }
    tx.putRecord(LATEST_KEY, { ...begun, ...(ended && keepEpoch(tx, ended, begun)) }, EPOCHS)
  }
  return tx.writes
}

/**
 * Appends the epoch that has just ended to the list of earlier epochs, and drops the oldest ones.
 *
 * @returns the fields that the new epoch, `begun`, needs to find the list
 */
function keepEpoch(
  tx: StateTransaction,
  latest: Epoch,
  begun: Epoch,
): Pick<Epoch, 'kept' | 'oldest'> {
  let { kept = 0, oldest = latest.first, ...ended } = latest
  const linked: Epoch = { ...ended, next: begun.first, nextBeganMs: begun.beganMs }
  tx.putRecord(keyOf(PREFIX.epochs, ended.first), linked, EPOCHS)
  kept++
  for (let left = DROPPED_MAX; left > 0 && kept > KEPT_MIN; left--) {
    const key = keyOf(PREFIX.epochs, oldest)
    const { next = 0, nextBeganMs = 0 } = tx.get(key)!.record(EPOCHS)
    // A timestamp far in the future comes from a wrong clock, and must not keep later epochs from
    // being dropped.
    if (Math.abs(begun.beganMs - nextBeganMs) < KEPT_MS) break
    tx.delete(key)
    kept--
    oldest = next
  }
  return { kept, oldest }
}

/** Returns the log position, with its epoch, that this state has reached. */
export function epochPosition(view: Pick<View, 'get' | 'appliedIndex'>): EpochPosition {
  const latest = view.get(LATEST_KEY)?.record(EPOCHS)
  if (latest === undefined) return { index: 0, epoch: '' }
  const epoch = `${nameOf(latest)}.${latestRollback(view).generation}`
  return { index: latest.last || view.appliedIndex, epoch }
}

/**
 * Returns the generation of the latest rollback before a position, or 0 if there was none or the
 * position is malformed.
 */
export function generationOf({ epoch }: Pick<EpochPosition, 'epoch'>): number {
  return Number(/^\d+\.\d+\.(\d{1,15})$/.exec(epoch)?.[1] ?? 0)
}

/**
 * Checks whether a position is older than the oldest retained epoch. If so, it is unknown whether
 * the position is part of this state's history.
 */
export function isBeforeOldestEpoch(
  state: Getter,
  { epoch }: Pick<EpochPosition, 'epoch'>,
): boolean {
  const { kept = 0, oldest = 0 } = state.get(LATEST_KEY)?.record(EPOCHS) ?? {}
  return kept >= KEPT_MIN && firstOf(epoch) > 0 && firstOf(epoch) < oldest
}

/**
 * Checks whether a position is known to be part of this state's history. The position must come
 * from the same cluster.
 */
export function isInHistory(
  view: Pick<View, 'get' | 'appliedIndex'>,
  { index, epoch }: EpochPosition,
): boolean {
  if (epoch === '') return index === 0
  const first = firstOf(epoch)
  const found = (view.get(keyOf(PREFIX.epochs, first)) ?? view.get(LATEST_KEY))?.record(EPOCHS)
  if (found === undefined || !epoch.startsWith(`${nameOf(found)}.`)) return false
  // A resumed virtual machine snapshot may have continued its epoch after a rollback.
  const rollback = latestRollback(view)
  if (generationOf({ epoch }) < rollback.generation && index >= rollback.index) return false
  return index >= found.first && index <= (found.last || view.appliedIndex)
}

/**
 * Checks whether a position is part of this state's history. Unlike {@link isInHistory}, it accepts
 * an index from before the start of the epoch.
 */
export function hasPassedIndexAndEpoch(
  view: Pick<View, 'get' | 'appliedIndex'>,
  { index, epoch }: EpochPosition,
): boolean {
  return isInHistory(view, { index: Math.max(index, firstOf(epoch)), epoch })
}

/**
 * Returns the highest log index up to which two states provably have the same history, or 0 if they
 * have no epoch in common.
 */
export function lastCommonIndex(
  ...views: [Pick<View, 'get' | 'appliedIndex'>, Pick<View, 'get' | 'appliedIndex'>]
): number {
  const latest = views.map((view) => view.get(LATEST_KEY)?.record(EPOCHS))
  const epochsAt = (first: number) =>
    views.map((view, at) =>
      latest[at]?.first === first
        ? latest[at]
        : view.get(keyOf(PREFIX.epochs, first))?.record(EPOCHS),
    )
  let common = 0
  let first: number | undefined = Math.max(
    ...latest.map((each) => each?.oldest ?? each?.first ?? 0),
  )
  while (first !== undefined) {
    const [a, b] = epochsAt(first)
    if (a === undefined || b === undefined || nameOf(a) !== nameOf(b)) break
    const ends = [a.last || views[0].appliedIndex, b.last || views[1].appliedIndex]
    // A resumed virtual machine snapshot continues its epoch, as does a recovery in an old log.
    const [ofA, ofB] = views.map(latestRollback) as [SetBack, SetBack]
    const isForkedWithin =
      ofA.id !== ofB.id && [ofA, ofB].some(({ index }, at) => index > a.first && index <= ends[at]!)
    if (isForkedWithin) return a.first
    common = Math.min(...ends)
    first = a.next === b.next ? a.next : undefined
  }
  return common
}

/** Returns the index at which the named epoch starts, or 0 if the name is malformed. */
function firstOf(epoch: string): number {
  return Number(/^(\d{1,15})\./.exec(epoch)?.[1] ?? 0)
}

function nameOf({ first, beganMs }: Epoch): string {
  return `${first}.${beganMs}`
}
