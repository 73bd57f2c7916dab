/** Tracks whether the node has lost its quorum, in which case its responses may be stale. */
import { useEffect } from 'react'
import { staleReadListeners } from '../api/rpc'
import { Store, useStore } from './store'

const EVERY_MS = 10_000

/**
 * Time after which changes may be missing, in milliseconds since the epoch. Undefined while the
 * node has a quorum.
 */
const staleSince = new Store<number | undefined>(undefined)
let answers = 0

staleReadListeners.add((sinceMs) => {
  answers++
  staleSince.set(sinceMs)
})

/**
 * Returns the time since which the node has been serving stale data, or undefined while it has a
 * quorum.
 *
 * @param probe performs any read from the drive. It is polled because an idle page makes no other
 *   requests, and must be the same function on every render
 */
export function useStaleSince(probe?: () => Promise<unknown>): number | undefined {
  useEffect(() => {
    if (probe === undefined) return
    const check = async () => {
      if (document.hidden) return
      const before = answers
      await probe()
      if (answers === before) staleSince.set(undefined)
    }
    // Ignore errors, because other parts of the page report an unresponsive node.
    const timer = setInterval(() => check().catch(() => {}), EVERY_MS)
    return () => clearInterval(timer)
  }, [probe])
  return useStore(staleSince)
}
