/** The preconditions of requests that change something (RFC 9110, 13.2). */
import type { DpsError } from '../../base/index.js'
import { unmetCondition } from '../http/conditions.js'
import type { PathInfo } from '../services.js'
import { DavError } from './errors.js'
import { mtimeOf } from './properties.js'
import { type DavRequest, etagOf, headerOf } from './request.js'

const CONDITIONS = ['if-match', 'if-none-match', 'if-unmodified-since']

/**
 * @param info what is at the path of the request
 * @returns the version that it must still have when it is changed; none without preconditions
 * @throws DavError with 412 if one is not met
 */
export function expectedVersion(
  request: DavRequest,
  info: PathInfo | undefined,
): { version?: number } {
  const headers = Object.fromEntries(CONDITIONS.map((name) => [name, headerOf(request, name)]))
  if (Object.values(headers).every((value) => value === undefined)) return {}
  // `If-Match` compares strongly.
  headers['if-match'] = headers['if-match']?.replaceAll('W/"', 'weak"')
  const isMet =
    info === undefined
      ? headers['if-match'] === undefined
      : !unmetCondition(headers, { etag: etagOf(info) ?? 'none', modifiedMs: mtimeOf(info) })
  if (!isMet) throw new DavError(412, `${request.path} is not as the request expects it`)
  return { version: info?.version ?? 0 }
}

/** Whether a precondition was met when the request began, and no longer at its commit. */
export function isOvertaken(request: DavRequest, error: DpsError): boolean {
  const isConflict = error.code === 'ABORTED' || error.code === 'ALREADY_EXISTS'
  const isConditional = CONDITIONS.some((name) => headerOf(request, name) !== undefined)
  return isConflict && isConditional && !(error instanceof DavError)
}
