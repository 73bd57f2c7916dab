/**
 * Finds out who makes a call, and refuses requests that a foreign web page sends.
 *
 * A web page can make a browser send requests to loopback. It doesn't know the token. To stop it
 * from even probing the API, requests with a foreign `Origin` are refused, and so are those whose
 * `Host` is not this machine. A page sends such a `Host` when its DNS name was changed to 127.0.0.1
 * after the page was loaded (DNS rebinding). A page that this node served itself has the sender's origin as
 * its `Origin`, and may use the API.
 */
import { createHash, timingSafeEqual } from 'node:crypto'
import { isIP } from 'node:net'
import { cors } from '@connectrpc/connect'
import { DpsError } from '../../base/index.js'
import {
  ACCEPT_ERROR_HEADER,
  BODY_BYTES_HEADER,
  EXPECTED_USER_HEADER,
  REQUEST_ID_HEADER,
  STALE_READS_HEADER,
  STALE_SINCE_HEADER,
  VERSION_HEADER,
} from '../../contract/index.js'
import type { HttpCall, HttpRequest, HttpResponse } from '../http/http.js'
import { hasTls, hostOf } from '../http/senders.js'
import type { BrowserSessions } from './browser-sessions.js'
import { NOBODY, OWNER, type Principal, STRANGER } from './principal.js'
import type { Principals } from './principals.js'
import { sessionSecretOf } from './session-cookie.js'

const LOOPBACK_NAMES = ['localhost', '127.0.0.1', '[::1]']
const WILDCARDS = ['0.0.0.0', '::', '[::]']
const PREFLIGHT_SECONDS = '600'

export interface AccessControlInit {
  /** The bearer token that every call needs. */
  token: string
  /** The address that the API listens on. It also counts as a name of this machine. */
  host: string
  /** Whether it listens on all addresses now, although `host` is a single one. @default never */
  isOnLan?: () => boolean
  /** Further names of this machine, without port. */
  allowedHosts?: readonly string[] | undefined
  /** Origin of the node for its users. Its name is also one of this machine. */
  publicUrl?: string | undefined
  /**
   * Origins of other web pages that may call the API, for example `http://localhost:5173`.
   */
  allowedOrigins?: readonly string[] | undefined
  sessions: Pick<BrowserSessions, 'use'>
  principals: Pick<Principals, 'ofSession' | 'ofToken'>
}

export class AccessControl {
  readonly #tokenHash: Buffer
  readonly #hosts: Set<string>
  readonly #origins: Set<string>
  readonly #isAnyAddress: () => boolean
  readonly #sessions: Pick<BrowserSessions, 'use'>
  readonly #principals: Pick<Principals, 'ofSession' | 'ofToken'>

  constructor(init: AccessControlInit) {
    // With an empty token, a client that sends an empty one would have access.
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
   * Checks the Host header. @throws PERMISSION_DENIED for an unknown one. The port of
   * the host is ignored, because forwarded ports change it, and DNS rebinding needs a name.
   */
  checkHost(request: HttpRequest): void {
    const host = nameOf(hostOf(request))
    // When the API listens on all addresses, any IP address is this machine. DNS rebinding can't
    // use an IP address.
    // With TLS, the browser has checked the name. Only the certificate of this machine fits.
    // `X-Forwarded-Proto` doesn't count here: a page on the machine of a proxy could send it.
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

  /** @throws PERMISSION_DENIED for an unknown Host or Origin header */
  checkHostAndOrigin({ request, sender }: HttpCall): void {
    this.checkHost(request)
    const { origin } = request.headers
    if (origin !== undefined && origin !== sender.origin && !this.#origins.has(origin)) {
      throw new DpsError('PERMISSION_DENIED', `api: origin ${quote(origin)} is not allowed`, {
        hint: 'if it is the address of a reverse proxy, set api.public_url; if you trust that web page, add it to api.allowed_origins',
      })
    }
  }

  /** Returns the sender of a request, found by the bearer token or by the browser's cookie. */
  principalOf(http: HttpCall): Principal {
    const { request } = http
    const { authorization } = request.headers
    if (authorization !== undefined) {
      return this.principalOfToken(/^Bearer +(\S+) *$/i.exec(authorization)?.[1] ?? '')
    }
    const secret = sessionSecretOf(request)
    if (secret === undefined || !isSentByOwnPage(http)) return NOBODY
    const session = this.#sessions.use(secret)
    const expected = request.headers[EXPECTED_USER_HEADER]
    if (expected !== undefined && expected !== (session?.user ?? '-')) return NOBODY
    return (session && this.#principals.ofSession(session)) ?? NOBODY
  }

  /** Compares the token in constant time. */
  principalOfToken(token: string): Principal {
    if (timingSafeEqual(hash(token), this.#tokenHash)) return OWNER
    return this.#principals.ofToken(token) ?? STRANGER
  }

  /**
   * Adds the headers with which the browser lets a web page send its request and read the answer.
   * The origin must have been checked.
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
 * Returns whether the request comes from a page of this node, so that its cookie may be accepted. Browsers
 * also add the cookie to requests of other pages on this machine, whatever their port. The headers
 * `Sec-Fetch-Site` and `Origin` name the page that has caused a request. `GET` and `HEAD` may lack `Origin`.
 */
function isSentByOwnPage({ request, sender }: HttpCall): boolean {
  const { headers, method = '' } = request
  const site = headers['sec-fetch-site']
  // "none" means that the user has typed the address or opened a bookmark.
  const isRead = ['GET', 'HEAD'].includes(method) && (site === undefined || site === 'none')
  return site === 'same-origin' || headers.origin === sender.origin || isRead
}

function hash(token: string): Buffer {
  return createHash('sha256').update(token).digest()
}

/** `[::1]:4180` → `[::1]`, `LocalHost:80` → `localhost`. */
function nameOf(host: string): string {
  return (/^(\[[^\]]*\]|[^:]*)(?::\d*)?$/.exec(host)?.[1] ?? '').toLowerCase()
}

function bracketed(host: string): string {
  // `isIP` would compile a long expression at each start.
  return host.includes(':') && !host.startsWith('[') ? `[${host}]` : host
}

function unbracketed(host: string): string {
  return host.startsWith('[') ? host.slice(1, -1) : host
}

function quote(text: string): string {
  return JSON.stringify(text.length > 100 ? `${text.slice(0, 100)}…` : text)
}
