/** The preconditions of requests that change something (RFC 9110, 13.2). */
import type { DpsError } from '../../base/index.js'
import { unmetCondition } from '../http/conditions.js'
import type { PathInfo } from '../services.js'
import { DavError } from './errors.js'
import { mtimeOf } from './properties.js'
import { type DavRequest, headerOf, mayOverwrite } from './request.js'

const CONDITIONS = ['if-match', 'if-none-match', 'if-unmodified-since']

/** `checkLocks` evaluates the entity tags in the header `If`. They too must still hold at the commit. */
function isConditional(request: DavRequest): boolean {
  const hasEtag = headerOf(request, 'if')?.includes('[') ?? false
  return hasEtag || CONDITIONS.some((name) => headerOf(request, name) !== undefined)
}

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
  if (!isConditional(request)) return {}
  // `If-Match` compares strongly.
  headers['if-match'] = headers['if-match']?.replaceAll('W/"', 'weak"')
  const isMet =
    info === undefined
      ? headers['if-match'] === undefined
      : !unmetCondition(headers, {
          etag: request.dialect.etagOf(info) ?? 'none',
          modifiedMs: mtimeOf(info),
        })
  if (!isMet) throw new DavError(412, `${request.path} is not as the request expects it`)
  return { version: info?.version ?? 0 }
}

/** Whether a precondition was met when the request began, and no longer at its commit. */
export function isOvertaken(request: DavRequest, error: DpsError): boolean {
  const isConflict = error.code === 'ABORTED' || error.code === 'ALREADY_EXISTS'
  return (
    isConflict && (isConditional(request) || !mayOverwrite(request)) && !(error instanceof DavError)
  )
}
