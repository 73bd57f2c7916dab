/**
 * `PUT
 * /v1/sync/<path>?pass=&clusterId=&index=&epoch=&parentId=&id=&version=&mode=&mtimeNs=&sizeBytes=&draft=&kept=` is the equivalent of `SyncService.ApplyChanges`
 * for a single file of any size. As in a regular put, the data is sent as a plain HTTP body.
 */

import { ApplyChangesResponseSchema, responseToJson } from '../../api-protocol/index.js'
import { DpsError } from '../../base/index.js'
import type { ApiCall } from '../api/api-call.js'
import { appliedToWire } from '../api/sync-service.js'
import { endEarly, type HttpCall } from '../http/http.js'
import { UPLOAD_BYTES } from '../limits/budget.js'
import {
  allowOnly,
  beginDraft,
  beginJsonLines,
  parseCount,
  partsOf,
  positionOf,
  segments,
} from './byte-transfer.js'
import { type PathRoutesComponents, parseMtime } from './path-routes.js'
import type { Route } from './routes.js'

const PREFIX = '/v1/sync'
const PARAMETERS = [
  'pass',
  'clusterId',
  'index',
  'epoch',
  'parentId',
  'id',
  'version',
  'mode',
  'mtimeNs',
  'sizeBytes',
  'draft',
  'kept',
]
const MODE_MAX = 0xffff_ffff

/** Returns the route through which sync clients upload a single file. */
export function syncRoute(components: PathRoutesComponents): Route {
  return {
    method: 'PUT',
    path: `${PREFIX}/*`,
    name: 'Http/syncUpload',
    verb: 'write',
    paths: (http) => [pathOf(http)],
    // Even a short body can refer to large chunks.
    requestBytes: () => UPLOAD_BYTES,
    handler: (http, call) => upload(components, http, call),
  }
}

async function upload(
  { namespace, transfer }: PathRoutesComponents,
  http: HttpCall,
  call: ApiCall,
): Promise<void> {
  const { query, request, response } = http
  allowOnly(query, PARAMETERS)
  const count = (name: string) => parseCount(query.get(name), name)
  const mode = count('mode')
  if (mode !== undefined && mode > MODE_MAX) {
    throw new DpsError('INVALID_ARGUMENT', `api: mode=${mode} is too large`)
  }
  const change = {
    path: pathOf(http),
    parentId: count('parentId') ?? 0,
    id: count('id'),
    version: count('version') ?? 0,
    mode,
    ...parseMtime(query.get('mtimeNs')),
  }
  const options = {
    ...call.options,
    pass: query.get('pass') ?? '',
    seen: positionOf(http),
    sizeBytes: count('sizeBytes') ?? 0,
    draft: beginDraft(http),
    party: call.limitedParty,
  }
  beginJsonLines(http, 'application/json')
  const applied = await transfer.withBody(http, (body) =>
    namespace.sync.upload(change, partsOf(http, body), options),
  )
  const json = responseToJson(ApplyChangesResponseSchema, await appliedToWire(applied, call))
  // An error response may have been sent in the meantime.
  call.options.signal.throwIfAborted()
  ;(response as NodeJS.WritableStream).write(`${JSON.stringify(json)}\n`)
  endEarly(request, response)
}

function pathOf({ path }: HttpCall): string {
  return `/${segments(path, PREFIX).join('/')}`
}
