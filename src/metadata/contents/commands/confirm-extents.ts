/** `confirmExtents`: a holder reports that it has everything of these extents on disk. */

import { packed, readMessage } from '../../machine/index.js'
import { afterConfirming, holderOn } from '../extents.js'
import { CHANGED_EXTENTS_MAX } from '../limits.js'
import type { ExtentNumber } from '../types.js'
import { contentCommand } from './define.js'

/**
 * Extents that have changed since the holder looked at them are skipped: it may lack what was added. The
 * confirmation that completes an extent also releases the holders that are leaving it.
 */
export interface ConfirmExtentsCommand {
  type: 'confirmExtents'
  /** The holder. */
  peerId: string
  extents: readonly { extent: ExtentNumber; version: number }[]
}

export const confirmExtents = contentCommand<ConfirmExtentsCommand, { confirmed: number }>({
  type: 'confirmExtents',
  encode: ({ peerId, extents }) =>
    packed((into) => {
      into.text(peerId)
      into.length(extents.length)
      for (const { extent, version } of extents) {
        into.u64(extent)
        into.u64(version)
      }
    }),
  decode: (bytes) =>
    readMessage('confirm extents', bytes, (from) => {
      const peerId = from.text()
      const extents: { extent: ExtentNumber; version: number }[] = []
      for (let left = from.length(CHANGED_EXTENTS_MAX); left > 0; left--) {
        extents.push({ extent: from.u64(), version: from.u64() })
      }
      return { type: 'confirmExtents', peerId, extents }
    }),
  apply: (draft, { peerId, extents }) => {
    let confirmed = 0
    for (const { extent, version } of extents) {
      const record = draft.findExtent(extent)
      const own = record && holderOn(record, peerId)
      if (record?.version !== version || own === undefined || own.state === 'leaving') continue
      draft.setConfirmed(extent, afterConfirming(record.holders, peerId))
      confirmed++
    }
    return { confirmed }
  },
  encodeResult: ({ confirmed }) => packed((into) => into.u64(confirmed)),
  decodeResult: (bytes) => readMessage('result', bytes, (from) => ({ confirmed: from.u64() })),
})
