/**
 * Server-streaming calls in the Connect protocol over HTTP/1.1. Each message is prefixed with a
 * flags byte and its length. The final message is JSON, and contains the error if the call failed.
 */
import type { OutgoingHttpHeaders, RequestOptions } from 'node:http'
import type { ApiCallOptions, ApiMessage, Method } from '../api-protocol/index.js'
import { DpsError } from '../base/index.js'
import { decode, encode, errorFromConnect } from './codec.js'

const HEAD_BYTES = 5
const END = 2

/**
 * Builds the HTTP request for a Connect call. Unary calls are sent this way only when the node is
 * behind a reverse proxy.
 */
export function connectRequest(
  method: Method,
  message: ApiMessage,
  { timeoutMs, headers }: Pick<ApiCallOptions, 'timeoutMs' | 'headers'>,
): RequestOptions & { body: Buffer } {
  const bytes = encode(method.input, message)
  // The message of a unary call has no envelope header.
  const head = Buffer.alloc(method.isStream ? HEAD_BYTES : 0)
  if (method.isStream) head.writeUInt32BE(bytes.byteLength, 1)
  const all: OutgoingHttpHeaders = {
    ...(headers && Object.fromEntries(new Headers(headers))),
    'content-type': method.isStream ? 'application/connect+proto' : 'application/proto',
    'connect-protocol-version': '1',
  }
  if (timeoutMs !== undefined) all['connect-timeout-ms'] = Math.max(1, Math.ceil(timeoutMs))
  const body = Buffer.concat([head, bytes])
  return { method: 'POST', path: `/${method.path}`, headers: all, body }
}

/**
 * Decodes the messages of a streaming response. Throws the error that ended the stream, or
 * UNAVAILABLE if the stream was truncated.
 */
export async function* responsesOf(
  { output }: Method,
  pieces: AsyncIterable<Uint8Array>,
): AsyncGenerator<ApiMessage, void, void> {
  let held: Uint8Array[] = []
  let heldBytes = 0
  let neededBytes = HEAD_BYTES
  let isComplete = false
  for await (const piece of pieces) {
    held.push(piece)
    heldBytes += piece.byteLength
    if (heldBytes < neededBytes) continue
    const bytes = Buffer.concat(held, heldBytes)
    let at = 0
    for (;;) {
      neededBytes = HEAD_BYTES
      if (bytes.byteLength - at < neededBytes) break
      neededBytes += bytes.readUInt32BE(at + 1)
      if (bytes.byteLength - at < neededBytes) break
      const body = bytes.subarray(at + HEAD_BYTES, at + neededBytes)
      if (((bytes[at] ?? 0) & END) === 0) yield decode(output, body)
      else {
        const { error } = JSON.parse(body.toString()) as { error?: unknown }
        if (error !== undefined) throw errorFromConnect(error)
        isComplete = true
      }
      at += neededBytes
    }
    held = [bytes.subarray(at)]
    heldBytes = bytes.byteLength - at
  }
  if (!isComplete) throw truncatedResponseError()
}

/** Creates the error for a connection that closed in the middle of a response. */
export function truncatedResponseError(cause?: unknown): DpsError {
  return connectionClosed('before the response was complete', cause)
}

/**
 * Creates the UNAVAILABLE error for a connection that the node closed.
 *
 * @param when a phrase to append to the message, or an empty string
 */
export function connectionClosed(when = '', cause?: unknown): DpsError {
  // A device's connection already reports a more specific reason.
  if (cause instanceof DpsError) return cause
  const message = `the node closed the connection ${when}`.trimEnd()
  return new DpsError('UNAVAILABLE', message, { reason: 'NODE_UNREACHABLE', cause })
}

/** Creates the error for a call that fails because the client has been closed. */
export function clientClosed(): DpsError {
  return new DpsError('UNAVAILABLE', 'the client was closed', { reason: 'NODE_UNREACHABLE' })
}
