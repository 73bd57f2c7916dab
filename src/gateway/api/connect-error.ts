/** Sends an error to a ConnectRPC client that has not received any part of a response yet. */
import type { ConnectError } from '@connectrpc/connect'
import { encodeEnvelope } from '@connectrpc/connect/protocol'
import {
  codeToHttpStatus,
  endStreamFlag,
  endStreamToJson,
  errorToJsonBytes,
} from '@connectrpc/connect/protocol-connect'
import { setTrailerStatus } from '@connectrpc/connect/protocol-grpc'
import { toConnectError } from '../../api-protocol/index.js'
import type { DpsError } from '../../base/index.js'
import { type HttpCall, sendBytes, sendError } from '../http/http.js'

/**
 * Sends an error in the protocol of the request: gRPC, gRPC-Web or Connect. Any other request gets
 * it as plain JSON.
 */
export function sendConnectError(http: HttpCall, thrown: DpsError): void {
  const error = toConnectError(thrown)
  const type = http.request.headers['content-type'] ?? ''
  if (type.startsWith('application/grpc')) {
    // gRPC-Web reads the status from the headers. gRPC needs it in the last frame, which Node.js
    // builds from the trailers.
    const status = Object.fromEntries(setTrailerStatus(new Headers(), error))
    for (const [name, value] of Object.entries(status)) http.response.setHeader(name, value)
    if ('stream' in http.response && !type.startsWith('application/grpc-web'))
      http.response.addTrailers(status)
    sendBytes(http, 200, type, NOTHING)
  } else if (type.startsWith('application/connect+')) {
    sendBytes(http, 200, type, endOfStream(error))
  } else if (isUnary(http, type)) {
    const status = codeToHttpStatus(error.code)
    sendBytes(http, status, 'application/json', errorToJsonBytes(error, undefined))
  } else sendError(http, thrown)
}

/**
 * Returns whether a request is a unary Connect call. Read-only calls may use `GET`, which has no
 * content type.
 */
function isUnary({ request }: HttpCall, type: string): boolean {
  return request.method === 'GET' || /^application\/(proto|json)\b/.test(type)
}

const NOTHING = new Uint8Array()

function endOfStream(error: ConnectError): Uint8Array {
  const json = JSON.stringify(endStreamToJson(new Headers(), error, undefined))
  return encodeEnvelope(endStreamFlag, Buffer.from(json))
}
