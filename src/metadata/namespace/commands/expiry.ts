/**
 * The `setExpiry` command, which sets an entry's expiry time, and the `expire` command, which
 * removes expired entries. Pure.
 */

import * as wire from '../../../wire/state/messages.js'
import type { Place } from '../../../wire/state/types.js'
import { stateError } from '../../machine/index.js'
import { isUploadPath } from '../bucket-names.js'
import { EXPIRY_AUTHOR, UNDO_WINDOW_MS_MAX } from '../limits.js'
import { isLockedBucket } from '../object-lock.js'
import type { Expected } from '../types.js'
import { checkExpected, checkNames, isAttached, notFound, pathOf, spotAt } from '../walk.js'
import { namespaceCommand } from './define.js'
import type { NamespaceDraft } from './draft.js'
import { disposeEntry, withoutExpiry } from './past.js'

export const setExpiry = namespaceCommand({
  type: 'setExpiry',
  tag: 65,
  request: wire.SetExpiry,
  result: wire.Deadline,
  audit: null,
  apply: (draft, { place, ttlMs, expected }) => {
    if (ttlMs > 0 && draft.isDevice && !isUploadPath(pathOf(draft, place))) checkMayExpire(draft)
    return { expiresAtMs: expireAfter(draft, place, ttlMs, expected) }
  },
})

/**
 * Checks that the caller may set an expiry time on a folder or an existing file. Devices may not:
 * they can set an expiry time only on their uploads, and on a file while putting it.
 * @throws PERMISSION_DENIED if the caller is a device
 */
export function checkMayExpire(draft: NamespaceDraft): void {
  if (!draft.isDevice) return
  throw stateError('expiryByDevice')
}

/**
 * Makes an entry expire after `ttlMs` milliseconds. A TTL of 0 clears its expiry time.
 * @returns the expiry time, or 0 if the entry never expires
 */
export function expireAfter(
  draft: NamespaceDraft,
  place: Place,
  ttlMs: number,
  expected?: Expected,
): number {
  checkNames(draft, place)
  if (place.names.length === 0) {
    throw stateError('rootExpiry')
  }
  if (ttlMs > UNDO_WINDOW_MS_MAX) {
    throw stateError('expiryTooLate')
  }
  const { directoryId, name, entry } = spotAt(draft, place)
  if (entry === undefined) throw notFound(draft, place)
  checkExpected(draft, place, entry, expected)
  if (ttlMs > 0 && entry.kind === 'directory') draft.quotas.checkMovable(entry.directoryId)
  const expiresAtMs = ttlMs === 0 ? 0 : draft.nowMs + ttlMs
  const plain = withoutExpiry(
    entry.kind === 'directory' ? entry : { ...entry, version: draft.version },
  )
  draft.changeEntry(directoryId, name, ttlMs === 0 ? plain : { ...plain, expiresAtMs })
  return expiresAtMs
}

export const expire = namespaceCommand({
  type: 'expire',
  tag: 66,
  request: wire.Expire,
  result: wire.ExpireResult,
  audit: null,
  apply: (draft, { entries }) => {
    let expired = 0
    for (const { directoryId, name } of entries) {
      if (draft.isBudgetExhausted) break
      const entry = draft.entry(directoryId, name)
      if (entry?.expiresAtMs === undefined || entry.expiresAtMs > draft.nowMs) continue
      expired++
      const hasQuota = entry.kind === 'directory' && draft.quotas.isFixed(entry.directoryId)
      // An entry inside a removed folder is kept, so that it is restored along with the folder.
      if (!isAttached(draft, directoryId) || isLockedBucket(draft, entry) || hasQuota) {
        draft.changeEntry(directoryId, name, withoutExpiry(entry))
        continue
      }
      draft.setEntry(directoryId, name, undefined)
      // An abandoned multipart upload bypasses the trash, because its sender could not find it
      // there.
      const isUpload = isUploadPath(pathOf(draft, { directoryId, names: [name] }))
      const by = isUpload ? undefined : EXPIRY_AUTHOR
      disposeEntry(draft, { directoryId, name, entry }, { by, isReplaced: false })
    }
    return { expired }
  },
})
