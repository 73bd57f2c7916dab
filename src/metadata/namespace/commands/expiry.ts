/** `setExpiry` sets when an entry expires, and `expire` removes entries that have expired. Pure. */

import { DpsError } from '../../../base/index.js'
import * as wire from '../../../wire/state/messages.js'
import type { Place } from '../../../wire/state/types.js'
import { isUploadPath } from '../bucket-names.js'
import { EXPIRY_AUTHOR, UNDO_WINDOW_MS_MAX } from '../limits.js'
import { isLockedBucket } from '../object-lock.js'
import type { Expected } from '../types.js'
import { checkExpected, checkNames, isAttached, notFound, pathOf, spotAt } from '../walk.js'
import { namespaceCommand } from './define.js'
import type { NamespaceDraft } from './draft.js'
import { endEntry, withoutExpiry } from './past.js'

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

/** @throws PERMISSION_DENIED for a device. It may give an end only to the files that it puts, and to its uploads */
export function checkMayExpire(draft: NamespaceDraft): void {
  if (!draft.isDevice) return
  throw new DpsError('PERMISSION_DENIED', "a device can't let folders or stored files expire", {
    hint: 'run this on a node',
  })
}

/** @returns the time at which the entry expires; 0 if it never does */
export function expireAfter(
  draft: NamespaceDraft,
  place: Place,
  ttlMs: number,
  expected?: Expected,
): number {
  checkNames(draft, place)
  if (place.names.length === 0) {
    throw new DpsError('INVALID_ARGUMENT', 'the top folder can not expire')
  }
  if (ttlMs > UNDO_WINDOW_MS_MAX) {
    throw new DpsError('INVALID_ARGUMENT', 'an entry can expire after at most 100 years')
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
      if (draft.isSpent) break
      const entry = draft.entry(directoryId, name)
      if (entry?.expiresAtMs === undefined || entry.expiresAtMs > draft.nowMs) continue
      expired++
      const hasQuota = entry.kind === 'directory' && draft.quotas.isFixed(entry.directoryId)
      // In a removed folder the entry stays, so that it comes back with the folder.
      if (!isAttached(draft, directoryId) || isLockedBucket(draft, entry) || hasQuota) {
        draft.changeEntry(directoryId, name, withoutExpiry(entry))
        continue
      }
      draft.setEntry(directoryId, name, undefined)
      // An abandoned upload in parts doesn't go to the trash, where its sender couldn't find it.
      const isUpload = isUploadPath(pathOf(draft, { directoryId, names: [name] }))
      const by = isUpload ? undefined : EXPIRY_AUTHOR
      endEntry(draft, { directoryId, name, entry }, { by, isReplaced: false })
    }
    return { expired }
  },
})
