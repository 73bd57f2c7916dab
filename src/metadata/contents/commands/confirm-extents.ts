/** `confirmExtents`: a holder reports that it has all of its data for these extents on disk. */

import * as wire from '../../../wire/state/messages.js'
import { afterConfirming, holderOn } from '../extents.js'
import { contentCommand } from './define.js'

export const confirmExtents = contentCommand({
  type: 'confirmExtents',
  tag: 90,
  request: wire.ConfirmExtents,
  result: wire.ConfirmExtentsResult,
  audit: null,
  apply: (tx, { peerId, extents }) => {
    let confirmed = 0
    for (const { extent, version } of extents) {
      const record = tx.findExtent(extent)
      const own = record && holderOn(record, peerId)
      if (record?.version !== version || own === undefined || own.state === 'leaving') continue
      tx.setConfirmed(extent, afterConfirming(record.holders, peerId))
      confirmed++
    }
    return { confirmed }
  },
})
