/**
 * Request ids and trace ids. A request keeps both from the client through every node that works on
 * it. One trace can consist of many requests.
 */
import { randomFillSync } from 'node:crypto'
import type { LogFields } from './log.js'

const REQUEST_ID_BYTES = 8
const TRACE_ID_BYTES = 16
// Other programs can send ids, which then appear in log lines and headers. So characters that could
// break either are not allowed.
const REQUEST_ID_PATTERN = /^[A-Za-z0-9._-]{1,64}$/
/** Version, trace id, id of the caller's step, flags. Later versions may add more. */
const TRACEPARENT_PATTERN =
  /^(?!ff)([0-9a-f]{2})-(?!0{32})([0-9a-f]{32})-(?!0{16})([0-9a-f]{16})-[0-9a-f]{2}(|-.*)$/

/** Identifies a request in the logs of every node that works on it. */
export interface RequestIds {
  /** 1 to 64 letters, digits, `.`, `_` and `-`. */
  requestId?: string
  /** The trace that the request belongs to (W3C Trace Context): 32 hex digits. */
  traceId?: string
  /** The traces of the other requests for which the same work is done, such as small files that share a write. */
  otherTraceIds?: readonly string[]
}

/** Maximum number of `otherTraceIds`, which is the number of small files that may share a write. */
export const OTHER_TRACES_MAX = 256

/** Random bytes for many ids at once, because each call to the kernel is expensive. */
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
 * Returns 16 hex digits: unique enough to find a request in a day's logs, and short enough to read
 * aloud.
 */
export function newRequestId(): string {
  return randomHex(REQUEST_ID_BYTES)
}

/** Returns a random trace id of 32 hex digits (W3C Trace Context). */
export function newTraceId(): string {
  return randomHex(TRACE_ID_BYTES)
}

/** Whether an id from another program can be used unchanged. */
export function isRequestId(value: unknown): value is string {
  return typeof value === 'string' && REQUEST_ID_PATTERN.test(value)
}

/** Returns the trace id of a `traceparent` header; `undefined` when the header is invalid. */
export function traceIdOf(traceparent: unknown): string | undefined {
  return parseTraceparent(traceparent)?.traceId
}

/** Returns the parent id of a `traceparent` header: the caller's span, 16 hex digits. Undefined if it is invalid. */
export function callersSpanOf(traceparent: unknown): string | undefined {
  return parseTraceparent(traceparent)?.spanId
}

function parseTraceparent(traceparent: unknown) {
  if (typeof traceparent !== 'string') return undefined
  const [, version, traceId, spanId, rest] = TRACEPARENT_PATTERN.exec(traceparent) ?? []
  return version === '00' && rest !== '' ? undefined : { traceId, spanId }
}

/** Picks the ids from the options of a call, to pass them on. */
export function requestIdsOf({ requestId, traceId, otherTraceIds }: RequestIds): RequestIds {
  const ids: RequestIds = {}
  if (requestId !== undefined) ids.requestId = requestId
  if (traceId !== undefined) ids.traceId = traceId
  if (otherTraceIds !== undefined) ids.otherTraceIds = otherTraceIds
  return ids
}

/** Returns the ids for work that several requests share: those of the first one, and the traces of all. */
export function sharedRequestIds(requests: readonly RequestIds[]): RequestIds {
  const ids = requestIdsOf(requests[0] ?? {})
  const others = new Set<string>()
  for (const { traceId, otherTraceIds = [] } of new Set(requests)) {
    for (const each of [traceId, ...otherTraceIds])
      if (each && each !== ids.traceId) others.add(each)
  }
  return others.size === 0 ? ids : { ...ids, otherTraceIds: [...others].slice(0, OTHER_TRACES_MAX) }
}

/** Returns the ids as the log fields `request_id` and `trace_id`, without those that are empty. */
export function idFieldsOf({ requestId, traceId }: RequestIds): LogFields {
  const fields: LogFields = {}
  if (requestId) fields.request_id = requestId
  if (traceId) fields.trace_id = traceId
  return fields
}
