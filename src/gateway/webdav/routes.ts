/**
 * WebDAV (RFC 4918, classes 1, 2 and 3) under `/dav/`, which lets clients use the namespace as a
 * network drive. S3 buckets that have their own key space are not shown.
 */

import { type DpsError, toDpsError } from '../../base/index.js'
import type { Verb } from '../access/principal.js'
import type { ApiCall, AuditKind } from '../api/api-call.js'
import type { HttpCall } from '../http/http.js'
import { xmlBytes } from '../limits/budget.js'
import type { Route } from '../routes/routes.js'
import { DavError } from './errors.js'
import { copy, get, mkcol, move, put, remove } from './file-operations.js'
import { lock, unlock } from './lock-operations.js'
import type { BasicLogins } from './login.js'
import { MacFiles } from './mac-files.js'
import { lostPreconditionRace } from './preconditions.js'
import { propfind, proppatch } from './property-operations.js'
import {
  type DavComponents,
  type DavRequest,
  PLAIN,
  PREFIX,
  pathIn,
  pathOfLink,
  XML_BYTES_MAX,
} from './request.js'
import { sendDavError } from './send-error.js'

export type DavOperation = (request: DavRequest) => Promise<void>

const OPERATIONS: readonly [method: string, verb: Verb, run: DavOperation][] = [
  ['GET', 'read', get],
  ['PROPFIND', 'read', propfind],
  ['PUT', 'write', put],
  ['DELETE', 'write', remove],
  ['MKCOL', 'write', mkcol],
  ['COPY', 'write', copy],
  ['MOVE', 'write', move],
  ['PROPPATCH', 'write', proppatch],
  ['LOCK', 'write', lock],
  ['UNLOCK', 'write', unlock],
]

/** Returns the routes for all WebDAV methods under `/dav`. */
export function davRoutes(components: DavComponents & { logins: BasicLogins }): Route[] {
  const { logins, ...rest } = components
  const macFiles = new MacFiles()
  const operations = OPERATIONS.map(([method, verb, run]) => ({
    ...davRoute(
      method,
      (http, call) => ({ ...rest, http, call, dialect: PLAIN, path: pathIn(http.path) }),
      async (request) => {
        const { call, http, path } = request
        const destination = destinationIn(http)
        authoriseMethod(call, { method, path, destination, isScoped: method === 'PROPFIND' })
        if (!(await macFiles.handle(request))) await run(request)
      },
    ),
    name: `WebDav/${method.toLowerCase()}`,
    verb,
    audit: auditOf(method),
    authenticate: (http: HttpCall) => logins.principalOf(http),
    // The handler authorises all paths. An upload is also authorised up front, so that the client
    // doesn't send a body that will be rejected.
    paths: (http: HttpCall) => (method === 'PUT' ? [pathIn(http.path)] : []),
  }))
  return [...operations, OPTIONS].flatMap((route) => [
    { ...route, path: PREFIX },
    { ...route, path: `${PREFIX}/*` },
  ])
}

/**
 * Returns the route fields that all WebDAV operations share: the handler, the memory reservation
 * and the error format.
 */
export function davRoute(
  method: string,
  requestOf: (http: HttpCall, call: ApiCall) => DavRequest | Promise<DavRequest>,
  run: DavOperation,
): Pick<Route, 'method' | 'requestBytes' | 'sendError' | 'handler'> {
  return {
    method,
    ...(method !== 'PUT' && { requestBytes: (bytes) => xmlBytes(Math.min(bytes, XML_BYTES_MAX)) }),
    sendError: sendDavError,
    handler: async (http, call) => {
      const request = await requestOf(http, call)
      try {
        await run(request)
      } catch (error) {
        throw explained(request, toDpsError(await call.explain(error)))
      }
    },
  }
}

/**
 * Checks the caller's permissions for the paths of a request.
 *
 * @param isScoped whether the method may also show the ancestors of the caller's folders
 * @throws the same errors as {@link ApiCall.usePaths}
 */
export function authoriseMethod(call: ApiCall, { method, path, destination, isScoped }: DavTarget) {
  if (destination === undefined) {
    call.usePaths([path], { isScoped, isRecursive: method === 'DELETE' })
    return
  }
  // COPY and MOVE may remove the destination first, so they must be fully authorised before they
  // start.
  const isRecursive = true
  if (method === 'COPY') call.usePaths([destination], { sources: [path], isRecursive })
  else call.usePaths([path, destination], { isRecursive })
}

interface DavTarget {
  method: string
  path: string
  /** The destination path of a COPY or MOVE. */
  destination: string | undefined
  isScoped: boolean
}

function destinationIn(http: HttpCall): string | undefined {
  const { destination } = http.request.headers
  return destination === undefined ? undefined : pathOfLink(http, `${destination}`)
}

/**
 * Translates errors to WebDAV statuses. A precondition that no longer holds at commit time becomes
 * 412. RESOURCE_EXHAUSTED becomes 507, because at this point it can only mean that the disks are
 * full or an entry has too many properties; other limits reject a request earlier.
 */
function explained(request: DavRequest, error: DpsError): DpsError {
  if (lostPreconditionRace(request, error))
    return new DavError(412, error.message, { cause: error })
  if (error.code !== 'RESOURCE_EXHAUSTED') return error
  return new DavError(507, error.message, { cause: error, ...(error.hint && { hint: error.hint }) })
}

const OPTIONS: Omit<Route, 'path'> = {
  method: 'OPTIONS',
  name: 'WebDav/options',
  // Windows Explorer sends OPTIONS before it sends a password.
  verb: 'probe',
  paths: () => [],
  handler: async (http) =>
    sendOptions(
      http,
      OPERATIONS.map(([method]) => method),
    ),
}

/**
 * Sends the response to an OPTIONS request.
 * @param features additional values for the `DAV` header
 */
export function sendOptions(
  { response }: HttpCall,
  methods: string[],
  features: string[] = [],
): void {
  response.setHeader('dav', ['1', '2', '3', ...features].join(', '))
  response.setHeader('ms-author-via', 'DAV')
  response.setHeader('allow', [...new Set(['OPTIONS', 'HEAD', ...methods])].join(', '))
  response.setHeader('content-length', 0)
  response.end()
}

/**
 * Returns how a method is recorded in the audit log. COPY and MOVE are `stepwise`, because they
 * process a folder entry by entry.
 */
export function auditOf(method: string): AuditKind | undefined {
  return method === 'COPY' || method === 'MOVE' ? 'stepwise' : undefined
}
