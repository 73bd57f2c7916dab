/**
 * Reads and writes files of the namespace over plain HTTP.
 *
 * `GET|HEAD
 * /v1/files/<path>?stale=&at=&past=&timeoutMs=&filename=&download=` supports ranges and ETags. The `dps-version`
 * header contains the entry's version. With `?zip` it sends a folder as a zip archive, optionally
 * restricted to the entries listed in `&only=`.
 *
 * `PUT
 * /v1/files/<path>?policy=&chunkSizeBytes=&chunker=&mode=&uid=&gid=&mtimeNs=&ttlMs=&name=&version=&progressHz=`
 * stores the request body at the path. The response has one line of JSON per event. If a failure
 * occurs after the first event, it is reported as the last line. With `If-None-Match: *` the file
 * is stored only if the path doesn't exist, and with `If-Match` only if the existing file has the
 * given ETag.
 *
 * `DELETE /v1/files/<path>?recursive=&version=` removes a file or folder.
 */

import { PutEventSchema, responseToJson } from '../../api-protocol/index.js'
import { DpsError } from '../../base/index.js'
import { formatCid } from '../../content/index.js'
import type { PutEvent, PutOptions } from '../../drive/index.js'
import { joinPath } from '../../metadata/index.js'
import type { ContentOpenOptions } from '../../read/index.js'
import { mayUse } from '../access/principal.js'
import type { ApiCall } from '../api/api-call.js'
import { chunkerFromWire, eventToWire } from '../api/codec.js'
import { mtimeIfReader } from '../api/sync-service.js'
import { type HttpCall, matchesEtag, sendError } from '../http/http.js'
import { UPLOAD_BYTES } from '../limits/budget.js'
import type { NamespaceFiles } from '../services.js'
import {
  allowOnly,
  type ByteTransfer,
  beginDraft,
  flag,
  openOptionsOf,
  parseCount,
  partsOf,
  positionOf,
  segments,
} from './byte-transfer.js'
import { sendFolderZip } from './folder-zip.js'
import type { Route } from './routes.js'

const PREFIX = '/v1/files'
/** Makes browsers revalidate the ETag on every request, because the file at a path can change. */
const CACHE_CONTROL = 'private, no-cache'

export interface PathRoutesComponents {
  namespace: NamespaceFiles
  transfer: ByteTransfer
}

/** Returns the GET, PUT and DELETE routes under `/v1/files`. */
export function pathRoutes(components: PathRoutesComponents): Route[] {
  const path = `${PREFIX}/*`
  const paths = (http: HttpCall) => [clusterPath(http.path)]
  return [
    {
      method: 'GET',
      path,
      name: 'Http/get',
      verb: 'read',
      paths: (http) => {
        // An archive of selected entries reveals nothing else in their folder.
        const names = flag(http.query.get('zip'), 'zip') ? http.query.getAll('only') : []
        const folder = clusterPath(http.path)
        return names.length === 0 ? [folder] : names.map((name) => joinPath(folder, name))
      },
      handler: (http, call) => get(components, http, call),
    },
    {
      method: 'PUT',
      path,
      name: 'Http/put',
      verb: 'write',
      paths,
      // With a draft, even a short body can refer to large chunks.
      requestBytes: (bodyBytes, { query }) =>
        query.has('draft') ? UPLOAD_BYTES : Math.min(bodyBytes, UPLOAD_BYTES),
      handler: (http, call) => put(components, http, call),
      sendError: sendPutError,
    },
    {
      method: 'DELETE',
      path,
      name: 'Http/remove',
      verb: 'write',
      paths,
      hasDeadline: true,
      handler: (http, call) => remove(components, http, call),
      sendError: sendPutError,
    },
  ]
}

/**
 * Opens the current version of a file, or the version that the query selects with `at` (a history
 * block) or `past` (an earlier version).
 */
export function openVersion(
  namespace: Pick<NamespaceFiles, 'open' | 'past'>,
  path: string,
  query: URLSearchParams,
  { options, principal }: ApiCall,
  reading: ContentOpenOptions & { stale?: boolean } = {},
) {
  const at = parseCount(query.get('at'), 'at')
  const past = parseCount(query.get('past'), 'past')
  if (past === undefined) return namespace.open(path, { ...options, ...reading, at: at ?? 0 })
  if (at !== undefined)
    throw new DpsError('INVALID_ARGUMENT', "api: the past and at parameters can't be combined")
  return namespace.past.open(path, past, {
    ...options,
    ...reading,
    mayUse: (each) => mayUse(principal, each),
  })
}

async function get(
  { namespace, transfer }: PathRoutesComponents,
  http: HttpCall,
  call: ApiCall,
): Promise<void> {
  const { path, query } = http
  allowOnly(query, ['stale', 'at', 'past', 'timeoutMs', 'filename', 'download', 'zip', 'only'])
  if (query.has('past') && query.has('zip')) {
    throw new DpsError('INVALID_ARGUMENT', "api: the past and zip parameters can't be combined")
  }
  if (flag(query.get('zip'), 'zip')) {
    const zip = { path: clusterPath(path), names: query.getAll('only') }
    await sendFolderZip(namespace, http, zip, call)
    return
  }
  const isDownload = flag(query.get('download'), 'download')
  const timeoutMs = parseCount(query.get('timeoutMs'), 'timeoutMs')
  const stale = flag(query.get('stale'), 'stale')
  const waiting = timeoutMs !== undefined && timeoutMs > 0 ? { timeoutMs } : {}
  const content = await openVersion(namespace, clusterPath(path), query, call, {
    ...openOptionsOf(http, call),
    ...waiting,
    stale,
  })
  const { name, version } = content.info
  const filename = query.get('filename') ?? name
  const sent = { content, filename, isDownload, cacheControl: CACHE_CONTROL, version }
  await transfer.send(http, sent, call)
}

async function put(
  { namespace, transfer }: PathRoutesComponents,
  http: HttpCall,
  call: ApiCall,
): Promise<void> {
  const { path, query, request } = http
  if (request.headers['content-range'] !== undefined) {
    throw new DpsError('INVALID_ARGUMENT', 'api: PUT replaces the whole file', {
      hint: 'to resume an upload, use /v1/uploads',
    })
  }
  allowOnly(query, query.has('draft') ? REPEATED_PARAMETERS : PUT_PARAMETERS)
  const progressHz = parseCount(query.get('progressHz'), 'progressHz') ?? 0
  const options = putOptions(query)
  const version = await expectedVersion(namespace, http, call)
  if (version !== undefined) options.version = version
  const target = clusterPath(path)
  const sizeBytes = parseCount(query.get('sizeBytes'), 'sizeBytes') ?? 0
  const named = beginDraft(http)
  const draft = named && { ...named, mtimeNs: mtimeIfReader(call, options.attributes?.mtimeNs) }
  await transfer.receive(
    http,
    call,
    progressHz,
    (source) =>
      draft === undefined
        ? namespace.putStream(source, target, options, call.options)
        : namespace.putParts(
            partsOf(http, source),
            target,
            {
              ...options,
              sizeBytes,
              draft,
              since: positionOf(http),
              party: call.limitedParty,
              pass: query.get('pass') ?? '',
            },
            call.options,
          ),
    (event) =>
      responseToJson(PutEventSchema, eventToWire(call.scope ? withoutDeduplication(event) : event)),
  )
}

/**
 * Rewrites a put event as if none of the data had been deduplicated. Otherwise any user could
 * confirm a guess about the contents of other users' files.
 */
function withoutDeduplication(event: PutEvent): PutEvent {
  if (event.type === 'added') return { ...event, newBytes: event.sizeBytes }
  if (event.type !== 'summary') return event
  return { ...event, newBytes: event.sizeBytes, copies: Math.min(event.copies, event.copiesWanted) }
}

async function remove(
  { namespace }: PathRoutesComponents,
  http: HttpCall,
  call: ApiCall,
): Promise<void> {
  const { path, query, response } = http
  allowOnly(query, ['recursive', 'version'])
  const recursive = flag(query.get('recursive'), 'recursive')
  const version = await expectedVersion(namespace, http, call)
  const options = { recursive, ...(version !== undefined && { version }) }
  await namespace.remove(clusterPath(path), options, call.options)
  response.statusCode = 204
  response.end()
}

/**
 * Returns the version that the entry must have, derived from the request's conditional headers or
 * from `?version=`. Zero means that the entry must not exist.
 */
async function expectedVersion(
  namespace: Pick<NamespaceFiles, 'stat'>,
  { path, query, request }: HttpCall,
  { options }: ApiCall,
): Promise<number | undefined> {
  const { 'if-match': wanted, 'if-none-match': unwanted } = request.headers
  if (unwanted === '*') return 0
  if (wanted === undefined) return parseCount(query.get('version'), 'version')
  const { cid, version } = await namespace.stat(clusterPath(path), options)
  if (cid !== undefined && matchesEtag(wanted, `"${formatCid(cid)}"`)) return version
  throw new DpsError('ABORTED', 'the file has changed')
}

/**
 * Sends the error of a PUT or DELETE. A failed precondition header results in status 412 (RFC 9110,
 * 13.1).
 */
function sendPutError(http: HttpCall, error: DpsError): void {
  const { 'if-match': wanted, 'if-none-match': unwanted } = http.request.headers
  const isUnmet =
    (wanted !== undefined && ['ABORTED', 'NOT_FOUND'].includes(error.code)) ||
    (unwanted !== undefined && error.code === 'ALREADY_EXISTS')
  sendError(http, error, isUnmet ? 412 : undefined)
}

const PUT_PARAMETERS = [
  'policy',
  'chunkSizeBytes',
  'chunker',
  'mode',
  'uid',
  'gid',
  'mtimeNs',
  'ttlMs',
  'name',
  'version',
  'progressHz',
  'sizeBytes',
  'draft',
  'kept',
]
/** Query parameters allowed in a resumable (draft) PUT, which may be a retry. */
const REPEATED_PARAMETERS = [...PUT_PARAMETERS, 'clusterId', 'index', 'epoch', 'pass']

function putOptions(query: URLSearchParams): PutOptions {
  const [policy, chunker, name] = ['policy', 'chunker', 'name'].map((key) => query.get(key))
  const chunkSizeBytes = parseCount(query.get('chunkSizeBytes'), 'chunkSizeBytes')
  const version = parseCount(query.get('version'), 'version')
  const ttlMs = parseCount(query.get('ttlMs'), 'ttlMs')
  const attributes = {
    ...number(query, 'mode'),
    ...number(query, 'uid'),
    ...number(query, 'gid'),
    ...parseMtime(query.get('mtimeNs')),
  }
  return {
    ...(policy && { policy }),
    ...(chunker && { chunker: chunkerFromWire(chunker) }),
    ...(chunkSizeBytes && { chunkSizeBytes }),
    ...(name && { name }),
    ...(version !== undefined && { version }),
    ...(ttlMs && { ttlMs }),
    attributes,
  }
}

function number<K extends string>(query: URLSearchParams, key: K): { [P in K]?: number } {
  const value = parseCount(query.get(key), key)
  return (value === undefined ? {} : { [key]: value }) as { [P in K]?: number }
}

/**
 * Parses an `mtimeNs` parameter into file attributes. Returns an empty object if the text is
 * missing or empty.
 * @throws INVALID_ARGUMENT if the text is not a signed 64-bit integer
 */
export function parseMtime(text: string | null | undefined): { mtimeNs?: bigint } {
  if (!text) return {}
  if (/^-?\d{1,19}$/.test(text)) {
    const mtimeNs = BigInt(text)
    if (BigInt.asIntN(64, mtimeNs) === mtimeNs) return { mtimeNs }
  }
  throw new DpsError('INVALID_ARGUMENT', `api: mtimeNs=${text} is not a time in nanoseconds`)
}

/**
 * Converts a URL path to a namespace path. A trailing slash is preserved, because it means that the
 * path must be a directory.
 */
function clusterPath(path: string): string {
  const names = path === `${PREFIX}/` ? [] : segments(path, PREFIX)
  return `/${names.join('/')}${path.endsWith('/') && names.length > 0 ? '/' : ''}`
}
