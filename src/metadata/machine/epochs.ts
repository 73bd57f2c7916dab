/**
 * Epochs tell whether a position of the log is in the past of a state. Index and term can't, because a cluster that
 * was restored from a backup uses both again. Pure.
 *
 * An epoch is a run of entries in one term. It begins with a command, and is named by the index of that command and the
 * time that the leader wrote beside it. A restored cluster begins a new term, which ends the epoch of its backup.
 * Old epochs are dropped. Nothing can be said about their positions then.
 */

import { DAY_MS } from '../../base/index.js'
import * as wire from '../../wire/state/messages.js'
import type { Epoch } from '../../wire/state/types.js'
import { Draft, type RowWrite } from './draft.js'
import { keyOf, PREFIX } from './keys.js'
import { latestSetBack } from './set-backs.js'
import { recordCodec } from './state-codec.js'
import type { Getter, View } from './view.js'

/** A resumed snapshot of a virtual machine continues its term. Its clock jumps, and that ends the epoch. */
const EPOCH_MS_MAX = 10 * 60 * 1000

/** A computer that is used once a year still finds its position. */
const KEPT_MS = 400 * DAY_MS
/** So many stay however old they are. So a wrong clock, or a long time without changes, drops no recent ones. */
const KEPT_MIN = 1000
/** For each new epoch. More than one, so that they become fewer after a busy year. */
const DROPPED_MAX = 2

const LATEST_KEY = keyOf(PREFIX.meta, 'epoch')

const EPOCHS = recordCodec('an epoch', wire.Epoch)

export interface EpochPosition {
  /** No command with a higher index was applied. */
  index: number
  /** The name of the epoch, a dot, and the generation of the latest set-back. Empty before the first command. */
  epoch: string
}

/**
 * The writes with which an entry ends or begins an epoch. Undefined for nearly all entries.
 *
 * @param leaderMs the time beside a command. Undefined for other entries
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
  const draft = new Draft(state)
  const ended = isOpen ? { ...latest, last: index - 1 } : latest
  if (leaderMs === undefined) draft.putRecord(LATEST_KEY, ended!, EPOCHS)
  else {
    const begun = { first: index, last: 0, term, beganMs: leaderMs }
    draft.putRecord(LATEST_KEY, { ...begun, ...(ended && keepEpoch(draft, ended, begun)) }, EPOCHS)
  }
  return draft.writes
}

/** Adds the ended epoch to the earlier ones, and drops the oldest. @returns the fields that `begun` needs to find them */
function keepEpoch(draft: Draft, latest: Epoch, begun: Epoch): Pick<Epoch, 'kept' | 'oldest'> {
  let { kept = 0, oldest = latest.first, ...ended } = latest
  const linked: Epoch = { ...ended, next: begun.first, nextBeganMs: begun.beganMs }
  draft.putRecord(keyOf(PREFIX.epochs, ended.first), linked, EPOCHS)
  kept++
  for (let left = DROPPED_MAX; left > 0 && kept > KEPT_MIN; left--) {
    const key = keyOf(PREFIX.epochs, oldest)
    const { next = 0, nextBeganMs = 0 } = draft.get(key)!.record(EPOCHS)
    // A date far in the future is from a wrong clock, and must not keep the later epochs.
    if (Math.abs(begun.beganMs - nextBeganMs) < KEPT_MS) break
    draft.delete(key)
    kept--
    oldest = next
  }
  return { kept, oldest }
}

/** The position that this state has reached. */
export function epochPosition(view: Pick<View, 'get' | 'appliedIndex'>): EpochPosition {
  const latest = view.get(LATEST_KEY)?.record(EPOCHS)
  if (latest === undefined) return { index: 0, epoch: '' }
  const epoch = `${nameOf(latest)}.${latestSetBack(view).generation}`
  return { index: latest.last || view.appliedIndex, epoch }
}

/** The generation of the latest set-back before this position. 0 if there was none, or the position is malformed. */
export function generationOf({ epoch }: Pick<EpochPosition, 'epoch'>): number {
  return Number(/^\d+\.\d+\.(\d{1,15})$/.exec(epoch)?.[1] ?? 0)
}

/** Whether the position is from before the oldest epoch that is kept. It may be in the past of this state, or not. */
export function isForgotten(state: Getter, { epoch }: Pick<EpochPosition, 'epoch'>): boolean {
  const { kept = 0, oldest = 0 } = state.get(LATEST_KEY)?.record(EPOCHS) ?? {}
  return kept >= KEPT_MIN && firstOf(epoch) > 0 && firstOf(epoch) < oldest
}

/** Whether a state of the same cluster is known to have gone through this position. */
export function hasPassed(
  view: Pick<View, 'get' | 'appliedIndex'>,
  { index, epoch }: EpochPosition,
): boolean {
  if (epoch === '') return index === 0
  const first = firstOf(epoch)
  const found = (view.get(keyOf(PREFIX.epochs, first)) ?? view.get(LATEST_KEY))?.record(EPOCHS)
  if (found === undefined || !epoch.startsWith(`${nameOf(found)}.`)) return false
  // A resumed snapshot may have continued its epoch.
  const setBack = latestSetBack(view)
  if (generationOf({ epoch }) < setBack.generation && index >= setBack.index) return false
  return index >= found.first && index <= (found.last || view.appliedIndex)
}

/** Like {@link hasPassed}, for an index that may be from before the epoch began. */
export function hasPassedIndexAndEpoch(
  view: Pick<View, 'get' | 'appliedIndex'>,
  { index, epoch }: EpochPosition,
): boolean {
  return hasPassed(view, { index: Math.max(index, firstOf(epoch)), epoch })
}

/** 0 for a malformed name. */
function firstOf(epoch: string): number {
  return Number(/^(\d{1,15})\./.exec(epoch)?.[1] ?? 0)
}

function nameOf({ first, beganMs }: Epoch): string {
  return `${first}.${beganMs}`
}
