/** The "Worth knowing" note on the overview. */
import { majorityOf } from '../../../src/base/majority'
import type { NodeState } from '../api/monitor'
import { titleOf, type Watched } from '../state/cluster'

/**
 * Points out the cluster's weakest spot, such as having only one node, or a zone whose loss would
 * cost the quorum.
 */
export function WorthKnowing({ watched: { nodes, cluster } }: { watched: Watched }) {
  const voters = nodes.filter(({ role }) => role === 'voter')
  const needed = majorityOf(voters.length)
  const spares = cluster.spares.map(({ name }) => name)
  const [server, second] = nodes.filter(({ kind }) => kind !== 'part-time')
  if (server !== undefined && second === undefined && spares.length > 0) {
    return (
      <p className="small">
        <b>The drive depends on {titleOf(server)}.</b> If it fails, you can continue on{' '}
        {spares.join(' or ')} with one command.
        {spares.length > 1 &&
          ' If all three are always on, make them full-time so that the drive continues automatically.'}
      </p>
    )
  }
  if (voters.length < 2) {
    const complete = cluster.vaults.filter(({ completeAtMs }) => completeAtMs > 0)
    // Only S3 vaults report traffic, which distinguishes them from local folders.
    const unless = complete.some(({ traffic }) => traffic)
      ? ''
      : ', provided that it is on another disk'
    return (
      <p className="small">
        <b>There is only one node.</b> If it fails,{' '}
        {complete.length > 0 ? `only the backup remains${unless}.` : 'you lose your files.'}
      </p>
    )
  }
  const zone = decidingZone(voters, needed)
  if (voters.length === 2) {
    return (
      <p className="small">
        <b>With two nodes, both must be online</b> to change files. To avoid this, add a third node,
        even one that only votes.
      </p>
    )
  }
  if (zone === undefined) {
    // If all voters are in one zone, or some have no zone, nothing can be said about losing a zone.
    const zones = new Set(voters.map((node) => node.zone))
    const part = zones.size > 1 && !zones.has('') ? 'zone' : 'node'
    return (
      <p className="small">
        <b>The drive doesn’t depend on any single {part}.</b> It stays writable while {needed} of{' '}
        {voters.length} voting nodes are online.
      </p>
    )
  }
  const members = voters.filter((node) => node.zone === zone)
  return (
    <p className="small">
      <b>If {zone} loses power,</b> the drive is read-only until it is back, because that zone has{' '}
      {members.length} of the {voters.length} voting nodes.{' '}
      <a className="link" href={`#system/nodes/${members[0]!.peerId}`} title={titleOf(members[0]!)}>
        Simulate it
      </a>
    </p>
  )
}

/**
 * Returns a zone whose loss would leave the cluster without a quorum. Returns undefined if there is
 * no such zone, or only one zone in total.
 */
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
