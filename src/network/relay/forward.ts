/** Forwards the bytes of a relayed connection. */
import type { Connection, Stream } from '@libp2p/interface'
import { DpsError } from '../../base/index.js'

/** Maximum number of bytes buffered for a slow receiver before the sender is paused. */
const WAITING_BYTES_MAX = 256 * 1024
/** Number of bytes that pass between two calls of `throttle`, so that short messages rarely wait. */
const THROTTLE_BYTES = 64 * 1024

/** The conditions under which data is forwarded. */
export interface ForwardingRules {
  /** Called for each message. If it returns false, both streams are aborted. */
  isAllowed(): boolean
  /** Is told about forwarded bytes. Their sender is paused until the result settles. */
  throttle?(bytes: number): Promise<void>
}

/** A relayed connection that the relay has admitted. */
export interface Circuit extends ForwardingRules {
  /** The relay's connection to the target. */
  next: Connection
  /** Called with the stream to the target, once that is open. */
  onOpen?(onward: Stream): void
}

/** Forwards data between two streams in both directions until one of them ends. */
export function joinStreams(a: Stream, b: Stream, rules: ForwardingRules): void {
  forward(a, b, rules)
  forward(b, a, rules)
}

function forward(from: Stream, to: Stream, { isAllowed, throttle }: ForwardingRules): void {
  let uncountedBytes = 0
  let isThrottled = false
  const mustWait = () => isThrottled || to.writeBufferLength >= WAITING_BYTES_MAX
  const resume = () => {
    if (from.readStatus === 'paused' && !mustWait()) from.resume()
  }
  const endThrottling = () => {
    isThrottled = false
    resume()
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
    uncountedBytes += data.byteLength
    to.send(data)
    if (throttle && uncountedBytes >= THROTTLE_BYTES && !isThrottled) {
      isThrottled = true
      throttle(uncountedBytes).then(endThrottling, endThrottling)
      uncountedBytes = 0
    }
    if (mustWait() && from.readStatus === 'readable') from.pause()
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
