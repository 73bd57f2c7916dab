/**
 * The part of the API's protocol that client and server share: service definitions, and the
 * encoding of errors.
 */
import { type DescMessage, type JsonValue, type MessageShape, toJson } from '@bufbuild/protobuf'
import { Code, ConnectError } from '@connectrpc/connect'
import { DpsError, ERROR_CODES, errorCodeOfGrpc, errorReasonOf, toDpsError } from '../base/index.js'
import { type ApiMessages, ErrorInfoSchema, type Init } from '../wire/api/types.js'
import { toWire } from './mapping.js'

export * from '../wire/api/types.js'

/** The plain type of a message. gRPC's own services have none, and keep their types. */
export type Plain<D extends DescMessage> = MessageShape<D>['$typeName'] extends keyof ApiMessages
  ? ApiMessages[MessageShape<D>['$typeName']]
  : MessageShape<D>

/**
 * Converts an error for Connect, gRPC and gRPC-Web: code and message, with reason, hint and exit code as
 * a detail.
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

export function fromConnectError(thrown: unknown): DpsError {
  if (!(thrown instanceof ConnectError)) return toDpsError(thrown)
  // One of our own errors before it was encoded, so it is still complete.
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

/** Encodes the answer to an upload by plain HTTP, or one line of it. */
export function answerToJson<D extends DescMessage>(desc: D, answer: Init<Plain<D>>): JsonValue {
  const message = toWire(desc.name, answer as object) as MessageShape<D>
  return toJson(desc, message, { alwaysEmitImplicit: true })
}
