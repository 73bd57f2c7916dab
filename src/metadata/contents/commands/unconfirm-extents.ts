/** `unconfirmExtents`: a holder reports that it has lost bytes of these extents. */

import { packed, readMessage } from '../../machine/index.js'
import { afterLosingAll } from '../extents.js'
import { CHANGED_EXTENTS_MAX } from '../limits.js'
import type { ExtentNumber } from '../types.js'
import { contentCommand } from './define.js'

/**
 * The holder is pending again, until it has fetched the bytes and confirms the extents. A holder that was leaving is
 * released. An extent that no other node has is skipped.
 */
export interface UnconfirmExtentsCommand {
  type: 'unconfirmExtents'
  /** The holder. */
  peerId: string
  extents: readonly ExtentNumber[]
}

export const unconfirmExtents = contentCommand<UnconfirmExtentsCommand, { changed: number }>({
  type: 'unconfirmExtents',
  encode: ({ peerId, extents }) =>
    packed((into) => {
      into.text(peerId)
      into.length(extents.length)
      for (const extent of extents) into.u64(extent)
    }),
  decode: (bytes) =>
    readMessage('unconfirm extents', bytes, (from) => {
      const peerId = from.text()
      const extents: ExtentNumber[] = []
      for (let left = from.length(CHANGED_EXTENTS_MAX); left > 0; left--) extents.push(from.u64())
      return { type: 'unconfirmExtents', peerId, extents }
    }),
  apply: (draft, { peerId, extents }) => {
    let changed = 0
    for (const extent of extents) {
      const record = draft.findExtent(extent)
      if (record === undefined) continue
      const holders = afterLosingAll(record, peerId)
      if (holders === record.holders) continue
      draft.setExtent(extent, { ...record, holders })
      changed++
    }
    return { changed }
  },
  encodeResult: ({ changed }) => packed((into) => into.u64(changed)),
  decodeResult: (bytes) => readMessage('result', bytes, (from) => ({ changed: from.u64() })),
})
