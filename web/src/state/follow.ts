/** Keeps the node's event streams open while the page is visible. */
import { useEffect } from 'react'
import { ApiError } from '../api/rpc'
import { Store } from './store'

const RETRY_MS = 2_000

/**
 * State of the connection to the node: `here` if it is working, `away` if the node is not
 * responding, and `cut off` if the node has no quorum.
 */
export const connection = new Store<'here' | 'away' | 'cut off'>('here')

async function follow(read: Reader, signal: AbortSignal): Promise<void> {
  while (!signal.aborted) {
    try {
      await read(signal)
    } catch (error) {
      if (signal.aborted) return
      const code = error instanceof ApiError ? error.code : ''
      // A node that shuts down also closes its streams with `unavailable`, so only a rejected
      // reconnect indicates a lost quorum.
      const isCutOff = code === 'unavailable' && connection.value !== 'here'
      // If the session has ended, the app shows the login form instead.
      if (code !== 'unauthenticated') connection.set(isCutOff ? 'cut off' : 'away')
    }
    await new Promise((resolve) => setTimeout(resolve, RETRY_MS))
  }
}

/** Consumes a stream until it ends. It must call `connection.set('here')` for each message. */
type Reader = (signal: AbortSignal) => Promise<void>

/**
 * Runs a stream reader while the component is mounted and the page is visible, and restarts it
 * whenever the stream ends.
 *
 * @param read must be the same function on every render
 */
export function useStream(read: Reader): void {
  useEffect(() => {
    let following: AbortController | undefined
    // Browsers allow only six connections per host, so hidden tabs close their streams.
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
