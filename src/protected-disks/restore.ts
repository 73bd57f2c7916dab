/** Lets a freshly installed host rejoin the cluster that still exists on its disks. */

import type { ClusterStatusResponse } from '../api-protocol/index.js'
import { type AbortOptions, DpsError, toDpsError } from '../base/index.js'
import type { Cluster } from '../metadata/index.js'
import type { RunningMember } from './member-process.js'

export interface RejoinInput {
  cluster: Pick<Cluster, 'join'>
  /** Peer id of the host, which is the same as that of the host it replaces. */
  peerId: string
  members: readonly RunningMember[]
  /** Whether to discard changes that only the missing voters have. */
  force: boolean
  /** Peer id of the disk whose history is continued. The disks on other branches rejoin later. */
  from?: string | undefined
}

const INVITATION_MS = 5 * 60_000

/**
 * Joins the cluster through a disk member that has a leader. If the disks do not form a quorum, the
 * cluster is first recovered on one of them. This loses nothing if the old host is the only missing
 * voter, because every quorum included a disk.
 *
 * @throws UNAVAILABLE while the members are electing a leader
 * @throws FAILED_PRECONDITION if other voters are missing too, or have continued without the disks
 */
export async function rejoin(input: RejoinInput, options: AbortOptions): Promise<void> {
  const { cluster, peerId, force, from } = input
  const all = await Promise.all(
    input.members.map(({ client }) => client.cluster.clusterStatus({}, options)),
  )
  const chosen = all.find((status) => status.peerId === from)
  const isOnBranch = (status: ClusterStatusResponse) =>
    chosen === undefined ||
    (status.clusterId === chosen.clusterId &&
      chosen.members.some((member) => member.peerId === status.peerId))
  const members = input.members.filter((_, at) => isOnBranch(all[at]!))
  const statuses = all.filter(isOnBranch)
  const led = members.find((_, at) => statuses[at]!.leader && hasJoined(statuses[at]!))
  const source = led ?? (await recover(members.filter((_, at) => hasJoined(statuses[at]!))))
  const { token } = await source.client.cluster.invite({ ttlMs: INVITATION_MS }, options)
  // The drive that a reinstalled machine has created is meant to be replaced, unless it has files.
  await cluster.join(token, { ...options, force: true })

  async function recover(candidates: readonly RunningMember[]): Promise<RunningMember> {
    const present = [peerId, ...members.map((each) => each.peerId)]
    let refusal: unknown
    // The member refuses if the others can elect a leader, or if one of them has a more complete
    // log. It may learn of that only between the two calls.
    const accepts = ({ client }: RunningMember, force: boolean) =>
      client.cluster.recover({ force }, options).then(
        () => true,
        (error) => {
          refusal = error
        },
      )
    const isChosen = (member: RunningMember) => Number(member.peerId === from)
    for (const member of candidates.toSorted((a, b) => isChosen(b) - isChosen(a))) {
      if (!(await accepts(member, false))) continue
      const missing = statuses[members.indexOf(member)]!.members.filter(
        (each) => each.role === 'voter' && !present.includes(each.peerId),
      )
      if (missing.length > 0 && !force) {
        const names = missing
          .map(
            ({ name, peerId, diskPath }) => (diskPath && `the disk ${diskPath}`) || name || peerId,
          )
          .join(' and ')
        throw new DpsError('FAILED_PRECONDITION', `the drive can't continue without ${names}`, {
          hint: 'specify all disks and start the other machines. To discard the changes and files that exist only there, add: --force',
        })
      }
      if (await accepts(member, true)) return member
    }
    const isLeftOut = ({ warnings }: ClusterStatusResponse) =>
      warnings.some(({ code }) => code === 'taken-over' || code === 'removed')
    if (refusal !== undefined && statuses.every(isLeftOut)) {
      throw new DpsError('FAILED_PRECONDITION', 'the drive has continued without these disks', {
        cause: refusal,
        hint: 'start the node. Then run on a machine that has the drive: dps-node cluster invite; then run here: dps-node cluster join TOKEN; then import any newer files: dps-node recover',
      })
    }
    const why =
      refusal === undefined ? 'none of the disks contains the drive' : toDpsError(refusal).message
    throw new DpsError('UNAVAILABLE', why)
  }
}

/**
 * Checks whether a disk member has ever joined a machine's cluster. A member that has not joined is
 * the leader of its own empty cluster.
 */
function hasJoined({ members, peerId }: ClusterStatusResponse): boolean {
  return members.some((each) => each.peerId === peerId && each.machine !== '')
}
