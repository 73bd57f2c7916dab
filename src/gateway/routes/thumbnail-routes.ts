/**
 * `GET /v1/thumbnails/<path>?cid=` sends a small JPEG of a picture. The answer is 204 if the file is no
 * picture, or one that can't be read. With the `cid` of the file, browsers keep the JPEG.
 */
import { formatCid } from '../../content/index.js'
import type { OpenContent } from '../../read/index.js'
import type { ApiCall } from '../api/api-call.js'
import { type HttpCall, sendBytes } from '../http/http.js'
import type { NamespaceFiles } from '../services.js'
import { PICTURE_BYTES_MAX, type Picture, type Thumbnails } from '../thumbnails/thumbnails.js'
import { allowOnly, segments } from './byte-transfer.js'
import type { Route } from './routes.js'

const PREFIX = '/v1/thumbnails'

export interface ThumbnailRoutesComponents {
  namespace: Pick<NamespaceFiles, 'open'>
  thumbnails?: Thumbnails | undefined
}

const pathOf = ({ path }: HttpCall) => `/${segments(path, PREFIX).join('/')}`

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
  const { sizeBytes } = content
  const isPossible = sizeBytes > 0 && sizeBytes <= PICTURE_BYTES_MAX
  return {
    begin: async () => {
      if (!isPossible) return
      // As for the largest file. So a person has few pictures in the queue, and others get their turn.
      await memory.reserveRequest(PICTURE_BYTES_MAX, options)
      for await (const _ of content.stream({ ...options, offset: 0, length: 1 })) return
    },
    hasRoom: (bytes) => memory.hasRoomForPicture(bytes),
    read: async ({ signal }) => {
      if (!isPossible) return undefined
      const bytes = new Uint8Array(sizeBytes)
      let offset = 0
      for await (const piece of content.stream({ signal, offset: 0, length: sizeBytes })) {
        bytes.set(piece, offset)
        offset += piece.byteLength
      }
      return bytes
    },
  }
}

async function send(
  { namespace, thumbnails }: ThumbnailRoutesComponents,
  http: HttpCall,
  call: ApiCall,
): Promise<void> {
  const { options } = call
  const { query, response } = http
  allowOnly(query, ['cid'])
  const content = await namespace.open(pathOf(http), options)
  try {
    const cid = formatCid(content.info.cid)
    const thumbnail = await thumbnails?.get(cid, pictureOf(content, call), options)
    const isExact = query.get('cid') === cid
    const caching = isExact ? 'private, max-age=31536000, immutable' : 'private, no-cache'
    if (thumbnail !== undefined) sendBytes(http, 200, 'image/jpeg', thumbnail, caching)
    else {
      response.statusCode = 204
      // A later version of the node may be able to read it.
      response.setHeader('cache-control', 'private, no-cache')
      response.end()
    }
  } finally {
    content.close()
  }
}
