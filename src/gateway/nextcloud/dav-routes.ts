/** Routes for the WebDAV operations and chunked uploads under Nextcloud's URLs. */

import type { Verb } from '../access/principal.js'
import type { ApiCall } from '../api/api-call.js'
import type { HttpCall } from '../http/http.js'
import { send } from '../http/http.js'
import type { Route } from '../routes/routes.js'
import { copy, get, mkcol, move, put, remove } from '../webdav/file-operations.js'
import { lock, unlock } from '../webdav/lock-operations.js'
import { propfind, proppatch } from '../webdav/property-operations.js'
import {
  type DavComponents,
  type DavRequest,
  destinationOf,
  headerOf,
  notFound,
  pathIn,
  sendStatus,
  statOf,
} from '../webdav/request.js'
import {
  auditOf,
  authoriseMethod,
  type DavOperation,
  davRoute,
  sendOptions,
} from '../webdav/routes.js'
import { prepareChecksums, sendChecksum } from './checksum-operations.js'
import {
  beginUpload,
  joinChunks,
  listChunks,
  putChunk,
  removeChunks,
  UPLOADS,
} from './chunk-operations.js'
import { dialectOf } from './dialect.js'
import { reportFavorites, type SearchComponents, search } from './search-operations.js'

const DAV_ROOT = ['/remote.php/dav', '/remote.php/dav/']
const FILES = ['/remote.php/webdav', '/remote.php/webdav/*', '/remote.php/dav/files/*']

const FILE_OPERATIONS: readonly [method: string, verb: Verb, run: DavOperation][] = [
  ['OPTIONS', 'read', options],
  ['GET', 'read', read],
  ['HEAD', 'read', read],
  ['PROPFIND', 'read', (request) => propfind(request, prepareChecksums)],
  ['REPORT', 'read', reportFavorites],
  ['PATCH', 'read', sendChecksum],
  ['PUT', 'write', put],
  ['DELETE', 'write', remove],
  ['MKCOL', 'write', mkcol],
  ['COPY', 'write', copy],
  ['MOVE', 'write', move],
  ['PROPPATCH', 'write', proppatch],
  ['LOCK', 'write', lock],
  ['UNLOCK', 'write', unlock],
]

const CHUNK_OPERATIONS: readonly [method: string, name: string, run: DavOperation][] = [
  ['MKCOL', 'beginUpload', beginUpload],
  ['PUT', 'putChunk', putChunk],
  ['PROPFIND', 'listChunks', listChunks],
  ['MOVE', 'joinChunks', joinChunks],
  ['DELETE', 'removeChunks', removeChunks],
]

/** Returns the routes for file operations, chunked uploads and searches under `/remote.php`. */
export function nextcloudDavRoutes(components: DavComponents & SearchComponents): Route[] {
  const requestOf = async (http: HttpCall, call: ApiCall) => {
    return { ...components, http, call, dialect: await dialectOf(components, http.path, call) }
  }
  const ofFile = async (http: HttpCall, call: ApiCall): Promise<DavRequest> => {
    const { method = '' } = http.request
    const request = await requestOf(http, call)
    const path = request.dialect.pathIn(http.path) ?? '/'
    const destination = ['COPY', 'MOVE'].includes(method) ? destinationOf(request) : undefined
    const isScoped = ['OPTIONS', 'GET', 'HEAD', 'PROPFIND', 'REPORT', 'SEARCH'].includes(method)
    authoriseMethod(call, { method, path, destination, isScoped })
    return { ...request, path }
  }
  const ofChunks = async (http: HttpCall, call: ApiCall): Promise<DavRequest> => {
    return { ...(await requestOf(http, call)), path: pathIn(http.path, UPLOADS) }
  }
  const files = FILE_OPERATIONS.flatMap(([method, verb, run]) => {
    const route = {
      ...davRoute(method, ofFile, run),
      name: `Nextcloud/${method.toLowerCase()}`,
      verb,
      audit: auditOf(method),
    }
    // The Android app and GNOME Online Accounts verify their credentials against the root URL.
    const paths = ['OPTIONS', 'HEAD'].includes(method) ? [...DAV_ROOT, ...FILES] : FILES
    return paths.map((path) => ({ ...route, path }))
  })
  const chunks = CHUNK_OPERATIONS.map(
    ([method, name, run]): Route => ({
      ...davRoute(method, ofChunks, run),
      path: `${UPLOADS}/*`,
      name: `Nextcloud/${name}`,
      verb: 'write',
      audit: method === 'PUT' ? 'continued' : undefined,
      isSafe: method === 'PROPFIND',
    }),
  )
  const searches = DAV_ROOT.map(
    (path): Route => ({
      ...davRoute('SEARCH', ofFile, (request) => search(request, components)),
      path,
      name: 'Nextcloud/search',
      verb: 'read',
    }),
  )
  return [...files, ...chunks, ...searches]
}

/**
 * Handles OPTIONS. The Android app only searches if the response lists SEARCH. Unlike OPTIONS at
 * `/dav/`, this requires authentication.
 */
async function options({ http }: DavRequest): Promise<void> {
  const methods = [...FILE_OPERATIONS.map(([method]) => method), 'SEARCH']
  sendOptions(http, methods, ['nextcloud-checksum-update'])
}

/**
 * Handles GET and HEAD. The Android app sends HEAD to check whether a folder exists, and other
 * clients verify their credentials with a GET of the root folder, so both must succeed.
 */
async function read(request: DavRequest): Promise<void> {
  const { http, call, path } = request
  const isHead = http.request.method === 'HEAD'
  // A client that accepts an archive of the folder must not save this text instead.
  if (!isHead && path === '/' && !/zip|tar/.test(headerOf(request, 'accept') ?? ''))
    return send(http.response, 200, 'text/plain', 'This address is for WebDAV clients.\n')
  if (isHead) {
    const info = await statOf(request, path)
    if (info === undefined) throw notFound(path)
    if (info.kind === 'directory') return sendStatus(request, 200)
  }
  call.usePaths([path])
  await get(request)
}
