import type { Stream } from '@libp2p/interface'

/** Bytes that may wait for a slow receiver. If more wait, the sender is paused. */
const WAITING_BYTES_MAX = 256 * 1024

/**
 * Sends everything that arrives on one of the streams to the other one, in both directions, until
 * one of them ends.
 */
export function joinStreams(a: Stream, b: Stream): void {
  forward(a, b)
  forward(b, a)
}

function forward(from: Stream, to: Stream): void {
  const resume = () => {
    if (from.readStatus === 'paused' && to.writeBufferLength < WAITING_BYTES_MAX) from.resume()
  }
  // A stream dispatches these events inside its send loop, which ignores data that is sent from
  // there.
  const onDrained = () => queueMicrotask(resume)
  to.addEventListener('drain', onDrained)
  to.addEventListener('idle', onDrained)
  from.addEventListener('message', ({ data }) => {
    if (to.writeStatus !== 'writable') return
    to.send(data)
    if (to.writeBufferLength >= WAITING_BYTES_MAX && from.readStatus === 'readable') from.pause()
  })
  // Unlike `remoteCloseWrite`, this event comes after the data that waits in a paused stream.
  from.addEventListener('end', () => {
    if (from.status !== 'aborted' && from.status !== 'reset') to.close().catch(() => {})
  })
  from.addEventListener('close', ({ error }) => {
    if (error !== undefined) to.abort(error)
  })
}
