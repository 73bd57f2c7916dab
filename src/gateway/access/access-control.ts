/**
 * Authenticates callers and rejects cross-origin requests from other web pages.
 *
 * Any web page can make a browser send requests to loopback, although it doesn't know the token. To
 * keep such a page from even probing the API, the node rejects requests with a foreign `Origin`,
 * and requests whose `Host` is not this machine. A page sends such a `Host` if its DNS name is
 * changed to 127.0.0.1 after the page has loaded (DNS rebinding). Pages served by this node may use
 * the API, because their `Origin` equals the origin to which the request was sent.
 */
import { createHash, timingSafeEqual } from 'node:crypto'
import { isIP } from 'node:net'
import { cors } from '@connectrpc/connect'
import {
  ACCEPT_ERROR_HEADER,
  BODY_BYTES_HEADER,
  EXPECTED_USER_HEADER,
  REQUEST_ID_HEADER,
  STALE_READS_HEADER,
  STALE_SINCE_HEADER,
  VERSION_HEADER,
} from '../../api-protocol/index.js'
import { DpsError } from '../../base/index.js'
import type { HttpCall, HttpRequest, HttpResponse } from '../http/http.js'
import { hasTls, hostOf } from '../http/senders.js'
import type { BrowserSessions } from './browser-sessions.js'
import { provesPageKey } from './page-key.js'
import { NOBODY, OWNER, type Principal, STRANGER } from './principal.js'
import type { Principals } from './principals.js'
import { sessionSecretOf } from './session-cookie.js'

const LOOPBACK_NAMES = ['localhost', '127.0.0.1', '[::1]']
const WILDCARDS = ['0.0.0.0', '::', '[::]']
const PREFLIGHT_SECONDS = '600'

export interface AccessControlInit {
  /** Bearer token that authenticates the owner of the node. */
  token: string
  /** Address that the API listens on. It is also accepted in the `Host` header. */
  host: string
  /**
   * Returns whether LAN access is on, in which case the API listens on all addresses regardless of
   * `host`.
   *
   * @default never
   */
  isOnLan?: () => boolean
  /** Additional names to accept in the `Host` header, without a port. */
  allowedHosts?: readonly string[] | undefined
  /** Origin at which users reach the node. Its host name is also accepted in the `Host` header. */
  publicUrl?: string | undefined
  /**
   * Origins of other web pages that may call the API, for example `http://localhost:5173`.
   */
  allowedOrigins?: readonly string[] | undefined
  sessions: Pick<BrowserSessions, 'use' | 'pageKeyOf'>
  principals: Pick<Principals, 'ofSession' | 'ofToken'>
}

/**
 * Validates the `Host` and `Origin` headers of requests, authenticates their senders, and adds CORS
 * headers.
 */
export class AccessControl {
  readonly #tokenHash: Buffer
  readonly #hosts: Set<string>
  readonly #origins: Set<string>
  readonly #isAnyAddress: () => boolean
  readonly #sessions: Pick<BrowserSessions, 'use' | 'pageKeyOf'>
  readonly #principals: Pick<Principals, 'ofSession' | 'ofToken'>

  constructor(init: AccessControlInit) {
    // An empty token would grant access to any client that sends an empty token.
    if (init.token === '') throw new DpsError('INVALID_ARGUMENT', 'api: the token is empty')
    this.#tokenHash = hash(init.token)
    const names = [...LOOPBACK_NAMES, init.host, ...(init.allowedHosts ?? [])]
    if (init.publicUrl !== undefined) names.push(new URL(init.publicUrl).hostname)
    this.#hosts = new Set(names.map((name) => bracketed(name).toLowerCase()))
    this.#origins = new Set(init.allowedOrigins)
    this.#isAnyAddress = () => WILDCARDS.includes(init.host) || init.isOnLan?.() === true
    this.#sessions = init.sessions
    this.#principals = init.principals
  }

  /**
   * Checks that the `Host` header refers to this machine. The port is ignored, because port
   * forwarding changes it and DNS rebinding depends only on the name.
   *
   * @throws PERMISSION_DENIED if the host is unknown
   */
  checkHost(request: HttpRequest): void {
    const host = nameOf(hostOf(request))
    // When the API listens on all addresses, any IP address is accepted, because DNS rebinding
    // requires a name. With TLS, the browser has already verified the name against this machine's
    // certificate. `X-Forwarded-Proto` is not trusted here, because a page running on the proxy's
    // machine could send it.
    const known =
      hasTls(request) ||
      this.#hosts.has(host) ||
      (this.#isAnyAddress() && isIP(unbracketed(host)) !== 0)
    if (!known) {
      throw new DpsError('PERMISSION_DENIED', `api: host ${quote(host)} is not this machine`, {
        hint: 'use 127.0.0.1 or localhost, or add the name to api.allowed_hosts; behind a reverse proxy, set api.public_url',
      })
    }
  }

  /**
   * Checks the `Host` and `Origin` headers of a request.
   *
   * @throws PERMISSION_DENIED if either is not allowed
   */
  checkHostAndOrigin({ request, sender }: HttpCall): void {
    this.checkHost(request)
    const { origin } = request.headers
    if (origin !== undefined && origin !== sender.origin && !this.#origins.has(origin)) {
      throw new DpsError('PERMISSION_DENIED', `api: origin ${quote(origin)} is not allowed`, {
        hint: 'if this is the address of a reverse proxy, set api.public_url; if you trust that web page, add it to api.allowed_origins',
      })
    }
  }

  /**
   * Authenticates a request by its bearer token, or by its session cookie and page key, and returns
   * the principal that sent it.
   */
  principalOf(http: HttpCall): Principal {
    const { request } = http
    const { authorization } = request.headers
    if (authorization !== undefined) {
      return this.principalOfToken(/^Bearer +(\S+) *$/i.exec(authorization)?.[1] ?? '')
    }
    const secret = sessionSecretOf(request)
    if (secret === undefined || !isSentByOwnPage(http)) return NOBODY
    if (!provesPageKey(http, this.#sessions.pageKeyOf(secret))) return NOBODY
    const session = this.#sessions.use(secret)
    const expected = request.headers[EXPECTED_USER_HEADER]
    if (expected !== undefined && expected !== (session?.user ?? '-')) return NOBODY
    return (session && this.#principals.ofSession(session)) ?? NOBODY
  }

  /**
   * Returns the principal that a bearer token belongs to. The comparison with the owner's token
   * takes constant time.
   */
  principalOfToken(token: string): Principal {
    if (timingSafeEqual(hash(token), this.#tokenHash)) return OWNER
    return this.#principals.ofToken(token) ?? STRANGER
  }

  /**
   * Adds the CORS headers that let a web page send its request and read the response. The caller
   * must have checked the origin.
   */
  allowOrigin({ headers, method }: HttpRequest, response: HttpResponse): void {
    const { origin } = headers
    if (origin === undefined) return
    response.setHeader('access-control-allow-origin', origin)
    response.setHeader('vary', 'origin')
    response.setHeader('access-control-expose-headers', EXPOSED_HEADERS)
    if (method !== 'OPTIONS') return
    response.setHeader('access-control-allow-methods', ALLOWED_METHODS)
    response.setHeader('access-control-allow-headers', ALLOWED_HEADERS)
    response.setHeader('access-control-max-age', PREFLIGHT_SECONDS)
  }
}

const ALLOWED_METHODS = 'GET, HEAD, POST, PUT, PATCH, DELETE'

const ALLOWED_HEADERS = [
  ...cors.allowedHeaders,
  'Authorization',
  'Range',
  'If-Match',
  'If-None-Match',
  'If-Range',
  'Traceparent',
  REQUEST_ID_HEADER,
  ACCEPT_ERROR_HEADER,
  STALE_READS_HEADER,
  'Tus-Resumable',
  'Upload-Length',
  'Upload-Metadata',
  'Upload-Offset',
].join(', ')

const EXPOSED_HEADERS = [
  ...cors.exposedHeaders,
  'Accept-Ranges',
  'Content-Disposition',
  'Content-Length',
  'Content-Range',
  'ETag',
  REQUEST_ID_HEADER,
  BODY_BYTES_HEADER,
  VERSION_HEADER,
  STALE_SINCE_HEADER,
  'Content-Location',
  'Location',
  'Tus-Resumable',
  'Upload-Expires',
  'Upload-Length',
  'Upload-Offset',
].join(', ')

/**
 * Returns whether the request comes from a page of this node, as far as a browser tells.
 * Browsers also attach the cookie to requests from other pages on this machine, which must not load
 * a signed URL that they have learned. The `Sec-Fetch-Site` and `Origin` headers identify the
 * initiating page; `GET` and `HEAD` requests may omit `Origin`.
 */
function isSentByOwnPage({ request, sender }: HttpCall): boolean {
  const { headers, method = '' } = request
  const site = headers['sec-fetch-site']
  // "none" means that the user typed the address or opened a bookmark.
  const isRead = ['GET', 'HEAD'].includes(method) && (site === undefined || site === 'none')
  return site === 'same-origin' || headers.origin === sender.origin || isRead
}

function hash(token: string): Buffer {
  return createHash('sha256').update(token).digest()
}

/**
 * Strips the port from a host and converts it to lower case: `[::1]:4180` → `[::1]`, `LocalHost:80`
 * → `localhost`.
 */
function nameOf(host: string): string {
  return (/^(\[[^\]]*\]|[^:]*)(?::\d*)?$/.exec(host)?.[1] ?? '').toLowerCase()
}

function bracketed(host: string): string {
  // Avoid `isIP`, which would compile a large regular expression on every startup.
  return host.includes(':') && !host.startsWith('[') ? `[${host}]` : host
}

function unbracketed(host: string): string {
  return host.startsWith('[') ? host.slice(1, -1) : host
}

function quote(text: string): string {
  return JSON.stringify(text.length > 100 ? `${text.slice(0, 100)}…` : text)
}
