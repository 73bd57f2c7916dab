/** `sliceExtent`: an extent is erasure coded from now on, and its holders get one slice each. */
import { CID_BYTES } from '../../../content/index.js'
import { packed, readMessage } from '../../machine/packed.js'
import { afterSlicing } from '../extents.js'
import { HOLDERS_MAX } from '../limits.js'
import type { ExtentNumber, FileId } from '../types.js'
import { contentCommand } from './define.js'
import { checkHolders } from './holders.js'

export interface PlacedSlice {
  /** The file_id of the slice. */
  fileId: FileId
  sizeBytes: number
  /** Peer id of its holder. */
  peerId: string
}

/**
 * A node that has the whole extent proposes this when it has calculated the slices. Nodes with whole files leave once
 * all holders have confirmed their slices. Until then, the command may be repeated with other slices or holders.
 */
export interface SliceExtentCommand {
  type: 'sliceExtent'
  extent: ExtentNumber
  /** The version of the record from which the slices were calculated. With another one, nothing changes. */
  version: number
  /** The number of slices from which the extent can be read. */
  needed: number
  slices: readonly PlacedSlice[]
}

export const sliceExtent = contentCommand<SliceExtentCommand, { sliced: boolean }>({
  type: 'sliceExtent',
  encode: ({ extent, version, needed, slices }) =>
    packed((into) => {
      into.u64(extent)
      into.u64(version)
      into.u8(needed)
      into.length(slices.length)
      for (const { fileId, sizeBytes, peerId } of slices) {
        into.bytes(fileId)
        into.u64(sizeBytes)
        into.text(peerId)
      }
    }),
  decode: (bytes) =>
    readMessage('slice extent', bytes, (from) => {
      const [extent, version, needed] = [from.u64(), from.u64(), from.u8()]
      const slices: PlacedSlice[] = []
      for (let left = from.length(HOLDERS_MAX); left > 0; left--) {
        const fileId = from.bytes(CID_BYTES)
        slices.push({ fileId, sizeBytes: from.u64(), peerId: from.text() })
      }
      return { type: 'sliceExtent', extent, version, needed, slices }
    }),
  apply: (draft, { extent, version, needed, slices }) => {
    const peerIds = slices.map(({ peerId }) => peerId)
    checkHolders(draft.view, peerIds)
    const record = draft.findExtent(extent)
    const isWhole = record?.holders.some((each) => {
      return each.slice === undefined && each.state !== 'pending'
    })
    if (record?.version !== version || !isWhole) return { sliced: false }
    draft.removeSlices(extent, record.coding)
    for (const { fileId, sizeBytes } of slices) draft.addSlice(extent, fileId, sizeBytes)
    const coding = { needed, slices: slices.map(({ fileId }) => fileId) }
    draft.setExtent(extent, { ...record, coding, holders: afterSlicing(record.holders, peerIds) })
    return { sliced: true }
  },
  encodeResult: ({ sliced }) => packed((into) => into.u8(sliced ? 1 : 0)),
  decodeResult: (bytes) => readMessage('result', bytes, (from) => ({ sliced: from.u8() === 1 })),
})
