import { type AbortOptions, DpsError, toDpsError } from '../base/index.js'
import type { ApiClient } from './client.js'

/**
 * Call it before creating something at a path like `/photos/a`. If an S3 client has made the bucket `photos`, a new folder
 * would not have its objects, and S3 clients would never see the folder.
 *
 * @throws FAILED_PRECONDITION with the reason IS_BUCKET; UNAVAILABLE or DEADLINE_EXCEEDED if the node doesn't answer
 */
export async function refuseBucketName(
  { namespace }: Pick<ApiClient, 'namespace'>,
  path: string,
  options: AbortOptions,
): Promise<void> {
  const [top] = /^\/+[^/]+/.exec(path) ?? []
  if (top === undefined) return
  await namespace.statPath({ path: top, stale: true }, options).catch((error) => {
    const { code, reason, message, hint } = toDpsError(error)
    if (code === 'UNAVAILABLE' || code === 'DEADLINE_EXCEEDED') throw error
    // The change itself reports all other problems.
    if (reason !== 'IS_BUCKET') return
    const other = `choose another folder, or ${hint}`
    throw new DpsError('FAILED_PRECONDITION', message, { reason, hint: other })
  })
}
