/** The HTTP routing table, and the responses to requests that match no route. */

import { DpsError } from '../../base/index.js'
import type { Principal, Verb } from '../access/principal.js'
import type { ApiCall, ApiCallInit, AuditKind } from '../api/api-call.js'
import { type HttpCall, sendError } from '../http/http.js'

export interface Route {
  /** HTTP method. `GET` also serves `HEAD`. */
  readonly method: string
  /**
   * URL path to match. `/v1/content` matches exactly, and `/v1/content/*` matches every path that
   * starts with `/v1/content/`.
   */
  readonly path: string
  /** Name for metrics and log lines, for example `Http/get`. */
  readonly name: string
  /**
   * True if the handler calls `askForBody` itself, so that it can reject the request before the
   * client sends the body.
   */
  readonly asksForBody?: boolean
  /** Whether the handler reads a small request body immediately, before awaiting anything else. */
  readonly readsBodyAtOnce?: boolean
  /**
   * Returns the memory, in bytes, needed to receive and process a body of at most `bodyBytes`. The
   * request waits until that much is available.
   * @default the amount for an upload
   */
  readonly requestBytes?: ((bodyBytes: number, http: HttpCall) => number) | undefined
  /**
   * Memory, in bytes, to reserve for the response. Not needed for small responses or for those that
   * `ByteTransfer` sends.
   * @default 0
   */
  readonly answerBytes?: number | undefined
  /** See {@link ApiCallInit}. */
  readonly admission?: ApiCallInit['admission']
  readonly verb: Verb
  /**
   * Returns the namespace paths that the request reads or changes. If omitted, the request is
   * treated as affecting all paths.
   * @throws INVALID_ARGUMENT
   */
  readonly paths?: (http: HttpCall) => readonly string[]
  /**
   * Whether the default deadline applies to calls that don't set their own.
   * @default false
   */
  readonly hasDeadline?: boolean
  /**
   * Whether the request is read-only.
   * @default true for `GET` and `HEAD`
   */
  readonly isSafe?: boolean
  readonly audit?: AuditKind | undefined
  /**
   * Whether a read may be served from this node's replica while there is no quorum. Unless this is
   * `never`, a request can opt in or out with a header. Without that header, `always` allows it,
   * `on-request` doesn't, and `for-people` allows it only for the web app, which shows a warning.
   * @default 'for-people'
   */
  readonly staleReads?: 'always' | 'for-people' | 'on-request' | 'never'
  /** Handles the request. Any error that it throws is sent to the client. */
  handler(http: HttpCall, call: ApiCall): Promise<void>
  /**
   * Identifies the sender of the request.
   * @default authentication by API token or session cookie
   */
  readonly authenticate?: (http: HttpCall) => Promise<Principal>
  /**
   * Sends an error response. It is only called if no headers have been sent yet.
   * @default JSON with the error's HTTP status
   */
  readonly sendError?: (http: HttpCall, error: DpsError) => void
}

/** A protocol whose requests are recognised by their headers rather than by their paths. */
export interface ProtocolRoutes {
  accepts(http: HttpCall): boolean
  /**
   * Checks whether the protocol handles a request whose path matches neither a route nor a file of
   * the web app.
   */
  acceptsUnknown(http: HttpCall): boolean
  routeOf(http: HttpCall): Route
}

/**
 * The routing table. An exact path takes precedence over a prefix, and a longer prefix over a
 * shorter one.
 */
export class Routes {
  /**
   * Every route that `find` can return, except the routes of the header-based protocol
   * ({@link ProtocolRoutes}). The non-interference test calls each of them.
   */
  readonly all: readonly Route[]
  readonly #exact = new Map<string, Route[]>()
  /** Routes that match a path prefix, longest prefix first. */
  readonly #below: [prefix: string, routes: Route[]][]

  readonly #webApp: Route | undefined
  readonly #protocol: ProtocolRoutes | undefined

  /**
   * Builds the routing table.
   * @param webApp handles browser requests that match no other route
   * @param protocol handles the requests that it accepts, regardless of their path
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

  /**
   * Returns the route for a request. If no route matches, returns one that responds with an error.
   */
  find(http: HttpCall): Route {
    if (this.#protocol?.accepts(http)) return this.#protocol.routeOf(http)
    const { path, request } = http
    const { method = '', headers } = request
    const here = this.#at(path)
    if (here.length === 0 && !isOfWebApp(http) && this.#protocol?.acceptsUnknown(http)) {
      return this.#protocol.routeOf(http)
    }
    // This is a CORS preflight request.
    if (method === 'OPTIONS' && headers.origin !== undefined) return PREFLIGHT
    if (here.length === 0) return this.#isForWebApp(http) ? this.#webApp! : UNKNOWN
    const wanted =
      here.some((route) => route.method === method) || method !== 'HEAD' ? method : 'GET'
    return here.find((route) => route.method === wanted) ?? otherMethod(here)
  }

  /**
   * Checks whether an unmatched request should go to the web app. For an unknown path, API clients
   * get an error instead of a page.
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

/** Checks whether the client expects an HTML page rather than an API response. */
export function wantsPage({ path, request: { headers } }: HttpCall): boolean {
  if (headers.accept?.includes('text/html')) return true
  // After a 401 here, Nextcloud's desktop client would ask for a password instead of opening the
  // browser.
  return path === '/' && headers['user-agent']?.includes(' mirall/') === true
}

/**
 * Checks whether the request is for a static file of the web app, including files of its earlier
 * versions. An S3 bucket named `assets` must never be able to supply the web app's scripts.
 */
function isOfWebApp({ path, request: { method } }: HttpCall): boolean {
  const isRead = method === 'GET' || method === 'HEAD'
  return isRead && (ROOT_FILE.test(path) || ASSET.test(path))
}

/**
 * Matches the web app's top-level files. It lists specific extensions because buckets are often
 * named like hostnames, with dots.
 */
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

/**
 * Responds to CORS preflight requests. The response headers have already been set by the origin
 * check.
 */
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

/**
 * Returns the route for a method that the path doesn't support. It responds to `OPTIONS` with the
 * allowed methods, and to anything else with 405.
 */
function otherMethod(here: readonly Route[]): Route {
  const { verb, authenticate } = here[0]!
  const methods = here.flatMap(({ method }) => (method === 'GET' ? ['GET', 'HEAD'] : [method]))
  return {
    method: '*',
    path: '*',
    name: 'Http/other-method',
    verb,
    // Use the path's own authentication. Otherwise a client with valid credentials for that
    // protocol would be told that they are wrong.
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
