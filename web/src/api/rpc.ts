/** Calls the node's API: ConnectRPC's JSON over HTTP. */
import { capitalised } from '../system/sentence'
import {
  type Answer,
  fromJson,
  methodOf,
  type Question,
  type StreamMethod,
  toJson,
  type UnaryMethod,
} from './messages'

export class ApiError extends Error {
  /** One of ConnectRPC's codes, for example `not_found`. `offline` when the node doesn't answer. */
  readonly code: string
  /** What to do about it, as the terminal would say. Empty if the node has no advice. */
  readonly hint: string

  constructor(code: string, message: string, hint = '') {
    super(message)
    this.name = 'ApiError'
    this.code = code
    this.hint = hint
  }

  static loginEnded(): ApiError {
    return new ApiError('unauthenticated', 'Your login has ended.')
  }

  static connectionLost(): ApiError {
    return new ApiError('offline', 'The connection was lost.')
  }

  static nameTaken(): ApiError {
    return new ApiError('already_exists', 'There is something with this name already.')
  }

  /** The message as a sentence. */
  get sentence(): string {
    return `${capitalised(this.message.replace(/^api: /, '')).replace(/\.$/, '')}.`
  }
}

export function apiErrorOf(thrown: unknown): ApiError {
  return thrown instanceof ApiError ? thrown : new ApiError('unknown', String(thrown))
}

interface Options {
  signal?: AbortSignal | undefined
  /** Fails instead of reading a node without a quorum. For reads on which a change depends. */
  isCurrent?: boolean
}

const STATUS_CODES: Record<number, string> = {
  401: 'unauthenticated',
  403: 'permission_denied',
  404: 'not_found',
  409: 'already_exists',
  412: 'already_exists',
  429: 'resource_exhausted',
  // A reverse proxy answers with 502 or 504 while the node is down.
  502: 'offline',
  503: 'unavailable',
  504: 'offline',
  507: 'resource_exhausted',
}

/**
 * Listens for answers that a node without a quorum gives from its own replica. It gets the time after which changes may be
 * missing, in milliseconds since the epoch.
 */
export const staleAnswers = new Set<(sinceMs: number) => void>()

/** Listens for responses which say that the browser is not logged in. */
export const loginRefusals = new Set<() => void>()

/** Like `fetch`, but throws an {@link ApiError} when the node can't be reached or refuses. */
export async function request(url: string, init: RequestInit): Promise<Response> {
  let response: Response
  try {
    response = await fetch(url, init)
  } catch (cause) {
    init.signal?.throwIfAborted()
    throw Object.assign(new ApiError('offline', 'The node does not answer.'), { cause })
  }
  const since = response.headers.get('dps-stale-since')
  if (since !== null) for (const listener of staleAnswers) listener(Date.parse(since))
  if (response.ok) return response
  const body = await response.json().catch(() => ({}))
  throw errorOf(body, codeOf(response.status))
}

/** Finds the error code for answers without one in the body. */
export function codeOf(status: number): string {
  return STATUS_CODES[status] ?? 'unknown'
}

/** Reads both forms of errors: those of ConnectRPC, and those of the plain HTTP routes. */
export function errorOf(body: unknown, fallback: string): ApiError {
  const outer = (body ?? {}) as { error?: unknown; code?: string; message?: string }
  const {
    code,
    message,
    details,
    hint = details?.[0]?.debug?.hint,
    reason = details?.[0]?.debug?.reason,
  } = (outer.error ?? outer) as ErrorBody
  const own = reason === 'NODE_STOPPING' ? 'offline' : (code?.toLowerCase() ?? fallback)
  if (own !== 'unauthenticated') return new ApiError(own, message ?? 'The node refused this.', hint)
  for (const listener of loginRefusals) listener()
  // The node's message is about tokens, and is meant for programs.
  return ApiError.loginEnded()
}

interface ErrorBody {
  code?: string
  message?: string
  hint?: string
  reason?: string
  details?: { debug?: { hint?: string; reason?: string } }[]
}

function headersOf(type: string, { isCurrent }: Options) {
  const staleReads = isCurrent ? 'refuse' : 'accept'
  return { 'content-type': type, 'connect-protocol-version': '1', 'dps-stale-reads': staleReads }
}

/** Calls a method that has one answer. @throws ApiError */
export async function call<M extends UnaryMethod>(
  method: M,
  message: Question<M>,
  options: Options = {},
): Promise<Answer<M>> {
  const { signal } = options
  const { path, input, output } = methodOf(method)
  const response = await request(`/${path}`, {
    method: 'POST',
    headers: headersOf('application/json', options),
    body: JSON.stringify(toJson(input, message)),
    signal: signal ?? null,
  })
  return fromJson(output, await response.json()) as Answer<M>
}

/** A message begins with a byte of flags and its length. The last one has this flag. */
const END_FLAG = 2
const HEADER_BYTES = 5

/** Calls a method that answers with a stream of messages. @throws ApiError */
export async function* stream<M extends StreamMethod>(
  method: M,
  message: Question<M>,
  options: Options = {},
): AsyncGenerator<Answer<M>> {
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
    if ((flags & END_FLAG) === 0) yield fromJson(output, value) as Answer<M>
    else if (value.error) throw errorOf(value, 'unknown')
  }
}

async function* frames(body: ReadableStream<Uint8Array>, signal: AbortSignal | undefined) {
  const reader = body.getReader()
  const decoder = new TextDecoder()
  let pieces: Uint8Array[] = []
  let bytes = 0
  // Length of the next message with its header.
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
    throw Object.assign(new ApiError('offline', 'The connection to the node ended.'), { cause })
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
