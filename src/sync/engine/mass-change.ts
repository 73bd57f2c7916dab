/** Counts removed and replaced files, to notice `rm -r` in the wrong folder and ransomware. Pure. */
import { DAY_MS, MINUTE_MS } from '../../base/index.js'
import type { Side } from '../plan/index.js'

/** More files than this are always a mass change. */
export const MASS_FILES = 1000
/** More files than this are one if they are also more than a quarter of all. */
export const MASS_FILES_MIN = 20
export const WINDOW_MS = 10 * MINUTE_MS
/** Files that look encrypted count for this long. */
const NOISE_WINDOW_MS = 30 * DAY_MS
const REMEMBERED_MAX = 4 * MASS_FILES

/** A loss that sync has carried out at `atMs`. `editedAtMs`: see {@link CountedLoss}. */
export type RecentLoss = [
  side: Side,
  key: number,
  atMs: number,
  isRemoval: boolean,
  editedAtMs?: number | null,
  isNoise?: boolean,
]

export interface CountedLoss {
  key: number
  /** The number of files that it stands for. */
  weight: number
  /** When a person may have made this change. Undefined: it counts together with all others, whenever it was made. */
  editedAtMs: number | undefined
}

/** Drops the losses that no longer count. */
export function stillRecent(losses: readonly RecentLoss[], nowMs: number): RecentLoss[] {
  const recent = losses.filter(
    ([, , atMs, , , isNoise]) => Math.abs(nowMs - atMs) < (isNoise ? NOISE_WINDOW_MS : WINDOW_MS),
  )
  // A file that is saved again and again counts once.
  const once = new Map(recent.map((loss) => [`${loss[0]} ${loss[1]}`, loss]))
  return [...once.values()].slice(-REMEMBERED_MAX)
}

/**
 * Whether the planned losses complete a mass change. Of the edits, only those of the busiest ten minutes count.
 *
 * @param recent earlier losses on the same side
 * @param files the number of synced files now
 */
export function isMassChange(
  planned: readonly CountedLoss[],
  { recent, files }: { recent: readonly RecentLoss[]; files: number },
): boolean {
  const losses = new Map<number, CountedLoss>(
    recent.map(([, key, , , editedAtMs]) => [
      key,
      { key, weight: 1, editedAtMs: editedAtMs ?? undefined },
    ]),
  )
  // A file that counts already adds nothing, unless it has counted at another time.
  const isCounted = ({ key, editedAtMs = Number.POSITIVE_INFINITY }: CountedLoss) => {
    const known = losses.get(key)
    return (
      known &&
      (known.editedAtMs === undefined || Math.abs(editedAtMs - known.editedAtMs) < WINDOW_MS)
    )
  }
  if (planned.every(isCounted)) return false
  for (const loss of planned) losses.set(loss.key, loss)
  let [count, total] = [0, files + recent.filter(([, , , isRemoval]) => isRemoval).length]
  const times: number[] = []
  for (const { weight, editedAtMs } of losses.values()) {
    if (editedAtMs === undefined) count += weight
    else times.push(editedAtMs)
    total += weight - 1
  }
  count += busiestCount(times)
  return count > MASS_FILES || (count > MASS_FILES_MIN && count > total / 4)
}

function busiestCount(times: number[]): number {
  times.sort((a, b) => a - b)
  let [first, most] = [0, 0]
  for (const [last, timeMs] of times.entries()) {
    while (timeMs - times[first]! >= WINDOW_MS) first++
    most = Math.max(most, last - first + 1)
  }
  return most
}
