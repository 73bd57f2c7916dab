/** The notice that a fetch shows to the user while its peers are unreachable. */
import { MINUTE_MS } from '../base/index.js'
import type { Notice } from '../ingest/index.js'

/**
 * Creates the notice that the sender is not responding and the fetch is waiting for it.
 *
 * @param timeoutMs how long the fetch waits before it fails
 */
export function outageNotice(timeoutMs: number): Notice {
  const minutes = Math.ceil(timeoutMs / MINUTE_MS)
  const time = minutes === 1 ? 'a minute' : `${minutes} minutes`
  const message = `the sender has stopped responding; waiting up to ${time} for it to come back`
  return { type: 'notice', code: 'UNAVAILABLE', message, path: '' }
}
