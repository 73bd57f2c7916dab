/**
 * The `setExpiry` command, which sets an entry's expiry time, and the `expire` command, which
 * removes expired entries. Pure.
 */

import * as wire from '../../../wire/state/messages.js'
import type { Place } from '../../../wire/state/types.js'
import { stateError } from '../../state-machine/index.js'
import { isUploadPath } from '../bucket-names.js'
import { EXPIRY_AUTHOR, UNDO_WINDOW_MS_MAX } from '../limits.js'
import { isLockedBucket } from '../object-lock.js'
import type { Expected } from '../types.js'
import { checkExpected, checkNames, isAttached, notFound, pathOf, spotAt } from '../walk.js'
import { namespaceCommand } from './define.js'
import { disposeEntry, withoutExpiry } from './past.js'
import type { NamespaceTransaction } from './transaction.js'

export const setExpiry = namespaceCommand({
  type: 'setExpiry',
  tag: 65,
  request: wire.SetExpiry,
  result: wire.Deadline,
  audit: null,
  apply: (tx, { place, ttlMs, expected }) => {
    if (ttlMs > 0 && tx.isDevice && !isUploadPath(pathOf(tx, place))) checkMayExpire(tx)
    return { expiresAtMs: expireAfter(tx, place, ttlMs, expected) }
  },
})

/**
 * Checks that the caller may set an expiry time on a folder or an existing file. Devices may not:
 * they can set an expiry time only on their uploads, and on a file while putting it.
 * @throws PERMISSION_DENIED if the caller is a device
 */
export function checkMayExpire(tx: NamespaceTransaction): void {
  if (!tx.isDevice) return
  throw stateError('expiryByDevice')
}

/**
 * Makes an entry expire after `ttlMs` milliseconds. A TTL of 0 clears its expiry time.
 * @returns the expiry time, or 0 if the entry never expires
 */
export function expireAfter(
  tx: NamespaceTransaction,
  place: Place,
  ttlMs: number,
  expected?: Expected,
): number {
  checkNames(tx, place)
  if (place.names.length === 0) {
    throw stateError('rootExpiry')
  }
  if (ttlMs > UNDO_WINDOW_MS_MAX) {
    throw stateError('expiryTooLate')
  }
  const { directoryId, name, entry } = spotAt(tx, place)
  if (entry === undefined) throw notFound(tx, place)
  checkExpected(tx, place, entry, expected)
  if (ttlMs > 0 && entry.kind === 'directory') tx.quotas.checkMovable(entry.directoryId)
  const expiresAtMs = ttlMs === 0 ? 0 : tx.nowMs + ttlMs
  const plain = withoutExpiry(
    entry.kind === 'directory' ? entry : { ...entry, version: tx.version },
  )
  tx.changeEntry(directoryId, name, ttlMs === 0 ? plain : { ...plain, expiresAtMs })
  return expiresAtMs
}

export const expire = namespaceCommand({
  type: 'expire',
  tag: 66,
  request: wire.Expire,
  result: wire.ExpireResult,
  audit: null,
  apply: (tx, { entries }) => {
    let expired = 0
    for (const { directoryId, name } of entries) {
      if (tx.isBudgetExhausted) break
      const entry = tx.entry(directoryId, name)
      if (entry?.expiresAtMs === undefined || entry.expiresAtMs > tx.nowMs) continue
      expired++
      const hasQuota = entry.kind === 'directory' && tx.quotas.isFixed(entry.directoryId)
      // An entry inside a removed folder is kept, so that it is restored along with the folder.
      if (!isAttached(tx, directoryId) || isLockedBucket(tx, entry) || hasQuota) {
        tx.changeEntry(directoryId, name, withoutExpiry(entry))
        continue
      }
      tx.setEntry(directoryId, name, undefined)
      // An abandoned multipart upload bypasses the trash, because its sender could not find it
      // there.
      const isUpload = isUploadPath(pathOf(tx, { directoryId, names: [name] }))
      const by = isUpload ? undefined : EXPIRY_AUTHOR
      disposeEntry(tx, { directoryId, name, entry }, { by, isReplaced: false })
    }
    return { expired }
  },
})
