/**
 * Epochs tell whether a position of the log is in the past of a state. Index and term can't, because a cluster that
 * was restored from a backup uses both again. Pure.
 *
 * An epoch is a run of entries in one term. It begins with a command, and is named by the index of that command and the
 * time that the leader wrote beside it. A restored cluster begins a new term, which ends the epoch of its backup.
 */

import * as wire from '../../wire/state/messages.js'
import type { Epoch } from '../../wire/state/types.js'
import { Draft, type RowWrite } from './draft.js'
import { keyOf, PREFIX } from './keys.js'
import { latestSetBack } from './set-backs.js'
import { recordCodec } from './state-codec.js'
import type { Getter, View } from './view.js'

/** A resumed snapshot of a virtual machine continues its term. Its clock jumps, and that ends the epoch. */
const EPOCH_MS_MAX = 10 * 60 * 1000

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
    if (ended !== undefined) draft.putRecord(keyOf(PREFIX.epochs, ended.first), ended, EPOCHS)
    draft.putRecord(LATEST_KEY, { first: index, last: 0, term, beganMs: leaderMs }, EPOCHS)
  }
  return draft.writes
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

/** Whether a state of the same cluster has gone through this position. */
export function hasPassed(
  view: Pick<View, 'get' | 'appliedIndex'>,
  { index, epoch }: EpochPosition,
): boolean {
  if (epoch === '') return index === 0
  const first = Number(/^(\d{1,15})\./.exec(epoch)?.[1] ?? 0)
  const found = (view.get(keyOf(PREFIX.epochs, first)) ?? view.get(LATEST_KEY))?.record(EPOCHS)
  if (found === undefined || !epoch.startsWith(`${nameOf(found)}.`)) return false
  // A resumed snapshot may have continued its epoch.
  const setBack = latestSetBack(view)
  if (generationOf({ epoch }) < setBack.generation && index >= setBack.index) return false
  return index >= found.first && index <= (found.last || view.appliedIndex)
}

function nameOf({ first, beganMs }: Epoch): string {
  return `${first}.${beganMs}`
}
