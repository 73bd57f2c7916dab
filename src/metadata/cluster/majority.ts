/**
 * Checks, before a voter is demoted or removed, that the remaining voters would still have a
 * quorum.
 */
import { type AbortOptions, DpsError, plural } from '../../base/index.js'
import { type NodeId, peerOf } from '../../raft/index.js'
import type { MemberClient } from '../client/index.js'
import type { ClusterMembership } from './membership.js'
import { ALIVE_MS } from './membership-worker.js'
import { hasMajority } from './plan.js'

export interface MajorityComponents {
  membership: ClusterMembership
  client: MemberClient | undefined
}

/**
 * Checks that a majority of the voters would still be reachable without member `id`. A change that
 * loses the quorum is rejected, because it could not be undone.
 *
 * @throws FAILED_PRECONDITION if the remaining voters would have no quorum
 * @throws UNAVAILABLE if there is no leader to report which voters are reachable
 */
export async function checkMajorityWithout(
  components: MajorityComponents,
  id: NodeId,
  action: 'demoting' | 'removing',
  options: AbortOptions = {},
): Promise<void> {
  const { members } = components.membership
  const { voters, learners } = members.configuration
  if (!voters.includes(id)) return
  const alive = await aliveMembers(components, options)
  // A part-time node votes only alongside two other voters. If it is offline, the membership worker
  // demotes it first.
  const losesVote = (voter: NodeId) =>
    members.recordOf(voter)?.kind === 'part-time' && !alive.has(voter)
  const after = voters.filter((voter) => voter !== id && !losesVote(voter))
  const canBecomeVoter = (learner: NodeId) => {
    const { wantedRole, kind } = members.recordOf(learner) ?? {}
    return alive.has(learner) && wantedRole !== 'learner' && kind !== 'part-time'
  }
  // In this case, the membership worker first promotes one of the learners.
  if (after.length === 0 && learners.some(canBecomeVoter)) return
  if (after.length === 0) {
    throw new DpsError('FAILED_PRECONDITION', `${peerOf(id)} is the last voter`, {
      hint: 'promote another member first: dps-node cluster promote PEER',
    })
  }
  if (hasMajority(after, alive)) return
  const answering = after.filter((voter) => alive.has(voter)).length
  throw new DpsError(
    'FAILED_PRECONDITION',
    `${action} ${peerOf(id)} would leave ${plural(after.length, 'voter')}, of which only ${answering} ${answering === 1 ? 'is' : 'are'} online`,
    { hint: 'first restart the offline voters, or remove the ones that are permanently lost' },
  )
}

/** Returns the members that the leader has heard from recently. */
async function aliveMembers(
  { membership, client }: MajorityComponents,
  options: AbortOptions,
): Promise<Set<NodeId>> {
  const status = membership.status()
  if (status?.leader === undefined) {
    throw new DpsError('UNAVAILABLE', 'the cluster currently has no leader', {
      hint: 'to see which members are offline, run: dps-node cluster status',
    })
  }
  const { clusterId, nodeId } = membership.current
  const heard: [NodeId, number][] =
    status.leader === nodeId
      ? [...status.heardMs]
      : ((await client?.probe(peerOf(status.leader), clusterId, options))?.heard ?? []).map(
          (each): [NodeId, number] => [each.nodeId, each.agoMs],
        )
  const alive = new Set([status.leader, nodeId])
  for (const [id, agoMs] of heard) if (agoMs < ALIVE_MS) alive.add(id)
  return alive
}
