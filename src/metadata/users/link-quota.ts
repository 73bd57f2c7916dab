/** How much guests may add with a link. Pure. */

import { DpsError, plural } from '../../base/index.js'
import type { AccessToken } from '../../wire/state/types.js'

/** Enough for the photos of a trip. A link that gets into the wrong hands can't fill a disk with it. */
const LINK_BYTES = 1_000_000_000
const LINK_FILES = 1000

type Counted = Pick<AccessToken, 'limitBytes' | 'limitFiles' | 'usedBytes' | 'usedFiles'>

/** The limits of a link and how much of them is used, with the defaults filled in. A limit of 0 means no limit. */
export function linkQuota({
  limitBytes = LINK_BYTES,
  limitFiles = LINK_FILES,
  usedBytes = 0,
  usedFiles = 0,
}: Counted) {
  return { limitBytes, limitFiles, usedBytes, usedFiles }
}

/** @throws RESOURCE_EXHAUSTED unless a link has room for one more file of this size */
export function checkLinkRoom(link: Counted, sizeBytes: number): void {
  const { limitBytes, limitFiles, usedBytes, usedFiles } = linkQuota(link)
  const isTooLarge = limitBytes > 0 && usedBytes + sizeBytes > limitBytes
  if (!isTooLarge && (limitFiles === 0 || usedFiles < limitFiles)) return
  const message = isTooLarge
    ? 'this link has no room for a file of this size'
    : `this link allows no more than ${plural(limitFiles, 'file')}`
  throw new DpsError('RESOURCE_EXHAUSTED', message, {
    hint: 'ask the person who gave you the link to raise its limit',
  })
}
