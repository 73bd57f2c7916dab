/** A React hook for fetching data from the node. */
import { useEffect, useState } from 'react'
import { ApiError } from '../api/rpc'
import { readErrorOf } from './actions'

export interface QueryResult<T> {
  value?: T
  /** User-facing error message, if the last request failed. */
  error?: string
  /** Fetches the data again. */
  read(): void
}

/**
 * Fetches data for a component by calling `ask`. The previous value stays available until the new
 * response arrives.
 *
 * @param key triggers a new request when it changes
 * @param everyMs the polling interval, or 0 to disable polling
 */
export function useQuery<T>(
  ask: (signal: AbortSignal) => Promise<T>,
  key: string,
  everyMs = 0,
): QueryResult<T> {
  const [answer, setAnswer] = useState<Omit<QueryResult<T>, 'read'>>({})
  const [count, setCount] = useState(0)
  // biome-ignore lint/correctness/useExhaustiveDependencies: `ask` is a new function each time; `key` says what it asks
  useEffect(() => {
    const asking = new AbortController()
    const read = () => {
      if (document.hidden) return
      ask(asking.signal).then(
        (value) => setAnswer({ value }),
        (error) => {
          if (asking.signal.aborted) return
          const reason = error instanceof ApiError ? readErrorOf(error) : String(error)
          setAnswer((before) => ({ ...before, error: reason }))
        },
      )
    }
    read()
    const timer = everyMs > 0 ? setInterval(read, everyMs) : undefined
    return () => {
      asking.abort()
      clearInterval(timer)
    }
  }, [key, everyMs, count])
  return { ...answer, read: () => setCount((before) => before + 1) }
}
