/**
 * The notice for a pin that lasts longer than the requested ttl, because it was pinned for longer
 * before.
 */

import type { Notice } from '../ingest/index.js'
import type { Pin } from '../store/index.js'

/** @param what the pinned content, as the user named it */
export function longerPinNotice(what: string, { expiresAt }: Pin): Notice {
  const end =
    expiresAt === undefined ? 'without an end' : `until ${new Date(expiresAt).toISOString()}`
  const message = `${what} is already pinned ${end}; the shorter --ttl is ignored`
  return { type: 'notice', code: 'KEPT', message, path: '' }
}
