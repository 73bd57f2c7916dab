/** Small, length-prefixed messages on a stream. */
import type { Stream } from '@libp2p/interface'
import { lpStream } from '@libp2p/utils'
import type { AbortOptions } from '../../base/index.js'

export interface StreamMessages {
  /** Reads the next message. Rejects if the stream ends first or the message is too large. */
  read(options?: AbortOptions): Promise<Uint8Array>
  write(message: Uint8Array, options?: AbortOptions): Promise<void>
}

/**
 * Wraps a stream for reading and writing messages. Each message is prefixed with its length in
 * bytes as an unsigned varint.
 */
export function messagesOf(stream: Stream, messageBytesMax: number): StreamMessages {
  const limits = { maxDataLength: messageBytesMax, maxBufferSize: 4 * messageBytesMax }
  const messages = lpStream(stream, limits)
  return {
    read: async (options) => (await messages.read(options)).subarray(),
    write: (message, options) => messages.write(message, options),
  }
}
