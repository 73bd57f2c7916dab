/**
 * Serves the API methods over ConnectRPC, which covers gRPC, gRPC-Web, and the Connect protocol
 * with JSON or protobuf.
 */

import {
  createConnectRouter,
  createContextKey,
  createContextValues,
  type HandlerContext,
} from '@connectrpc/connect'
import type { UniversalHandler, UniversalServerResponse } from '@connectrpc/connect/protocol'
import { type connectNodeAdapter, universalRequestFromNodeRequest } from '@connectrpc/connect-node'
import { checkJsonEnums, toConnectError } from '../../api-protocol/index.js'
import { DpsError, raceSignal } from '../../base/index.js'
import type { ApiCall } from '../api/api-call.js'
import { sendConnectError } from '../api/connect-error.js'
import { type ApiMethod, BINARY_OPTIONS } from '../api/methods.js'
import { checkItems, checkJsonItems, tooLarge } from '../api/sizes.js'
import { ResponseWriter, wholeBody } from '../http/body.js'
import { abortResponse, type HttpCall } from '../http/http.js'
import { CALL_BYTES, SLOW_MESSAGE_FACTOR } from '../limits/budget.js'
import type { Route } from './routes.js'

type NodeHandler = ReturnType<typeof connectNodeAdapter>

export interface ConnectInit {
  /**
   * Time limit for receiving a small request message, and idle timeout while receiving a large one.
   */
  requestTimeoutMs: number
  /** Upper bound, in bytes, on the size of a request, regardless of the method's own limit. */
  requestBytesMax: number
}

/** The state of a call while Connect is handling it. */
interface ConnectCall {
  call: ApiCall
  /** Whether the request was decoded successfully. */
  isDecoded?: boolean
  /** The error that the method threw. Connect sends it to the client, but doesn't return it. */
  failure?: { thrown: unknown }
}

/**
 * Path prefix of the gRPC reflection service. Older tools use the `v1alpha` prefix, with identical
 * messages.
 */
const REFLECTION = '/grpc.reflection.v1.'
const OLD_REFLECTION = '/grpc.reflection.v1alpha.'

/** Size of the prefix before each message in a stream, which holds the flags and the length. */
const ENVELOPE_BYTES = 5
/**
 * Number of copies of a request held in memory: the received buffers, the joined body, its text and
 * the decoded message.
 */
const COPIES = 4

const CONNECT_CALL = createContextKey<ConnectCall | undefined>(undefined)

/**
 * Returns the HTTP routes for the given API methods. Every method accepts POST, and safe unary
 * methods also accept GET.
 */
export function connectRoutes(methods: readonly ApiMethod[], init: ConnectInit): Route[] {
  return methods.flatMap((method) => {
    const { name, desc, verb, isUnary, isSafe, audit, firstPaths, size } = method
    const isSmall = size.requestBytesMax <= CALL_BYTES
    // The handler is created on the first call, because creating all handlers up front would slow
    // down node startup.
    let handler: UniversalHandler | undefined
    const route = {
      name,
      verb,
      isSafe,
      audit,
      paths: () => firstPaths,
      hasDeadline: isUnary && !method.waitsForRoom,
      readsBodyAtOnce: isSmall && size.workBytes === 0 && hasOneRequest(method),
      requestBytes: (bodyBytes: number) =>
        isSmall || method.isUpload
          ? size.workBytes
          : size.workBytes + COPIES * Math.min(bodyBytes, size.requestBytesMax),
      // Sync clients must not mistake a stale listing for the current one.
      staleReads: 'on-request' as const,
      handler: (http: HttpCall, call: ApiCall) => {
        handler ??= connectHandler(method, init)
        return serve({ handler, method, init }, http, call)
      },
      sendError: sendConnectError,
    }
    const path = `/${desc.parent.typeName}/${desc.name}`
    const paths = new Set([path, path.replace(REFLECTION, OLD_REFLECTION)])
    const httpMethods = isUnary && isSafe ? ['POST', 'GET'] : ['POST']
    return httpMethods.flatMap((method) => [...paths].map((path) => ({ ...route, method, path })))
  })
}

function hasOneRequest({ desc }: ApiMethod): boolean {
  return desc.methodKind === 'unary' || desc.methodKind === 'server_streaming'
}

/**
 * Returns the maximum request size of a method, in bytes. The limit is 50 % higher for JSON, which
 * encodes bytes as base64.
 */
function bytesMaxOf({ size }: ApiMethod, init: ConnectInit, isJson: boolean): number {
  return Math.min(init.requestBytesMax, (isJson ? 1.5 : 1) * size.requestBytesMax)
}

function connectHandler(method: ApiMethod, init: ConnectInit): UniversalHandler {
  const decoder = new TextDecoder()
  const jsonOptions = {
    // Includes default values, so that JSON clients see every field.
    alwaysEmitImplicit: true,
    // A misspelt `dryRun` or `readOnly` must not be silently ignored.
    ignoreUnknownFields: false,
    textDecoder: {
      decode(bytes: Uint8Array) {
        checkJsonItems(bytes, method.size)
        const text = decoder.decode(bytes)
        checkJsonEnums(method.desc.input.name, JSON.parse(text))
        return text
      },
    },
  }
  const router = createConnectRouter({
    // File data doesn't compress well, and the loopback interface is faster than any compressor.
    acceptCompression: [],
    readMaxBytes: bytesMaxOf(method, init, method.verb !== 'probe'),
    binaryOptions: BINARY_OPTIONS,
    jsonOptions,
  })
  router.rpc(method.desc, implementationOf(method) as never)
  return router.handlers[0]!
}

/** Reads the single message of a request. An oversized message is rejected before it is decoded. */
async function readMessage(
  { request }: HttpCall,
  method: ApiMethod,
  init: ConnectInit,
): Promise<AsyncIterable<Uint8Array>> {
  const type = request.headers['content-type'] ?? ''
  const isJson = /^application\/([\w-]+\+)?json/i.test(type)
  const headBytes = /^application\/(grpc|connect\+)/i.test(type) ? ENVELOPE_BYTES : 0
  const bytesMax = bytesMaxOf(method, init, isJson)
  const body = await wholeBody(request, headBytes + bytesMax, () => tooLarge(bytesMax))
  // Connect would decode a second message before rejecting it.
  if (headBytes > 0 && body.length > headBytes && body.readUInt32BE(1) < body.length - headBytes) {
    throw new DpsError('UNIMPLEMENTED', `api: ${method.name} accepts only one message`)
  }
  if (!isJson) checkItems(body.subarray(headBytes), method.size)
  return (async function* () {
    yield body
  })()
}

function implementationOf(method: ApiMethod) {
  const currentOf = ({ values }: HandlerContext) => {
    const current = values.get(CONNECT_CALL)!
    current.isDecoded = true
    return current
  }
  const failed = async (current: ConnectCall, error: unknown) => {
    const thrown = await current.call.explain(error)
    current.failure = { thrown }
    return toConnectError(thrown)
  }
  if (method.isUnary || method.isUpload) {
    return async (request: never, context: HandlerContext) => {
      const current = currentOf(context)
      try {
        return method.toWire(await method.invoke(request, current.call))
      } catch (thrown) {
        throw await failed(current, thrown)
      }
    }
  }
  return async function* (request: never, context: HandlerContext) {
    const current = currentOf(context)
    try {
      const messages = method.invoke(request, current.call) as AsyncIterable<unknown>
      const { signal } = current.call.options
      for await (const message of untilAborted(messages, signal)) yield method.toWire(message)
    } catch (thrown) {
      throw await failed(current, thrown)
    }
  }
}

/** Yields messages until the source ends or the signal aborts, and then closes the source. */
async function* untilAborted<T>(
  messages: AsyncIterable<T>,
  signal: AbortSignal,
): AsyncGenerator<T> {
  const iterator = messages[Symbol.asyncIterator]()
  // Not awaited, because `return` is queued behind a `next` that may never settle.
  const close = () => void iterator.return?.().catch(() => {})
  // While a slow client reads, this generator is paused. Only the listener notices that the
  // client has disconnected.
  signal.addEventListener('abort', close, { once: true })
  try {
    for (;;) {
      const result = await raceSignal(iterator.next(), signal)
      if (result.done) return
      yield result.value
    }
  } finally {
    signal.removeEventListener('abort', close)
    close()
  }
}

async function serve(
  { handler, method, init }: { handler: UniversalHandler; method: ApiMethod; init: ConnectInit },
  http: HttpCall,
  call: ApiCall,
): Promise<void> {
  const { request, response } = http
  // Deadlines limit the handler, whereas this timer limits idle time until the request is complete.
  // Uploads detect an idle client themselves.
  const timer = method.isUpload
    ? undefined
    : setTimeout(() => abortResponse(response), init.requestTimeoutMs)
  request.once('end', () => clearTimeout(timer))
  response.once('close', () => clearTimeout(timer))
  const current: ConnectCall = { call }
  const asked = universalRequestFromNodeRequest(
    request as Parameters<NodeHandler>[0],
    response as Parameters<NodeHandler>[1],
    undefined,
    createContextValues().set(CONNECT_CALL, current),
  )
  // The timer is not extended for small requests: they have no reason to be slow, and
  // unauthenticated clients can send some of them.
  if (hasOneRequest(method) && method.size.requestBytesMax > CALL_BYTES) {
    request.on('data', () => {
      if (performance.now() - call.startedMs > SLOW_MESSAGE_FACTOR * init.requestTimeoutMs) return
      timer?.refresh()
      call.renewDeadline()
    })
  }
  const body = hasOneRequest(method) ? await readMessage(http, method, init) : asked.body
  const answer = await handler({ ...asked, body, signal: call.options.signal })
  // Connect reports a decoding failure as an internal error.
  if (answer.status === 500 && !current.isDecoded) {
    throw new DpsError('INVALID_ARGUMENT', `api: invalid request message for ${call.name}`)
  }
  await sendAnswer(answer, http, call)
  if (current.failure !== undefined) throw current.failure.thrown
  if (answer.status >= 400) {
    throw new DpsError(
      'INVALID_ARGUMENT',
      `api: request rejected with HTTP status ${answer.status}`,
    )
  }
}

async function sendAnswer(
  answer: UniversalServerResponse,
  http: HttpCall,
  { memory }: ApiCall,
): Promise<void> {
  const { request, response } = http
  const body = answer.body?.[Symbol.asyncIterator]()
  const writer = new ResponseWriter(response, memory)
  // Handlers may set headers until their first message, so nothing is sent before that.
  let piece = await body?.next()
  // The call was cancelled in the meantime, and its error has already been sent.
  if (response.headersSent) return
  answer.header?.forEach((value, name) => {
    response.setHeader(name, value)
  })
  if (!request.readableEnded && !('stream' in request)) response.setHeader('connection', 'close')
  // From here on, Connect itself ends the stream with any error.
  http.endWithError = () => {}
  // Headers are sent explicitly: if the first write did it, HTTP/2 would send no trailers after
  // an empty body.
  response.writeHead(answer.status)
  for (; piece !== undefined && !piece.done; piece = await body?.next()) {
    await writer.write(piece.value)
  }
  if (answer.trailer !== undefined) {
    const trailers: Record<string, string> = {}
    answer.trailer.forEach((value, name) => {
      trailers[name] = value
    })
    response.addTrailers(trailers)
  }
  response.end()
}
