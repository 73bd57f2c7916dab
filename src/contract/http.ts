/** Headers and JSON errors of the plain HTTP routes, for client and server. */
import { DpsError, ERROR_CODES, errorReasonOf, isErrorCode } from '../base/index.js'

/** Id of a request. It appears in every log line about the request, on all nodes. */
export const REQUEST_ID_HEADER = 'x-request-id'
/**
 * Clients that can read the {@link ERROR_TRAILER} send this header with the value `accept`. If
 * their download fails midway, it ends with the reason. For other clients the connection breaks,
 * because HTTP has no other way.
 */
export const ACCEPT_ERROR_HEADER = 'dps-error-trailer'
/** An {@link ErrorJson} in base64url, because header values can't contain arbitrary text. */
export const ERROR_TRAILER = 'dps-error'
/** Length of the body. Used with an error trailer, when there can be no `content-length`. */
export const BODY_BYTES_HEADER = 'dps-content-length'
/** Version of the entry whose file is sent. */
export const VERSION_HEADER = 'dps-version'
/**
 * Whether the client takes an answer from the node's own replica while there is no quorum: `accept` or `refuse`. Without
 * the header, routes for files and WebDAV accept it, and methods of the API refuse it.
 */
export const STALE_READS_HEADER = 'dps-stale-reads'

/**
 * A request header that names the user for whom a web page acts, or `-` for the owner. All tabs of a browser share one
 * cookie, so the node ignores the cookie if somebody else has logged in meanwhile.
 */
export const EXPECTED_USER_HEADER = 'dps-expected-user'
/** Marks such an answer. Changes after this time (ISO 8601) may be missing in it. */
export const STALE_SINCE_HEADER = 'dps-stale-since'

export interface ErrorJson {
  code: string
  reason?: string
  message: string
  hint?: string
  exitCode?: number
}

/** Leaves out the cause, and an exit code that follows from the code. */
export function errorToJson(error: DpsError): ErrorJson {
  const { code, reason, message, hint, exitCode } = error
  const json: ErrorJson = { code, message }
  if (reason !== undefined) json.reason = reason
  if (hint !== undefined) json.hint = hint
  if (exitCode !== ERROR_CODES[code].exit) json.exitCode = exitCode
  return json
}

/** Converts JSON back into an error. Unknown codes become INTERNAL with the original message. */
export function errorFromJson(json: unknown): DpsError {
  if (typeof json !== 'object' || json === null) {
    return new DpsError('INTERNAL', `no error in the answer: ${JSON.stringify(json)}`)
  }
  const { code, reason, message, hint, exitCode } = json as Record<string, unknown>
  return new DpsError(isErrorCode(code) ? code : 'INTERNAL', String(message ?? 'unknown error'), {
    reason: errorReasonOf(reason),
    ...(typeof hint === 'string' && { hint }),
    ...(Number.isInteger(exitCode) && { exitCode: exitCode as number }),
  })
}

/** Returns the value of the {@link ERROR_TRAILER}. */
export function errorToTrailer(error: DpsError): string {
  return Buffer.from(JSON.stringify(errorToJson(error))).toString('base64url')
}

/** The reverse of {@link errorToTrailer}. Returns an INTERNAL error if the trailer is malformed. */
export function errorFromTrailer(trailer: string): DpsError {
  try {
    return errorFromJson(JSON.parse(Buffer.from(trailer, 'base64url').toString()))
  } catch (cause) {
    return new DpsError('INTERNAL', 'the error trailer is unreadable', { cause })
  }
}
