/** The `finishRevocation` command, which is the last step in removing a node. It is pure. */

import { DpsError } from '../../base/index.js'
import * as wire from '../../wire/state/messages.js'
import { NODE_RECORDS, nodeKey, nodeText, readNode } from '../members/index.js'
import { HISTORY_KEY_KEY } from '../seals/index.js'
import { defineCommand, withValues } from '../state-machine/index.js'
import { retireAuthority } from '../users/index.js'

/**
 * Rotates the keys that a lost node had, and marks the node's revocation as complete. Doing both in
 * one command ensures that the rotation happens exactly once, even if leaders fail.
 */
export const finishRevocation = defineCommand({
  type: 'finishRevocation',
  tag: 202,
  request: wire.FinishRevocation,
  audit: ({ peerId, historyKeyId }, before) => ({
    subject: withValues(nodeText(before, peerId), [historyKeyId && `new key ${historyKeyId}`]),
  }),
  apply: ({ view }, { peerId, revocation, historyKeyId }) => {
    const node = readNode(view, peerId)
    if (node?.state !== 'removed' || node.revocation !== revocation) {
      throw new DpsError('NOT_FOUND', `node ${peerId} has no such revocation pending`)
    }
    view.put(nodeKey(peerId), NODE_RECORDS.encode({ ...node, revocation: undefined }))
    if (revocation === 'everything') retireAuthority(view)
    if (historyKeyId !== undefined) {
      view.put(HISTORY_KEY_KEY, new Uint8Array(Buffer.from(historyKeyId, 'hex')))
    }
    return {}
  },
})
