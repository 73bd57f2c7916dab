/**
 * Runs on the leader: revokes the credentials of removed nodes, and rotates the keys that a lost
 * node had.
 *
 * The node's record tracks what remains to be done, so a new leader resumes the work after a crash.
 * The worker starts only once the node is out of the Raft configuration, because from then on the
 * node can neither issue credentials nor obtain new keys.
 */

import { type AbortOptions, PacedWorker } from '../../base/index.js'
import type { WorkerComponents } from '../../observability/index.js'
import type { StateClient } from '../client/index.js'
import { revokeTokens } from '../client/index.js'
import type { MemberKeys } from '../history/index.js'
import { type ListedCredential, PRUNE_IDS_MAX, readNode } from '../members/index.js'
import { entryIn, namesInPath, ROOT_DIRECTORY, withdrawalOf } from '../namespace/index.js'
import { historyKeyId } from '../seals/index.js'
import type { View } from '../state-machine/index.js'
import type { ClusterMembership } from './membership.js'
import { planRevocation } from './revocation-plan.js'

export interface RevocationWorkerComponents extends WorkerComponents {
  membership: Pick<ClusterMembership, 'members' | 'status'>
  metadata: StateClient
  memberKeys: Pick<MemberKeys, 'createSecret'>
}

const RETRY_MS = 1_000

/**
 * Creates the worker that, while this node is the leader, completes the pending revocations of
 * removed nodes, one node at a time.
 */
export function revocationWorker(components: RevocationWorkerComponents): PacedWorker {
  return new PacedWorker(components, (signal) => step({ signal }), {
    name: 'revocation',
    retryMinMs: RETRY_MS,
    onError: (err) =>
      components.log.debug({ err }, 'could not revoke the credentials of a removed node yet'),
  })

  async function step(options: AbortOptions): Promise<number | undefined> {
    const { membership, metadata, memberKeys, log } = components
    if (membership.status()?.role !== 'leader') return undefined
    const { peerId } =
      membership.members.records.find(
        ({ state, revocation }) => state === 'removed' && revocation,
      ) ?? {}
    if (peerId === undefined) return undefined
    const view = await metadata.read(options)
    const { state, revocation } = readNode(view, peerId) ?? {}
    // The in-memory records are stale. Refreshing them will wake this worker.
    if (state !== 'removed' || revocation === undefined) return undefined
    const { revoked } = await planRevocation(view, { peerId, revocation }, options)
    if (revoked.length > 0) {
      await revoke(revoked, view, options)
      // Plan again, because one of these credentials may have been used to create another in the
      // meantime.
      return 0
    }
    const needsKey = revocation === 'everything' && historyKeyId(view) !== undefined
    const key = needsKey ? await memberKeys.createSecret() : undefined
    await metadata.execute(
      { type: 'finishRevocation', peerId, revocation, ...(key && { historyKeyId: key.id }) },
      options,
    )
    log.info({ peer: peerId, revocation }, 'revoked the credentials of a removed node')
    return 0
  }

  /**
   * Revokes the given credentials. Invitations are revoked one batch at a time, so some
   * may be left for the next step.
   */
  async function revoke(
    credentials: readonly ListedCredential[],
    view: View,
    options: AbortOptions,
  ): Promise<void> {
    const { metadata } = components
    const idsOf = (...kinds: ListedCredential['kind'][]) =>
      credentials.filter(({ kind }) => kinds.includes(kind)).map(({ id }) => id)
    const invitations = idsOf('invitation').slice(0, PRUNE_IDS_MAX)
    if (invitations.length > 0)
      await metadata.execute({ type: 'endInvitations', ids: invitations }, options)
    await revokeTokens(metadata, idsOf('token', 'link'), options)
    for (const name of idsOf('user')) await metadata.execute({ type: 'resetUser', name }, options)
    for (const id of idsOf('s3-key')) await metadata.execute({ type: 'removeS3Key', id }, options)
    for (const path of idsOf('public-bucket')) {
      // A public bucket's record is deleted together with its folder, so the folder must exist.
      const { directoryId } = entryIn(view, ROOT_DIRECTORY, namesInPath(path)[0]!)!
      await metadata.execute(withdrawalOf(directoryId!), options)
    }
  }
}
