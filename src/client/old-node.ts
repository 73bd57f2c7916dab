/** Refuses a node that is too old for this client. */
import type { ApiCallOptions, NodeServiceClient } from '../api-protocol/index.js'
import { DpsError, FEATURE_LEVEL, refusalOfVersion } from '../base/index.js'

/**
 * Asks a node for its version. An old node would ignore the fields that it doesn't know, and might
 * then grant too much access or store something other than what was asked.
 *
 * @throws FAILED_PRECONDITION (PROGRAM_TOO_OLD), or the error of the call
 */
export async function refuseOldNode(
  { node }: { node: Pick<NodeServiceClient, 'id'> },
  options: ApiCallOptions,
): Promise<void> {
  const { name, peerId, version } = await node.id({}, options)
  const refusal = refusalOfVersion(`the node ${name || peerId}`, version)
  if (refusal !== undefined) throw refusal
}

/**
 * Refuses a node whose feature level is below this program's. Call it before a request that grants
 * or revokes access, because such a node would silently ignore the limits that it doesn't know.
 *
 * @throws FAILED_PRECONDITION (PROGRAM_TOO_OLD), or the error of the call
 */
export async function requireCurrentNode(
  { node }: { node: Pick<NodeServiceClient, 'id'> },
  options: ApiCallOptions,
): Promise<void> {
  const { name, peerId, programLevel } = await node.id({}, options)
  if (programLevel >= FEATURE_LEVEL) return
  throw new DpsError('FAILED_PRECONDITION', `the node ${name || peerId} is too old for this`, {
    reason: 'PROGRAM_TOO_OLD',
    hint: 'update dps-node there, and restart it',
  })
}
