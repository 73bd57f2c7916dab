/** `placeExtents`: the leader changes which nodes must hold these extents. */

import * as wire from '../../../wire/state/messages.js'
import type { ExtentRecord } from '../../../wire/state/types.js'
import { afterPlacing, afterPlacingSlices, hasRepeatedNode } from '../extents.js'
import { contentCommand } from './define.js'
import { checkHolders } from './holders.js'

function hasSlice(record: ExtentRecord | undefined, node: string, number: number): boolean {
  return record?.holders.some(({ peerId, slice }) => peerId === node && slice === number) ?? false
}

export const placeExtents = contentCommand({
  type: 'placeExtents',
  tag: 91,
  request: wire.PlaceExtents,
  result: wire.PlaceExtentsResult,
  version: 2,
  // Repairs and drains must work at every level, so that a member can be removed without a loss.
  leastVersion: ({ extents }) => (extents.some(({ spares }) => spares?.length) ? 2 : 1),
  audit: null,
  apply: (tx, { extents }) => {
    let placed = 0
    for (const { extent, version, holders, spares = [] } of extents) {
      const record = tx.findExtent(extent)
      // A slice keeps its holder until another node is available, even if that holder is no longer
      // a member.
      const kept = holders.filter((node) =>
        holders.every((each, at) => each !== node || hasSlice(record, node, at)),
      )
      checkHolders(tx.view, [...new Set(holders)], kept)
      if (record?.version !== version) continue
      if (record.coding === undefined && hasRepeatedNode(holders)) continue
      if (record.coding !== undefined && record.coding.slices.length !== holders.length) continue
      if (hasRepeatedNode(spares)) continue
      const after =
        record.coding === undefined
          ? afterPlacing(record.holders, holders)
          : afterPlacingSlices(record.holders, holders, { spares, needed: record.coding.needed })
      tx.setExtent(extent, { ...record, holders: after })
      placed++
    }
    return { placed }
  },
})
