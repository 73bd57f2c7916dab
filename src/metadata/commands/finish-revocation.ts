/** `finishRevocation`: the last step after a node was removed. Pure. */
import { DpsError } from '../../base/index.js'
import { COMMAND_NUMBERS, defineCommand } from '../machine/index.js'
import {
  CLUSTER_CODECS,
  type ClusterCommandOf,
  encodeNode,
  nodeKey,
  readNode,
} from '../members/index.js'
import { HISTORY_KEY_KEY } from '../seals/index.js'
import { retireAuthority } from '../users/index.js'

/** One command replaces the keys and notes that this is done. So it happens exactly once, whichever leader fails. */
export const finishRevocation = defineCommand<ClusterCommandOf<'finishRevocation'>, object>({
  type: 'finishRevocation',
  tag: COMMAND_NUMBERS.finishRevocation,
  ...CLUSTER_CODECS.finishRevocation,
  apply: ({ view }, { peerId, revocation, historyKeyId }) => {
    const node = readNode(view, peerId)
    if (node?.state !== 'removed' || node.revocation !== revocation) {
      throw new DpsError('NOT_FOUND', `node ${peerId} does not wait for this revocation`)
    }
    view.put(nodeKey(peerId), encodeNode({ ...node, revocation: undefined }))
    if (revocation === 'everything') retireAuthority(view)
    if (historyKeyId !== undefined) {
      view.put(HISTORY_KEY_KEY, new Uint8Array(Buffer.from(historyKeyId, 'hex')))
    }
    return {}
  },
  encodeResult: () => new Uint8Array(0),
  decodeResult: () => ({}),
})
