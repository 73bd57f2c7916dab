/** `placeExtents`: the leader changes which nodes must hold these extents. */

import { packed, readMessage } from '../../machine/index.js'
import { afterPlacing, afterPlacingSlices, hasRepeatedNode } from '../extents.js'
import { CHANGED_EXTENTS_MAX, HOLDERS_MAX } from '../limits.js'
import type { ExtentNumber, ExtentRecord } from '../types.js'
import { contentCommand } from './define.js'
import { checkHolders } from './holders.js'

export interface ExtentPlacement {
  extent: ExtentNumber
  /** The version of the record from which the leader made its plan. An extent with another version is skipped. */
  version: number
  /** Peer ids. An erasure coded extent needs one for each slice, in their order; a node may have several. Holders that are missing here leave once all others are confirmed. */
  holders: readonly string[]
}

export interface PlaceExtentsCommand {
  type: 'placeExtents'
  extents: readonly ExtentPlacement[]
}

function encodePlacements(extents: readonly ExtentPlacement[]): Uint8Array {
  return packed((into) => {
    into.length(extents.length)
    for (const { extent, version, holders } of extents) {
      into.u64(extent)
      into.u64(version)
      into.texts(holders)
    }
  })
}

function decodePlacements(bytes: Uint8Array): ExtentPlacement[] {
  return readMessage('place extents', bytes, (from) => {
    const extents: ExtentPlacement[] = []
    for (let left = from.length(CHANGED_EXTENTS_MAX); left > 0; left--) {
      extents.push({
        extent: from.u64(),
        version: from.u64(),
        holders: from.texts(HOLDERS_MAX),
      })
    }
    return extents
  })
}

function hasSlice(record: ExtentRecord | undefined, node: string, number: number): boolean {
  return record?.holders.some(({ peerId, slice }) => peerId === node && slice === number) ?? false
}

const PLACED = {
  encodeResult: ({ placed }: { placed: number }) => packed((into) => into.u64(placed)),
  decodeResult: (bytes: Uint8Array) =>
    readMessage('result', bytes, (from) => ({ placed: from.u64() })),
}

export const placeExtents = contentCommand<PlaceExtentsCommand, { placed: number }>({
  type: 'placeExtents',
  encode: ({ extents }) => encodePlacements(extents),
  decode: (bytes) => ({ type: 'placeExtents', extents: decodePlacements(bytes) }),
  apply: (draft, { extents }) => {
    let placed = 0
    for (const { extent, version, holders } of extents) {
      const record = draft.findExtent(extent)
      // A slice keeps its holder until another node is free, also one that is no member any more.
      const kept = holders.filter((node) =>
        holders.every((each, at) => each !== node || hasSlice(record, node, at)),
      )
      checkHolders(draft.view, [...new Set(holders)], kept)
      if (record?.version !== version) continue
      if (record.coding === undefined && hasRepeatedNode(holders)) continue
      if (record.coding !== undefined && record.coding.slices.length !== holders.length) continue
      const after = record.coding === undefined ? afterPlacing : afterPlacingSlices
      draft.setExtent(extent, { ...record, holders: after(record.holders, holders) })
      placed++
    }
    return { placed }
  },
  ...PLACED,
})
