/** Limits the size of messages for protocols without a limit of their own. */
import type { Stream, StreamMessageEvent } from '@libp2p/interface'
import { DpsError } from '../../base/index.js'

/**
 * Resets the stream as soon as the peer starts a length-prefixed message that is larger than
 * `bytesMax`. Must be called before anything else reads from the stream.
 */
export function limitMessages(stream: Stream, bytesMax: number): void {
  /** Number of bytes of the current message that have not arrived yet. */
  let missing = 0
  /**
   * The length prefix of the next message, as decoded so far. It is a varint with the least
   * significant bits first.
   */
  let length = 0
  /** The place value of the next bit of the length prefix. */
  let scale = 1
  const onMessage = (event: StreamMessageEvent) => {
    const { data } = event
    for (let at = 0; at < data.byteLength; ) {
      if (missing > 0) {
        const step = Math.min(missing, data.byteLength - at)
        missing -= step
        at += step
        continue
      }
      const byte = (data instanceof Uint8Array ? data[at] : data.get(at)) ?? 0
      at += 1
      length += (byte & 0x7f) * scale
      scale *= 0x80
      if (length > bytesMax || scale > 2 ** 35) {
        event.stopImmediatePropagation()
        stream.removeEventListener('message', onMessage)
        stream.abort(new DpsError('ABORTED', `a message exceeds the limit of ${bytesMax} bytes`))
        return
      }
      if (byte < 0x80) {
        missing = length
        length = 0
        scale = 1
      }
    }
  }
  stream.addEventListener('message', onMessage)
}
