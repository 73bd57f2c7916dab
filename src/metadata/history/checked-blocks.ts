/**
 * Selects which blocks a history check verifies, so that the cost of the daily check doesn't grow
 * with the chain.
 */

/**
 * Number of most recent blocks that every check verifies. At one seal per hour, this covers more
 * than two days.
 */
const LATEST_BLOCKS = 64
const PART_BLOCKS = 256

/**
 * Selects the history blocks to verify: the most recent blocks, the blocks with retained states,
 * and a rotating window of older blocks.
 *
 * @param last the height of the last block
 * @param kept the blocks whose states are retained
 * @param from the height at which the window starts, or undefined to select all blocks
 * @param days the number of days that this check covers. The window grows in proportion, so that
 *   the checks keep up with the chain
 * @returns the heights in ascending order, and the `from` for the next check, which wraps around to
 *   1 at the end of the chain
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
    // Consecutive windows overlap by one block, so that every link is verified.
    ...run(from, part + 1),
    ...run(last - LATEST_BLOCKS + 1, LATEST_BLOCKS),
    ...kept.map(({ height }) => height),
  ])
  return {
    heights: [...heights].filter((height) => height <= last).sort((a, b) => a - b),
    next: from + part > last - LATEST_BLOCKS ? 1 : from + part,
  }
}
