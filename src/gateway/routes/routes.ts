/** The list of HTTP routes, and the answers to requests that match none of them. */

import { DpsError } from '../../base/index.js'
import type { Principal, Verb } from '../access/principal.js'
import type { ApiCall, ApiCallInit, AuditKind } from '../api/api-call.js'
import { type HttpCall, sendError } from '../http/http.js'

export interface Route {
  /** HTTP method. `GET` also serves `HEAD`. */
  readonly method: string
  /** `/v1/content` matches exactly, `/v1/content/*` everything that begins with `/v1/content/`. */
  readonly path: string
  /** Name for metrics and log lines, for example `Http/get`. */
  readonly name: string
  /** True if the handler calls `askForBody`, because it may refuse the request first. */
  readonly asksForBody?: boolean
  /** True if the handler reads a small body before it waits for anything. */
  readonly readsBodyAtOnce?: boolean
  /**
   * Returns the memory for a body of at most this size, and for the work on it. The request waits until there is room.
   * @default that for an upload
   */
  readonly requestBytes?: ((bodyBytes: number, http: HttpCall) => number) | undefined
  /** Memory for the answer. Not needed for small ones, nor for those that `ByteTransfer` sends. @default 0 */
  readonly answerBytes?: number | undefined
  /** See {@link ApiCallInit}. */
  readonly admission?: ApiCallInit['admission']
  readonly verb: Verb
  /**
   * Returns the paths of the namespace that the request reads or changes. Without it, the request concerns
   * everything. @throws INVALID_ARGUMENT
   */
  readonly paths?: (http: HttpCall) => readonly string[]
  /** Whether a call without a deadline of its own gets the default one. @default false */
  readonly hasDeadline?: boolean
  /** Whether the request changes nothing. @default for `GET` */
  readonly isSafe?: boolean
  readonly audit?: AuditKind | undefined
  /**
   * Whether a read may be answered from this node's replica while there is no quorum. `default`: unless the request refuses
   * it with a header. `on-request`: if it asks for it. @default 'default'
   */
  readonly staleReads?: 'default' | 'on-request' | 'never'
  /** Answers the request. Errors that it throws are sent to the client. */
  handler(http: HttpCall, call: ApiCall): Promise<void>
  /** Finds out who sends the request. @default by the token or cookie of the API */
  readonly authenticate?: (http: HttpCall) => Promise<Principal>
  /** Sends an error before anything else was sent. @default JSON with the error's HTTP status */
  readonly sendError?: (http: HttpCall, error: DpsError) => void
}

/** A protocol whose requests are told from others by their headers, not by their paths. */
export interface ProtocolRoutes {
  accepts(http: HttpCall): boolean
  /** Like `accepts`, for a path that neither a route nor the web app has. */
  acceptsUnknown(http: HttpCall): boolean
  routeOf(http: HttpCall): Route
}

export class Routes {
  /** Every route that `find` can return, except those of the protocol. The non-interference test calls each of them. */
  readonly all: readonly Route[]
  readonly #exact = new Map<string, Route[]>()
  /** Routes for everything below a path, the longest path first. */
  readonly #below: [prefix: string, routes: Route[]][]

  readonly #webApp: Route | undefined
  readonly #protocol: ProtocolRoutes | undefined

  /**
   * @param webApp answers requests of browsers that no other route matches
   * @param protocol answers requests that it accepts, whatever their path
   */
  constructor(routes: readonly Route[], webApp?: Route, protocol?: ProtocolRoutes) {
    this.all = [...routes, ...(webApp ? [webApp] : []), PREFLIGHT, UNKNOWN]
    this.#webApp = webApp
    this.#protocol = protocol
    const below = new Map<string, Route[]>()
    for (const route of routes) {
      const [table, key] = route.path.endsWith('/*')
        ? [below, route.path.slice(0, -1)]
        : [this.#exact, route.path]
      table.set(key, [...(table.get(key) ?? []), route])
    }
    this.#below = [...below].sort(([a], [b]) => b.length - a.length)
  }

  /** Always returns a route: for requests that match none, one that answers with an error. */
  find(http: HttpCall): Route {
    if (this.#protocol?.accepts(http)) return this.#protocol.routeOf(http)
    const { path, request } = http
    const { method = '', headers } = request
    const here = this.#at(path)
    if (here.length === 0 && !isOfWebApp(http) && this.#protocol?.acceptsUnknown(http)) {
      return this.#protocol.routeOf(http)
    }
    // The browser asks whether a web page may send the request that it wants to send.
    if (method === 'OPTIONS' && headers.origin !== undefined) return PREFLIGHT
    if (here.length === 0) return this.#isForWebApp(http) ? this.#webApp! : UNKNOWN
    const wanted =
      here.some((route) => route.method === method) || method !== 'HEAD' ? method : 'GET'
    return here.find((route) => route.method === wanted) ?? otherMethod(here)
  }

  /**
   * Returns whether the request goes to the web app. Programs get an error for an unknown path instead of a
   * page.
   */
  #isForWebApp(http: HttpCall): boolean {
    const {
      path,
      request: { method },
    } = http
    if (this.#webApp === undefined || (method !== 'GET' && method !== 'HEAD')) return false
    return !/^\/(v1\/|dps\.)/.test(path) && (wantsPage(http) || /\.\w+$/.test(path))
  }

  #at(path: string): Route[] {
    const exact = this.#exact.get(path)
    if (exact !== undefined) return exact
    return this.#below.find(([prefix]) => path.startsWith(prefix))?.[1] ?? []
  }
}

export function wantsPage({ path, request: { headers } }: HttpCall): boolean {
  if (headers.accept?.includes('text/html')) return true
  // After a 401 here, Nextcloud's desktop client would ask for a password instead of opening the browser.
  return path === '/' && headers['user-agent']?.includes(' mirall/') === true
}

/**
 * The files of the web app, also those of its earlier versions: a bucket with the name `assets` must never supply its
 * scripts.
 */
function isOfWebApp({ path, request: { method } }: HttpCall): boolean {
  const isRead = method === 'GET' || method === 'HEAD'
  return isRead && (ROOT_FILE.test(path) || ASSET.test(path))
}

/** Not every name with a dot: buckets are often named like hosts. */
const ROOT_FILE = /^\/[^/]+\.(html|js|css|json|webmanifest|svg|png|ico|txt)$/
const ASSET = /^\/assets\/[^/]+-[\w-]{8}\.(js|css)$/

const UNKNOWN: Route = {
  method: '*',
  path: '*',
  name: 'Http/unknown',
  verb: 'read',
  paths: () => [],
  handler: async ({ path }) => {
    throw new DpsError('NOT_FOUND', `api: unknown path ${path.slice(0, 200)}`)
  },
}

/** The headers of the answer were set when the origin was checked. */
const PREFLIGHT: Route = {
  method: 'OPTIONS',
  path: '*',
  name: 'Http/preflight',
  verb: 'probe',
  handler: async ({ response }) => {
    response.statusCode = 204
    response.end()
  },
}

/** Answers a method that the path doesn't have: `OPTIONS` with the list, others with 405. */
function otherMethod(here: readonly Route[]): Route {
  const { verb, authenticate } = here[0]!
  const methods = here.flatMap(({ method }) => (method === 'GET' ? ['GET', 'HEAD'] : [method]))
  return {
    method: '*',
    path: '*',
    name: 'Http/other-method',
    verb,
    // Otherwise a client with a valid login of that protocol would be told that it is wrong.
    ...(authenticate && { authenticate }),
    paths: () => [],
    handler: async (http) => {
      const { request, response, path } = http
      response.setHeader('allow', [...new Set(methods)].join(', '))
      if (request.method === 'OPTIONS') {
        response.statusCode = 204
        response.end()
        return
      }
      const error = new DpsError(
        'UNIMPLEMENTED',
        `api: ${request.method} is not supported for ${path.slice(0, 200)}`,
      )
      sendError(http, error, 405)
      throw error
    },
  }
}
