/** The notice shown when an existing pin outlasts the requested TTL. */

import type { Notice } from '../ingest/index.js'
import type { Pin } from '../store/index.js'

/**
 * Creates the notice that an existing, longer pin takes precedence over the requested TTL.
 *
 * @param what the pinned file or folder, as the user specified it
 */
export function longerPinNotice(what: string, { expiresAt }: Pin): Notice {
  const end =
    expiresAt === undefined ? 'indefinitely' : `until ${new Date(expiresAt).toISOString()}`
  const message = `${what} is already pinned ${end}; the shorter --ttl is ignored`
  return { type: 'notice', code: 'KEPT', message, path: '' }
}
