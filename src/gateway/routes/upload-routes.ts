/**
 * Resumable uploads over plain HTTP, following the tus 1.0 protocol (https://tus.io).
 *
 * `POST /v1/uploads` starts an upload of `Upload-Length` bytes. `Upload-Metadata` specifies the
 * destination: `path`, plus `filename` if the path is a directory. The other keys are the
 * parameters of `PUT /v1/files`: `policy`, `mode`, `mtimeNs` and `version`. The response contains
 * the URL of the upload in `Location`. The request may already include the first bytes. A client
 * that wants to resume even this request chooses the last segment of the URL with `dpsUploadId`.
 *
 * With `Upload-Checksum`, the data of a request is only kept if all of it arrives intact.
 *
 * `HEAD` on the upload's URL reports in `Upload-Offset` how many bytes have been received, `PATCH`
 * appends more data, and `DELETE` cancels the upload. After the last byte, the file appears at its
 * path, which is returned in `Content-Location`.
 */

import { VERSION_HEADER } from '../../api-protocol/index.js'
import { DpsError } from '../../base/index.js'
import { formatCid } from '../../content/index.js'
import type { NewUpload, ResumableUploads, UploadChecksum, UploadState } from '../../drive/index.js'
import type { ApiCall } from '../api/api-call.js'
import { endEarly, type HttpCall, type HttpResponse, sendError } from '../http/http.js'
import { type ByteTransfer, parseCount } from './byte-transfer.js'
import { parseMtime } from './path-routes.js'
import type { Route } from './routes.js'

const PREFIX = '/v1/uploads'
const VERSION = '1.0.0'
const EXTENSIONS = 'checksum,creation,creation-with-upload,expiration,termination'
const CHECKSUM_BYTES = { sha1: 20, sha256: 32 } as const
const CHECKSUM_MISMATCH = 460
const BODY_TYPE = 'application/offset+octet-stream'

export interface UploadRoutesComponents {
  uploads: ResumableUploads
  transfer: ByteTransfer
}

/** Returns the routes of the tus protocol under `/v1/uploads`. */
export function uploadRoutes({ uploads, transfer }: UploadRoutesComponents): Route[] {
  const append = (id: string, offset: number, http: HttpCall, { options }: ApiCall) =>
    transfer.withBody(http, (source) =>
      uploads.append(id, offset, source, { ...options, checksum: checksumOf(http) }),
    )

  /**
   * Returns the upload's ID after authorising its path. This is repeated on every request, because
   * the sender's permissions may have changed.
   */
  const authorisedId = async (http: HttpCall, call: ApiCall) => {
    call.usePaths([await uploads.pathOf(idOf(http), call.options)])
    return idOf(http)
  }

  const create = async (http: HttpCall, call: ApiCall) => {
    const { request, response } = http
    const init = newUpload(http)
    // An empty file is complete without another request.
    const hasData = request.headers['content-type'] === BODY_TYPE || init.sizeBytes === 0
    const mayRead = call.principal.verbs.has('read')
    const state = await (hasData
      ? transfer.withBody(http, (source) =>
          uploads.createWith(init, source, {
            ...call.options,
            checksum: checksumOf(http),
            mayRead,
          }),
        )
      : uploads.create(init, call.options))
    response.setHeader('location', `${PREFIX}/${state.id}`)
    answer(http, 201, state)
  }

  const patch = async (http: HttpCall, call: ApiCall) => {
    const { headers } = http.request
    const offset = parseCount(headers['upload-offset']?.toString(), 'Upload-Offset')
    if (offset === undefined || headers['content-type'] !== BODY_TYPE) {
      throw new DpsError(
        'INVALID_ARGUMENT',
        `api: PATCH requires Upload-Offset and the content type ${BODY_TYPE}`,
      )
    }
    answer(http, 204, await append(await authorisedId(http, call), offset, http, call))
  }

  const route = (method: string, path: string, rest: Omit<Route, 'method' | 'path'>): Route => ({
    method,
    path,
    ...rest,
    handler: (http, call) => {
      http.response.setHeader('tus-resumable', VERSION)
      checkVersion(http)
      return rest.handler(http, call)
    },
  })
  const one = `${PREFIX}/*`
  // Only the client that started an upload knows its random ID.
  const begun = { verb: 'write', paths: () => [] } as const
  return [
    {
      method: 'OPTIONS',
      path: PREFIX,
      name: 'Http/uploadOptions',
      verb: 'probe',
      handler: async ({ response }) => {
        response.setHeader('tus-resumable', VERSION)
        response.setHeader('tus-version', VERSION)
        response.setHeader('tus-extension', EXTENSIONS)
        response.setHeader('tus-checksum-algorithm', Object.keys(CHECKSUM_BYTES).join())
        response.statusCode = 204
        response.end()
      },
    },
    route('POST', PREFIX, {
      name: 'Http/uploadCreate',
      verb: 'write',
      paths: (http) => [newUpload(http).path],
      handler: create,
      sendError: sendUploadError,
    }),
    route('HEAD', one, {
      name: 'Http/uploadState',
      ...begun,
      handler: async (http, call) =>
        answer(http, 200, await uploads.state(await authorisedId(http, call), call.options)),
    }),
    route('PATCH', one, {
      name: 'Http/uploadAppend',
      audit: 'continued',
      ...begun,
      handler: patch,
      sendError: sendUploadError,
    }),
    route('DELETE', one, {
      name: 'Http/uploadRemove',
      ...begun,
      handler: async (http, call) => {
        await uploads.remove(await authorisedId(http, call), call.options)
        http.response.statusCode = 204
        http.response.end()
      },
    }),
  ]
}

/**
 * Parses the `Upload-Checksum` header, if present.
 * @throws INVALID_ARGUMENT unless it consists of a supported algorithm and a base64 digest
 */
function checksumOf({ request: { headers } }: HttpCall): UploadChecksum | undefined {
  const header = headers['upload-checksum']?.toString()
  if (header === undefined) return undefined
  const [algorithm = '', text = ''] = header.split(' ')
  const digest = Buffer.from(text, 'base64')
  if (isAlgorithm(algorithm) && digest.length === CHECKSUM_BYTES[algorithm]) {
    return { algorithm, digest }
  }
  throw new DpsError('INVALID_ARGUMENT', `api: invalid Upload-Checksum ${JSON.stringify(header)}`, {
    hint: 'use sha1 or sha256, followed by a space and the base64 digest',
  })
}

function isAlgorithm(name: string): name is UploadChecksum['algorithm'] {
  return Object.hasOwn(CHECKSUM_BYTES, name)
}

function sendUploadError(http: HttpCall, error: DpsError): void {
  const isMismatch = 'upload-checksum' in http.request.headers && error.code === 'DATA_LOSS'
  sendError(http, error, isMismatch ? CHECKSUM_MISMATCH : undefined)
}

function checkVersion({ request, response }: HttpCall): void {
  const version = request.headers['tus-resumable'] ?? VERSION
  if (version === VERSION) return
  response.setHeader('tus-version', VERSION)
  throw new DpsError('FAILED_PRECONDITION', `api: tus ${version} is not supported, only ${VERSION}`)
}

function idOf({ path }: HttpCall): string {
  return path.slice(PREFIX.length + 1)
}

function answer({ request, response }: HttpCall, status: number, state: UploadState): void {
  const { sizeBytes, storedBytes, expires, put } = state
  response.statusCode = status
  response.setHeader('upload-offset', storedBytes)
  response.setHeader('upload-length', sizeBytes)
  response.setHeader('upload-expires', expires.toUTCString())
  response.setHeader('cache-control', 'no-store')
  if (put !== undefined) describePut(response, put)
  endEarly(request, response)
}

function describePut(response: HttpResponse, put: NonNullable<UploadState['put']>): void {
  const path = put.path.split('/').map(encodeURIComponent).join('/')
  response.setHeader('content-location', `/v1/files${path}`)
  response.setHeader('etag', `"${formatCid(put.cid)}"`)
  response.setHeader(VERSION_HEADER, put.version)
}

/**
 * Reads the parameters of a new upload from the request headers.
 * @throws INVALID_ARGUMENT if `Upload-Length` is missing or a value is malformed
 */
function newUpload({ request: { headers } }: HttpCall): NewUpload {
  const sizeBytes = parseCount(headers['upload-length']?.toString(), 'Upload-Length')
  if (sizeBytes === undefined) {
    throw new DpsError(
      'INVALID_ARGUMENT',
      'api: an upload requires Upload-Length (the size of the file)',
    )
  }
  const metadata = parseMetadata(headers['upload-metadata']?.toString() ?? '')
  const count = (key: string) => parseCount(metadata.get(key), key)
  const mode = count('mode')
  const version = count('version')
  const name = metadata.get('filename')
  const policy = metadata.get('policy')
  const id = metadata.get('dpsUploadId')
  return {
    ...(id !== undefined && { id }),
    path: metadata.get('path') ?? '/',
    sizeBytes,
    ...(name && { name }),
    ...(policy && { policy }),
    ...(version !== undefined && { version }),
    attributes: { ...(mode !== undefined && { mode }), ...parseMtime(metadata.get('mtimeNs')) },
  }
}

/**
 * Parses an `Upload-Metadata` header of the form `key base64,key base64`. Unknown keys are allowed.
 */
function parseMetadata(header: string): Map<string, string> {
  const pairs = header.split(',').map((pair) => pair.trim().split(' '))
  return new Map(
    pairs.map(([key = '', value = '']) => [key, Buffer.from(value, 'base64').toString()]),
  )
}
