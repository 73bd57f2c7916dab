/** Races the different routes to one peer. */
import type { Connection } from '@libp2p/interface'
import { childController, delay } from '../base/index.js'

/** One way to connect to a peer. It should give up when the signal aborts. */
export type DialRoute = (signal: AbortSignal) => Promise<Connection>

/**
 * Head start that a route gets before the next one is also tried. Routers silently drop unsolicited
 * packets, so only the lack of a response shows that a peer can't be reached directly.
 */
export const HEAD_START_MS = 500

/**
 * Tries routes in the given order, and returns the first connection that succeeds. Each route begins
 * when the previous one has failed or had its head start.
 *
 * @param options.onLate called with a connection that has succeeded after the winner
 * @throws AggregateError with the error of each route, in their order
 */
export async function firstRoute(
  routes: readonly DialRoute[],
  signal: AbortSignal,
  options: { headStartMs?: number; onLate?(connection: Connection): void } = {},
): Promise<Connection> {
  const { headStartMs = HEAD_START_MS, onLate } = options
  const race = childController(signal)
  let turn: Promise<unknown> | undefined
  const attempts = routes.map((route) => {
    const begin = async () => {
      race.signal.throwIfAborted()
      return route(race.signal)
    }
    const attempt = turn?.then(begin) ?? begin()
    const failed = new Promise((resolve) => attempt.catch(resolve))
    const wait = () => Promise.race([failed, delay(headStartMs, race).catch(() => {})])
    turn = turn?.then(wait) ?? wait()
    return attempt
  })
  try {
    const winner = await Promise.any(attempts)
    for (const attempt of attempts)
      attempt.then((late) => late === winner || onLate?.(late)).catch(() => {})
    return winner
  } finally {
    race.abort()
    race.dispose()
  }
}
