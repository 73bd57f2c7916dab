/**
 * `GET /v1/thumbnails/<path>?cid=` serves a small JPEG of an image or video, or a large one with
 * `?preview`. For other files, and for files that can't be decoded, the response is 204, or 404
 * with `?required`. If `cid` matches the file, browsers may cache the JPEG indefinitely.
 */

import { DpsError } from '../../base/index.js'
import { formatCid } from '../../content/index.js'
import type { OpenContent } from '../../read/index.js'
import type { ApiCall } from '../api/api-call.js'
import { type HttpCall, sendBytes } from '../http/http.js'
import type { NamespaceFiles } from '../services.js'
import type { CaptureTimes } from '../thumbnails/capture-times.js'
import { PICTURE_BYTES_MAX, type Picture, type Thumbnails } from '../thumbnails/thumbnails.js'
import { allowOnly, flag, segments } from './byte-transfer.js'
import { openVersion } from './path-routes.js'
import type { Route } from './routes.js'

const PREFIX = '/v1/thumbnails'

export interface ThumbnailRoutesComponents {
  namespace: Pick<NamespaceFiles, 'open' | 'past'>
  thumbnails?: Thumbnails | undefined
  captureTimes?: CaptureTimes | undefined
}

const pathOf = ({ path }: HttpCall) => `/${segments(path, PREFIX).join('/')}`

/** Returns the route that serves thumbnails and previews under `/v1/thumbnails`. */
export function thumbnailRoutes(components: ThumbnailRoutesComponents): Route[] {
  return [
    {
      method: 'GET',
      path: `${PREFIX}/*`,
      name: 'Http/thumbnail',
      verb: 'read',
      paths: (http) => [pathOf(http)],
      hasDeadline: true,
      handler: (http, call) => send(components, http, call),
    },
  ]
}

function pictureOf(content: OpenContent, { memory, options }: ApiCall): Picture {
  return {
    file: content,
    // Reserve enough for the largest possible file. This limits how many images one user can have
    // in the queue, so that other users are not starved.
    begin: async () => await memory.reserveRequest(PICTURE_BYTES_MAX, options),
  }
}

async function send(
  { namespace, thumbnails, captureTimes }: ThumbnailRoutesComponents,
  http: HttpCall,
  call: ApiCall,
): Promise<void> {
  const options = { ...call.options, party: call.memory.party.name }
  const { query, response } = http
  allowOnly(query, ['cid', 'at', 'past', 'preview', 'required'])
  const size = flag(query.get('preview'), 'preview') ? 'preview' : 'thumbnail'
  const content = await openVersion(namespace, pathOf(http), query, call, {
    isLazy: true,
    isBackground: true,
  })
  try {
    const cid = formatCid(content.info.cid)
    const thumbnail = await thumbnails?.get(cid, pictureOf(content, call), {
      ...options,
      size,
      onMissing: (decoder) => response.setHeader('dps-missing-decoder', decoder),
      // Cache the capture time now, while the data is at hand. The file may be in cold storage by
      // the time it is requested.
      onMade: async () =>
        (await captureTimes?.cached([cid]))?.[0] ?? captureTimes?.read(cid, content, options),
    })
    const isExact = query.get('cid') === cid
    const caching = isExact ? 'private, max-age=31536000, immutable' : 'private, no-cache'
    if (thumbnail !== undefined) sendBytes(http, 200, 'image/jpeg', thumbnail, caching)
    else if (flag(query.get('required'), 'required'))
      throw new DpsError('NOT_FOUND', `${content.info.path} has no preview`)
    else {
      response.statusCode = 204
      // Don't let browsers cache this, because a later version of the node may be able to decode
      // the file.
      response.setHeader('cache-control', 'private, no-cache')
      response.end()
    }
  } finally {
    content.close()
  }
}
