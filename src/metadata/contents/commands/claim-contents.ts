/**
 * `claimContents`: a node reports that it has these contents on disk, although the state doesn't name it as a
 * holder. After a rebuild, the state learns in this way where the contents are.
 */
import { CID_BYTES } from '../../../content/index.js'
import { packed, readMessage } from '../../machine/index.js'
import { keepingPolicies } from '../extents.js'
import { CLAIMED_CONTENTS_MAX, COMMAND_EXTENTS_MAX } from '../limits.js'
import { copiesWanted, policiesOf } from '../policies.js'
import { isSlice } from '../reads.js'
import type { FileId } from '../types.js'
import { contentCommand } from './define.js'
import { checkHolders } from './holders.js'
import { addWritten } from './refer.js'

/** The node becomes a holder of the contents that have too few copies. Contents that are gone are skipped. */
export interface ClaimContentsCommand {
  type: 'claimContents'
  peerId: string
  fileIds: readonly FileId[]
}

export const claimContents = contentCommand<ClaimContentsCommand, { looked: number }>({
  type: 'claimContents',
  encode: ({ peerId, fileIds }) =>
    packed((into) => {
      into.text(peerId)
      into.length(fileIds.length)
      for (const fileId of fileIds) into.bytes(fileId)
    }),
  decode: (bytes) =>
    readMessage('claim contents', bytes, (from) => {
      const peerId = from.text()
      const fileIds: FileId[] = []
      for (let left = from.length(CLAIMED_CONTENTS_MAX); left > 0; left--) {
        fileIds.push(from.bytes(CID_BYTES))
      }
      return { type: 'claimContents', peerId, fileIds }
    }),
  apply: (draft, { peerId, fileIds }) => {
    checkHolders(draft.view, [peerId])
    let looked = 0
    for (const fileId of fileIds) {
      // The node claims the remaining contents with its next command.
      if (draft.extentChanges >= COMMAND_EXTENTS_MAX) break
      looked++
      const content = draft.content(fileId)
      if (content === undefined || isSlice(draft.view, fileId)) continue
      addWritten(draft, fileId, content, {
        written: { holders: [{ peerId, state: 'confirmed' }] },
        putter: peerId,
        isRescue: true,
        copies: copiesWanted(keepingPolicies(content), policiesOf(draft.view)),
      })
    }
    return { looked }
  },
  encodeResult: ({ looked }) => packed((into) => into.u64(looked)),
  decodeResult: (bytes) => readMessage('result', bytes, (from) => ({ looked: from.u64() })),
})
