/** Client for the node's API, which uses ConnectRPC with JSON over HTTP. */
import { capitalised } from '../system/sentence'
import {
  fromJson,
  methodOf,
  type RequestOf,
  type ResponseOf,
  type StreamMethod,
  toJson,
  type UnaryMethod,
} from './messages'
import { keepPageKey, pageKeyHeader } from './page-key'

/** An error that the node returned, or a failure to reach the node. */
export class ApiError extends Error {
  /** A ConnectRPC error code such as `not_found`, or `offline` if the node isn't responding. */
  readonly code: string
  /** Advice on how to fix the error, as the CLI would print it. Empty if the node gave none. */
  readonly hint: string
  /** True if the node has rejected the request only because too many others are running. */
  isBusy = false
  /** The node's specific cause, such as `REDUCES_REDUNDANCY`, if it gave one. */
  reason: string | undefined

  constructor(code: string, message: string, hint = '') {
    super(message)
    this.name = 'ApiError'
    this.code = code
    this.hint = hint
  }

  /** Creates the error for a session that has expired or been logged out. */
  static loginEnded(): ApiError {
    return new ApiError('unauthenticated', 'Your session has ended.')
  }

  /** Creates the error for a connection that dropped during a transfer. */
  static connectionLost(): ApiError {
    return new ApiError('offline', 'The connection was lost.')
  }

  /** Creates the error for a name that is already in use. */
  static nameTaken(): ApiError {
    return new ApiError('already_exists', 'An item with this name already exists.')
  }

  /** The message formatted as a sentence, with a capital letter and a final period. */
  get sentence(): string {
    return `${capitalised(this.message.replace(/^api: /, '')).replace(/\.$/, '')}.`
  }
}

/**
 * Converts any thrown value to an {@link ApiError}. Other kinds of error get the code `unknown`.
 */
export function apiErrorOf(thrown: unknown): ApiError {
  return thrown instanceof ApiError ? thrown : new ApiError('unknown', String(thrown))
}

interface Options {
  signal?: AbortSignal | undefined
  /**
   * If true, the call fails instead of returning stale data from a node that has no quorum. Use
   * this for reads that a write depends on.
   */
  isCurrent?: boolean
  /** Replaces the node's default deadline for the call. */
  timeoutMs?: number
}

const STATUS_CODES: Record<number, string> = {
  401: 'unauthenticated',
  403: 'permission_denied',
  404: 'not_found',
  409: 'already_exists',
  412: 'already_exists',
  429: 'resource_exhausted',
  // A reverse proxy responds with 502 or 504 while the node is down.
  502: 'offline',
  503: 'unavailable',
  504: 'offline',
  507: 'resource_exhausted',
}

/**
 * Listeners that are called when a node without a quorum serves a stale read from its own replica.
 * They receive the time after which changes may be missing, in milliseconds since the epoch.
 */
export const staleReadListeners = new Set<(sinceMs: number) => void>()

/**
 * Listeners that are called when the node rejects a request because the browser is not logged in.
 */
export const unauthenticatedListeners = new Set<() => void>()

/**
 * Sends an HTTP request with `fetch`, and throws an {@link ApiError} if the node is unreachable or
 * responds with an error.
 */
export async function request(url: string, init: RequestInit): Promise<Response> {
  const headers = new Headers(init.headers)
  for (const [name, value] of Object.entries(pageKeyHeader(url))) headers.set(name, value)
  let response: Response
  try {
    response = await fetch(url, { ...init, headers })
  } catch (cause) {
    init.signal?.throwIfAborted()
    throw Object.assign(new ApiError('offline', 'The drive is not responding.'), { cause })
  }
  keepPageKey(url, response)
  const since = response.headers.get('dps-stale-since')
  if (since !== null) for (const listener of staleReadListeners) listener(Date.parse(since))
  if (response.ok) return response
  const body = await response.json().catch(() => ({}))
  const isBusy = meansBusy(response.status, response.headers.get('retry-after'))
  throw Object.assign(errorOf(body, codeOf(response.status)), { isBusy })
}

/** Tells a limit on concurrent requests from a full quota or disk, which has the same code. */
export function meansBusy(status: number, retryAfter: string | null): boolean {
  return status === 429 && retryAfter !== null
}

/** Returns whether the page talks to the node over HTTP/2 or later, where requests share a connection. */
export function isMultiplexed(): boolean {
  // A response from the cache or a service worker has no protocol, so check all of them.
  const responses = ['navigation', 'resource'].flatMap((type) => performance.getEntriesByType(type))
  return responses.some((each) =>
    /^h[23]/.test((each as PerformanceResourceTiming).nextHopProtocol),
  )
}

/** Maps an HTTP status to an error code, for responses that have no code in their body. */
export function codeOf(status: number): string {
  return STATUS_CODES[status] ?? 'unknown'
}

/** Parses an error body, in either ConnectRPC's format or that of the plain HTTP routes. */
export function errorOf(body: unknown, fallback: string): ApiError {
  const outer = (body ?? {}) as { error?: unknown; code?: string; message?: string }
  const {
    code,
    message,
    details,
    hint = details?.[0]?.debug?.hint,
    reason = details?.[0]?.debug?.reason,
  } = (outer.error ?? outer) as ErrorBody
  // A device that serves the app reports NODE_UNREACHABLE while it can't reach the drive.
  const isOffline = reason === 'NODE_STOPPING' || reason === 'NODE_UNREACHABLE'
  const own = isOffline ? 'offline' : (code?.toLowerCase() ?? fallback)
  if (own !== 'unauthenticated')
    return Object.assign(new ApiError(own, message ?? 'The drive rejected the request.', hint), {
      reason,
    })
  for (const listener of unauthenticatedListeners) listener()
  // Replace the node's message, which talks about tokens and is meant for API clients.
  return ApiError.loginEnded()
}

interface ErrorBody {
  code?: string
  message?: string
  hint?: string
  reason?: string
  details?: { debug?: { hint?: string; reason?: string } }[]
}

function headersOf(type: string, { isCurrent, timeoutMs }: Options) {
  const staleReads = isCurrent ? 'refuse' : 'accept'
  return {
    'content-type': type,
    'connect-protocol-version': '1',
    'dps-stale-reads': staleReads,
    ...(timeoutMs && { 'connect-timeout-ms': `${timeoutMs}` }),
  }
}

/**
 * Calls a unary API method and returns its response.
 *
 * @throws ApiError
 */
export async function call<M extends UnaryMethod>(
  method: M,
  message: RequestOf<M>,
  options: Options = {},
): Promise<ResponseOf<M>> {
  const { signal } = options
  const { path, input, output } = methodOf(method)
  const response = await request(`/${path}`, {
    method: 'POST',
    headers: headersOf('application/json', options),
    body: JSON.stringify(toJson(input, message)),
    signal: signal ?? null,
  })
  return fromJson(output, await response.json()) as ResponseOf<M>
}

/**
 * Flag that marks the last message of a stream. Each message starts with a flags byte and its
 * length.
 */
const END_FLAG = 2
const HEADER_BYTES = 5

/**
 * Calls a server-streaming API method and yields its responses.
 *
 * @throws ApiError
 */
export async function* stream<M extends StreamMethod>(
  method: M,
  message: RequestOf<M>,
  options: Options = {},
): AsyncGenerator<ResponseOf<M>> {
  const { signal } = options
  const { path, input, output } = methodOf(method)
  const body = new TextEncoder().encode(JSON.stringify(toJson(input, message)))
  const framed = new Uint8Array(HEADER_BYTES + body.length)
  new DataView(framed.buffer).setUint32(1, body.length)
  framed.set(body, HEADER_BYTES)
  const response = await request(`/${path}`, {
    method: 'POST',
    headers: headersOf('application/connect+json', options),
    body: framed,
    signal: signal ?? null,
  })
  for await (const { flags, text } of frames(response.body!, signal)) {
    const value = JSON.parse(text)
    if ((flags & END_FLAG) === 0) yield fromJson(output, value) as ResponseOf<M>
    else if (value.error) throw errorOf(value, 'unknown')
  }
}

async function* frames(body: ReadableStream<Uint8Array>, signal: AbortSignal | undefined) {
  const reader = body.getReader()
  const decoder = new TextDecoder()
  let pieces: Uint8Array[] = []
  let bytes = 0
  // Length of the next message, including its header.
  let wanted = HEADER_BYTES
  try {
    while (true) {
      const { done, value } = await reader.read()
      if (done) return
      pieces.push(value)
      bytes += value.length
      while (bytes >= wanted) {
        const joined = join(pieces, bytes)
        const size = HEADER_BYTES + new DataView(joined.buffer, joined.byteOffset).getUint32(1)
        if (bytes >= size) {
          yield { flags: joined[0]!, text: decoder.decode(joined.subarray(HEADER_BYTES, size)) }
          pieces = [joined.subarray(size)]
          bytes -= size
          wanted = HEADER_BYTES
        } else {
          pieces = [joined]
          wanted = size
        }
      }
    }
  } catch (cause) {
    signal?.throwIfAborted()
    if (cause instanceof ApiError) throw cause
    throw Object.assign(new ApiError('offline', 'The connection to the drive was lost.'), { cause })
  } finally {
    reader.cancel().catch(() => {})
  }
}

function join(pieces: Uint8Array[], bytes: number): Uint8Array {
  if (pieces.length === 1) return pieces[0]!
  const joined = new Uint8Array(bytes)
  let offset = 0
  for (const piece of pieces) {
    joined.set(piece, offset)
    offset += piece.length
  }
  return joined
}
