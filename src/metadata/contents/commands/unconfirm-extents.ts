/** `unconfirmExtents`: a holder reports that it has lost data from these extents. */

import * as wire from '../../../wire/state/messages.js'
import { afterLosingAll } from '../extents.js'
import { contentCommand } from './define.js'

export const unconfirmExtents = contentCommand({
  type: 'unconfirmExtents',
  tag: 94,
  request: wire.UnconfirmExtents,
  result: wire.UnconfirmExtentsResult,
  audit: null,
  apply: (tx, { peerId, extents }) => {
    let changed = 0
    for (const extent of extents) {
      const record = tx.findExtent(extent)
      if (record === undefined) continue
      const holders = afterLosingAll(record, peerId)
      if (holders === record.holders) continue
      tx.setExtent(extent, { ...record, holders })
      changed++
    }
    return { changed }
  },
})
