/** Finds out for `pin rm` which holders have stopped serving a publication. */
import { type AbortOptions, Deadline } from '../../base/index.js'
import type { CopyOrder } from './codec.js'
import type { OrderRecord } from './order-book.js'
import type { CopySurvey } from './survey.js'

/** How long a person waits for the holders to confirm a withdrawal. */
const WITHDRAWAL_WAIT_MS = 5_000

/** What other peers have responded to a withdrawal. See `PinRemoveResponse`. */
export interface WithdrawalReport {
  stoppedHolders: string[]
  servingHolders: string[]
  unreachedHolders: string[]
  outdatedHolders: string[]
}

/**
 * Notes the holders of these orders, before they are withdrawn. The returned function then shows the
 * withdrawals to them and to the other chosen peers that are connected, and reports their responses.
 *
 * @param newSurvey undefined if this node runs without a network
 */
export function watchWithdrawal(
  records: OrderRecord[],
  newSurvey: ((order: CopyOrder, holders: string[], signal: AbortSignal) => CopySurvey) | undefined,
): (options: AbortOptions) => Promise<WithdrawalReport> {
  const before = records
    .filter((record) => !record.order.isEnded)
    .map((record) => ({ record, holders: [...record.holders.keys()] }))
  return async ({ signal }) => {
    const ended = before.filter(({ record }) => record.order.isEnded)
    const known = new Set(ended.flatMap(({ holders }) => holders))
    const reached = new Set<string>()
    const serving = new Set<string>()
    const outdated = new Set<string>()
    const deadline = new Deadline(WITHDRAWAL_WAIT_MS, { signal })
    try {
      // One at a time, so that only the last response counts if several orders kept the copy.
      for (const { record, holders } of newSurvey === undefined ? [] : ended) {
        const survey = newSurvey!(record.order, holders, deadline.signal)
        for (const peerId of await survey.showOrder([...holders, ...survey.nearest()])) {
          reached.add(peerId)
          if (survey.serving.has(peerId)) serving.add(peerId)
          else if (holders.includes(peerId)) serving.delete(peerId)
        }
        // An old peer keeps serving its copy, whatever it has responded.
        for (const peerId of new Set([...holders, ...survey.serving]))
          if (await survey.isOutdated(peerId)) outdated.add(peerId)
      }
    } finally {
      deadline.clear()
    }
    for (const peerId of outdated) {
      reached.add(peerId)
      serving.add(peerId)
    }
    return {
      stoppedHolders: [...known].filter((id) => reached.has(id) && !serving.has(id)),
      servingHolders: [...serving],
      unreachedHolders: [...known].filter((id) => !reached.has(id)),
      outdatedHolders: [...outdated],
    }
  }
}
