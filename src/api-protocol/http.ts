/** Header names and JSON error format of the plain HTTP routes, shared by client and server. */
import { DpsError, ERROR_CODES, errorReasonOf, isErrorCode } from '../base/index.js'

/**
 * Header that carries the request id, which appears in every log line about the request on all
 * nodes.
 */
export const REQUEST_ID_HEADER = 'x-request-id'
/**
 * Request header that a client sets to `accept` if it can read the {@link ERROR_TRAILER}. A
 * download that fails midway then ends with a trailer that describes the error. For other clients
 * the connection is aborted, because HTTP has no other way to signal the failure.
 */
export const ACCEPT_ERROR_HEADER = 'dps-error-trailer'
/**
 * Trailer that carries an {@link ErrorJson}. It is base64url-encoded because header values can't
 * contain arbitrary text.
 */
export const ERROR_TRAILER = 'dps-error'
/** Header that carries the body length when an error trailer rules out `content-length`. */
export const BODY_BYTES_HEADER = 'dps-content-length'
/** Header that carries the version of the entry being downloaded. */
export const VERSION_HEADER = 'dps-version'
/**
 * Request header that controls stale reads, which the node serves from its local replica while
 * there is no quorum. The value is `accept` or `refuse`. Without it, only the web app's requests
 * for files get stale reads, unless `api.stale_reads` is on.
 */
export const STALE_READS_HEADER = 'dps-stale-reads'

/**
 * Request header that identifies the user a web page is acting for, or `-` for the owner. All tabs
 * of a browser share one cookie, so the node ignores the cookie if a different user has logged in
 * since.
 */
export const EXPECTED_USER_HEADER = 'dps-expected-user'
/**
 * Response header that marks a stale read. Changes made after this time (ISO 8601) may be missing
 * from the response.
 */
export const STALE_SINCE_HEADER = 'dps-stale-since'

export interface ErrorJson {
  code: string
  reason?: string
  message: string
  hint?: string
  exitCode?: number
}

/**
 * Serializes an error as JSON. Omits the cause, and omits the exit code if it is the default for
 * the error code.
 */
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
    return new DpsError('INTERNAL', `malformed error response: ${JSON.stringify(json)}`)
  }
  const { code, reason, message, hint, exitCode } = json as Record<string, unknown>
  return new DpsError(isErrorCode(code) ? code : 'INTERNAL', String(message ?? 'unknown error'), {
    reason: errorReasonOf(reason),
    ...(typeof hint === 'string' && { hint }),
    ...(Number.isInteger(exitCode) && { exitCode: exitCode as number }),
  })
}

/** Encodes an error as the value of the {@link ERROR_TRAILER}. */
export function errorToTrailer(error: DpsError): string {
  return Buffer.from(JSON.stringify(errorToJson(error))).toString('base64url')
}

/**
 * Decodes a trailer written by {@link errorToTrailer}. Returns an INTERNAL error if the trailer is
 * malformed.
 */
export function errorFromTrailer(trailer: string): DpsError {
  try {
    return errorFromJson(JSON.parse(Buffer.from(trailer, 'base64url').toString()))
  } catch (cause) {
    return new DpsError('INTERNAL', 'the error trailer is unreadable', { cause })
  }
}
