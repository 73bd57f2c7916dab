/** Whether the node has no quorum, so that what it shows may be out of date. */
import { useEffect } from 'react'
import { staleAnswers } from '../api/rpc'
import { Store, useStore } from './store'

const EVERY_MS = 10_000

/** Changes after this time may be missing, in milliseconds since the epoch. Undefined while the node has a quorum. */
const staleSince = new Store<number | undefined>(undefined)
let answers = 0

staleAnswers.add((sinceMs) => {
  answers++
  staleSince.set(sinceMs)
})

/**
 * @param probe reads something of the drive. It is repeated, because an open page makes no other requests. Must always be
 * the same function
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
    // Other parts of the page report a node that doesn't answer.
    const timer = setInterval(() => check().catch(() => {}), EVERY_MS)
    return () => clearInterval(timer)
  }, [probe])
  return useStore(staleSince)
}
