/**
 * Downloads and uploads files by CID over plain HTTP.
 *
 * `GET|HEAD /v1/content/<cid>[/path]?timeoutMs=&filename=&download=` supports ranges and ETags.
 *
 * `POST /v1/content?name=&chunkSizeBytes=&chunker=&onlyHash=&noPin=&replicate=&ttlMs=&progressHz=`
 * publishes the request body. It also takes `friends` (separated by commas), `label`,
 * `clearsReplicate`, `clearsTtl`, and the header `dps-is-part: true`.
 * The response has one line of JSON per event. If a failure occurs
 * after the first event, it is reported as the last line.
 */

import { PublishEventSchema, responseToJson } from '../../api-protocol/index.js'
import { DpsError } from '../../base/index.js'
import { formatCid, parseCid } from '../../content/index.js'
import type { PublishOptions } from '../../ingest/index.js'
import type { ApiCall } from '../api/api-call.js'
import { chunkerFromWire, eventToWire } from '../api/codec.js'
import type { HttpCall } from '../http/http.js'
import type { ContentFiles, NamespaceFiles } from '../services.js'
import { allowOnly, type ByteTransfer, flag, parseCount, segments } from './byte-transfer.js'
import type { Route } from './routes.js'

const PREFIX = '/v1/content'
// The data behind a CID never changes. Caching is `private` because reading it requires a token.
const CACHE_CONTROL = 'private, max-age=31536000, immutable'

export interface ContentRoutesComponents {
  files: ContentFiles
  namespace: Pick<NamespaceFiles, 'hidden'>
  transfer: ByteTransfer
}

/** Returns the upload and download routes under `/v1/content`. */
export function contentRoutes(components: ContentRoutesComponents): Route[] {
  return [
    {
      method: 'POST',
      path: PREFIX,
      name: 'Http/upload',
      verb: 'manage',
      handler: (http, call) => upload(components, http, call),
    },
    {
      method: 'GET',
      path: `${PREFIX}/*`,
      name: 'Http/download',
      staleReads: 'always',
      verb: 'read',
      handler: (http, call) => download(components, http, call),
    },
  ]
}

async function download(
  { files, namespace, transfer }: ContentRoutesComponents,
  http: HttpCall,
  call: ApiCall,
): Promise<void> {
  const { path, query } = http
  allowOnly(query, ['timeoutMs', 'filename', 'download'])
  const isDownload = flag(query.get('download'), 'download')
  const timeoutMs = parseCount(query.get('timeoutMs'), 'timeoutMs')
  const options = {
    ...call.options,
    ...(timeoutMs !== undefined && timeoutMs > 0 && { timeoutMs }),
  }
  const [first = '', ...names] = segments(path, PREFIX)
  const root = parseCid(first)
  await namespace.hidden.check(root, options)
  const target = names.length === 0 ? root : await files.resolve(root, names, options)
  const content = await files.open(target, { ...options, root })
  const name = formatCid(target)
  if (content.kind !== 'file') {
    content.close()
    throw new DpsError('INVALID_ARGUMENT', `${name} is a directory`, {
      hint: `list its files with: dps-node ls ${name}`,
    })
  }
  const filename = query.get('filename') ?? names.at(-1) ?? name
  const sent = { content, filename, isDownload, cacheControl: CACHE_CONTROL }
  await transfer.send(http, sent, call)
}

async function upload(
  { files, transfer }: ContentRoutesComponents,
  http: HttpCall,
  call: ApiCall,
): Promise<void> {
  const { query } = http
  allowOnly(query, UPLOAD_PARAMETERS)
  const progressHz = parseCount(query.get('progressHz'), 'progressHz') ?? 0
  const isPart = http.request.headers['dps-is-part'] === 'true'
  const options = { ...uploadOptions(query), ...(isPart && { noPin: true, isPart }) }
  call.subject = options.label ?? ''
  await transfer.receive(
    http,
    call,
    progressHz,
    (source) => files.publishStream(source, options, call.options),
    (event) => responseToJson(PublishEventSchema, eventToWire(event)),
  )
}

const UPLOAD_PARAMETERS = [
  'name',
  'chunkSizeBytes',
  'chunker',
  'onlyHash',
  'noPin',
  'replicate',
  'friends',
  'ttlMs',
  'label',
  'clearsReplicate',
  'clearsTtl',
  'progressHz',
]

function uploadOptions(query: URLSearchParams): PublishOptions {
  const name = query.get('name')
  const label = query.get('label')
  const friends = query.get('friends')
  const chunker = query.get('chunker')
  const chunkSizeBytes = parseCount(query.get('chunkSizeBytes'), 'chunkSizeBytes')
  const replicate = parseCount(query.get('replicate'), 'replicate')
  const ttlMs = parseCount(query.get('ttlMs'), 'ttlMs')
  return {
    ...(name && { name }),
    ...(chunker && { chunker: chunkerFromWire(chunker) }),
    ...(chunkSizeBytes && { chunkSizeBytes }),
    onlyHash: flag(query.get('onlyHash'), 'onlyHash'),
    noPin: flag(query.get('noPin'), 'noPin'),
    ...(replicate && { replicate }),
    ...(friends && { friends: friends.split(',') }),
    ...(ttlMs && { ttlMs }),
    ...(label && {
      label,
      clearsReplicate: flag(query.get('clearsReplicate'), 'clearsReplicate'),
      clearsTtl: flag(query.get('clearsTtl'), 'clearsTtl'),
    }),
  }
}
