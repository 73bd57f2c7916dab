/** Reports a figure of ours beside those of other programs that ran in the same rounds. */
import { BASELINE } from './builds.js'
import { median, report } from './harness.js'

export const OWN = 'dps-node'

/** A limit for our figure divided by another one. */
export type RatioLimit = `${'<=' | '>='} ${number}`

/** A time, memory use or other cost above this multiple of the baseline's is a regression. */
export const COST_RATIO_MAX = 1.1
/** A rate below this share of the baseline's is a regression. */
export const RATE_RATIO_MIN = 0.9
export const SAME_COST: RatioLimit = `<= ${COST_RATIO_MAX}`
export const SAME_RATE: RatioLimit = `>= ${RATE_RATIO_MIN}`

export interface Targets {
  unit: string
  /** Against the {@link BASELINE}. */
  must?: RatioLimit
  /** Against the peer. */
  aim?: RatioLimit
  /** A limit for our figure itself. */
  atMost?: number
}

/** The figures of one measure: by program, one for each round. */
export type Rounds = ReadonlyMap<string, readonly number[]>

/**
 * Prints one line for each target. A ratio is the median of the rounds' ratios. A program that
 * didn't run gives none.
 */
export function reportComparison(
  bench: string,
  rounds: Rounds,
  options: Targets & { peer?: string; own?: string },
): void {
  const { unit, must, aim, atMost, peer, own = OWN, ...more } = options
  const values = rounds.get(own)!
  const value = median(values)
  if (atMost !== undefined)
    report({ bench, unit, value, kind: 'must', target: `<= ${atMost}`, reached: value <= atMost })
  for (const [kind, target, against] of [
    ['must', must, BASELINE],
    ['aim', aim, peer],
  ] as const) {
    if (target === undefined || against === undefined) continue
    const baselines = rounds.get(against) ?? []
    const ratios = baselines.map((each, round) => values[round]! / each)
    const [ratio, limit] = [median(ratios), Number(target.slice(3))]
    report({
      bench,
      unit,
      value,
      ...(ratios.length > 0 && { baseline: median(baselines), against, ratio }),
      kind,
      target,
      reached: target.startsWith('<') ? ratio <= limit : ratio >= limit,
      rounds: ratios.map((each) => each.toFixed(2)).join(' '),
      ...more,
    })
  }
}

/** Collects figures by measure and program. */
export class Figures<Name extends string> extends Map<Name, Map<string, number[]>> {
  add(name: Name, program: string, value: number): void {
    const rounds = this.get(name) ?? new Map<string, number[]>()
    this.set(name, rounds.set(program, [...(rounds.get(program) ?? []), value]))
  }
}
