/**
 * `claimContents`: a node reports files that it has on disk even though the state doesn't list it
 * as their holder. This is how the state learns where the data is after a rebuild.
 */
import * as wire from '../../../wire/state/messages.js'
import { storagePolicies } from '../extents.js'
import { COMMAND_EXTENTS_MAX } from '../limits.js'
import { copiesWanted, policiesOf } from '../policies.js'
import { isSlice } from '../reads.js'
import { contentCommand } from './define.js'
import { checkHolders } from './holders.js'
import { addWritten } from './refer.js'

export const claimContents = contentCommand({
  type: 'claimContents',
  tag: 96,
  request: wire.ClaimContents,
  result: wire.ClaimContentsResult,
  audit: null,
  apply: (tx, { peerId, fileIds }) => {
    checkHolders(tx.view, [peerId])
    let looked = 0
    for (const fileId of fileIds) {
      // The node will claim the remaining files in its next command.
      if (tx.extentChanges >= COMMAND_EXTENTS_MAX) break
      looked++
      const content = tx.content(fileId)
      if (content === undefined || isSlice(tx.view, fileId)) continue
      addWritten(tx, fileId, content, {
        written: { holders: [{ peerId, state: 'confirmed' }] },
        putter: peerId,
        isRescue: true,
        copies: copiesWanted(storagePolicies(content), policiesOf(tx.view)),
      })
    }
    return { looked }
  },
})
