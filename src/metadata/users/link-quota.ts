/** Limits on how much guests may upload through a share link. This module is pure. */

import { DpsError, plural } from '../../base/index.js'
import type { AccessToken } from '../../wire/state/types.js'

/**
 * Default upload limit of a link, in bytes. It is enough for the photos from a trip, but too little
 * for a leaked link to fill a disk.
 */
const LINK_BYTES = 1_000_000_000
const LINK_FILES = 1000

type Counted = Pick<AccessToken, 'limitBytes' | 'limitFiles' | 'usedBytes' | 'usedFiles'>

/**
 * Returns a link's upload limits and current usage, with defaults filled in. A limit of 0 means
 * unlimited.
 */
export function linkQuota({
  limitBytes = LINK_BYTES,
  limitFiles = LINK_FILES,
  usedBytes = 0,
  usedFiles = 0,
}: Counted) {
  return { limitBytes, limitFiles, usedBytes, usedFiles }
}

/**
 * Checks that a link's limits allow uploading one more file of this size.
 * @throws RESOURCE_EXHAUSTED if the size or file count limit would be exceeded
 */
export function checkLinkQuota(link: Counted, sizeBytes: number): void {
  const { limitBytes, limitFiles, usedBytes, usedFiles } = linkQuota(link)
  const isTooLarge = limitBytes > 0 && usedBytes + sizeBytes > limitBytes
  if (!isTooLarge && (limitFiles === 0 || usedFiles < limitFiles)) return
  const message = isTooLarge
    ? "this file would exceed the link's upload limit"
    : `this link allows no more than ${plural(limitFiles, 'file')}`
  throw new DpsError('RESOURCE_EXHAUSTED', message, {
    hint: 'ask the person who gave you the link to raise its limit',
  })
}
