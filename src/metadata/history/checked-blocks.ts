/** Chooses the blocks for a check of the history, so that the daily one doesn't grow with the chain. */

/** More than two days have with one seal an hour. */
const LATEST_BLOCKS = 64
const PART_BLOCKS = 256

/**
 * @param last the height of the last block
 * @param kept the blocks whose states are kept
 * @param from the height at which the part of the older blocks begins. Undefined: all blocks
 * @param days how many days this check stands for. The part is that much larger, or the chain would outrun the checks
 * @returns the heights, ascending, and the `from` for the next check. After the last block it is 1 again
 */
export function blocksToCheck(
  last: number,
  kept: readonly { height: number }[],
  from: number | undefined,
  days = 1,
): { heights: number[]; next: number } {
  const run = (first: number, length: number) => Array.from({ length }, (_, at) => first + at)
  if (from === undefined || last <= LATEST_BLOCKS + PART_BLOCKS)
    return { heights: run(1, last), next: 1 }
  const part = days * PART_BLOCKS
  const heights = new Set([
    // The parts overlap, so that each link is checked.
    ...run(from, part + 1),
    ...run(last - LATEST_BLOCKS + 1, LATEST_BLOCKS),
    ...kept.map(({ height }) => height),
  ])
  return {
    heights: [...heights].filter((height) => height <= last).sort((a, b) => a - b),
    next: from + part > last - LATEST_BLOCKS ? 1 : from + part,
  }
}
