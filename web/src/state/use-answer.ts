/** Reads something from the node for a component. What was read before stays until the new answer is there. */
import { useEffect, useState } from 'react'
import { ApiError } from '../api/rpc'
import { readErrorOf } from './actions'

export interface Answer<T> {
  value?: T
  /** Why it could not be read. */
  error?: string
  /** Reads it again. */
  read(): void
}

/**
 * @param key the answer is read again when this changes
 * @param everyMs the answer is also read again after this time. 0: never
 */
export function useAnswer<T>(
  ask: (signal: AbortSignal) => Promise<T>,
  key: string,
  everyMs = 0,
): Answer<T> {
  const [answer, setAnswer] = useState<Omit<Answer<T>, 'read'>>({})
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
