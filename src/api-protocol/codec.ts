/**
 * The parts of the API protocol that client and server share: service definitions and error
 * encoding.
 */
import { type DescMessage, type JsonValue, type MessageShape, toJson } from '@bufbuild/protobuf'
import { Code, ConnectError } from '@connectrpc/connect'
import { DpsError, ERROR_CODES, errorCodeOfGrpc, errorReasonOf, toDpsError } from '../base/index.js'
import { type ApiMessages, ErrorInfoSchema, type Init } from '../wire/api/types.js'
import { toWire } from './mapping.js'

export * from '../wire/api/types.js'

/**
 * Maps a protobuf message to its plain TypeScript type. Messages of gRPC's built-in services keep
 * their generated types.
 */
export type Plain<D extends DescMessage> = MessageShape<D>['$typeName'] extends keyof ApiMessages
  ? ApiMessages[MessageShape<D>['$typeName']]
  : MessageShape<D>

/**
 * Converts an error into a `ConnectError` for Connect, gRPC and gRPC-Web. The reason, hint and exit
 * code are attached as an error detail.
 */
export function toConnectError(thrown: unknown): ConnectError {
  if (thrown instanceof ConnectError) return thrown
  const error = toDpsError(thrown)
  const value = { reason: error.reason ?? '', hint: error.hint ?? '', exitCode: error.exitCode }
  return new ConnectError(
    error.message,
    ERROR_CODES[error.code].grpc as Code,
    undefined,
    [{ desc: ErrorInfoSchema, value }],
    error,
  )
}

/**
 * Converts an error received from the API back into a `DpsError`. Inverse of
 * {@link toConnectError}.
 */
export function fromConnectError(thrown: unknown): DpsError {
  if (!(thrown instanceof ConnectError)) return toDpsError(thrown)
  // The cause is our original error from before encoding, so it still has all its fields.
  if (thrown.cause instanceof DpsError) return thrown.cause
  const [info] = thrown.findDetails(ErrorInfoSchema)
  const code = thrown.code === Code.OutOfRange ? 'INVALID_ARGUMENT' : errorCodeOfGrpc(thrown.code)
  return new DpsError(code, thrown.rawMessage, {
    cause: thrown.cause ?? thrown,
    reason: errorReasonOf(info?.reason),
    ...(info?.hint && { hint: info.hint }),
    ...(info?.exitCode && { exitCode: info.exitCode }),
  })
}

/** Encodes the response to a plain HTTP upload, or one line of a streamed response, as JSON. */
export function responseToJson<D extends DescMessage>(desc: D, answer: Init<Plain<D>>): JsonValue {
  const message = toWire(desc.name, answer as object) as MessageShape<D>
  return toJson(desc, message, { alwaysEmitImplicit: true })
}
