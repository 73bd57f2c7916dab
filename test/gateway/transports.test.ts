// @module-tag full
/** Runs every method of the API over every transport, through the same checks. */
import { setMaxListeners } from 'node:events'
import { request as httpRequest } from 'node:http'
import { connect } from 'node:net'
import type { DescMethod, DescService } from '@bufbuild/protobuf'
import { createClient, type Interceptor, type Transport } from '@connectrpc/connect'
import {
  createConnectTransport,
  createGrpcTransport,
  createGrpcWebTransport,
} from '@connectrpc/connect-node'
import { describe, expect, test } from 'vitest'
import { fromConnectError } from '../../src/api-protocol/codec.js'
import {
  AccessService,
  ClusterService,
  ContentService,
  errorFromJson,
  HistoryService,
  NamespaceService,
  NodeService,
} from '../../src/api-protocol/index.js'
import { DpsError, toDpsError } from '../../src/base/index.js'
import { ApiClient } from '../../src/client/index.js'
import { type Fakes, partsOf, SOME_CID_TEXT, startApi, type TestApi, TOKEN } from './fakes.js'
import { http2Sessions } from './http2.js'

const SERVICES = [
  NodeService,
  ContentService,
  ClusterService,
  NamespaceService,
  HistoryService,
  AccessService,
]

/** Options that a client sends with its request. */
interface Sent {
  token?: string
  /** Name by which the client addresses the node. It always connects to loopback. */
  host?: string
  headers?: Record<string, string>
  signal?: AbortSignal
}

interface Transported {
  /** Names of the calls that this transport can make. */
  calls: readonly string[]
  /** Makes a call. Rejects with its error. */
  call(api: TestApi, name: string, sent: Sent): Promise<unknown>
  /** Returns the headers with which this transport sends a deadline. */
  deadline(timeoutMs: number): Record<string, string>
}

const methods = new Map<string, { service: DescService; method: DescMethod }>(
  SERVICES.flatMap((service: DescService) =>
    service.methods.map((method) => [`${service.name}/${method.name}`, { service, method }]),
  ),
)

/** Enough for each method to reach its service. Fields that a message doesn't have are ignored. */
const REQUEST = {
  cid: SOME_CID_TEXT,
  path: '/a',
  from: '/a',
  to: '/b',
  sources: [{ path: '/x' }],
  source: { path: '/x' },
  fetch: { cid: SOME_CID_TEXT },
  cids: [SOME_CID_TEXT],
  into: { path: '/x' },
  saved: [{ path: '/a' }],
  kept: { path: '/a' },
}

const OTHER_REQUESTS: Record<string, object> = {
  // It takes a path or a CID, not both.
  Purge: { ...REQUEST, cid: '' },
  PublishFilteredPaths: { paths: REQUEST },
}
const requestOf = ({ name }: DescMethod) => OTHER_REQUESTS[name] ?? REQUEST

async function finish(answer: unknown): Promise<unknown> {
  if (typeof answer !== 'object' || answer === null || !(Symbol.asyncIterator in answer)) {
    return answer
  }
  for await (const _ of answer as AsyncIterable<unknown>);
  return undefined
}

function toLoopback(
  _name: string,
  { all }: { all?: boolean },
  done: (...found: unknown[]) => void,
): void {
  if (all) done(null, [{ address: '127.0.0.1', family: 4 }])
  else done(null, '127.0.0.1', 4)
}

type Client = Record<string, (request: unknown, options: unknown) => unknown>

function rpc(make: (options: never) => Transport, options: object, isGrpc = false): Transported {
  return {
    calls: [...methods.keys()],
    deadline: (timeoutMs): Record<string, string> =>
      isGrpc ? { 'grpc-timeout': `${timeoutMs}m` } : { 'connect-timeout-ms': `${timeoutMs}` },
    async call({ server }, name, { token, host = '127.0.0.1', headers, signal }) {
      const addHeaders: Interceptor = (next) => (request) => {
        if (token !== undefined) request.header.set('authorization', `Bearer ${token}`)
        for (const [key, value] of Object.entries(headers ?? {})) request.header.set(key, value)
        return next(request)
      }
      // Like a DNS name that was changed to 127.0.0.1.
      const baseUrl = `http://${host}:${server.port}`
      const createConnection = () => connect(server.port, '127.0.0.1')
      const connection =
        'httpVersion' in options && options.httpVersion === '2'
          ? { sessionManager: http2Sessions(baseUrl, { createConnection }) }
          : { nodeOptions: { lookup: toLoopback } }
      const transport = make({
        baseUrl,
        interceptors: [addHeaders],
        ...options,
        ...connection,
      } as never)
      const { service, method } = methods.get(name)!
      const client = createClient(service, transport) as unknown as Client
      try {
        return await finish(client[method.localName]!(requestOf(method), { signal }))
      } catch (thrown) {
        throw fromConnectError(thrown)
      }
    },
  }
}

const routes: Record<string, [method: string, path: string]> = {
  download: ['GET', `/v1/content/${SOME_CID_TEXT}`],
  upload: ['POST', '/v1/content'],
  get: ['GET', '/v1/files/a'],
  put: ['PUT', '/v1/files/a'],
}

const byteRoutes: Transported = {
  calls: Object.keys(routes),
  deadline: (timeoutMs) => ({ 'connect-timeout-ms': `${timeoutMs}` }),
  call({ server }, name, { token, host = '127.0.0.1', headers, signal }) {
    const [method, path] = routes[name]!
    return new Promise((resolve, reject) => {
      const asked = httpRequest({
        host: '127.0.0.1',
        port: server.port,
        method,
        path,
        agent: false,
        headers: {
          host: `${host}:${server.port}`,
          ...(token !== undefined && { authorization: `Bearer ${token}` }),
          ...headers,
        },
        ...(signal && { signal }),
      })
      asked.on('error', reject)
      asked.on('response', async (response) => {
        let text = ''
        for await (const piece of response) text += piece
        const { error } = JSON.parse(text)
        if (error === undefined) resolve(text)
        else reject(errorFromJson(error))
      })
      asked.end()
    })
  },
}

/** Our own client: unary calls over its shared connection, streams over Connect. */
const ownClient: Transported = {
  calls: [...methods.keys()],
  deadline: (timeoutMs) => ({ 'connect-timeout-ms': `${timeoutMs}` }),
  async call({ url }, name, { token = '', headers, signal }) {
    const client = new ApiClient({ url, token })
    const { service, method } = methods.get(name)!
    const part = service.name.replace('Service', '').toLowerCase() as 'node'
    // Streams send the header. If the client knew their deadline, it would not wait for the node.
    const timeoutMs =
      method.methodKind === 'unary' ? Number(headers?.['connect-timeout-ms'] ?? 0) : 0
    const options = { headers, ...(signal && { signal }), ...(timeoutMs > 0 && { timeoutMs }) }
    try {
      return await finish(
        (client[part] as unknown as Client)[method.localName]!(requestOf(method), options),
      )
    } finally {
      client.close()
    }
  },
}

const http1 = { httpVersion: '1.1' }
const TRANSPORTS: [string, Transported][] = [
  ['Connect with protobuf', rpc(createConnectTransport, http1)],
  ['Connect with JSON', rpc(createConnectTransport, { ...http1, useBinaryFormat: false })],
  ['Connect with GET', rpc(createConnectTransport, { ...http1, useHttpGet: true })],
  ['gRPC', rpc(createGrpcTransport, { httpVersion: '2' }, true)],
  ['gRPC-Web', rpc(createGrpcWebTransport, http1, true)],
  ['HTTP routes', byteRoutes],
  ['our own client', ownClient],
]

/**
 * These are answered before anything happens, or by the server itself. They don't wait for
 * services.
 */
const NEVER_WAITS = [
  'NodeService/Stop',
  'AccessService/WhoAmI',
  'AccessService/ListAudit',
  'AccessService/ShowAddress',
  'AccessService/SetLan',
]

interface Entered {
  name: string
  signal: AbortSignal
  requestId: string
  traceId: string
}

/**
 * Services whose methods all behave alike: they report their start, then do what `behave` does.
 * Their results can be awaited and iterated.
 */
function alike(behave: (call: Entered) => Promise<never>) {
  const entered: Entered[] = []
  const service: object = new Proxy(
    {},
    {
      get: (_, name: string) =>
        name === 'stars' || name === 'hidden'
          ? service
          : ['stop', 'onChange', 'user'].includes(name)
            ? () => {}
            : (...parameters: unknown[]) => {
                const isCall = (value: unknown): value is Entered =>
                  typeof value === 'object' && value !== null && 'signal' in value
                const call = { ...parameters.find(isCall)!, name }
                entered.push(call)
                const outcome = behave(call)
                outcome.catch(() => {})
                return Object.assign(outcome, {
                  [Symbol.asyncIterator]: () => ({ next: () => outcome }),
                })
              },
    },
  )
  const fakes = Object.fromEntries(
    [
      'files',
      'collector',
      'verifier',
      'node',
      'cluster',
      'rollbacks',
      'namespace',
      'history',
      'archive',
      'sessions',
      'people',
      'authorities',
      'quotas',
      'ipfs',
      'keptFolders',
      'relays',
    ].map((part) => [part, service]),
  ) as Fakes
  // Its other method is synchronous, and other calls use it.
  fakes.webAddress = { set: Reflect.get(service, 'set') }
  return { fakes, entered }
}

const neverEnds = ({ signal }: Entered) =>
  new Promise<never>((_, reject) => {
    signal.addEventListener('abort', () => reject(signal.reason))
  })

describe.each(TRANSPORTS)('every call over %s', (transport, { calls, call, deadline }) => {
  /** Makes all calls at the same time. Returns the error of each. */
  async function failures(api: TestApi, sent: Sent, names = calls): Promise<Map<string, DpsError>> {
    const outcomes = names.map(async (name): Promise<[string, DpsError]> => {
      const outcome = call(api, name, sent)
      return [name, await outcome.then(() => new DpsError('INTERNAL', 'succeeded'), toDpsError)]
    })
    return new Map(await Promise.all(outcomes))
  }
  const codes = (found: Map<string, DpsError>) =>
    Object.fromEntries([...found].map(([name, { code }]) => [name, code]))
  const all = (code: string, names = calls) => Object.fromEntries(names.map((name) => [name, code]))
  const waiting = calls.filter((name) => !NEVER_WAITS.includes(name))

  const refused: [string, Sent, string][] = [
    ['without a token', {}, 'UNAUTHENTICATED'],
    ['with a wrong token', { token: 'wrong' }, 'UNAUTHENTICATED'],
  ]
  // A web page can't open a connection of our own client.
  if (transport !== 'our own client') {
    refused.push(
      [
        'from a foreign web page',
        { token: TOKEN, headers: { origin: 'https://evil.example' } },
        'PERMISSION_DENIED',
      ],
      ['to a foreign host', { token: TOKEN, host: 'evil.example' }, 'PERMISSION_DENIED'],
    )
  }
  test.each(refused)('%s is rejected', async (_, sent, code) => {
    const { fakes, entered } = alike(neverEnds)
    const found = await failures(await startApi(fakes), sent)
    expect(codes(found)).toEqual(all(code))
    for (const [name, { hint }] of found) expect(hint, name).toBeTypeOf('string')
    expect(entered).toEqual([])
  })

  test('that fails reports the code, reason, message, hint and exit code', async () => {
    const { fakes } = alike(async () => {
      throw new DpsError('FAILED_PRECONDITION', 'offline ünïcode', {
        reason: 'NEEDS_UPLOAD',
        hint: 'go on',
        exitCode: 10,
      })
    })
    const found = await failures(await startApi(fakes), { token: TOKEN }, waiting)
    expect(codes(found)).toEqual(all('FAILED_PRECONDITION', waiting))
    for (const [name, error] of found) {
      expect(error, name).toMatchObject({
        reason: 'NEEDS_UPLOAD',
        message: 'offline ünïcode',
        hint: 'go on',
        exitCode: 10,
      })
    }
  })

  test('times out at its deadline, even if its handler ignores the signal', async () => {
    const { fakes, entered } = alike(() => new Promise(() => {}))
    const api = await startApi(fakes)
    const found = await failures(api, { token: TOKEN, headers: deadline(100) }, waiting)
    expect(codes(found)).toEqual(all('DEADLINE_EXCEEDED', waiting))
    // On a busy machine, the deadline of some calls ends before they reach their service.
    expect(entered.length).toBeGreaterThan(0)
    // On a busy machine, our own client may give up before the node's answer has arrived.
    const code = transport === 'our own client' ? /^(DEADLINE_EXCEEDED|CANCELLED)$/ : /^DEADLINE/
    for (const { name, signal } of entered) expect(signal.reason.code, name).toMatch(code)
  })

  test('is cancelled when its client disconnects', async () => {
    const { fakes, entered } = alike(neverEnds)
    const api = await startApi(fakes, ROOM_FOR_ALL)
    const { signal, abort } = controllerOf()
    const left = failures(api, { token: TOKEN, signal }, waiting)
    await expect.poll(() => entered.length).toBe(waiting.length)
    abort()
    await left
    await expect.poll(() => entered.every((one) => one.signal.aborted)).toBe(true)
    for (const { name, signal } of entered) {
      expect(signal.reason, name).toMatchObject({ code: 'CANCELLED' })
    }
  })

  test('is notified that the node is stopping', async () => {
    const { fakes, entered } = alike(neverEnds)
    // On a busy machine, the answers need their time.
    const api = await startApi(fakes, { ...ROOM_FOR_ALL, stopGraceMs: 60_000 })
    const found = failures(api, { token: TOKEN }, waiting)
    await expect.poll(() => entered.length).toBe(waiting.length)
    await api.server.stop()
    expect(codes(await found)).toEqual(all('UNAVAILABLE', waiting))
    for (const [name, { message }] of await found)
      expect(message, name).toBe('the node is stopping')
  })

  test('propagates its request id and trace', async () => {
    const { fakes, entered } = alike(async () => {
      throw new DpsError('NOT_FOUND', 'x')
    })
    const traceId = '4bf92f3577b34da6a3ce929d0e0e4736'
    const headers = { 'x-request-id': 'r-1', traceparent: `00-${traceId}-00f067aa0ba902b7-01` }
    await failures(await startApi(fakes), { token: TOKEN, headers }, waiting)
    expect(entered).toHaveLength(waiting.length)
    for (const call of entered) expect(call, call.name).toMatchObject({ requestId: 'r-1', traceId })
  })
})

/** All methods at once would otherwise wait for memory. */
const ROOM_FOR_ALL = { memory: partsOf(24 * 1024 ** 3) }

function controllerOf() {
  const controller = new AbortController()
  // All calls of a test share the signal.
  setMaxListeners(0, controller.signal)
  return { signal: controller.signal, abort: () => controller.abort() }
}
