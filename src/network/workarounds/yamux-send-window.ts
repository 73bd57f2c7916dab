/**
 * Connects a {@link SendWindow} to a yamux muxer. It needs private methods, because the public
 * `ping` allows only one ping at a time.
 */
import type { Stream, StreamMuxer } from '@libp2p/interface'
import { internalsOf } from './internals.js'
import { SendWindow } from './send-window.js'

/** The id of the send window's pings. It is far from yamux's own ping ids, which start at 0. */
const PING_ID = 2 ** 31 - 1

interface WindowedMuxer {
  sendPing(id: number): void
  handlePingResponse(id: number): void
  onRemoteStream(stream: Stream): void
  createStream: StreamMuxer['createStream']
}

const windows = new WeakMap<Stream, SendWindow>()

/**
 * Returns the send window of the stream's connection, or undefined if the connection does not use
 * yamux.
 */
export function sendWindowOf(stream: Stream): SendWindow | undefined {
  return windows.get(stream)
}

/**
 * Attaches a send window to a new yamux muxer. The window only limits streams that opt in to it.
 */
export function addSendWindow(yamux: StreamMuxer): void {
  const muxer = internalsOf<WindowedMuxer>(yamux, 'yamux', {
    sendPing: 'function',
    handlePingResponse: 'function',
    onRemoteStream: 'function',
    createStream: 'function',
  })
  const window = new SendWindow(() => {
    try {
      muxer.sendPing(PING_ID)
    } catch {
      // The connection has closed, along with all of its streams.
    }
  })
  const handlePingResponse = muxer.handlePingResponse.bind(muxer)
  muxer.handlePingResponse = (id) =>
    id === PING_ID ? window.onPingResponse() : handlePingResponse(id)
  const createStream = muxer.createStream.bind(muxer)
  muxer.createStream = async (options) => {
    const stream = await createStream(options)
    windows.set(stream, window)
    return stream
  }
  const onRemoteStream = muxer.onRemoteStream.bind(muxer)
  muxer.onRemoteStream = (stream) => {
    windows.set(stream, window)
    onRemoteStream(stream)
  }
}
