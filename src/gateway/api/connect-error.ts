/** Sends an error to a ConnectRPC client that has not received anything yet. */
import type { ConnectError } from '@connectrpc/connect'
import { encodeEnvelope } from '@connectrpc/connect/protocol'
import {
  codeToHttpStatus,
  endStreamFlag,
  endStreamToJson,
  errorToJsonBytes,
} from '@connectrpc/connect/protocol-connect'
import { setTrailerStatus } from '@connectrpc/connect/protocol-grpc'
import type { DpsError } from '../../base/index.js'
import { toConnectError } from '../../contract/index.js'
import { type HttpCall, sendBytes, sendError } from '../http/http.js'

/** Uses the protocol that the request is written in. Other requests get the error as plain JSON. */
export function sendConnectError(http: HttpCall, thrown: DpsError): void {
  const error = toConnectError(thrown)
  const type = http.request.headers['content-type'] ?? ''
  if (type.startsWith('application/grpc')) {
    // gRPC-Web finds the status in the headers. gRPC needs it in the last frame, which Node.js makes of the trailers.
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

/** Connect's unary calls. Those that only read may use `GET`, which has no content type. */
function isUnary({ request }: HttpCall, type: string): boolean {
  return request.method === 'GET' || /^application\/(proto|json)\b/.test(type)
}

const NOTHING = new Uint8Array()

function endOfStream(error: ConnectError): Uint8Array {
  const json = JSON.stringify(endStreamToJson(new Headers(), error, undefined))
  return encodeEnvelope(endStreamFlag, Buffer.from(json))
}
