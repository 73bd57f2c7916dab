/** Notices when very many files would be removed or replaced, as after `rm -r` in the wrong folder or by ransomware. */
import { MINUTE_MS } from '../../base/index.js'
import type { Side, SyncItem } from '../plan/index.js'

/** More files than this are always a mass change. */
const MASS_FILES = 1000
/** More files than this are one if they are also more than a quarter of all. */
const MASS_FILES_MIN = 20
const WINDOW_MS = 10 * MINUTE_MS

export type RecentLoss = [side: Side, key: number, atMs: number, isRemoval: boolean]

/** Drops the losses that no longer count. */
export function stillRecent(losses: readonly RecentLoss[], nowMs: number): RecentLoss[] {
  const recent = losses.filter(([, , atMs]) => Math.abs(nowMs - atMs) < WINDOW_MS)
  // A file that is saved again and again counts once.
  return [...new Map(recent.map((loss) => [`${loss[0]} ${loss[1]}`, loss])).values()]
}

/** @param files the number of synced files now */
export function isMassChange(
  side: Side,
  planned: readonly SyncItem[],
  { recent, files }: { recent: readonly RecentLoss[]; files: number },
): boolean {
  const before = recent.filter((loss) => loss[0] === side)
  const keys = new Set(before.map(([, key]) => key))
  const added = planned.filter(({ key }) => !keys.has(key)).length
  const count = keys.size + added
  const total = files + before.filter(([, , , isRemoval]) => isRemoval).length
  return added > 0 && (count > MASS_FILES || (count > MASS_FILES_MIN && count > total / 4))
}
