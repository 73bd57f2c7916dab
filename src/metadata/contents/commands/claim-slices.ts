/**
 * `claimSlices`: reports that members have the slices of a file that has no holders. After a
 * rebuild, this reattaches the slices as they are, so that no node needs free space for a full
 * copy.
 */

import { DpsError } from '../../../base/index.js'
import * as wire from '../../../wire/state/messages.js'
import { isReadableFrom, newHolders } from '../extents.js'
import { copiesCount } from '../reads.js'
import { contentCommand } from './define.js'
import { checkHolders } from './holders.js'
import { replaceStorage } from './refer.js'

export const claimSlices = contentCommand({
  type: 'claimSlices',
  tag: 102,
  request: wire.ClaimSlices,
  audit: null,
  apply: (tx, { fileId, written }) => {
    const { holders, coding } = written
    checkHolders(tx.view, [...new Set(holders.map(({ peerId }) => peerId))])
    const isCoded = coding?.slices.length === holders.length && coding.needed > 0
    if (!isCoded || !isReadableFrom(written, newHolders(holders, { isCoded }))) {
      throw new DpsError('INVALID_ARGUMENT', 'too few slices of the file have a holder')
    }
    if (tx.content(fileId) !== undefined && copiesCount(tx.view, fileId) === 0)
      replaceStorage(tx, fileId, written, holders[0]!.peerId)
    return {}
  },
})
