import type { Stream } from '@libp2p/interface'
import { DpsError } from '../../base/index.js'

/** Maximum number of bytes buffered for a slow receiver before the sender is paused. */
const WAITING_BYTES_MAX = 256 * 1024

/**
 * Forwards data between two streams in both directions until one of them ends.
 *
 * @param isAllowed called for each message. If it returns false, both streams are aborted
 */
export function joinStreams(a: Stream, b: Stream, isAllowed: () => boolean): void {
  forward(a, b, isAllowed)
  forward(b, a, isAllowed)
}

function forward(from: Stream, to: Stream, isAllowed: () => boolean): void {
  const resume = () => {
    if (from.readStatus === 'paused' && to.writeBufferLength < WAITING_BYTES_MAX) from.resume()
  }
  // Resume in a microtask, because a stream dispatches these events inside its send loop, which
  // ignores data sent from there.
  const onDrained = () => queueMicrotask(resume)
  to.addEventListener('drain', onDrained)
  to.addEventListener('idle', onDrained)
  from.addEventListener('message', ({ data }) => {
    if (to.writeStatus !== 'writable') return
    if (!isAllowed())
      return to.abort(new DpsError('PERMISSION_DENIED', 'the peer is no longer a cluster member'))
    to.send(data)
    if (to.writeBufferLength >= WAITING_BYTES_MAX && from.readStatus === 'readable') from.pause()
  })
  // Unlike `remoteCloseWrite`, this event fires only after the data buffered in a paused stream has
  // been delivered.
  from.addEventListener('end', () => {
    if (from.status !== 'aborted' && from.status !== 'reset') to.close().catch(() => {})
  })
  from.addEventListener('close', ({ error }) => {
    if (error !== undefined) to.abort(error)
  })
}
