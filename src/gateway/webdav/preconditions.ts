/** Evaluates the preconditions of requests that modify a resource (RFC 9110, 13.2). */
import type { DpsError } from '../../base/index.js'
import { unmetCondition } from '../http/conditions.js'
import type { PathInfo } from '../services.js'
import { DavError } from './errors.js'
import { mtimeOf } from './properties.js'
import { type DavRequest, headerOf, mayOverwrite } from './request.js'

const CONDITIONS = ['if-match', 'if-none-match', 'if-unmodified-since']

/**
 * Checks whether the request has a precondition. This includes ETags in the `If` header, which
 * `checkLocks` evaluates but which must also still hold at commit time.
 */
function isConditional(request: DavRequest): boolean {
  const hasEtag = headerOf(request, 'if')?.includes('[') ?? false
  return hasEtag || CONDITIONS.some((name) => headerOf(request, name) !== undefined)
}

/**
 * Evaluates the request's preconditions against the current entry.
 * @param info the entry at the request's path, if there is one
 * @returns the version that the entry must still have at commit time, or no version if the request
 *   is unconditional
 * @throws DavError 412 if a precondition doesn't hold
 */
export function expectedVersion(
  request: DavRequest,
  info: PathInfo | undefined,
): { version?: number } {
  const headers = Object.fromEntries(CONDITIONS.map((name) => [name, headerOf(request, name)]))
  if (!isConditional(request)) return {}
  // `If-Match` uses strong comparison, so weak ETags must never match.
  headers['if-match'] = headers['if-match']?.replaceAll('W/"', 'weak"')
  const isMet =
    info === undefined
      ? headers['if-match'] === undefined
      : !unmetCondition(headers, {
          etag: request.dialect.etagOf(info) ?? 'none',
          modifiedMs: mtimeOf(info),
        })
  if (!isMet)
    throw new DavError(412, `${request.path} does not meet the preconditions of the request`)
  return { version: info?.version ?? 0 }
}

/**
 * Checks whether an error means that a precondition held when the request started but no longer
 * held at commit time.
 */
export function lostPreconditionRace(request: DavRequest, error: DpsError): boolean {
  const isConflict = error.code === 'ABORTED' || error.code === 'ALREADY_EXISTS'
  return (
    isConflict && (isConditional(request) || !mayOverwrite(request)) && !(error instanceof DavError)
  )
}
