/**
 * Tells which of two orders of one publisher was signed in the knowledge of the other.
 *
 * Sequences can't tell, because a clock may have been ahead. Each order therefore lists the times of
 * the decisions that led to it, as a few ranges. A time only identifies a decision, and needn't be right.
 */
import type { OrderTerms } from './codec.js'

/** With this many ranges, an order still fits into its size limit. */
const RANGES_MAX = 8

type Range = [firstMs: number, lastMs: number]

/** Checks whether an order may have been signed in the knowledge of the decision at this time. */
export function knowsDecision(order: Pick<OrderTerms, 'decisionsMs'>, atMs: number): boolean {
  return rangesOf(order.decisionsMs).some(([firstMs, lastMs]) => firstMs <= atMs && atMs <= lastMs)
}

/**
 * Returns ranges that cover all the given ones. If there are too many, it closes the gaps that are
 * shortest for their age, so that a recent gap and a jump of the clock stay visible.
 */
export function joinDecisions(...lists: (number[] | undefined)[]): number[] {
  const ranges: Range[] = []
  for (const range of lists.flatMap(rangesOf).sort((a, b) => a[0] - b[0])) {
    const last = ranges.at(-1)
    if (last !== undefined && range[0] <= last[1]) last[1] = Math.max(last[1], range[1])
    else ranges.push(range)
  }
  while (ranges.length > RANGES_MAX) {
    const newestMs = ranges.at(-1)![1]
    const weights = ranges.slice(1).map(([endMs], i) => {
      const startMs = ranges[i]![1]
      return (endMs - startMs) / (newestMs - startMs)
    })
    const i = weights.indexOf(Math.min(...weights))
    ranges.splice(i, 2, [ranges[i]![0], ranges[i + 1]![1]])
  }
  return ranges.flat()
}

function rangesOf(list: number[] = []): Range[] {
  return Array.from({ length: list.length >> 1 }, (_, i) => [list[2 * i]!, list[2 * i + 1]!])
}
