/**
 * Runs on the leader: revokes the credentials of removed nodes, and replaces the keys that a lost one has.
 *
 * The record of the node says what is left to do, so a new leader continues after a crash. The worker begins only when
 * the node is out of Raft's configuration. From then on the node can issue nothing, and gets no new key.
 */

import { type AbortOptions, PacedWorker } from '../../base/index.js'
import type { WorkerComponents } from '../../observability/index.js'
import type { StateClient } from '../client/index.js'
import type { MemberKeys } from '../history/index.js'
import type { View } from '../machine/index.js'
import { type ListedCredential, PRUNE_IDS_MAX, readNode } from '../members/index.js'
import { entryIn, namesInPath, ROOT_DIRECTORY, withdrawalOf } from '../namespace/index.js'
import { historyKeyId } from '../seals/index.js'
import { TOKENS_REMOVED_MAX } from '../users/index.js'
import type { ClusterMembership } from './membership.js'
import { planRevocation } from './revocation-plan.js'

export interface RevocationWorkerComponents extends WorkerComponents {
  membership: Pick<ClusterMembership, 'members' | 'status'>
  metadata: StateClient
  memberKeys: Pick<MemberKeys, 'createSecret'>
}

const RETRY_MS = 1_000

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
    // The records in memory are behind. Their refresh wakes this worker.
    if (state !== 'removed' || revocation === undefined) return undefined
    const { revoked } = await planRevocation(view, { peerId, revocation }, options)
    if (revoked.length > 0) {
      await revoke(revoked, view, options)
      // Plans again, because one of these credentials may have created another one meanwhile.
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

  /** May leave some for the next step. */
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
    const tokens = idsOf('token', 'link').slice(0, TOKENS_REMOVED_MAX)
    if (tokens.length > 0) await metadata.execute({ type: 'removeTokens', ids: tokens }, options)
    for (const name of idsOf('user')) await metadata.execute({ type: 'resetUser', name }, options)
    for (const id of idsOf('s3-key')) await metadata.execute({ type: 'removeS3Key', id }, options)
    for (const path of idsOf('public-bucket')) {
      // The record of a public bucket ends with its folder.
      const { directoryId } = entryIn(view, ROOT_DIRECTORY, namesInPath(path)[0]!)!
      await metadata.execute(withdrawalOf(directoryId!), options)
    }
  }
}
