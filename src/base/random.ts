/** The source of randomness, passed in so that tests and the simulator can repeat a run. */
export interface Random {
  /** Uniform in [0, 1). */
  next(): number
}

export const systemRandom: Random = { next: () => Math.random() }

/**
 * Exponential back-off with jitter. The step doubles with each attempt up to `maxMs`; the result is
 * random between half of the step and the whole.
 *
 * @param attempt 0 for the first retry, whose step is `baseMs`
 */
export function backoffMs(attempt: number, baseMs: number, maxMs: number, random: Random): number {
  const step = Math.min(maxMs, baseMs * 2 ** Math.min(attempt, 30))
  return step / 2 + random.next() * (step / 2)
}
