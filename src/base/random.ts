/** A source of randomness. It is injected so that tests and the simulator can reproduce a run. */
export interface Random {
  /** Returns a uniformly distributed number in [0, 1). */
  next(): number
}

export const systemRandom: Random = { next: () => Math.random() }

/**
 * Returns a retry delay in milliseconds, using exponential backoff with jitter. The upper bound
 * doubles with each attempt, up to `maxMs`, and the result is a random value between half of that
 * bound and the full bound.
 *
 * @param attempt 0 for the first retry, whose upper bound is `baseMs`
 */
export function backoffMs(attempt: number, baseMs: number, maxMs: number, random: Random): number {
  const step = Math.min(maxMs, baseMs * 2 ** Math.min(attempt, 30))
  return step / 2 + random.next() * (step / 2)
}
