/** The weakest point of the cluster, as long as nothing is wrong. */
import { majorityOf } from '../../../src/base/majority'
import type { NodeState } from '../api/monitor'
import { titleOf, type Watched } from '../state/cluster'

export function WorthKnowing({ watched: { nodes, cluster } }: { watched: Watched }) {
  const voters = nodes.filter(({ role }) => role === 'voter')
  const needed = majorityOf(voters.length)
  const spares = cluster.spares.map(({ name }) => name)
  const [server, second] = nodes.filter(({ kind }) => kind !== 'part-time')
  if (server !== undefined && second === undefined && spares.length > 0) {
    return (
      <p className="small">
        <b>The drive needs {titleOf(server)}.</b> If it fails, you can continue on{' '}
        {spares.join(' or ')} with one command.
        {spares.length > 1 &&
          ' If all three are always on, make them full-time: then the drive continues by itself.'}
      </p>
    )
  }
  if (voters.length < 2) {
    const complete = cluster.vaults.filter(({ completeAtMs }) => completeAtMs > 0)
    // Only buckets have traffic.
    const unless = complete.some(({ traffic }) => traffic) ? '' : ', if that is on another disk'
    return (
      <p className="small">
        <b>There is only one node.</b> If it fails,{' '}
        {complete.length > 0
          ? `only the copy in the vault is left${unless}.`
          : 'your files are gone with it.'}
      </p>
    )
  }
  const zone = decidingZone(voters, needed)
  if (voters.length === 2) {
    return (
      <p className="small">
        <b>With two nodes, both must run</b> before files can be changed. A third one that only
        votes is enough.
      </p>
    )
  }
  if (zone === undefined) {
    // With all votes in one zone, or some in none, nothing is known about the loss of a zone.
    const zones = new Set(voters.map((node) => node.zone))
    const part = zones.size > 1 && !zones.has('') ? 'zone' : 'node'
    return (
      <p className="small">
        <b>No single {part} decides.</b> Files can be changed while {needed} of {voters.length}{' '}
        votes answer.
      </p>
    )
  }
  const members = voters.filter((node) => node.zone === zone)
  return (
    <p className="small">
      <b>If the whole {zone} loses power,</b> files can't be changed until it is back: it has{' '}
      {members.length} of the {voters.length} votes.{' '}
      <a className="link" href={`#system/nodes/${members[0]!.peerId}`} title={titleOf(members[0]!)}>
        Try it
      </a>
    </p>
  )
}

/** The zone without which there is no majority. Undefined if there is none, or only one zone. */
function decidingZone(
  voters: readonly Pick<NodeState, 'zone'>[],
  needed: number,
): string | undefined {
  const zones = [...new Set(voters.map(({ zone }) => zone))]
  if (zones.length < 2) return undefined
  return zones.find(
    (zone) => zone !== '' && voters.filter((each) => each.zone !== zone).length < needed,
  )
}
