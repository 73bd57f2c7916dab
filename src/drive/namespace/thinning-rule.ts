/** Selects the versions to keep of a file that is committed again and again. Pure. */
import { DAY_MS, HOUR_MS } from '../../base/index.js'

/** Time during which the commits through one handle replace each other without a past version. */
export const AMEND_MS = 5 * 60_000

/**
 * From each age on, one version is kept per interval. Together with {@link AMEND_MS}, that leaves
 * about 12 versions of the last hour, 23 of the rest of the day, and 12 of the rest of the week.
 * The longer interval is a multiple of the shorter one, so that it never needs a version that has
 * already been dropped.
 */
const TIERS = [
  { ageMs: DAY_MS, intervalMs: 12 * HOUR_MS },
  { ageMs: HOUR_MS, intervalMs: HOUR_MS },
]

/**
 * Returns the versions that are too close to their predecessor for their age. The first version to
 * be replaced in each interval is kept, which includes any that was current for a whole interval.
 *
 * @param versions the versions of one file, oldest first
 */
export function surplusVersions<V extends { endedAtMs: number }>(
  versions: readonly V[],
  nowMs: number,
): V[] {
  return versions.filter(({ endedAtMs }, at) => {
    const tier = TIERS.find(({ ageMs }) => nowMs - endedAtMs >= ageMs)
    const before = versions[at - 1]
    if (tier === undefined || before === undefined) return false
    const intervalOf = (timeMs: number) => Math.floor(timeMs / tier.intervalMs)
    return intervalOf(before.endedAtMs) === intervalOf(endedAtMs)
  })
}
