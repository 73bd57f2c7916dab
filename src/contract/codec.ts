/**
 * The part of the API's protocol that client and server share: service definitions, and the
 * encoding of errors.
 */
import { create, type JsonValue, type MessageInitShape, toJson } from '@bufbuild/protobuf'
import { Code, ConnectError } from '@connectrpc/connect'
import { DpsError, ERROR_CODES, errorCodeOfGrpc, errorReasonOf, toDpsError } from '../base/index.js'
import {
  ErrorInfoSchema,
  type PublishEvent,
  PublishEventSchema,
} from '../wire/api/dps/api/v1/api_pb.js'
import { type PutEvent, PutEventSchema } from '../wire/api/dps/api/v1/namespace_pb.js'
import { ApplyChangesResponseSchema } from '../wire/api/dps/api/v1/sync_pb.js'

export * from '../wire/api/dps/api/v1/access_pb.js'
export * from '../wire/api/dps/api/v1/api_pb.js'
export * from '../wire/api/dps/api/v1/bytes_pb.js'
export * from '../wire/api/dps/api/v1/cluster_pb.js'
export * from '../wire/api/dps/api/v1/devices_pb.js'
export * from '../wire/api/dps/api/v1/disks_pb.js'
export * from '../wire/api/dps/api/v1/durability_pb.js'
export * from '../wire/api/dps/api/v1/edit_pb.js'
export * from '../wire/api/dps/api/v1/history_pb.js'
export * from '../wire/api/dps/api/v1/monitor_pb.js'
export * from '../wire/api/dps/api/v1/namespace_pb.js'
export * from '../wire/api/dps/api/v1/s3_pb.js'
export * from '../wire/api/dps/api/v1/sync_pb.js'
export * from '../wire/api/dps/api/v1/vaults_pb.js'
export * from '../wire/api/dps/api/v1/versions_pb.js'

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

/** Encodes one line of the answer to an upload. */
export function publishEventToJson(event: PublishEvent): JsonValue {
  return toJson(PublishEventSchema, event, { alwaysEmitImplicit: true })
}

/** Encodes the answer to the upload of a sync client. */
export function appliedChangesToJson(
  applied: MessageInitShape<typeof ApplyChangesResponseSchema>,
): JsonValue {
  const message = create(ApplyChangesResponseSchema, applied)
  return toJson(ApplyChangesResponseSchema, message, { alwaysEmitImplicit: true })
}

/** Encodes one line of the answer to an upload to a path. */
export function putEventToJson(event: PutEvent): JsonValue {
  return toJson(PutEventSchema, event, { alwaysEmitImplicit: true })
}
