/**
 * File previews for Nextcloud apps. They reuse the web app's thumbnails, which come in two sizes.
 */
import { DpsError } from '../../base/index.js'
import type { ApiCall } from '../api/api-call.js'
import type { HttpCall } from '../http/http.js'
import { parseCount, segments } from '../routes/byte-transfer.js'
import type { Route } from '../routes/routes.js'
import { pathIn, urlPathOf } from '../webdav/request.js'
import type { FilePaths } from './file-ids.js'

/**
 * URL prefix for requesting a thumbnail by path. It is followed by the width, the height and the
 * file path.
 */
const BY_PATH = '/index.php/apps/files/api/v1/thumbnail'
const THUMBNAILS = '/v1/thumbnails'
/**
 * Maximum width or height, in pixels, that is served with a small thumbnail. An app that asks for
 * more wants a full-screen preview.
 */
const TILE_SIDE_MAX = 640

export interface PreviewComponents {
  filePaths: Pick<FilePaths, 'find'>
  /** The handler of `/v1/thumbnails`. */
  sendThumbnail: Route['handler']
}

/** Returns the routes that serve previews by file ID or by path. */
export function previewRoutes({ filePaths, sendThumbnail }: PreviewComponents): Route[] {
  const send = (path: string, http: HttpCall, call: ApiCall) => {
    const address = urlPathOf({ path, kind: 'file' }, THUMBNAILS)
    call.usePaths([pathIn(address, THUMBNAILS)])
    const isLarge = ['x', 'y'].some((side) => Number(http.query.get(side)) > TILE_SIDE_MAX)
    // `required` prevents an empty response, which apps would mistake for an image.
    const query = new URLSearchParams(isLarge ? 'required&preview' : 'required')
    return sendThumbnail({ ...http, path: address, query }, call)
  }
  const byQuery = async (http: HttpCall, call: ApiCall) => {
    const id = parseCount(http.query.get('fileId'), 'fileId')
    const path = id === undefined ? http.query.get('file') : await filePaths.find(id, call)
    if (!path) throw new DpsError('NOT_FOUND', 'file not found')
    await send(path, http, call)
  }
  const route = { method: 'GET', verb: 'read', hasDeadline: true } as const
  return [
    { ...route, path: '/index.php/core/preview', name: 'Nextcloud/preview', handler: byQuery },
    { ...route, path: '/index.php/core/preview.png', name: 'Nextcloud/preview', handler: byQuery },
    {
      ...route,
      path: `${BY_PATH}/*`,
      name: 'Nextcloud/thumbnail',
      handler: async (http, call) => {
        const [, , ...names] = segments(http.path.replace(/\/+/g, '/'), BY_PATH)
        await send(names.join('/'), http, call)
      },
    },
  ]
}
