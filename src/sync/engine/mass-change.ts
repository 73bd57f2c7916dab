/**
 * Counts removed and replaced files to detect ransomware, or an `rm -r` in the wrong folder. Does
 * no I/O.
 */
import { DAY_MS, MINUTE_MS } from '../../base/index.js'
import type { Side } from '../plan/index.js'

/** Number of removed or replaced files above which a change always counts as a mass change. */
export const MASS_FILES = 1000
/**
 * Number of removed or replaced files above which a change counts as a mass change if it also
 * affects more than a quarter of all files.
 */
export const MASS_FILES_MIN = 20
export const WINDOW_MS = 10 * MINUTE_MS
/**
 * Time, in milliseconds, for which files that look encrypted keep counting towards a mass change.
 */
const NOISE_WINDOW_MS = 30 * DAY_MS
const REMEMBERED_MAX = 4 * MASS_FILES

/**
 * A removal or replacement that sync carried out at `atMs`. See {@link CountedLoss} for
 * `editedAtMs`.
 */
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
  /** Number of files that this removal or replacement counts as. */
  weight: number
  /**
   * Time at which the user may have made this edit. If undefined, the change is counted together
   * with all others, regardless of when they happened.
   */
  editedAtMs: number | undefined
}

/**
 * Returns the removals and replacements that are recent enough to count towards a mass change, with
 * at most one per file and side.
 */
export function stillRecent(losses: readonly RecentLoss[], nowMs: number): RecentLoss[] {
  const recent = losses.filter(
    ([, , atMs, , , isNoise]) => Math.abs(nowMs - atMs) < (isNoise ? NOISE_WINDOW_MS : WINDOW_MS),
  )
  // A file that is saved repeatedly counts only once.
  const once = new Map(recent.map((loss) => [`${loss[0]} ${loss[1]}`, loss]))
  return [...once.values()].slice(-REMEMBERED_MAX)
}

/**
 * Checks whether the planned and recent removals and replacements together amount to a mass change.
 * Edits with a known time count only if they fall into the busiest ten-minute window.
 *
 * @param recent earlier removals and replacements on the same side
 * @param files current number of synced files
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
  // A file that is already counted adds nothing, unless it was counted at a different time.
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
