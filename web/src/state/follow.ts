/** Follows streams of the node while the page is visible. */
import { useEffect } from 'react'
import { ApiError } from '../api/rpc'
import { Store } from './store'

const RETRY_MS = 2_000

/** Whether the node answers. */
export const connection = new Store<'here' | 'away' | 'cut off'>('here')

async function follow(read: Reader, signal: AbortSignal): Promise<void> {
  while (!signal.aborted) {
    try {
      await read(signal)
    } catch (error) {
      if (signal.aborted) return
      const code = error instanceof ApiError ? error.code : ''
      // A node that stops ends its streams with `unavailable` too, so only a refused new stream counts.
      const isCutOff = code === 'unavailable' && connection.value !== 'here'
      // If the login has ended, the app shows the login form.
      if (code !== 'unauthenticated') connection.set(isCutOff ? 'cut off' : 'away')
    }
    await new Promise((resolve) => setTimeout(resolve, RETRY_MS))
  }
}

/** Reads a stream to its end. Must call `connection.set('here')` for each message. */
type Reader = (signal: AbortSignal) => Promise<void>

/** @param read is called again when the stream has ended. Must always be the same function */
export function useStream(read: Reader): void {
  useEffect(() => {
    let following: AbortController | undefined
    // A browser opens only six connections to a node, so hidden pages close theirs.
    const check = () => {
      following?.abort()
      following = document.hidden ? undefined : new AbortController()
      if (following !== undefined) void follow(read, following.signal)
    }
    check()
    document.addEventListener('visibilitychange', check)
    return () => {
      document.removeEventListener('visibilitychange', check)
      following?.abort()
    }
  }, [read])
}
