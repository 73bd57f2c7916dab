/** The operations of WebDAV at Nextcloud's addresses, and those of chunked uploads. */

import type { Verb } from '../access/principal.js'
import type { ApiCall } from '../api/api-call.js'
import type { HttpCall } from '../http/http.js'
import type { Route } from '../routes/routes.js'
import { copy, get, mkcol, move, put, remove } from '../webdav/file-operations.js'
import { propfind, proppatch } from '../webdav/property-operations.js'
import {
  type DavComponents,
  type DavRequest,
  destinationOf,
  notFound,
  pathIn,
  sendStatus,
  statOf,
} from '../webdav/request.js'
import { auditOf, type DavOperation, davRoute } from '../webdav/routes.js'
import {
  beginUpload,
  joinChunks,
  listChunks,
  putChunk,
  removeChunks,
  UPLOADS,
} from './chunk-operations.js'
import { type DialectComponents, dialectOf } from './dialect.js'

const FILES = ['/remote.php/webdav', '/remote.php/webdav/*', '/remote.php/dav/files/*']

const FILE_OPERATIONS: readonly [method: string, verb: Verb, run: DavOperation][] = [
  ['GET', 'read', get],
  ['HEAD', 'read', head],
  ['PROPFIND', 'read', propfind],
  ['PUT', 'write', put],
  ['DELETE', 'write', remove],
  ['MKCOL', 'write', mkcol],
  ['COPY', 'write', copy],
  ['MOVE', 'write', move],
  ['PROPPATCH', 'write', proppatch],
]

const CHUNK_OPERATIONS: readonly [method: string, name: string, run: DavOperation][] = [
  ['MKCOL', 'beginUpload', beginUpload],
  ['PUT', 'putChunk', putChunk],
  ['PROPFIND', 'listChunks', listChunks],
  ['MOVE', 'joinChunks', joinChunks],
  ['DELETE', 'removeChunks', removeChunks],
]

export function nextcloudDavRoutes(components: DavComponents & DialectComponents): Route[] {
  const requestOf = async (http: HttpCall, call: ApiCall) => {
    return { ...components, http, call, dialect: await dialectOf(components, http.path, call) }
  }
  const ofFile = async (http: HttpCall, call: ApiCall): Promise<DavRequest> => {
    const { method = '' } = http.request
    const request = await requestOf(http, call)
    const path = request.dialect.pathIn(http.path) ?? '/'
    const paths = ['COPY', 'MOVE'].includes(method) ? [path, destinationOf(request)] : [path]
    // These two may also show the folders that lead to those of the caller.
    call.usePaths(paths, ['PROPFIND', 'HEAD'].includes(method))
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
    // The Android app checks its login at the first two.
    const paths = method === 'HEAD' ? ['/remote.php/dav', '/remote.php/dav/', ...FILES] : FILES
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
  return [...files, ...chunks]
}

/** The Android app asks this way whether a folder exists. */
async function head(request: DavRequest): Promise<void> {
  const info = await statOf(request, request.path)
  if (info === undefined) throw notFound(request.path)
  if (info.kind === 'directory') return sendStatus(request, 200)
  request.call.usePaths([request.path])
  await get(request)
}
