/**
 * Waits out a network failure between the node and the peers of a ticket. A fetch does that within
 * its session, but an update consists of many short reads, each of which knows nothing of the others.
 */
import { DpsError, Retries, toDpsError } from '../../base/index.js'
import { outageNotice } from '../../read/index.js'
import type { CommandContext } from './context.js'
import { outageTimeoutMs } from './fetching.js'
import type { Target } from './target.js'

/**
 * Returns a function that decides whether a read should be repeated after it has failed for missing
 * data. If none of the ticket's peers that responded at first still does, it waits for one to return.
 * It rejects with the reason NODE_UNREACHABLE if none does in time, which ends the whole download.
 */
export function senderOutageWaiter(
  context: CommandContext,
  { publisher, holders = [], cid }: Target,
): (error: unknown) => Promise<boolean> {
  const forMs = outageTimeoutMs(context)
  if (forMs === 0 || publisher === undefined) return async () => false
  const ended = new AbortController()
  context.onClose(async () => ended.abort())
  const signal = AbortSignal.any([context.signal, ended.signal])
  const reached: (() => Promise<unknown>)[] = []
  for (const peer of [publisher, ...holders]) {
    const dial = async () =>
      (await context.reconnect()).node.swarmIntroduce({ ...peer, cid }, { signal })
    dial().then(
      () => reached.push(dial),
      () => {},
    )
  }
  const isAnyReachable = () =>
    Promise.any(reached.map((dial) => dial())).then(
      () => true,
      () => false,
    )
  const wait = async (cause: unknown) => {
    if (reached.length === 0 || (await isAnyReachable())) return false
    const onOutage = () => context.noteAsIs(`note: ${outageNotice(forMs).message}`)
    const retries = new Retries({ forMs, onOutage, signal })
    const { code, message } = toDpsError(cause)
    const hint = 'run the command again when the publisher is back online'
    const error = new DpsError(code, message, { cause, reason: 'NODE_UNREACHABLE', hint })
    do await retries.waitBeforeRetry(error)
    while (!(await isAnyReachable()))
    return true
  }
  let waiting: Promise<boolean> | undefined
  // Concurrent reads share one wait. A failed wait is kept, so that later reads fail at once.
  return (error) =>
    (waiting ??= wait(error).then((isBack) => {
      waiting = undefined
      return isBack
    }))
}
