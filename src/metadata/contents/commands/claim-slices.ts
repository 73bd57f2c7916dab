/**
 * `claimSlices`: members have the slices of a content that has no holder. After a rebuild, the content gets them back as
 * they are, so no node needs room for a whole copy.
 */
import { DpsError } from '../../../base/index.js'
import { CID_BYTES } from '../../../content/index.js'
import { packed, readMessage } from '../../machine/index.js'
import { readWrittenExtent, writeWritten } from '../codec.js'
import { isReadableFrom, newHolders } from '../extents.js'
import { copiesCount } from '../reads.js'
import type { FileId, WrittenExtent } from '../types.js'
import { contentCommand } from './define.js'
import { checkHolders } from './holders.js'
import { storeAnew } from './refer.js'

/** Changes nothing if the content is gone, or has holders by now. */
export interface ClaimSlicesCommand {
  type: 'claimSlices'
  fileId: FileId
  /** The slices contain only this content. A node may be named again, for a slice that it must calculate. */
  written: WrittenExtent
}

export const claimSlices = contentCommand<ClaimSlicesCommand, object>({
  type: 'claimSlices',
  encode: ({ fileId, written }) =>
    packed((into) => {
      into.bytes(fileId)
      writeWritten(into, written)
    }),
  decode: (bytes) =>
    readMessage('claim slices', bytes, (from) => ({
      type: 'claimSlices',
      fileId: from.bytes(CID_BYTES),
      written: readWrittenExtent(from),
    })),
  apply: (draft, { fileId, written }) => {
    const { holders, coding } = written
    checkHolders(draft.view, [...new Set(holders.map(({ peerId }) => peerId))])
    const isCoded = coding?.slices.length === holders.length && coding.needed > 0
    if (!isCoded || !isReadableFrom(written, newHolders(holders, { isCoded }))) {
      throw new DpsError('INVALID_ARGUMENT', 'too few slices of a content have a holder')
    }
    if (draft.content(fileId) !== undefined && copiesCount(draft.view, fileId) === 0)
      storeAnew(draft, fileId, written, holders[0]!.peerId)
    return {}
  },
  encodeResult: () => new Uint8Array(0),
  decodeResult: () => ({}),
})
