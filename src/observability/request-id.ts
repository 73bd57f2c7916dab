/**
 * Request IDs and trace IDs. A request keeps both IDs on its way from the client through every node
 * that handles it. A trace can span many requests.
 */
import { randomFillSync } from 'node:crypto'
import type { LogFields } from './log.js'

const REQUEST_ID_BYTES = 8
const TRACE_ID_BYTES = 16
// IDs can come from other programs and end up in log lines and headers, so characters that could
// break either are not allowed.
const REQUEST_ID_PATTERN = /^[A-Za-z0-9._-]{1,64}$/
/**
 * Matches a W3C `traceparent` header: version, trace ID, parent span ID and flags. Future versions
 * may append more fields.
 */
const TRACEPARENT_PATTERN =
  /^(?!ff)([0-9a-f]{2})-(?!0{32})([0-9a-f]{32})-(?!0{16})([0-9a-f]{16})-[0-9a-f]{2}(|-.*)$/

/** The IDs that identify a request in the logs of every node that handles it. */
export interface RequestIds {
  /** The request's ID, consisting of 1 to 64 letters, digits, `.`, `_` and `-`. */
  requestId?: string
  /** The ID of the trace that the request belongs to (W3C Trace Context), as 32 hex digits. */
  traceId?: string
  /**
   * Trace IDs of other requests that the same work also serves, such as small files batched into
   * one write.
   */
  otherTraceIds?: readonly string[]
}

/**
 * Maximum length of `otherTraceIds`. It equals the number of small files that can be batched into
 * one write.
 */
export const OTHER_TRACES_MAX = 256

/**
 * A pool of random bytes from which IDs are drawn, because asking the kernel for each ID is
 * expensive.
 */
const randomBytes = Buffer.alloc(4096)
let used = randomBytes.length

function randomHex(bytes: number): string {
  if (used + bytes > randomBytes.length) {
    randomFillSync(randomBytes)
    used = 0
  }
  const at = used
  used += bytes
  return randomBytes.toString('hex', at, used)
}

/**
 * Returns a random request ID of 16 hex digits. That is unique enough to find a request in a day's
 * logs, and short enough to read aloud.
 */
export function newRequestId(): string {
  return randomHex(REQUEST_ID_BYTES)
}

/** Returns a random trace ID of 32 hex digits (W3C Trace Context). */
export function newTraceId(): string {
  return randomHex(TRACE_ID_BYTES)
}

/** Checks whether a request ID received from another program is safe to use unchanged. */
export function isRequestId(value: unknown): value is string {
  return typeof value === 'string' && REQUEST_ID_PATTERN.test(value)
}

/** Returns the trace ID from a `traceparent` header, or undefined if the header is invalid. */
export function traceIdOf(traceparent: unknown): string | undefined {
  return parseTraceparent(traceparent)?.traceId
}

/**
 * Returns the ID of the caller's span (16 hex digits) from a `traceparent` header, or undefined if
 * the header is invalid.
 */
export function callersSpanOf(traceparent: unknown): string | undefined {
  return parseTraceparent(traceparent)?.spanId
}

function parseTraceparent(traceparent: unknown) {
  if (typeof traceparent !== 'string') return undefined
  const [, version, traceId, spanId, rest] = TRACEPARENT_PATTERN.exec(traceparent) ?? []
  return version === '00' && rest !== '' ? undefined : { traceId, spanId }
}

/** Extracts the request and trace IDs from a call's options so that they can be forwarded. */
export function requestIdsOf({ requestId, traceId, otherTraceIds }: RequestIds): RequestIds {
  const ids: RequestIds = {}
  if (requestId !== undefined) ids.requestId = requestId
  if (traceId !== undefined) ids.traceId = traceId
  if (otherTraceIds !== undefined) ids.otherTraceIds = otherTraceIds
  return ids
}

/**
 * Returns the IDs for work done on behalf of several requests: the first request's IDs, plus the
 * trace IDs of the others.
 */
export function sharedRequestIds(requests: readonly RequestIds[]): RequestIds {
  const ids = requestIdsOf(requests[0] ?? {})
  const others = new Set<string>()
  for (const { traceId, otherTraceIds = [] } of new Set(requests)) {
    for (const each of [traceId, ...otherTraceIds])
      if (each && each !== ids.traceId) others.add(each)
  }
  return others.size === 0 ? ids : { ...ids, otherTraceIds: [...others].slice(0, OTHER_TRACES_MAX) }
}

/** Converts the IDs to the log fields `request_id` and `trace_id`, omitting empty values. */
export function idFieldsOf({ requestId, traceId }: RequestIds): LogFields {
  const fields: LogFields = {}
  if (requestId) fields.request_id = requestId
  if (traceId) fields.trace_id = traceId
  return fields
}
